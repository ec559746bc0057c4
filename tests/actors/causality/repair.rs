//! Repairs that the actor requests or answers, including bootstraps, which fill an empty node
//! (protocol §4).

use causet::core::clock::Clock;
use causet::core::gate::RoomReport;
use causet::core::id::timestamp::Timestamp;
use causet::core::id::writer::ShardRange;
use causet::core::membership::cluster::NodeIdentity;
use causet::core::sharding::slots::SlotSet;
use causet::core::store::FreeBytes;
use causet::core::wire::{
    RepairQuery, RepairRefusal, RepairRequest, RepairResponse, RequestedRange, ServingStatus,
};
use causet::messages::causality::{ExportSnapshot, ReadRepair, StoreUsageChanged};
use tokio::sync::oneshot;

use super::fixtures::{
    address, at, clock, generation, get, id, ids, later_generation, list, member, metadata, only,
    unmet, write,
};
use super::harness::{CONFIG, Harness, Setup, ToStore, ToView};
use crate::support::{in_virtual_time, pass};

/// Returns a query for the writes in all slots that `clock` does not cover.
pub(super) fn writes_query(clock: Clock, full: bool) -> RepairQuery {
    let ranges = vec![RequestedRange {
        slots: SlotSet::all(),
        clock: clock.into(),
    }];
    RepairQuery::PagedCells { ranges, full }
}

/// Sends the actor a repair request from node 2, and lets the actor handle it.
pub(super) async fn request_repair(
    node: &Harness,
    query: RepairQuery,
) -> oneshot::Receiver<RepairResponse> {
    let request = RepairRequest {
        from: NodeIdentity {
            member: member(2),
            generation: generation(2),
        },
        number: 1,
        page_bytes: Some(1_000),
        query,
    };
    let response = node.actor.request(|reply| ReadRepair { request, reply });
    pass(1).await;
    response
}

fn repairs(node: &Harness, result: &str) -> u64 {
    node.metrics.repairs.with_label_values(&[result]).get()
}

#[test]
fn a_replica_bootstraps_from_the_first_serving_peer_before_it_serves() {
    in_virtual_time(async {
        let node = Setup::default().start();
        let applied = [id(2, 1), id(3, 30_000)];
        node.hear(2, &applied).await;
        node.hear(3, &applied).await;
        let fetch = only(node.fetches());
        assert_eq!(fetch.peer, address(2));
        assert_eq!(fetch.request.query, writes_query(Clock::default(), false));
        pass(1_500).await;
        assert_eq!(node.status().await, ServingStatus::Starting);

        let writes = applied.map(|id| write(id, &[]));
        node.answer_repair(&fetch, node.page(2, &applied, writes.into()))
            .await;
        let page = only(take!(node.store, ToStore::ApplyPage)).page;
        assert_eq!(ids(&page.writes), applied);
        assert!(only(take!(node.view, ToView::BootstrapChanged)).bootstrapped);
        assert_eq!(node.metrics.repaired_keys.get(), 2);
        assert_eq!(node.metrics.relayed_keys.get(), 1);
        assert!(node.put(&[]).await.id().timestamp > at(30_000));
        node.put(&applied).await;
    });
}

#[test]
fn a_failed_bootstrap_is_retried_until_the_peer_falls_silent() {
    in_virtual_time(async {
        let node = Setup::default().start();
        node.hear(2, &[id(2, 1)]).await;
        for _ in 0..5 {
            let fetch = only(node.fetches());
            node.end_repair(&fetch, Err("timeout".to_owned())).await;
            node.hear_for(1, &[2], &[id(2, 1)]).await;
        }
        assert_eq!(repairs(&node, "failed"), 5);
        assert_eq!(node.status().await, ServingStatus::Starting);

        pass(CONFIG.replica.silence_ms).await;
        let fetch = only(node.fetches());
        node.end_repair(&fetch, Err("timeout".to_owned())).await;
        pass(29_000).await;
        assert_eq!(node.status().await, ServingStatus::Starting);
        pass(500).await;
        assert_eq!(node.status().await, ServingStatus::Serving);
        assert_eq!(node.metrics.slots_uncopied.get(), 16_384);
        let awaited = node
            .metrics
            .awaited_member
            .with_label_values(&["10.0.0.2:8090"]);
        assert_eq!(awaited.get(), 1);
    });
}

#[test]
fn a_bootstrap_waits_for_a_link_that_is_not_steady_yet() {
    in_virtual_time(async {
        let node = Setup::default().start();
        for _ in 0..20 {
            node.hear_for(1, &[2], &[]).await;
            node.end_repair(&only(node.fetches()), Ok(None)).await;
        }
        assert_eq!(node.status().await, ServingStatus::Starting);
        assert_eq!(repairs(&node, "failed"), 0);
    });
}

