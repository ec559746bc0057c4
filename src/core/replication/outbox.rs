//! The queue of writes to push on one connection.
//!
//! Pushes are pipelined: the outbox hands out the next batch without waiting for a response, up to
//! a window of pushes and bytes in flight. The receiver acknowledges them in order, normally only
//! with its next heartbeat. The outbox asks for an earlier acknowledgement when a client waits for
//! it, or when the window would otherwise stall.
//!
//! A push costs both nodes far more than a write within it. A write that closely follows another is
//! therefore *held* for a moment, so that a stream of writes shares few pushes.
//!
//! Pushes are never retried. If the queue overflows or the connection ends, the peer fetches the
//! missing writes by a repair.

#[cfg(test)]
mod tests;

use std::collections::VecDeque;

use crate::core::causality::buffer::PushedWrite;
use crate::core::causality::write::Write;
use crate::core::id::writer::WriteId;
use crate::core::wire::link::{Frame, PUSH_MAX_BYTES, PUSH_WINDOW};
use crate::core::wire::{ArrivingWrites, WireError, WriteBatch};

/// The outbox asks for an acknowledgement after this many pushes, long before the window is full.
const UNREQUESTED_MAX: usize = PUSH_WINDOW / 8;

/// A write is held if it comes less than this long after the previous one.
const CLOSE_US: u64 = 1_000;

/// Held writes leave early once they weigh this much, because a larger push saves little more.
const HELD_MAX_BYTES: usize = 32 << 10;

/// The size limits of an [`Outbox`] and of its batches.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OutboxLimits {
    /// The maximum number of queued writes.
    pub writes: usize,
    /// The maximum total [weight](crate::core::causality::write::Write::weight) of queued writes.
    /// The writes in flight have a separate limit of the same size.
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

/// A push that has not been acknowledged.
#[derive(Debug)]
struct InFlight {
    writes: usize,
    bytes: usize,
    /// The write itself, if it was only announced and the peer has to fetch it.
    large: Option<Write>,
}

/// A bounded queue of the writes to push to one peer.
#[derive(Debug)]
pub struct Outbox {
    limits: OutboxLimits,
    waiting: VecDeque<PushedWrite>,
    waiting_bytes: usize,
    in_flight: VecDeque<InFlight>,
    in_flight_writes: usize,
    in_flight_bytes: usize,
    /// The number of pushes since the last request for an acknowledgement.
    unrequested: usize,
    /// True while a client waits for the acknowledgement of a write that may still be queued.
    is_awaited: bool,
    /// When the latest write was queued, in microseconds of uptime.
    last_write_us: Option<u64>,
    is_holding: bool,
}

impl Outbox {
    /// Returns an empty outbox.
    pub fn new(limits: OutboxLimits) -> Self {
        Self {
            limits,
            waiting: VecDeque::new(),
            waiting_bytes: 0,
            in_flight: VecDeque::new(),
            in_flight_writes: 0,
            in_flight_bytes: 0,
            unrequested: 0,
            is_awaited: false,
            last_write_us: None,
            is_holding: false,
        }
    }

    /// Queues a write. If the outbox [is holding](Outbox::is_holding) afterwards, the caller must
    /// [release](Outbox::release) it within a millisecond.
    ///
    /// # Errors
    /// [`OutboxOverflow`] if the write exceeds a limit of the queue. The outbox then drops this
    /// write and all queued writes. Pushes that were already sent are not affected.
    pub fn push(&mut self, pushed: PushedWrite, now_us: u64) -> Result<(), OutboxOverflow> {
        let bytes = self.waiting_bytes + pushed.write.weight();
        if self.waiting.len() >= self.limits.writes || bytes > self.limits.bytes {
            self.drop_waiting();
            return Err(OutboxOverflow);
        }
        let last_us = self.last_write_us.replace(now_us);
        if self.waiting.is_empty() {
            self.is_holding = last_us.is_some_and(|last_us| now_us - last_us < CLOSE_US);
        }
        self.waiting_bytes = bytes;
        self.waiting.push_back(pushed);
        // Holding must never be the cause of an overflow.
        self.is_holding &= self.waiting.len() < self.limits.writes / 2
            && bytes < HELD_MAX_BYTES.min(self.limits.bytes / 2);
        Ok(())
    }

    /// True while the queued writes wait for further ones to join them.
    pub fn is_holding(&self) -> bool {
        self.is_holding
    }

    /// Lets the held writes leave.
    pub fn release(&mut self) {
        self.is_holding = false;
    }

