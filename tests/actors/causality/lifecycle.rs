//! Tests the node's states (starting, serving, removed, stopping), its heartbeats, and the
//! generations that identify its runs.

use causet::core::id::writer::ShardRange;
use causet::core::request::ClientRefusal;
use causet::core::wire::{PushRefusal, PushResponse, ServingStatus};
use causet::messages::causality::{Drain, ExportSnapshot};
use causet::messages::lifecycle::Halt;

use super::fixtures::{
    START_MS, address, approved, at, delete, generation, get, id, later_generation, list, member,
    metadata, only, put, refusal, write,
};
use super::harness::{Harness, Setup, ToBroadcaster, ToStore, ToView};
use crate::support::{answered, in_virtual_time, pass};

const NOT_SERVING: PushResponse = PushResponse::Refused(PushRefusal::NotServing);

#[test]
fn a_starting_replica_refuses_clients_and_exports() {
    in_virtual_time(async {
        let node = Setup::default().start();
        assert_eq!(node.status().await, ServingStatus::Starting);
        for operation in [get(), put(), list(ShardRange::ALL)] {
            assert_eq!(node.refused(operation, &[]).await, ClientRefusal::Starting);
        }
        let export = node.actor.request(|reply| ExportSnapshot { reply });
        assert!(export.await.is_err());
        assert!(node.store.borrow().is_empty());
        assert_eq!(node.last_heartbeat().report.status, ServingStatus::Starting);
    });
}

#[test]
fn a_replica_serves_after_the_bootstrap_time_if_no_peer_has_data() {
    in_virtual_time(async {
        let node = Setup::default().start();
        let mut starting = node.report(2, &[]);
        starting.status = ServingStatus::Starting;
        starting.range_states[0].bootstrapped = false;
        node.receive(&node.heartbeat(2, starting)).await;
        pass(498).await;
        assert_eq!(node.status().await, ServingStatus::Starting);
        assert!(node.view.borrow().is_empty());

        pass(2).await;
        assert_eq!(node.status().await, ServingStatus::Serving);
        assert!(node.fetches().is_empty(), "a starting peer is no source");
        assert!(only(take!(node.view, ToView::BootstrapChanged)).bootstrapped);
        assert_eq!(node.last_heartbeat().report.status, ServingStatus::Serving);
    });
}

#[test]
fn heartbeats_are_twice_as_frequent_while_starting() {
    in_virtual_time(async {
        let node = Setup::default().start();
        pass(499).await;
        assert_eq!(node.heartbeats().len(), 4, "at 0, 125, 250 and 375 ms");
        let node = Harness::serving().await;
        pass(1_000).await;
        assert_eq!(node.heartbeats().len(), 4);
    });
}

#[test]
fn a_heartbeat_carries_the_identity_cluster_state_clock_and_wall_time() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        let written = node.put(&[]).await.id();
        pass(250).await;
        let heartbeat = only(node.heartbeats());
        let from = heartbeat.from;
        assert_eq!((from.member, from.generation), (member(1), generation(1)));
        assert_eq!(*heartbeat.cluster, node.cluster);
        assert_eq!(heartbeat.raw_wall_ms, START_MS + 750);
        let coverage = &heartbeat.report.range_states[0].coverage;
        assert!(coverage.clock.covers(&written));
    });
}

#[test]
fn a_new_member_is_announced_at_once_and_receives_later_writes() {
    in_virtual_time(async {
        let mut node = Harness::serving().await;
        node.change_cluster(|_| {}).await;
        assert!(node.heartbeats().is_empty(), "nothing has changed");

        node.change_cluster(|it| it.record_generation(member(4), generation(4)))
            .await;
        assert!(only(node.heartbeats()).cluster.is_member(member(4)));
        assert_eq!(node.metrics.members_up.get(), 4);
        node.put(&[]).await;
        let push = only(take!(node.broadcaster, ToBroadcaster::PushWrites));
        assert!(push.recipients.contains(&address(4)));
    });
}

