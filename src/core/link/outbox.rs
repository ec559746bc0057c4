//! The queue of writes to push on one connection.
//!
//! Pushes are pipelined: the outbox hands out the next batch without waiting for a response, up to
//! a window of pushes and bytes in flight. The receiver acknowledges them in order, normally only
//! with its next heartbeat. The outbox asks for an earlier acknowledgement when a client waits for
//! that acknowledgement, or when the window would otherwise fill up.
//!
//! Sending one more push costs both nodes far more than adding one more write to a push. A write
//! that closely follows another is therefore *held* (delayed) for a moment, so that a stream of
//! writes is batched into few pushes.
//!
//! Pushes are never retried. If the queue overflows or the connection ends, the peer fetches the
//! missing writes by a repair.

use std::collections::{BTreeMap, VecDeque};

use crate::core::id::writer::WriteId;
use crate::core::wire::detached::{DetachedBatch, DetachedWrite, SharedCompression};
use crate::core::wire::link::{Frame, PUSH_MAX_BYTES, PUSH_WINDOW};
use crate::core::wire::{ArrivingWrites, WireError, WriteBatch};
use crate::core::write::{PushedWrite, Write};

/// The outbox asks for an acknowledgement after this many pushes, long before the window is full.
const UNREQUESTED_MAX: usize = PUSH_WINDOW / 8;

/// A write that follows the previous write by less than this time is delayed briefly, so that later
/// writes can join the same batch.
const CLOSE_US: u64 = 1_000;

/// Writes that are delayed for batching are sent at once when they reach this size. A larger batch
/// would save little more.
const HELD_MAX_BYTES: usize = 32 << 10;

/// The size limits of an [`Outbox`] and of its batches.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OutboxLimits {
    /// The maximum number of queued writes. A span (writes that must be applied together) counts as
    /// one.
    pub writes: usize,
    /// The maximum total [weight](crate::core::write::Write::weight) of queued writes.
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

/// A write that is too large for a frame. The link only announces the write, and the peer fetches
/// the write by an HTTP request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AnnouncedWrite {
    /// The write.
    pub write: Write,
    /// The write's compressed form, which all links share; `None` if the peer gets the write
    /// uncompressed.
    pub compression: Option<SharedCompression>,
}

/// A push that has not been acknowledged.
#[derive(Debug)]
struct InFlight {
    writes: usize,
    bytes: usize,
    /// The write itself, if it was only announced and the peer has to fetch it.
    large: Option<AnnouncedWrite>,
}

