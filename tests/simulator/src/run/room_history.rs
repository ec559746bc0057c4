//! Remembers the recent states that can explain a full store, because a 507 reaches its client
//! some time after its cause.

use std::collections::BTreeMap;

use causet::core::sharding::map::{MapId, ShardMap};

use super::Cluster;

/// A node that has reached a majority for this long has compared their clocks.
const CLOCK_CHECK_MS: u64 = 1_000;

#[derive(Debug, Default)]
pub(super) struct RoomHistory {
    /// Each shard map, and when it was last active at some node.
    maps: BTreeMap<MapId, (ShardMap, u64)>,
    /// When each node last had no time that a majority had checked. Zero if it is not listed.
    unchecked_ms: BTreeMap<usize, u64>,
    /// When each node was last running.
    running_ms: BTreeMap<usize, u64>,
    observed_ms: u64,
}

impl RoomHistory {
    /// Records that a process has ended, so that the next one must check its time again.
    pub(super) fn record_end(&mut self, node: usize, at_ms: u64) {
        self.unchecked_ms.insert(node, at_ms);
    }

    /// Records the nodes' maps, and which nodes have yet to reach a majority.
    pub(super) fn observe(&mut self, cluster: &Cluster, at_ms: u64) {
        for at in 0..cluster.addresses.len() {
            let mut reachable = 0;
            if let Some(topology) = cluster.node(at).map(|it| it.handle().topology()) {
                self.maps
                    .insert(topology.map.id(), (topology.map.clone(), at_ms));
                self.running_ms.insert(at, at_ms);
                // A peer whose first dial is pending counts as reachable, but has no round trip.
                let measured = topology.round_trips_ms.keys();
                reachable = 1 + measured.filter(|it| topology.is_reachable(**it)).count();
            }
            if 2 * reachable <= cluster.addresses.len() && self.was_unchecked(at, self.observed_ms)
            {
                self.unchecked_ms.insert(at, at_ms);
            }
        }
        self.observed_ms = at_ms;
    }

    /// Returns the maps that were active at `since_ms` or later.
    pub(super) fn maps(&self, since_ms: u64) -> impl Iterator<Item = ShardMap> {
        let recent = self.maps.values().filter(move |(_, ms)| *ms >= since_ms);
        recent.map(|(map, _)| map.clone())
    }

    /// True if the node has run without a checked time since `since_ms`.
    pub(super) fn expires_late(&self, node: usize, since_ms: u64) -> bool {
        self.running_ms.get(&node) >= Some(&since_ms) && self.was_unchecked(node, since_ms)
    }

    /// True if, at `since_ms` or later, the node had not reached a majority since its start.
    fn was_unchecked(&self, node: usize, since_ms: u64) -> bool {
        self.unchecked_ms.get(&node).unwrap_or(&0) + CLOCK_CHECK_MS >= since_ms
    }
}
