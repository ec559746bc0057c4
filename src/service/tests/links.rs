//! Requests that travel on a link, at the sender and at the owner.

use tokio::time::Instant;

use super::*;
use crate::core::wire::forward::ForwardedOperation;
use crate::core::wire::link::LinkRequest;
use crate::service::{ServiceError, peer};

async fn receive(node: &Fixture, mut request: KvsRequest) -> ForwardResponse {
    request.wait = Some(Wait::NEVER);
    let map = first_map().id();
    peer::handle_link_request(
        node.handle(),
        address(2),
        LinkRequest {
            map,
            operation: ForwardedOperation::Kvs(request),
        },
    )
    .await
}

#[actix_rt::test]
async fn a_refusal_on_a_link_fails_over_like_that_of_a_call() {
    let node = Fixture::new();
    let responses = [unmet(), executed(KeyOutcome::Created)];
    node.actors().link_results = responses.map(|it| Ok(Some(it))).into();
    let response = node.router.kvs(put(REMOTE)).await;
    assert_eq!(response, Ok(kvs_response(KeyOutcome::Created)));
    assert_eq!(node.actors().link_receivers, [2, 4].map(address));
    assert_eq!(node.take_calls(), []);
}

#[actix_rt::test]
async fn a_request_that_the_link_returns_goes_to_the_same_owner_as_a_call() {
    let node = Fixture::new();
    node.peers_will([Ok(executed(KeyOutcome::Absent))]);
    assert!(node.router.kvs(get(REMOTE)).await.is_ok());
    assert_eq!(node.actors().link_receivers, [address(2)]);
    assert_eq!(node.take_receivers(), [2]);
}

#[actix_rt::test]
async fn only_a_read_is_repeated_after_its_connection_has_ended() {
    let node = Fixture::new();
    node.actors().link_results = [Err(()), Err(()), Ok(Some(executed(KeyOutcome::Absent)))].into();
    let written = node.router.kvs(put(REMOTE)).await;
    assert_eq!(written, Err(ServiceError::ForwardUnanswered));
    assert_eq!(node.actors().link_receivers.len(), 1);
    assert!(node.router.kvs(get(REMOTE)).await.is_ok());
    assert_eq!(node.take_calls(), []);
}

#[actix_rt::test]
async fn the_owner_abandons_a_request_that_its_actors_do_not_answer_in_time() {
    let node = Fixture::new();
    let started = Instant::now();
    assert_eq!(receive(&node, put(LOCAL)).await, ForwardResponse::Abandoned);
    assert!(started.elapsed() >= Duration::from_millis(FORWARD_TIMEOUT_MS));
    assert_eq!(node.actors().operations.len(), 1);
}

#[actix_rt::test]
async fn an_owner_that_is_stopping_refuses_without_asking_its_actors() {
    let node = Fixture::new();
    node.handle().begin_shutdown();
    let response = receive(&node, put(LOCAL)).now_or_never();
    assert_eq!(response, Some(ForwardResponse::NotServing));
}
