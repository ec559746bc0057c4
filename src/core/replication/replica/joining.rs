//! Repairs: a replica asks a peer for the writes that its vector clock does not cover.
//!
//! Repairs bootstrap an empty replica, heal partitions, replace lost pushes, move slots and merge
//! returning data. One request is in flight at a time. A response is complete for the first slots
//! that were requested and is applied as it is; the replica then requests the rest.
//!
//! A replica never applies a write that its clock covers, so a deleted value cannot return.

use super::Replica;
use crate::core::Millis;
use crate::core::causality::range_state::RangeState;
use crate::core::causality::write::Write;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::{Generation, Member};
use crate::core::replication::stability::Heard;
use crate::core::sharding::placement::slot_of;
use crate::core::sharding::slots::Slots;
use crate::core::store::Asked;
use crate::core::wire::{JoinAnswer, JoinRefusal, JoinRequest, Page, RepairQuery, Want};

/// A repair request that is in flight.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Asking {
    whom: Member,
    /// The peer's generation. The response of an ended generation is discarded.
    generation: Generation,
    at: Millis,
    number: u64,
    /// True if the request belongs to a scheduled full repair, not to missing writes.
    is_scheduled: bool,
}

/// How a replica responds to a repair request.
#[derive(Debug)]
pub enum RepairPlan {
    /// The store has to read a page for these range states.
    ReadPage(Vec<Asked>),
    /// The response needs no values.
    Respond(JoinAnswer),
}

/// What a response to a repair request has brought.
#[derive(Debug)]
pub enum RepairOutcome {
    /// Nothing: it failed, came too late or came from an ended generation.
    Void,
    /// Progress in fetching the peer's stable clock; the next request may follow at once.
    ClockFetch,
    /// The store has to apply the page, then the writes that left the causal buffer.
    Apply(Page, Vec<Write>),
}

impl Replica {
    /// Returns the next repair request and its receiver, unless none is due or one is in flight.
    pub fn next_join(&mut self, now: Millis) -> Option<(Member, JoinRequest)> {
        let is_asking = |asking: Asking| now - asking.at < self.rules.answer_ms;
        if self.asking.is_some_and(is_asking) {
            return None;
        }
        self.asking = None;
        let (whom, query) = self.next_clock_query().or_else(|| self.next_query(now))?;
        self.joins += 1;
        self.asking = Some(Asking {
            whom,
            generation: self.cluster.generation(whom),
            at: now,
            number: self.joins,
            is_scheduled: matches!(query, RepairQuery::Writes { full: true, .. }),
        });
        let request = JoinRequest {
            from: self.stranger(),
            number: self.joins,
            query,
        };
        Some((whom, request))
    }

    fn next_query(&mut self, now: Millis) -> Option<(Member, RepairQuery)> {
        let lacking = self.source(now);
        let full = lacking.is_none();
        let (whom, slots) = lacking.or_else(|| self.one_of(now, |it| self.due_in_full(it)))?;
        let heard = self.everybody.heard(whom, &self.cluster)?;
        if let Some(unknown) = self.unknown_clock(heard) {
            self.begin_clock_fetch(whom, unknown.covered.clock.stable().id());
            return self.next_clock_query();
        }
        let wants = self.wants(&slots, heard);
        (!wants.is_empty()).then_some((whom, RepairQuery::Writes { wants, full }))
    }

    /// Describes what this replica has of `slots`, in terms that the peer can resolve.
    fn wants(&self, slots: &Slots, peer: &Heard) -> Vec<Want> {
        let mut wants = Vec::new();
        for theirs in self.resolved(&peer.latest.report.range_states) {
            for own in self.range_states.within(&slots.and(&theirs.slots)) {
                let clock = &own.covered.clock;
                wants.push(Want {
                    clock: clock.relative_to(&theirs.covered.clock, &own.slots),
                    slots: own.slots,
                });
            }
        }
        wants
    }

    /// True while a repair may have brought a write in one slot before its causes in another.
    pub fn is_joining(&self) -> bool {
        let is_split = self.range_states.iter().nth(1).is_some();
        self.asking.is_some_and(|it| !it.is_scheduled || is_split)
    }

    /// Picks a peer that has writes, or a stable clock, that this replica lacks, and their slots.
    fn source(&mut self, now: Millis) -> Option<(Member, Slots)> {
        let unjoined = self.unjoined();
        let has_waited = now - self.lacking_since >= self.rules.bootstrap_ms;
        let is_alone = || {
            let since = now.saturating_sub(self.rules.silence_ms);
            self.everybody.heard_since(since).is_empty()
        };
        // The node has moved to another address with all its data, and no peer is there to tell.
        if !self.is_named && unjoined.is_empty() && has_waited && is_alone() {
            self.is_named = true;
        }
        if !unjoined.is_empty() {
            if let Some(source) = self.one_of(now, |it| joined_slots(it).and(&unjoined)) {
                return Some(source);
            }
            if has_waited {
                // No reachable peer has these slots, so they start empty.
                self.range_states.be_joined(&unjoined);
                self.is_named = true;
            }
        }
        self.one_of(now, |heard| match self.unknown_clock(heard) {
            Some(range_state) => range_state.slots.clone(),
            // Writes in the previous heartbeat cannot be in flight any more: their push was lost.
            None => self.lacks(heard.before.as_ref().map_or(&[], |it| &it.range_states)),
        })
    }