#[test]
fn a_write_is_repaired_only_if_it_is_still_missing_one_heartbeat_later() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        node.hear(2, &[]).await;
        node.hear(2, &[id(2, 1)]).await;
        node.push(write(id(2, 1), &[])).await;
        node.hear(2, &[id(2, 2)]).await;
        assert!(node.fetches().is_empty(), "the push may be in flight");

        node.hear(2, &[id(2, 2)]).await;
        let query = only(node.fetches()).request.query;
        assert_eq!(query, writes_query(clock(&[id(2, 1)]), false));
    });
}

#[test]
fn no_repair_is_requested_from_a_peer_that_has_nothing_new() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        node.push_after(Timestamp::ZERO, vec![write(id(2, 5), &[])])
            .await;
        node.hear_for(4, &[2], &[id(2, 5)]).await;
        node.hear_for(4, &[3], &[]).await;
        assert!(node.fetches().is_empty());
    });
}

#[test]
fn one_repair_runs_at_a_time_and_the_next_follows_at_once() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        let first = node.provoke_repair(2, &[id(2, 1)]).await;
        node.hear_for(2, &[3], &[id(3, 1)]).await;
        assert!(node.fetches().is_empty());

        let page = node.page(2, &[id(2, 1)], vec![write(id(2, 1), &[])]);
        node.answer_repair(&first, page).await;
        assert_eq!(only(node.fetches()).peer, address(3));
        assert_eq!(repairs(&node, "ok"), 1);
    });
}

#[test]
fn a_page_is_applied_before_the_buffered_writes_and_reads_that_waited_for_it() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        node.push(write(id(3, 2), &[id(2, 1)])).await;
        let _read = node.request(get(), metadata(&[id(3, 2)]), Some(1_000));
        let fetch = node.provoke_repair(2, &[id(2, 1)]).await;
        node.store.borrow_mut().clear();

        let page = node.page(2, &[id(2, 1)], vec![write(id(2, 1), &[])]);
        node.answer_repair(&fetch, page).await;
        assert!(matches!(
            node.store.borrow()[..],
            [
                ToStore::ApplyPage(_),
                ToStore::ApplyWrites(_),
                ToStore::ReadKey(_)
            ]
        ));
    });
}

#[test]
fn a_page_without_writes_releases_the_requests_that_its_clock_covers() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        let _read = node.request(get(), metadata(&[id(2, 1)]), Some(1_000));
        let fetch = node.provoke_repair(2, &[id(2, 1)]).await;
        node.answer_repair(&fetch, node.page(2, &[id(2, 1)], Vec::new()))
            .await;
        assert_eq!(take!(node.store, ToStore::ReadKey).len(), 1);
    });
}

#[test]
fn a_write_that_was_pushed_during_the_repair_is_not_applied_again() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        let fetch = node.provoke_repair(2, &[id(2, 1)]).await;
        node.push(write(id(2, 1), &[])).await;
        let page = node.page(2, &[id(2, 1)], vec![write(id(2, 1), &[])]);
        node.answer_repair(&fetch, page).await;
        let page = only(take!(node.store, ToStore::ApplyPage)).page;
        assert_eq!((page.writes, page.retained), (vec![], vec![id(2, 1)]));
    });
}

#[test]
fn exports_are_refused_during_a_repair_but_reads_and_lists_are_not() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        node.provoke_repair(2, &[id(2, 1)]).await;
        let _list = node.submit(list(ShardRange::ALL), &[]).await;
        assert_eq!(take!(node.store, ToStore::ReadPart).len(), 1);
        let export = node.actor.request(|reply| ExportSnapshot { reply });
        assert!(export.await.is_err());
        let _read = node.submit(get(), &[]).await;
        assert!(matches!(node.store.borrow()[..], [ToStore::ReadKey(_)]));
    });
}

#[test]
fn a_response_is_used_however_long_it_takes() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        let fetch = node.provoke_repair(2, &[id(2, 1)]).await;
        node.hear_for(120, &[2], &[id(2, 1)]).await;
        assert!(node.fetches().is_empty());
        let page = node.page(2, &[id(2, 1)], vec![write(id(2, 1), &[])]);
        node.answer_repair(&fetch, page).await;
        assert_eq!(take!(node.store, ToStore::ApplyPage).len(), 1);
        assert_eq!(repairs(&node, "failed"), 0);
    });
}

