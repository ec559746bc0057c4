//! The replicated membership state: members, their generations, and the shard maps.
//!
//! Every heartbeat carries the sender's whole [`ClusterState`]. Merging is commutative, associative
//! and idempotent, so all nodes converge on the same state. A node uses a peer's progress reports
//! to advance its watermarks only if their two states [agree](ClusterState::agrees_with).
//!
//! - Each member has a record of its latest generation and of whether that generation is forgotten.
//!   No node waits for a forgotten generation.
//! - A new shard map is *pending* at first: it is the [newest map](ClusterState::newest_map), and
//!   nodes copy the slots that they gain under that map. The [active map](ClusterState::active_map)
//!   still routes requests meanwhile.
//! - A [`RemovalMark`] records that an operator has removed a member from the view or added it
//!   back.

mod addressed;
mod forgetting;
mod removals;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

pub use self::forgetting::{ForgetDecision, NodeIdentity};
pub use self::removals::RemovalMark;
use crate::core::collect::CollectTree;
use crate::core::id::writer::{Generation, Member};
use crate::core::sharding::map::{MapId, MapOrigin, ShardMap};
use crate::core::sharding::slots::SlotSet;

/// The maximum number of records of forgotten members. Above this limit, the state drops the
/// records of the members that were forgotten first.
const FORGOTTEN_MAX: usize = 256;

/// The membership state that nodes exchange in heartbeats and merge.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterState {
    #[serde(with = "addressed")]
    records: BTreeMap<Member, MemberRecord>,
    /// For each member, the latest decision to forget that member, which means to stop waiting for
    /// its writes.
    forget_decisions: BTreeMap<Member, ForgetDecision>,
    removals: BTreeMap<Member, RemovalMark>,
    active_map: ShardMap,
    newest_map: ShardMap,
}

/// The latest known generation (run) of a member. A merge keeps the record with the later
/// generation. A forgotten member that restarts therefore becomes a member again.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize)]
struct MemberRecord {
    generation: Generation,
    /// True if this generation and all earlier ones are forgotten: no node waits for their writes.
    forgotten: bool,
}

impl ClusterState {
    /// Returns the membership state for a node that starts with nothing on disk. The members are
    /// the node itself and the nodes in `view` and `map`.
    pub fn new(own: Member, generation: Generation, view: &[Member], map: ShardMap) -> Self {
        let members = view.iter().copied().chain(map.nodes());
        let mut cluster = Self {
            records: members.map(|m| (m, MemberRecord::default())).collect_map(),
            forget_decisions: BTreeMap::new(),
            removals: BTreeMap::new(),
            newest_map: map.clone(),
            active_map: map,
        };
        cluster.record_generation(own, generation);
        cluster
    }

    /// Rebuilds the membership state from the parts that a checkpoint stores.
    pub fn from_parts(
        generations: impl Iterator<Item = (Member, (Generation, bool))>,
        forget_decisions: BTreeMap<Member, ForgetDecision>,
        removals: BTreeMap<Member, RemovalMark>,
        active_map: ShardMap,
        newest_map: ShardMap,
    ) -> Self {
        let record = |(member, (generation, forgotten))| {
            (
                member,
                MemberRecord {
                    generation,
                    forgotten,
                },
            )
        };
        Self {
            records: generations.map(record).collect_map(),
            forget_decisions,
            removals,
            active_map,
            newest_map,
        }
    }

    /// Updates stored state after a restart: records the node's new generation, and adds the nodes
    /// in `view` that are not known yet.
    #[must_use]
    pub fn resumed(mut self, own: Member, generation: Generation, view: &[Member]) -> Self {
        for member in view {
            self.records.entry(*member).or_default();
        }
        self.record_generation(own, generation);
        self
    }

    /// Records that a node has moved from the address `old` to the address `origin.author`.
    /// `generation` identifies the node's last run at the address `old`.
    ///
    /// The cluster stops waiting for that run, and a new shard map replaces `old` with the new
    /// address. If a node with a later generation already runs at `old`, nothing changes.
    pub fn record_address_change(
        &mut self,
        old: Member,
        generation: Generation,
        origin: MapOrigin,
    ) {
        let forgotten = true;
        self.merge_record(
            old,
            MemberRecord {
                generation,
                forgotten,
            },
        );
        self.end_absence(old, origin.author);
        if !self.is_member(old)
            && let Some(map) = self
                .newest_map
                .with_replaced_member(old, origin.author, origin)
        {
            self.merge_map(&map);
        }
    }

