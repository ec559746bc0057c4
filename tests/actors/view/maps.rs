//! Creating, learning and activating shard maps.

use causet::core::id::ShardId;
use causet::core::sharding::map::{MapId, MapOrigin, ShardMap};
use causet::messages::view::{ChangeMap, MapChange, MapLearned, MapOutcome, MapReady};

use super::{Fixture, Setup, WALL_MS, links_to};
use crate::builders::{address, addresses, generation, member};
use crate::support::{in_virtual_time, pass};

/// Returns the map in which nodes 1 and 3 own shard 0, and nodes 2 and 4 own shard 1.
fn two_shards() -> ShardMap {
    let initial = ShardMap::initial((1..=4).map(member), 2).unwrap();
    initial.confirmed().unwrap()
}

/// Returns the shard map that node 2 creates from [`two_shards`] by adding `node` to shard 0.
fn two_shards_with(node: u8) -> ShardMap {
    let origin = MapOrigin {
        author: member(2),
        wall_ms: WALL_MS,
    };
    let map = two_shards().with_member(member(node), ShardId(0), origin);
    map.unwrap()
}

fn add_to_shard(node: u8, shard: u32) -> MapChange {
    MapChange::AddMember {
        node: address(node),
        shard: ShardId(shard),
    }
}

impl Fixture {
    /// Starts five connected nodes with the shard map [`two_shards`], in which node 5 owns no
    /// shard.
    async fn sharded() -> Self {
        let setup = Setup {
            map: two_shards(),
            ..Setup::of(5)
        };
        Self::connected(setup).await
    }

    async fn change_map(&self, change: MapChange) -> MapOutcome {
        let outcome = self.actor.request(|reply| ChangeMap { change, reply });
        pass(1).await;
        outcome.await.unwrap()
    }

    async fn create_map(&self, change: MapChange) -> MapId {
        match self.change_map(change).await {
            MapOutcome::Created(id) => id,
            other => panic!("expected a new map, got {other:?}"),
        }
    }

    async fn learn_map(&self, map: ShardMap) {
        self.actor.tell(MapLearned { map });
        pass(1).await;
    }

    async fn map_ready(&self, id: MapId) {
        self.actor.tell(MapReady { id });
        pass(1).await;
    }
}

#[test]
fn a_new_map_reaches_causality_at_once_but_routes_requests_only_when_it_is_ready() {
    in_virtual_time(async {
        let view = Fixture::sharded().await;
        let id = view.create_map(add_to_shard(5, 1)).await;
        let pending = view.cluster().newest_map().clone();
        assert_eq!(pending.id(), id);
        assert_eq!(pending.shard_of_node(address(5)), Some(ShardId(1)));
        assert_eq!(view.topology.get().map, two_shards());
        view.map_ready(id).await;
        assert_eq!(view.topology.get().map, pending);
        assert_eq!(*view.cluster().active_map(), pending);
    });
}

#[test]
fn a_reshard_assigns_all_nodes_in_the_view_to_shards() {
    in_virtual_time(async {
        let view = Fixture::of(5).await;
        view.remove(5).await;
        let id = view.create_map(MapChange::Reshard { shards: 2 }).await;
        let pending = view.cluster().newest_map().clone();
        assert_eq!((pending.id(), pending.shard_count()), (id, 2));
        let owners = (1..=5).map(|node| pending.shard_of_node(address(node)).is_some());
        assert_eq!(owners.collect::<Vec<_>>(), [true, true, true, true, false]);
    });
}

#[test]
fn an_impossible_or_redundant_map_change_is_refused_and_changes_nothing() {
    in_virtual_time(async {
        let view = Fixture::sharded().await;
        view.changes.take();
        for (change, expected) in [
            (add_to_shard(5, 2), MapOutcome::NoSuchShard),
            (add_to_shard(9, 0), MapOutcome::NotInView),
            (add_to_shard(2, 0), MapOutcome::InAnotherShard),
            (
                add_to_shard(2, 1),
                MapOutcome::AlreadyMember(two_shards().id()),
            ),
            (MapChange::Reshard { shards: 3 }, MapOutcome::TooFewNodes),
        ] {
            assert_eq!(view.change_map(change).await, expected);
        }
        assert!(view.changes.borrow().is_empty());
    });
}

#[test]
fn a_removed_node_cannot_change_the_map() {
    in_virtual_time(async {
        let view = Fixture::sharded().await;
        view.remove(1).await;
        let outcome = view.change_map(add_to_shard(5, 1)).await;
        assert_eq!(outcome, MapOutcome::SelfRemoved);
    });
}

#[test]
fn readiness_for_a_map_that_a_newer_one_has_replaced_is_ignored() {
    in_virtual_time(async {
        let view = Fixture::sharded().await;
        let replaced = view.create_map(add_to_shard(5, 1)).await;
        view.create_map(MapChange::Reshard { shards: 1 }).await;
        view.map_ready(replaced).await;
        assert_eq!(view.topology.get().map, two_shards());
    });
}

#[test]
fn a_learned_map_becomes_pending_and_its_owners_become_members() {
    in_virtual_time(async {
        let view = Fixture::sharded().await;
        view.learn_map(two_shards_with(6)).await;
        assert_eq!(*view.cluster().newest_map(), two_shards_with(6));
        assert_eq!(view.topology.get().map, two_shards());
        assert_eq!(view.members(), addresses(&[1, 2, 3, 4, 5, 6]));
        assert_eq!(view.latest_links(), links_to(&[2, 3, 4, 5, 6]));
    });
}

#[test]
fn a_learned_map_that_is_not_newer_is_ignored() {
    in_virtual_time(async {
        let view = Fixture::sharded().await;
        view.learn_map(two_shards_with(5)).await;
        view.changes.take();
        view.learn_map(two_shards()).await;
        assert!(view.changes.borrow().is_empty());
    });
}

#[test]
fn the_next_tick_replaces_this_nodes_previous_address_in_a_learned_map() {
    in_virtual_time(async {
        let map = ShardMap::initial([9, 2, 3, 4].map(member), 2).unwrap();
        let shard = map.shard_of_node(address(9));
        let view = Fixture::start(Setup {
            previous_identity: Some((member(9), generation(9))),
            ..Setup::of(4)
        });
        view.learn_map(map).await;
        pass(250).await;
        let newest = view.cluster().newest_map().clone();
        assert_eq!(newest.shard_of_node(address(1)), shard);
        assert_eq!(newest.shard_of_node(address(9)), None);
    });
}
