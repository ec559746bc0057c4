//! Lets nothing leave or enter a node in the middle of a group (protocol §29, ADR 56).
//!
//! A *group* is a transaction, a script, or a command of several writes. It runs in place, and has
//! no rollback. A *span* is all that the node writes while any group is open. Meanwhile [`Spans`]
//! keeps back the node's pushes and the replica's events, and so its checkpoints, repair pages and
//! exports, and the writes of its peers. Only the gate runs.
//!
//! Invariant: no checkpoint, page or export has a clock that stands inside a span.

use std::collections::VecDeque;
use std::iter::Sum;
use std::ops::Add;

use crate::core::replica::{ReplicaEvent, Replies};
use crate::core::write::{PushedWrite, Write};

/// A span ends after this time, even if groups are still open. It delays a heartbeat by as much.
pub const SPAN_MAX_US: u64 = 100_000;

/// The interval of [`Spans::tick`].
pub const TICK_US: u64 = 20_000;

/// A longer gap between two ticks counts as this much, so a pause of the process ends no span.
const GAP_MAX_US: u64 = 35_000;

/// Later groups wait for the next span. Under load, a span would otherwise never end.
const JOIN_US: u64 = 1_000;

/// An amount of writes. A part is a key's value, or one of its fields or members.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct SpanSize {
    /// The number of parts.
    pub parts: usize,
    /// The bytes of their keys and contents.
    pub bytes: usize,
}

impl SpanSize {
    /// A span ends once its groups have written more. All other writes may add as much again.
    pub const MAX: Self = Self {
        parts: 10_000,
        bytes: 8 << 20,
    };

    /// Groups share a span only up to this expected size, so that none pushes another over a bound.
    const SHARED_MAX: Self = Self {
        parts: 1_000,
        bytes: 1 << 20,
    };

    fn of(write: &Write) -> Self {
        let content = &write.version.content;
        Self {
            parts: content.cell_changes().map_or(1, |it| it.len()),
            bytes: write.key.as_bytes().len() + content.bytes(),
        }
    }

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

/// Counts the spans of one process.
pub type SpanNumber = u64;

/// The work that a span has kept back. The pushes must leave before the events run.
#[derive(Debug)]
pub struct EndedSpan<R: Replies> {
    /// All but the last are [continued](PushedWrite::is_continued).
    pub pushes: Vec<PushedWrite>,
    /// In the order of their arrival.
    pub events: Vec<ReplicaEvent<R>>,
}

#[derive(Debug)]
struct OpenSpan<R: Replies> {
    groups: usize,
    began_us: u64,
    ticked_us: u64,
    /// The time up to the latest tick, without pauses.
    age_us: u64,
    /// So many waiting groups may join late.
    late_places: usize,
    expected: SpanSize,
    written_by_groups: SpanSize,
    written: SpanSize,
    /// The weight of the pushed writes among `events`, or `None` once incoming writes pass.
    input_bytes: Option<usize>,
    pushes: Vec<PushedWrite>,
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
            written_by_groups: SpanSize::default(),
            written: SpanSize::default(),
            input_bytes: Some(0),
            pushes: Vec::new(),
            events: Vec::new(),
        }
    }

    fn takes(&mut self, size: SpanSize, now_us: u64) -> bool {
        let expected = self.expected + size;
        if self.late_places > 0 {
            self.late_places -= 1;
            return self.age_us < SPAN_MAX_US / 2 && !(expected + expected).exceeds(SpanSize::MAX);
        }
        now_us - self.began_us < JOIN_US && !expected.exceeds(SpanSize::SHARED_MAX)
    }

    fn is_over(&self) -> bool {
        self.groups == 0
            || self.age_us >= SPAN_MAX_US
            || self.written_by_groups.exceeds(SpanSize::MAX)
            || self.written.exceeds(SpanSize::MAX + SpanSize::MAX)
    }
}

