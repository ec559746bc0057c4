//! Chooses the owners of each shard in a reshard.
//!
//! The assignment has three goals, and pursues each only as far as the earlier ones allow:
//!
//! 1. The sizes of the shards differ by at most one.
//! 2. The shard with the fewest zones has as many as possible, then the next one, and so on. This
//!    also maximizes the sum over all shards.
//! 3. As many nodes as possible keep their shard, and with it most of their data.
//!
//! The first step computes *quotas*: how many nodes of each zone each shard gets. The second step
//! fills the quotas, first with the nodes that already own the shard.
//!
//! A shard's nodes are not balanced among its zones. That would move nodes, and the shard would
//! survive no more failures of zones.

use std::cmp::Reverse;

use super::flow::{EdgeId, Network, Vertex};
use crate::core::id::writer::Member;

/// A node that is to be assigned to a shard.
#[derive(Debug, Clone, Copy)]
pub(super) struct Candidate {
    pub(super) member: Member,
    /// The shard that the node owns now. `None` if it owns none, or one that the new map lacks.
    pub(super) shard: Option<usize>,
}

/// Returns the sorted owners of each shard. `zones` holds the nodes of each zone, sorted by address.
pub(super) fn assign(zones: &[Vec<Candidate>], shards: usize) -> Vec<Vec<Member>> {
    let quotas = match zones {
        [nodes] => vec![even_quotas(nodes, shards)],
        _ => spread_quotas(zones, shards),
    };
    let mut owners = vec![Vec::new(); shards];
    for (nodes, quotas) in zones.iter().zip(quotas) {
        fill_quotas(nodes, quotas, &mut owners);
    }
    for members in &mut owners {
        members.sort_unstable();
    }
    owners
}

/// Returns how many of `nodes` own each shard now.
fn current_counts(nodes: &[Candidate], shards: usize) -> Vec<usize> {
    let mut counts = vec![0; shards];
    for shard in nodes.iter().filter_map(|node| node.shard) {
        counts[shard] += 1;
    }
    counts
}

/// Returns the quotas in a cluster of one zone. The spare nodes go to the shards that already have
/// the most owners, to minimize moves.
fn even_quotas(nodes: &[Candidate], shards: usize) -> Vec<usize> {
    let counts = current_counts(nodes, shards);
    let mut order: Vec<usize> = (0..shards).collect();
    order.sort_by_key(|shard| (Reverse(counts[*shard]), *shard));
    let mut quotas = vec![nodes.len() / shards; shards];
    for shard in order.into_iter().take(nodes.len() % shards) {
        quotas[shard] += 1;
    }
    quotas
}

/// Adds the nodes of one zone to `owners`. Nodes with lower addresses are the first to stay.
fn fill_quotas(nodes: &[Candidate], mut quotas: Vec<usize>, owners: &mut [Vec<Member>]) {
    debug_assert_eq!(quotas.iter().sum::<usize>(), nodes.len());
    let mut moving = Vec::new();
    for node in nodes {
        match node.shard.filter(|shard| quotas[*shard] > 0) {
            Some(shard) => {
                quotas[shard] -= 1;
                owners[shard].push(node.member);
            }
            None => moving.push(node.member),
        }
    }
    let mut moving = moving.into_iter();
    for (members, quota) in owners.iter_mut().zip(quotas) {
        members.extend(moving.by_ref().take(quota));
    }
}

/// Returns the quotas of each zone, from a minimum-cost flow in which each node is one unit.
fn spread_quotas(zones: &[Vec<Candidate>], shards: usize) -> Vec<Vec<usize>> {
    let mut model = FlowModel::new(zones.iter().map(Vec::len).sum(), shards);
    let routes: Vec<_> = zones.iter().map(|nodes| model.add_zone(nodes)).collect();
    let flow = |edges: &[EdgeId; 2]| edges.iter().map(|edge| model.network.flow(*edge)).sum();
    let quotas = routes.iter().map(|zone| zone.iter().map(flow).collect());
    quotas.collect()
}

/// The goals of the assignment as a flow network.
///
/// ```text
/// zone ─ stay or move ─▶ cell ─▶ distinct ─▶ shard ─▶ spare ─▶ sink
///                          └──── repeated ────▲ └───────────────▲
/// ```
///
/// Each pair of a zone and a shard has a *cell*. Only one unit of a cell can pass the shard's
/// `distinct` vertex. Each further zone of a shard costs one step more than the previous one, and a
/// repeated zone costs most, so a scarce zone goes to the shard with the fewest zones. A move costs
/// 1, and a step costs more than all moves together. The capacities into the sink add up to the
/// number of nodes, which forces even sizes.
struct FlowModel {
    network: Network,
    sink: Vertex,
    /// The `distinct` and the `shard` vertex of each shard.
    shards: Vec<(Vertex, Vertex)>,
    size_max: usize,
    repeat_cost: usize,
}

impl FlowModel {
    fn new(nodes: usize, shards: usize) -> Self {
        let (size_max, step) = (nodes.div_ceil(shards), nodes + 1);
        let mut network = Network::default();
        let (spare, sink) = (network.add_vertex(), network.add_vertex());
        network.add_edge(spare, sink, nodes % shards, 0);
        let add_shard = |_| {
            let (distinct, shard) = (network.add_vertex(), network.add_vertex());
            for earlier_zones in 0..size_max {
                network.add_edge(distinct, shard, 1, earlier_zones * step);
            }
            network.add_edge(shard, sink, nodes / shards, 0);
            network.add_edge(shard, spare, 1, 0);
            (distinct, shard)
        };
        Self {
            shards: (0..shards).map(add_shard).collect(),
            network,
            sink,
            size_max,
            repeat_cost: size_max * step,
        }
    }

    /// Adds a zone and routes its nodes, which may reroute those of earlier zones. Returns for each
    /// shard the two edges that carry the zone's nodes to it.
    fn add_zone(&mut self, nodes: &[Candidate]) -> Vec<[EdgeId; 2]> {
        let network = &mut self.network;
        let zone = network.add_vertex();
        let mut routes = Vec::new();
        let counts = current_counts(nodes, self.shards.len());
        for (&(distinct, shard), count) in self.shards.iter().zip(counts) {
            let cell = network.add_vertex();
            network.add_edge(cell, distinct, 1, 0);
            network.add_edge(cell, shard, self.size_max, self.repeat_cost);
            let stay = network.add_edge(zone, cell, count, 0);
            routes.push([stay, network.add_edge(zone, cell, self.size_max, 1)]);
        }
        for _ in nodes {
            network.send_unit(zone, self.sink);
        }
        routes
    }
}

#[cfg(test)]
mod tests;
