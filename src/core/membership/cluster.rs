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

pub use self::forgetting::{ForgetDecision, NodeIdentity};
pub use self::removals::RemovalMark;
use crate::core::id::writer::{Generation, Member};
use crate::core::sharding::map::{MapId, MapOrigin, ShardMap};
use crate::core::sharding::slots::SlotSet;

/// Forgotten members that are remembered; beyond, those that were forgotten first are not.
const FORGOTTEN_MAX: usize = 256;

/// See the module.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterState {
    #[serde(with = "addressed")]
    records: BTreeMap<Member, MemberRecord>,
    /// Of each member the last decision to forget it.
    forget_decisions: BTreeMap<Member, ForgetDecision>,
    removals: BTreeMap<Member, RemovalMark>,
    active_map: ShardMap,
    newest_map: ShardMap,
}

/// The latest life of a member that anybody has heard of. A life that began after a decision to forget is larger than what that forgets.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize)]
struct MemberRecord {
    generation: Generation,
    /// Whether this life is forgotten, and all before it.
    forgotten: bool,
}

impl ClusterState {
    /// What a node knows that starts this life, and was told of these members and this map.
    pub fn new(own: Member, generation: Generation, view: &[Member], map: ShardMap) -> Self {
        let members = view.iter().copied().chain(map.nodes());
        let mut cluster = Self {
            records: members.map(|m| (m, MemberRecord::default())).collect(),
            forget_decisions: BTreeMap::new(),
            removals: BTreeMap::new(),
            newest_map: map.clone(),
            active_map: map,
        };
        cluster.record_generation(own, generation);
        cluster
    }

    /// Assembles stored membership state: each member's generation and whether it is forgotten, the
    /// decisions, the removal marks, and the active and the newest shard map.
    pub fn from_parts(
        generations: impl Iterator<Item = (Member, (Generation, bool))>,
        decisions: BTreeMap<Member, ForgetDecision>,
        removals: BTreeMap<Member, RemovalMark>,
        (map, next): (ShardMap, ShardMap),
    ) -> Self {
        let standing = |(member, (generation, forgotten))| {
            (
                member,
                MemberRecord {
                    generation,
                    forgotten,
                },
            )
        };
        Self {
            records: generations.map(standing).collect(),
            forget_decisions: decisions,
            removals,
            active_map: map,
            newest_map: next,
        }
    }

    /// What a node knows that comes back with what it knew, and was told of these members.
    #[must_use]
    pub fn resumed(mut self, own: Member, generation: Generation, view: &[Member]) -> Self {
        for member in view {
            self.records.entry(*member).or_default();
        }
        self.record_generation(own, generation);
        self
    }

    /// This node was another member until it ended that life, and is reached elsewhere now, with all that it had. Nobody waits for the old one,
    /// unless somebody else is there.
    pub fn record_address_change(&mut self, old: Member, generation: Generation, made: MapOrigin) {
        let forgotten = true;
        self.merge_record(
            old,
            MemberRecord {
                generation,
                forgotten,
            },
        );
        if !self.is_member(old)
            && let Some(map) = self.newest_map.with_replaced_member(old, made.author, made)
        {
            self.merge_map(&map);
        }
    }

