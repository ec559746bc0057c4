//! Decides which dependencies a request with `Prefer: available` does without (protocol §7).
//!
//! Only writes of members that are down are waived, and only if no reachable owner reports them.
//! The rule covers all shards: a write must not pass a missing dependency on to its readers.

use super::Replica;
use crate::core::Millis;
use crate::core::clock::Clock;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::{WriteId, Writer};
use crate::core::metadata::waiver::Waiver;

impl Replica {
    /// Returns the entries of a request's `clock` that the request should not wait for.
    pub fn waiver(&self, clock: &Clock, now: Millis) -> Waiver {
        let mut waiver = Waiver::default();
        for (writer, timestamp) in clock.iter() {
            // No owner waits for a write behind the stable watermark: it is there, or lost.
            let is_decided = self.has_passed(&self.stable, &WriteId { timestamp, writer });
            if is_decided || self.up.contains(&writer.member) {
                continue;
            }
            let available = self.last_available(writer, now);
            if available < timestamp {
                waiver.missing.raise(writer, timestamp);
                waiver.available.raise(writer, available);
            }
        }
        waiver
    }

    /// Returns the last write of `writer` that this replica has, or that a reachable peer reports.
    fn last_available(&self, writer: Writer, now: Millis) -> Timestamp {
        let peers = self.reachable(now).map(|reports| &reports.latest);
        let peers = peers.filter(|latest| self.up.contains(&latest.from.member));
        let reported = peers.flat_map(|latest| self.resolved(&latest.report.range_states));
        let reported = reported.map(|state| state.coverage.clock.get(&writer));
        let own = self.range_states.iter();
        let own = own.map(|state| state.coverage.clock.get(&writer));
        own.chain(reported).max().unwrap_or_default()
    }
}
