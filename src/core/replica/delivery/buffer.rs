//! The causal buffer: holds writes from peers until the replica has applied the writes before them.
//!
//! A write waits for two things. First, it waits for the previous write of the same writer, because
//! the vector clock cannot represent a gap. Second, it waits for its dependencies in the same
//! shard.
//!
//! The second wait is not needed for safety, because the replica checks every request's metadata.
//! But if the replica did not wait, a client could read a write whose dependency the replica lacks.
//! That client's next request would then fail with HTTP 503.
//!
//! The writes of a [span](crate::core::redis::span) (an atomic batch) also wait for each other, and
//! are released together.

use std::collections::{BTreeMap, VecDeque};

use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::Writer;
use crate::core::write::PushedWrite;

/// The capacity of a [`CausalBuffer`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BufferLimits {
    /// The maximum number of buffered writes. An atomic batch of writes (a span) counts as one.
    pub writes: usize,
    /// The maximum total `Write::weight` of the buffered writes, in bytes.
    pub bytes: usize,
}

/// The buffered writes of one writer.
#[derive(Debug, Default)]
struct WriterQueue {
    writes: VecDeque<PushedWrite>,
    /// How many writes at the back of the queue belong to an atomic batch (a span) whose last write
    /// has not arrived.
    unfinished: usize,
}

/// Pushed writes that cannot be applied yet, in one FIFO queue per writer.
#[derive(Debug)]
pub struct CausalBuffer {
    queues: BTreeMap<Writer, WriterQueue>,
    writes: usize,
    /// The number of complete atomic batches (spans) in the buffer. A single write counts as one.
    spans: usize,
    bytes: usize,
    limits: BufferLimits,
}

impl CausalBuffer {
    /// Creates an empty buffer.
    pub fn new(limits: BufferLimits) -> Self {
        Self {
            queues: BTreeMap::new(),
            writes: 0,
            spans: 0,
            bytes: 0,
            limits,
        }
    }

    /// Queues a write and returns true. If the buffer is full, drops the write and returns false.
    /// The replica then fetches the write later, in a repair.
    pub fn add(&mut self, pushed: PushedWrite) -> bool {
        let weight = pushed.write.weight();
        let fits = self.spans < self.limits.writes && self.bytes + weight <= self.limits.bytes;
        if fits {
            self.writes += 1;
            self.spans += usize::from(!pushed.is_continued);
            self.bytes += weight;
            let writer = pushed.write.id().writer;
            let queue = self.queues.entry(writer).or_default();
            let last = queue.writes.back();
            queue.unfinished = match last.filter(|it| it.is_continued_by(&pushed)) {
                _ if !pushed.is_continued => 0,
                Some(_) => queue.unfinished + 1,
                None => 1,
            };
            queue.writes.push_back(pushed);
        }
        fits
    }

    /// Passes the first span (atomic batch, or single write) of each writer's queue to `try_apply`,
    /// even if it is incomplete. Removes the span if the call returns true. Repeats until
    /// `try_apply` accepts no more, because applying one span may unblock another queue.
    pub fn release(&mut self, try_apply: impl FnMut(&[PushedWrite]) -> bool) {
        self.release_spans(true, try_apply);
    }

    /// Like [`CausalBuffer::release`], but skips the atomic batches whose last write has not
    /// arrived. A large batch would otherwise be examined again after each push.
    pub fn release_finished(&mut self, try_apply: impl FnMut(&[PushedWrite]) -> bool) {
        self.release_spans(false, try_apply);
    }

    fn release_spans(
        &mut self,
        with_unfinished: bool,
        mut try_apply: impl FnMut(&[PushedWrite]) -> bool,
    ) {
        let mut before = usize::MAX;
        while self.writes < before && self.writes > 0 {
            before = self.writes;
            self.remove_spans_while(with_unfinished, &mut try_apply);
        }
    }

    fn remove_spans_while(
        &mut self,
        with_unfinished: bool,
        mut is_due: impl FnMut(&[PushedWrite]) -> bool,
    ) {
        for queue in self.queues.values_mut() {
            let skipped = if with_unfinished { 0 } else { queue.unfinished };
            let examined = queue.writes.len() - skipped;
            let spans =
                queue.writes.make_contiguous()[..examined].chunk_by(PushedWrite::is_continued_by);
            let count: usize = spans.take_while(|it| is_due(it)).map(<[_]>::len).sum();
            for pushed in queue.writes.drain(..count) {
                self.writes -= 1;
                self.spans -= usize::from(!pushed.is_continued);
                self.bytes -= pushed.write.weight();
            }
        }
        self.queues.retain(|_, queue| !queue.writes.is_empty());
    }

    /// Drops the spans (atomic batches, or single writes) that begin at or below `closed_timestamp`
    /// from the front of each queue. This node no longer accepts such old writes when a peer pushes
    /// them. Returns the number of dropped writes.
    pub fn discard_upto(&mut self, closed_timestamp: Timestamp) -> usize {
        let before = self.writes;
        self.remove_spans_while(true, |span| {
            span[0].write.id().timestamp <= closed_timestamp
        });
        before - self.writes
    }

    /// Returns the oldest buffered write of `writer`, if there is one.
    pub fn first_of(&self, writer: Writer) -> Option<&PushedWrite> {
        self.queues.get(&writer)?.writes.front()
    }

    /// Returns the writers that have buffered writes.
    pub fn writers(&self) -> impl Iterator<Item = Writer> {
        self.queues.keys().copied()
    }

    /// Returns the buffered writes of `writer` in the order of their arrival.
    pub fn queue(&self, writer: Writer) -> impl Iterator<Item = &PushedWrite> {
        let queue = self.queues.get(&writer);
        queue.into_iter().flat_map(|it| &it.writes)
    }

    /// Returns the number of buffered writes.
    pub fn writes(&self) -> usize {
        self.writes
    }

    /// Returns the total `Write::weight` of the buffered writes, in bytes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::testing::write_after;

    fn pushed(n: u16, ms: u64, after: u64) -> PushedWrite {
        PushedWrite {
            write: write_after(n, ms, &[]),
            previous_timestamp: Timestamp::from_ms(after),
            is_continued: false,
        }
    }

    fn buffer(writes: usize) -> CausalBuffer {
        CausalBuffer::new(BufferLimits {
            writes,
            bytes: 1 << 20,
        })
    }

    #[test]
    fn writes_are_released_in_writer_order_once_their_dependencies_are_applied() {
        let mut buffer = buffer(9);
        for write in [pushed(1, 2, 1), pushed(1, 3, 2), pushed(2, 4, 0)] {
            assert!(buffer.add(write));
        }
        let mut applied = Vec::new();
        buffer.release(|span| {
            // The first writer's writes depend on the second writer's.
            let timestamp = span[0].write.id().timestamp.ms();
            let is_ready = timestamp == 4 || applied.contains(&4);
            applied.extend(is_ready.then_some(timestamp));
            is_ready
        });
        assert_eq!(applied, [4, 2, 3]);
        assert_eq!((buffer.writes(), buffer.bytes()), (0, 0));
    }

    #[test]
    fn a_write_is_dropped_if_the_buffer_is_full_or_its_timestamp_is_closed() {
        let mut buffer = buffer(2);
        assert!(buffer.add(pushed(1, 2, 1)) && buffer.add(pushed(1, 5, 2)));
        assert!(!buffer.add(pushed(1, 6, 5)));
        assert_eq!(buffer.discard_upto(Timestamp::from_ms(4)), 1);
        assert_eq!(buffer.writes(), 1);
    }
}
