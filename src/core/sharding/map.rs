//! Which nodes keep which shard.
//!
//! A [`ShardMap`] is a value that travels whole: it names every member of every shard. It says where copies are, and nothing about the names
//! of writes. Of two maps the one with the larger [`MapId`] holds, so that all nodes end with the same one, whatever reaches them in which order.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::{Arc, OnceLock};

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::Xxh3;

use super::placement;
use crate::core::id::writer::{Member, ShardRange};
use crate::core::id::{Address, Key, ShardId};
use crate::core::sharding::slots::SlotSet;

/// Nodes without which a shard would not survive the loss of one.
pub const REPLICAS_MIN: usize = 2;

/// The name of a map: (epoch, stamp, maker), ordered so.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize,
)]
pub struct MapId {
    /// Higher than that of the map before, unless a member was added to it.
    epoch: u64,
    /// Wall-clock milliseconds of its making; for a map without a maker a hash of what it says, or 0.
    timestamp: u64,
    /// Who made it; `None` for a map that nodes derive from their settings.
    author: Option<Member>,
}

impl MapId {
    /// That of a cluster's first map that names shards.
    const FIRST_EPOCH: u64 = 1;
    /// Nothing could supersede a map with more.
    const FIELD_LIMIT: u64 = 1 << 51;

    /// Higher after each reshard; 0 if nodes were told of no shards.
    pub fn epoch(&self) -> u64 {
        self.epoch
    }

    /// Whether nodes have derived both maps from their own settings, and these were not the same.
    pub fn conflicts_with(&self, other: &Self) -> bool {
        let is_first = |id: &Self| id.epoch == Self::FIRST_EPOCH && id.author.is_none();
        is_first(self) && is_first(other) && self != other
    }
}

impl fmt::Display for MapId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.author {
            None if self.timestamp == 0 => write!(f, "{}", self.epoch),
            None => write!(f, "{}.{}", self.epoch, self.timestamp),
            Some(maker) => write!(f, "{}.{}.{maker}", self.epoch, self.timestamp),
        }
    }
}

/// An assignment of nodes to shards, and by the number of shards that of keys.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(try_from = "EncodedMap", into = "EncodedMap")]
pub struct ShardMap {
    id: MapId,
    /// Of each shard its members, sorted. None: one shard, which every node keeps. Shared, for a map is copied much more often than made.
    shards: Arc<Vec<Vec<Member>>>,
    /// The slots of each shard, once somebody has asked for them.
    slots: Arc<OnceLock<Vec<SlotSet>>>,
}

impl PartialEq for ShardMap {
    fn eq(&self, other: &Self) -> bool {
        self.id == other.id && self.shards == other.shards
    }
}

impl Eq for ShardMap {}

type EncodedMap = (MapId, Vec<Vec<Member>>);

/// Nodes that cannot be dealt to so many shards.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("{shards} shards need {REPLICAS_MIN} nodes each, and there are {nodes} nodes")]
pub struct TooFewNodes {
    /// How many shards were asked for.
    pub shards: usize,
    /// How many nodes there are.
    pub nodes: usize,
}

/// A map on the wire that nobody can have made; what it came with changed nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("a shard map that contradicts itself")]
pub struct InvalidShardMap;

/// By whom and when a map is made.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MapOrigin {
    /// By whom.
    pub author: Member,
    /// Wall-clock milliseconds.
    pub wall_ms: u64,
}

impl ShardMap {
    fn new(id: MapId, shards: Vec<Vec<Member>>) -> Self {
        Self {
            id,
            shards: Arc::new(shards),
            slots: Arc::default(),
        }
    }

    /// That of a cluster whose nodes were told of no shards: one shard, in which all are.
    pub fn unsharded() -> Self {
        Self::new(MapId::default(), Vec::new())
    }

    /// The first map of a sharded cluster: `nodes`, sorted, are dealt to the shards one by one.
    ///
    /// # Errors
    /// [`TooFewNodes`] unless every shard gets [`NODES_MIN`]. At least one shard must be asked for.
    pub fn initial(
        nodes: impl IntoIterator<Item = Member>,
        shards: usize,
    ) -> Result<Self, TooFewNodes> {
        let nodes = require_enough_nodes(nodes, shards)?;
        let mut dealt = vec![Vec::new(); shards];
        for (place, node) in nodes.into_iter().enumerate() {
            dealt[place % shards].push(node);
        }
        Ok(Self::new(initial_id(&dealt), dealt))
    }

