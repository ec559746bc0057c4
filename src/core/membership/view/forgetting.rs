//! Decides when to forget a member, that is, to stop waiting for its writes (protocol §8). A member
//! is forgotten if an operator requests it, if the member has been down for long, or if its absence
//! has kept too many tombstones from being collected.
//!
//! A node that is forgotten and down is not a member any more. If the two sides of a partition
//! forgot each other, they might never make contact again. To prevent this, a node periodically
//! tries to connect to the forgotten members, one at a time. It skips the members that were
//! forgotten at an operator's request.

use std::cmp::Ordering;

use super::peer::PeerRecord;
use super::{
    ForgetBlocker, ForgetReason, Membership, MembershipEffect, MembershipEvent, RemoveOutcome,
};
use crate::core::Millis;
use crate::core::id::Address;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::{Generation, Member};
use crate::core::membership::cluster::ForgetDecision;

/// The delay between two nodes' turns to forget a member automatically. The nodes that are up take
/// turns in address order. The delay lets one node's decision spread before the next node decides.
///
/// If a member is to be forgotten because there are too many tombstones, even the first node waits
/// this long. The member may only be restarting. Also, another member may just have been forgotten,
/// in which case the tombstones may be collected soon.
const FORGET_STAGGER_MS: u64 = 5_000;

impl Membership {
    /// Removes `address` from the view and stops waiting for that node's writes, whether the node
    /// is up or down. This applies only to the node's runs so far. If the node restarts, the
    /// operator must repeat the request.
    pub fn forget(
        &mut self,
        address: Address,
        now: Millis,
        wall_ms: u64,
    ) -> (RemoveOutcome, Vec<MembershipEffect>) {
        let member = Member::new(address);
        let generation = self.generation_of(address);
        let is_peer = self.peer(address).is_some() || address == self.own_address;
        let is_forgotten = self.cluster.is_forgotten(member, generation);
        if !is_peer && !is_forgotten {
            return (RemoveOutcome::NotInView, Vec::new());
        }
        let own = Member::new(self.own_address);
        if self.cluster.is_forgotten(own, self.generation) && address != self.own_address {
            return (RemoveOutcome::SelfForgotten, Vec::new());
        }
        if !self.cluster.is_removed(member, generation) {
            self.cluster
                .set_removal_mark(member, generation, true, wall_ms);
        }
        if !is_forgotten || !self.cluster.is_retired(member) {
            self.record_forget_decision(address, ForgetReason::Operator, now, wall_ms);
        }
        let effects = self.reconcile(now);
        debug_assert!(
            !self.is_in_view(address),
            "a forgotten member is out of the view"
        );
        (RemoveOutcome::Forgotten, effects)
    }

    /// Forgets the members that have been down for `forget_after_ms`. Call it after each tick.
    pub fn forget_overdue(&mut self, now: Millis, wall_ms: u64) -> Vec<MembershipEffect> {
        let after = self.config.forget_after_ms;
        if !self.may_forget() {
            self.forget_delay_start = now;
        }
        if !self.is_on_larger_side() {
            self.outnumbered_at = now;
        }
        let allowed_ms = now - self.forget_delay_start.max(self.outnumbered_at);
        // Wait for a while after regaining the majority. When a partition heals, members return one
        // by one. The first to return may complete a majority, and that majority would otherwise
        // forget the other members just before they return too.
        if after == 0 || allowed_ms < after.min(FORGET_STAGGER_MS) {
            return Vec::new();
        }
        let deadline_ms = after.saturating_add(self.forget_rank() * FORGET_STAGGER_MS);
        let mut overdue = self.down_for(deadline_ms, now);
        // Skip the members that were never seen, because an operator may still be setting them up.
        // Such a member is forgotten automatically only if its absence keeps too many tombstones
        // from being collected.
        overdue.retain(|address| self.generation_of(*address) != Generation::UNKNOWN);
        if overdue.is_empty() {
            return Vec::new();
        }
        for address in overdue {
            self.record_forget_decision(address, ForgetReason::Age, now, wall_ms);
        }
        self.reconcile(now)
    }

