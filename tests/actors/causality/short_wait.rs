//! Requests that state no wait, and lack a write that may be on its way (contract §2).

use causet::actors::causality::CausalityConfig;
use causet::core::gate::Operation;
use causet::core::id::writer::{ShardRange, WriteId};
use causet::core::membership::liveness::{Contact, LinkStatus};
use causet::core::request::ClientRefusal;
use causet::messages::peers::LinkChanged;

use super::fixtures::{address, deps, get, id, list, metadata, put, refusal, unmet, write};
use super::harness::{CONFIG, Harness, Setup, ToStore};
use crate::support::{answered, in_virtual_time, pass};

pub(super) async fn report_link(node: &Harness, peer: u8, contact: Contact, round_trip_ms: u64) {
    let status = Some(LinkStatus {
        contact,
        round_trip_ms,
        silence_ms: 500,
        version: None,
    });
    let peer = address(peer);
    node.send(LinkChanged { peer, status }).await;
}

/// Returns a serving node with steady links to node 2, which is near, and to node 3.
async fn connected(config: CausalityConfig, round_trip_to_3_ms: u64) -> Harness {
    let setup = Setup {
        config,
        ..Setup::default()
    };
    let node = setup.serve().await;
    report_link(&node, 2, Contact::Steady, 0).await;
    report_link(&node, 3, Contact::Steady, round_trip_to_3_ms).await;
    node
}

fn on_their_way(missing: &[WriteId]) -> ClientRefusal {
    ClientRefusal::UnmetDependencies {
        missing: deps(missing),
        on_their_way: true,
    }
}

#[test]
fn every_kind_of_request_waits_for_a_write_on_its_way() {
    in_virtual_time(async {
        let node = connected(CONFIG, 0).await;
        let needs = [id(2, 1)];
        let _read = node.submit(get(), &needs).await;
        let _write = node.submit(put(), &needs).await;
        let _list = node.submit(list(ShardRange::ALL), &needs).await;
        let mut invalid = node.submit(Operation::CheckDependencies, &needs).await;
        assert_eq!(node.metrics.parked_requests.get(), 4);

        node.push(write(id(2, 1), &[])).await;
        assert_eq!(take!(node.store, ToStore::ReadKey).len(), 1);
        assert_eq!(take!(node.store, ToStore::ApplyLocalWrites).len(), 1);
        assert_eq!(take!(node.store, ToStore::ReadPart).len(), 1);
        assert!(answered(&mut invalid).is_some());
    });
}

#[test]
fn the_wait_lasts_a_few_round_trips_and_at_most_a_second_or_the_configured_maximum() {
    for (round_trip_ms, wait_max_ms, expected_ms) in [
        (0, 20_000, 250),
        (20, 20_000, 330),
        (600, 20_000, 1_000),
        (600, 70, 70),
    ] {
        in_virtual_time(async move {
            let config = CausalityConfig {
                wait_max_ms,
                ..CONFIG
            };
            let node = connected(config, round_trip_ms).await;
            let mut read = node.request(get(), metadata(&[id(3, 1)]), None);
            pass(expected_ms - 1).await;
            assert!(answered(&mut read).is_none());
            pass(2).await;
            let refused = refusal(answered(&mut read).unwrap());
            assert_eq!(refused, on_their_way(&[id(3, 1)]));
        });
    }
}

#[test]
fn parking_again_does_not_extend_the_wait() {
    in_virtual_time(async {
        let node = connected(CONFIG, 600).await;
        let mut read = node.request(get(), metadata(&[id(2, 1), id(3, 1)]), None);
        pass(899).await;
        node.push(write(id(2, 1), &[])).await;
        assert!(answered(&mut read).is_none());
        pass(101).await;
        let refused = refusal(answered(&mut read).unwrap());
        assert_eq!(refused, on_their_way(&[id(3, 1)]));
    });
}

#[test]
fn a_request_is_not_parked_again_for_a_link_that_has_broken() {
    in_virtual_time(async {
        let node = connected(CONFIG, 0).await;
        let mut read = node.submit(get(), &[id(2, 1), id(3, 1)]).await;
        report_link(&node, 3, Contact::Absent, 0).await;
        node.push(write(id(2, 1), &[])).await;
        assert_eq!(refusal(answered(&mut read).unwrap()), unmet(&[id(3, 1)]));
    });
}

#[test]
fn a_near_write_is_awaited_while_it_is_buffered_behind_a_far_one() {
    in_virtual_time(async {
        let node = connected(CONFIG, 600).await;
        let _read = node.submit(get(), &[id(2, 2)]).await;
        node.push(write(id(2, 2), &[id(3, 1)])).await;
        pass(500).await;
        node.push(write(id(3, 1), &[])).await;
        assert_eq!(take!(node.store, ToStore::ReadKey).len(), 1);
    });
}

#[test]
fn one_broken_or_settling_link_makes_the_refusal_immediate() {
    in_virtual_time(async {
        let node = connected(CONFIG, 0).await;
        let needs = [id(2, 1), id(3, 1)];
        for contact in [Contact::Absent, Contact::Settling] {
            report_link(&node, 3, contact, 0).await;
            assert_eq!(node.refused(get(), &needs).await, unmet(&needs));
        }
        assert_eq!(node.metrics.requests_parked.get(), 0);
    });
}

#[test]
fn a_request_that_declines_to_wait_learns_that_its_writes_are_on_their_way() {
    in_virtual_time(async {
        let node = connected(CONFIG, 0).await;
        let read = node.request(get(), metadata(&[id(2, 1)]), Some(0));
        assert_eq!(refusal(read.await.unwrap()), on_their_way(&[id(2, 1)]));
        assert_eq!(node.metrics.requests_parked.get(), 0);
    });
}

#[test]
fn a_default_wait_of_zero_disables_the_short_wait() {
    in_virtual_time(async {
        let config = CausalityConfig {
            wait_default_ms: Some(0),
            ..CONFIG
        };
        let node = connected(config, 0).await;
        let needs = [id(2, 1)];
        assert_eq!(node.refused(get(), &needs).await, on_their_way(&needs));
    });
}

#[test]
fn a_briefly_parked_write_is_dropped_if_its_client_disconnects() {
    in_virtual_time(async {
        let node = connected(CONFIG, 0).await;
        drop(node.submit(put(), &[id(2, 1)]).await);
        node.push(write(id(2, 1), &[])).await;
        assert_eq!(node.applied(), [id(2, 1)]);
    });
}
