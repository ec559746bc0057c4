//! Tests of forwarding a request to another shard: which owner the node tries first, and when it
//! tries the others.

use tokio::time::Instant;

use super::*;
use crate::core::wire::forward::{InvalidRequest, KvsMethod};
use crate::service::ServiceError;

fn unreachable() -> CallError {
    CallError::Unreachable("connection refused".to_owned())
}

fn reset() -> CallError {
    CallError::BrokenOff("connection reset".to_owned())
}

#[actix_rt::test]
async fn a_node_keeps_to_one_owner_while_it_is_reachable() {
    let node = Fixture::new();
    for unreachable in [&[4][..], &[], &[2, 4], &[4]] {
        node.actors().set_unreachable(unreachable);
        tokio::time::advance(Duration::from_secs(1)).await;
        node.peers_will([Ok(executed(KeyOutcome::Absent))]);
        let response = node.router.kvs(get(REMOTE)).await;
        assert_eq!(response, Ok(kvs_response(KeyOutcome::Absent)));
    }
    assert_eq!(node.take_receivers(), [2, 2, 6, 2]);
    assert!(node.actors().operations.is_empty(), "nothing ran locally");
}

#[actix_rt::test]
async fn a_write_is_retried_on_the_next_owner_if_it_was_certainly_not_applied() {
    let node = Fixture::new();
    for failure in [
        Err(unreachable()),
        Err(CallError::UNAVAILABLE),
        Ok(ForwardResponse::NotServing),
        Ok(ForwardResponse::NotOwner),
        Ok(ForwardResponse::Failed(OwnerError::Overloaded)),
        Ok(ForwardResponse::Failed(OwnerError::StoreFull)),
        Ok(unmet()),
    ] {
        node.peers_will([failure.clone(), Ok(executed(KeyOutcome::Created))]);
        assert!(node.router.kvs(put(REMOTE)).await.is_ok(), "{failure:?}");
        assert_eq!(node.take_receivers().len(), 2, "{failure:?}");
    }
}

#[actix_rt::test]
async fn a_write_with_an_unknown_result_is_not_sent_to_another_owner() {
    let node = Fixture::new();
    for failure in [Err(reset()), Ok(ForwardResponse::Abandoned)] {
        node.peers_will([failure]);
        let result = node.router.kvs(put(REMOTE)).await;
        assert_eq!(result, Err(ServiceError::ForwardUnanswered));
        assert_eq!(node.take_receivers().len(), 1);
    }
}

#[actix_rt::test]
async fn a_read_with_an_unknown_result_is_sent_to_the_other_owners() {
    let node = Fixture::new();
    node.peers_will([Err(reset()), Ok(ForwardResponse::Abandoned), Err(reset())]);
    let result = node.router.kvs(get(REMOTE)).await;
    assert_eq!(result, Err(ServiceError::NoOwnerAvailable));
    assert_eq!(node.take_receivers(), [2, 4, 6]);
}

#[actix_rt::test]
async fn an_error_that_no_other_owner_would_avoid_is_returned_at_once() {
    let node = Fixture::new();
    let error = OwnerError::Invalid(InvalidRequest::KeyTooLong);
    node.peers_will([Ok(ForwardResponse::Failed(error.clone()))]);
    assert_eq!(node.router.kvs(put(REMOTE)).await, Err(error.into()));
    assert_eq!(node.take_receivers().len(), 1);
}

#[actix_rt::test]
async fn if_all_owners_refuse_the_first_refusal_is_returned() {
    let node = Fixture::new();
    node.peers_will([
        Ok(ForwardResponse::Failed(OwnerError::Paused)),
        Ok(unmet()),
        Err(unreachable()),
    ]);
    assert_eq!(
        node.router.kvs(get(REMOTE)).await,
        Err(ServiceError::Refused(ClientRefusal::Paused))
    );
}

#[actix_rt::test]
async fn only_one_owner_may_wait_and_only_after_all_have_refused() {
    let node = Fixture::new();
    node.peers_will(vec![Ok(unmet()); 4]);
    let request = KvsRequest {
        wait: Some(Wait::Stated(3_000)),
        ..get(REMOTE)
    };
    let result = node.router.kvs(request).await;
    assert!(matches!(
        result,
        Err(ServiceError::Refused(
            ClientRefusal::UnmetDependencies { .. }
        ))
    ));
    assert_eq!(node.take_calls(), [(2, 0), (4, 0), (6, 0), (2, 3_000)]);
}

