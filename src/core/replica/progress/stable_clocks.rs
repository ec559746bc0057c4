//! Finds the stable part of a peer's vector clock. The stable part holds the entries of writers
//! that have ended. Messages carry only its ID.
//!
//! The owners of a shard normally have the same stable part, so a replica can usually resolve the
//! ID from its own clock. Two owners may move an entry into their stable parts at different
//! moments. Each can then derive the other's part from its own clock. A replica fetches the part
//! from the peer, page by page, only if it lacks some entries. That happens at a bootstrap or a
//! merge.
//!
//! Invariant: the entries of each cached part hash to its ID.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use crate::core::Millis;
use crate::core::clock::Clock;
use crate::core::clock::range_state::RangeState;
use crate::core::clock::vector_clock::{StableClock, StableId, VectorClock};
use crate::core::id::writer::Member;
use crate::core::replica::delivery::held_slots::HeldSlots;
use crate::core::replica::peers::stability::PeerReports;
use crate::core::wire::{Heartbeat, RepairQuery, RepairRefusal, RepairResponse};

/// The cache drops the stable part of a vector clock after this long without use. The replica
/// fetches those entries again if they are needed later.
const UNUSED_MAX_MS: Millis = 10_000;

/// A cache of the stable parts of this replica's and its peers' vector clocks. A stable part holds
/// the entries of writers that have ended.
#[derive(Debug)]
pub(crate) struct StableClocks {
    /// The stable parts by ID, each with the time of its last use.
    known: BTreeMap<StableId, (StableClock, Millis)>,
    fetch: Option<Fetch>,
    /// The maximum number of entries in one response.
    page_entries: usize,
}

/// The progress of fetching the stable part of a peer's vector clock, one page at a time.
#[derive(Debug)]
struct Fetch {
    from: Member,
    id: StableId,
    entries: Clock,
    /// False while the peer has not answered the last request. If this flag is still false when the
    /// next request is due, this replica abandons the fetch and can ask another peer.
    may_continue: bool,
}

/// The result of receiving one page of a peer's vector clock entries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ClockPageOutcome {
    /// The page was accepted. The fetch is either complete or ready for its next request.
    Accepted,
    /// No fetch was in progress, or the fetched entries do not hash to the requested ID. The fetch
    /// has ended.
    Discarded,
}

impl StableClocks {
    pub(crate) fn new(page_entries: usize) -> Self {
        Self {
            known: BTreeMap::new(),
            fetch: None,
            page_entries,
        }
    }

    fn get(&self, id: StableId) -> Option<StableClock> {
        self.known.get(&id).map(|(stable, _)| stable.clone())
    }

    fn register(&mut self, stable: &StableClock, now: Millis) {
        self.known.insert(stable.id(), (stable.clone(), now));
    }

    /// Drops the cached clock entries that had been unused for `UNUSED_MAX_MS` at the time `as_of`.
    pub(crate) fn prune(&mut self, as_of: Millis) {
        (self.known).retain(|_, (_, used_at)| as_of < *used_at + UNUSED_MAX_MS);
    }

    /// True if a fetch of a peer's clock entries is in progress and its next request can be sent.
    pub(crate) fn is_fetching(&self) -> bool {
        self.fetch.as_ref().is_some_and(|fetch| fetch.may_continue)
    }

