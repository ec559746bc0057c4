//! Forgetting: by an operator's word, by age, to make room for deletes.
//!
//! A node that is forgotten and down is not a member any more. If the two sides of a partition have
//! forgotten each other, neither would call the other again. So a node still announces itself to
//! one forgotten address in each round, except to those that an operator has retired.

use super::{
    ForgetBlocker, ForgetReason, Membership, MembershipEffect, MembershipEvent, RemoveOutcome,
};
use crate::core::Millis;
use crate::core::id::Address;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::{Generation, Member};
use crate::core::membership::cluster::ForgetDecision;
use crate::core::membership::swim::Identity;

/// Each member that is up waits so much longer than the one before it until it forgets somebody by itself: the first
/// one's decision is everywhere by then, and one is enough. For room the first one waits as long, too: a restart may be all that
/// there is to it, and after one was forgotten the floors have to rise before anything is collected.
const FORGET_STAGGER_MS: u64 = 5_000;

impl Membership {
    /// Takes `address` out of the view, up or not, and has everybody forget it: all lives that it has begun by now. To be said again of one
    /// that may have been restarted since.
    pub fn forget(
        &mut self,
        address: Address,
        now: Millis,
        wall: u64,
    ) -> (RemoveOutcome, Vec<MembershipEffect>) {
        let (member, generation) = (Member::new(address), self.generation_of(address));
        let is_peer = self.peers.contains_key(&address) || address == self.own_address;
        let is_forgotten = self.cluster.is_forgotten(member, generation);
        if !is_peer && !is_forgotten {
            return (RemoveOutcome::NotInView, Vec::new());
        }
        let own = Member::new(self.own_address);
        if self.cluster.is_forgotten(own, self.generation()) && address != self.own_address {
            return (RemoveOutcome::SelfForgotten, Vec::new());
        }
        if !self.cluster.is_removed(member, generation) {
            self.cluster
                .set_removal_mark(member, generation, true, wall);
        }
        if !is_forgotten || !self.cluster.is_retired(member) {
            self.record_forget_decision(address, ForgetReason::Operator, now, wall);
        }
        let effects = self.reconcile(now);
        debug_assert!(
            !self.is_in_view(address),
            "the forgotten are out of the view"
        );
        (RemoveOutcome::Forgotten, effects)
    }

    /// Forgets the members that have been down for as long as the settings say. To be called after each tick.
    pub fn forget_overdue(&mut self, now: Millis, wall: u64) -> Vec<MembershipEffect> {
        let after = self.config.forget_after_ms;
        if !self.may_forget() {
            self.forget_delay_start = now;
        }
        // When a cut heals the others come back one by one: the first of them must not cost the rest their writes.
        if after == 0 || now - self.forget_delay_start < after.min(FORGET_STAGGER_MS) {
            return Vec::new();
        }
        let patience = after.saturating_add(self.forget_rank() * FORGET_STAGGER_MS);
        let overdue = self
            .down_members()
            .filter(|(since, _)| now - since >= patience);
        let overdue: Vec<Address> = overdue.map(|(_, address)| address).collect();
        if overdue.is_empty() {
            return Vec::new();
        }
        for address in overdue {
            self.record_forget_decision(address, ForgetReason::Age, now, wall);
        }
        self.reconcile(now)
    }

    /// There have been too many tombstones for so long: forgets the member that has been down for longest, or says why not. One at a
    /// time: the next one only if there are too many for as long after that.
    pub fn forget_longest_down(
        &mut self,
        crowded_ms: Millis,
        now: Millis,
        wall: u64,
    ) -> Vec<MembershipEffect> {
        let no_room = |why| vec![MembershipEffect::Log(MembershipEvent::ForgetBlocked(why))];
        let Some((since, longest)) = self.down_members().min() else {
            let why = self
                .never_seen_member()
                .map_or(ForgetBlocker::NoMemberDown, ForgetBlocker::NeverSeen);
            return no_room(why);
        };
        if !self.may_forget() {
            return no_room(ForgetBlocker::Minority);
        }
        let waited = crowded_ms
            .min(now - since)
            .min(now - self.forget_delay_start);
        if waited < (self.forget_rank() + 1) * FORGET_STAGGER_MS {
            return Vec::new();
        }
        self.record_forget_decision(longest, ForgetReason::TombstoneLimit, now, wall);
        self.reconcile(now)
    }

