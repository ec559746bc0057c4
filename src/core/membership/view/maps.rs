//! Handles requests to change the shard map (protocol §10).
//!
//! Any node may create the next map, from the newest map that it knows and the nodes in its view.
//! It does not coordinate with other nodes. If two nodes create maps concurrently, the map with the
//! larger ID wins. The operator must then request the losing map's change again.

use super::peer::PeerRecord;
use super::{Membership, MembershipEffect, MembershipEvent};
use crate::core::Millis;
use crate::core::id::writer::{Generation, Member};
use crate::core::id::{Address, ShardId};
use crate::core::membership::cluster::ClusterState;
use crate::core::sharding::map::{MapId, MapOrigin, ShardMap};
use crate::core::sharding::slots::SlotSet;

/// A requested change of the shard map.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MapChange {
    /// Makes a node an additional owner of a shard. Every key stays in its current shard.
    AddMember {
        /// The new owner.
        node: Address,
        /// The shard that the node is added to.
        shard: ShardId,
    },
    /// Changes the number of shards. Divides the nodes in the view evenly among the shards, and
    /// spreads each shard's owners over sites and zones.
    Reshard {
        /// The new number of shards.
        shards: usize,
    },
}

/// The result of a request to change the shard map.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MapOutcome {
    /// A map with this ID was created. The map spreads with heartbeats, and routes no requests yet.
    Created(MapId),
    /// In the map with this ID, the node already owns the shard; nothing was changed.
    AlreadyMember(MapId),
    /// The shard does not exist; nothing was changed.
    NoSuchShard,
    /// The node to add is not in the view, or has never responded; nothing was changed.
    NotInView,
    /// The node to add owns another shard; nothing was changed.
    InAnotherShard,
    /// The view has fewer than two nodes for each shard; nothing was changed.
    TooFewNodes,
    /// No owner of this shard is up, so the shard's keys cannot be copied; nothing was changed.
    ShardDown(ShardId),
    /// This node is removed or leaving, and may not change the map; nothing was changed.
    SelfRemoved,
}

impl Membership {
    /// Creates a shard map with the requested change. The map is pending: it routes no requests
    /// yet.
    pub fn change_map(
        &mut self,
        change: MapChange,
        now: Millis,
        wall_ms: u64,
    ) -> (MapOutcome, Vec<MembershipEffect>) {
        let author = Member::new(self.own_address);
        match self.build_map(change, MapOrigin { author, wall_ms }) {
            Ok(map) => {
                self.cluster.merge_map(&map);
                (MapOutcome::Created(map.id()), self.reconcile(now))
            }
            Err(outcome) => (outcome, Vec::new()),
        }
    }

    fn build_map(&self, change: MapChange, origin: MapOrigin) -> Result<ShardMap, MapOutcome> {
        if self.left || self.is_removed() {
            return Err(MapOutcome::SelfRemoved);
        }
        let newest = self.cluster.newest_map();
        match change {
            MapChange::AddMember { node, shard } => self.build_map_with_member(node, shard, origin),
            MapChange::Reshard { shards } => {
                let topology = self.topology();
                let map = newest.resharded_over(topology.located_view(), shards, origin);
                let map = map.map_err(|_| MapOutcome::TooFewNodes)?;
                self.require_owners(&SlotSet::all())?;
                Ok(map)
            }
        }
    }

    fn build_map_with_member(
        &self,
        node: Address,
        shard: ShardId,
        origin: MapOrigin,
    ) -> Result<ShardMap, MapOutcome> {
        let newest = self.cluster.newest_map();
        let member = Member::new(node);
        // Require that the node has been seen, because no node may exist at the address. A map that
        // listed the address would make that address a member, and all watermarks would wait for
        // that member.
        let was_seen = self.cluster.is_member(member)
            && self.cluster.generation(member) != Generation::UNKNOWN;
        if !newest.has_shard(shard) {
            Err(MapOutcome::NoSuchShard)
        } else if !self.is_in_view(node) || !was_seen {
            Err(MapOutcome::NotInView)
        } else if newest.is_owner(member, shard) {
            Err(MapOutcome::AlreadyMember(newest.id()))
        } else {
            let next = newest.with_member(member, shard, origin);
            let next = next.ok_or(MapOutcome::InAnotherShard)?;
            self.require_owners(&next.slots_of(member))?;
            Ok(next)
        }
    }