    /// Records that a client waits for the acknowledgement of a write that was queued earlier.
    pub fn expedite(&mut self) {
        self.is_awaited = true;
        self.release();
    }

    /// Returns the next frame to send: a push, or a request for an acknowledgement.
    pub fn next_frame(&mut self) -> Option<Frame> {
        if self.is_holding {
            return None;
        }
        let is_sendable = self.waiting.front().map(|next| self.fits_window(next));
        if is_sendable == Some(true) && self.unrequested < UNREQUESTED_MAX {
            return self.next_push();
        }
        let is_needed = self.is_awaited || is_sendable.is_some();
        self.is_awaited &= is_sendable.is_some();
        let is_due = is_needed && std::mem::take(&mut self.unrequested) > 0;
        is_due.then_some(Frame::AcknowledgementRequest)
    }

    fn fits_window(&self, next: &PushedWrite) -> bool {
        let bytes = self.in_flight_bytes + next.write.weight();
        self.in_flight.len() < PUSH_WINDOW && bytes <= self.limits.bytes
    }

    fn next_push(&mut self) -> Option<Frame> {
        let arriving = self.queued()?;
        let first = self.waiting.pop_front()?.write;
        let (frame, writes, bytes, large) = match first.weight() {
            bytes if bytes > PUSH_MAX_BYTES => (Frame::LargeWrite(arriving), 1, bytes, Some(first)),
            _ => {
                let (batch, bytes) = self.take_batch(first, arriving);
                let writes = batch.writes.len();
                (Frame::Push(batch), writes, bytes, None)
            }
        };
        self.waiting_bytes -= bytes;
        self.in_flight_writes += writes;
        self.in_flight_bytes += bytes;
        self.unrequested += 1;
        self.in_flight.push_back(InFlight {
            writes,
            bytes,
            large,
        });
        Some(frame)
    }

    /// Returns `first` with the queued writes that directly follow it, and their total weight.
    fn take_batch(&mut self, first: Write, arriving: ArrivingWrites) -> (WriteBatch, usize) {
        let room = self.limits.bytes - self.in_flight_bytes;
        let bytes_max = self.limits.batch_bytes.min(PUSH_MAX_BYTES).min(room);
        let (mut bytes, mut last) = (first.weight(), first.id());
        let mut writes = vec![first];
        while let Some(next) = self.waiting.front() {
            let (id, weight) = (next.write.id(), next.write.weight());
            let follows = id.writer == last.writer && next.previous_timestamp == last.timestamp;
            if !follows || writes.len() >= self.limits.batch_writes || bytes + weight > bytes_max {
                break;
            }
            (bytes, last) = (bytes + weight, id);
            writes.extend(self.waiting.pop_front().map(|pushed| pushed.write));
        }
        let batch = WriteBatch {
            writer: last.writer,
            previous_timestamp: arriving.previous_timestamp,
            writes,
        };
        (batch, bytes)
    }

    /// Removes the oldest `pushes` from the window.
    ///
    /// # Errors
    /// [`WireError::Inconsistent`] if `pushes` is 0, or more than are in flight; nothing was changed.
    pub fn acknowledge(&mut self, pushes: usize) -> Result<(), WireError> {
        if !(1..=self.in_flight.len()).contains(&pushes) {
            return Err(WireError::Inconsistent("an acknowledgement without a push"));
        }
        for push in self.in_flight.drain(..pushes) {
            self.in_flight_writes -= push.writes;
            self.in_flight_bytes -= push.bytes;
        }
        self.unrequested = self.unrequested.min(self.in_flight.len());
        Ok(())
    }

    /// Returns the large write with this ID, if it has been announced and not acknowledged.
    pub fn announced(&self, id: WriteId) -> Option<&Write> {
        let mut large = self.in_flight.iter().filter_map(|push| push.large.as_ref());
        large.find(|write| write.id() == id)
    }

    /// Returns the start of the writes that have not been sent yet.
    pub fn queued(&self) -> Option<ArrivingWrites> {
        self.waiting.front().map(|first| ArrivingWrites {
            first: first.write.id(),
            previous_timestamp: first.previous_timestamp,
        })
    }

    /// Drops the writes that have not been sent yet.
    pub fn drop_waiting(&mut self) {
        self.release();
        self.waiting.clear();
        self.waiting_bytes = 0;
    }

    /// Returns the number of pushes that await their acknowledgement.
    pub fn pushes_in_flight(&self) -> usize {
        self.in_flight.len()
    }

    /// Returns the number of writes that are queued or in flight.
    pub fn len(&self) -> usize {
        self.waiting.len() + self.in_flight_writes
    }

    /// True if no write is queued or in flight.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}
