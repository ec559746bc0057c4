//! Who belongs to the cluster, and who keeps what: all that every node must know alike.
//!
//! A [`Cluster`] is a value that travels whole with every heartbeat. Merging is commutative, associative and idempotent, so that all end with
//! the same one. Of what everybody has, nothing is concluded from the word of a node that knows another one.
//!
//! - Of each member the latest life counts, or that it is forgotten up to one: then nobody waits for it.
//! - A shard map is *pending* at first ([`next`](Cluster::next)): who gains slots by it fetches them, while the one in force
//!   ([`map`](Cluster::map)) still holds.
//! - Removal marks are an operator's decisions about the view (`cluster/removals.rs`).

mod addressed;
mod forgetting;
mod removals;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

pub use self::forgetting::{Decision, Stranger};
pub use self::removals::Removal;
use crate::core::id::writer::{Generation, Member};
use crate::core::sharding::map::{Made, MapId, ShardMap};
use crate::core::sharding::slots::Slots;

/// Forgotten members that are remembered; beyond, those that were forgotten first are not.
const FORGOTTEN_MAX: usize = 256;

/// See the module.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cluster {
    #[serde(with = "addressed")]
    standings: BTreeMap<Member, Standing>,
    /// Of each member the last decision to forget it.
    decisions: BTreeMap<Member, Decision>,
    removals: BTreeMap<Member, Removal>,
    map: ShardMap,
    next: ShardMap,
}

/// The latest life of a member that anybody has heard of. A life that began after a decision to forget is larger than what that forgets.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize)]
struct Standing {
    generation: Generation,
    /// Whether this life is forgotten, and all before it.
    forgotten: bool,
}

impl Cluster {
    /// What a node knows that starts this life, and was told of these members and this map.
    pub fn new(own: Member, generation: Generation, view: &[Member], map: ShardMap) -> Self {
        let members = view.iter().copied().chain(map.nodes());
        let mut cluster = Self {
            standings: members.map(|m| (m, Standing::default())).collect(),
            decisions: BTreeMap::new(),
            removals: BTreeMap::new(),
            next: map.clone(),
            map,
        };
        cluster.meet(own, generation);
        cluster
    }

    /// Assembles stored membership state: each member's generation and whether it is forgotten, the
    /// decisions, the removal marks, and the active and the newest shard map.
    pub fn from_parts(
        generations: impl Iterator<Item = (Member, (Generation, bool))>,
        decisions: BTreeMap<Member, Decision>,
        removals: BTreeMap<Member, Removal>,
        (map, next): (ShardMap, ShardMap),
    ) -> Self {
        let standing = |(member, (generation, forgotten))| {
            (
                member,
                Standing {
                    generation,
                    forgotten,
                },
            )
        };
        Self {
            standings: generations.map(standing).collect(),
            decisions,
            removals,
            map,
            next,
        }
    }

    /// What a node knows that comes back with what it knew, and was told of these members.
    #[must_use]
    pub fn resumed(mut self, own: Member, generation: Generation, view: &[Member]) -> Self {
        for member in view {
            self.standings.entry(*member).or_default();
        }
        self.meet(own, generation);
        self
    }

    /// This node was another member until it ended that life, and is reached elsewhere now, with all that it had. Nobody waits for the old one,
    /// unless somebody else is there.
    pub fn move_from(&mut self, old: Member, generation: Generation, made: Made) {
        let forgotten = true;
        self.stand(
            old,
            Standing {
                generation,
                forgotten,
            },
        );
        if !self.has(old)
            && let Some(map) = self.next.with_moved(old, made.by, made)
        {
            self.take_map(&map);
        }
    }

