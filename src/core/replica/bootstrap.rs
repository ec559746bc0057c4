//! Decides what becomes of the slots that a replica has not copied yet (protocol §11).
//!
//! Slots that start empty beside a peer with data would answer 404 for existing keys, and silence
//! does not show that a peer has no data. An uncopied slot is therefore in one of three cases:
//!
//! - A reachable peer offers it. The replica copies it.
//! - A silent member may have it. The slot stays uncopied, in heartbeats and on disk, until that
//!   member reports or an operator forgets it. If the active map assigns the slot to this node, the
//!   node serves it *provisionally* after a wait, because the last replica must take writes.
//! - No member can have it. The slot starts empty.

use std::collections::{BTreeMap, BTreeSet};

use super::Replica;
use super::repair::bootstrapped_slots;
use crate::core::Millis;
use crate::core::id::writer::{Generation, Member};
use crate::core::membership::liveness::Contact;
use crate::core::replica::stability::PeerReports;
use crate::core::sharding::slots::SlotSet;
use crate::core::wire::ServingStatus;

/// How long a node waits for a source that has fallen silent, before it serves an incomplete copy.
pub(super) const SOURCE_PATIENCE_MS: Millis = 30_000;

/// The state of a replica's search for the data of its slots. It is not persisted.
#[derive(Debug, Default)]
pub(super) struct Bootstrap {
    /// When the node started or its slots last changed.
    started_at: Millis,
    /// The time of each peer's last heartbeat during the copy, and the slots that it had completely.
    offers: BTreeMap<Member, (Millis, SlotSet)>,
    /// The slots of which the replica has received a page, even if the sender's copy is incomplete.
    fetched: SlotSet,
    /// The slots that the node serves even if they are uncopied.
    pub(super) provisional: SlotSet,
    /// The members with another protocol version or secret that keep the node from starting.
    blockers: BTreeSet<Member>,
    /// The silent members that may have uncopied slots which no peer offers.
    pub(super) awaited: BTreeSet<Member>,
}

impl Bootstrap {
    /// Begins a new search, because the node's slots are now `assigned`.
    pub(super) fn restart(&mut self, assigned: &SlotSet, now: Millis) {
        self.started_at = now;
        self.fetched = self.fetched.intersection(assigned);
        self.provisional = self.provisional.intersection(assigned);
    }

    /// Makes `slots` provisional, except those whose source has only recently fallen silent.
    fn serve_provisionally(&mut self, slots: SlotSet, now: Millis) {
        self.offers
            .retain(|_, (at, _)| now - *at < SOURCE_PATIENCE_MS);
        let overdue = (self.offers.values()).fold(slots, |rest, (_, offer)| rest.difference(offer));
        self.provisional = self.provisional.union(&overdue);
    }

    pub(super) fn record_page(&mut self, slots: &SlotSet) {
        self.fetched = self.fetched.union(slots);
    }
}

impl Replica {
    /// Lets the uncopied slots that no peer offers start empty or provisionally, once that is due.
    /// Call it only while no repair request is in flight.
    pub(super) fn review_bootstrap(&mut self, now: Millis) {
        self.bootstrap.blockers.clear();
        self.bootstrap.awaited.clear();
        if self.is_acknowledged && self.range_states.iter().all(|it| it.bootstrapped) {
            self.bootstrap.offers.clear();
            return;
        }
        let missing = self.unoffered_slots(now);
        // A node that has its data or a source needs only an acknowledgement, which any reachable
        // peer will give.
        if missing.is_empty() && self.reachable(now).next().is_some() {
            return;
        }
        let is_mismatch = |peer: &Member| self.link(*peer).contact.is_mismatch();
        self.bootstrap.blockers = self.other_members().filter(is_mismatch).collect();
        let has_waited = now - self.bootstrap.started_at >= self.config.bootstrap_ms;
        let may_report = self.other_members().any(|peer| self.may_report(peer, now));
        if !has_waited || may_report || !self.bootstrap.blockers.is_empty() {
            return;
        }
        let withheld = self.await_silent_members(&missing, now);
        self.range_states
            .mark_bootstrapped(&missing.difference(&withheld));
        self.is_acknowledged = true;
        let owned = withheld.intersection(&self.owned_slots());
        self.bootstrap.serve_provisionally(owned, now);
    }