    pub(super) fn unjoined(&self) -> Slots {
        self.range_states
            .slots_where(|range_state| !range_state.joined)
    }

    /// Returns the slots in which a peer's range states have something that is missing here.
    fn lacks(&self, theirs: &[RangeState]) -> Slots {
        let mut lacking = Slots::none();
        for theirs in self.resolved(theirs) {
            for own in self
                .range_states
                .iter()
                .filter(|it| !it.has_all_of(&theirs))
            {
                lacking = lacking.or(&own.slots.and(&theirs.slots));
            }
        }
        lacking
    }

    /// Picks, in turn, one of the recently heard peers for which `of` returns any slot.
    fn one_of(&self, now: Millis, of: impl Fn(&Heard) -> Slots) -> Option<(Member, Slots)> {
        let reachable = self.reachable(now);
        let slots = reachable.map(|heard| (heard.latest.from.member, of(heard)));
        let mut sources: Vec<_> = slots.filter(|(_, slots)| !slots.is_empty()).collect();
        let count = u64::try_from(sources.len()).ok()?;
        let at = usize::try_from(self.joins.checked_rem(count)?).ok()?;
        Some(sources.swap_remove(at))
    }

    /// Decides how to respond to a peer's repair request.
    pub fn asked(&mut self, request: JoinRequest, now: Millis) -> RepairPlan {
        self.answered = Some(now);
        self.register_own_clocks(now);
        let (wants, full) = match request.query {
            RepairQuery::Writes { wants, full } => (wants, full),
            RepairQuery::StableClock { id, skip } => {
                return RepairPlan::Respond(self.clock_page(id, skip, now));
            }
        };
        let mut asked = Vec::new();
        for Want { slots, mut clock } in wants {
            if !self.resolve(&mut clock, now) {
                return RepairPlan::Respond(JoinAnswer::Refused(JoinRefusal::UnknownClock));
            }
            let held = self.range_states.within(&slots);
            let held = held.chain(self.handoff_copies.within(&slots));
            asked.extend(held.map(|range_state| Asked {
                range_state,
                had: clock.clone(),
                full,
            }));
        }
        RepairPlan::ReadPage(asked)
    }

    /// Takes the response to the request with this number; `None` if the request failed.
    pub fn joined(
        &mut self,
        number: u64,
        response: Option<JoinAnswer>,
        now: Millis,
    ) -> RepairOutcome {
        let Some(asking) = self.asking.take_if(|asking| asking.number == number) else {
            return RepairOutcome::Void;
        };
        let Asking {
            whom, generation, ..
        } = asking;
        let is_late = now - asking.at >= self.rules.answer_ms;
        let goes_on = self.cluster.has(whom) && self.cluster.generation(whom) == generation;
        match response.filter(|_| !is_late && goes_on) {
            Some(JoinAnswer::Page(page)) => self.take_page(page, asking, now),
            Some(JoinAnswer::Clock(entries)) => self.take_clock_page(&entries, now),
            Some(JoinAnswer::Refused(_)) | None => RepairOutcome::Void,
        }
    }

    fn take_page(&mut self, mut page: Page, asking: Asking, now: Millis) -> RepairOutcome {
        for part in &mut page.parts {
            let clock = &mut part.range_state.covered.clock;
            if !self.resolve(clock, now) {
                // The peer's stable part has changed since its last heartbeat.
                self.begin_clock_fetch(asking.whom, clock.stable().id());
                return RepairOutcome::ClockFetch;
            }
        }
        let is_new = |write: &Write| {
            let range_state = self.range_states.of(slot_of(&write.key));
            range_state.is_some_and(|it| !it.covered.clock.covers(&write.name()))
        };
        let covered = page.writes.extract_if(.., |write| !is_new(write));
        page.retained.extend(covered.map(|write| write.name()));
        let timestamps = page.writes.iter().map(|write| write.name().timestamp);
        self.time = timestamps.fold(self.time, Timestamp::max);
        self.note_merge(&page, now);
        for part in &page.parts {
            self.range_states.merge(&part.range_state);
            if asking.is_scheduled {
                self.note_repaired_in_full(asking.whom, &part.range_state.slots);
            }
        }
        self.has_foreign_writers = true;
        self.comparisons.discard_own_digest();
        self.turns.note_all();
        RepairOutcome::Apply(page, self.release())
    }
}

/// Returns the slots that a peer has finished bootstrapping.
pub(super) fn joined_slots(peer: &Heard) -> Slots {
    let joined = peer
        .latest
        .report
        .range_states
        .iter()
        .filter(|it| it.joined);
    joined.fold(Slots::none(), |slots, it| slots.or(&it.slots))
}