    /// Returns the current members in address order. Includes members that are down, but not those
    /// that the cluster has forgotten (stopped waiting for).
    pub fn members(&self) -> impl Iterator<Item = Member> + '_ {
        let members = self.records.iter().filter(|(_, record)| !record.forgotten);
        members.map(|(member, _)| *member)
    }

    /// Returns all members that have a record, including forgotten ones, sorted.
    pub fn known_members(&self) -> impl Iterator<Item = Member> + '_ {
        self.records.keys().copied()
    }

    /// True if `member` is known and not forgotten.
    pub fn is_member(&self, member: Member) -> bool {
        let record = self.records.get(&member);
        record.is_some_and(|record| !record.forgotten)
    }

    /// Returns the latest known generation (run) of `member`, or [`Generation::UNKNOWN`] for an
    /// unknown member. If the cluster has forgotten the member, returns the highest generation that
    /// this decision applies to.
    pub fn generation(&self, member: Member) -> Generation {
        self.records
            .get(&member)
            .copied()
            .unwrap_or_default()
            .generation
    }

    /// True if this generation (run) of `member` is forgotten, so that no node waits for its
    /// writes.
    pub fn is_forgotten(&self, member: Member, generation: Generation) -> bool {
        let record = self.records.get(&member);
        record.is_some_and(|record| record.forgotten && generation <= record.generation)
    }

    /// Records that `member` runs, or has run, as `generation`. If the node was forgotten in an
    /// earlier generation, it becomes a member again.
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

    fn merge_record(&mut self, member: Member, record: MemberRecord) {
        let known = self.records.entry(member).or_default();
        *known = record.max(*known);
    }

    /// Returns the shard map that currently routes requests.
    pub fn active_map(&self) -> &ShardMap {
        &self.active_map
    }

    /// Returns the newest known shard map. It differs from the active map while nodes are still
    /// copying the slots that they gain under the newest map.
    pub fn newest_map(&self) -> &ShardMap {
        &self.newest_map
    }

    /// Returns the slots that `node` owns under the active map or the newest map.
    pub fn slots_of(&self, node: Member) -> SlotSet {
        let owned = self.active_map.slots_of(node);
        if self.active_map == self.newest_map {
            return owned;
        }
        owned.union(&self.newest_map.slots_of(node))
    }

    /// Returns the members to which `own` pushes its writes. These are the other members that own
    /// any of the slots that `own` has in the active shard map. A member counts if it owns such a
    /// slot in either the active map or the newest map.
    pub fn shard_peers(&self, own: Member) -> BTreeSet<Member> {
        let slots = self.active_map.slots_of(own);
        let others = self.members().filter(|member| *member != own);
        others
            .filter(|other| self.slots_of(*other).intersects(&slots))
            .collect()
    }

    /// Adopts `map` as the newest shard map, unless the state already has a map with the same or a
    /// larger ID. The nodes in `map` become members even if they are down, because they may hold
    /// the only copy of some writes.
    pub fn merge_map(&mut self, map: &ShardMap) {
        if map.id() > self.newest_map.id() {
            self.newest_map = map.clone();
            for node in map.nodes() {
                self.records.entry(node).or_default();
            }
        }
    }

    /// Makes `map` the one that routes requests, unless the active map has the same or a larger ID.
    pub fn merge_active_map(&mut self, map: &ShardMap) {
        if map.id() > self.active_map.id() {
            self.merge_map(map);
            self.active_map = map.clone();
        }
    }

    /// Makes the newest shard map the one that routes requests, if the newest map's ID is `map`.
    /// Does nothing if the newest map has another ID.
    pub fn activate_map(&mut self, map: MapId) {
        if self.newest_map.id() == map {
            self.active_map = self.newest_map.clone();
        }
    }

    /// True if both states have the same members and generations, the same decisions to forget
    /// members, and the same newest shard map.
    pub fn agrees_with(&self, other: &Self) -> bool {
        let outline = |state: &Self| {
            (
                state.newest_map.id(),
                state.records.len(),
                state.forget_decisions.len(),
            )
        };
        outline(self) == outline(other)
            && self.records == other.records
            && self.forget_decisions == other.forget_decisions
    }

    /// Merges a peer's state into this one, keeping the later entry for each member and map.
    pub fn merge(&mut self, other: &Self) {
        for (member, record) in &other.records {
            self.merge_record(*member, *record);
        }
        for (member, decision) in &other.forget_decisions {
            let known = self.forget_decisions.entry(*member).or_insert(*decision);
            *known = (*known).max(*decision);
        }
        self.merge_removals(other);
        self.merge_map(&other.newest_map);
        self.merge_active_map(&other.active_map);
        self.prune_forgotten();
    }

    fn prune_forgotten(&mut self) {
        let forgotten = self.records.iter().filter(|(_, record)| record.forgotten);
        let decided_at = |member| {
            self.forget_decisions
                .get(member)
                .map(|decision| decision.decided_at)
        };
        let mut forgotten: Vec<_> = forgotten
            .map(|(member, record)| (decided_at(member), record.generation, *member))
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
mod tests {
    use super::*;
    use crate::core::id::ShardId;
    use crate::core::id::timestamp::Timestamp;
    use crate::core::sharding::map::MapOrigin;
    use crate::core::testing::member;

    fn generation(ms: u64) -> Generation {
        Generation::new(ms, 0)
    }

    fn identity(n: u16, ms: u64) -> NodeIdentity {
        NodeIdentity {
            member: member(n),
            generation: generation(ms),
        }
    }

    /// Returns the state that node `n` holds in a cluster of four nodes, all started at 1,000 ms.
    fn cluster(n: u16) -> ClusterState {
        let members: Vec<Member> = (1..=4).map(member).collect();
        let mut cluster = ClusterState::new(
            member(n),
            generation(1_000),
            &members,
            ShardMap::unsharded(),
        );
        for other in members {
            cluster.record_generation(other, generation(1_000));
        }
        cluster
    }

    fn decision(by: u16) -> ForgetDecision {
        ForgetDecision {
            decided_at: Timestamp::from_ms(5_000),
            decided_by: member(by),
            by_operator: true,
        }
    }

    #[test]
    fn merging_adds_unknown_members_with_their_generations() {
        let mut one = cluster(1);
        let mut other = cluster(2);
        other.record_generation(member(7), generation(3_000));
        one.merge(&other);
        assert!(one.is_member(member(7)) && one.agrees_with(&other));
        assert!(one.has_ended(identity(7, 2_000)) && !one.has_ended(identity(7, 3_000)));
    }

    #[test]
    fn two_sides_that_have_forgotten_each_other_merge_and_both_renew() {
        let mut one = cluster(1);
        let mut four = cluster(4);
        one.forget(member(4), decision(1));
        four.forget(member(1), decision(4));
        one.merge(&four);
        four.merge(&one);
        assert_eq!(one, four);
        assert!(one.has_ended(identity(1, 1_000)) && one.has_ended(identity(4, 1_000)));
        one.record_generation(member(1), generation(6_000));
        four.record_generation(member(4), generation(6_000));
        one.merge(&four);
        assert_eq!(one.members().count(), 4);
    }

    #[test]
    fn a_decision_concerns_only_the_member_that_it_names() {
        let mut here = cluster(1);
        let mut there = cluster(2);
        for side in [&mut here, &mut there] {
            side.forget(member(4), decision(1));
        }
        there.record_generation(member(4), generation(6_000));
        let later = ForgetDecision {
            decided_at: Timestamp::from_ms(9_000),
            ..decision(1)
        };
        here.forget(member(3), later);
        there.merge(&here);
        assert!(there.is_member(member(4)) && !there.is_member(member(3)));
    }

    #[test]
    fn a_new_map_is_pending_until_activated_and_its_nodes_become_members() {
        let mut cluster = cluster(1);
        let origin = MapOrigin {
            author: member(1),
            wall_ms: 9,
        };
        let nodes = [1, 2, 3, 9].map(member);
        let map = cluster.newest_map().resharded(nodes, 2, origin).unwrap();
        cluster.merge_map(&map);
        assert_eq!(cluster.active_map(), &ShardMap::unsharded());
        assert!(cluster.is_member(member(9)));
        assert!(
            cluster.slots_of(member(1)) == SlotSet::all(),
            "the slots of both maps count while the new one is pending"
        );
        cluster.activate_map(map.id());
        assert_eq!(
            cluster.active_map().shard_of_node(member(1).address()),
            Some(ShardId(0))
        );
        assert_eq!(
            cluster
                .shard_peers(member(1))
                .into_iter()
                .collect::<Vec<_>>(),
            [member(2)]
        );
    }

    #[test]
    fn the_number_of_forgotten_records_is_bounded() {
        let mut cluster = cluster(1);
        for n in 0..=FORGOTTEN_MAX {
            let forgotten = member(10 + u16::try_from(n % 200).unwrap());
            let forgotten =
                Member::new(format!("10.1.{}.1:80", n % 250).parse().unwrap()).max(forgotten);
            let mut decision = decision(1);
            decision.decided_at = Timestamp::from_ms(5_000 + n as u64);
            cluster.forget(forgotten, decision);
        }
        let known = cluster.known_members().count();
        assert!(known <= FORGOTTEN_MAX + 4, "{known}");
    }

    #[test]
    fn while_a_map_is_pending_writes_go_to_the_owners_under_both_maps() {
        let all = [1, 2, 3, 4].map(member);
        let first = ShardMap::initial(all, 2).unwrap();
        let origin = MapOrigin {
            author: member(1),
            wall_ms: 1,
        };
        let next = first.resharded(all, 1, origin).unwrap();
        let mut cluster = ClusterState::new(member(1), Generation::new(1, 0), &all, first);
        assert_eq!(cluster.shard_peers(member(1)), [member(3)].into());
        cluster.merge_map(&next);
        assert_eq!(cluster.shard_peers(member(1)), [2, 3, 4].map(member).into());
    }

    fn numbered(n: u64) -> Member {
        Member::new(format!("10.1.0.1:{}", 1_000 + n).parse().unwrap())
    }

    #[test]
    fn beyond_the_limit_the_earliest_forgotten_members_are_dropped() {
        let mut cluster = cluster(1);
        let count = FORGOTTEN_MAX as u64 + 2;
        for n in (0..count).rev() {
            let decision = ForgetDecision {
                decided_at: Timestamp::from_ms(5_000 + n),
                ..decision(1)
            };
            cluster.forget(numbered(n), decision);
        }
        let kept = (0..count).filter(|n| cluster.is_forgotten(numbered(*n), generation(1)));
        assert!(kept.eq(2..count));
        assert_eq!(cluster.forget_decisions().count(), FORGOTTEN_MAX);
        assert_eq!(cluster.members().count(), 4);
    }

    #[test]
    fn beyond_the_limit_the_oldest_removal_marks_are_dropped() {
        let mut cluster = cluster(1);
        for n in 0..300 {
            cluster.set_removal_mark(numbered(n), generation(1), true, 5_000);
        }
        let kept = (0..300).filter(|n| cluster.is_removed(numbered(*n), generation(1)));
        assert!(kept.eq(300 - 256..300));
    }

    #[test]
    fn a_decision_covers_the_generations_that_started_up_to_100_ms_after_it() {
        let mut cluster = cluster(1);
        cluster.forget(member(2), decision(1));
        let is_forgotten = |ms| cluster.is_forgotten(member(2), generation(ms));
        assert!(is_forgotten(1_000) && is_forgotten(5_100) && !is_forgotten(5_101));
        assert!(cluster.is_forgotten(member(2), Generation::UNKNOWN));
        assert!(!cluster.is_forgotten(member(1), Generation::UNKNOWN));
    }

    #[test]
    fn a_superseded_map_is_not_activated() {
        let mut cluster = cluster(1);
        let [earlier, later] = [1, 2].map(|wall_ms| {
            let author = member(1);
            let nodes = (1..=4).map(member);
            let origin = MapOrigin { author, wall_ms };
            ShardMap::unsharded().resharded(nodes, 2, origin).unwrap()
        });
        cluster.merge_map(&later);
        cluster.merge_map(&earlier);
        cluster.activate_map(earlier.id());
        assert_eq!(cluster.newest_map(), &later);
        assert_eq!(cluster.active_map(), &ShardMap::unsharded());
    }

    #[test]
    fn a_restart_adds_new_members_but_does_not_restore_forgotten_ones() {
        let mut stored = cluster(1);
        stored.forget(member(4), decision(1));
        let resumed = stored.resumed(member(1), generation(9_000), &[4, 5].map(member));
        assert!(resumed.members().eq([1, 2, 3, 5].map(member)));
        assert_eq!(resumed.generation(member(1)), generation(9_000));
    }

    #[test]
    fn a_node_at_a_new_address_takes_its_old_place_unless_the_old_address_is_in_use() {
        let map = ShardMap::initial((1..=4).map(member), 2).unwrap();
        let origin = MapOrigin {
            author: member(9),
            wall_ms: 5_000,
        };
        let mut moved = ClusterState::new(member(9), generation(5_000), &[], map.clone());
        let mut reused = moved.clone();
        moved.record_address_change(member(2), generation(1_000), origin);
        assert!(!moved.is_member(member(2)));
        assert!(moved.newest_map().is_owner(member(9), ShardId(1)));

        reused.record_generation(member(2), generation(2_000));
        reused.record_address_change(member(2), generation(1_000), origin);
        assert!(reused.is_member(member(2)));
        assert_eq!(reused.newest_map(), &map);
    }
}
