//! Repairs: a replica asks a peer for the writes that its vector clock does not cover (protocol
//! §4).
//!
//! A replica uses repairs to copy its initial data or new slots, and to catch up after a partition
//! or a lost push. Repairs also spread old data that returns to the cluster. One request is in
//! flight at a time. A response holds all missing writes for the first of the requested slots, as
//! many slots as fit. The replica applies it at once and then requests the remaining slots.
//!
//! A replica never applies a write that its clock covers, so a deleted value cannot return.

use super::Replica;
use crate::core::Millis;
use crate::core::causality::range_state::RangeState;
use crate::core::causality::write::Write;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::{Generation, Member};
use crate::core::replication::stability::PeerReports;
use crate::core::sharding::placement::slot_of;
use crate::core::sharding::slots::SlotSet;
use crate::core::store::PageQuery;
use crate::core::wire::{
    RepairPage, RepairQuery, RepairRefusal, RepairRequest, RepairResponse, RequestedRange,
};

/// A repair request that is in flight.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct RepairInFlight {
    peer: Member,
    /// The generation (run) of the peer when the request was sent. The replica discards the
    /// response if that run has ended since.
    generation: Generation,
    sent_at: Millis,
    number: u64,
    /// True if the request compares the whole content of slots, false if it asks only for missing
    /// writes.
    is_scheduled: bool,
}

/// How a replica responds to a repair request.
#[derive(Debug)]
pub enum RepairPlan {
    /// The caller must have the store run these queries, and then respond with the resulting page
    /// of versions.
    ReadPage(Vec<PageQuery>),
    /// The response is ready and needs nothing from the store.
    Respond(RepairResponse),
}

/// The result of processing the response to a repair request.
#[derive(Debug)]
pub enum RepairOutcome {
    /// The request failed, or the response was ignored: it was late, a newer request was sent, or
    /// the peer has begun a later generation (run).
    Discarded,
    /// The replica needs more of the peer's vector clock before it can fetch writes. The caller may
    /// send the next request at once.
    ClockFetch,
    /// The store has to apply the page first. It then applies the listed writes, which were
    /// buffered until their dependencies arrived.
    Apply(RepairPage, Vec<Write>),
}

impl Replica {
    /// Returns the peer to ask for missing data, and the request to send. Returns `None` if no
    /// repair is needed or a request is already in flight.
    pub fn next_repair(&mut self, now: Millis) -> Option<(Member, RepairRequest)> {
        let is_pending =
            |in_flight: RepairInFlight| now - in_flight.sent_at < self.config.repair_timeout_ms;
        if self.repair_in_flight.is_some_and(is_pending) {
            return None;
        }
        self.repair_in_flight = None;
        let (peer, query) = self.next_clock_query().or_else(|| self.next_query(now))?;
        self.repair_number += 1;
        self.repair_in_flight = Some(RepairInFlight {
            peer,
            generation: self.cluster.generation(peer),
            sent_at: now,
            number: self.repair_number,
            is_scheduled: matches!(query, RepairQuery::Writes { full: true, .. }),
        });
        let request = RepairRequest {
            from: self.identity(),
            number: self.repair_number,
            query,
        };
        Some((peer, request))
    }

    fn next_query(&mut self, now: Millis) -> Option<(Member, RepairQuery)> {
        let missing = self.repair_source(now);
        let full = missing.is_none();
        let (peer, slots) =
            missing.or_else(|| self.pick_peer(now, |it| self.full_repair_slots(it)))?;
        let reports = self.stability.peer(peer, &self.cluster)?;
        if let Some(unknown) = self.unknown_clock(reports) {
            self.begin_clock_fetch(peer, unknown.coverage.clock.stable().id());
            return self.next_clock_query();
        }
        let ranges = self.requested_ranges(&slots, reports);
        (!ranges.is_empty()).then_some((peer, RepairQuery::Writes { ranges, full }))
    }