    /// Checks that the data of `slots` can be copied. Each shard of the active map that contains
    /// any of `slots` needs an owner that is up. A shard is exempt if an operator has told the
    /// cluster to stop waiting for all of the shard's owners.
    fn require_owners(&self, slots: &SlotSet) -> Result<(), MapOutcome> {
        let map = self.cluster.active_map();
        let is_up = |owner: &Member| self.is_up(*owner) || self.is_in_view(owner.address());
        let owners = self.cluster.members().chain(self.cluster.away_members());
        let (up, down): (Vec<_>, Vec<_>) = owners.partition(is_up);
        let needed = down
            .into_iter()
            .filter(|it| map.slots_of(*it).intersects(slots));
        let shards = needed.filter_map(|it| map.shard_of_node(it.address()));
        let unserved = shards.filter(|shard| !up.iter().any(|it| map.is_owner(*it, *shard)));
        unserved
            .min()
            .map_or(Ok(()), |shard| Err(MapOutcome::ShardDown(shard)))
    }

    /// Confirms the initial shard map once most of the map's nodes use that map. A confirmed map
    /// wins over any map that nodes derive from their settings. Returns true if this call confirmed
    /// the map.
    ///
    /// New nodes that are meant to join an existing cluster could be a majority of the nodes in
    /// their own initial map, and must not confirm that map. A majority therefore suffices only
    /// after this node has finished its search for a running cluster. Until then, all nodes of the
    /// map must use the map.
    pub(super) fn confirm_initial_map(&mut self) -> bool {
        let map = self.cluster.active_map();
        let Some(confirmed) = map.confirmed() else {
            return false;
        };
        let agrees = |node: &Address| {
            *node == self.own_address
                || self.peer(*node).and_then(PeerRecord::active_map) == Some(map.id())
        };
        let agreeing = map.nodes().map(Member::address).filter(agrees).count();
        let all = map.nodes().count();
        let is_due = agreeing == all || self.bootstrapped && 2 * agreeing > all;
        if is_due {
            self.cluster.merge_active_map(&confirmed);
        }
        is_due
    }

    /// If this node has moved to a new address, replaces its old address in the newest shard map.
    /// Call it after each tick, because a concurrently created map may list the old address again.
    pub fn check_address_change(&mut self, now: Millis, wall_ms: u64) -> Vec<MembershipEffect> {
        let author = Member::new(self.own_address);
        let Some((old, ended)) = self.previous_identity.filter(|(old, _)| *old != author) else {
            return Vec::new();
        };
        let outline = |cluster: &ClusterState| (cluster.newest_map().id(), cluster.is_away(old));
        let before = outline(&self.cluster);
        let origin = MapOrigin { author, wall_ms };
        self.cluster.record_address_change(old, ended, origin);
        if outline(&self.cluster) == before {
            return Vec::new();
        }
        self.reconcile(now)
    }

    /// Merges a shard map from a peer. A newer map becomes pending: known, but not yet in use.
    pub fn merge_map(&mut self, map: &ShardMap, now: Millis) -> Vec<MembershipEffect> {
        self.cluster.merge_map(map);
        self.reconcile(now)
    }

    /// Starts to route requests by the pending shard map with this ID. Call it once every node that
    /// is up has copied the slots that the map assigns to that node.
    pub fn activate_map(&mut self, map: MapId, now: Millis) -> Vec<MembershipEffect> {
        self.cluster.activate_map(map);
        self.reconcile(now)
    }

    /// Returns an event if the active map has changed since the last call.
    pub(super) fn take_map_event(&mut self) -> Option<MembershipEvent> {
        let map = self.cluster.active_map();
        let id = map.id();
        let before = std::mem::replace(&mut self.reported_map, id);
        (before < id && !id.confirms(&before)).then(|| MembershipEvent::MapActivated {
            id,
            shards: map.shard_count(),
            own_shard: map.shard_of_node(self.own_address),
            settings_conflict: id.conflicts_with(&before),
        })
    }
}
