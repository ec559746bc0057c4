//! Decides whether a replica copies each of its new slots from a peer, waits for the data, or
//! starts the slot empty (protocol §11).
//!
//! Invariant: a slot starts empty only if no member can have its data.
//!
//! If a slot started empty while a peer had its data, the node would answer 404 for existing keys.
//! An unreachable peer may have such data too. Each slot that is not copied yet therefore falls
//! into one of three cases:
//!
//! - A reachable peer offers it. The replica copies it.
//! - A silent member may have it. The slot stays uncopied, in heartbeats and on disk, until that
//!   member reports or an operator forgets it. If the active map assigns the slot to this node, the
//!   node serves it *provisionally* after a wait, so that the last reachable replica still accepts
//!   writes.
//! - No member can have it. The slot starts empty.

use std::collections::{BTreeMap, BTreeSet};

use crate::core::Millis;
use crate::core::id::writer::{Generation, Member};
use crate::core::membership::liveness::Contact;
use crate::core::replica::delivery::held_slots::HeldSlots;
use crate::core::replica::peers::Peers;
use crate::core::replica::peers::stability::PeerReports;
use crate::core::sharding::slots::SlotSet;
use crate::core::wire::ServingStatus;

/// If the peer that supplies a slot's data falls silent, the node waits this long before serving
/// its own incomplete copy of the slot.
const SOURCE_PATIENCE_MS: Millis = 30_000;

/// The state of a replica's search for the data of its slots. It is not persisted.
#[derive(Debug, Default)]
pub(crate) struct Bootstrap {
    /// When the node started or its slots last changed.
    started_at: Millis,
    /// For each peer, the time of that peer's last heartbeat during this node's bootstrap, and the
    /// slots of which the peer then had a complete copy.
    offers: BTreeMap<Member, (Millis, SlotSet)>,
    /// The slots of which the replica has received a page, even if the sender's copy is incomplete.
    fetched: SlotSet,
    /// The slots that the node serves without a complete copy, because the node has given up
    /// waiting for the members that may have the slots' data.
    provisional: SlotSet,
    /// The members that keep the node from starting, because they have an incompatible protocol
    /// version or a different cluster secret.
    blockers: BTreeSet<Member>,
    /// The silent members that may have data for slots which this node still lacks and no reachable
    /// peer offers.
    awaited: BTreeSet<Member>,
    /// True once a peer's heartbeat has listed this node's current generation (run), or the node
    /// has given up looking for a peer. Until then the node must not write: peers that do not know
    /// of this run would not wait for its writes.
    is_acknowledged: bool,
    /// How long the node looks for a peer to copy from.
    search_ms: Millis,
    /// Replaces `search_ms` as the limit while the link to some member is still being established.
    pending_max_ms: Millis,
}

impl Bootstrap {
    pub(crate) fn new(search_ms: Millis, pending_max_ms: Millis, now: Millis) -> Self {
        Self {
            started_at: now,
            search_ms,
            pending_max_ms,
            ..Self::default()
        }
    }

    /// Begins a new search, because the node's slots are now `assigned`.
    pub(crate) fn restart(&mut self, assigned: &SlotSet, now: Millis) {
        self.started_at = now;
        self.fetched = self.fetched.intersection(assigned);
        self.provisional = self.provisional.intersection(assigned);
    }

    /// Records that the peers know this node's current generation, and therefore wait for this
    /// node's writes before they raise their watermarks.
    pub(crate) fn acknowledge(&mut self) {
        self.is_acknowledged = true;
    }

    pub(crate) fn record_page(&mut self, slots: &SlotSet) {
        self.fetched = self.fetched.union(slots);
    }

