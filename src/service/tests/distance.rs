//! Tests of forwarding to owners that are far away.

use tokio::time::{Instant, sleep};

use super::*;
use crate::core::wire::forward::ForwardedOperation;
use crate::service::ServiceError;
use crate::service::routing::forward::Deadline;
use crate::service::tests::inbound::receive;

#[actix_rt::test]
async fn requests_go_to_the_nearest_owner_and_fail_over_to_farther_ones() {
    let node = Fixture::new();
    node.actors().set_round_trips(&[(2, 250), (4, 80), (6, 1)]);
    let absent = || Ok(executed(KeyOutcome::Absent));
    node.peers_will([absent(), absent(), Ok(unmet()), Ok(unmet()), absent()]);
    for _ in 0..3 {
        node.router.kvs(get(REMOTE)).await.unwrap();
    }
    assert_eq!(node.take_receivers(), [6, 6, 6, 4, 2]);
}

#[actix_rt::test]
async fn a_conditional_write_goes_to_the_first_owner_however_far_it_is() {
    let node = Fixture::new();
    node.actors().set_round_trips(&[(2, 250), (4, 80), (6, 1)]);
    node.peers_will([Ok(executed(KeyOutcome::Created))]);
    node.router.kvs(conditional_put()).await.unwrap();
    assert_eq!(node.take_receivers(), [2]);
}

#[actix_rt::test]
async fn a_far_owner_counts_as_near_only_once_no_near_one_serves() {
    let node = Fixture::new();
    node.actors().set_round_trips(&[(2, 250), (4, 80), (6, 1)]);
    let read = ForwardedOperation::Kvs(get(REMOTE));
    let ask = || {
        let deadline = Deadline::after(Wait::NEVER);
        node.router.forwarder.to_near_owner(&read, deadline)
    };
    node.peers_will([Ok(unmet())]);
    assert_eq!(ask().await, Ok(unmet()));
    assert_eq!(node.take_receivers(), [6]);

    let [stopping, served] = [ForwardResponse::NotServing, executed(KeyOutcome::Absent)];
    node.peers_will([stopping.clone(), stopping, served.clone()].map(Ok));
    assert_eq!(ask().await, Ok(served));
    assert_eq!(node.take_receivers(), [6, 6, 4]);
}

#[actix_rt::test]
async fn the_timeout_of_a_call_follows_the_round_trip_to_its_owner() {
    let node = Fixture::new();
    node.actors().set_round_trips(&[(2, 0), (4, 600), (6, 900)]);
    for (unreachable, allowance_ms) in [(&[][..], 0), (&[2], 8 * 600)] {
        node.actors().set_unreachable(unreachable);
        node.peers_will([Ok(executed(KeyOutcome::Absent))]);
        node.router.kvs(get(REMOTE)).await.unwrap();
        let expected = Duration::from_millis(FORWARD_TIMEOUT_MS + allowance_ms);
        assert_eq!(node.peers.timeout.get(), expected);
    }
}

#[actix_rt::test]
async fn a_write_fails_over_when_the_connection_attempt_to_a_far_owner_times_out() {
    let node = Fixture::new();
    node.actors()
        .set_round_trips(&[(2, 600), (4, 600), (6, 600)]);
    let connect_timeout = Duration::from_millis(CONNECT_TIMEOUT_MS + 4 * 600);
    node.peers.delay.set(connect_timeout);
    let timed_out = CallError::Unreachable("timed out".to_owned());
    node.peers_will([Err(timed_out), Ok(executed(KeyOutcome::Created))]);
    let fail_owner = || node.actors().set_unreachable(&[2]);
    let result = with_event(node.router.kvs(put(REMOTE)), fail_owner).await;
    assert_eq!(result, Ok(kvs_response(KeyOutcome::Created)));
}

#[actix_rt::test]
async fn the_default_wait_for_replicas_grows_with_distance_but_a_stated_one_does_not() {
    let node = Fixture::new();
    let timeout_ms = |wait_ms| node.router.write_concern(Some(2), wait_ms).timeout_ms;
    assert_eq!(timeout_ms(None), 1_000);
    node.actors().set_round_trips(&[(3, 600)]);
    assert_eq!(timeout_ms(None), 3_400);
    assert_eq!(timeout_ms(Some(2_000)), 2_000);
}

#[actix_rt::test]
async fn a_write_from_a_far_sender_waits_longer_for_the_link_to_that_sender() {
    let node = Fixture::new();
    for (round_trip_ms, operations) in [(0, 0), (600, 1)] {
        node.actors().set_round_trips(&[(2, round_trip_ms)]);
        node.actors().set_unreachable(&[2]);
        node.actors().outcomes = [ClientOutcome::Key(KeyOutcome::Absent, None)].into();
        let reconnect = async {
            sleep(Duration::from_secs(2)).await;
            node.actors().set_unreachable(&[]);
        };
        futures::join!(receive(&node, put(LOCAL)), reconnect);
        assert_eq!(node.actors().operations.len(), operations);
    }
}

#[actix_rt::test]
async fn the_wait_for_a_new_map_follows_the_farthest_peer() {
    let node = Fixture::new();
    let started = Instant::now();
    node.actors().set_round_trips(&[(2, 600)]);
    node.handle().await_map_after(first_map().id()).await;
    assert!(started.elapsed() >= Duration::from_millis(FORWARD_TIMEOUT_MS + 8 * 600));
}

#[actix_rt::test]
async fn with_a_default_wait_of_zero_a_conditional_write_still_waits_a_few_round_trips() {
    let node = Fixture::with_limits(Limits {
        wait_default_ms: Some(0),
        ..Limits::default()
    });
    for (round_trip_ms, wait_ms) in [(0, 100), (50, 300), (600, 1_000)] {
        node.actors().set_round_trips(&[(4, round_trip_ms)]);
        node.peers_will([Ok(unmet())]);
        let result = node.router.kvs(conditional_put()).await;
        assert!(matches!(
            result,
            Err(ServiceError::Refused(
                ClientRefusal::UnmetDependencies { .. }
            ))
        ));
        assert_eq!(node.take_calls(), [(2, wait_ms)]);
    }
}