#[test]
fn a_later_generation_keeps_the_data_and_writes_as_a_new_writer() {
    in_virtual_time(async {
        let mut node = Harness::serving().await;
        let before = node.put(&[]).await.id();
        node.change_cluster(|it| it.record_generation(member(1), later_generation()))
            .await;
        assert_eq!(node.metrics.rejoins.get(), 1);
        assert_eq!(node.last_heartbeat().from.generation, later_generation());
        assert!(node.store.borrow().is_empty(), "no data is dropped");

        let after = node.put(&[before]).await.id();
        assert_eq!(after.writer.generation, later_generation());
    });
}

#[test]
fn a_view_change_with_the_same_generation_keeps_the_writer() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        let before = node.put(&[]).await.id();
        node.set_down(&[2]).await;
        assert_eq!(node.put(&[]).await.id().writer, before.writer);
        assert_eq!(node.metrics.rejoins.get(), 0);
    });
}

#[test]
fn a_removed_replica_refuses_clients_and_peers_until_it_is_added_again() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        let mut parked = node.request(get(), metadata(&[id(2, 1)]), Some(10_000));
        node.set_removed(true).await;
        assert_eq!(node.status().await, ServingStatus::Removed);
        let parked = answered(&mut parked).unwrap();
        assert_eq!(refusal(parked), ClientRefusal::Removed);
        assert_eq!(node.refused(put(), &[]).await, ClientRefusal::Removed);
        let pushed = node.push(write(id(2, 1), &[])).await;
        assert_eq!(pushed.await.unwrap(), NOT_SERVING);
        node.hear_for(2, &[2], &[id(2, 1)]).await;
        assert!(node.fetches().is_empty());

        node.set_removed(false).await;
        node.put(&[]).await;
        node.hear(2, &[id(2, 1)]).await;
        assert_eq!(only(node.fetches()).peer, address(2));
    });
}

#[test]
fn a_replica_removed_while_starting_bootstraps_before_it_serves() {
    in_virtual_time(async {
        let node = Setup::default().start();
        node.set_removed(true).await;
        node.hear_for(20, &[2], &[id(2, 1)]).await;
        assert_eq!(node.status().await, ServingStatus::Removed);
        node.set_removed(false).await;
        pass(260).await;
        assert_eq!(node.status().await, ServingStatus::Starting);
        assert_eq!(only(node.fetches()).peer, address(2));
    });
}

#[test]
fn a_drain_refuses_parked_and_later_requests_and_tells_the_peers() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        let checked = node.submit(delete(), &[]).await;
        let check = only(take!(node.store, ToStore::CheckWrites));
        let mut parked = node.request(get(), metadata(&[id(2, 1)]), Some(10_000));
        node.actor.ask(|reply| Drain { reply }).await;
        let parked = answered(&mut parked).expect("it is answered before the drain");
        assert_eq!(refusal(parked), ClientRefusal::Stopping);

        assert_eq!(node.refused(put(), &[]).await, ClientRefusal::Stopping);
        node.send(approved(check)).await;
        assert_eq!(refusal(checked.await.unwrap()), ClientRefusal::Stopping);
        let pushed = node.push(write(id(2, 1), &[])).await;
        assert_eq!(pushed.await.unwrap(), NOT_SERVING);
        assert!(node.store.borrow().is_empty());
        assert_eq!(node.last_heartbeat().report.status, ServingStatus::Stopping);
    });
}

#[test]
fn a_halt_stops_the_actor_without_answering_parked_requests() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        let parked = node.request(get(), metadata(&[id(2, 1)]), Some(10_000));
        node.send(Halt).await;
        assert!(!node.actor.is_running());
        assert!(parked.await.is_err());
        pass(1_000).await;
        assert!(node.broadcaster.borrow().is_empty());
    });
}

#[test]
fn an_export_is_passed_to_the_store_with_the_owned_slots() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        let _export = node.actor.request(|reply| ExportSnapshot { reply });
        pass(1).await;
        let read = only(take!(node.store, ToStore::ReadSnapshot));
        assert_eq!(read.slots, node.cluster.slots_of(member(1)));
        assert_eq!(read.now, at(501));
    });
}
