//! Makes Redis transactions and scripts atomic: no write leaves or enters a node in the middle of
//! one (protocol §29, ADR 56).
//!
//! A *group* is a transaction, a script, or a command of several writes. It runs in place, and has
//! no rollback. A *span* is all that the node writes while any group is open. Meanwhile [`Spans`]
//! keeps back the node's pushes and the replica's events, and so its checkpoints, repair pages and
//! exports, and the writes of its peers. Only the gate, which executes client requests, runs.
//!
//! A span is *long* once it is [`LONG_SPAN_US`] old. The writes of other clients then wait for its
//! end, because the node could neither replicate nor persist them.
//!
//! Invariant: no checkpoint, page or export has a vector clock that covers only a part of a span.
//!
//! [`LongSpans`] records the time spent in long spans, and [`HeartbeatRepeater`] keeps the links
//! alive during a span.

mod heartbeats;
mod long_spans;

use std::collections::{BTreeSet, VecDeque};
use std::iter::Sum;
use std::ops::Add;

pub use self::heartbeats::HeartbeatRepeater;
pub use self::long_spans::LongSpans;
use crate::core::gate::Operation;
use crate::core::id::Key;
use crate::core::metadata::Metadata;
use crate::core::replica::{ReplicaEvent, Replies};
use crate::core::write::{PushedWrite, Write};

/// A span ends after this time, even if groups are still open.
pub const SPAN_MAX_US: u64 = 5_000_000;

/// From this age on, a span makes other clients' writes wait.
pub const LONG_SPAN_US: u64 = 100_000;

/// The interval of [`Spans::tick`].
pub const TICK_US: u64 = 20_000;

/// A write that waits for a long span is refused after this time, before its HTTP client gives up
/// and tries another node.
const WRITE_WAIT_MAX_US: u64 = 1_000_000;

/// A longer gap between two ticks counts as this much, so a pause of the process ends no span.
const GAP_MAX_US: u64 = 35_000;

/// Groups may join a span for this long after it opens, and later ones wait for the next span.
/// Under load, a span would otherwise never end.
const JOIN_US: u64 = 1_000;

/// The lowest limit on a span's weight, however small the outbox and the causal buffer are. Peers
/// get a span that exceeds those queues by a repair.
const WEIGHT_MIN: usize = 12 << 20;

/// The bounds of the memory that a span holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SpanLimits {
    /// A span ends once its writes have more [weight](Write::weight).
    pub weight: usize,
    /// Beyond this weight of incoming writes, pushes are refused. A repair brings them later.
    pub input_weight: usize,
    /// The most writes of other clients that wait. Further ones are refused at once.
    pub waiting_writes: usize,
}

impl SpanLimits {
    /// Returns the limits with which a span fits into an outbox and a causal buffer of these sizes,
    /// beside a few other writes.
    pub fn fitting(outbox_bytes: usize, buffer_bytes: usize, waiting_writes: usize) -> Self {
        Self {
            weight: (outbox_bytes.min(buffer_bytes) / 16 * 15).max(WEIGHT_MIN),
            input_weight: buffer_bytes,
            waiting_writes,
        }
    }
}

/// The writes that a group expects to make. A part is a value, a field or a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct SpanSize {
    /// The number of parts.
    pub parts: usize,
    /// The bytes of their keys and contents.
    pub bytes: usize,
}

impl SpanSize {
    /// Groups share a span only up to this size, so that a small group waits for no large one.
    const SHARED_MAX: Self = Self {
        parts: 1_000,
        bytes: 1 << 20,
    };

    fn exceeds(self, limit: Self) -> bool {
        self.parts > limit.parts || self.bytes > limit.bytes
    }
}

impl Add for SpanSize {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self {
            parts: self.parts + other.parts,
            bytes: self.bytes + other.bytes,
        }
    }
}

impl Sum for SpanSize {
    fn sum<I: Iterator<Item = Self>>(sizes: I) -> Self {
        sizes.fold(Self::default(), Self::add)
    }
}

/// The sequence number of a span within one process.
pub type SpanNumber = u64;

