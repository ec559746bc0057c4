//! Tells the writes that are lost, and need a repair, from those that are still on their way
//! (protocol §4).
//!
//! A write that a peer's previous heartbeat reported and this replica lacks is lost, unless
//!
//! - its writer's link has announced that the write is delayed;
//! - it is in flight on its writer's steady link, and a nearer peer has reported it first; or
//! - its writer's next write is in the causal buffer and waits for writes that are all on their
//!   way.
//!
//! A wrong guess only delays a repair or causes a needless one. The watermark does not use these
//! rules: it waits for every reported write.

use std::collections::BTreeSet;

use super::Replica;
use super::pushes::awaited_causes;
use crate::core::Millis;
use crate::core::causality::buffer::PushedWrite;
use crate::core::causality::range_state::RangeState;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::{Member, WriteId, Writer};
use crate::core::membership::liveness::Contact;
use crate::core::replication::stability::PeerReports;
use crate::core::sharding::slots::SlotSet;

impl Replica {
    /// Returns the slots in which `peer` has data that only a repair can bring.
    pub(super) fn missing_slots(&self, peer: &PeerReports, now: Millis) -> SlotSet {
        let reported = peer
            .previous
            .as_ref()
            .map_or(&[][..], |it| &it.range_states);
        let mut missing = SlotSet::empty();
        for theirs in self.resolved(reported) {
            for own in self.range_states.iter().filter(|it| !it.includes(&theirs)) {
                if !self.will_catch_up(own, (peer.latest.from.member, &theirs), now) {
                    missing = missing.union(&own.slots.intersection(&theirs.slots));
                }
            }
        }
        missing
    }

    /// True if pushes will bring everything that `own` lacks of the state that `peer` reported.
    fn will_catch_up(
        &self,
        own: &RangeState,
        (peer, theirs): (Member, &RangeState),
        now: Millis,
    ) -> bool {
        let (clock, reported) = (&own.coverage.clock, &theirs.coverage.clock);
        let slots = own.slots.intersection(&theirs.slots);
        let delayed = self.delayed_writers(own, now);
        let is_coming = |writer: Writer| {
            let timestamp = reported.get(&writer);
            // A writer's own report travels behind its pushes, so it cannot overtake them.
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
        let announced = self.arriving.values().filter(|arriving| {
            self.received_upto(own, arriving.first.writer) >= arriving.previous_timestamp
        });
        let mut delayed: BTreeSet<Writer> = announced.map(|it| it.first.writer).collect();
        let buffered = self.buffer.writers();
        let mut heads: Vec<_> = buffered
            .filter_map(|it| self.next_buffered(own, it))
            .collect();
        // A cause has a smaller timestamp than its effect, so one pass follows every chain.
        heads.sort_unstable_by_key(|head| head.write.id().timestamp);
        for head in heads.into_iter().filter(|head| follows(own, head)) {
            let is_coming = |cause: WriteId| {
                delayed.contains(&cause.writer) || self.is_in_flight(own, cause, now)
            };
            // A write that awaits nothing is behind a write that other slots lack, or the watermark
            // has passed its cause. No push need ever come to release it.
            let mut causes = awaited_causes(own, &head.write).peekable();
            if causes.peek().is_some() && causes.all(is_coming) {
                delayed.insert(head.write.id().writer);
            }
        }
        delayed
    }

    /// True if the writer made `write` after its previous heartbeat, and its steady link has lost
    /// no earlier write. Should the push be lost, the writer's later heartbeats will show that.
    fn is_in_flight(&self, own: &RangeState, write: WriteId, now: Millis) -> bool {
        let member = write.writer.member;
        let reports = self.reachable_peer(member, now);
        let previous = reports.and_then(|reports| reports.previous.as_ref());
        self.link(member).contact == Contact::Steady
            && write.writer.generation >= self.cluster.generation(member)
            && previous.is_some_and(|report| report.wall_ms <= write.timestamp.ms())
            && self.next_buffered(own, write.writer).is_none()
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

/// True if `own` has applied the writer's write before `pushed`.
fn follows(own: &RangeState, pushed: &PushedWrite) -> bool {
    let previous = pushed.previous();
    previous.is_none_or(|previous| own.coverage.clock.covers(&previous))
}
