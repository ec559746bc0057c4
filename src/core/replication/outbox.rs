//! Writes that wait to be pushed to one peer.
//!
//! What gathers while a batch is in flight makes the next batch. There is no retry: when an answer fails to come, or the outbox overflows, it is
//! emptied and the peer is repaired by a join.

use std::collections::VecDeque;

use crate::core::causality::buffer::PushedWrite;
use crate::core::wire::WriteBatch;

/// How much may wait, and how much goes in one batch. A single write larger than `batch_bytes`
/// travels alone.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OutboxLimits {
    /// Writes that may wait.
    pub writes: usize,
    /// Bytes that may wait, by [`Write::weight`](crate::core::causality::write::Write::weight).
    pub bytes: usize,
    /// Writes in a batch.
    pub batch_writes: usize,
    /// Bytes in a batch.
    pub batch_bytes: usize,
}

/// The outbox was full and is empty now; the peer must be repaired by a join.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OutboxOverflow;

/// The queue of one peer.
#[derive(Debug)]
pub struct Outbox {
    limits: OutboxLimits,
    waiting: VecDeque<PushedWrite>,
    waiting_bytes: usize,
    in_flight: usize,
}

impl Outbox {
    /// An empty outbox.
    pub fn new(limits: OutboxLimits) -> Self {
        Self {
            limits,
            waiting: VecDeque::new(),
            waiting_bytes: 0,
            in_flight: 0,
        }
    }

    /// Adds a write.
    ///
    /// # Errors
    /// [`Overflow`]: everything that waited is dropped, this write included. A batch in flight is
    /// still awaited.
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

    /// The next batch, in order and of one stream, if none is in flight and any write waits.
    pub fn next_batch(&mut self) -> Option<WriteBatch> {
        if self.in_flight > 0 {
            return None;
        }
        let first = self.waiting.front()?;
        let mut batch = WriteBatch {
            writer: first.write.id().writer,
            after: first.previous_timestamp,
            writes: Vec::new(),
        };
        let (mut bytes, mut last) = (0, first.previous_timestamp);
        while let Some(pushed) = self.waiting.front() {
            let (name, weight) = (pushed.write.id(), pushed.write.weight());
            bytes += weight;
            let full =
                batch.writes.len() >= self.limits.batch_writes || bytes > self.limits.batch_bytes;
            let follows = name.writer == batch.writer && pushed.previous_timestamp == last;
            if !follows || full && !batch.writes.is_empty() {
                break;
            }
            last = name.timestamp;
            self.waiting_bytes -= weight;
            batch
                .writes
                .extend(self.waiting.pop_front().map(|pushed| pushed.write));
        }
        self.in_flight = batch.writes.len();
        Some(batch)
    }

    /// The batch in flight was answered.
    pub fn acknowledge(&mut self) {
        self.in_flight = 0;
    }

    /// The link or the peer failed: nothing waits and nothing is in flight any more.
    pub fn clear(&mut self) {
        self.waiting.clear();
        self.waiting_bytes = 0;
        self.in_flight = 0;
    }

    /// Writes waiting or in flight.
    pub fn len(&self) -> usize {
        self.waiting.len() + self.in_flight
    }

    /// Whether nothing waits and nothing is in flight.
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
    fn what_gathers_while_a_batch_is_in_flight_makes_the_next_one() {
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
    fn a_batch_has_writes_of_one_stream_without_gaps() {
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
}