    /// Forgets (stops waiting for) the members that are down, so that tombstones can be collected.
    /// `over_limit_ms` says how long this node has had too many tombstones. Logs a
    /// [`ForgetBlocker`] if no member can be forgotten.
    ///
    /// One call forgets all members that have been down for a few seconds, because any one of them
    /// blocks the collection. If a large zone were forgotten one member at a time, the store could
    /// fill up meanwhile.
    pub fn forget_down_members(
        &mut self,
        over_limit_ms: Millis,
        now: Millis,
        wall_ms: u64,
    ) -> Vec<MembershipEffect> {
        let log_blocked = |blocker| {
            vec![MembershipEffect::Log(MembershipEvent::ForgetBlocked(
                blocker,
            ))]
        };
        let Some((since, _)) = self.down_members().min() else {
            return log_blocked(ForgetBlocker::NoMemberDown);
        };
        if !self.may_forget() {
            return log_blocked(ForgetBlocker::Minority);
        }
        let waited = over_limit_ms
            .min(now - since)
            .min(now - self.forget_delay_start);
        if waited < (self.forget_rank() + 1) * FORGET_STAGGER_MS {
            return Vec::new();
        }
        for address in self.down_for(FORGET_STAGGER_MS, now) {
            self.record_forget_decision(address, ForgetReason::TombstoneLimit, now, wall_ms);
        }
        self.reconcile(now)
    }

    /// Returns the number of peers that are up and precede this node in address order.
    fn forget_rank(&self) -> u64 {
        let up = self.peers.iter().filter(|(_, peer)| peer.is_up());
        up.filter(|(address, _)| **address < self.own_address)
            .count() as u64
    }

    /// True if this node may forget members without an operator's request. The node must be a
    /// member, be in the view, and have its initial data and a working disk. At least half of the
    /// members must be up, so that either of two equal regions can run alone.
    fn may_forget(&self) -> bool {
        let own = Member::new(self.own_address);
        self.compare_with_half().is_ge()
            && self.bootstrapped
            && !self.is_disk_hung
            && !self.left
            && !self.is_removed()
            && self.cluster.is_member(own)
    }

    /// True if more than half of the members are up, or exactly half including the member with the
    /// lowest address. Only such a node may forget a member because of a long downtime. The two
    /// sides of a partition therefore cannot both forget each other for that reason.
    fn is_on_larger_side(&self) -> bool {
        let lowest = self.cluster.members().next();
        match self.compare_with_half() {
            Ordering::Equal => lowest.is_some_and(|it| self.is_on_own_side(it)),
            unequal => unequal.is_gt(),
        }
    }

    /// Compares the number of members that are up with half of all members.
    fn compare_with_half(&self) -> Ordering {
        let up = self.cluster.members().filter(|it| self.is_on_own_side(*it));
        (2 * up.count()).cmp(&self.cluster.members().count())
    }

    fn is_on_own_side(&self, member: Member) -> bool {
        member.address() == self.own_address || self.is_up(member)
    }

    pub(super) fn is_up(&self, member: Member) -> bool {
        let peer = self.peers.get(&member.address());
        peer.is_some_and(PeerRecord::is_up)
    }

    /// Returns the members that are down, each with the time at which it went down.
    fn down_members(&self) -> impl Iterator<Item = (Millis, Address)> {
        let members = self
            .peers
            .iter()
            .filter(|(address, _)| self.cluster.is_member(Member::new(**address)));
        members.filter_map(|(address, peer)| Some((peer.down_since()?, *address)))
    }

    fn down_for(&self, duration_ms: Millis, now: Millis) -> Vec<Address> {
        let overdue = self
            .down_members()
            .filter(|(since, _)| now - since >= duration_ms);
        overdue.map(|(_, address)| address).collect()
    }

    fn record_forget_decision(
        &mut self,
        address: Address,
        reason: ForgetReason,
        now: Millis,
        wall_ms: u64,
    ) {
        let decision = ForgetDecision {
            decided_at: Timestamp::from_ms(wall_ms),
            decided_by: Member::new(self.own_address),
            by_operator: reason == ForgetReason::Operator,
        };
        self.cluster.forget(Member::new(address), decision);
        self.forget_delay_start = now;
        self.events
            .push(MembershipEvent::ForgottenLocally(address, reason));
    }

    /// Cleans up the records of nodes that are not members, not up, and not in a grace period. Each
    /// such node becomes a *stranger*, which has no effect on the view. A stranger's record is
    /// dropped unless the stranger has a link, or was forgotten automatically and its zone must
    /// stay known.
    pub(super) fn prune_peers(&mut self) {
        self.peers.retain(|address, peer| {
            if peer.is_up_or_awaited() || self.cluster.is_member(Member::new(*address)) {
                return true;
            }
            peer.make_stranger();
            peer.link().is_some() || self.cluster.is_away(Member::new(*address))
        });
    }

    /// Returns the address of the next forgotten member to try to contact, if any. The members take
    /// turns. The members that an operator told the cluster to forget are skipped.
    pub(super) fn next_probe(&mut self) -> Option<Address> {
        let forgotten = self.cluster.probed_members();
        let mut rest = forgotten.filter(|member| Some(*member) > self.last_probed);
        // After the last member `next` is `None`, which restarts the cycle.
        let next = rest.next();
        drop(rest);
        self.last_probed = next;
        next.map(Member::address)
            .filter(|address| *address != self.own_address)
    }
}