#[test]
fn a_response_is_discarded_if_either_node_has_taken_a_later_generation() {
    in_virtual_time(async {
        for renewed in [1, 2] {
            let mut node = Harness::serving().await;
            let fetch = node.provoke_repair(2, &[id(2, 1)]).await;
            node.change_cluster(|it| it.record_generation(member(renewed), later_generation()))
                .await;
            let page = node.page(2, &[id(2, 1)], vec![write(id(2, 1), &[])]);
            node.answer_repair(&fetch, page).await;
            assert!(node.store.borrow().is_empty(), "node {renewed}");
            assert_eq!(node.refused(get(), &[id(2, 1)]).await, unmet(&[id(2, 1)]));
        }
    });
}

#[test]
fn an_unknown_stable_clock_is_fetched_before_the_writes() {
    in_virtual_time(async {
        let node = Setup::default().start();
        let mut report = node.report(2, &[id(7, 1)]);
        let peer_clock = &mut report.range_states[0].coverage.clock;
        peer_clock.stabilize(|_, _| true);
        let entries = clock(&[id(7, 1)]);
        let id = peer_clock.stable().id();
        node.receive(&node.heartbeat(2, report)).await;
        let fetch = only(node.fetches());
        let query = RepairQuery::StableClock { id, skip: 0 };
        assert_eq!(fetch.request.query, query);

        node.end_repair(&fetch, Ok(Some(RepairResponse::Clock(entries))))
            .await;
        let query = only(node.fetches()).request.query;
        assert!(matches!(query, RepairQuery::PagedCells { .. }), "{query:?}");
        assert!(node.store.borrow().is_empty());
    });
}

#[test]
fn a_peers_request_is_passed_to_the_store_with_the_clock_of_that_moment() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        let earlier = node.put(&[]).await.id();
        let query = writes_query(clock(&[id(2, 1)]), true);
        let _response = request_repair(&node, query).await;
        let later = node.put(&[]).await.id();

        let read = only(take!(node.store, ToStore::ReadPage));
        assert_eq!(read.merge_mark, Timestamp::ZERO);
        assert_eq!(read.page_bytes, Some(1_000));
        let range = only(read.ranges);
        let own_clock = &range.range_state.coverage.clock;
        assert!(own_clock.covers(&earlier) && !own_clock.covers(&later));
        assert!(range.full && range.peer_clock.covers(&id(2, 1)));
    });
}

#[test]
fn a_request_for_whole_keys_is_refused_so_that_0_7_0_repeats_it_in_pages() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        let response = request_repair(&node, RepairQuery::WholeKeys(Vec::new(), false)).await;
        let refused = RepairResponse::Refused(RepairRefusal::Busy);
        assert_eq!(response.await.unwrap(), refused);
    });
}

#[test]
fn a_peers_request_for_an_unknown_stable_clock_is_refused_without_the_store() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        let mut unknown = only(node.report(2, &[id(7, 1)]).range_states)
            .coverage
            .clock;
        unknown.stabilize(|_, _| true);
        let id = unknown.stable().id();
        let response = request_repair(&node, RepairQuery::StableClock { id, skip: 0 }).await;
        let refused = RepairResponse::Refused(RepairRefusal::UnknownClock);
        assert_eq!(response.await.unwrap(), refused);
        assert!(node.store.borrow().is_empty());
    });
}

#[test]
fn a_peers_request_is_refused_while_the_mailbox_of_the_store_is_full() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        let _backlog = node.store_mailbox.fill().await;
        let response = request_repair(&node, writes_query(Clock::default(), false)).await;
        let refused = RepairResponse::Refused(RepairRefusal::Busy);
        assert_eq!(response.await.unwrap(), refused);
        assert!(node.store.borrow().is_empty());
    });
}

#[test]
fn a_full_page_that_could_empty_a_large_store_is_applied_in_parts() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        let room = RoomReport {
            free_bytes: FreeBytes::of(u64::MAX),
            released_bytes: 0,
        };
        let entries = 4 * CONFIG.page_removals_max;
        node.send(StoreUsageChanged { room, entries }).await;
        let applied = [id(2, 1)];
        let fetch = node.provoke_repair(2, &applied).await;
        let mut page = node.page(2, &applied, Vec::new());
        page.parts[0].full = true;
        node.answer_repair(&fetch, page).await;
        let page = only(take!(node.store, ToStore::ApplyPage)).page;
        assert_eq!(page.parts[0].range_state.slots, SlotSet::between(0, 4_095));
        let RepairQuery::PagedCells { ranges, .. } = only(node.fetches()).request.query else {
            panic!("expected a request for writes");
        };
        assert_eq!(only(ranges).slots, SlotSet::between(4_096, 16_383));
    });
}