    /// Returns this replica's vector clocks for `slots`, to send in a repair request. A message
    /// refers to a clock's old entries by an ID, so each clock is rewritten to use an ID that the
    /// peer knows.
    fn requested_ranges(&self, slots: &SlotSet, peer: &PeerReports) -> Vec<RequestedRange> {
        let mut ranges = Vec::new();
        for theirs in self.resolved(&peer.latest.report.range_states) {
            for own in self.range_states.within(&slots.intersection(&theirs.slots)) {
                let clock = &own.coverage.clock;
                ranges.push(RequestedRange {
                    clock: clock.relative_to(&theirs.coverage.clock, &own.slots),
                    slots: own.slots,
                });
            }
        }
        ranges
    }

    /// True while a repair in progress may leave the slots inconsistent with each other. One slot
    /// may then hold a write whose dependency has not yet arrived in another slot.
    pub fn is_repairing(&self) -> bool {
        let is_split = self.range_states.iter().nth(1).is_some();
        self.repair_in_flight
            .is_some_and(|it| !it.is_scheduled || is_split)
    }

    /// Picks a peer from which to fetch missing writes or missing vector clock entries. Returns the
    /// peer and the slots to request from it.
    fn repair_source(&mut self, now: Millis) -> Option<(Member, SlotSet)> {
        let unbootstrapped = self.unbootstrapped_slots();
        let has_waited = now - self.bootstrap_started_at >= self.config.bootstrap_ms;
        let is_alone = || {
            let since = now.saturating_sub(self.config.silence_ms);
            self.stability.peers_heard_since(since).is_empty()
        };
        // The node has moved to a new address with all its data, and no peer is reachable that
        // could acknowledge it.
        if !self.is_acknowledged && unbootstrapped.is_empty() && has_waited && is_alone() {
            self.is_acknowledged = true;
        }
        if !unbootstrapped.is_empty() {
            if let Some(source) = self.pick_peer(now, |it| {
                bootstrapped_slots(it).intersection(&unbootstrapped)
            }) {
                return Some(source);
            }
            if has_waited {
                // No reachable peer has these slots, so they start empty.
                self.range_states.mark_bootstrapped(&unbootstrapped);
                self.is_acknowledged = true;
            }
        }
        self.pick_peer(now, |reports| match self.unknown_clock(reports) {
            Some(range_state) => range_state.slots.clone(),
            // Writes in the previous heartbeat cannot be in flight any more: their push was lost.
            None => {
                self.missing_slots(reports.previous.as_ref().map_or(&[], |it| &it.range_states))
            }
        })
    }

    pub(super) fn unbootstrapped_slots(&self) -> SlotSet {
        self.range_states
            .slots_where(|range_state| !range_state.bootstrapped)
    }

    /// Returns the slots in which a peer has data that this replica lacks. `theirs` is the state
    /// that the peer has reported.
    fn missing_slots(&self, theirs: &[RangeState]) -> SlotSet {
        let mut missing = SlotSet::empty();
        for theirs in self.resolved(theirs) {
            for own in self.range_states.iter().filter(|it| !it.includes(&theirs)) {
                missing = missing.union(&own.slots.intersection(&theirs.slots));
            }
        }
        missing
    }

    /// Picks a reachable peer for which `slots_of` is not empty, and returns it with those slots.
    /// Successive requests take such peers in turn.
    fn pick_peer(
        &self,
        now: Millis,
        slots_of: impl Fn(&PeerReports) -> SlotSet,
    ) -> Option<(Member, SlotSet)> {
        let reachable = self.reachable(now);
        let slots = reachable.map(|reports| (reports.latest.from.member, slots_of(reports)));
        let mut sources: Vec<_> = slots.filter(|(_, slots)| !slots.is_empty()).collect();
        let count = u64::try_from(sources.len()).ok()?;
        let at = usize::try_from(self.repair_number.checked_rem(count)?).ok()?;
        Some(sources.swap_remove(at))
    }

