//! Distinguishes the writes whose push was lost, and which need a repair, from those that are still
//! on their way (protocol §4).
//!
//! Suppose that this replica lacks a write which a peer's second-latest heartbeat reported. The
//! push of that write counts as lost, unless one of these conditions holds:
//!
//! - its writer's link has announced that the write is delayed;
//! - the write is still in flight on its writer's steady link, and a nearer peer has merely
//!   reported it first; or
//! - its writer's next write is in the causal buffer and waits for writes that are all on their
//!   way.
//!
//! A wrong guess only delays a repair or causes a needless one. The watermark does not use these
//! rules: it waits for every reported write.

use std::collections::BTreeSet;

use crate::core::Millis;
use crate::core::clock::range_state::RangeState;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::{Member, WriteId, Writer};
use crate::core::membership::liveness::Contact;
use crate::core::replica::delivery::buffer::CausalBuffer;
use crate::core::replica::delivery::causes::{awaited_causes, follows};
use crate::core::replica::delivery::held_slots::HeldSlots;
use crate::core::replica::peers::Peers;
use crate::core::replica::peers::stability::PeerReports;
use crate::core::replica::progress::stable_clocks::StableClocks;
use crate::core::sharding::slots::SlotSet;
use crate::core::write::PushedWrite;

/// A view of the replica that decides which missing writes a push will still bring, and which need
/// a repair.
pub(crate) struct InFlightWrites<'a> {
    pub(crate) peers: &'a Peers,
    pub(crate) slots: &'a HeldSlots,
    pub(crate) buffer: &'a CausalBuffer,
    pub(crate) stable_clocks: &'a StableClocks,
}

