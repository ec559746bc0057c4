//! The collection of tombstones (protocol §6 and §8).
//!
//! No member has a write that a tombstone below the GC horizon must suppress, but a node that is
//! away may have one. The tombstones of DELETEs therefore outlast the horizon while such a write
//! can still arrive; until the node returns, in up to half of the budget. Those of expired values
//! never do: they are the bulk that made the cluster forget the node. A removed field or member
//! counts as a DELETE.

use super::ledger::{Ledger, TombstoneQueue};
use super::{Store, StoreLimits};
use crate::core::id::timestamp::Timestamp;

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
    /// Removes the tombstones whose timestamp is at most `upto`, and returns how many it removed.
    /// Keeps the tombstone of an expired value if the value's deadline is after `upto`.
    pub fn collect_tombstones(&mut self, upto: Timestamp) -> usize {
        self.collect(|it| &it.expired, upto, 0) + self.collect(|it| &it.deleted, upto, 0)
    }

    /// Like [`Store::collect_tombstones`], but keeps the latest DELETEs if `retention` says so.
    pub fn collect_garbage(
        &mut self,
        upto: Timestamp,
        retention: DeleteRetention,
        limits: StoreLimits,
    ) -> Collection {
        let expired = self.collect(|it| &it.expired, upto, 0);
        let kept = match retention {
            DeleteRetention::Unneeded => 0,
            DeleteRetention::MemberAway => self.tombstone_budget(limits) / 2,
            DeleteRetention::AwaitingWatermark => u64::MAX,
        };
        let deleted = self.collect(|it| &it.deleted, upto, kept);
        Collection {
            tombstones: expired + deleted,
            has_dropped_deletes: deleted > 0 && retention == DeleteRetention::MemberAway,
        }
    }

    /// Collects the oldest tombstones of one queue up to `upto`, while more than `kept` remain.
    fn collect(
        &mut self,
        queue: fn(&Ledger) -> &TombstoneQueue,
        upto: Timestamp,
        kept: u64,
    ) -> usize {
        let mut collected = 0;
        while queue(&self.ledger).len() as u64 > kept
            && let Some((order, key)) = queue(&self.ledger).first_key_value()
            && order.0 <= upto
        {
            let (absent_from, id, cell) = order.clone();
            let key = key.clone();
            self.collected.raise(id.writer, id.timestamp);
            match cell {
                Some(name) => self.remove_cell(&key, &name),
                None => self.remove(&key),
            }
            self.recent_deletes.record(key, absent_from);
            collected += 1;
        }
        collected
    }
}
