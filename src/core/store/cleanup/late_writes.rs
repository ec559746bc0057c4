//! Drops an evictable key if an old write arrives that could undo a delete of that key (protocol
//! §25).
//!
//! A version or cell is *late* for a replica if it was first written at or below the replica's GC
//! horizon, and the replica's vector clock does not cover that write. That replica may have
//! collected a later tombstone of the key, so the write could bring back a deleted value. Dropping
//! an evictable key is always allowed, so the store drops it.

use crate::core::clock::range_state::RangeState;
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::WriteId;
use crate::core::sharding::placement::Slot;
use crate::core::store::keyspace::Keyspace;
use crate::core::store::layout::contents::Contents;
use crate::core::store::layout::table::Row;

/// A report that the store has dropped an evictable key's data up to `horizon`. The reason is a
/// write from below the GC horizon, which could have undone a delete.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LateEviction {
    /// The evictable key.
    pub key: Key,
    /// The write that arrived after the GC horizon had passed it.
    pub cause: WriteId,
    /// The GC horizon that had passed `cause`.
    pub horizon: Timestamp,
}

/// Evicts `key` if the key's version or any of its cells is at or below the GC horizon of
/// `replica`, but not covered by that replica's vector clock. Such a write could undo a collected
/// delete.
pub(crate) fn evict_if_late(
    keyspace: &mut Keyspace,
    key: Key,
    replica: &RangeState,
) -> Option<LateEviction> {
    let horizon = replica.gc_horizon.highest();
    let is_late = |id: &WriteId| id.timestamp <= horizon && !replica.coverage.clock.covers(id);
    let contents = keyspace.contents();
    contents.meter.count_scan(4);
    let late_cell = || {
        let cells = contents.patched(&key)?.cells();
        contents.meter.count_scan(cells.len());
        cells.headers().map(|it| it.first_id).find(is_late)
    };
    let cause = contents
        .version_id(&key)
        .filter(is_late)
        .or_else(late_cell)?;
    keyspace.evict_upto(&key, horizon);
    Some(LateEviction {
        key,
        cause,
        horizon,
    })
}

/// Returns the evictable keys of a slot.
pub(crate) fn evictable_keys(contents: &Contents, slot: Slot) -> Vec<Key> {
    let data = contents.slot(slot);
    if data.summary.evictable_bytes == 0 {
        return Vec::new();
    }
    let plain = data
        .versions
        .rows()
        .map(Row::key)
        .filter(|it| data.is_plain(it));
    let keys = plain.chain(data.cells.iter().map(|(key, _)| key));
    let evictable = keys.filter(|key| contents.ledger.evictable.contains(key));
    evictable.cloned().collect()
}