    /// Caches the stable parts of this replica's vector clocks, so that peers can fetch them. A
    /// stable part has the entries of writers that have ended, and messages carry only its ID.
    pub(crate) fn register_own<'a>(
        &mut self,
        own: impl Iterator<Item = &'a RangeState>,
        now: Millis,
    ) {
        for range_state in own {
            let stable = range_state.coverage.clock.stable();
            self.register(stable, now);
        }
    }

    /// Fills in the old entries (the stable part) of a peer's `clock`, which messages name only by
    /// an ID. Takes the entries from the cache, or derives them from this replica's clocks. Returns
    /// false if this replica must fetch them from the peer.
    pub(crate) fn resolve(
        &mut self,
        slots: &HeldSlots,
        clock: &mut VectorClock,
        now: Millis,
    ) -> bool {
        if clock.stable().is_resolved() {
            return true;
        }
        let derive = |own: &RangeState| own.coverage.clock.derive_stable_of(clock);
        let known = self.get(clock.stable().id());
        let found = known.or_else(|| slots.iter().find_map(derive));
        if let Some(stable) = &found {
            self.register(stable, now);
        }
        clock.resolve(|_| found)
    }

    /// Fills in the stable part of each vector clock in a heartbeat, because a heartbeat carries
    /// only the ID of a stable part. Skips clocks for slots that this replica does not hold.
    /// Returns true if every stable part that is needed was found.
    pub(crate) fn resolve_heartbeat(
        &mut self,
        slots: &HeldSlots,
        heartbeat: &mut Arc<Heartbeat>,
        now: Millis,
    ) -> bool {
        let mut is_resolved = true;
        for at in 0..heartbeat.report.range_states.len() {
            if needs_resolving(slots, &heartbeat.report.range_states[at]) {
                let report = Arc::make_mut(&mut Arc::make_mut(heartbeat).report);
                is_resolved &=
                    self.resolve(slots, &mut report.range_states[at].coverage.clock, now);
            }
        }
        is_resolved
    }

    /// Finds a vector clock in the peer's last heartbeat whose stable part this replica must still
    /// fetch. Returns the range state that contains that clock.
    pub(crate) fn unknown_clock<'a>(
        &self,
        slots: &HeldSlots,
        peer: &'a PeerReports,
    ) -> Option<&'a RangeState> {
        peer.latest.report.range_states.iter().find(|theirs| {
            let id = theirs.coverage.clock.stable().id();
            needs_resolving(slots, theirs) && !self.known.contains_key(&id)
        })
    }

    /// Returns a peer's range states, with the stable part of each vector clock filled in. Skips a
    /// range state if its stable part is missing and not in the cache.
    pub(crate) fn resolved<'a>(
        &'a self,
        theirs: &'a [RangeState],
    ) -> impl Iterator<Item = Cow<'a, RangeState>> {
        theirs.iter().filter_map(|theirs| {
            if theirs.coverage.clock.stable().is_resolved() {
                return Some(Cow::Borrowed(theirs));
            }
            let mut theirs = theirs.clone();
            let clock = &mut theirs.coverage.clock;
            let is_resolved = clock.resolve(|id| self.get(id));
            is_resolved.then_some(Cow::Owned(theirs))
        })
    }

    pub(crate) fn begin_fetch(&mut self, from: Member, id: StableId) {
        self.fetch = Some(Fetch {
            from,
            id,
            entries: Clock::default(),
            may_continue: true,
        });
    }

    /// Continues to fetch the stable part of a peer's vector clock. Returns the peer and the
    /// request for the next page. Returns `None` if no fetch is in progress or the last request got
    /// no answer.
    pub(crate) fn next_query(&mut self) -> Option<(Member, RepairQuery)> {
        let fetch = self.fetch.take();
        let fetch = fetch.filter(|fetch| fetch.may_continue)?;
        let fetch = self.fetch.insert(fetch);
        fetch.may_continue = false;
        let id = fetch.id;
        let skip = fetch.entries.len();
        Some((fetch.from, RepairQuery::StableClock { id, skip }))
    }

    /// Returns one page of entries from the stable part with this `id`, for a peer that is fetching
    /// that stable part. The page starts after the first `skip` entries.
    pub(crate) fn page(&mut self, id: StableId, skip: usize, now: Millis) -> RepairResponse {
        let Some(stable) = self.get(id) else {
            return RepairResponse::Refused(RepairRefusal::UnknownClock);
        };
        self.register(&stable, now);
        let entries = stable.entries().iter().skip(skip);
        RepairResponse::Clock(entries.take(self.page_entries).collect())
    }

    pub(crate) fn receive_page(&mut self, page: &Clock, now: Millis) -> ClockPageOutcome {
        let Some(mut fetch) = self.fetch.take() else {
            return ClockPageOutcome::Discarded;
        };
        let before = fetch.entries.len();
        fetch.entries.merge(page);
        if fetch.entries.len() < fetch.id.len && fetch.entries.len() > before {
            fetch.may_continue = true;
            self.fetch = Some(fetch);
            return ClockPageOutcome::Accepted;
        }
        let stable = StableClock::new(fetch.entries);
        if stable.id() != fetch.id {
            return ClockPageOutcome::Discarded;
        }
        self.register(&stable, now);
        ClockPageOutcome::Accepted
    }
}

/// True if `theirs` overlaps this replica's slots, and its vector clock still lacks the old entries
/// that messages name only by an ID.
pub(crate) fn needs_resolving(slots: &HeldSlots, theirs: &RangeState) -> bool {
    let is_resolved = theirs.coverage.clock.stable().is_resolved();
    !is_resolved && slots.iter().any(|own| own.slots.intersects(&theirs.slots))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::testing::{member, write_id};

    fn stable_part(ms: u64) -> StableClock {
        let ids = (1..=3).map(|n| write_id(n, ms));
        StableClock::new(ids.map(|id| (id.writer, id.timestamp)).collect())
    }

    /// Fetches the part `wanted` from a peer that sends the entries of `sent`, two on each page.
    fn fetch(wanted: StableId, sent: &StableClock) -> (StableClocks, Vec<ClockPageOutcome>) {
        let mut peer = StableClocks::new(2);
        peer.register(sent, 0);
        let mut cache = StableClocks::new(2);
        cache.begin_fetch(member(2), wanted);
        let mut outcomes = Vec::new();
        while let Some((_, RepairQuery::StableClock { skip, .. })) = cache.next_query() {
            let RepairResponse::Clock(page) = peer.page(sent.id(), skip, 0) else {
                panic!("the peer has the part");
            };
            outcomes.push(cache.receive_page(&page, 0));
        }
        (cache, outcomes)
    }

    #[test]
    fn a_part_is_fetched_page_by_page_and_dropped_when_it_is_unused() {
        let part = stable_part(5);
        let (mut cache, outcomes) = fetch(part.id(), &part);
        assert_eq!(outcomes, [ClockPageOutcome::Accepted; 2]);
        cache.prune(UNUSED_MAX_MS - 1);
        assert_eq!(cache.get(part.id()).unwrap().entries(), part.entries());
        cache.prune(UNUSED_MAX_MS);
        assert!(cache.get(part.id()).is_none());
    }

    #[test]
    fn entries_that_do_not_match_the_id_are_not_cached() {
        let (cache, outcomes) = fetch(stable_part(5).id(), &stable_part(6));
        assert_eq!(outcomes.last(), Some(&ClockPageOutcome::Discarded));
        assert!(cache.known.is_empty() && !cache.is_fetching());
    }
}
