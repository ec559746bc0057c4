//! Tracks the repair requests in flight, and decides which peer to ask next (protocol §4).
//!
//! A *round* starts when no request is in flight, and fixes one peer and the slots to repair. Its
//! requests name disjoint slots, so their pages are independent of each other. Slots that fall
//! behind again during a round wait for the next one. That next round starts with a single request.
//! Its page gives all its slots the same vector clock, so that their range states can be merged
//! into one.
//!
//! Invariant: no two requests in flight name the same slot.
//!
//! The nearest peer is asked first. Once that peer has completed a round or failed, the other peers
//! that have missing data take priority.

use std::collections::BTreeMap;

use super::open_page::OpenPage;
use super::window::{DISTANT_MS, PageSample, Window};
use crate::core::Millis;
use crate::core::id::writer::Member;
use crate::core::membership::cluster::NodeIdentity;
use crate::core::sharding::slots::SlotSet;
use crate::core::store::FragmentQuery;

/// After a peer has completed a round of repair requests or has failed, the other peers are
/// preferred for this long. The preference expires, so that a long repair can return to a near peer
/// after one failure.
const TURN_MS: Millis = 5_000;

/// The reason for a repair.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RepairReason {
    Bootstrap,
    /// The peer has writes or clock entries that this replica lacks.
    CatchUp,
    /// The replica must compare all its data with the peer, because old data has returned or their
    /// digests differ.
    Compare,
}

/// A repair that is due: the peer to ask, the reason, and the slots.
#[derive(Debug, Clone)]
pub(crate) struct DueRepair {
    pub(crate) peer: Member,
    pub(crate) purpose: RepairReason,
    pub(crate) slots: SlotSet,
}

/// A repair request that is in flight.
#[derive(Debug)]
pub(crate) struct RepairInFlight {
    /// The peer, in the generation that it had when the request was sent.
    pub(crate) peer: NodeIdentity,
    pub(crate) purpose: RepairReason,
    pub(crate) number: u64,
    /// The requested slots; empty in a request for vector clock entries.
    slots: SlotSet,
    sent_at: Millis,
    window: Option<Window>,
    /// The page that the peer has answered with, while the page's large keys are being fetched in
    /// fragments.
    pub(crate) open_page: Option<Box<OpenPage>>,
}

impl RepairInFlight {
    /// Returns the page size to ask for; `None` leaves the size to the peer.
    pub(crate) fn page_bytes(&self) -> Option<usize> {
        match self.open_page {
            Some(_) => self.window.map(Window::fragment_bytes),
            None => self.window.map(Window::page_bytes),
        }
    }
}

/// A round of repair: the requests to one peer for one set of slots.
#[derive(Debug)]
struct RepairRound {
    /// The round's peer and reason, and the slots that are neither repaired nor requested yet.
    rest: DueRepair,
    /// The limits on the number and size of parallel requests; `None` for a near peer, which gets
    /// one request at a time.
    window: Option<Window>,
}

impl RepairRound {
    fn serves(&self, source: &DueRepair) -> bool {
        (self.rest.peer, self.rest.purpose) == (source.peer, source.purpose)
    }
}

/// Tracks a replica's repair requests in flight, and chooses the peer for the next one.
#[derive(Debug)]
pub(crate) struct RepairRequests {
    in_flight: Vec<RepairInFlight>,
    /// The current series of requests to one peer. While this is `None`, no new request is sent
    /// until those in flight have ended.
    round: Option<RepairRound>,
    /// The number of the latest request. It also rotates the choice among equally near peers.
    number: u64,
    /// When each peer last completed a round of requests, or failed. Peers that are not listed are
    /// asked first.
    had_turn: BTreeMap<Member, Millis>,
}

impl RepairRequests {
    pub(crate) fn numbered_after(number: u64) -> Self {
        Self {
            in_flight: Vec::new(),
            round: None,
            number,
            had_turn: BTreeMap::new(),
        }
    }

    /// Returns the requests in flight, oldest first.
    pub(super) fn in_flight(&self) -> &[RepairInFlight] {
        &self.in_flight
    }

    pub(super) fn is_idle(&self) -> bool {
        self.in_flight.is_empty()
    }

