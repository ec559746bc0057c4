//! One direction of a TCP connection, for links and calls alike.
//!
//! Segments arrive once and in order. A lost segment arrives after a retransmission timeout and
//! holds up the later ones. A blocked route accepts no segments, so the bytes stay with the sender,
//! which tries again after each retransmission timeout. Slow start and congestion control are not
//! modeled.

use std::collections::VecDeque;
use std::time::Duration;

use causet::core::id::Address;
use rand::RngExt;
use tokio::time::Instant;

use super::segment::{Schedule, Segment};
use super::state::NetworkState;

/// Timers fire up to this much late. A sender wakes early by as much, to keep its route busy.
const TIMER_RESOLUTION: Duration = Duration::from_millis(1);

/// How many segments in a thousand end at a random byte.
const SPLIT_PERMILLE: u32 = 100;

#[derive(Debug)]
pub(super) struct Flow {
    from: Address,
    to: Address,
    /// The flow's label in the run's history.
    kind: &'static str,
    in_flight: VecDeque<(Schedule, Segment)>,
    next_send: Instant,
}

impl Flow {
    pub(super) fn new(from: Address, to: Address, kind: &'static str) -> Self {
        Self {
            from,
            to,
            kind,
            in_flight: VecDeque::new(),
            next_send: Instant::now(),
        }
    }

    /// True if the sender may send a segment now. Otherwise sets the time of the next attempt.
    pub(super) fn is_clear(&mut self, network: &mut NetworkState) -> bool {
        let now = Instant::now();
        if self.next_send > now {
            return false;
        }
        if let Some(resumes) = network.hold_if_paused(self.from) {
            self.next_send = resumes;
        } else if network.hold_if_blocked(self.from, self.to, self.kind) {
            self.next_send = now + network.retransmission_timeout(self.from, self.to);
        }
        self.next_send <= now
    }

    /// Returns how many of `available` bytes go into the next segment. The boundary is sometimes
    /// random, so that readers get partial frames.
    pub(super) fn piece_len(&self, network: &mut NetworkState, available: usize) -> usize {
        let most = available.min(network.route(self.from, self.to).turn_bytes());
        if network.roll(SPLIT_PERMILLE) {
            return network.rng.random_range(1..=most);
        }
        most
    }

    /// Sends a segment. Call this only if the flow [is clear](Self::is_clear).
    pub(super) fn send(&mut self, network: &mut NetworkState, segment: Segment) {
        let schedule = network.transmit(self.from, self.to, self.kind, &segment);
        let early = schedule.departure.checked_sub(TIMER_RESOLUTION);
        self.next_send = early.unwrap_or(schedule.departure);
        self.in_flight.push_back((schedule, segment));
    }

    /// Returns the next segment if it has arrived and the receiver is not paused.
    pub(super) fn receive(&mut self, network: &mut NetworkState) -> Option<Segment> {
        let (schedule, _) = self.in_flight.front_mut()?;
        if schedule.arrival > Instant::now() {
            return None;
        }
        if let Some(resumes) = network.hold_if_paused(self.to) {
            schedule.arrival = resumes;
            return None;
        }
        self.in_flight.pop_front().map(|(_, segment)| segment)
    }

    /// Discards the first lost segment and all later ones, for a sender that no longer retransmits.
    pub(super) fn stop_retransmitting(&mut self) {
        let mut segments = self.in_flight.iter();
        if let Some(lost) = segments.position(|(schedule, _)| schedule.is_retransmitted) {
            self.in_flight.truncate(lost);
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.in_flight.is_empty()
    }

    /// Returns when a segment arrives next or, if the sender `has_more`, when it may try to send.
    pub(super) fn next_event(&self, has_more: bool) -> Option<Instant> {
        let arrival = self.in_flight.front().map(|(schedule, _)| schedule.arrival);
        let send = has_more.then_some(self.next_send);
        arrival.into_iter().chain(send).min()
    }
}
