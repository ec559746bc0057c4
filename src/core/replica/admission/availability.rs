//! Decides which dependencies a request with `Prefer: available` skips (protocol §7).
//!
//! Only writes of members that are down are waived, and only if no reachable owner reports them.
//! The rule applies to dependencies in all shards, because a new write would otherwise pass a
//! missing dependency on to its readers.

use crate::core::Millis;
use crate::core::clock::watermark::Watermark;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::{WriteId, Writer};
use crate::core::metadata::waiver::Waiver;
use crate::core::replica::delivery::held_slots::HeldSlots;
use crate::core::replica::peers::Peers;
use crate::core::replica::progress::stable_clocks::StableClocks;
use crate::core::write::Dependencies;

/// Returns the dependencies in `deps` that a request with `Prefer: available` may skip, because the
/// writers are down and no reachable owner has the writes.
pub(crate) fn waiver(
    peers: &Peers,
    slots: &HeldSlots,
    stable_clocks: &StableClocks,
    stable: &Watermark,
    deps: &Dependencies,
    now: Millis,
) -> Waiver {
    let mut waiver = Waiver::default();
    for (writer, timestamp) in deps.clock.iter() {
        // No owner waits for a write at or below the stable watermark: it is applied or lost.
        let is_decided = peers.has_passed(stable, &WriteId { timestamp, writer });
        if is_decided || peers.may_exchange_writes(writer.member) {
            continue;
        }
        let available = last_available(peers, slots, stable_clocks, writer, now);
        if available < timestamp {
            waiver.missing.clock.raise(writer, timestamp);
            waiver.available.clock.raise(writer, available);
        }
    }
    if deps.base > stable.highest() && is_base_out_of_reach(peers, slots, deps.base, now) {
        waiver.missing.base = deps.base;
        waiver.available.base = stable.highest();
    }
    waiver
}

/// True if waiting for the client's `base` timestamp is futile, because that timestamp comes from
/// the other side of a partition, which has stopped waiting for this side. Some reachable owner's
/// watermark is then below `base`, and no repair among the reachable owners can raise that
/// watermark.
fn is_base_out_of_reach(peers: &Peers, slots: &HeldSlots, base: Timestamp, now: Millis) -> bool {
    let states = || {
        let up = peers
            .reachable(now)
            .filter(|it| peers.is_up(it.latest.from.member));
        let reported = up.flat_map(|it| &it.latest.report.range_states);
        reported
            .chain(slots.assigned().iter())
            .filter(|it| it.bootstrapped)
    };
    (peers.others().any(|it| !peers.may_exchange_writes(it))
        || peers.cluster().away_members().next().is_some())
        && states().any(|it| it.coverage.watermark.highest() < base)
        && states().all(|it| it.gc_horizon.highest() < base)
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