    pub(crate) fn oldest_sent_at(&self) -> Option<Millis> {
        self.in_flight.first().map(|request| request.sent_at)
    }

    /// Returns how many more requests may be sent now.
    pub(crate) fn room(&self) -> usize {
        let round = self.round.as_ref().filter(|it| !it.rest.slots.is_empty());
        let window = round.and_then(|round| round.window);
        let limit = window.map_or(1, |window| window.requests);
        limit.saturating_sub(self.in_flight.len())
    }

    /// Chooses the peer to repair from. Prefers the peers that have not been asked lately, and then
    /// the nearest. Each source comes with the round trip of its link.
    pub(super) fn choose(&self, mut sources: Vec<(DueRepair, u64)>) -> Option<DueRepair> {
        let rank = |(source, round_trip_ms): &(DueRepair, u64)| {
            let has_had_turn = self.had_turn.contains_key(&source.peer);
            (has_had_turn, self.distance(source, *round_trip_ms))
        };
        let best = sources.iter().map(rank).min()?;
        sources.retain(|source| rank(source) == best);
        let at = usize::try_from(self.number % sources.len() as u64).ok()?;
        Some(sources.swap_remove(at).0)
    }

    /// Returns the distance by which `source` is ranked; lower is better. All near peers get zero.
    /// The distant peer that is being asked counts at half its round trip, so that the repair keeps
    /// its warm connections unless another peer is twice as near.
    fn distance(&self, source: &DueRepair, round_trip_ms: u64) -> u64 {
        let round = self.round.as_ref().filter(|round| round.serves(source));
        match round.and_then(|round| round.window) {
            Some(window) => window.round_trip_ms / 2,
            None if round_trip_ms < DISTANT_MS => 0,
            None => round_trip_ms,
        }
    }

    /// Records that no repair is due, so the next one starts afresh with the nearest peer.
    pub(super) fn reset_turns(&mut self) {
        self.round = None;
        self.had_turn.clear();
    }

    /// Returns the slots for the next request to `source`, and marks them as requested. Returns
    /// `None` if the requests in flight must end first. If `is_wide`, a new round with a distant
    /// peer begins with several parallel requests.
    pub(crate) fn claim(
        &mut self,
        source: &DueRepair,
        round_trip_ms: u64,
        is_wide: bool,
    ) -> Option<SlotSet> {
        if self.is_idle() {
            let unfinished = self.round.take().filter(|round| round.serves(source));
            let initial = Window::initial(round_trip_ms, is_wide);
            let window = unfinished.and_then(|round| round.window).or(initial);
            let rest = source.clone();
            self.round = Some(RepairRound { rest, window });
        }
        let shares = self.room();
        let round = self.round.as_mut().filter(|round| round.serves(source))?;
        let open = round.rest.slots.intersection(&source.slots);
        let share = first_share(&open, shares);
        round.rest.slots = open.difference(&share);
        (!share.is_empty()).then_some(share)
    }

    /// Records a request as sent. `slots` must come from [`Self::claim`], or be empty in a request
    /// for vector clock entries.
    pub(super) fn send(
        &mut self,
        peer: NodeIdentity,
        purpose: RepairReason,
        slots: SlotSet,
        now: Millis,
    ) -> &RepairInFlight {
        debug_assert!(!self.in_flight.iter().any(|it| it.slots.intersects(&slots)));
        if slots.is_empty() {
            self.round = None;
        }
        if self.had_turn.contains_key(&peer.member) {
            // Peers that were asked lately rank last, so all suitable peers have been asked. Start
            // the rotation again.
            self.had_turn.clear();
        }
        self.number += 1;
        self.in_flight.push(RepairInFlight {
            peer,
            purpose,
            number: self.number,
            slots,
            sent_at: now,
            window: self.round.as_ref().and_then(|round| round.window),
            open_page: None,
        });
        &self.in_flight[self.in_flight.len() - 1]
    }

    pub(crate) fn numbers(&self) -> Vec<u64> {
        self.in_flight.iter().map(|it| it.number).collect()
    }

    /// Returns a request that must fetch the next fragment of a large key, and the query for that
    /// fragment.
    pub(super) fn next_fragment(&mut self) -> Option<(&RepairInFlight, FragmentQuery)> {
        self.in_flight.iter_mut().find_map(|request| {
            let query = request.open_page.as_mut()?.next_query()?;
            Some((&*request, query))
        })
    }

