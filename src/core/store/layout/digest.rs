//! Computes the store's digest, a hash by which replicas compare their values. It omits the values
//! that expire before a cutoff time (protocol §4).
//!
//! The slots' summaries maintain the hash for one cutoff, so a digest costs nothing while its
//! cutoff stays the same. A new cutoff comes once a minute, and a job then updates the slots one by
//! one.

use std::ops::Range;

use super::contents::Contents;
use crate::core::accounting::schedule::Cleanup;
use crate::core::id::timestamp::Timestamp;
use crate::core::sharding::placement::Slot;
use crate::core::sharding::slots::SlotSet;
use crate::core::write::fingerprint;

/// Returns a hash of the values in `slots`, omitting those that expire before `cutoff`. Each slot
/// maintains its hash for one cutoff. A slot whose cutoff is not `cutoff` may need a scan.
pub(crate) fn of(contents: &Contents, slots: &SlotSet, cutoff: Timestamp) -> u64 {
    let summary = contents.summary_of(slots);
    let maintained = summary.hash.wrapping_add(summary.expiring_hash);
    if contents.ledger.cutoff.is_at(cutoff) {
        return maintained;
    }
    let corrections = slots.iter().map(|slot| correction(contents, slot, cutoff));
    corrections.fold(maintained, u64::wrapping_add)
}

/// Returns the number to add to a slot's `expiring_hash`, so that the hash is valid for `cutoff`.
pub(crate) fn correction(contents: &Contents, slot: Slot, cutoff: Timestamp) -> u64 {
    let present = contents.ledger.cutoff.of(slot);
    if cutoff < present {
        hash_of_deadlines(contents, slot, cutoff..present)
    } else {
        hash_of_deadlines(contents, slot, present..cutoff).wrapping_neg()
    }
}

/// Sums the hashes of a slot's values and cells that have one of these deadlines.
fn hash_of_deadlines(contents: &Contents, slot: Slot, deadlines: Range<Timestamp>) -> u64 {
    if contents.ledger.queues[Cleanup::Expire].time_of(slot) >= deadlines.end {
        return 0;
    }
    let data = contents.scan(slot);
    let rows = data.versions.due(Cleanup::Expire, deadlines.end);
    let versions = (rows.filter(|row| deadlines.contains(&row.due_at())))
        .map(|row| fingerprint(row.key(), Some(row.id())));
    let keys = data.cells.due(Cleanup::Expire, deadlines.end);
    let cells = keys.map(|(key, it)| {
        contents
            .cells_of(it)
            .hash_of(key, deadlines.start..=deadlines.end.previous())
    });
    let hashes = versions
        .chain(cells)
        .inspect(|_| contents.meter.count_keys(1));
    hashes.fold(0, u64::wrapping_add)
}