impl InFlightWrites<'_> {
    /// Returns the slots in which `peer` has data that only a repair can bring.
    pub(super) fn missing_slots(&self, peer: &PeerReports, now: Millis) -> SlotSet {
        let reported = peer
            .previous
            .as_ref()
            .map_or(&[][..], |it| &it.range_states);
        let mut missing = SlotSet::empty();
        for theirs in self.stable_clocks.resolved(reported) {
            for own in self
                .slots
                .assigned()
                .iter()
                .filter(|it| !it.includes(&theirs))
            {
                if !self.will_catch_up(own, peer.latest.from.member, &theirs, now) {
                    missing = missing.union(&own.slots.intersection(&theirs.slots));
                }
            }
        }
        missing
    }

    /// True if the next buffered write of `writer` waits for a cause, or follows a lost push.
    pub(super) fn is_stuck(&self, writer: Writer) -> bool {
        self.slots.assigned().iter().any(|own| {
            self.next_buffered(own, writer).is_some_and(|head| {
                let mut span = self.span_from(head);
                !follows(own, head)
                    || span.any(|it| awaited_causes(own, &it.write).next().is_some())
            })
        })
    }

    /// True if pushes will bring all writes that `peer` has reported in `theirs` and that `own`
    /// lacks.
    fn will_catch_up(
        &self,
        own: &RangeState,
        peer: Member,
        theirs: &RangeState,
        now: Millis,
    ) -> bool {
        let clock = &own.coverage.clock;
        let reported = &theirs.coverage.clock;
        let slots = own.slots.intersection(&theirs.slots);
        let delayed = self.delayed_writers(own, now);
        let is_coming = |writer: Writer| {
            let timestamp = reported.get(&writer);
            // The peer's own writes never count as in flight. The peer's report was sent after the
            // peer's pushes on the same link, so those pushes should have arrived.
            delayed.contains(&writer)
                || writer.member != peer
                    && self.is_in_flight(own, WriteId { timestamp, writer }, now)
        };
        own.coverage.watermark.dominates(&theirs.gc_horizon)
            && clock.covers_stable(reported.stable(), &slots)
            && clock.behind_on(reported.recent(), &slots).all(is_coming)
    }

    /// Returns the writers whose next writes are delayed on a link, or wait in the causal buffer
    /// for writes that are on their way.
    fn delayed_writers(&self, own: &RangeState, now: Millis) -> BTreeSet<Writer> {
        let announced = self.peers.arriving().values().filter(|arriving| {
            self.received_upto(own, arriving.first.writer) >= arriving.previous_timestamp
        });
        let mut delayed: BTreeSet<Writer> = announced.map(|it| it.first.writer).collect();
        let buffered = self.buffer.writers();
        let mut heads: Vec<_> = buffered
            .filter_map(|it| self.next_buffered(own, it))
            .collect();
        // A write's dependencies have smaller timestamps than the write, so one pass in timestamp
        // order follows every chain of dependencies.
        heads.sort_unstable_by_key(|head| head.write.id().timestamp);
        for head in heads.into_iter().filter(|head| follows(own, head)) {
            let is_coming = |cause: WriteId| {
                delayed.contains(&cause.writer) || self.is_in_flight(own, cause, now)
            };
            // If a buffered write lacks no dependency in these slots, something else blocks it, and
            // no push may ever release it. The write therefore does not count as delayed. It is
            // either queued behind a write that other slots cannot apply yet, or the watermark has
            // passed its dependency.
            let span = self.span_from(head);
            let mut causes = span
                .flat_map(|it| awaited_causes(own, &it.write))
                .peekable();
            if causes.peek().is_some() && causes.all(is_coming) {
                delayed.insert(head.write.id().writer);
            }
        }
        delayed
    }

    /// True if the push of `write` is probably still in flight: the write is newer than its
    /// writer's second-latest heartbeat, and the link to that writer is steady and has lost no
    /// earlier write. If the push is lost after all, later heartbeats will show that.
    fn is_in_flight(&self, own: &RangeState, write: WriteId, now: Millis) -> bool {
        let member = write.writer.member;
        let reports = self.peers.reachable_peer(member, now);
        let previous = reports.and_then(|reports| reports.previous.as_ref());
        self.peers.link(member).contact == Contact::Steady
            && write.writer.generation >= self.peers.cluster().generation(member)
            && previous.is_some_and(|report| report.wall_ms <= write.timestamp.ms())
            && self.next_buffered(own, write.writer).is_none()
    }

    /// Returns the buffered write `head`, and those later writes of its atomic batch that have
    /// arrived.
    fn span_from<'s>(&'s self, head: &'s PushedWrite) -> impl Iterator<Item = &'s PushedWrite> {
        let id = head.write.id();
        let mut later = self
            .buffer
            .queue(id.writer)
            .skip_while(move |it| it.write.id() <= id);
        std::iter::successors(Some(head), move |it| {
            later.next().filter(|next| it.is_continued_by(next))
        })
    }

    /// Returns the first buffered write of `writer` that `own` has not applied.
    fn next_buffered(&self, own: &RangeState, writer: Writer) -> Option<&PushedWrite> {
        let mut queue = self.buffer.queue(writer);
        queue.find(|pushed| !own.coverage.clock.covers(&pushed.write.id()))
    }

    /// Returns the timestamp up to which all writes of `writer` are applied or buffered.
    fn received_upto(&self, own: &RangeState, writer: Writer) -> Timestamp {
        let mut upto = own.coverage.clock.get(&writer);
        for pushed in self.buffer.queue(writer) {
            if pushed.previous_timestamp > upto {
                break;
            }
            upto = upto.max(pushed.write.id().timestamp);
        }
        upto
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::replica::Replica;
    use crate::core::replica::tests::bootstrapped;
    use crate::core::testing::{batch, connect, heartbeat, member, wall, write_after, write_id};
    use crate::core::wire::{ArrivingWrites, RepairRequest};

    /// Returns member 1 with steady links to members 2, 3 and 4.
    fn receiver() -> Replica {
        let mut replica = bootstrapped(1, &[2, 3, 4]);
        for n in 2..=4 {
            connect(&mut replica, n, Contact::Steady, 0);
        }
        replica
    }

    /// Delivers two heartbeats that member `n` has sent at `wall_ms`, with these writes.
    fn report(replica: &mut Replica, n: u16, wall_ms: u64, applied: &[WriteId]) {
        let mut peer = bootstrapped(n, &[1]);
        for range_state in peer.slots.assigned_mut().iter_mut() {
            for id in applied {
                range_state.coverage.clock.raise(id.writer, id.timestamp);
            }
        }
        for _ in 0..2 {
            replica.receive_heartbeat(heartbeat(&peer, wall_ms), 20);
        }
    }

    /// Announces that member 2's write at 50 ms, which follows the one at `previous_ms`, is
    /// delayed.
    fn announce(replica: &mut Replica, previous_ms: u64) {
        let arriving = ArrivingWrites {
            first: write_id(2, 50),
            previous_timestamp: Timestamp::from_ms(previous_ms),
        };
        replica.set_arriving(member(2), Some(arriving));
    }

    fn is_repair_due(replica: &mut Replica) -> bool {
        let request = replica.next_repair(20);
        let fail = |(_, request): (Member, RepairRequest)| {
            replica.receive_repair(request.number, None, 20)
        };
        request.map(fail).is_some()
    }

    #[test]
    fn no_report_of_a_delayed_write_starts_a_repair_until_the_delay_or_the_link_ends() {
        let ends: [fn(&mut Replica); 2] = [
            |replica| replica.set_arriving(member(2), None),
            |replica| connect(replica, 2, Contact::Absent, 0),
        ];
        for end in ends {
            let mut replica = receiver();
            announce(&mut replica, 0);
            for n in [2, 3] {
                report(&mut replica, n, 900, &[write_id(2, 60)]);
            }
            assert!(!is_repair_due(&mut replica));
            end(&mut replica);
            assert!(is_repair_due(&mut replica));
        }
    }

    #[test]
    fn a_write_before_the_delayed_ones_is_repaired_unless_it_is_buffered() {
        let mut replica = receiver();
        announce(&mut replica, 40);
        report(&mut replica, 2, 900, &[write_id(2, 60)]);
        assert!(is_repair_due(&mut replica));
        let cause = [write_id(3, 5)];
        replica.deliver(batch(0, vec![write_after(2, 30, &cause)]));
        assert!(is_repair_due(&mut replica));
        replica.deliver(batch(30, vec![write_after(2, 40, &cause)]));
        assert!(!is_repair_due(&mut replica));
    }

    #[test]
    fn a_lost_write_of_another_writer_is_repaired_during_a_delay() {
        let mut replica = receiver();
        announce(&mut replica, 0);
        report(&mut replica, 3, 900, &[write_id(2, 60), write_id(3, 70)]);
        assert!(is_repair_due(&mut replica));
    }

    #[test]
    fn buffered_writes_are_awaited_only_while_their_causes_are_on_their_way() {
        let mut replica = receiver();
        announce(&mut replica, 0);
        replica.deliver(batch(0, vec![write_after(4, 60, &[write_id(2, 50)])]));
        replica.deliver(batch(0, vec![write_after(3, 70, &[write_id(4, 60)])]));
        report(&mut replica, 3, 900, &[write_id(3, 70), write_id(4, 60)]);
        assert!(!is_repair_due(&mut replica));
        replica.set_arriving(member(2), None);
        assert!(is_repair_due(&mut replica), "no peer reports the cause");
    }

    #[test]
    fn a_buffered_write_whose_cause_the_watermark_has_passed_is_repaired() {
        let mut replica = receiver();
        replica.deliver(batch(0, vec![write_after(2, 60, &[write_id(3, 5)])]));
        for range_state in replica.slots.assigned_mut().iter_mut() {
            let watermark = &mut range_state.coverage.watermark;
            watermark.raise(member(3), Timestamp::from_ms(10));
        }
        report(&mut replica, 2, 900, &[write_id(2, 60)]);
        assert!(is_repair_due(&mut replica));
    }

    #[test]
    fn a_delayed_write_holds_the_closed_timestamp_back_and_is_applied() {
        let mut replica = receiver();
        announce(&mut replica, 0);
        replica.tick(20, wall(30_000));
        let delivery = replica.deliver(batch(0, vec![write_after(2, 50, &[])]));
        assert_eq!(delivery.ready.len(), 1);
        replica.set_arriving(member(2), None);
        replica.tick(20, wall(30_000));

        announce(&mut replica, 0);
        replica.tick(20, wall(40_000));
        assert_eq!(
            replica.watermarks.closed_timestamp().ms(),
            40_000,
            "too late to wait"
        );
    }

    #[test]
    fn the_start_of_a_span_that_is_still_arriving_holds_the_closed_timestamp_back() {
        let mut replica = receiver();
        let mut start = batch(0, vec![write_after(2, 40, &[])]);
        start.continued = vec![true];
        replica.deliver(start);
        announce(&mut replica, 40);
        replica.tick(20, wall(30_000));
        let delivery = replica.deliver(batch(40, vec![write_after(2, 50, &[])]));
        assert_eq!(delivery.ready.len(), 2);
    }

    #[test]
    fn a_write_that_a_nearer_peer_reports_first_is_awaited_while_it_may_be_in_flight() {
        let losses: [fn(&mut Replica); 4] = [
            |replica| report(replica, 2, 51, &[]),
            |replica| report(replica, 2, 45, &[write_id(2, 50)]),
            |replica| connect(replica, 2, Contact::Settling, 0),
            |replica| drop(replica.deliver(batch(50, vec![write_after(2, 60, &[])]))),
        ];
        for (at, show_loss) in losses.into_iter().enumerate() {
            let mut replica = receiver();
            report(&mut replica, 2, 40, &[]);
            report(&mut replica, 3, 900, &[write_id(2, 50)]);
            assert!(!is_repair_due(&mut replica));
            show_loss(&mut replica);
            assert!(is_repair_due(&mut replica), "case {at}");
        }
    }
}