/// The work that a span has kept back. The pushes must leave before the events run.
#[derive(Debug)]
pub struct EndedSpan<R: Replies> {
    /// The span's writes. All but the last are [continued](PushedWrite::is_continued).
    pub pushes: Vec<PushedWrite>,
    /// The replica's events, in the order of their arrival, except that ticks come last.
    pub events: Vec<ReplicaEvent<R>>,
}

/// The span in progress: its groups, its age and size, and the pushes and events that it keeps
/// back.
#[derive(Debug)]
struct OpenSpan<R: Replies> {
    groups: usize,
    began_us: u64,
    ticked_us: u64,
    /// The span's age at the latest tick, not counting pauses of the process.
    age_us: u64,
    /// The number of waiting groups that may join late.
    late_places: usize,
    expected: SpanSize,
    /// The weight of `pushes`.
    weight: usize,
    /// See [`Spans::keep_small`].
    is_small: bool,
    /// The weight of the pushed writes among `events`, or `None` once incoming writes pass.
    input_weight: Option<usize>,
    pushes: Vec<PushedWrite>,
    /// The keys of the first `indexed` pushes. They are collected on demand, because most spans
    /// never need them.
    keys: BTreeSet<Key>,
    indexed: usize,
    events: Vec<ReplicaEvent<R>>,
}

impl<R: Replies> OpenSpan<R> {
    fn new(now_us: u64) -> Self {
        Self {
            groups: 0,
            began_us: now_us,
            ticked_us: now_us,
            age_us: 0,
            late_places: 0,
            expected: SpanSize::default(),
            weight: 0,
            is_small: false,
            input_weight: Some(0),
            pushes: Vec::new(),
            keys: BTreeSet::new(),
            indexed: 0,
            events: Vec::new(),
        }
    }

    fn takes(&mut self, size: SpanSize, now_us: u64) -> bool {
        if self.late_places > 0 {
            self.late_places -= 1;
            return true;
        }
        now_us - self.began_us < JOIN_US && !(self.expected + size).exceeds(SpanSize::SHARED_MAX)
    }
}

/// A node's open span, and the groups `G` and other clients' writes `W` that wait for its end.
#[derive(Debug)]
pub struct Spans<R: Replies, G, W> {
    limits: SpanLimits,
    open: Option<OpenSpan<R>>,
    /// The number of the open span, or of the next one if none is open.
    number: SpanNumber,
    /// The groups that wait to join a span. Each connection and each relayed message has at most
    /// one.
    waiting: VecDeque<(SpanSize, G)>,
    /// The writes that wait for the span's end, each with the time at which it is refused.
    waiting_writes: VecDeque<(u64, W)>,
    long: LongSpans,
}

/// Groups.
impl<R: Replies, G, W> Spans<R, G, W> {
    /// Returns the state of a node without a span.
    pub fn new(limits: SpanLimits) -> Self {
        Self {
            limits,
            open: None,
            number: 0,
            waiting: VecDeque::new(),
            waiting_writes: VecDeque::new(),
            long: LongSpans::default(),
        }
    }

    /// Queues a group that expects to write `size`.
    pub fn enqueue(&mut self, size: SpanSize, group: G) {
        self.waiting.push_back((size, group));
    }

    /// Removes the first waiting group if it may [join](Self::join) now.
    pub fn next_group(&mut self, now_us: u64) -> Option<G> {
        let (size, _) = self.waiting.front()?;
        let may_join = self.open.as_mut().is_none_or(|it| it.takes(*size, now_us));
        Some(may_join.then(|| self.waiting.pop_front())??.1)
    }

    /// Adds a group to the open span, or to a new one.
    pub fn join(&mut self, size: SpanSize, now_us: u64) -> SpanNumber {
        let span = self.open.get_or_insert_with(|| OpenSpan::new(now_us));
        span.groups += 1;
        span.expected = span.expected + size;
        self.number
    }

    /// Limits the open span to the lowest weight limit. Call it if a peer runs an older release,
    /// which applies a span in one step. A larger span could keep that peer silent until its links
    /// break.
    pub fn keep_small(&mut self) {
        if let Some(span) = &mut self.open {
            span.is_small = true;
        }
    }

    /// Removes a group from the span `number`, unless that span has ended.
    pub fn leave(&mut self, number: SpanNumber) {
        if let Some(span) = self.open.as_mut().filter(|_| number == self.number) {
            span.groups -= 1;
        }
    }

