//! The queue of writes to push to one peer.
//!
//! At most one batch is in flight, and the writes that accumulate meanwhile form the next batch.
//! Pushes are never retried. If a push fails or the queue overflows, the queue is emptied, and the
//! peer fetches the missing writes by a repair.

use std::collections::VecDeque;

use crate::core::causality::buffer::PushedWrite;
use crate::core::wire::WriteBatch;

/// The size limits of an [`Outbox`] and of its batches.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OutboxLimits {
    /// The maximum number of queued writes.
    pub writes: usize,
    /// The maximum total [weight](crate::core::causality::write::Write::weight) of queued writes.
    pub bytes: usize,
    /// The maximum number of writes in a batch.
    pub batch_writes: usize,
    /// The maximum estimated size of a batch, in bytes. A larger write is sent in a batch of its
    /// own.
    pub batch_bytes: usize,
}

/// The outbox was full and has dropped all queued writes. The peer must fetch them by a repair.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OutboxOverflow;

/// A bounded queue of the writes to push to one peer.
#[derive(Debug)]
pub struct Outbox {
    limits: OutboxLimits,
    waiting: VecDeque<PushedWrite>,
    waiting_bytes: usize,
    /// The number of writes in the batch in flight; 0 if there is none.
    in_flight: usize,
}

impl Outbox {
    /// Returns an empty outbox.
    pub fn new(limits: OutboxLimits) -> Self {
        Self {
            limits,
            waiting: VecDeque::new(),
            waiting_bytes: 0,
            in_flight: 0,
        }
    }

    /// Queues a write.
    ///
    /// # Errors
    /// [`OutboxOverflow`] if the write exceeds a limit of the queue. The outbox then drops this
    /// write and all queued writes. A batch that was already sent is not affected.
    pub fn push(&mut self, pushed: PushedWrite) -> Result<(), OutboxOverflow> {
        let bytes = self.waiting_bytes + pushed.write.weight();
        if self.waiting.len() >= self.limits.writes || bytes > self.limits.bytes {
            self.waiting.clear();
            self.waiting_bytes = 0;
            return Err(OutboxOverflow);
        }
        self.waiting_bytes = bytes;
        self.waiting.push_back(pushed);
        Ok(())
    }

    /// Takes the next batch of consecutive writes of one writer, and marks it as in flight. Returns
    /// `None` if the queue is empty or a batch is already in flight.
    pub fn next_batch(&mut self) -> Option<WriteBatch> {
        if self.in_flight > 0 {
            return None;
        }
        let first = self.waiting.front()?;
        let mut batch = WriteBatch {
            writer: first.write.id().writer,
            previous_timestamp: first.previous_timestamp,
            writes: Vec::new(),
        };
        let (mut bytes, mut last) = (0, first.previous_timestamp);
        while let Some(pushed) = self.waiting.front() {
            let (id, weight) = (pushed.write.id(), pushed.write.weight());
            bytes += weight;
            let full =
                batch.writes.len() >= self.limits.batch_writes || bytes > self.limits.batch_bytes;
            let follows = id.writer == batch.writer && pushed.previous_timestamp == last;
            if !follows || full && !batch.writes.is_empty() {
                break;
            }
            last = id.timestamp;
            self.waiting_bytes -= weight;
            batch
                .writes
                .extend(self.waiting.pop_front().map(|pushed| pushed.write));
        }
        self.in_flight = batch.writes.len();
        Some(batch)
    }

    /// Marks the batch in flight as delivered, so that the next one can be taken.
    pub fn acknowledge(&mut self) {
        self.in_flight = 0;
    }

    /// Drops all queued writes and abandons the batch in flight.
    pub fn clear(&mut self) {
        self.waiting.clear();
        self.waiting_bytes = 0;
        self.in_flight = 0;
    }

    /// Returns the number of writes that are queued or in flight.
    pub fn len(&self) -> usize {
        self.waiting.len() + self.in_flight
    }

    /// True if no write is queued or in flight.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::id::timestamp::Timestamp;
    use crate::core::testing::write_after;

    fn outbox() -> Outbox {
        Outbox::new(OutboxLimits {
            writes: 4,
            bytes: 1 << 20,
            batch_writes: 3,
            batch_bytes: 1 << 20,
        })
    }

    fn pushed(n: u16, ms: u64, after: u64) -> PushedWrite {
        PushedWrite {
            write: write_after(n, ms, &[]),
            previous_timestamp: Timestamp::from_ms(after),
        }
    }

    fn timestamps(batch: Option<WriteBatch>) -> Vec<u64> {
        let writes = batch
            .into_iter()
            .flat_map(|batch| batch.validate().unwrap().writes);
        writes.map(|write| write.id().timestamp.ms()).collect()
    }

    #[test]
    fn writes_queued_while_a_batch_is_in_flight_form_the_next_batch() {
        let mut outbox = outbox();
        outbox.push(pushed(1, 2, 1)).unwrap();
        assert_eq!(timestamps(outbox.next_batch()), [2]);
        for ms in 3..=6 {
            outbox.push(pushed(1, ms, ms - 1)).unwrap();
        }
        assert_eq!(outbox.next_batch(), None);
        outbox.acknowledge();
        assert_eq!(timestamps(outbox.next_batch()), [3, 4, 5]);
        assert_eq!(outbox.len(), 4);
    }

    #[test]
    fn a_batch_has_consecutive_writes_of_one_writer() {
        let mut outbox = outbox();
        for write in [pushed(1, 2, 1), pushed(1, 4, 3), pushed(2, 5, 4)] {
            outbox.push(write).unwrap();
        }
        for expected in [2, 4, 5] {
            assert_eq!(timestamps(outbox.next_batch()), [expected]);
            outbox.acknowledge();
        }
        assert!(outbox.is_empty());
    }

    #[test]
    fn an_outbox_that_overflows_is_emptied() {
        let mut outbox = outbox();
        for ms in 1..=4 {
            outbox.push(pushed(1, ms, 0)).unwrap();
        }
        assert_eq!(outbox.push(pushed(1, 5, 0)), Err(OutboxOverflow));
        assert!(outbox.is_empty() && outbox.next_batch().is_none());
    }

    #[test]
    fn a_write_larger_than_the_batch_limit_is_sent_alone() {
        let mut outbox = outbox();
        outbox.limits.batch_bytes = 1;
        outbox.push(pushed(1, 2, 1)).unwrap();
        outbox.push(pushed(1, 3, 2)).unwrap();
        assert_eq!(timestamps(outbox.next_batch()), [2]);
    }
}
