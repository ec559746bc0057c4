//! Decides which dependencies a request with `Prefer: available` does without (protocol §7).
//!
//! Only writes of members that are down are waived, and only if no reachable owner reports them.
//! The rule covers all shards: a write must not pass a missing dependency on to its readers.

use super::held_slots::HeldSlots;
use super::peers::Peers;
use super::stable_clocks::StableClocks;
use crate::core::Millis;
use crate::core::clock::Clock;
use crate::core::clock::watermark::Watermark;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::{WriteId, Writer};
use crate::core::metadata::waiver::Waiver;

/// Returns the entries of a request's `clock` that the request should not wait for.
pub(super) fn waiver(
    peers: &Peers,
    slots: &HeldSlots,
    stable_clocks: &StableClocks,
    stable: &Watermark,
    clock: &Clock,
    now: Millis,
) -> Waiver {
    let mut waiver = Waiver::default();
    for (writer, timestamp) in clock.iter() {
        // No owner waits for a write behind the stable watermark: it is there, or lost.
        let is_decided = peers.has_passed(stable, &WriteId { timestamp, writer });
        if is_decided || peers.is_up(writer.member) {
            continue;
        }
        let available = last_available(peers, slots, stable_clocks, writer, now);
        if available < timestamp {
            waiver.missing.raise(writer, timestamp);
            waiver.available.raise(writer, available);
        }
    }
    waiver
}

/// Returns the last write of `writer` that this replica has, or that a reachable peer reports.
fn last_available(
    peers: &Peers,
    slots: &HeldSlots,
    stable_clocks: &StableClocks,
    writer: Writer,
    now: Millis,
) -> Timestamp {
    let latest = peers.reachable(now).map(|reports| &reports.latest);
    let latest = latest.filter(|latest| peers.is_up(latest.from.member));
    let reported = latest.flat_map(|latest| stable_clocks.resolved(&latest.report.range_states));
    let reported = reported.map(|state| state.coverage.clock.get(&writer));
    let own = slots.assigned().iter();
    let own = own.map(|state| state.coverage.clock.get(&writer));
    own.chain(reported).max().unwrap_or_default()
}
