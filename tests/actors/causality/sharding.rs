//! Shards and resharding (protocol §9 and §10). Node 1 is one of four nodes.

use causet::core::gate::{AppliedRun, Operation};
use causet::core::id::writer::{ShardRange, WriteId, Writer};
use causet::core::id::{Key, ShardId};
use causet::core::request::{ClientRefusal, ClientWrite};
use causet::core::sharding::map::{MapId, MapOrigin, ShardMap};
use causet::core::sharding::slots::SlotSet;
use causet::core::store::Store;
use causet::core::wire::{RepairQuery, ServingStatus};
use causet::messages::causality::ClusterCondition;

use super::fixtures::{
    START_MS, address, approved, at, cluster, get, id, key, list, member, metadata, only, refusal,
    value, writer,
};
use super::harness::{Harness, Periodic, Setup, ToBroadcaster, ToStore, ToView};
use super::waiting::await_condition;
use crate::support::{answered, in_virtual_time};

const PEERS: [u8; 3] = [2, 3, 4];

fn two_shards() -> ShardMap {
    ShardMap::initial((1..=4).map(member), 2).unwrap()
}

/// Returns the slot range of shard `shard` in a cluster of two shards. Nodes 1 and 3 own shard 0.
fn range(shard: u32) -> ShardRange {
    ShardRange::new(ShardId(shard), 2).unwrap()
}

/// Returns a key that belongs to shard `shard` in a cluster of two shards.
fn key_in(shard: u32) -> Key {
    let map = two_shards();
    let mut keys = (0..100).map(|n| key(&format!("k{n}")));
    keys.find(|key| map.shard_of(key) == ShardId(shard))
        .unwrap()
}

fn get_in(shard: u32) -> Operation {
    let key = key_in(shard);
    Operation::Get { key }
}

fn put_in(shard: u32) -> Operation {
    Operation::from(ClientWrite::put(key_in(shard), value()))
}

async fn serving_with_shards(shards: usize) -> Harness {
    let map = ShardMap::initial((1..=4).map(member), shards).unwrap();
    let setup = Setup {
        cluster: cluster(4, map),
        ..Setup::default()
    };
    setup.serve().await
}

/// Tells the actor that a shard map with `shards` shards is proposed but not yet active. Returns
/// the map's ID.
async fn propose(node: &mut Harness, shards: usize) -> MapId {
    let origin = MapOrigin {
        author: member(2),
        wall_ms: START_MS,
    };
    let active = node.cluster.active_map();
    let map = active.resharded((1..=4).map(member), shards, origin);
    let map = map.unwrap();
    node.change_cluster(|it| it.merge_map(&map)).await;
    map.id()
}

/// Tells the actor that a reshard from one shard to two is proposed, and then that the new map is
/// active.
async fn split(node: &mut Harness) -> MapId {
    let map = propose(node, 2).await;
    node.change_cluster(|it| it.activate_map(map)).await;
    map
}

#[test]
fn a_write_is_pushed_only_to_the_owners_of_its_shard() {
    in_virtual_time(async {
        let node = serving_with_shards(2).await;
        let response = node.submit(put_in(0), &[]).await;
        let push = only(take!(node.broadcaster, ToBroadcaster::PushWrites));
        assert_eq!(*push.recipients, [address(3)].into());
        assert_eq!(push.writes[0].pushed.write.id().writer.range, range(0));

        let local = only(take!(node.store, ToStore::ApplyLocalWrites));
        let AppliedRun::Finished(reply, outcome) = local.commit.apply(&mut Store::default()) else {
            panic!("the run has one write");
        };
        reply.send(outcome);
        assert_eq!(response.await.unwrap().shard, Some(ShardId(0)));
    });
}

#[test]
fn requests_for_another_shard_are_refused_as_moved() {
    in_virtual_time(async {
        let node = serving_with_shards(2).await;
        for operation in [get_in(1), put_in(1), list(range(1))] {
            assert_eq!(node.refused(operation, &[]).await, ClientRefusal::Moved);
        }
        assert!(node.store.borrow().is_empty());
    });
}

#[test]
fn a_dependency_in_another_shard_is_kept_but_not_waited_for() {
    in_virtual_time(async {
        let node = serving_with_shards(2).await;
        let foreign = WriteId {
            timestamp: at(1),
            writer: Writer {
                range: range(1),
                ..writer(2)
            },
        };
        let _response = node.submit(put_in(0), &[foreign]).await;
        let write = only(node.committed());
        assert_eq!(write.version.deps.clock.get(&foreign.writer), at(1));
    });
}

#[test]
fn a_pending_map_is_ready_once_every_member_that_is_up_has_its_slots() {
    in_virtual_time(async {
        let mut node = serving_with_shards(1).await;
        let map = propose(&mut node, 2).await;
        node.hear_for(2, &[2, 3], &[]).await;
        assert!(node.view.borrow().is_empty(), "node 4 has not reported");
        node.hear_for(1, &PEERS, &[]).await;
        assert_eq!(only(take!(node.view, ToView::MapReady)).id, map);
    });
}

