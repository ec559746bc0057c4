//! Decides whether a request waits although its client asked for no wait (contract §2).
//!
//! A client that moves between replicas can overtake its own write. Such a request is parked
//! briefly if all of its missing writes are *on their way*. A write is on its way if:
//!
//! - the link to its writer is steady, and the writer belongs to that member's current generation;
//! - the writer's heartbeats do not show that the push is lost or that the write does not exist;
//! - the writes for which it waits in the causal buffer are on their way too.
//!
//! Any other write arrives by a repair, after an outage or never, so the request is refused at
//! once. The rule affects only when a request is answered, never whether it is admitted.

use std::collections::BTreeSet;

use super::Replica;
use crate::core::Millis;
use crate::core::causality::buffer::PushedWrite;
use crate::core::causality::write::Dependencies;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::{WriteId, Writer};
use crate::core::membership::liveness::Contact;
use crate::core::sharding::placement::slot_of;

/// The part of the wait that is independent of distance. It covers the scheduling delays of a
/// loaded machine, a push that its sender holds briefly, and TCP's minimum retransmission timeout
/// of 200 ms.
const FLOOR_MS: Millis = 250;

/// A push needs half a round trip. The rest allows for jitter and for retransmissions.
const ROUND_TRIPS: u64 = 4;

impl Replica {
    /// Returns how long a request should wait for the dependencies `missing`, or `None` if any of
    /// them is not on its way. The caller limits the request's total wait.
    pub fn short_wait_ms(&self, missing: &Dependencies) -> Option<Millis> {
        // A `base` stands for writes that all owners once had. No push will bring them again.
        let is_expected = missing.base == Timestamp::ZERO && self.are_on_their_way(missing);
        is_expected.then(|| {
            let round_trips_ms = ROUND_TRIPS.saturating_mul(self.longest_round_trip_ms(missing));
            FLOOR_MS.saturating_add(round_trips_ms)
        })
    }

    /// True if the missing writes are on their way, and so are all writes that hold them back in
    /// the causal buffer.
    fn are_on_their_way(&self, missing: &Dependencies) -> bool {
        let mut unchecked: Vec<WriteId> = write_ids(missing).collect();
        let mut checked_queues = BTreeSet::new();
        while let Some(id) = unchecked.pop() {
            if !self.pushes_steadily(id.writer) {
                return false;
            }
            match self.buffer.first_of(id.writer) {
                None if self.is_overdue(id) => return false,
                // The first buffered write holds back all later writes of its writer.
                Some(first) if checked_queues.insert(id.writer) => {
                    // A link delivers in order, so a gap before that write is a lost push.
                    let has_gap = |previous| self.holds_back(previous, first);
                    if first.previous().is_some_and(has_gap) {
                        return false;
                    }
                    let causes = write_ids(&first.write.version.deps);
                    unchecked.extend(causes.filter(|cause| self.holds_back(*cause, first)));
                }
                None | Some(_) => {}
            }
        }
        true
    }

    /// True if `writer` belongs to a member's current generation, and the link to that member is
    /// steady. A member's writers count up from its generation, one for each change of shard.
    fn pushes_steadily(&self, writer: Writer) -> bool {
        self.link(writer.member).contact == Contact::Steady
            && self.cluster.is_member(writer.member)
            && writer.generation >= self.cluster.generation(writer.member)
    }

    /// True if the push of a write would have arrived by now. That holds if the writer's
    /// second-latest heartbeat listed the write or closed its timestamp, unless the link has
    /// reported a delay. The latest heartbeat proves nothing, because it may overtake a push.
    fn is_overdue(&self, id: WriteId) -> bool {
        let member = id.writer.member;
        let is_delayed = self.arriving.get(&member).is_some_and(|arriving| {
            arriving.first.writer == id.writer && arriving.first.timestamp <= id.timestamp
        });
        let reports = self.stability.peer(member, &self.cluster);
        let report = reports.and_then(|reports| reports.previous.as_deref());
        !is_delayed
            && report.is_some_and(|report| {
                let mut clocks = report.range_states.iter().map(|it| &it.coverage.clock);
                report.closed_timestamp >= id.timestamp || clocks.any(|clock| clock.covers(&id))
            })
    }

    /// True if the buffered write cannot be applied before `earlier`, which precedes it.
    fn holds_back(&self, earlier: WriteId, buffered: &PushedWrite) -> bool {
        let range_state = self.range_states.get(slot_of(&buffered.write.key));
        earlier.writer.range == buffered.write.id().writer.range
            && range_state.is_some_and(|it| it.coverage.awaits(&earlier))
    }

    /// Returns the longest round trip of the steady links to the missing writes' writers and to the
    /// other owners of this shard. All owners count, because a write from a near peer may turn out
    /// to wait in the causal buffer for a write from a far one.
    fn longest_round_trip_ms(&self, missing: &Dependencies) -> u64 {
        let map = self.cluster.active_map();
        let shard = self.writer.map(|own| own.range.shard());
        let owners = self.links.keys().copied();
        let owners = owners.filter(|peer| shard.is_some_and(|shard| map.is_owner(*peer, shard)));
        let writers = write_ids(missing).map(|id| id.writer.member);
        let links = owners.chain(writers).map(|peer| self.link(peer));
        let steady = links.filter(|link| link.contact == Contact::Steady);
        steady.map(|link| link.round_trip_ms).max().unwrap_or(0)
    }
}

fn write_ids(deps: &Dependencies) -> impl Iterator<Item = WriteId> + '_ {
    let entries = deps.clock.iter();
    entries.map(|(writer, timestamp)| WriteId { timestamp, writer })
}

#[cfg(test)]
mod tests;
