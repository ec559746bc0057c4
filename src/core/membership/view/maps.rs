//! Changes of the shard map that somebody asks for.
//!
//! Any node makes the next map, of the newest one that it knows and the nodes in its view. Nobody else is asked first: of two maps made at
//! the same time the one with the larger id holds, and what the other one was to change has to be asked for again.

use super::{Membership, MembershipEffect, MembershipEvent};
use crate::core::Millis;
use crate::core::id::writer::{Generation, Member};
use crate::core::id::{Address, ShardId};
use crate::core::sharding::map::{MapId, MapOrigin, ShardMap};

/// A change of the shard map.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MapChange {
    /// One more node keeps a shard; keys stay where they are.
    AddMember {
        /// Who.
        node: Address,
        /// Which.
        shard: ShardId,
    },
    /// The nodes in the view keep so many shards, evenly.
    Reshard {
        /// How many.
        shards: usize,
    },
}

/// What became of a request to change the shard map.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MapOutcome {
    /// This new map is pending, here and, as it spreads, everywhere.
    Created(MapId),
    /// By this map it is so already; nothing was changed.
    AlreadyMember(MapId),
    /// There is no such shard; nothing was changed.
    NoSuchShard,
    /// The node to be added is not in the view; nothing was changed.
    NotInView,
    /// The node to be added keeps another shard; nothing was changed.
    InAnotherShard,
    /// There are not two nodes in the view for each shard; nothing was changed.
    TooFewNodes,
    /// This node is itself out of the view, so its word does not count; nothing was changed.
    SelfRemoved,
}

impl Membership {
    /// Makes the next map, as asked.
    pub fn change_map(
        &mut self,
        change: MapChange,
        now: Millis,
        wall_ms: u64,
    ) -> (MapOutcome, Vec<MembershipEffect>) {
        let by = Member::new(self.own_address);
        match self.build_map(
            change,
            MapOrigin {
                author: by,
                wall_ms,
            },
        ) {
            Ok(map) => {
                self.cluster.merge_map(&map);
                (MapOutcome::Created(map.id()), self.reconcile(now))
            }
            Err(outcome) => (outcome, Vec::new()),
        }
    }

    fn build_map(&self, change: MapChange, made: MapOrigin) -> Result<ShardMap, MapOutcome> {
        if self.left || self.is_removed() {
            return Err(MapOutcome::SelfRemoved);
        }
        let newest = self.cluster.newest_map();
        match change {
            MapChange::AddMember { node, shard } => self.build_map_with_member(node, shard, made),
            MapChange::Reshard { shards } => {
                let nodes = self.view().into_iter().map(Member::new);
                let dealt = newest.resharded(nodes, shards, made);
                dealt.map_err(|_| MapOutcome::TooFewNodes)
            }
        }
    }

    fn build_map_with_member(
        &self,
        node: Address,
        shard: ShardId,
        made: MapOrigin,
    ) -> Result<ShardMap, MapOutcome> {
        let (newest, member) = (self.cluster.newest_map(), Member::new(node));
        // There may be nobody at that address. A map that names it would make it a member for whom all others wait.
        let was_heard = self.cluster.is_member(member)
            && self.cluster.generation(member) != Generation::UNKNOWN;
        if !newest.has_shard(shard) {
            Err(MapOutcome::NoSuchShard)
        } else if !self.is_in_view(node) || !was_heard {
            Err(MapOutcome::NotInView)
        } else if newest.is_owner(member, shard) {
            Err(MapOutcome::AlreadyMember(newest.id()))
        } else {
            let next = newest.with_member(member, shard, made);
            next.ok_or(MapOutcome::InAnotherShard)
        }
    }

    /// A map that others have made at the same time may still name this node by the address that it had before. To be called after each tick.
    pub fn check_address_change(&mut self, now: Millis, wall_ms: u64) -> Vec<MembershipEffect> {
        let by = Member::new(self.own_address);
        let Some((old, ended)) = self.previous_identity.filter(|(old, _)| *old != by) else {
            return Vec::new();
        };
        let before = self.cluster.newest_map().id();
        self.cluster.record_address_change(
            old,
            ended,
            MapOrigin {
                author: by,
                wall_ms,
            },
        );
        if self.cluster.newest_map().id() == before {
            return Vec::new();
        }
        self.reconcile(now)
    }

    /// A peer goes by this map.
    pub fn merge_map(&mut self, map: &ShardMap, now: Millis) -> Vec<MembershipEffect> {
        self.cluster.merge_map(map);
        self.reconcile(now)
    }

    /// All who are up have what is theirs by this map.
    pub fn activate_map(&mut self, map: MapId, now: Millis) -> Vec<MembershipEffect> {
        self.cluster.activate_map(map);
        self.reconcile(now)
    }

    /// What is to be told about the map since this was last asked.
    pub(super) fn take_map_event(&mut self) -> Option<MembershipEvent> {
        let map = self.cluster.active_map();
        let id = map.id();
        let before = std::mem::replace(&mut self.reported_map, id);
        (before < id).then(|| MembershipEvent::MapActivated {
            id,
            shards: map.shard_count(),
            own_shard: map.shard_of_node(self.own_address),
            settings_conflict: id.conflicts_with(&before),
        })
    }
}