    /// Decides how to respond to a peer's repair request.
    pub fn plan_repair(&mut self, request: RepairRequest, now: Millis) -> RepairPlan {
        self.last_repair_served_at = Some(now);
        self.register_own_clocks(now);
        let (ranges, full) = match request.query {
            RepairQuery::Writes { ranges, full } => (ranges, full),
            RepairQuery::StableClock { id, skip } => {
                return RepairPlan::Respond(self.clock_page(id, skip, now));
            }
        };
        let mut queries = Vec::new();
        for RequestedRange { slots, mut clock } in ranges {
            if !self.resolve(&mut clock, now) {
                return RepairPlan::Respond(RepairResponse::Refused(RepairRefusal::UnknownClock));
            }
            let held = self.range_states.within(&slots);
            let held = held.chain(self.handoff_copies.within(&slots));
            queries.extend(held.map(|range_state| PageQuery {
                range_state,
                peer_clock: clock.clone(),
                full,
            }));
        }
        RepairPlan::ReadPage(queries)
    }

    /// Processes the response to the repair request with this number. `response` is `None` if the
    /// request failed.
    pub fn receive_repair(
        &mut self,
        number: u64,
        response: Option<RepairResponse>,
        now: Millis,
    ) -> RepairOutcome {
        let Some(in_flight) = self
            .repair_in_flight
            .take_if(|in_flight| in_flight.number == number)
        else {
            return RepairOutcome::Discarded;
        };
        let RepairInFlight {
            peer, generation, ..
        } = in_flight;
        let is_late = now - in_flight.sent_at >= self.config.repair_timeout_ms;
        let is_current =
            self.cluster.is_member(peer) && self.cluster.generation(peer) == generation;
        match response.filter(|_| !is_late && is_current) {
            Some(RepairResponse::Page(page)) => self.apply_page(page, in_flight, now),
            Some(RepairResponse::Clock(entries)) => self.receive_clock_page(&entries, now),
            Some(RepairResponse::Refused(_)) | None => RepairOutcome::Discarded,
        }
    }

    fn apply_page(
        &mut self,
        mut page: RepairPage,
        in_flight: RepairInFlight,
        now: Millis,
    ) -> RepairOutcome {
        for part in &mut page.parts {
            let clock = &mut part.range_state.coverage.clock;
            if !self.resolve(clock, now) {
                // The peer's stable part has changed since its last heartbeat.
                self.begin_clock_fetch(in_flight.peer, clock.stable().id());
                return RepairOutcome::ClockFetch;
            }
        }
        let is_new = |write: &Write| {
            let range_state = self.range_states.get(slot_of(&write.key));
            range_state.is_some_and(|it| !it.coverage.clock.covers(&write.id()))
        };
        let covered = page.writes.extract_if(.., |write| !is_new(write));
        page.retained.extend(covered.map(|write| write.id()));
        let timestamps = page.writes.iter().map(|write| write.id().timestamp);
        self.hlc = timestamps.fold(self.hlc, Timestamp::max);
        self.update_merge_mark(&page, now);
        for part in &page.parts {
            self.range_states.merge(&part.range_state);
            if in_flight.is_scheduled {
                self.record_full_repair(in_flight.peer, &part.range_state.slots);
            }
        }
        self.has_foreign_writers = true;
        self.comparisons.discard_own_digest();
        self.slot_counters.increment_all();
        RepairOutcome::Apply(page, self.release_buffered())
    }
}

/// Returns the slots for which a peer has finished copying its initial data.
pub(super) fn bootstrapped_slots(peer: &PeerReports) -> SlotSet {
    let bootstrapped = peer
        .latest
        .report
        .range_states
        .iter()
        .filter(|it| it.bootstrapped);
    bootstrapped.fold(SlotSet::empty(), |slots, it| slots.union(&it.slots))
}