    /// The members that are waited for, up or down, sorted.
    pub fn members(&self) -> impl Iterator<Item = Member> + '_ {
        let members = self.standings.iter().filter(|(_, it)| !it.forgotten);
        members.map(|(member, _)| *member)
    }

    /// The same, and those who are forgotten.
    pub fn known(&self) -> impl Iterator<Item = Member> + '_ {
        self.standings.keys().copied()
    }

    /// Whether it is waited for.
    pub fn has(&self, member: Member) -> bool {
        let standing = self.standings.get(&member);
        standing.is_some_and(|standing| !standing.forgotten)
    }

    /// The latest life of a member that was heard of, or up to which it is forgotten.
    pub fn generation(&self, member: Member) -> Generation {
        self.standings
            .get(&member)
            .copied()
            .unwrap_or_default()
            .generation
    }

    /// Whether this life is forgotten.
    pub fn forgets(&self, member: Member, generation: Generation) -> bool {
        let standing = self.standings.get(&member);
        standing.is_some_and(|standing| standing.forgotten && generation <= standing.generation)
    }

    /// Takes note that somebody lives, or has lived, this life.
    pub fn meet(&mut self, member: Member, generation: Generation) {
        let forgotten = false;
        self.stand(
            member,
            Standing {
                generation,
                forgotten,
            },
        );
    }

    fn stand(&mut self, member: Member, standing: Standing) {
        let known = self.standings.entry(member).or_default();
        *known = standing.max(*known);
    }

    /// The map that holds.
    pub fn map(&self) -> &ShardMap {
        &self.map
    }

    /// The newest map; another one than that if not all have what is theirs by it.
    pub fn next(&self) -> &ShardMap {
        &self.next
    }

    /// The slots that a node keeps, or is to keep.
    pub fn slots_of(&self, node: Member) -> Slots {
        let kept = self.map.slots_of(node);
        if self.map == self.next {
            return kept;
        }
        kept.or(&self.next.slots_of(node))
    }

    /// Who gets the writes of a node: all who keep, or are to keep, a key of its group.
    pub fn shard_peers(&self, own: Member) -> BTreeSet<Member> {
        let slots = self.map.slots_of(own);
        let others = self.members().filter(|member| *member != own);
        others
            .filter(|other| self.slots_of(*other).meets(&slots))
            .collect()
    }

    /// A map was made. The nodes that it names are members, up or not: one of them may have what nobody else has.
    pub fn take_map(&mut self, map: &ShardMap) {
        if map.id() > self.next.id() {
            self.next = map.clone();
            for node in map.nodes() {
                self.standings.entry(node).or_default();
            }
        }
    }

    /// This map holds from now on, unless a later one does.
    pub fn put_in_force(&mut self, map: MapId) {
        if self.next.id() == map {
            self.map = self.next.clone();
        }
    }

    /// Whether the other one knows the same lives, decisions and newest map.
    pub fn agrees_with(&self, other: &Self) -> bool {
        let known = |it: &Self| (it.next.id(), it.standings.len(), it.decisions.len());
        known(self) == known(other)
            && self.standings == other.standings
            && self.decisions == other.decisions
    }

    /// Takes over what the other one knows.
    pub fn learn(&mut self, other: &Self) {
        for (member, standing) in &other.standings {
            self.stand(*member, *standing);
        }
        for (member, decision) in &other.decisions {
            let known = self.decisions.entry(*member).or_insert(*decision);
            *known = (*known).max(*decision);
        }
        self.learn_removals(other);
        self.take_map(&other.next);
        if other.map.id() > self.map.id() {
            self.take_map(&other.map);
            self.map = other.map.clone();
        }
        self.limit_forgotten();
    }

    fn limit_forgotten(&mut self) {
        let forgotten = self.standings.iter().filter(|(_, it)| it.forgotten);
        let decided = |member| self.decisions.get(member).map(|decision| decision.at);
        let mut forgotten: Vec<_> = forgotten
            .map(|(member, it)| (decided(member), it.generation, *member))
            .collect();
        let excess = forgotten.len().saturating_sub(FORGOTTEN_MAX);
        if excess > 0 {
            forgotten.sort_unstable();
            for (.., member) in &forgotten[..excess] {
                self.standings.remove(member);
                self.decisions.remove(member);
            }
        }
    }
}

#[cfg(test)]
mod tests;
