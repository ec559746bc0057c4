//! Resolves the stable parts of peers' vector clocks, which messages name only by an ID.
//!
//! The owners of a shard normally have the same stable part, so the ID is found at once. If two
//! owners moved an entry into it at different moments, each can derive the other's part from its
//! own clock. Only a replica that lacks entries, at a bootstrap or a merge, fetches the part from
//! the peer, page by page.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use super::{RepairOutcome, Replica};
use crate::core::Millis;
use crate::core::causality::clock::Clock;
use crate::core::causality::range_state::RangeState;
use crate::core::causality::vector_clock::{StableClock, StableId, VectorClock};
use crate::core::id::writer::Member;
use crate::core::replication::stability::PeerReports;
use crate::core::wire::{Heartbeat, RepairQuery, RepairRefusal, RepairResponse};

/// How long the cache keeps a vector clock's stable part (the entries of ended writers) that no
/// message refers to. A dropped part is fetched again if needed.
const UNUSED_MAX_MS: Millis = 10_000;

/// A cache of the recently used stable parts of vector clocks (the entries of ended writers),
/// including this replica's own.
#[derive(Debug, Default)]
pub(super) struct StableClocks {
    /// The stable parts by ID, each with the time of its last use.
    known: BTreeMap<StableId, (StableClock, Millis)>,
    fetch: Option<Fetch>,
}

/// The progress of fetching the stable part of a peer's vector clock: the entries of ended writers,
/// which messages name only by an ID.
#[derive(Debug)]
struct Fetch {
    from: Member,
    id: StableId,
    entries: Clock,
    /// True if the last request was answered. Otherwise the fetch is abandoned, so that another
    /// peer can be asked.
    may_continue: bool,
}

impl StableClocks {
    fn get(&self, id: StableId) -> Option<StableClock> {
        self.known.get(&id).map(|(stable, _)| stable.clone())
    }

    fn register(&mut self, stable: &StableClock, now: Millis) {
        self.known.insert(stable.id(), (stable.clone(), now));
    }

    pub(super) fn prune(&mut self, now: Millis) {
        self.known
            .retain(|_, (_, used_at)| now - *used_at < UNUSED_MAX_MS);
    }
}

impl Replica {
    /// Caches the stable parts of this replica's vector clocks. Its messages carry only their IDs,
    /// so peers may need to fetch the entries.
    pub(super) fn register_own_clocks(&mut self, now: Millis) {
        let persisted = self
            .persisted_report
            .iter()
            .flat_map(|report| &report.range_states);
        let held = self.range_states.iter().chain(self.handoff_copies.iter());
        for range_state in held.chain(persisted) {
            let stable = range_state.coverage.clock.stable();
            self.stable_clocks.register(stable, now);
        }
    }

    /// Fills in the stable part of a peer's vector clock, which arrives only as an ID, from the
    /// cache or from this replica's clocks. Returns false if the part has to be fetched.
    pub(super) fn resolve(&mut self, clock: &mut VectorClock, now: Millis) -> bool {
        if clock.stable().is_resolved() {
            return true;
        }
        let derive = |own: &RangeState| own.coverage.clock.derive_stable_of(clock);
        let known = self.stable_clocks.get(clock.stable().id());
        let found = known.or_else(|| self.held_states().find_map(derive));
        if let Some(stable) = &found {
            self.stable_clocks.register(stable, now);
        }
        clock.resolve(|_| found)
    }

    /// Fills in the stable parts, which arrive only as IDs, of a heartbeat's vector clocks for this
    /// replica's slots. Returns true if all of these parts were found.
    pub(super) fn resolve_heartbeat(
        &mut self,
        heartbeat: &mut Arc<Heartbeat>,
        now: Millis,
    ) -> bool {
        let mut is_resolved = true;
        for at in 0..heartbeat.report.range_states.len() {
            if self.needs_resolving(&heartbeat.report.range_states[at]) {
                let report = Arc::make_mut(&mut Arc::make_mut(heartbeat).report);
                is_resolved &= self.resolve(&mut report.range_states[at].coverage.clock, now);
            }
        }
        is_resolved
    }

    fn needs_resolving(&self, theirs: &RangeState) -> bool {
        let is_resolved = theirs.coverage.clock.stable().is_resolved();
        !is_resolved
            && self
                .held_states()
                .any(|own| own.slots.intersects(&theirs.slots))
    }

    /// Returns a range state from the peer's last heartbeat whose vector clock is incomplete here,
    /// because the entries of its stable part have to be fetched.
    pub(super) fn unknown_clock<'a>(&self, peer: &'a PeerReports) -> Option<&'a RangeState> {
        peer.latest.report.range_states.iter().find(|theirs| {
            let id = theirs.coverage.clock.stable().id();
            self.needs_resolving(theirs) && !self.stable_clocks.known.contains_key(&id)
        })
    }

    /// Returns a peer's range states with the stable parts of their vector clocks filled in. Skips
    /// a state if this replica knows only the ID of that part.
    pub(super) fn resolved<'a>(
        &'a self,
        theirs: &'a [RangeState],
    ) -> impl Iterator<Item = Cow<'a, RangeState>> {
        theirs.iter().filter_map(|theirs| {
            if theirs.coverage.clock.stable().is_resolved() {
                return Some(Cow::Borrowed(theirs));
            }
            let mut theirs = theirs.clone();
            let clock = &mut theirs.coverage.clock;
            let is_resolved = clock.resolve(|id| self.stable_clocks.get(id));
            is_resolved.then_some(Cow::Owned(theirs))
        })
    }

    pub(super) fn begin_clock_fetch(&mut self, from: Member, id: StableId) {
        self.stable_clocks.fetch = Some(Fetch {
            from,
            id,
            entries: Clock::default(),
            may_continue: true,
        });
    }

    /// Returns the request for the next page of entries, if the stable part of a peer's vector
    /// clock is being fetched.
    pub(super) fn next_clock_query(&mut self) -> Option<(Member, RepairQuery)> {
        let fetch = self.stable_clocks.fetch.take();
        let fetch = fetch.filter(|fetch| fetch.may_continue)?;
        let fetch = self.stable_clocks.fetch.insert(fetch);
        fetch.may_continue = false;
        let (id, skip) = (fetch.id, fetch.entries.len());
        Some((fetch.from, RepairQuery::StableClock { id, skip }))
    }

    /// Responds with one page of entries from the stable vector clock part `id`, skipping the first
    /// `skip` entries.
    pub(super) fn clock_page(&mut self, id: StableId, skip: usize, now: Millis) -> RepairResponse {
        let Some(stable) = self.stable_clocks.get(id) else {
            return RepairResponse::Refused(RepairRefusal::UnknownClock);
        };
        self.stable_clocks.register(&stable, now);
        let entries = stable.entries().iter().skip(skip);
        RepairResponse::Clock(entries.take(self.config.clock_page_entries).collect())
    }

    pub(super) fn receive_clock_page(&mut self, page: &Clock, now: Millis) -> RepairOutcome {
        let Some(mut fetch) = self.stable_clocks.fetch.take() else {
            return RepairOutcome::Discarded;
        };
        let before = fetch.entries.len();
        fetch.entries.merge(page);
        if fetch.entries.len() < fetch.id.len && fetch.entries.len() > before {
            fetch.may_continue = true;
            self.stable_clocks.fetch = Some(fetch);
            return RepairOutcome::ClockFetch;
        }
        let stable = StableClock::new(fetch.entries);
        if stable.id() != fetch.id {
            return RepairOutcome::Discarded;
        }
        self.stable_clocks.register(&stable, now);
        RepairOutcome::ClockFetch
    }
}