    /// Once the search for peers has timed out, decides about the slots that no peer offers. Each
    /// such slot starts empty, or is served incomplete if a silent member may have the slot's data.
    /// Call this only while no repair request is in flight.
    pub(crate) fn review(&mut self, peers: &Peers, slots: &mut HeldSlots, now: Millis) {
        self.blockers.clear();
        self.awaited.clear();
        if self.is_acknowledged && slots.assigned().iter().all(|it| it.bootstrapped) {
            self.offers.clear();
            return;
        }
        let missing = self.unoffered_slots(peers, slots, now);
        // Every slot is copied or offered by a peer. The node then only needs a peer to acknowledge
        // the node's generation, and any reachable peer will do so.
        if missing.is_empty() && peers.reachable(now).next().is_some() {
            return;
        }
        let is_mismatch = |peer: &Member| peers.link(*peer).contact.is_mismatch();
        self.blockers = peers.others().filter(is_mismatch).collect();
        let has_waited = now - self.started_at >= self.search_ms;
        let may_report = peers.others().any(|peer| self.may_report(peers, peer, now));
        if !has_waited || may_report || !self.blockers.is_empty() {
            return;
        }
        let withheld = self.await_silent_members(peers, &missing, now);
        slots.start_empty(&missing.difference(&withheld));
        self.is_acknowledged = true;
        let owned = withheld.intersection(&peers.owned_slots());
        self.serve_provisionally(owned, now);
    }

    /// Lets the node serve `slots` without a complete copy. Skips the slots that a peer has offered
    /// within the last `SOURCE_PATIENCE_MS`.
    fn serve_provisionally(&mut self, slots: SlotSet, now: Millis) {
        self.offers
            .retain(|_, (at, _)| now - *at < SOURCE_PATIENCE_MS);
        let overdue = (self.offers.values()).fold(slots, |rest, (_, offer)| rest.difference(offer));
        self.provisional = self.provisional.union(&overdue);
    }

    /// Records which slots `peer` can supply in full, according to its latest heartbeat.
    pub(crate) fn record_offer(
        &mut self,
        peers: &Peers,
        slots: &HeldSlots,
        peer: Member,
        now: Millis,
    ) {
        if slots.assigned().iter().any(|it| !it.bootstrapped)
            && let Some(reports) = peers.reports(peer)
        {
            self.offers
                .insert(peer, (now, reports.bootstrapped_slots()));
        }
    }

    /// Returns the uncopied slots that no reachable peer offers.
    fn unoffered_slots(&self, peers: &Peers, slots: &HeldSlots, now: Millis) -> SlotSet {
        let offers = peers
            .reachable(now)
            .map(|peer| self.offered_slots(slots, peer));
        offers.fold(slots.uncopied(), |rest, it| rest.difference(&it))
    }

    /// Returns the missing slots to fetch from `peer`: those of which the peer has a complete copy,
    /// and those that the peer serves from an incomplete copy. An incomplete copy is fetched only
    /// once.
    pub(super) fn offered_slots(&self, slots: &HeldSlots, peer: &PeerReports) -> SlotSet {
        let uncopied = slots.uncopied();
        if uncopied.is_empty() {
            return uncopied;
        }
        let latest = &peer.latest;
        let mut offered = peer.bootstrapped_slots();
        if latest.report.status == ServingStatus::Serving {
            let served = latest.cluster.active_map().slots_of(latest.from.member);
            let new = served.difference(&self.fetched);
            for state in &latest.report.range_states {
                offered = offered.union(&state.slots.intersection(&new));
            }
        }
        offered.intersection(&uncopied)
    }

    /// Records the silent members that may have any of the `missing` slots, and returns those
    /// slots.
    fn await_silent_members(&mut self, peers: &Peers, missing: &SlotSet, now: Millis) -> SlotSet {
        let cluster = peers.cluster();
        let mut withheld = SlotSet::empty();
        for member in cluster.members().chain(cluster.away_members()) {
            if member == peers.own() || peers.reachable_peer(member, now).is_some() {
                continue;
            }
            let slots = possible_slots(peers, member).intersection(missing);
            if !slots.is_empty() {
                self.awaited.insert(member);
                withheld = withheld.union(&slots);
            }
        }
        withheld
    }

