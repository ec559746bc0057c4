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

use crate::core::Millis;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::{ShardRange, WriteId, Writer};
use crate::core::membership::liveness::Contact;
use crate::core::replica::delivery::buffer::CausalBuffer;
use crate::core::replica::delivery::held_slots::HeldSlots;
use crate::core::replica::peers::Peers;
use crate::core::sharding::placement::slot_of;
use crate::core::write::{Dependencies, PushedWrite};

/// The fixed part of a request's short wait for missing writes; a multiple of the round trip is
/// added to it. This part covers the scheduling delays of a loaded machine, a push that its sender
/// holds briefly, and TCP's minimum retransmission timeout of 200 ms.
const FLOOR_MS: Millis = 250;

/// A request's short wait for missing writes includes this many round trips. A push needs only half
/// a round trip, and the rest allows for jitter and retransmissions.
const ROUND_TRIPS: u64 = 4;

/// A view of the replica that decides whether a request should wait briefly, because the request's
/// missing writes are about to arrive.
pub(crate) struct ShortWait<'a> {
    pub(crate) peers: &'a Peers,
    pub(crate) slots: &'a HeldSlots,
    pub(crate) buffer: &'a CausalBuffer,
}

impl ShortWait<'_> {
    /// Returns how long a request should wait for the dependencies `missing`, or `None` if any of
    /// them is not on its way. The caller limits the request's total wait.
    pub(crate) fn duration_ms(&self, missing: &Dependencies) -> Option<Millis> {
        // A missing `base` stands for old writes that all owners once had. No push will bring those
        // writes again, so a short wait cannot help.
        let is_expected = missing.base == Timestamp::ZERO && self.are_on_their_way(missing);
        is_expected.then(|| {
            let round_trips_ms = ROUND_TRIPS.saturating_mul(self.longest_round_trip_ms(missing));
            FLOOR_MS.saturating_add(round_trips_ms)
        })
    }

    /// True if the missing writes are on their way, and so are all writes that hold them back in
    /// the causal buffer.
    fn are_on_their_way(&self, missing: &Dependencies) -> bool {
        let mut unchecked: Vec<WriteId> = missing.clock.write_ids().collect();
        let mut checked_queues = BTreeSet::new();
        while let Some(id) = unchecked.pop() {
            if !self.pushes_steadily(id.writer) {
                return false;
            }
            match self.buffer.first_of(id.writer) {
                None if self.is_overdue(id) => return false,
                // The first buffered write holds back all later writes of its writer.
                Some(first) if checked_queues.insert(id.writer) => {
                    // A link delivers in order, so if the predecessor of `first` is missing, its
                    // push was lost.
                    let has_gap = |previous| self.holds_back(previous, first);
                    if first.previous().is_some_and(has_gap) {
                        return false;
                    }
                    let causes = first.write.version.deps.clock.write_ids();
                    unchecked.extend(causes.filter(|cause| self.holds_back(*cause, first)));
                }
                None | Some(_) => {}
            }
        }
        true
    }

    /// True if `writer` belongs to a member's current generation, and the link to that member is
    /// steady. The test uses `>=` because a writer's `generation` is the member's generation plus
    /// one for each change of shard range.
    fn pushes_steadily(&self, writer: Writer) -> bool {
        self.peers.link(writer.member).contact == Contact::Steady
            && self.peers.cluster().is_member(writer.member)
            && writer.generation >= self.peers.cluster().generation(writer.member)
    }

    /// True if the push of a write would have arrived by now. That holds if the writer's
    /// second-latest heartbeat listed the write or closed the write's timestamp, unless the link
    /// has reported a delay. The latest heartbeat proves nothing, because it may overtake a push.
    fn is_overdue(&self, id: WriteId) -> bool {
        let member = id.writer.member;
        let is_delayed = self.peers.arriving().get(&member).is_some_and(|arriving| {
            arriving.first.writer == id.writer && arriving.first.timestamp <= id.timestamp
        });
        let reports = self.peers.reports(member);
        let report = reports.and_then(|reports| reports.previous.as_deref());
        !is_delayed
            && report.is_some_and(|report| {
                let mut clocks = report.range_states.iter().map(|it| &it.coverage.clock);
                report.closed_timestamp >= id.timestamp || clocks.any(|clock| clock.covers(&id))
            })
    }

    /// True if the buffered write cannot be applied before `earlier`, which precedes it.
    fn holds_back(&self, earlier: WriteId, buffered: &PushedWrite) -> bool {
        let range_state = self.slots.assigned().get(slot_of(&buffered.write.key));
        earlier.writer.range == buffered.write.id().writer.range
            && range_state.is_some_and(|it| it.coverage.awaits(&earlier))
    }

    /// Returns the longest round trip of the steady links to the missing writes' writers and to the
    /// other owners of this shard. All owners count, because a write from a near peer may turn out
    /// to wait in the causal buffer for a write from a far one.
    fn longest_round_trip_ms(&self, missing: &Dependencies) -> u64 {
        let map = self.peers.cluster().active_map();
        let shard = map.range_of(self.peers.own()).map(ShardRange::shard);
        let owners = self.peers.linked();
        let owners = owners.filter(|peer| shard.is_some_and(|shard| map.is_owner(*peer, shard)));
        let writers = missing.clock.write_ids().map(|id| id.writer.member);
        let links = owners.chain(writers).map(|peer| self.peers.link(peer));
        let steady = links.filter(|link| link.contact == Contact::Steady);
        steady.map(|link| link.round_trip_ms).max().unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    //! Tests of the short wait at node 1, whose peers are nodes 2, 3 and 4.

    use std::sync::Arc;

    use super::*;
    use crate::core::id::Key;
    use crate::core::id::writer::Generation;
    use crate::core::membership::cluster::ClusterState;
    use crate::core::membership::liveness::LinkStatus;
    use crate::core::metadata::Metadata;
    use crate::core::replica::Replica;
    use crate::core::replica::tests::bootstrapped;
    use crate::core::sharding::map::ShardMap;
    use crate::core::testing::{
        CONFIG, batch, heartbeat, member, wall, write_after, write_id, writer,
    };
    use crate::core::wire::ArrivingWrites;
    use crate::core::write::Content;

    fn set_link(replica: &mut Replica, peer: u16, contact: Contact, round_trip_ms: u64) {
        let status = LinkStatus {
            contact,
            round_trip_ms,
            silence_ms: 500,
            version: None,
        };
        replica.set_link(member(peer), Some(status));
    }

    /// Returns node 1 with a steady link to each peer, on a network without delay.
    fn connected() -> Replica {
        let mut replica = bootstrapped(1, &[2, 3, 4]);
        for peer in 2..=4 {
            set_link(&mut replica, peer, Contact::Steady, 0);
        }
        replica
    }

    fn deps(ids: &[WriteId]) -> Dependencies {
        Dependencies {
            base: Timestamp::ZERO,
            clock: ids.iter().map(|id| (id.writer, id.timestamp)).collect(),
        }
    }

    fn wait_ms(replica: &Replica, missing: &[WriteId]) -> Option<Millis> {
        replica.short_wait_ms(&deps(missing))
    }

    /// Returns node 2 and the ID of a write that it has made.
    fn peer_with_a_write() -> (Replica, WriteId) {
        let mut peer = bootstrapped(2, &[1, 3, 4]);
        let key = Key::new("k").unwrap();
        let written = peer.write(key, Content::Tombstone, &Metadata::default(), 50);
        (peer, written.unwrap().0.id())
    }

    #[test]
    fn a_request_waits_only_if_every_missing_write_has_a_steady_link() {
        let mut replica = connected();
        let missing = [write_id(2, 5), write_id(3, 5)];
        assert_eq!(wait_ms(&replica, &missing), Some(FLOOR_MS));
        for contact in [
            Contact::Pending,
            Contact::Absent,
            Contact::Incompatible,
            Contact::Left,
            Contact::Settling,
        ] {
            set_link(&mut replica, 3, contact, 0);
            assert_eq!(wait_ms(&replica, &missing), None, "{contact:?}");
            assert_eq!(wait_ms(&replica, &missing[..1]), Some(FLOOR_MS));
        }
        replica.set_link(member(3), None);
        assert_eq!(wait_ms(&replica, &missing), None);
    }

    #[test]
    fn no_request_waits_for_this_node_a_non_member_or_a_base() {
        let mut replica = connected();
        set_link(&mut replica, 9, Contact::Steady, 0);
        assert_eq!(wait_ms(&replica, &[write_id(1, 5)]), None);
        assert_eq!(wait_ms(&replica, &[write_id(9, 5)]), None);
        let with_base = Dependencies {
            base: Timestamp::from_ms(1),
            ..deps(&[write_id(2, 5)])
        };
        assert_eq!(replica.short_wait_ms(&with_base), None);
    }

    #[test]
    fn only_writers_of_the_current_generation_push() {
        let replica = connected();
        let mut id = write_id(2, 5);
        id.writer.generation = writer(2).generation.next();
        assert_eq!(wait_ms(&replica, &[id]), Some(FLOOR_MS), "after a reshard");
        id.writer.generation = Generation::new(1, 0);
        assert_eq!(wait_ms(&replica, &[id]), None, "before a restart");
    }

    #[test]
    fn the_wait_follows_the_farthest_owner_with_a_steady_link() {
        let mut replica = connected();
        set_link(&mut replica, 3, Contact::Steady, 20);
        set_link(&mut replica, 4, Contact::Absent, 600);
        assert_eq!(wait_ms(&replica, &[write_id(2, 5)]), Some(FLOOR_MS + 80));
    }

    #[test]
    fn a_far_node_of_another_shard_does_not_lengthen_the_wait() {
        let map = ShardMap::initial((1..=4).map(member), 2).unwrap();
        let own = member(1);
        let generation = writer(1).generation;
        let cluster = ClusterState::new(own, generation, &[2, 3, 4].map(member), map);
        let mut replica = Replica::new(own, generation, Arc::new(cluster), CONFIG, 0);
        set_link(&mut replica, 2, Contact::Steady, 600);
        set_link(&mut replica, 3, Contact::Steady, 1);
        assert_eq!(wait_ms(&replica, &[write_id(3, 5)]), Some(FLOOR_MS + 4));
    }

    #[test]
    fn a_buffered_write_is_on_its_way_only_if_its_causes_are() {
        let mut replica = connected();
        replica.deliver(batch(0, vec![write_after(2, 7, &[write_id(3, 6)])]));
        replica.deliver(batch(0, vec![write_after(3, 6, &[write_id(4, 5)])]));
        let buffered = write_id(2, 7);
        let behind_it = write_id(2, 8);
        for id in [buffered, behind_it] {
            set_link(&mut replica, 4, Contact::Steady, 20);
            assert_eq!(wait_ms(&replica, &[id]), Some(FLOOR_MS + 80));
            set_link(&mut replica, 4, Contact::Settling, 20);
            assert_eq!(wait_ms(&replica, &[id]), None);
        }
    }

    #[test]
    fn causes_that_are_applied_or_in_another_shard_need_no_link() {
        let mut replica = connected();
        replica.deliver(batch(0, vec![write_after(4, 5, &[])]));
        replica.set_link(member(4), None);
        let mut elsewhere = write_id(4, 6);
        elsewhere.writer.range = "1/2".parse().unwrap();
        let causes = [write_id(3, 6), write_id(4, 5), elsewhere];
        replica.deliver(batch(0, vec![write_after(2, 7, &causes)]));
        assert_eq!(wait_ms(&replica, &[write_id(2, 7)]), Some(FLOOR_MS));
    }

    #[test]
    fn buffered_writes_that_claim_to_cause_each_other_are_checked_once() {
        let mut replica = connected();
        replica.deliver(batch(0, vec![write_after(2, 7, &[write_id(3, 6)])]));
        replica.deliver(batch(0, vec![write_after(3, 6, &[write_id(2, 7)])]));
        assert_eq!(wait_ms(&replica, &[write_id(2, 7)]), Some(FLOOR_MS));
    }

    #[test]
    fn no_request_waits_for_a_write_in_or_behind_a_gap() {
        let mut replica = connected();
        replica.deliver(batch(5, vec![write_after(2, 6, &[])]));
        for ms in 5..=7 {
            assert_eq!(wait_ms(&replica, &[write_id(2, ms)]), None, "at {ms}");
        }
    }

    #[test]
    fn a_write_is_lost_once_two_heartbeats_have_listed_it() {
        let mut replica = connected();
        let (peer, id) = peer_with_a_write();
        replica.receive_heartbeat(heartbeat(&bootstrapped(2, &[1, 3, 4]), 40), 20);
        replica.receive_heartbeat(heartbeat(&peer, 50), 21);
        assert_eq!(wait_ms(&replica, &[id]), Some(FLOOR_MS));
        replica.receive_heartbeat(heartbeat(&peer, 51), 22);
        assert_eq!(wait_ms(&replica, &[id]), None);
        assert_eq!(wait_ms(&replica, &[write_id(2, 60)]), Some(FLOOR_MS));
    }

    #[test]
    fn a_write_that_the_link_reports_as_delayed_is_not_lost() {
        let mut replica = connected();
        let (peer, id) = peer_with_a_write();
        for now in [20, 21] {
            replica.receive_heartbeat(heartbeat(&peer, 50), now);
        }
        let arriving = ArrivingWrites {
            first: id,
            previous_timestamp: Timestamp::ZERO,
        };
        replica.set_arriving(member(2), Some(arriving));
        assert_eq!(wait_ms(&replica, &[id]), Some(FLOOR_MS));
    }

    #[test]
    fn no_request_waits_for_a_write_at_a_timestamp_that_its_writer_has_closed() {
        let mut replica = connected();
        let mut peer = bootstrapped(2, &[1, 3, 4]);
        peer.tick(20, wall(100));
        for now in [20, 21] {
            replica.receive_heartbeat(heartbeat(&peer, 100), now);
        }
        assert_eq!(wait_ms(&replica, &[write_id(2, 100)]), None);
        assert_eq!(wait_ms(&replica, &[write_id(2, 101)]), Some(FLOOR_MS));
    }
}