    /// Notes which slots the latest heartbeat of `peer` offers.
    pub(super) fn record_offer(&mut self, peer: Member, now: Millis) {
        if self.range_states.iter().any(|it| !it.bootstrapped)
            && let Some(reports) = self.stability.peer(peer, &self.cluster)
        {
            self.bootstrap
                .offers
                .insert(peer, (now, bootstrapped_slots(reports)));
        }
    }

    /// Returns the uncopied slots that no reachable peer offers.
    fn unoffered_slots(&self, now: Millis) -> SlotSet {
        let offers = self.reachable(now).map(|peer| self.offered_slots(peer));
        offers.fold(self.unbootstrapped_slots(), |rest, it| rest.difference(&it))
    }

    /// Returns the uncopied slots to fetch from `peer`: those of which it has a complete copy and,
    /// once, those that it serves provisionally.
    pub(super) fn offered_slots(&self, peer: &PeerReports) -> SlotSet {
        let uncopied = self.unbootstrapped_slots();
        if uncopied.is_empty() {
            return uncopied;
        }
        let latest = &peer.latest;
        let mut offered = bootstrapped_slots(peer);
        if latest.report.status == ServingStatus::Serving {
            let served = latest.cluster.active_map().slots_of(latest.from.member);
            let new = served.difference(&self.bootstrap.fetched);
            for state in &latest.report.range_states {
                offered = offered.union(&state.slots.intersection(&new));
            }
        }
        offered.intersection(&uncopied)
    }

    /// Records the silent members that may have any of the `missing` slots, and returns those slots.
    fn await_silent_members(&mut self, missing: &SlotSet, now: Millis) -> SlotSet {
        let cluster = self.cluster.clone();
        let mut withheld = SlotSet::empty();
        for member in cluster.members().chain(cluster.away_members()) {
            if member == self.own || self.reachable_peer(member, now).is_some() {
                continue;
            }
            let slots = self.possible_slots(member).intersection(missing);
            if !slots.is_empty() {
                self.bootstrap.awaited.insert(member);
                withheld = withheld.union(&slots);
            }
        }
        withheld
    }

    /// Returns the slots whose data a silent member may have.
    fn possible_slots(&self, member: Member) -> SlotSet {
        let owned = self.cluster.active_map().slots_of(member);
        match self.stability.peer(member, &self.cluster) {
            Some(peer) if peer.latest.report.status == ServingStatus::Starting => {
                bootstrapped_slots(peer)
            }
            Some(peer) => bootstrapped_slots(peer).union(&owned),
            // A new cluster must be able to start without a member that no node has ever heard.
            None if self.cluster.generation(member) == Generation::UNKNOWN => {
                owned.difference(&self.owned_slots())
            }
            None => owned,
        }
    }

    /// True if `peer` has sent no recent heartbeat, but its link suggests that one will come.
    fn may_report(&self, peer: Member, now: Millis) -> bool {
        let is_expected = match self.link(peer).contact {
            Contact::Pending => now - self.bootstrap.started_at < self.config.pending_max_ms,
            Contact::Settling | Contact::Steady => true,
            Contact::Absent | Contact::Incompatible | Contact::OtherSecret | Contact::Left => false,
        };
        is_expected && self.reachable_peer(peer, now).is_none()
    }

    /// True once the node may serve reads and writes. Each slot that the active shard map assigns
    /// to it must be copied or provisional. A peer must also have confirmed the node's current
    /// generation (run), unless the node found no peer.
    pub fn is_bootstrapped(&self) -> bool {
        let required = || self.owned_slots().difference(&self.bootstrap.provisional);
        let mut uncopied = self.range_states.iter().filter(|it| !it.bootstrapped);
        self.is_acknowledged && uncopied.all(|it| !it.slots.intersects(&required()))
    }

    /// True once the node has copied all slots that the active shard map assigns to it.
    pub fn has_complete_copy(&self) -> bool {
        !self.unbootstrapped_slots().intersects(&self.owned_slots())
    }

    /// Returns the slots of the active and the pending map that the node has not copied yet.
    pub fn unbootstrapped_slots(&self) -> SlotSet {
        self.range_states.slots_where(|it| !it.bootstrapped)
    }

    /// Returns the members that keep this replica from starting. They may have its data, but share
    /// no protocol version or no secret with it, and no other peer can supply the data.
    pub fn bootstrap_blockers(&self) -> &BTreeSet<Member> {
        &self.bootstrap.blockers
    }
}
