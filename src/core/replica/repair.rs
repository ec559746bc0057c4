//! Repairs: a replica asks a peer for the writes that its vector clock does not cover (protocol
//! §4).
//!
//! A replica uses repairs to copy its initial data or new slots, and to catch up after a partition
//! or a lost push. Repairs also spread old data that returns to the cluster. A response holds all
//! missing writes for the first of the requested slots, as many slots as fit. The replica applies
//! it at once and then requests the remaining slots.
//!
//! A request has no time limit here. The caller must report the end of every request, and fails one
//! that makes no progress.
//!
//! A replica never applies a write that its clock covers, so a deleted value cannot return.

use super::Replica;
use super::requests::{Purpose, Request, Source};
use crate::core::Millis;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::Member;
use crate::core::membership::cluster::{ClusterState, NodeIdentity};
use crate::core::replica::stability::PeerReports;
use crate::core::sharding::placement::slot_of;
use crate::core::sharding::slots::SlotSet;
use crate::core::store::PageQuery;
use crate::core::wire::{
    ProgressReport, RepairPage, RepairQuery, RepairRefusal, RepairRequest, RepairResponse,
    RequestedRange,
};
use crate::core::write::Write;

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
    /// The request failed, or the response was ignored: the request was abandoned, or the peer has
    /// begun a later generation (run).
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
    /// repair is needed or enough requests are in flight. Call it until it returns `None`.
    pub fn next_repair(&mut self, now: Millis) -> Option<(Member, RepairRequest)> {
        if self.requests.room() == 0 {
            return None;
        }
        if self.requests.is_idle() {
            self.review_bootstrap(now);
        }
        let next = self.next_writes_query(now);
        let (source, query) = next.or_else(|| self.next_clock_source())?;
        let peer = NodeIdentity {
            member: source.peer,
            generation: self.cluster.generation(source.peer),
        };
        let from = self.identity();
        let sent = self.requests.send(peer, source.purpose, source.slots, now);
        let request = RepairRequest {
            from,
            number: sent.number,
            page_bytes: sent.page_bytes(),
            query,
        };
        Some((source.peer, request))
    }

    /// Returns the next query for writes, with its peer and slots. Returns `None` also if a part of
    /// the peer's clock must be fetched first.
    fn next_writes_query(&mut self, now: Millis) -> Option<(Source, RepairQuery)> {
        if self.stable_clocks.is_fetching() {
            return None;
        }
        let held = self
            .range_states
            .slots()
            .union(&self.handoff_copies.slots());
        self.stability.set_held_slots(held);
        let Some(mut source) = self.repair_source(now) else {
            self.requests.reset_turns();
            return None;
        };
        let reports = self.stability.peer(source.peer, &self.cluster)?;
        if let Some(unknown) = self.unknown_clock(reports) {
            self.begin_clock_fetch(source.peer, unknown.coverage.clock.stable().id());
            return None;
        }
        let round_trip_ms = self.link(source.peer).round_trip_ms;
        source.slots = self.requests.claim(&source, round_trip_ms)?;
        let ranges = self.requested_ranges(&source.slots, reports);
        let full = source.purpose == Purpose::Compare;
        (!ranges.is_empty()).then_some((source, RepairQuery::Writes { ranges, full }))
    }

    /// Returns the next query for clock entries, once no other request is in flight.
    fn next_clock_source(&mut self) -> Option<(Source, RepairQuery)> {
        if !self.requests.is_idle() {
            return None;
        }
        let (peer, query) = self.next_clock_query()?;
        let source = Source {
            peer,
            purpose: Purpose::CatchUp,
            slots: SlotSet::empty(),
        };
        Some((source, query))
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
        let mut in_flight = self.requests.in_flight().iter();
        in_flight.any(|request| request.purpose != Purpose::Compare || is_split)
    }

    /// True if the sender of `report` holds slots that this node holds too. No other report can lead
    /// to a request. Handoff copies count, because their release may need the peer's stable clock.
    pub fn shares_slots(&self, report: &ProgressReport) -> bool {
        let mut own = self.held_states();
        own.any(|own| (report.range_states.iter()).any(|it| it.slots.intersects(&own.slots)))
    }

    /// Returns the most urgent repair that is due.
    fn repair_source(&self, now: Millis) -> Option<Source> {
        let sharing = self.stability.sharing_peers();
        let peers: Vec<_> = sharing
            .filter(|it| *it != self.own && self.cluster.is_member(*it))
            .filter_map(|it| self.reachable_peer(it, now))
            .collect();
        let purposes = [Purpose::Bootstrap, Purpose::CatchUp, Purpose::Compare];
        purposes.into_iter().find_map(|purpose| {
            let sources = peers.iter().filter_map(|reports| {
                let peer = reports.latest.from.member;
                let slots = self.due(purpose, reports, now);
                let source = Source {
                    peer,
                    purpose,
                    slots,
                };
                (!source.slots.is_empty()).then(|| (source, self.link(peer).round_trip_ms))
            });
            self.requests.choose(sources.collect())
        })
    }

    /// Returns the slots to request from `peer` for this purpose.
    fn due(&self, purpose: Purpose, peer: &PeerReports, now: Millis) -> SlotSet {
        match purpose {
            Purpose::Bootstrap => self.offered_slots(peer),
            Purpose::CatchUp => match self.unknown_clock(peer) {
                Some(range_state) => range_state.slots.clone(),
                None => self.missing_slots(peer, now),
            },
            Purpose::Compare => self.full_repair_slots(peer),
        }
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
        let Some(request) = self.requests.take(number) else {
            return RepairOutcome::Discarded;
        };
        let outcome = match response.filter(|_| is_current(&self.cluster, request.peer)) {
            Some(RepairResponse::Page(page)) => self.apply_page(page, &request, now),
            Some(RepairResponse::Clock(entries)) => self.receive_clock_page(&entries, now),
            Some(RepairResponse::Refused(_)) | None => RepairOutcome::Discarded,
        };
        if matches!(outcome, RepairOutcome::Discarded) {
            self.requests.end_turn(request.peer.member, now);
        }
        outcome
    }

    fn apply_page(
        &mut self,
        mut page: RepairPage,
        request: &Request,
        now: Millis,
    ) -> RepairOutcome {
        let peer = request.peer.member;
        for part in &mut page.parts {
            let clock = &mut part.range_state.coverage.clock;
            if !self.resolve(clock, now) {
                // The peer's stable part has changed since its last heartbeat.
                self.begin_clock_fetch(peer, clock.stable().id());
                return RepairOutcome::ClockFetch;
            }
        }
        page.adapt(|key, id| {
            let range_state = self.range_states.get(slot_of(key));
            range_state.is_none_or(|it| it.coverage.clock.covers(id))
        });
        self.learn_level_from(&page.writes);
        let timestamps = page.writes.iter().map(|write| write.id().timestamp);
        self.hlc = timestamps.fold(self.hlc, Timestamp::max);
        self.update_merge_mark(&page, now);
        if page.parts.iter().any(|part| self.has_missed_deletes(part)) {
            // A replica that still had one of those tombstones may have erased the open totals.
            self.totals_ended = self.hlc;
        }
        // The store resets its watches before it applies returning data.
        page.merge_mark = self.merge_marks.latest;
        let mut repaired = SlotSet::empty();
        for part in &page.parts {
            self.range_states.merge(&part.range_state);
            repaired = repaired.union(&part.range_state.slots);
        }
        self.bootstrap.record_page(&repaired);
        if request.purpose == Purpose::Compare {
            self.record_full_repair(peer, &repaired);
        }
        let round_trip_ms = self.link(peer).round_trip_ms;
        (self.requests).record_page(request, &repaired, round_trip_ms, now);
        self.has_foreign_writers = true;
        self.comparisons.discard_own_digest();
        self.slot_counters.increment_all();
        RepairOutcome::Apply(page, self.release_buffered())
    }
}

/// True if `peer` is still a member in this generation. The response of an ended generation may
/// hold writes that the cluster no longer waits for.
pub(super) fn is_current(cluster: &ClusterState, peer: NodeIdentity) -> bool {
    cluster.is_member(peer.member) && cluster.generation(peer.member) == peer.generation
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