    /// Lets the waiting groups join late, because a group of the span may be waiting for one.
    /// Returns the waiting writes, which must run for the same reason.
    pub fn admit_late(&mut self, number: SpanNumber) -> Vec<W> {
        match self.open.as_mut().filter(|_| number == self.number) {
            Some(span) => {
                span.late_places = self.waiting.len();
                self.take_waiting_writes()
            }
            None => Vec::new(),
        }
    }

    /// Advances the age of the open span. Call it every [`TICK_US`].
    pub fn tick(&mut self, now_us: u64) {
        if let Some(span) = &mut self.open {
            span.age_us += GAP_MAX_US.min(now_us - span.ticked_us);
            span.ticked_us = now_us;
        }
        if self.is_long(now_us) {
            self.long.begin(now_us);
        }
    }

    /// True if the groups of the open span have left, or if it has reached a bound.
    pub fn is_over(&self) -> bool {
        self.open.as_ref().is_some_and(|it| {
            it.groups == 0
                || it.age_us >= SPAN_MAX_US
                || it.weight > self.limits.weight
                || it.is_small && it.weight > WEIGHT_MIN
        })
    }

    /// Ends the open span, if there is one.
    pub fn end(&mut self, now_us: u64) -> Option<EndedSpan<R>> {
        let mut span = self.open.take()?;
        self.number += 1;
        self.long.end(span.age_us, now_us);
        if let Some(last) = span.pushes.last_mut() {
            last.is_continued = false;
        }
        // Ticks go last, because a tick judges the peers by their latest reports, and some of those
        // may have arrived after it.
        span.events
            .sort_by_key(|it| matches!(it, ReplicaEvent::Tick));
        // A checkpoint that is due starts at once. It takes several events, each of which could
        // otherwise wait for another long span.
        if span.age_us >= TICK_US / 4 {
            span.events.push(ReplicaEvent::SyncTick);
        }
        Some(EndedSpan {
            pushes: span.pushes,
            events: span.events,
        })
    }

    /// True while a span is open.
    pub fn is_open(&self) -> bool {
        self.open.is_some()
    }

    /// True if the open span is at least [`LONG_SPAN_US`] old, including pauses of the process.
    pub fn is_long(&self, now_us: u64) -> bool {
        let span = self.open.as_ref();
        span.is_some_and(|it| now_us - it.began_us >= LONG_SPAN_US)
    }

    /// True if the open span is long without any pause or stall of the process, so that its groups
    /// are the cause.
    pub fn has_long_groups(&self) -> bool {
        let span = self.open.as_ref();
        span.is_some_and(|it| it.age_us >= LONG_SPAN_US)
    }

    /// True during the cooldown after a long span, in which a group that is known to be long must
    /// not open. It may still join an open long span, whose groups could be waiting for it.
    pub fn is_cooling(&self, now_us: u64) -> bool {
        self.long.cooldown_us(now_us) > 0 && !self.is_long(now_us)
    }

    /// Returns the record of the long spans, as of the latest tick.
    pub fn long_spans(&self) -> LongSpans {
        self.long
    }

    /// True if the open span has a write.
    pub fn has_writes(&self) -> bool {
        self.open.as_ref().is_some_and(|it| !it.pushes.is_empty())
    }

    /// True if a request from outside the open span must wait for its end: a write if the span is
    /// long, and another node's read if it could see half of a group. This node's own Redis clients
    /// wait for the locks of their keys instead.
    pub fn must_wait(&mut self, operation: &Operation, metadata: &Metadata, now_us: u64) -> bool {
        match operation {
            Operation::Write(_) => self.is_long(now_us),
            Operation::Get { key } | Operation::Query(key, _) => {
                // A group that runs in steps, outside any span, may next read a key that this span
                // has written.
                let is_in_group = metadata.as_of.is_some();
                metadata.is_forwarded
                    && (is_in_group && self.is_long(now_us) || self.has_written(key))
            }
            _ => false,
        }
    }

