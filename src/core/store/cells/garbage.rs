//! Decides which cells of a key can be collected, and when (protocol §22).
//!
//! - The parts of a life go together, once all have expired. Otherwise a late touch would restore
//!   some of them, and different ones at each replica. In a large key, that takes several steps.
//! - The version's life includes the cells that expire with it. They would otherwise return under
//!   their own deadlines.
//! - A cell stays while it may hide a field or member of the version. A touch can restore a removed
//!   value, so no cell goes before a removed version does.
//! - A lease goes after the last part of its life.
//! - An expired string or version that does not give the key's value goes alone. The one that does
//!   takes all others with it, or they would return.

use super::groups::Group;
use super::lives::{Lives, Ruler};
use super::parts::Parts;
use super::stored::StoredCell;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::WriteId;
use crate::core::request::PARTS_PER_STEP;
use crate::core::store::StoreSummary;
use crate::core::store::schedule::{ByCleanup, Cleanup};
use crate::core::write::cell::CellName;
use crate::core::write::life::Life;

/// A unit of collection in a key with cells.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::core::store) enum Garbage {
    /// The version or the string that gives the key's value, if there is one. The cells that expire
    /// with it go too, and so do all other strings and a PUT that it has outvoted.
    Value,
    /// The version while a string of another life leads, and the cells that require it.
    OutvotedVersion,
    /// The expired cells of a life.
    Life(Life),
    /// A tombstone, an unused lease, or a string that does not lead.
    Cell(CellName),
}

impl Garbage {
    /// True if all cells of `group` belong to the garbage.
    fn includes(&self, group: &Group) -> bool {
        let key = group.key;
        match self {
            Self::Value => key.follows_version,
            Self::Life(life) => !key.follows_version && key.life == *life && !key.hides,
            Self::OutvotedVersion | Self::Cell(_) => false,
        }
    }
}

