//! Clients' requests that wait for their dependencies (contract §2).

use causet::actors::causality::CausalityConfig;
use causet::core::id::writer::WriteId;
use causet::core::request::ClientRefusal;

use super::fixtures::{HOUR_MS, get, id, ids, metadata, put, refusal, unmet, write};
use super::harness::{CONFIG, Harness, Setup, ToStore};
use crate::support::{answered, in_virtual_time, pass};

async fn serving_with(config: CausalityConfig) -> Harness {
    let setup = Setup {
        config,
        ..Setup::default()
    };
    setup.serve().await
}

async fn serving_with_parked_max(parked_max: usize) -> Harness {
    serving_with(CausalityConfig {
        parked_max,
        ..CONFIG
    })
    .await
}

#[test]
fn a_parked_read_reaches_the_store_after_the_writes_that_it_waited_for() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        let _read = node.request(get(), metadata(&[id(2, 1), id(3, 2)]), Some(1_000));
        node.push(write(id(3, 2), &[id(2, 1)])).await;
        assert_eq!(node.metrics.parked_requests.get(), 1);
        node.push(write(id(2, 1), &[])).await;

        assert_eq!(take!(node.store, ToStore::AcknowledgePush).len(), 2);
        let record = node.store.borrow();
        let [ToStore::ApplyWrites(apply), ToStore::ReadKey(_)] = &record[..] else {
            panic!("expected the writes and then the read, got {record:?}");
        };
        assert_eq!(ids(&apply.writes), [id(2, 1), id(3, 2)]);
        assert_eq!(node.metrics.parked_requests.get(), 0);
    });
}

#[test]
fn a_parked_request_is_refused_at_its_deadline() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        let mut read = node.request(get(), metadata(&[id(2, 1)]), Some(300));
        pass(299).await;
        assert!(answered(&mut read).is_none());
        pass(2).await;
        assert_eq!(refusal(answered(&mut read).unwrap()), unmet(&[id(2, 1)]));
        assert_eq!(node.metrics.parked_requests.get(), 0);
    });
}

#[test]
fn a_request_keeps_its_deadline_when_only_some_of_its_dependencies_arrive() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        let mut read = node.request(get(), metadata(&[id(2, 1), id(3, 1)]), Some(300));
        pass(199).await;
        node.push(write(id(2, 1), &[])).await;
        pass(99).await;
        assert!(answered(&mut read).is_none());
        pass(2).await;
        assert_eq!(refusal(answered(&mut read).unwrap()), unmet(&[id(3, 1)]));
    });
}

#[test]
fn each_parked_request_is_refused_at_its_own_deadline() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        let waits = [500, 100, 300, 200, 400];
        let mut reads = waits.map(|ms| node.request(get(), metadata(&[id(2, 1)]), Some(ms)));
        pass(1).await;
        for deadline in (100..=500).step_by(100) {
            pass(100).await;
            let refused = reads.each_mut().map(|read| answered(read).is_some());
            assert_eq!(refused, waits.map(|ms| ms == deadline), "at {deadline} ms");
        }
    });
}

#[test]
fn a_parked_write_is_dropped_if_its_client_disconnects() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        let disconnected = node.request(put(), metadata(&[id(2, 1)]), Some(1_000));
        let _connected = node.request(put(), metadata(&[id(2, 1)]), Some(1_000));
        pass(1).await;
        drop(disconnected);
        node.push(write(id(2, 1), &[])).await;
        assert_eq!(node.applied(), [id(2, 1), id(1, 502)]);
    });
}

#[test]
fn a_wait_is_limited_to_the_configured_maximum() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        let mut read = node.request(get(), metadata(&[id(2, 1)]), Some(HOUR_MS));
        pass(CONFIG.wait_max_ms - 1).await;
        assert!(answered(&mut read).is_none());
        pass(2).await;
        assert_eq!(refusal(answered(&mut read).unwrap()), unmet(&[id(2, 1)]));
    });
}

#[test]
fn the_default_wait_applies_only_to_requests_that_name_no_wait() {
    in_virtual_time(async {
        let config = CausalityConfig {
            wait_default_ms: Some(400),
            ..CONFIG
        };
        let node = serving_with(config).await;
        let mut by_default = node.request(put(), metadata(&[id(2, 1)]), None);
        let mut at_once = node.request(get(), metadata(&[id(2, 1)]), Some(0));
        pass(399).await;
        assert!(answered(&mut at_once).is_some());
        assert!(answered(&mut by_default).is_none());
        node.push(write(id(2, 1), &[])).await;
        assert_eq!(node.applied(), [id(2, 1), id(1, 900)]);
    });
}

#[test]
fn a_request_beyond_the_parking_limit_is_refused_at_once() {
    in_virtual_time(async {
        let node = serving_with_parked_max(2).await;
        let mut reads = [(); 3].map(|()| node.request(get(), metadata(&[id(2, 1)]), Some(1_000)));
        pass(1).await;
        let refusals = reads.each_mut().map(|read| answered(read).map(refusal));
        assert_eq!(refusals, [None, None, Some(unmet(&[id(2, 1)]))]);
        assert_eq!(node.metrics.parked_requests.get(), 2);
        assert_eq!(node.metrics.parked_overflows.get(), 1);
    });
}

#[test]
fn requests_of_disconnected_clients_do_not_count_against_the_parking_limit() {
    in_virtual_time(async {
        let node = serving_with_parked_max(1).await;
        let first = node.request(get(), metadata(&[id(2, 1)]), Some(1_000));
        pass(1).await;
        drop(first);
        let mut second = node.request(get(), metadata(&[id(2, 1)]), Some(1_000));
        pass(1).await;
        assert!(answered(&mut second).is_none());
        assert_eq!(node.metrics.requests_parked.get(), 2);
    });
}

#[test]
fn a_missing_write_from_beyond_the_allowed_drift_is_not_waited_for() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        let read = node.request(get(), metadata(&[id(2, 501 + HOUR_MS)]), Some(1_000));
        let skew = ClientRefusal::ClockSkew { ahead_ms: HOUR_MS };
        assert_eq!(refusal(read.await.unwrap()), skew);
        assert_eq!(node.metrics.requests_parked.get(), 0);
    });
}

#[test]
fn a_long_chain_of_parked_writes_is_released_without_recursion() {
    in_virtual_time(async {
        const LENGTH: usize = 10_000;
        let node = serving_with_parked_max(LENGTH).await;
        // Writes within one millisecond get consecutive timestamps, so their IDs are predictable.
        let next = |previous: &WriteId| {
            let timestamp = previous.timestamp.next();
            let writer = previous.writer;
            Some(WriteId { timestamp, writer })
        };
        let chain = std::iter::successors(Some(id(1, 501)), next);
        let chain: Vec<WriteId> = chain.take(LENGTH + 1).collect();
        let park = |cause: &WriteId| node.request(put(), metadata(&[*cause]), Some(10_000));
        let _parked: Vec<_> = chain[..LENGTH].iter().map(park).collect();

        let _first = node.submit(put(), &[]).await;
        assert_eq!(node.applied(), chain);
        assert_eq!(node.metrics.parked_requests.get(), 0);
    });
}