    /// True if the open span has a write of `key`.
    pub fn has_written(&mut self, key: &Key) -> bool {
        self.open.as_mut().is_some_and(|span| {
            let new = &span.pushes[span.indexed..];
            span.keys.extend(new.iter().map(|it| it.write.key.clone()));
            span.indexed = span.pushes.len();
            span.keys.contains(key)
        })
    }

    /// Returns the bytes that the groups of the open span expect to write.
    pub fn expected_bytes(&self) -> usize {
        self.open.as_ref().map_or(0, |it| it.expected.bytes)
    }

    /// Returns the number of groups that wait for the next span.
    pub fn waiting(&self) -> usize {
        self.waiting.len()
    }
}

/// The writes of other clients.
impl<R: Replies, G, W> Spans<R, G, W> {
    /// Makes a write wait for the end of the [long](Self::is_long) span. A read that must not see a
    /// part of the span waits like a write.
    ///
    /// # Errors
    /// Returns the write if too many are waiting.
    pub fn hold_write(&mut self, write: W, now_us: u64) -> Result<(), W> {
        if self.waiting_writes.len() >= self.limits.waiting_writes {
            return Err(write);
        }
        self.waiting_writes
            .push_back((now_us + WRITE_WAIT_MAX_US, write));
        Ok(())
    }

    /// Removes the next write that has waited for too long.
    pub fn next_overdue_write(&mut self, now_us: u64) -> Option<W> {
        let (due_us, _) = self.waiting_writes.front()?;
        Some(
            (*due_us <= now_us)
                .then(|| self.waiting_writes.pop_front())??
                .1,
        )
    }

    /// Removes all waiting writes, in the order of their arrival.
    pub fn take_waiting_writes(&mut self) -> Vec<W> {
        let writes = std::mem::take(&mut self.waiting_writes);
        writes.into_iter().map(|(_, write)| write).collect()
    }
}

/// The work that a span keeps back.
impl<R: Replies, G, W> Spans<R, G, W> {
    /// Keeps back a write of this node while a span is open. Otherwise returns it, to be pushed.
    pub fn hold_push(&mut self, mut pushed: PushedWrite) -> Option<PushedWrite> {
        let Some(span) = &mut self.open else {
            return Some(pushed);
        };
        span.weight += pushed.write.weight();
        pushed.is_continued = true;
        span.pushes.push(pushed);
        None
    }

    /// Keeps back an event that must wait for the end of the open span. Otherwise returns it, for
    /// the replica to process.
    pub fn hold_event(&mut self, mut event: ReplicaEvent<R>) -> Option<ReplicaEvent<R>> {
        let Some(span) = &mut self.open else {
            return Some(event);
        };
        if let ReplicaEvent::Pushed {
            batch, has_room, ..
        } = &mut event
            && let Some(held) = &mut span.input_weight
        {
            *has_room &= *held <= self.limits.input_weight;
            *held += batch.writes.iter().map(Write::weight).sum::<usize>();
        }
        if moves_no_data(&event) || is_input(&event) && span.input_weight.is_none() {
            return Some(event);
        }
        span.events.push(event);
        None
    }

    /// Lets incoming writes pass from now on, because a group of the span waits for a dependency.
    /// Returns those that were kept back.
    pub fn release_input(&mut self) -> Vec<ReplicaEvent<R>> {
        let Some(span) = &mut self.open else {
            return Vec::new();
        };
        span.input_weight = None;
        span.events.extract_if(.., |it| is_input(it)).collect()
    }
}

fn is_input<R: Replies>(event: &ReplicaEvent<R>) -> bool {
    matches!(
        event,
        ReplicaEvent::Pushed { .. } | ReplicaEvent::RepairEnded(_)
    )
}

fn moves_no_data<R: Replies>(event: &ReplicaEvent<R>) -> bool {
    matches!(
        event,
        ReplicaEvent::GateNotified(_)
            | ReplicaEvent::LevelRaised
            | ReplicaEvent::Pushed {
                has_room: false,
                ..
            }
            | ReplicaEvent::PushAcknowledged(..)
            | ReplicaEvent::SummaryRequested(_)
            | ReplicaEvent::StoreCounted(_)
            | ReplicaEvent::TombstonesFull(_)
            | ReplicaEvent::MemoryMeasured(_)
    )
}
