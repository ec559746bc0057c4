//! The causal buffer: pushed writes that wait for what comes before them.
//!
//! A write waits for the one before it in its stream, without which the clock may not rise, and for what it depends on among the keys of its
//! own group. That is not needed for safety, since every reader is checked; it spares readers a 503 where an effect is here and its cause is not.

use std::collections::{BTreeMap, VecDeque};

use crate::core::causality::write::Write;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::{WriteId, Writer};

/// How much may wait.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BufferLimits {
    /// Writes.
    pub writes: usize,
    /// Their bytes, by [`Write::weight`].
    pub bytes: usize,
}

/// A write that has come by a push.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PushedWrite {
    /// It.
    pub write: Write,
    /// The stamp of the one before it in its stream; zero if there is none.
    pub previous_timestamp: Timestamp,
}

impl PushedWrite {
    /// The write before it.
    pub fn previous(&self) -> Option<WriteId> {
        let stream = self.write.id().writer;
        (self.previous_timestamp > Timestamp::ZERO).then_some(WriteId {
            timestamp: self.previous_timestamp,
            writer: stream,
        })
    }
}

/// Writes that wait, by stream.
#[derive(Debug)]
pub struct CausalBuffer {
    waiting: BTreeMap<Writer, VecDeque<PushedWrite>>,
    writes: usize,
    bytes: usize,
    limits: BufferLimits,
}

impl CausalBuffer {
    /// An empty one.
    pub fn new(limits: BufferLimits) -> Self {
        Self {
            waiting: BTreeMap::new(),
            writes: 0,
            bytes: 0,
            limits,
        }
    }

    /// Has a write wait. False if there is no room: it is dropped, and a join will bring it.
    pub fn add(&mut self, pushed: PushedWrite) -> bool {
        let weight = pushed.write.weight();
        let fits = self.writes < self.limits.writes && self.bytes + weight <= self.limits.bytes;
        if fits {
            self.writes += 1;
            self.bytes += weight;
            let stream = pushed.write.id().writer;
            self.waiting.entry(stream).or_default().push_back(pushed);
        }
        fits
    }

    /// Takes out, of each stream, one write after the other for as long as `is_taken`, and begins anew while any was.
    pub fn release(&mut self, mut is_taken: impl FnMut(&PushedWrite) -> bool) {
        let mut before = usize::MAX;
        while self.writes < before && self.writes > 0 {
            before = self.writes;
            for waiting in self.waiting.values_mut() {
                while waiting.front().is_some_and(&mut is_taken) {
                    self.writes -= 1;
                    self.bytes -= weight_of(waiting.pop_front());
                }
            }
        }
        self.waiting.retain(|_, waiting| !waiting.is_empty());
    }

    /// Drops those stamped up to there: they are not taken any more. Returns how many those were.
    pub fn discard_upto(&mut self, promise: Timestamp) -> usize {
        let before = self.writes;
        for waiting in self.waiting.values_mut() {
            let is_late = |pushed: &PushedWrite| pushed.write.id().timestamp <= promise;
            while waiting.front().is_some_and(is_late) {
                self.writes -= 1;
                self.bytes -= weight_of(waiting.pop_front());
            }
        }
        self.waiting.retain(|_, waiting| !waiting.is_empty());
        before - self.writes
    }

    /// Writes that wait.
    pub fn writes(&self) -> usize {
        self.writes
    }

    /// Their bytes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }
}

fn weight_of(pushed: Option<PushedWrite>) -> usize {
    pushed.map_or(0, |pushed| pushed.write.weight())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::testing::write_after;

    fn pushed(n: u16, ms: u64, after: u64) -> PushedWrite {
        PushedWrite {
            write: write_after(n, ms, &[]),
            previous_timestamp: Timestamp::from_ms(after),
        }
    }

    fn buffer(writes: usize) -> CausalBuffer {
        CausalBuffer::new(BufferLimits {
            writes,
            bytes: 1 << 20,
        })
    }

    #[test]
    fn a_write_goes_once_those_before_it_have_gone_and_what_it_waits_for_has_come() {
        let mut buffer = buffer(9);
        for write in [pushed(1, 2, 1), pushed(1, 3, 2), pushed(2, 4, 0)] {
            assert!(buffer.add(write));
        }
        let mut taken = Vec::new();
        buffer.release(|pushed| {
            // The first stream waits for the second one.
            let timestamp = pushed.write.id().timestamp.ms();
            let is_due = timestamp == 4 || taken.contains(&4);
            taken.extend(is_due.then_some(timestamp));
            is_due
        });
        assert_eq!(taken, [4, 2, 3]);
        assert_eq!((buffer.writes(), buffer.bytes()), (0, 0));
    }

    #[test]
    fn what_finds_no_room_and_what_is_late_is_dropped() {
        let mut buffer = buffer(2);
        assert!(buffer.add(pushed(1, 2, 1)) && buffer.add(pushed(1, 5, 2)));
        assert!(!buffer.add(pushed(1, 6, 5)));
        assert_eq!(buffer.discard_upto(Timestamp::from_ms(4)), 1);
        assert_eq!(buffer.writes(), 1);
    }
}
