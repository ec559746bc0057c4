//! Asks the members for their sizes, and refuses a reshard that would fill a store.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;

use super::error::ServiceError;
use super::status::PeerSource;
use crate::core::id::writer::Member;
use crate::core::sharding::map::{MapOrigin, ShardMap};
use crate::core::sharding::routing::Topology;
use crate::status::capacity::shortfall;
use crate::status::links::allowance;
use crate::status::poll::{MEMBER_TIMEOUT, ReportSource};

/// Succeeds if `shards` does not lower the shard count, or if the data fits.
pub(super) async fn check(source: &PeerSource<'_>, shards: usize) -> Result<(), ServiceError> {
    let topology = source.handle.topology();
    let is_lower = shards < topology.map.shard_count() as usize && !topology.is_removed();
    // The `View` actor gives the reason if it can make no map.
    let Some(planned) = is_lower.then(|| plan(&topology, shards)).flatten() else {
        return Ok(());
    };
    let round_trip_ms = topology.round_trips_ms.values().copied().max();
    let limit = MEMBER_TIMEOUT + allowance(Duration::from_millis(round_trip_ms.unwrap_or(0)));
    let nodes = topology.view.iter();
    let reports = nodes.map(async |&node| Some((node, source.report(node, limit).await?.gauges)));
    let reports: BTreeMap<_, _> = join_all(reports).await.into_iter().flatten().collect();
    for shard in topology.map.shards() {
        let owners = topology.members(shard).unwrap_or_default();
        // A shard of unknown size must not pass for an empty one.
        if !owners.is_empty() && !owners.iter().any(|owner| reports.contains_key(owner)) {
            return Err(ServiceError::ShardDown(shard));
        }
    }
    match shortfall(&topology.map, &planned, &reports) {
        Some(shortfall) => Err(ServiceError::DataDoesNotFit(Box::new(shortfall))),
        None => Ok(()),
    }
}

/// Returns the assignment that a reshard of the active map would make.
fn plan(topology: &Topology, shards: usize) -> Option<ShardMap> {
    let nodes = topology
        .view
        .iter()
        .map(|node| (Member::new(*node), topology.zones.get(node)));
    let origin = MapOrigin {
        author: Member::new(topology.own_address),
        wall_ms: 0,
    };
    topology
        .map
        .resharded_over_zones(nodes, shards, origin)
        .ok()
}
