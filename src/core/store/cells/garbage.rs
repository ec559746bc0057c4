//! Decides which cells of a key can be collected, and when (protocol §22).
//!
//! - The parts of a life go together, once all have expired. Otherwise a late touch would restore
//!   some of them, and different ones at each replica.
//! - The version's life includes the cells that expire with it. They would otherwise return under
//!   their own deadlines.
//! - A cell stays while it may hide a field or member of the version. A touch can restore a removed
//!   value, so no cell goes before a removed version does.
//! - A lease goes after the last part of its life.

use super::groups::Group;
use super::lives::Lives;
use super::parts::Parts;
use super::stored::StoredCell;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::WriteId;
use crate::core::store::StoreSummary;
use crate::core::store::schedule::{ByCleanup, Cleanup};
use crate::core::write::cell::CellName;
use crate::core::write::life::Life;

/// A unit of collection in a key with cells.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::core::store) enum Garbage {
    /// The version, if there is one, and the cells that expire with it.
    Version,
    /// The expired cells of a life.
    Life(Life),
    /// A tombstone or an unused lease.
    Cell(CellName),
}

/// The parts of one key, as the collection sees them.
#[derive(Debug, Clone, Copy)]
pub(in crate::core::store) struct KeyGarbage<'a> {
    pub(super) lives: &'a Lives,
    pub(super) parts: Option<&'a Parts>,
}

impl<'a> KeyGarbage<'a> {
    /// Returns for each kind of tombstone a time at or before that of the first collection.
    pub(super) fn collection_times(self) -> ByCleanup<Timestamp> {
        let mut times = ByCleanup::NEVER;
        if let Some(parts) = self.parts.filter(|_| !self.awaits_version()) {
            times = parts.tombstones().due;
        }
        for (cleanup, due_at, _) in self.ended_lives() {
            times[cleanup] = times[cleanup].min(due_at);
        }
        times
    }

    /// Returns the garbage of one kind that is due by `upto`, with its times. It lists at most
    /// `count_max` tombstones.
    pub(in crate::core::store) fn due(
        self,
        cleanup: Cleanup,
        upto: Timestamp,
        count_max: usize,
    ) -> impl Iterator<Item = (Timestamp, Garbage)> {
        let is_due = move |kind, due_at| kind == cleanup && due_at <= upto;
        let parts = self
            .parts
            .into_iter()
            .filter(move |_| !self.awaits_version());
        let tombstones = parts.flat_map(move |it| it.cells().garbage(cleanup, upto, it.base()));
        let cells = tombstones.map(|it| (it.due_at(), Garbage::Cell(it.to_name())));
        let lives = self.ended_lives().filter(move |it| is_due(it.0, it.1));
        (lives.map(|(_, due_at, garbage)| (due_at, garbage))).chain(cells.take(count_max))
    }

    /// Returns the start of the version or life that `garbage` ends, if it ends one.
    pub(in crate::core::store) fn began(self, garbage: &Garbage) -> Option<Timestamp> {
        match garbage {
            Garbage::Version => self.lives.version_id().map(|id| id.timestamp),
            Garbage::Life(life) => Some(life.began()),
            Garbage::Cell(_) => None,
        }
    }

    /// Like [`Self::collection_times`], for the garbage of one kind whose [start](Self::began)
    /// satisfies `includes`.
    pub(in crate::core::store) fn first_collection(
        self,
        cleanup: Cleanup,
        includes: impl Fn(Option<Timestamp>) -> bool,
    ) -> Timestamp {
        let parts = self
            .parts
            .iter()
            .filter(|_| !self.awaits_version() && includes(None));
        let cells = parts.map(|parts| parts.tombstones().due[cleanup]);
        let lives = self
            .ended_lives()
            .filter(|(kind, _, it)| *kind == cleanup && includes(self.began(it)));
        let times = cells.chain(lives.map(|(_, due_at, _)| due_at));
        times.min().unwrap_or(Timestamp::MAX)
    }

    /// Returns the names and write IDs of the cells that make up `garbage`.
    pub(in crate::core::store) fn cells_of(self, garbage: &Garbage) -> Vec<(CellName, WriteId)> {
        let includes = |group: &Group| match garbage {
            Garbage::Life(life) => {
                !group.key.follows_version && group.key.life == *life && !group.key.hides
            }
            _ => group.key.follows_version,
        };
        if let Garbage::Cell(name) = garbage {
            let part = || Some(self.parts?.cells().get(name.into())?.id());
            let id = self.lives.id_of(name).or_else(part);
            return Vec::from_iter(id.map(|id| (name.clone(), id)));
        }
        let Some(parts) = self.parts else {
            return Vec::new();
        };
        let is_included = |it: &&StoredCell| parts.group_of(it, self.lives).is_some_and(includes);
        let cells = parts.effective_cells().filter(is_included);
        cells.map(|cell| (cell.to_name(), cell.id())).collect()
    }