    /// The next map, by which `nodes` keep so many shards, evenly, and as many of them as that allows the one that they keep now. All who
    /// know this map and the nodes deal alike.
    ///
    /// # Errors
    /// [`TooFewNodes`] as in [`first`](Self::first).
    pub fn resharded(
        &self,
        nodes: impl IntoIterator<Item = Member>,
        shards: usize,
        made: MapOrigin,
    ) -> Result<Self, TooFewNodes> {
        let nodes = require_enough_nodes(nodes, shards)?;
        let mut dealt: Vec<Vec<Member>> = vec![Vec::new(); shards];
        let mut free = Vec::new();
        for node in &nodes {
            let kept = self.range_of(*node).map(|group| group.shard().0 as usize);
            let kept = kept.filter(|_| self.is_sharded());
            match kept.and_then(|shard| dealt.get_mut(shard)) {
                Some(members) => members.push(*node),
                None => free.push(*node),
            }
        }
        // The larger shares go to those who keep the most.
        let mut order: Vec<usize> = (0..shards).collect();
        order.sort_by_key(|shard| (std::cmp::Reverse(dealt[*shard].len()), *shard));
        let mut sizes = vec![nodes.len() / shards; shards];
        for shard in order.into_iter().take(nodes.len() % shards) {
            sizes[shard] += 1;
        }
        for (members, share) in dealt.iter_mut().zip(&sizes) {
            free.extend(members.drain(members.len().min(*share)..));
        }
        free.sort_unstable();
        let mut free = free.into_iter();
        for (members, share) in dealt.iter_mut().zip(sizes) {
            let missing = share - members.len();
            members.extend(free.by_ref().take(missing));
            members.sort_unstable();
        }
        let id = MapId {
            epoch: self.id.epoch.max(MapId::FIRST_EPOCH) + 1,
            timestamp: made.wall_ms,
            author: Some(made.author),
        };
        Ok(Self::new(id, dealt))
    }

    /// The next map, by which one more node keeps a shard, and keys stay where they are; `None` if there is no such shard, if all nodes keep
    /// it, or if the node keeps one already.
    #[must_use]
    pub fn with_member(&self, node: Member, shard: ShardId, made: MapOrigin) -> Option<Self> {
        if !self.is_sharded() || self.range_of(node).is_some() {
            return None;
        }
        let mut shards = (*self.shards).clone();
        let members = shards.get_mut(usize::try_from(shard.0).ok()?)?;
        members.push(node);
        members.sort_unstable();
        // In the same epoch: a map that deals keys anew at the same time holds before it, or that would be undone.
        let id = MapId {
            epoch: self.id.epoch,
            timestamp: made.wall_ms.max(self.id.timestamp + 1),
            author: Some(made.author),
        };
        Some(Self::new(id, shards))
    }

    /// The next map, by which `new` keeps what `old` kept; `None` if that was nothing, or the new one keeps something itself.
    #[must_use]
    pub fn with_replaced_member(&self, old: Member, new: Member, made: MapOrigin) -> Option<Self> {
        let shard = self.range_of(old).filter(|_| self.is_sharded())?.shard();
        let mut moved = self.with_member(new, shard, made)?;
        let shards = Arc::make_mut(&mut moved.shards);
        for members in shards {
            members.retain(|member| *member != old);
        }
        Some(moved)
    }

    /// Its name.
    pub fn id(&self) -> MapId {
        self.id
    }

    /// Whether nodes were told of shards.
    pub fn is_sharded(&self) -> bool {
        !self.shards.is_empty()
    }

    /// How many shards there are, at least 1.
    pub fn shard_count(&self) -> u32 {
        u32::try_from(self.shards.len().max(1)).unwrap_or(u32::MAX)
    }

    /// All shards.
    pub fn shards(&self) -> impl Iterator<Item = ShardId> + use<> {
        (0..self.shard_count()).map(ShardId)
    }

    /// Whether there is such a shard.
    pub fn has_shard(&self, shard: ShardId) -> bool {
        shard.0 < self.shard_count()
    }

