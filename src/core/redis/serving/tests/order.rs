//! The serving owner of the shard of nodes 2, 4 and 6, as node 1 chooses it.

use std::collections::{BTreeMap, BTreeSet};

use crate::core::id::ShardId;
use crate::core::redis::serving::OwnerRank::{Member, Outside, Stopping, UnfitMember};
use crate::core::redis::serving::{OwnerRank, ServingOwners};
use crate::core::sharding::map::ShardMap;
use crate::core::sharding::routing::Topology;
use crate::core::testing::member;

/// Updates `owners` with the ranks of nodes 2, 4 and 6, and returns the serving owner. Node 2 is
/// far away, and the others are about equally near.
fn choose(owners: &mut ServingOwners, ranks: [Option<OwnerRank>; 3]) -> Option<u16> {
    let nodes = [2, 4, 6];
    let addresses = nodes.map(|it| member(it).address());
    let topology = Topology {
        own_address: member(1).address(),
        map: ShardMap::initial((1..=6).map(member), 2).unwrap(),
        view: (1..=6).map(|it| member(it).address()).collect(),
        unreachable: Vec::new(),
        round_trips_ms: addresses.into_iter().zip([100, 22, 20]).collect(),
        versions: BTreeMap::new(),
        zones: BTreeMap::new(),
        sites: BTreeMap::new(),
        without_port: BTreeSet::new(),
        down_since: BTreeMap::new(),
    };
    let index = |node| addresses.iter().position(|it| *it == node);
    owners.update(&topology, |node| ranks[index(node)?]);
    Some(nodes[index(owners.of(ShardId(1), &topology.map)?)?])
}

#[test]
fn an_owner_keeps_serving_when_an_equal_one_returns() {
    let owners = &mut ServingOwners::default();
    assert_eq!(choose(owners, [Some(Member); 3]), Some(2));
    assert_eq!(choose(owners, [None, Some(Member), Some(Member)]), Some(4));
    assert!(!owners.contains(member(2).address()));
    assert_eq!(choose(owners, [Some(Member); 3]), Some(4));
}

#[test]
fn the_nearest_outside_owner_serves_only_until_the_roster_has_an_owner() {
    let owners = &mut ServingOwners::default();
    assert_eq!(choose(owners, [None; 3]), None);
    assert_eq!(choose(owners, [Some(Outside), None, None]), Some(2));
    assert_eq!(
        choose(owners, [Some(Outside), Some(Outside), None]),
        Some(4)
    );
    assert_eq!(choose(owners, [Some(Outside); 3]), Some(4));
    let ranks = [Some(Outside), Some(Outside), Some(UnfitMember)];
    assert_eq!(choose(owners, ranks), Some(6));
}

#[test]
fn a_stopping_owner_finishes_its_requests_and_is_never_added() {
    let owners = &mut ServingOwners::default();
    assert_eq!(choose(owners, [Some(Member), Some(Member), None]), Some(2));
    let ranks = [Some(Stopping), Some(Member), Some(Stopping)];
    assert_eq!(choose(owners, ranks), Some(4));
    assert!(owners.contains(member(2).address()) && !owners.contains(member(6).address()));
}