    /// Returns the counts of the tombstones, the expired cells and the unused leases. Those that
    /// stay because a live part needs them are left out, as the collection cannot free them.
    pub(super) fn tombstone_summary(self) -> StoreSummary {
        let mut summary = StoreSummary::default();
        if let Some(sums) = self.parts.map(Parts::tombstones) {
            summary.tombstones = sums.count as u64;
            summary.deletes = sums.removals as u64;
            summary.tombstone_bytes = sums.weight as u64;
        }
        let ended = self.life_groups().filter(|it| have_ended(it)).flatten();
        for group in ended.filter(|group| !group.key.hides) {
            summary.tombstones += group.sums.count as u64;
            summary.tombstone_bytes += group.sums.weight as u64;
        }
        let leases = self.lives.leases().iter();
        summary.tombstones += leases.filter(|it| !self.uses(it.life)).count() as u64;
        summary
    }

    /// True if the version or any cell with a value belongs to `life`, even if it has expired.
    pub(super) fn uses(self, life: Life) -> bool {
        self.lives.version_life() == Some(life)
            || self.groups().iter().any(|group| group.key.life == life)
    }

    fn groups(self) -> &'a [Group] {
        self.parts.map_or(&[], Parts::groups)
    }

    /// True if no cell may be collected before the version is.
    fn awaits_version(self) -> bool {
        self.lives.term().is_removed()
    }

    /// Returns the groups of each life. Those that expire with the version count as one life.
    fn life_groups(self) -> impl Iterator<Item = &'a [Group]> {
        let life = |group: &Group| (!group.key.follows_version).then_some(group.key.life);
        self.groups().chunk_by(move |a, b| life(a) == life(b))
    }

    /// Returns the lives without a live part and the unused leases, each with its kind of
    /// collection and the time from which that is possible.
    fn ended_lives(self) -> impl Iterator<Item = (Cleanup, Timestamp, Garbage)> {
        let lives = self.life_groups().filter(|groups| {
            !groups[0].key.follows_version
                && have_ended(groups)
                && groups.iter().any(|group| !group.key.hides)
        });
        let lives =
            lives.map(|groups| (last_time(groups.iter()), Garbage::Life(groups[0].key.life)));
        let leases = self
            .lives
            .leases()
            .iter()
            .filter(move |it| !self.uses(it.life));
        let leases = leases.map(|it| (it.id.timestamp, Garbage::Cell(CellName::Lease(it.life))));
        let others = lives.chain(leases).filter(move |_| !self.awaits_version());
        let others = others.map(|(due_at, garbage)| (Cleanup::CollectExpired, due_at, garbage));
        self.ended_version().into_iter().chain(others)
    }

    fn ended_version(self) -> Option<(Cleanup, Timestamp, Garbage)> {
        let term = self.lives.term();
        if term.has_value {
            return None;
        }
        let followers = self.groups().iter().filter(|it| it.key.follows_version);
        let followed_upto = last_time(followers);
        let (cleanup, due_at) = match self.lives.version_id() {
            Some(id) if term.is_removed() => {
                // The lease may have shortened the life, and a concurrent touch may still undo that.
                let lease = self.lives.lease(Life::begun_by(id));
                let written = lease.map_or(id.timestamp, |lease| lease.id.timestamp);
                (Cleanup::CollectExpired, written.max(term.deadline))
            }
            Some(id) => (Cleanup::CollectDeleted, id.timestamp),
            None if followed_upto > Timestamp::ZERO => (Cleanup::CollectExpired, followed_upto),
            None => return None,
        };
        Some((cleanup, due_at.max(followed_upto), Garbage::Version))
    }
}

fn have_ended(groups: &[Group]) -> bool {
    groups.iter().all(|group| group.is_expired)
}

/// Returns the latest write or deadline of the groups, or zero if there are none.
fn last_time<'a>(groups: impl Iterator<Item = &'a Group>) -> Timestamp {
    let times = groups.map(|group| group.latest.max(group.key.deadline));
    times.max().unwrap_or_default()
}
