//! The collection of tombstones (protocol §6 and §8).
//!
//! No member has a write that a tombstone below the GC horizon must suppress, but a node that is
//! away may have one. The tombstones of DELETEs therefore outlast the horizon while such a write
//! can still arrive; until the node returns, in up to half of the budget. Those of expired values
//! never do: they are the bulk that made the cluster forget the node. A removed field or member
//! counts as a DELETE.

use super::cells::Garbage;
use super::contents::Contents;
use super::keyspace::Keyspace;
use super::schedule::Cleanup;
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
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

/// The result of [`Store::collect_garbage`](super::Store::collect_garbage).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Collection {
    /// The number of collected tombstones.
    pub tombstones: usize,
    /// True if any of them was that of a DELETE which a member that is away can now undo.
    pub has_dropped_deletes: bool,
}

/// Collects the tombstones of one kind up to `upto`, slot by slot.
pub(super) fn collect(keyspace: &mut Keyspace, cleanup: Cleanup, upto: Timestamp) -> usize {
    let mut collected = 0;
    while !keyspace.contents().meter.is_spent()
        && let Some(slot) = keyspace.contents().first_due(cleanup, upto)
    {
        collected += collect_in(keyspace, slot, cleanup, upto, usize::MAX);
    }
    collected
}

/// Collects the tombstones of DELETEs up to `upto`, oldest first, while more than `kept`
/// remain.
pub(super) fn drop_oldest_deletes(keyspace: &mut Keyspace, upto: Timestamp, kept: u64) -> usize {
    let cleanup = Cleanup::CollectDeleted;
    let mut collected = 0;
    while !keyspace.contents().meter.is_spent()
        && let deletes = keyspace.contents().ledger.summary.deletes
        && let Ok(excess @ 1..) = deletes.saturating_sub(kept).try_into()
        && let Some(slot) = keyspace.contents().first_due(cleanup, upto)
    {
        let runner_up = keyspace.contents().ledger.queues[cleanup].due(upto).nth(1);
        let upto = runner_up.map_or(upto, |(time, _)| time);
        collected += collect_in(keyspace, slot, cleanup, upto, excess);
    }
    collected
}

/// Collects the oldest tombstones of `slot` up to `upto`, but at most `count_max`.
fn collect_in(
    keyspace: &mut Keyspace,
    slot: Slot,
    cleanup: Cleanup,
    upto: Timestamp,
    count_max: usize,
) -> usize {
    let count_max = count_max.min(keyspace.contents().meter.allowance());
    let mut count = 0;
    let oldest = oldest_garbage(keyspace.contents(), slot, cleanup, upto, count_max);
    for (due_at, key, garbage) in oldest {
        count += keyspace.collect(key, &garbage, due_at);
        if count >= count_max {
            break;
        }
    }
    let patched = keyspace.contents().slot(slot).cells.due(cleanup, upto);
    for key in patched.map(|(key, _)| key.clone()).collect::<Vec<_>>() {
        keyspace.refresh_collection_times(&key);
    }
    keyspace.reschedule(slot, cleanup);
    count
}

fn oldest_garbage(
    contents: &Contents,
    slot: Slot,
    cleanup: Cleanup,
    upto: Timestamp,
    count_max: usize,
) -> Vec<(Timestamp, Key, Garbage)> {
    let data = contents.scan(slot);
    let rows = data.versions.due(cleanup, upto);
    let plain = rows.filter(|row| data.is_plain(row.key()));
    let mut due: Vec<_> = (plain.map(|row| (row.due_at(), row.key(), Garbage::Version))).collect();
    for (key, patched) in data.cells.due(cleanup, upto) {
        let cells = patched.cells();
        contents.meter.count_scan(cells.len());
        let garbage = cells.garbage(cleanup, upto, count_max);
        due.extend(garbage.map(|(due_at, garbage)| (due_at, key, garbage)));
    }
    due.sort_by_key(|(due_at, ..)| *due_at);
    let oldest = due.into_iter().take(count_max);
    (oldest.map(|(due_at, key, garbage)| (due_at, key.clone(), garbage))).collect()
}