/// A node's open span, and the groups of type `G` that wait for the next.
#[derive(Debug)]
pub struct Spans<R: Replies, G> {
    open: Option<OpenSpan<R>>,
    /// That of the open span, or else of the next.
    number: SpanNumber,
    /// Each connection and each relayed message has at most one group.
    waiting: VecDeque<(SpanSize, G)>,
}

impl<R: Replies, G> Default for Spans<R, G> {
    fn default() -> Self {
        Self {
            open: None,
            number: 0,
            waiting: VecDeque::new(),
        }
    }
}

/// Groups.
impl<R: Replies, G> Spans<R, G> {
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

    /// Removes a group from its span, unless that has ended.
    pub fn leave(&mut self, number: SpanNumber) {
        if let Some(span) = self.open.as_mut().filter(|_| number == self.number) {
            span.groups -= 1;
        }
    }

    /// Lets the waiting groups join late, because a group of the span may be waiting for one.
    pub fn admit_late(&mut self, number: SpanNumber) {
        if let Some(span) = self.open.as_mut().filter(|_| number == self.number) {
            span.late_places = self.waiting.len();
        }
    }

    /// Passes on the time.
    pub fn tick(&mut self, now_us: u64) {
        if let Some(span) = &mut self.open {
            span.age_us += GAP_MAX_US.min(now_us - span.ticked_us);
            span.ticked_us = now_us;
        }
    }

    /// Ends the span if its groups have left, or if it has reached a bound.
    pub fn take_ended(&mut self) -> Option<EndedSpan<R>> {
        let mut span = self.open.take_if(|it| it.is_over())?;
        self.number += 1;
        if let Some(last) = span.pushes.last_mut() {
            last.is_continued = false;
        }
        // A checkpoint takes several events, each of which could wait for another long span.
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

    /// True if the open span has a write.
    pub fn has_writes(&self) -> bool {
        self.open.as_ref().is_some_and(|it| !it.pushes.is_empty())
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

/// The work that a span keeps back.
impl<R: Replies, G> Spans<R, G> {
    /// Returns a write of this node if it may leave now.
    pub fn hold_push(&mut self, mut pushed: PushedWrite, is_of_group: bool) -> Option<PushedWrite> {
        let Some(span) = &mut self.open else {
            return Some(pushed);
        };
        let size = SpanSize::of(&pushed.write);
        span.written = span.written + size;
        if is_of_group {
            span.written_by_groups = span.written_by_groups + size;
        }
        pushed.is_continued = true;
        span.pushes.push(pushed);
        None
    }

    /// Returns an event if the replica may have it now.
    pub fn hold_event(&mut self, event: ReplicaEvent<R>) -> Option<ReplicaEvent<R>> {
        let Some(span) = &mut self.open else {
            return Some(event);
        };
        if moves_no_data(&event) || is_input(&event) && span.input_bytes.is_none() {
            return Some(event);
        }
        if let (ReplicaEvent::Pushed { batch, .. }, Some(bytes)) = (&event, &mut span.input_bytes) {
            *bytes += batch.writes.iter().map(Write::weight).sum::<usize>();
        }
        span.events.push(event);
        None
    }

    /// Lets incoming writes pass from now on if a group waits for a dependency, or if they take too
    /// much memory. Returns those that were kept back.
    pub fn release_input(&mut self, is_awaited: bool) -> Vec<ReplicaEvent<R>> {
        let Some(span) = &mut self.open else {
            return Vec::new();
        };
        match span
            .input_bytes
            .take_if(|it| is_awaited || *it > SpanSize::MAX.bytes)
        {
            Some(_) => span.events.extract_if(.., |it| is_input(it)).collect(),
            None => Vec::new(),
        }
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
            | ReplicaEvent::PushAcknowledged(..)
            | ReplicaEvent::SummaryRequested(_)
            | ReplicaEvent::StoreCounted(_)
            | ReplicaEvent::TombstonesFull(_)
            | ReplicaEvent::MemoryMeasured(_)
    )
}