#[test]
fn a_replica_copies_the_slots_that_it_gains_while_it_keeps_serving() {
    in_virtual_time(async {
        let mut node = serving_with_shards(2).await;
        let old_slots = SlotSet::of_range(range(1));
        let map = propose(&mut node, 1).await;
        let mut report = node.report(2, &[]);
        report.range_states[0].slots = old_slots.clone();
        node.receive(&node.heartbeat(2, report)).await;
        let fetch = only(node.fetches());
        let RepairQuery::PagedCells { ranges, .. } = fetch.request.query.clone() else {
            panic!("expected a query for writes, got {fetch:?}");
        };
        assert_eq!(only(ranges).slots, old_slots);
        node.hear_for(1, &PEERS, &[]).await;
        assert_eq!(node.status().await, ServingStatus::Serving);
        assert!(!node.last_heartbeat().report.ready);
        assert!(node.view.borrow().is_empty());

        let mut page = node.page(2, &[], Vec::new());
        page.parts[0].range_state.slots = old_slots;
        node.answer_repair(&fetch, page).await;
        node.hear_for(1, &PEERS, &[]).await;
        assert!(node.last_heartbeat().report.ready);
        assert_eq!(only(take!(node.view, ToView::MapReady)).id, map);
    });
}

#[test]
fn a_new_active_map_refuses_parked_requests_as_moved_and_updates_the_gauges() {
    in_virtual_time(async {
        let mut node = serving_with_shards(1).await;
        let mut parked = node.request(get(), metadata(&[id(2, 1)]), Some(10_000));
        let map = propose(&mut node, 2).await;
        assert!(answered(&mut parked).is_none());

        node.change_cluster(|it| it.activate_map(map)).await;
        let parked = answered(&mut parked).unwrap();
        assert_eq!(refusal(parked), ClientRefusal::Moved);
        let metrics = &node.metrics;
        assert_eq!(metrics.map_epoch.get().cast_unsigned(), map.epoch());
        assert_eq!(metrics.shards.get(), 2);
        assert_eq!(metrics.shard.with_label_values(&["s0"]).get(), 1);
    });
}

#[test]
fn a_confirmed_delete_is_refused_if_its_key_has_moved_during_the_check() {
    in_virtual_time(async {
        let mut node = serving_with_shards(1).await;
        let delete = Operation::from(ClientWrite::delete(key_in(1)));
        let response = node.submit(delete, &[]).await;
        let check = only(take!(node.store, ToStore::CheckWrites));
        split(&mut node).await;
        node.send(approved(check)).await;
        assert_eq!(refusal(response.await.unwrap()), ClientRefusal::Moved);
        assert_eq!(node.applied(), []);
    });
}

#[test]
fn a_handoff_copy_is_read_only_and_is_released_once_all_new_owners_have_it() {
    in_virtual_time(async {
        let mut node = serving_with_shards(1).await;
        split(&mut node).await;
        let handoff = SlotSet::of_range(range(1));
        let map = node.cluster.active_map();
        let is_new_owner = |n: &u8| map.is_owner(member(*n), ShardId(1));
        let new_owners: Vec<u8> = PEERS.into_iter().filter(is_new_owner).collect();

        node.hear_for(2, &new_owners[..1], &[]).await;
        let collections = take!(node.periodic, Periodic::CollectGarbage);
        assert_eq!(collections.last().unwrap().handoff_copies, handoff);
        assert_eq!(node.refused(put_in(1), &[]).await, ClientRefusal::Moved);
        let _read = node.submit(get_in(1), &[]).await;
        assert!(matches!(node.store.borrow()[..], [ToStore::ReadKey(_)]));

        node.hear_for(1, &new_owners, &[]).await;
        let released = only(take!(node.store, ToStore::ReleaseSlots));
        assert_eq!(released.slots, handoff);
        assert_eq!(node.refused(get_in(1), &[]).await, ClientRefusal::Moved);
    });
}

#[test]
fn a_wait_for_a_map_ends_once_it_is_active_on_every_member_that_is_up() {
    in_virtual_time(async {
        let mut node = serving_with_shards(1).await;
        let map = propose(&mut node, 2).await;
        let mut active = await_condition(&node, ClusterCondition::MapActive(map)).await;
        node.hear_for(1, &PEERS, &[]).await;
        node.change_cluster(|it| it.activate_map(map)).await;
        node.hear_for(1, &[2, 3], &[]).await;
        assert_eq!(answered(&mut active), None);
        node.hear(4, &[]).await;
        assert_eq!(answered(&mut active), Some(()));
    });
}