    /// The shard of a key.
    pub fn shard_of(&self, key: &Key) -> ShardId {
        placement::shard_of(placement::slot_of(key), self.shard_count())
    }

    /// What a node keeps, if anything.
    pub fn range_of(&self, node: Member) -> Option<ShardRange> {
        let shard = self.shards().find(|shard| self.is_owner(node, *shard))?;
        ShardRange::new(shard, self.shard_count())
    }

    /// The shard that the node at this address keeps, if any.
    pub fn shard_of_node(&self, node: Address) -> Option<ShardId> {
        let group = self.range_of(Member::new(node));
        group.map(ShardRange::shard)
    }

    /// The slots that a node keeps.
    pub fn slots_of(&self, node: Member) -> SlotSet {
        let slots = self.slots.get_or_init(|| {
            let mut slots = vec![SlotSet::empty(); self.shard_count() as usize];
            for slot in 0..placement::SLOTS {
                let shard = placement::shard_of(slot, self.shard_count());
                slots[shard.0 as usize].insert(slot);
            }
            slots
        });
        let group = self.range_of(node);
        group.map_or_else(SlotSet::empty, |group| {
            slots[group.shard().0 as usize].clone()
        })
    }

    /// Whether this node keeps this shard.
    pub fn is_owner(&self, node: Member, shard: ShardId) -> bool {
        if !self.is_sharded() {
            return self.has_shard(shard);
        }
        let members = usize::try_from(shard.0).ok();
        let members = members.and_then(|shard| self.shards.get(shard));
        members.is_some_and(|members| members.binary_search(&node).is_ok())
    }

    /// All nodes that it names.
    pub fn nodes(&self) -> impl Iterator<Item = Member> {
        self.shards.iter().flatten().copied()
    }
}

fn require_enough_nodes(
    nodes: impl IntoIterator<Item = Member>,
    shards: usize,
) -> Result<BTreeSet<Member>, TooFewNodes> {
    let nodes: BTreeSet<Member> = nodes.into_iter().collect();
    let most = (nodes.len() / REPLICAS_MIN).min(ShardRange::SHARDS_MAX as usize);
    if shards == 0 || most < shards {
        let nodes = nodes.len();
        return Err(TooFewNodes { shards, nodes });
    }
    Ok(nodes)
}

/// So that different maps, derived from different settings, have different ids.
fn initial_id(shards: &[Vec<Member>]) -> MapId {
    let mut hash = Xxh3::new();
    for members in shards {
        for member in members {
            let (high, low, last, port) = member.address().to_parts();
            hash.update(&high.to_le_bytes());
            hash.update(&low.to_le_bytes());
            hash.update(&last.to_le_bytes());
            hash.update(&port.to_le_bytes());
        }
        hash.update(b";");
    }
    MapId {
        epoch: MapId::FIRST_EPOCH,
        // Below all wall clocks: a map that somebody asked for holds before it.
        timestamp: (hash.digest() >> 32).max(1),
        author: None,
    }
}

impl TryFrom<EncodedMap> for ShardMap {
    type Error = InvalidShardMap;

    fn try_from((id, shards): EncodedMap) -> Result<Self, InvalidShardMap> {
        let sorted = shards
            .iter()
            .all(|members| members.is_sorted_by(|a, b| a < b));
        let filled = shards.iter().all(|members| members.len() >= REPLICAS_MIN);
        let all: Vec<&Member> = shards.iter().flatten().collect();
        let once = all.iter().collect::<BTreeSet<_>>().len() == all.len();
        let named = match (id.author, shards.is_empty()) {
            (Some(_), empty) => !empty && id.epoch >= MapId::FIRST_EPOCH,
            (None, true) => id == MapId::default(),
            (None, false) => id == initial_id(&shards),
        };
        let plausible = id.epoch.max(id.timestamp) < MapId::FIELD_LIMIT;
        (sorted && filled && once && named && plausible)
            .then(|| Self::new(id, shards))
            .ok_or(InvalidShardMap)
    }
}

impl From<ShardMap> for EncodedMap {
    fn from(map: ShardMap) -> Self {
        (map.id, Arc::unwrap_or_clone(map.shards))
    }
}

#[cfg(test)]
mod tests;