    /// True if `peer` has sent no recent heartbeat, but the state of the link suggests that a
    /// heartbeat will come.
    fn may_report(&self, peers: &Peers, peer: Member, now: Millis) -> bool {
        let is_expected = match peers.link(peer).contact {
            Contact::Pending => now - self.started_at < self.pending_max_ms,
            Contact::Settling | Contact::Steady => true,
            Contact::Absent | Contact::Incompatible | Contact::OtherSecret | Contact::Left => false,
        };
        is_expected && peers.reachable_peer(peer, now).is_none()
    }

    /// True once the node may serve reads and writes. The node must have copied each slot that the
    /// active shard map assigns to it, or have given up waiting for the slot's data. A peer must
    /// also have confirmed the node's current generation (run), unless the node found no peer.
    pub(crate) fn is_complete(&self, peers: &Peers, slots: &HeldSlots) -> bool {
        let required = || peers.owned_slots().difference(&self.provisional);
        let mut uncopied = slots.assigned().iter().filter(|it| !it.bootstrapped);
        self.is_acknowledged && uncopied.all(|it| !it.slots.intersects(&required()))
    }

    pub(super) fn provisional(&self) -> &SlotSet {
        &self.provisional
    }

    pub(crate) fn blockers(&self) -> &BTreeSet<Member> {
        &self.blockers
    }

    pub(crate) fn awaited(&self) -> &BTreeSet<Member> {
        &self.awaited
    }
}

/// Returns the slots whose data a silent member may have.
fn possible_slots(peers: &Peers, member: Member) -> SlotSet {
    let owned = peers.cluster().active_map().slots_of(member);
    match peers.reports(member) {
        Some(peer) if peer.latest.report.status == ServingStatus::Starting => {
            peer.bootstrapped_slots()
        }
        Some(peer) => peer.bootstrapped_slots().union(&owned),
        // A member that no node has ever heard from is assumed to have none of this node's slots.
        // Otherwise a new cluster could not start without that member.
        None if peers.cluster().generation(member) == Generation::UNKNOWN => {
            owned.difference(&peers.owned_slots())
        }
        None => owned,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::replica::tests::bootstrapped;
    use crate::core::testing::{heartbeat, member, replica};

    #[test]
    fn the_slots_of_a_node_without_peers_start_empty_after_the_wait() {
        let mut replica = replica(1, &[]);
        let mut bootstrap = Bootstrap::new(10, 10, 0);
        for (now, is_complete) in [(9, false), (10, true)] {
            bootstrap.review(&replica.peers, &mut replica.slots, now);
            assert_eq!(
                bootstrap.is_complete(&replica.peers, &replica.slots),
                is_complete
            );
            assert_eq!(replica.slots.uncopied().is_empty(), is_complete);
        }
    }

    #[test]
    fn slots_that_a_silent_member_may_have_are_served_but_stay_uncopied() {
        let mut replica = replica(1, &[2]);
        let mut bootstrap = Bootstrap::new(10, 10, 0);
        bootstrap.review(&replica.peers, &mut replica.slots, 10);
        assert!(bootstrap.is_complete(&replica.peers, &replica.slots));
        assert_eq!(replica.slots.uncopied(), SlotSet::all());
        assert_eq!(*bootstrap.awaited(), [member(2)].into());
    }

    #[test]
    fn a_node_waits_for_a_source_that_has_only_recently_fallen_silent() {
        let mut replica = replica(1, &[2]);
        let mut bootstrap = Bootstrap::new(10, 10, 0);
        (replica.peers).record_heartbeat(heartbeat(&bootstrapped(2, &[1]), 0), true, 0);
        bootstrap.record_offer(&replica.peers, &replica.slots, member(2), 0);
        for now in [SOURCE_PATIENCE_MS - 1, SOURCE_PATIENCE_MS] {
            bootstrap.review(&replica.peers, &mut replica.slots, now);
            assert_eq!(
                bootstrap.is_complete(&replica.peers, &replica.slots),
                now == SOURCE_PATIENCE_MS
            );
        }
    }
}
