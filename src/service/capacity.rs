//! Asks the members for their sizes, and refuses a reshard that would fill a store or a machine.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;

use super::error::ServiceError;
use super::status::PeerSource;
use crate::core::id::writer::Member;
use crate::core::sharding::map::{MapOrigin, ShardMap};
use crate::core::sharding::routing::Topology;
use crate::status::capacity::{copy_shortfall, shortfall};
use crate::status::links::allowance;
use crate::status::poll::{MEMBER_TIMEOUT, ReportSource};

/// Succeeds if the data fits. A reshard that keeps or raises the shard count fills no store.
pub(super) async fn check(source: &PeerSource<'_>, shards: usize) -> Result<(), ServiceError> {
    let topology = source.handle.topology();
    let is_lower = shards < topology.map.shard_count() as usize;
    // The `View` actor gives the reason if it can make no map.
    let Some(planned) = plan(&topology, shards).filter(|_| !topology.is_removed()) else {
        return Ok(());
    };
    let holds_two_shards = |node| {
        let old = topology.map.slots_of(node);
        !old.is_empty() && !planned.slots_of(node).difference(&old).is_empty()
    };
    if !is_lower && !planned.nodes().any(holds_two_shards) {
        return Ok(());
    }
    let round_trip_ms = topology.round_trips_ms.values().copied().max();
    let limit = MEMBER_TIMEOUT + allowance(Duration::from_millis(round_trip_ms.unwrap_or(0)));
    let nodes = topology.view.iter();
    let reports = nodes.map(async |&node| Some((node, source.report(node, limit).await?.gauges)));
    let reports: BTreeMap<_, _> = join_all(reports).await.into_iter().flatten().collect();
    for shard in topology.map.shards() {
        let owners = topology.members(shard).unwrap_or_default();
        // A shard of unknown size must not pass for an empty one.
        if is_lower && !owners.is_empty() && !owners.iter().any(|owner| reports.contains_key(owner))
        {
            return Err(ServiceError::ShardDown(shard));
        }
    }
    let in_store = shortfall(&topology.map, &planned, &reports).filter(|_| is_lower);
    match in_store.or_else(|| copy_shortfall(&topology.map, &planned, &reports)) {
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
