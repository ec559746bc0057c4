//! Tests of the short wait across failover and forwarding (contract §2).

use super::*;
use crate::core::wire::forward::ForwardedOperation;
use crate::service::ServiceError;
use crate::service::tests::lists::{list, remote_page};

fn absent() -> ForwardResponse {
    executed(KeyOutcome::Absent)
}

/// Returns the wait that the latest call allowed its receiver.
fn last_wait(node: &Fixture) -> Option<Wait> {
    match &node.peers.calls.borrow().last()?.1.operation {
        ForwardedOperation::Kvs(request) => request.wait,
        ForwardedOperation::OpenFeed(request) => request.wait,
        ForwardedOperation::ReadPart(request) => request.wait,
        ForwardedOperation::WriteRun(run) => run.wait,
        ForwardedOperation::Examine(request) => request.wait,
        ForwardedOperation::KeyCount(_)
        | ForwardedOperation::Retired(_)
        | ForwardedOperation::ShrinkCache(..) => None,
    }
}

async fn assert_unmet(node: &Fixture, request: KvsRequest) {
    let result = node.router.kvs(request).await;
    let is_unmet = matches!(
        result,
        Err(ServiceError::Refused(
            ClientRefusal::UnmetDependencies { .. }
        ))
    );
    assert!(is_unmet, "{result:?}");
}

#[actix_rt::test]
async fn failover_comes_before_the_wait() {
    let node = Fixture::new();
    node.peers_will([expecting(), absent()].map(Ok));
    node.router.kvs(get(REMOTE)).await.unwrap();
    assert_eq!(node.take_calls(), [(2, 0), (4, 0)]);
}

#[actix_rt::test]
async fn the_nearest_owner_that_expects_the_writes_waits_for_them() {
    let node = Fixture::new();
    node.actors().set_round_trips(&[(2, 250), (4, 80), (6, 1)]);
    node.peers_will([unmet(), expecting(), expecting(), absent()].map(Ok));
    node.router.kvs(get(REMOTE)).await.unwrap();
    assert_eq!(last_wait(&node), Some(Wait::Short(1_000)));
    assert_eq!(node.take_calls(), [(6, 0), (4, 0), (2, 0), (4, 1_000)]);
}

#[actix_rt::test]
async fn no_owner_is_asked_twice_if_none_expects_the_writes() {
    let node = Fixture::new();
    node.peers_will(vec![Ok(unmet()); 3]);
    assert_unmet(&node, get(REMOTE)).await;
    assert_eq!(node.take_calls(), [(2, 0), (4, 0), (6, 0)]);
}

#[actix_rt::test]
async fn failover_counts_against_the_wait_and_only_one_owner_is_asked_again() {
    let node = Fixture::new();
    for (delay_ms, expected_ms) in [(200, 390..=400), (600, 0..=0)] {
        node.peers.delay.set(Duration::from_millis(delay_ms));
        node.peers_will(vec![Ok(expecting()); 4]);
        assert_unmet(&node, get(REMOTE)).await;
        let calls = node.take_calls();
        assert_eq!(calls.len(), 4);
        assert!(expected_ms.contains(&calls[3].1), "{calls:?}");
    }
}

#[actix_rt::test]
async fn the_refusal_stands_if_the_owner_that_should_wait_has_stopped() {
    let node = Fixture::new();
    node.peers_will([unmet(), expecting(), unmet(), ForwardResponse::NotServing].map(Ok));
    assert_unmet(&node, put(REMOTE)).await;
    assert_eq!(node.take_receivers(), [2, 4, 6, 4]);
}

#[actix_rt::test]
async fn a_client_can_decline_the_wait() {
    let node = Fixture::new();
    node.peers_will(vec![Ok(expecting()); 3]);
    let mut request = get(REMOTE);
    request.wait = Some(Wait::NEVER);
    assert_unmet(&node, request).await;
    assert_eq!(node.take_calls(), [(2, 0), (4, 0), (6, 0)]);
}

#[actix_rt::test]
async fn a_default_wait_of_zero_disables_the_wait() {
    let node = Fixture::with_limits(Limits {
        wait_default_ms: Some(0),
        ..Limits::default()
    });
    node.peers_will(vec![Ok(expecting()); 3]);
    assert_unmet(&node, get(REMOTE)).await;
    assert_eq!(node.take_calls(), [(2, 0), (4, 0), (6, 0)]);
}

#[actix_rt::test]
async fn a_conditional_write_gets_the_short_wait_at_its_one_owner() {
    let node = Fixture::new();
    node.peers_will([Ok(expecting())]);
    assert_unmet(&node, conditional_put()).await;
    assert_eq!(last_wait(&node), Some(Wait::Short(1_000)));
    assert_eq!(node.take_receivers(), [2]);
}

#[actix_rt::test]
async fn a_list_gets_the_short_wait_in_every_shard() {
    let node = Fixture::new();
    node.peers_will([expecting(), unmet(), unmet(), remote_page(&[])].map(Ok));
    let check_waits = || {
        let request = node.actors().parked.remove(0);
        assert_eq!(request.wait, Some(Wait::Short(1_000)));
        assert_eq!(last_wait(&node), Some(Wait::Short(1_000)));
    };
    with_event(list(&node, None), check_waits)
        .await
        .unwrap_err();
}

#[actix_rt::test]
async fn a_request_that_is_routed_again_keeps_the_rest_of_its_short_wait() {
    let node = Fixture::new();
    let moved = ClientOutcome::Refused(ClientRefusal::Moved);
    node.actors().outcomes.push_back(moved);
    let routed = with_event(node.router.kvs(get(LOCAL)), || {
        node.actors().set_map(next_map(1));
    });
    let parked = tokio::time::timeout(Duration::from_millis(50), routed).await;
    assert!(parked.is_err());
    let wait = node.actors().parked[0].wait;
    assert!(matches!(wait, Some(Wait::Short(980..=990))), "{wait:?}");
}
