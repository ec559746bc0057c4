//! Merges the membership state in peers' heartbeats, and renews a generation that has ended.

use std::collections::BTreeSet;

use rand::Rng;

use super::peer::Peer;
use super::{Effect, Event, Membership};
use crate::core::Millis;
use crate::core::id::writer::Member;
use crate::core::membership::cluster::{Cluster, Stranger};
use crate::core::membership::swim::{Identity, is_plausible};

/// Whether the rest of a heartbeat counts, once its membership state has been merged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SenderState {
    /// The sender is a member in its current generation.
    Current,
    /// The sender's generation has ended, or the sender cannot be a member.
    Ignored,
}

impl Membership {
    /// Merges the membership state from a heartbeat or its response. An unknown sender becomes a
    /// member.
    pub fn hear(
        &mut self,
        from: Stranger,
        theirs: &Cluster,
        now: Millis,
        wall_ms: u64,
    ) -> (SenderState, Vec<Effect>) {
        let address = from.member.address();
        let is_known = self.peers.contains_key(&address) || self.cluster.has(from.member);
        let is_usable = is_plausible(from.generation) && (is_known || self.has_room());
        if self.left || address == self.own || !is_usable {
            return (SenderState::Ignored, Vec::new());
        }
        let members_before: BTreeSet<Member> = self.cluster.members().collect();
        self.cluster.learn(theirs);
        self.cluster.meet(from.member, from.generation);
        self.renew_if_ended(now, wall_ms);
        self.note_forgotten(&members_before);
        if self.cluster.has_ended(from) {
            return (SenderState::Ignored, self.settle(now));
        }
        let peer = self.peers.entry(address).or_insert_with(Peer::stranger);
        peer.learn(from.generation);
        // Only SWIM may know of a later generation that has ended. The sender has to exceed it.
        if !peer.up {
            self.cluster.meet(from.member, peer.generation);
        }
        self.swim.meet(Identity::new(address, from.generation), now);
        (SenderState::Current, self.settle(now))
    }

    fn note_forgotten(&mut self, members_before: &BTreeSet<Member>) {
        for (member, decision) in self.cluster.decisions() {
            if members_before.contains(&member) && !self.cluster.has(member) {
                let (address, by) = (member.address(), decision.by);
                self.events.push(Event::Forgotten { address, by });
            }
        }
    }

    /// Takes a later generation if this one is forgotten or superseded. A node that an operator has
    /// forgotten waits until it is added again, because a later generation would lift its removal.
    pub(super) fn renew_if_ended(&mut self, now: Millis, wall_ms: u64) {
        let own = self.stranger();
        let is_kept_out = self.is_removed() && self.cluster.forgets(own.member, own.generation);
        if self.left || is_kept_out || !self.cluster.has_ended(own) {
            return;
        }
        let latest = self.cluster.generation(own.member).max(own.generation);
        let generation = latest.succeeding(wall_ms, self.rng.next_u64());
        self.cluster.meet(own.member, generation);
        self.events.push(Event::Renewed);
        self.swim.renew(generation, now);
        // Responses to the old generation are discarded, so the new one has to ask again.
        self.announce(now);
    }
}