    /// The members that are waited for, up or down, sorted.
    pub fn members(&self) -> impl Iterator<Item = Member> + '_ {
        let members = self.records.iter().filter(|(_, it)| !it.forgotten);
        members.map(|(member, _)| *member)
    }

    /// The same, and those who are forgotten.
    pub fn known_members(&self) -> impl Iterator<Item = Member> + '_ {
        self.records.keys().copied()
    }

    /// Whether it is waited for.
    pub fn is_member(&self, member: Member) -> bool {
        let standing = self.records.get(&member);
        standing.is_some_and(|standing| !standing.forgotten)
    }

    /// The latest life of a member that was heard of, or up to which it is forgotten.
    pub fn generation(&self, member: Member) -> Generation {
        self.records
            .get(&member)
            .copied()
            .unwrap_or_default()
            .generation
    }

    /// Whether this life is forgotten.
    pub fn is_forgotten(&self, member: Member, generation: Generation) -> bool {
        let standing = self.records.get(&member);
        standing.is_some_and(|standing| standing.forgotten && generation <= standing.generation)
    }

    /// Takes note that somebody lives, or has lived, this life.
    pub fn record_generation(&mut self, member: Member, generation: Generation) {
        let forgotten = false;
        self.merge_record(
            member,
            MemberRecord {
                generation,
                forgotten,
            },
        );
    }

    fn merge_record(&mut self, member: Member, standing: MemberRecord) {
        let known = self.records.entry(member).or_default();
        *known = standing.max(*known);
    }

    /// The map that holds.
    pub fn active_map(&self) -> &ShardMap {
        &self.active_map
    }

    /// The newest map; another one than that if not all have what is theirs by it.
    pub fn newest_map(&self) -> &ShardMap {
        &self.newest_map
    }

    /// The slots that a node keeps, or is to keep.
    pub fn slots_of(&self, node: Member) -> SlotSet {
        let kept = self.active_map.slots_of(node);
        if self.active_map == self.newest_map {
            return kept;
        }
        kept.union(&self.newest_map.slots_of(node))
    }

    /// Who gets the writes of a node: all who keep, or are to keep, a key of its group.
    pub fn shard_peers(&self, own: Member) -> BTreeSet<Member> {
        let slots = self.active_map.slots_of(own);
        let others = self.members().filter(|member| *member != own);
        others
            .filter(|other| self.slots_of(*other).intersects(&slots))
            .collect()
    }

    /// A map was made. The nodes that it names are members, up or not: one of them may have what nobody else has.
    pub fn merge_map(&mut self, map: &ShardMap) {
        if map.id() > self.newest_map.id() {
            self.newest_map = map.clone();
            for node in map.nodes() {
                self.records.entry(node).or_default();
            }
        }
    }

    /// This map holds from now on, unless a later one does.
    pub fn activate_map(&mut self, map: MapId) {
        if self.newest_map.id() == map {
            self.active_map = self.newest_map.clone();
        }
    }

    /// Whether the other one knows the same lives, decisions and newest map.
    pub fn agrees_with(&self, other: &Self) -> bool {
        let known = |it: &Self| {
            (
                it.newest_map.id(),
                it.records.len(),
                it.forget_decisions.len(),
            )
        };
        known(self) == known(other)
            && self.records == other.records
            && self.forget_decisions == other.forget_decisions
    }

    /// Takes over what the other one knows.
    pub fn merge(&mut self, other: &Self) {
        for (member, standing) in &other.records {
            self.merge_record(*member, *standing);
        }
        for (member, decision) in &other.forget_decisions {
            let known = self.forget_decisions.entry(*member).or_insert(*decision);
            *known = (*known).max(*decision);
        }
        self.merge_removals(other);
        self.merge_map(&other.newest_map);
        if other.active_map.id() > self.active_map.id() {
            self.merge_map(&other.active_map);
            self.active_map = other.active_map.clone();
        }
        self.prune_forgotten();
    }

    fn prune_forgotten(&mut self) {
        let forgotten = self.records.iter().filter(|(_, it)| it.forgotten);
        let decided = |member| {
            self.forget_decisions
                .get(member)
                .map(|decision| decision.decided_at)
        };
        let mut forgotten: Vec<_> = forgotten
            .map(|(member, it)| (decided(member), it.generation, *member))
            .collect();
        let excess = forgotten.len().saturating_sub(FORGOTTEN_MAX);
        if excess > 0 {
            forgotten.sort_unstable();
            for (.., member) in &forgotten[..excess] {
                self.records.remove(member);
                self.forget_decisions.remove(member);
            }
        }
    }
}

#[cfg(test)]
mod tests;
