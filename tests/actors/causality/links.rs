//! The effects of the links' state on bootstraps, repairs and the replication lag.

use causet::core::id::timestamp::Timestamp;
use causet::core::membership::liveness::{Contact, LinkStatus};
use causet::core::sharding::map::ShardMap;
use causet::core::wire::{ArrivingWrites, RepairQuery, ServingStatus};
use causet::messages::causality::{PushAcknowledged, ReadMemberProgress};
use causet::messages::peers::{LinkChanged, PushesDelayed};

use super::fixtures::{address, cluster, id, member, only, write};
use super::harness::{CONFIG, Harness, Setup};
use crate::support::{in_virtual_time, pass};

async fn connect(node: &Harness, n: u8, contact: Contact, round_trip_ms: u64) {
    let status = Some(LinkStatus {
        contact,
        round_trip_ms,
        silence_ms: 500 + 8 * round_trip_ms,
        version: None,
    });
    let peer = address(n);
    node.send(LinkChanged { peer, status }).await;
}

/// Returns the lag that the metrics show for node `n`, or `None` if it has no series.
fn lag(node: &Harness, n: u8) -> Option<f64> {
    let series = format!("causet_replication_lag_seconds{{peer=\"{}\"}} ", address(n));
    let text = node.metrics.to_text();
    text.lines()
        .find_map(|line| line.strip_prefix(&series)?.parse().ok())
}

#[test]
fn an_empty_node_waits_for_a_distant_peer_and_then_fills_the_link() {
    in_virtual_time(async {
        let mut setup = Setup::of_size(2);
        setup.config.replica.pending_max_ms = 3_000;
        let node = setup.start();
        pass(2_900).await;
        connect(&node, 2, Contact::Steady, 600).await;
        pass(600).await;
        node.hear(2, &[id(2, 1)]).await;
        let fetches = node.fetches();
        assert!(fetches.len() > 1);
        for fetch in fetches {
            assert_eq!(node.status().await, ServingStatus::Starting);
            let RepairQuery::PagedCells { ranges, .. } = fetch.request.query.clone() else {
                panic!("expected a query for writes, got {fetch:?}");
            };
            let mut page = node.page(2, &[id(2, 1)], Vec::new());
            page.parts[0].range_state.slots = only(ranges).slots;
            node.answer_repair(&fetch, page).await;
        }
        assert_eq!(node.status().await, ServingStatus::Serving);
        assert!(node.fetches().is_empty());
    });
}

#[test]
fn an_empty_node_beside_an_incompatible_member_keeps_starting_and_names_it() {
    in_virtual_time(async {
        let node = Setup::default().start();
        connect(&node, 2, Contact::Incompatible, 0).await;
        pass(10_000).await;
        assert_eq!(node.status().await, ServingStatus::Starting);
        let members = node.actor.ask(|reply| ReadMemberProgress { reply }).await;
        let blockers = members.iter().filter(|it| it.blocks_bootstrap);
        assert!(blockers.map(|it| it.member).eq([member(2)]));

        connect(&node, 2, Contact::Absent, 0).await;
        pass(CONFIG.heartbeat_ms).await;
        assert_eq!(node.status().await, ServingStatus::Serving);
    });
}

#[test]
fn a_delayed_write_is_neither_repaired_nor_dropped_as_late() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        let peer = address(2);
        let first = id(2, 500);
        let arriving = Some(ArrivingWrites {
            first,
            previous_timestamp: Timestamp::ZERO,
        });
        connect(&node, 2, Contact::Steady, 1).await;
        node.send(PushesDelayed { peer, arriving }).await;
        node.hear_for(40, &[2, 3], &[first]).await;
        assert!(node.fetches().is_empty());
        node.push(write(first, &[])).await;
        assert_eq!(node.applied(), [first]);

        let arriving = None;
        node.send(PushesDelayed { peer, arriving }).await;
        node.provoke_repair(2, &[id(2, 600)]).await;
    });
}

#[test]
fn the_lag_grows_for_a_peer_that_confirms_nothing_and_ends_with_its_report() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        pass(60_000).await;
        let written = node.put(&[]).await.id();
        let acknowledged = PushAcknowledged {
            peer: address(2),
            writer: written.writer,
            upto: written.timestamp,
        };
        node.send(acknowledged).await;
        pass(5_000).await;
        assert_eq!(lag(&node, 2), Some(0.0));
        assert!((4.5..=5.0).contains(&lag(&node, 3).unwrap()));
        node.hear_for(1, &[3], &[written]).await;
        assert_eq!(lag(&node, 3), Some(0.0));
    });
}

#[test]
fn only_peers_that_share_slots_have_a_lag() {
    in_virtual_time(async {
        let mut node = Setup::of_size(4).serve().await;
        assert!([2, 3, 4].iter().all(|n| lag(&node, *n).is_some()));
        let map = ShardMap::initial((1..=4).map(member), 2).unwrap();
        node.change_cluster(|it| *it = cluster(4, map)).await;
        pass(CONFIG.heartbeat_ms).await;
        assert_eq!([2, 3, 4].map(|n| lag(&node, n)), [None, Some(0.0), None]);
    });
}