/// A bounded queue of the writes to push to one peer.
#[derive(Debug)]
pub struct Outbox {
    limits: OutboxLimits,
    waiting: VecDeque<PushedWrite>,
    waiting_bytes: usize,
    /// The number of spans (sequences of writes that must be applied together) in `waiting`. A span
    /// counts once its last write is queued. A write outside any span counts as one.
    waiting_spans: usize,
    /// For each write of the latest batch, true if the following write belongs to the same span, so
    /// that the peer must apply the two together.
    marks: Vec<bool>,
    /// The queued writes whose large values are encoded separately from the rest of the write. Each
    /// entry holds the cache of the write's compressed form, if the values are sent compressed.
    detached: BTreeMap<WriteId, Option<SharedCompression>>,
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
            waiting_spans: 0,
            marks: Vec::new(),
            detached: BTreeMap::new(),
            in_flight: VecDeque::new(),
            in_flight_writes: 0,
            in_flight_bytes: 0,
            unrequested: 0,
            is_awaited: false,
            last_write_us: None,
            is_holding: false,
        }
    }

    /// Queues a write. The outbox may [delay](Outbox::is_holding) the write to batch it with later
    /// ones. The caller must then call [`release`](Outbox::release) within a millisecond.
    ///
    /// # Errors
    /// [`OutboxOverflow`] if the write exceeds a limit of the queue. The outbox then drops this
    /// write and all queued writes. Pushes that were already sent are not affected.
    pub fn push(&mut self, pushed: PushedWrite, now_us: u64) -> Result<(), OutboxOverflow> {
        let bytes = self.waiting_bytes + pushed.write.weight();
        if self.waiting_spans >= self.limits.writes || bytes > self.limits.bytes {
            self.drop_waiting();
            return Err(OutboxOverflow);
        }
        let last_us = self.last_write_us.replace(now_us);
        if self.waiting.is_empty() {
            self.is_holding = last_us.is_some_and(|last_us| now_us - last_us < CLOSE_US);
        }
        self.waiting_bytes = bytes;
        self.waiting_spans += usize::from(!pushed.is_continued);
        self.waiting.push_back(pushed);
        // Stop delaying writes when the queue is half full, so that batching never causes an
        // overflow.
        self.is_holding &= self.waiting.len() < self.limits.writes / 2
            && bytes < HELD_MAX_BYTES.min(self.limits.bytes / 2);
        Ok(())
    }

    /// Marks the last queued write, so that its large values are encoded separately from the rest
    /// of the write.
    pub(super) fn detach_last(&mut self, compression: Option<SharedCompression>) {
        if let Some(last) = self.waiting.back() {
            self.detached.insert(last.write.id(), compression);
        }
    }

    /// True while the outbox delays the queued writes, so that later writes can join the same
    /// batch.
    pub fn is_holding(&self) -> bool {
        self.is_holding
    }

    /// Ends the batching delay, so that the queued writes can be sent.
    pub fn release(&mut self) {
        self.is_holding = false;
    }

    /// Records that a client waits for the acknowledgement of a queued or sent write. The outbox
    /// then stops delaying writes, and asks the peer to acknowledge at once.
    pub fn expedite(&mut self) {
        self.is_awaited = true;
        self.release();
    }

    /// Returns the next frame to send: a push, or a request for an acknowledgement.
    pub fn next_frame(&mut self) -> Option<Frame> {
        self.marks.clear();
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

    /// Returns the [`Frame::SpanMarks`] frame that must precede the latest batch. The frame tells
    /// the peer which writes to apply together. Returns `None` if no write of the batch must be
    /// applied together with the following write.
    pub fn span_marks(&self) -> Option<Frame> {
        self.marks
            .contains(&true)
            .then(|| Frame::SpanMarks(self.marks.clone()))
    }

    fn take_write(&mut self) -> Option<Write> {
        let pushed = self.waiting.pop_front()?;
        self.waiting_spans -= usize::from(!pushed.is_continued);
        self.marks.push(pushed.is_continued);
        Some(pushed.write)
    }

    fn fits_window(&self, next: &PushedWrite) -> bool {
        let bytes = self.in_flight_bytes + next.write.weight();
        self.in_flight.len() < PUSH_WINDOW && bytes <= self.limits.bytes
    }

    fn next_push(&mut self) -> Option<Frame> {
        let arriving = self.queued()?;
        let first = self.take_write()?;
        let (frame, writes, bytes, large) = match first.weight() {
            bytes if bytes > PUSH_MAX_BYTES => {
                let announced = AnnouncedWrite {
                    compression: self.detached.remove(&first.id()).flatten(),
                    write: first,
                };
                (Frame::LargeWrite(arriving), 1, bytes, Some(announced))
            }
            _ => {
                let (batch, bytes) = self.take_batch(first, arriving);
                let writes = batch.writes.len();
                (self.frame_for(batch), writes, bytes, None)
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

    fn frame_for(&mut self, batch: WriteBatch) -> Frame {
        if self.detached.is_empty() {
            return Frame::Push(batch);
        }
        let detach = |write: &Write| {
            let compression = self.detached.remove(&write.id()).flatten();
            DetachedWrite::of(write, compression.as_ref())
        };
        Frame::DetachedPush(DetachedBatch {
            writer: batch.writer,
            previous_timestamp: batch.previous_timestamp,
            writes: batch.writes.iter().map(detach).collect(),
        })
    }

    /// Builds a batch from `first` and the consecutive queued writes of the same writer, up to the
    /// size limits. Also returns the batch's estimated size in bytes.
    fn take_batch(&mut self, first: Write, arriving: ArrivingWrites) -> (WriteBatch, usize) {
        let room = self.limits.bytes - self.in_flight_bytes;
        let bytes_max = self.limits.batch_bytes.min(PUSH_MAX_BYTES).min(room);
        let mut bytes = first.weight();
        let mut last = first.id();
        let mut writes = vec![first];
        while let Some(next) = self.waiting.front() {
            let id = next.write.id();
            let weight = next.write.weight();
            let follows = id.writer == last.writer && next.previous_timestamp == last.timestamp;
            if !follows || writes.len() >= self.limits.batch_writes || bytes + weight > bytes_max {
                break;
            }
            bytes += weight;
            last = id;
            writes.extend(self.take_write());
        }
        let batch = WriteBatch {
            writer: last.writer,
            previous_timestamp: arriving.previous_timestamp,
            writes,
            continued: Vec::new(),
        };
        (batch, bytes)
    }

    /// Records that the peer has acknowledged the oldest `pushes` batches in flight.
    ///
    /// # Errors
    /// [`WireError::Inconsistent`] if `pushes` is 0, or more than are in flight; nothing was
    /// changed.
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

    /// Returns the large write with this ID, so that the peer can fetch it. Returns `None` unless
    /// the write has been announced to the peer and is still unacknowledged.
    pub fn announced(&self, id: WriteId) -> Option<&AnnouncedWrite> {
        let mut large = self.in_flight.iter().filter_map(|push| push.large.as_ref());
        large.find(|it| it.write.id() == id)
    }

    /// Identifies the first queued write that has not been sent yet, if there is one.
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
        self.detached.clear();
        self.waiting_bytes = 0;
        self.waiting_spans = 0;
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::id::timestamp::Timestamp;
    use crate::core::testing::{large_write, write_after, write_id};

    fn outbox() -> Outbox {
        Outbox::new(OutboxLimits {
            writes: 4,
            bytes: 64 << 20,
            batch_writes: 3,
            batch_bytes: 1 << 20,
        })
    }

    fn pushed(n: u16, ms: u64, after: u64) -> PushedWrite {
        PushedWrite {
            write: write_after(n, ms, &[]),
            previous_timestamp: Timestamp::from_ms(after),
            is_continued: false,
        }
    }

    impl Outbox {
        /// Queues a write at the time of its timestamp.
        fn queue(&mut self, pushed: PushedWrite) -> Result<(), OutboxOverflow> {
            let now_us = pushed.write.id().timestamp.ms() * 1_000;
            self.push(pushed, now_us)
        }
    }

    /// Takes all frames. A push appears as the times of its writes, any other frame as an empty
    /// list.
    fn frames(outbox: &mut Outbox) -> Vec<Vec<u64>> {
        let times = |frame| match frame {
            Frame::Push(batch) => {
                let writes = batch.validate().unwrap().writes;
                writes.iter().map(|it| it.id().timestamp.ms()).collect()
            }
            _ => Vec::new(),
        };
        std::iter::from_fn(|| outbox.next_frame())
            .map(times)
            .collect()
    }

    #[test]
    fn pushes_do_not_wait_for_acknowledgements() {
        let mut outbox = outbox();
        outbox.queue(pushed(1, 2, 1)).unwrap();
        assert_eq!(frames(&mut outbox), [[2]]);
        for ms in 3..=6 {
            outbox.queue(pushed(1, ms, ms - 1)).unwrap();
        }
        assert_eq!(frames(&mut outbox), [vec![3, 4, 5], vec![6]]);
        outbox.acknowledge(2).unwrap();
        assert_eq!(outbox.len(), 1);
        assert!(outbox.acknowledge(2).is_err() && outbox.acknowledge(0).is_err());
    }

    #[test]
    fn a_batch_has_consecutive_writes_of_one_writer() {
        let mut outbox = outbox();
        for write in [pushed(1, 2, 1), pushed(1, 4, 3), pushed(2, 5, 4)] {
            outbox.queue(write).unwrap();
        }
        assert_eq!(frames(&mut outbox), [[2], [4], [5]]);
    }

    #[test]
    fn an_outbox_that_overflows_is_emptied() {
        let mut outbox = outbox();
        for ms in 1..=4 {
            outbox.queue(pushed(1, ms, 0)).unwrap();
        }
        assert_eq!(outbox.queue(pushed(1, 5, 0)), Err(OutboxOverflow));
        assert!(outbox.is_empty() && outbox.next_frame().is_none());
    }

    #[test]
    fn a_write_larger_than_the_batch_limit_is_sent_alone() {
        let mut outbox = outbox();
        outbox.limits.batch_bytes = 1;
        outbox.queue(pushed(1, 2, 1)).unwrap();
        outbox.queue(pushed(1, 3, 2)).unwrap();
        assert_eq!(frames(&mut outbox), [[2], [3]]);
    }

    #[test]
    fn a_large_write_is_announced_and_kept_until_it_is_acknowledged() {
        let mut outbox = outbox();
        let write = large_write(1, 2);
        let large = PushedWrite {
            write: write.clone(),
            ..pushed(1, 2, 1)
        };
        outbox.queue(large).unwrap();
        let announced = outbox.queued().map(Frame::LargeWrite);
        assert_eq!(outbox.next_frame(), announced);
        assert_eq!(outbox.announced(write.id()).unwrap().write, write);
        assert_eq!(outbox.announced(write_id(1, 3)), None);
        outbox.acknowledge(1).unwrap();
        assert_eq!(outbox.announced(write.id()), None);
    }

    #[test]
    fn an_awaited_write_is_followed_by_one_request_for_an_acknowledgement() {
        let mut outbox = outbox();
        outbox.queue(pushed(1, 2, 1)).unwrap();
        outbox.expedite();
        assert_eq!(frames(&mut outbox), [vec![2], vec![]]);
        outbox.queue(pushed(1, 3, 2)).unwrap();
        assert_eq!(frames(&mut outbox), [[3]]);
    }

    #[test]
    fn a_full_window_holds_writes_back_and_asks_for_acknowledgements() {
        let mut outbox = outbox();
        let mut sent = Vec::new();
        for ms in 1..=PUSH_WINDOW as u64 + 2 {
            outbox.queue(pushed(1, ms, ms - 1)).unwrap();
            sent.extend(frames(&mut outbox));
        }
        let requests = sent.iter().filter(|frame| frame.is_empty()).count();
        assert_eq!((sent.len() - requests, requests), (PUSH_WINDOW, 8));
        outbox.acknowledge(1).unwrap();
        assert_eq!(frames(&mut outbox), [[4_097, 4_098]]);
    }

    #[test]
    fn only_a_write_that_closely_follows_another_is_held() {
        let mut outbox = outbox();
        outbox.limits.writes = 100;
        for (ms, now_us, is_held) in [
            (1, 0, false),
            (2, 1_000, false),
            (3, 1_999, true),
            (4, 3_000, true),
        ] {
            outbox.push(pushed(1, ms, ms - 1), now_us).unwrap();
            assert_eq!(frames(&mut outbox).is_empty(), is_held, "at {now_us} µs");
        }
        outbox.release();
        assert_eq!(frames(&mut outbox), [[3, 4]]);
    }

    #[test]
    fn a_waiting_client_or_a_half_full_queue_ends_the_hold() {
        let holding = || {
            let mut outbox = outbox();
            outbox.push(pushed(1, 1, 0), 0).unwrap();
            frames(&mut outbox);
            outbox.push(pushed(1, 2, 1), 0).unwrap();
            assert!(outbox.is_holding());
            outbox
        };
        let mut awaited = holding();
        let mut half_full = holding();
        awaited.expedite();
        half_full.push(pushed(1, 3, 2), 0).unwrap();
        assert!(!awaited.is_holding() && !half_full.is_holding());
    }
}
