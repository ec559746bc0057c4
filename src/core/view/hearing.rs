//! What other nodes say of the cluster, and what becomes of a node that is told that the others have gone on without it.

use std::collections::BTreeSet;

use rand::Rng;

use super::peer::Peer;
use super::{Effect, Event, Membership};
use crate::core::Millis;
use crate::core::cluster::{Cluster, Meeting, Stranger};
use crate::core::name::Member;
use crate::core::swim::{Identity, is_plausible};

/// A node begins anew no more often than this: two sides of a cut, each without a member of the other one, would have it go back and forth
/// between them until they have heard of each other.
const ANEW_EVERY_MS: Millis = 2_000;

impl Membership {
    /// Takes in what another node says about the cluster, in a heartbeat or in the answer to one. Nothing else of what it says counts unless it is
    /// to be heeded. One unknown so far belongs from now on.
    pub fn hear(
        &mut self,
        from: Stranger,
        theirs: &Cluster,
        now: Millis,
        wall_ms: u64,
    ) -> (Meeting, Vec<Effect>) {
        let address = from.member.address();
        let is_known = self.peers.contains_key(&address) || self.cluster.has(from.member);
        let is_usable = is_plausible(from.life) && (is_known || self.has_room());
        if self.left || address == self.own || !is_usable {
            return (Meeting::Ignore, Vec::new());
        }
        let waited_for: BTreeSet<Member> = self.cluster.members().collect();
        self.cluster.learn_removals(theirs);
        let own = self.stranger();
        let is_recent = |at: Option<Millis>| at.is_some_and(|at| now - at < ANEW_EVERY_MS);
        let is_too_soon = || {
            is_recent(self.begun_at)
                && self.cluster.clone().hear(own, self.begun, from, theirs) == Meeting::BeginAnew
        };
        // An empty node turns to a forgotten one only for want of members: these raise their floors by its word.
        let is_needless = !own.joined
            && is_recent(self.source_at)
            && self.cluster.forgets(from.member, from.life);
        // One that is removed begins anew when an operator takes it back: a new life is free of the mark.
        let is_kept_out = self.is_removed() && theirs.forgets(own.member, own.life);
        let meeting = if is_kept_out || is_needless || is_too_soon() {
            Meeting::Ignore
        } else {
            self.cluster.hear(own, self.begun, from, theirs)
        };
        match meeting {
            Meeting::Heed => {
                self.source_at = from.joined.then_some(now).or(self.source_at);
                if self.before.is_none() {
                    self.begun = own.life;
                }
                let peer = self.peers.entry(address).or_insert_with(Peer::stranger);
                peer.learn(from.life);
                // SWIM alone may know a later life, which has ended. Told of that, the node begins a still later one.
                if !peer.up {
                    self.cluster.meet(from.member, peer.life);
                }
                self.swim.meet(Identity::new(address, from.life), now);
            }
            Meeting::Ignore => {}
            Meeting::BeginAnew => self.begin_anew(now, wall_ms),
        }
        let newly = self
            .cluster
            .decisions()
            .filter(|(member, _)| waited_for.contains(member) && !self.cluster.has(*member));
        let newly = newly.map(|(member, decision)| Event::Forgotten {
            address: member.address(),
            by: decision.by,
        });
        self.events.extend(newly);
        (meeting, self.settle(now))
    }

    /// The others go on without the life that this node has lived.
    pub(super) fn begin_anew(&mut self, now: Millis, wall_ms: u64) {
        let own = Member::at(self.own);
        let latest = self.cluster.life(own).max(self.life());
        let life = latest.succeeding(wall_ms, self.rng.next_u64());
        self.cluster.meet(own, life);
        self.joined = false;
        self.begun = life;
        self.begun_at = Some(now);
        self.events.push(Event::BeginsAnew);
        self.swim.renew(life, now);
        // What they answer to the life before is not for this one: nobody would tell it who is down.
        self.announce(now);
    }
}
