//! Forgetting: by an operator's word, by age, to make room for deletes.
//!
//! A node that is forgotten and down is not a member any more. If the two sides of a partition have
//! forgotten each other, neither would call the other again. So a node still announces itself to
//! one forgotten address in each round, except to those that an operator has retired.

use super::{Effect, Event, ForgetReason, Membership, NoRoom, RemoveOutcome};
use crate::core::Millis;
use crate::core::id::Address;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::{Generation, Member};
use crate::core::membership::cluster::Decision;
use crate::core::membership::swim::Identity;

/// Each member that is up waits so much longer than the one before it until it forgets somebody by itself: the first
/// one's decision is everywhere by then, and one is enough. For room the first one waits as long, too: a restart may be all that
/// there is to it, and after one was forgotten the floors have to rise before anything is collected.
const TURN_MS: u64 = 5_000;

impl Membership {
    /// Takes `address` out of the view, up or not, and has everybody forget it: all lives that it has begun by now. To be said again of one
    /// that may have been restarted since.
    pub fn forget(
        &mut self,
        address: Address,
        now: Millis,
        wall: u64,
    ) -> (RemoveOutcome, Vec<Effect>) {
        let (member, generation) = (Member::at(address), self.generation_of(address));
        let is_peer = self.peers.contains_key(&address) || address == self.own;
        let is_forgotten = self.cluster.forgets(member, generation);
        if !is_peer && !is_forgotten {
            return (RemoveOutcome::NotInView, Vec::new());
        }
        let own = Member::at(self.own);
        if self.cluster.forgets(own, self.generation()) && address != self.own {
            return (RemoveOutcome::NoSay, Vec::new());
        }
        if !self.cluster.removes(member, generation) {
            self.cluster.decide_removal(member, generation, true, wall);
        }
        if !is_forgotten || !self.cluster.is_retired(member) {
            self.decide(address, ForgetReason::Operator, now, wall);
        }
        let effects = self.settle(now);
        debug_assert!(
            !self.is_in_view(address),
            "the forgotten are out of the view"
        );
        (RemoveOutcome::Forgotten, effects)
    }

    /// Forgets the members that have been down for as long as the settings say. To be called after each tick.
    pub fn forget_overdue(&mut self, now: Millis, wall: u64) -> Vec<Effect> {
        let after = self.parameters.forget_after_ms;
        if !self.decides() {
            self.patient_since = now;
        }
        // When a cut heals the others come back one by one: the first of them must not cost the rest their writes.
        if after == 0 || now - self.patient_since < after.min(TURN_MS) {
            return Vec::new();
        }
        let patience = after.saturating_add(self.turn() * TURN_MS);
        let overdue = self.down().filter(|(since, _)| now - since >= patience);
        let overdue: Vec<Address> = overdue.map(|(_, address)| address).collect();
        if overdue.is_empty() {
            return Vec::new();
        }
        for address in overdue {
            self.decide(address, ForgetReason::Age, now, wall);
        }
        self.settle(now)
    }

    /// There have been too many tombstones for so long: forgets the member that has been down for longest, or says why not. One at a
    /// time: the next one only if there are too many for as long after that.
    pub fn make_room(&mut self, crowded_ms: Millis, now: Millis, wall: u64) -> Vec<Effect> {
        let no_room = |why| vec![Effect::Log(Event::NoRoom(why))];
        let Some((since, longest)) = self.down().min() else {
            let why = self
                .never_met()
                .map_or(NoRoom::NobodyDown, NoRoom::NeverMet);
            return no_room(why);
        };
        if !self.decides() {
            return no_room(NoRoom::SmallerSide);
        }
        let waited = crowded_ms.min(now - since).min(now - self.patient_since);
        if waited < (self.turn() + 1) * TURN_MS {
            return Vec::new();
        }
        self.decide(longest, ForgetReason::Room, now, wall);
        self.settle(now)
    }

    /// How many members that are up come before this node in deciding.
    fn turn(&self) -> u64 {
        let up = self.peers.iter().filter(|(_, peer)| peer.up);
        up.filter(|(address, _)| **address < self.own).count() as u64
    }

    /// Whether this node should forget others on its own account: it must not be the smaller side of
    /// a cut that gives up the larger one. Of two equal ones, that of the smallest address decides. An operator may always.
    fn decides(&self) -> bool {
        let own = Member::at(self.own);
        let members: Vec<(Member, bool)> = self
            .cluster
            .members()
            .map(|member| (member, member == own || self.is_up(member)))
            .collect();
        let (all, up) = (members.len(), members.iter().filter(|(_, up)| *up).count());
        let first = members.iter().all(|(member, up)| *up || *member > own);
        let larger = 2 * up > all || (2 * up == all && first);
        larger && self.joined && !self.left && !self.is_removed() && self.cluster.has(own)
    }

    fn is_up(&self, member: Member) -> bool {
        let peer = self.peers.get(&member.address());
        peer.is_some_and(|peer| peer.up)
    }

    /// The members that are down, and since when. Those that were never met do not count: it may be this
    /// node that is cut off.
    fn down(&self) -> impl Iterator<Item = (Millis, Address)> {
        let members = self.peers.iter().filter(|(address, peer)| {
            peer.generation != Generation::UNKNOWN && self.cluster.has(Member::at(**address))
        });
        members.filter_map(|(address, peer)| Some((peer.down_since()?, *address)))
    }

    /// A member that has never been met, and is not expected any more.
    fn never_met(&self) -> Option<Address> {
        let mut members = self.peers.iter();
        let never = members.find(|(address, peer)| {
            let unknown = peer.generation == Generation::UNKNOWN && !peer.is_up_or_awaited();
            unknown && self.cluster.has(Member::at(**address))
        });
        never.map(|(address, _)| *address)
    }

    fn decide(&mut self, address: Address, reason: ForgetReason, now: Millis, wall: u64) {
        let decision = Decision {
            at: Timestamp::at(wall),
            by: Member::at(self.own),
            by_operator: reason == ForgetReason::Operator,
        };
        self.cluster.forget(Member::at(address), decision);
        self.patient_since = now;
        self.events.push(Event::Forgets(address, reason));
    }

    /// What foca still says about one that is forgotten and down is no news.
    pub(super) fn is_stale(&self, identity: Identity) -> bool {
        let Identity {
            address,
            generation,
            ..
        } = identity;
        !self.peers.contains_key(&address) && self.cluster.forgets(Member::at(address), generation)
    }

    /// Lets those go who are neither up nor awaited, and do not belong.
    pub(super) fn let_go(&mut self) {
        let cluster = &self.cluster;
        self.peers
            .retain(|address, peer| peer.is_up_or_awaited() || cluster.has(Member::at(*address)));
        if self.swim.members().count() >= self.parameters.members_max {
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
            .known()
            .filter(|member| !self.cluster.has(*member) && !self.cluster.is_retired(*member));
        let mut rest = forgotten.filter(|member| Some(*member) > self.announced_last);
        // After the last one the round begins anew.
        let next = rest.next();
        drop(rest);
        self.announced_last = next;
        if let Some(member) = next.filter(|member| member.address() != self.own) {
            self.announce_to(member.address(), now);
        }
    }
}