#[actix_rt::test]
async fn conditional_writes_always_go_to_the_first_available_owner() {
    let node = Fixture::new();
    let created = || Ok(executed(KeyOutcome::Created));
    node.peers_will([
        created(),
        created(),
        Ok(ForwardResponse::NotServing),
        created(),
    ]);
    for _ in 0..3 {
        node.router.kvs(conditional_put()).await.unwrap();
    }
    assert_eq!(
        node.take_calls(),
        [(2, 1_000), (2, 1_000), (2, 1_000), (4, 1_000)]
    );
}

#[actix_rt::test]
async fn the_first_owners_refusal_of_a_conditional_write_is_final() {
    let node = Fixture::new();
    for refusal in [Ok(unmet()), Err(CallError::UNAVAILABLE)] {
        node.peers_will([refusal]);
        let request = KvsRequest {
            wait: Some(Wait::NEVER),
            ..conditional_put()
        };
        assert!(node.router.kvs(request).await.is_err());
        assert_eq!(node.take_calls(), [(2, 0)]);
    }
}

#[actix_rt::test]
async fn a_newer_map_in_a_response_is_adopted_and_used_for_the_retry() {
    let node = Fixture::new();
    node.peers_will([
        Ok(ForwardResponse::OtherMap(next_map(2))),
        Ok(executed(KeyOutcome::Created)),
    ]);
    node.router.kvs(put(REMOTE)).await.unwrap();
    let calls = node.peers.calls.take();
    let maps: Vec<_> = calls.iter().map(|(_, request)| request.map).collect();
    assert_eq!(maps, [first_map().id(), next_map(2).id()]);
}

#[actix_rt::test]
async fn a_write_to_an_owner_that_becomes_unreachable_ends_after_the_connect_timeout() {
    let node = Fixture::new();
    let started = Instant::now();
    let fail_owner = || node.actors().set_unreachable(&[2]);
    let result = with_event(node.router.kvs(put(REMOTE)), fail_owner).await;
    assert_eq!(result, Err(ServiceError::ForwardUnanswered));
    let elapsed_ms = u64::try_from(started.elapsed().as_millis()).unwrap();
    assert!((CONNECT_TIMEOUT_MS..FORWARD_TIMEOUT_MS).contains(&elapsed_ms));
}

#[actix_rt::test]
async fn shutdown_ends_requests_in_flight_and_forwards_no_new_ones() {
    let node = Fixture::new();
    let both = futures::future::join(node.router.kvs(get(REMOTE)), node.router.kvs(put(REMOTE)));
    let (read, write) = with_event(both, || node.handle().begin_shutdown()).await;
    assert_eq!(read, Err(ServiceError::Refused(ClientRefusal::Stopping)));
    assert_eq!(write, Err(ServiceError::ForwardUnanswered));
    assert_eq!(
        node.router.kvs(put(REMOTE)).await,
        Err(ServiceError::Refused(ClientRefusal::Stopping))
    );
    assert_eq!(node.take_receivers().len(), 2);
}

#[actix_rt::test]
async fn an_unavailable_shard_is_reported_before_a_malformed_request() {
    let node = Fixture::new();
    node.actors().set_unreachable(&[2, 4, 6]);
    let operation = KvsOperation::Invalid {
        key: Some(key_in(REMOTE)),
        method: KvsMethod::Get,
        is_conditional: false,
        error: InvalidRequest::UnreadableBody(String::new()),
    };
    let result = node
        .router
        .kvs(KvsRequest::new(operation, Metadata::default()))
        .await;
    assert_eq!(result, Err(ServiceError::NoOwnerAvailable));
}

#[actix_rt::test]
async fn a_key_count_comes_from_another_owner_while_this_one_is_starting() {
    let node = Fixture::new();
    node.actors().status = Some(ServingStatus::Starting);
    node.peers_will([Ok(ForwardResponse::KeyCount(7))]);
    assert_eq!(node.router.key_count(LOCAL).await, Ok(7));
    assert_eq!(node.take_receivers(), [3]);
    assert_eq!(
        node.router.key_count(ShardId(2)).await,
        Err(ServiceError::NoSuchShard)
    );
}
