//! Applies the writes that peers push, in causal order (protocol §3).

use super::buffer::CausalBuffer;
use super::held_slots::HeldSlots;
use crate::core::id::timestamp::Timestamp;
use crate::core::wire::WriteBatch;
use crate::core::write::{PushedWrite, SpanBounds, Write};

/// The result of delivering a batch of pushed writes.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Delivery {
    /// The writes that the store has to apply, in order. Each write comes after its dependencies.
    pub(crate) ready: Vec<Write>,
    /// The first and last write of each atomic batch (span) to which the writes in `ready` belong.
    pub(crate) spans: Vec<SpanBounds>,
    /// The number of writes in the batch that were buffered, because earlier writes are still
    /// missing.
    pub(crate) waiting: usize,
    /// The number of writes that were dropped because they arrived too late or the buffer was full.
    /// A write is too late if it is at or below the closed timestamp. The replica fetches the
    /// dropped writes later.
    pub(crate) dropped: usize,
}

impl Delivery {
    fn try_apply(&mut self, span: &[PushedWrite], slots: &mut HeldSlots) -> bool {
        let before = self.ready.len();
        let is_done = slots.try_apply(span, &mut self.ready);
        if let Some(bounds) = SpanBounds::of(span).filter(|_| self.ready.len() > before) {
            self.spans.push(bounds);
        }
        is_done
    }
}

/// Applies, buffers or drops the writes that a peer has pushed, keeping each transaction's writes
/// together. Then applies the buffered writes that were waiting for this batch.
pub(crate) fn deliver(
    batch: WriteBatch,
    closed_timestamp: Timestamp,
    slots: &mut HeldSlots,
    buffer: &mut CausalBuffer,
) -> Delivery {
    let mut delivery = Delivery::default();
    let mut previous_timestamp = batch.previous_timestamp;
    let mut marks = batch.continued.into_iter();
    let pushed = batch.writes.into_iter().map(|write| PushedWrite {
        previous_timestamp: std::mem::replace(&mut previous_timestamp, write.id().timestamp),
        is_continued: marks.next().unwrap_or(false),
        write,
    });
    for span in pushed
        .collect::<Vec<_>>()
        .chunk_by(PushedWrite::is_continued_by)
    {
        if span[0].write.id().timestamp <= closed_timestamp {
            delivery.dropped += span.len();
        } else if !delivery.try_apply(span, slots) {
            let buffered = span
                .iter()
                .take_while(|it| buffer.add((*it).clone()))
                .count();
            delivery.waiting += buffered;
            delivery.dropped += span.len() - buffered;
        }
    }
    buffer.release_finished(|span| delivery.try_apply(span, slots));
    delivery
}

/// Applies the buffered writes whose predecessors have now arrived. Returns the applied writes, so
/// that the caller can pass them to the store.
pub(crate) fn release_buffered(slots: &mut HeldSlots, buffer: &mut CausalBuffer) -> Vec<Write> {
    let mut ready = Vec::new();
    buffer.release(|span| slots.try_apply(span, &mut ready));
    ready
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::testing::{batch, replica, wall, write_after, write_id, writer};

    #[test]
    fn a_push_is_applied_only_above_the_closed_timestamp() {
        for (ms, applied) in [(0, 0), (99, 0), (100, 0), (101, 1)] {
            let mut replica = replica(1, &[2]);
            replica.tick(0, wall(100));
            let delivery = replica.deliver(WriteBatch {
                writer: writer(2),
                previous_timestamp: Timestamp::ZERO,
                writes: vec![write_after(2, ms, &[])],
                continued: Vec::new(),
            });
            assert_eq!(delivery.ready.len(), applied, "written at {ms}");
        }
    }

    fn ready_ms(delivery: &Delivery) -> Vec<u64> {
        delivery
            .ready
            .iter()
            .map(|write| write.id().timestamp.ms())
            .collect()
    }

    #[test]
    fn an_early_write_waits_and_is_applied_after_its_dependency() {
        let mut replica = replica(1, &[2, 3]);
        let early = replica.deliver(batch(0, vec![write_after(3, 6, &[write_id(2, 5)])]));
        assert_eq!((early.ready.len(), early.waiting), (0, 1));
        let cause = batch(0, vec![write_after(2, 5, &[])]);
        assert_eq!(ready_ms(&replica.deliver(cause.clone())), [5, 6]);
        assert_eq!(replica.deliver(cause), Delivery::default(), "a duplicate");
        assert_eq!(replica.buffer().writes(), 0);
    }

    #[test]
    fn a_gap_holds_back_the_later_writes_of_its_writer() {
        let mut replica = replica(1, &[2]);
        let later = batch(1, vec![write_after(2, 2, &[]), write_after(2, 3, &[])]);
        assert_eq!(replica.deliver(later).waiting, 2);
        assert_eq!(replica.applied_upto(writer(2)), Timestamp::ZERO);
        let first = replica.deliver(batch(0, vec![write_after(2, 1, &[])]));
        assert_eq!(ready_ms(&first), [1, 2, 3]);
    }

    #[test]
    fn a_dependency_in_another_shard_range_does_not_hold_a_write_back() {
        let mut cause = write_id(3, 5);
        cause.writer.range = "1/2".parse().unwrap();
        let delivery = replica(1, &[2]).deliver(batch(0, vec![write_after(2, 6, &[cause])]));
        assert_eq!(ready_ms(&delivery), [6]);
    }

    #[test]
    fn waiting_writes_are_dropped_when_the_buffer_is_full_or_their_timestamp_is_closed() {
        let mut replica = replica(1, &[2]);
        let writes = (2..8).map(|ms| write_after(2, ms, &[])).collect();
        let delivery = replica.deliver(batch(1, writes));
        assert_eq!((delivery.waiting, delivery.dropped), (4, 2));
        replica.tick(0, wall(4));
        assert_eq!(replica.buffer().writes(), 1);
    }
}