    /// How many members that are up come before this node in deciding.
    fn forget_rank(&self) -> u64 {
        let up = self.peers.iter().filter(|(_, peer)| peer.up);
        up.filter(|(address, _)| **address < self.own_address)
            .count() as u64
    }

    /// Whether this node should forget others on its own account: it must not be the smaller side of
    /// a cut that gives up the larger one. Of two equal ones, that of the smallest address decides. An operator may always.
    fn may_forget(&self) -> bool {
        let own = Member::new(self.own_address);
        let members: Vec<(Member, bool)> = self
            .cluster
            .members()
            .map(|member| (member, member == own || self.is_up(member)))
            .collect();
        let (all, up) = (members.len(), members.iter().filter(|(_, up)| *up).count());
        let first = members.iter().all(|(member, up)| *up || *member > own);
        let larger = 2 * up > all || (2 * up == all && first);
        larger
            && self.bootstrapped
            && !self.left
            && !self.is_removed()
            && self.cluster.is_member(own)
    }

    fn is_up(&self, member: Member) -> bool {
        let peer = self.peers.get(&member.address());
        peer.is_some_and(|peer| peer.up)
    }

    /// The members that are down, and since when. Those that were never met do not count: it may be this
    /// node that is cut off.
    fn down_members(&self) -> impl Iterator<Item = (Millis, Address)> {
        let members = self.peers.iter().filter(|(address, peer)| {
            peer.generation != Generation::UNKNOWN && self.cluster.is_member(Member::new(**address))
        });
        members.filter_map(|(address, peer)| Some((peer.down_since()?, *address)))
    }

    /// A member that has never been met, and is not expected any more.
    fn never_seen_member(&self) -> Option<Address> {
        let mut members = self.peers.iter();
        let never = members.find(|(address, peer)| {
            let unknown = peer.generation == Generation::UNKNOWN && !peer.is_up_or_awaited();
            unknown && self.cluster.is_member(Member::new(**address))
        });
        never.map(|(address, _)| *address)
    }

    fn record_forget_decision(
        &mut self,
        address: Address,
        reason: ForgetReason,
        now: Millis,
        wall: u64,
    ) {
        let decision = ForgetDecision {
            decided_at: Timestamp::from_ms(wall),
            decided_by: Member::new(self.own_address),
            by_operator: reason == ForgetReason::Operator,
        };
        self.cluster.forget(Member::new(address), decision);
        self.forget_delay_start = now;
        self.events
            .push(MembershipEvent::ForgottenLocally(address, reason));
    }

    /// What foca still says about one that is forgotten and down is no news.
    pub(super) fn is_stale(&self, identity: Identity) -> bool {
        let Identity {
            address,
            generation,
            ..
        } = identity;
        !self.peers.contains_key(&address)
            && self.cluster.is_forgotten(Member::new(address), generation)
    }

    /// Lets those go who are neither up nor awaited, and do not belong.
    pub(super) fn prune_peers(&mut self) {
        let cluster = &self.cluster;
        self.peers.retain(|address, peer| {
            peer.is_up_or_awaited() || cluster.is_member(Member::new(*address))
        });
        if self.swim.members().count() >= self.config.members_max {
            let members = self.swim.members();
            let gone = members.filter(|(identity, up)| !up && self.is_stale(*identity));
            let gone: Vec<Identity> = gone.map(|(identity, _)| identity).collect();
            for identity in gone {
                self.swim.forget(identity);
            }
        }
    }

    /// Announces this node to the next one of the forgotten.
    pub(super) fn announce_to_forgotten(&mut self, now: Millis) {
        let forgotten = self
            .cluster
            .known_members()
            .filter(|member| !self.cluster.is_member(*member) && !self.cluster.is_retired(*member));
        let mut rest = forgotten.filter(|member| Some(*member) > self.last_announced_forgotten);
        // After the last one the round begins anew.
        let next = rest.next();
        drop(rest);
        self.last_announced_forgotten = next;
        if let Some(member) = next.filter(|member| member.address() != self.own_address) {
            self.announce_to(member.address(), now);
        }
    }
}