    /// Removes and returns the page of the request `number`, once all fragments of its large keys
    /// have arrived.
    pub(crate) fn take_complete_page(&mut self, number: u64) -> Option<(Member, Box<OpenPage>)> {
        let request = self.in_flight.iter_mut().find(|it| it.number == number)?;
        Some((
            request.peer.member,
            request.open_page.take_if(|it| it.is_complete())?,
        ))
    }

    /// Puts back a request that [`Self::take`] has removed, because fragments of its page are still
    /// missing.
    pub(super) fn keep(&mut self, request: RepairInFlight) {
        let at = self
            .in_flight
            .partition_point(|it| it.number < request.number);
        self.in_flight.insert(at, request);
    }

    /// Removes and returns the request with this number, if it is in flight.
    pub(crate) fn take(&mut self, number: u64) -> Option<RepairInFlight> {
        let at = self.in_flight.iter().position(|it| it.number == number)?;
        Some(self.in_flight.remove(at))
    }

    /// Records the page that answers `request`. The requested slots that are not in `repaired` will
    /// be requested again in the same round.
    pub(crate) fn record_page(
        &mut self,
        request: &RepairInFlight,
        repaired: &SlotSet,
        round_trip_ms: u64,
        now: Millis,
    ) {
        self.had_turn.retain(|_, at| now - *at < TURN_MS);
        let Some(round) = &mut self.round else {
            return;
        };
        let rest = request.slots.difference(repaired);
        if let (Some(window), Some(before)) = (&mut round.window, request.window) {
            window.adapt(PageSample {
                window: before,
                elapsed_ms: now - request.sent_at,
                is_cut_short: !rest.is_empty(),
                round_trip_ms,
            });
        }
        round.rest.slots = round.rest.slots.union(&rest);
        if round.rest.slots.is_empty() && self.is_idle() {
            self.end_turn(request.peer.member, now);
        }
    }

    /// Ends the round of requests to `peer`, and prefers the other peers for the next round.
    pub(super) fn end_turn(&mut self, peer: Member, now: Millis) {
        self.round = None;
        self.had_turn.insert(peer, now);
    }

    /// Abandons the requests for which `is_obsolete` holds. Their responses are discarded.
    pub(crate) fn cancel(&mut self, is_obsolete: impl Fn(&RepairInFlight) -> bool) {
        if self.in_flight.iter().any(&is_obsolete) {
            self.in_flight.retain(|request| !is_obsolete(request));
            self.round = None;
        }
    }
}

/// Returns the first of `shares` equally large parts of `slots`.
fn first_share(slots: &SlotSet, shares: usize) -> SlotSet {
    if shares <= 1 {
        return slots.clone();
    }
    let count = slots.len().div_ceil(shares);
    slots.iter().take(count).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::testing::{member, replica};

    fn source(n: u16) -> DueRepair {
        DueRepair {
            peer: member(n),
            purpose: RepairReason::Bootstrap,
            slots: SlotSet::all(),
        }
    }

    #[test]
    fn the_requests_to_a_distant_peer_share_its_slots_between_them() {
        let mut requests = RepairRequests::numbered_after(0);
        let peer = replica(2, &[]).identity();
        let mut requested = SlotSet::empty();
        while requests.room() > 0 {
            let slots = requests.claim(&source(2), DISTANT_MS, true).unwrap();
            assert!(!slots.intersects(&requested));
            requested = requested.union(&slots);
            requests.send(peer, RepairReason::Bootstrap, slots, 0);
        }
        assert!(requests.in_flight().len() > 1);
        assert_eq!(requested, SlotSet::all());
    }

    #[test]
    fn the_nearest_peer_is_chosen_unless_it_has_had_its_turn() {
        let mut requests = RepairRequests::numbered_after(0);
        let chosen = |requests: &RepairRequests| {
            requests
                .choose(vec![(source(2), 80), (source(3), 20)])
                .unwrap()
                .peer
        };
        assert_eq!(chosen(&requests), member(3));
        requests.end_turn(member(3), 0);
        assert_eq!(chosen(&requests), member(2));
    }
}
