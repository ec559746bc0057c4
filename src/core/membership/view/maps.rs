//! Changes of the shard map that somebody asks for.
//!
//! Any node makes the next map, of the newest one that it knows and the nodes in its view. Nobody else is asked first: of two maps made at
//! the same time the one with the larger id holds, and what the other one was to change has to be asked for again.

use super::{Effect, Event, Membership};
use crate::core::Millis;
use crate::core::id::writer::{Generation, Member};
use crate::core::id::{Address, ShardId};
use crate::core::sharding::map::{Made, MapId, ShardMap};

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
    Deal {
        /// How many.
        shards: usize,
    },
}

/// What became of a request to change the shard map.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MapOutcome {
    /// This new map is pending, here and, as it spreads, everywhere.
    Made(MapId),
    /// By this map it is so already; nothing was changed.
    AlreadyThere(MapId),
    /// There is no such shard; nothing was changed.
    NoSuchShard,
    /// The node to be added is not in the view; nothing was changed.
    NotInView,
    /// The node to be added keeps another shard; nothing was changed.
    InAnotherShard,
    /// There are not two nodes in the view for each shard; nothing was changed.
    TooFewNodes,
    /// This node is itself out of the view, so its word does not count; nothing was changed.
    NoSay,
}

impl Membership {
    /// Makes the next map, as asked.
    pub fn change_map(
        &mut self,
        change: MapChange,
        now: Millis,
        wall_ms: u64,
    ) -> (MapOutcome, Vec<Effect>) {
        let by = Member::at(self.own);
        match self.next_map(change, Made { by, wall_ms }) {
            Ok(map) => {
                self.cluster.take_map(&map);
                (MapOutcome::Made(map.id()), self.settle(now))
            }
            Err(outcome) => (outcome, Vec::new()),
        }
    }

    fn next_map(&self, change: MapChange, made: Made) -> Result<ShardMap, MapOutcome> {
        if self.left || self.is_removed() {
            return Err(MapOutcome::NoSay);
        }
        let newest = self.cluster.next();
        match change {
            MapChange::AddMember { node, shard } => self.with_member(node, shard, made),
            MapChange::Deal { shards } => {
                let nodes = self.view().into_iter().map(Member::at);
                let dealt = newest.dealt_anew(nodes, shards, made);
                dealt.map_err(|_| MapOutcome::TooFewNodes)
            }
        }
    }

    fn with_member(
        &self,
        node: Address,
        shard: ShardId,
        made: Made,
    ) -> Result<ShardMap, MapOutcome> {
        let (newest, member) = (self.cluster.next(), Member::at(node));
        // There may be nobody at that address. A map that names it would make it a member for whom all others wait.
        let was_heard =
            self.cluster.has(member) && self.cluster.generation(member) != Generation::UNKNOWN;
        if !newest.has(shard) {
            Err(MapOutcome::NoSuchShard)
        } else if !self.is_in_view(node) || !was_heard {
            Err(MapOutcome::NotInView)
        } else if newest.keeps(member, shard) {
            Err(MapOutcome::AlreadyThere(newest.id()))
        } else {
            let next = newest.with_member(member, shard, made);
            next.ok_or(MapOutcome::InAnotherShard)
        }
    }

    /// A map that others have made at the same time may still name this node by the address that it had before. To be called after each tick.
    pub fn mind_move(&mut self, now: Millis, wall_ms: u64) -> Vec<Effect> {
        let by = Member::at(self.own);
        let Some((old, ended)) = self.before.filter(|(old, _)| *old != by) else {
            return Vec::new();
        };
        let before = self.cluster.next().id();
        self.cluster.move_from(old, ended, Made { by, wall_ms });
        if self.cluster.next().id() == before {
            return Vec::new();
        }
        self.settle(now)
    }

    /// A peer goes by this map.
    pub fn learn_map(&mut self, map: &ShardMap, now: Millis) -> Vec<Effect> {
        self.cluster.take_map(map);
        self.settle(now)
    }

    /// All who are up have what is theirs by this map.
    pub fn put_in_force(&mut self, map: MapId, now: Millis) -> Vec<Effect> {
        self.cluster.put_in_force(map);
        self.settle(now)
    }

    /// What is to be told about the map since this was last asked.
    pub(super) fn map_news(&mut self) -> Option<Event> {
        let map = self.cluster.map();
        let id = map.id();
        let before = std::mem::replace(&mut self.told_map, id);
        (before < id).then(|| Event::MapInForce {
            id,
            shards: map.count(),
            own: map.shard_of_node(self.own),
            contradicts: id.contradicts(&before),
        })
    }
}