type NamedIds = Vec<(CellName, WriteId)>;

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
            // A member that is away may have touched any of the lives, so the oldest counts.
            Garbage::Value => {
                let version = self
                    .lives
                    .version_id()
                    .filter(|_| self.includes_version(garbage));
                let strings = self.lives.string_lives().map(|it| it.life.began());
                strings.chain(version.map(|id| id.timestamp)).min()
            }
            Garbage::OutvotedVersion => self.lives.version_id().map(|id| id.timestamp),
            Garbage::Life(life) => Some(life.began()),
            Garbage::Cell(name) => name.string_origin().map(|id| id.timestamp),
        }
    }

    /// True if the key's version goes with `garbage`. No string takes a DELETE's tombstone along.
    pub(in crate::core::store) fn includes_version(self, garbage: &Garbage) -> bool {
        match garbage {
            Garbage::Value => self.lives.version_life().is_some() || self.lives.leader().is_none(),
            Garbage::OutvotedVersion => true,
            Garbage::Life(_) | Garbage::Cell(_) => false,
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
    pub(in crate::core::store) fn cells_of(self, garbage: &Garbage) -> NamedIds {
        let mut cells = Vec::new();
        if self.has_groups_in(garbage) {
            cells.extend(self.parts_where(|group, _| garbage.includes(group)));
        }
        match garbage {
            Garbage::Cell(name) => {
                let part = || Some(self.parts?.cells().get(name.into())?.id());
                let id = self.lives.id_of(name).or_else(part);
                cells.extend(id.map(|id| (name.clone(), id)));
            }
            Garbage::Life(_) => {}
            Garbage::Value => {
                for string in self.lives.string_lives() {
                    cells.push((string.cell.name.clone(), string.cell.id));
                    let lease = self
                        .lives
                        .lease(string.life)
                        .filter(|_| !string.is_rewrite());
                    cells.extend(lease.map(|it| (CellName::Lease(it.life), it.id)));
                }
            }
            Garbage::OutvotedVersion => {
                cells.extend(
                    self.parts_where(|_, cell| self.lives.ruler(cell) == Ruler::VersionByBasis),
                );
                let rewrite = self.lives.string_lives().find(|it| it.is_rewrite());
                cells.extend(rewrite.map(|it| (it.cell.name.clone(), it.cell.id)));
            }
        }
        cells
    }

    /// Examines the next cells of a large key. Returns those that belong to `garbage`, and the name
    /// after which the search goes on. Returns `None` if [`Self::cells_of`] needs no long search.
    pub(super) fn next_cells_of(self, garbage: &Garbage) -> Option<(NamedIds, Option<CellName>)> {
        let parts = self
            .parts
            .filter(|it| it.is_large() && self.has_groups_in(garbage))?;
        let after = parts.swept_upto.as_deref().map(Into::into);
        let cells = parts.cells().effective(after, None, parts.base());
        let examined: Vec<_> = cells.take(PARTS_PER_STEP).collect();
        let found = examined.iter().filter(|cell| {
            parts
                .group_of(cell, self.lives)
                .is_some_and(|it| garbage.includes(it))
        });
        let found = found.map(|it| (it.to_name(), it.id())).collect();
        Some((found, examined.last().map(|it| it.to_name())))
    }

    fn has_groups_in(self, garbage: &Garbage) -> bool {
        self.groups().iter().any(|it| garbage.includes(it))
    }

    /// Returns the names and write IDs of the parts with a value that satisfy `includes`.
    fn parts_where(
        self,
        includes: impl Fn(&Group, &StoredCell) -> bool,
    ) -> impl Iterator<Item = (CellName, WriteId)> {
        let cells = self.parts.into_iter().flat_map(Parts::effective_cells);
        cells.filter_map(move |cell| {
            let group = self.parts?.group_of(cell, self.lives)?;
            includes(group, cell).then(|| (cell.to_name(), cell.id()))
        })
    }

    /// Returns the counts of the tombstones, the expired cells and the unused leases. Those that
    /// stay because a live part needs them are left out, as the collection cannot free them.
    pub(super) fn tombstone_summary(self) -> StoreSummary {
        let mut summary = StoreSummary::default();
        for string in self.lives.strings() {
            summary.deletes += u64::from(string.is_tombstone());
            summary.tombstones += u64::from(string.is_tombstone() || !self.lives.term().has_value);
        }
        if self.lives.term().has_value && self.awaits_version() {
            return summary;
        }
        if let Some(sums) = self.parts.map(Parts::tombstones) {
            summary.tombstones += sums.count as u64;
            summary.deletes += sums.removals as u64;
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
        let mut origins = self
            .lives
            .strings()
            .iter()
            .filter_map(|it| it.name.string_origin());
        self.lives.version_life() == Some(life)
            || origins.any(|it| Life::begun_by(it) == life)
            || self.groups().iter().any(|group| group.key.life == life)
    }

    fn groups(self) -> &'a [Group] {
        self.parts.map_or(&[], Parts::groups)
    }

    /// True if no part or lease may be collected before the version is.
    fn awaits_version(self) -> bool {
        self.lives.term().is_removed()
            || self.lives.is_version_outvoted() && self.lives.version_life().is_some()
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
        let values = self
            .ended_value()
            .into_iter()
            .chain(self.outvoted_version());
        self.outvoted_strings().chain(values).chain(others)
    }

    fn outvoted_strings(self) -> impl Iterator<Item = (Cleanup, Timestamp, Garbage)> {
        let ended = self.lives.strings().iter().filter(|it| it.is_tombstone());
        let ended = ended.map(|it| (Cleanup::CollectDeleted, it.id.timestamp, it));
        let leading = self.lives.leading_life();
        let others = self
            .lives
            .string_lives()
            .filter(move |it| Some(it.life) != leading && !it.is_rewrite());
        let all = ended.chain(others.map(|it| (Cleanup::CollectExpired, it.due_at(), it.cell)));
        all.map(|(cleanup, due_at, cell)| (cleanup, due_at, Garbage::Cell(cell.name.clone())))
    }

    fn outvoted_version(self) -> Option<(Cleanup, Timestamp, Garbage)> {
        if !self.lives.is_version_outvoted() {
            return None;
        }
        let cleanup = match self.lives.version_life() {
            Some(_) => Cleanup::CollectExpired,
            None => Cleanup::CollectDeleted,
        };
        let due_at = self
            .followers()
            .map(|it| it.latest)
            .fold(self.lives.version_due_at()?, Timestamp::max);
        Some((cleanup, due_at, Garbage::OutvotedVersion))
    }

    fn followers(self) -> impl Iterator<Item = &'a Group> {
        self.groups().iter().filter(|it| it.key.follows_version)
    }

    fn ended_value(self) -> Option<(Cleanup, Timestamp, Garbage)> {
        let term = self.lives.term();
        if term.has_value {
            return None;
        }
        let followed_upto = last_time(self.followers());
        let (cleanup, due_at) = match (self.lives.leader(), self.lives.version_id()) {
            (Some(leader), _) => (Cleanup::CollectExpired, leader.due_at),
            _ if term.is_removed() => (Cleanup::CollectExpired, self.lives.version_due_at()?),
            (None, Some(id)) => (Cleanup::CollectDeleted, id.timestamp),
            _ if followed_upto > Timestamp::ZERO => (Cleanup::CollectExpired, followed_upto),
            _ => return None,
        };
        Some((cleanup, due_at.max(followed_upto), Garbage::Value))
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
