//! The collection of tombstones (protocol §6 and §8).
//!
//! No member has a write that a tombstone below the GC horizon must suppress, but a node that is
//! away may have one. The tombstones of DELETEs therefore outlast the horizon while such a write
//! can still arrive; until the node returns, in up to half of the budget. Those of expired values
//! never do: they are the bulk that made the cluster forget the node. A removed field or member
//! counts as a DELETE.

use super::cells::{Garbage, KeyCells};
use super::schedule::Cleanup;
use super::{Store, StoreLimits};
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::WriteId;
use crate::core::sharding::placement::Slot;

/// Whether the store must keep the tombstones of DELETEs below the GC horizon, and why.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum DeleteRetention {
    /// No member is away, and all owners have the writes of those that were.
    #[default]
    Unneeded,
    /// A member is away.
    MemberAway,
    /// A member may have just returned, and its writes may still be spreading. All DELETEs stay, or
    /// those that the member brings would displace the ones that its writes must meet.
    AwaitingWatermark,
}

/// The result of [`Store::collect_garbage`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Collection {
    /// The number of collected tombstones.
    pub tombstones: usize,
    /// True if any of them was that of a DELETE which a member that is away can now undo.
    pub has_dropped_deletes: bool,
}

impl Store {
    /// Removes the tombstones whose timestamp is at most `upto`, as far as the step's budget
    /// allows, and returns how many it removed. Keeps the tombstone of an expired value if the
    /// value's deadline is after `upto`.
    pub fn collect_tombstones(&mut self, upto: Timestamp) -> usize {
        self.collect(Cleanup::CollectExpired, upto) + self.collect(Cleanup::CollectDeleted, upto)
    }

    /// Like [`Store::collect_tombstones`], but keeps the latest DELETEs if `retention` says so.
    pub fn collect_garbage(
        &mut self,
        upto: Timestamp,
        retention: DeleteRetention,
        limits: StoreLimits,
    ) -> Collection {
        let expired = self.collect(Cleanup::CollectExpired, upto);
        let deleted = match retention {
            DeleteRetention::Unneeded => self.collect(Cleanup::CollectDeleted, upto),
            DeleteRetention::MemberAway => {
                self.drop_oldest_deletes(upto, self.tombstone_budget(limits) / 2)
            }
            DeleteRetention::AwaitingWatermark => 0,
        };
        Collection {
            tombstones: expired + deleted,
            has_dropped_deletes: deleted > 0 && retention == DeleteRetention::MemberAway,
        }
    }

    /// Collects the tombstones of one kind up to `upto`, slot by slot.
    fn collect(&mut self, cleanup: Cleanup, upto: Timestamp) -> usize {
        let mut collected = 0;
        while !self.meter.is_spent()
            && let Some(slot) = self.first_due(cleanup, upto)
        {
            collected += self.collect_in(slot, cleanup, upto, usize::MAX);
        }
        collected
    }

    /// Collects the tombstones of DELETEs up to `upto`, oldest first, while more than `kept`
    /// remain.
    fn drop_oldest_deletes(&mut self, upto: Timestamp, kept: u64) -> usize {
        let cleanup = Cleanup::CollectDeleted;
        let mut collected = 0;
        while !self.meter.is_spent()
            && let Ok(excess @ 1..) = self.ledger.summary.deletes.saturating_sub(kept).try_into()
            && let Some(slot) = self.first_due(cleanup, upto)
        {
            let runner_up = self.ledger.queues[cleanup].due(upto).nth(1);
            let upto = runner_up.map_or(upto, |(time, _)| time);
            collected += self.collect_in(slot, cleanup, upto, excess);
        }
        collected
    }

    /// Collects the oldest tombstones of `slot` up to `upto`, but at most `count_max`.
    fn collect_in(
        &mut self,
        slot: Slot,
        cleanup: Cleanup,
        upto: Timestamp,
        count_max: usize,
    ) -> usize {
        let count_max = count_max.min(self.meter.allowance());
        let mut count = 0;
        for (due_at, key, garbage) in self.oldest_garbage(slot, cleanup, upto, count_max) {
            count += self.discard(&key, &garbage);
            self.recent_deletes.record(key, due_at);
            if count >= count_max {
                break;
            }
        }
        let patched = self.slots[usize::from(slot)].cells.due(cleanup, upto);
        for key in patched.map(|(key, _)| key.clone()).collect::<Vec<_>>() {
            self.change_cells(&key, KeyCells::refresh_collection_times);
        }
        self.reschedule(slot, cleanup);
        count
    }

    /// Removes `garbage` from a key, and returns the number of its versions and cells.
    fn discard(&mut self, key: &Key, garbage: &Garbage) -> usize {
        let cells = self.key_cells(key);
        let cells = cells.map_or_else(Vec::new, |cells| cells.cells_of_garbage(garbage));
        if !cells.is_empty() {
            self.remove_cells(key, cells.iter().map(|(name, _)| name));
        }
        let version = (*garbage == Garbage::Version).then(|| self.remove(key));
        let ids = cells.iter().map(|(_, id)| *id).chain(version.flatten());
        let raise = |id: &WriteId| self.collected.raise(id.writer, id.timestamp);
        ids.inspect(raise).count()
    }

    fn oldest_garbage(
        &self,
        slot: Slot,
        cleanup: Cleanup,
        upto: Timestamp,
        count_max: usize,
    ) -> Vec<(Timestamp, Key, Garbage)> {
        let data = self.scan(slot);
        let rows = data.versions.due(cleanup, upto);
        let plain = rows.filter(|row| data.is_plain(row.key()));
        let mut due: Vec<_> =
            (plain.map(|row| (row.due_at(), row.key(), Garbage::Version))).collect();
        for (key, cells) in data.cells.due(cleanup, upto) {
            self.meter.count_scan(cells.len());
            let garbage = cells.garbage(cleanup, upto, count_max);
            due.extend(garbage.map(|(due_at, garbage)| (due_at, key, garbage)));
        }
        due.sort_by_key(|(due_at, ..)| *due_at);
        let oldest = due.into_iter().take(count_max);
        (oldest.map(|(due_at, key, garbage)| (due_at, key.clone(), garbage))).collect()
    }
}
