//! Requests that node 2 forwards to the node under test.

use super::*;
use crate::core::gate::ReplyChannel;
use crate::core::id::ShardId;
use crate::core::wire::forward::ForwardedOperation;
use crate::service::{PeerError, peer};

/// Returns the encoded response to a call in this protocol version.
async fn receive_in(node: &Fixture, version: u8, operation: ForwardedOperation) -> Vec<u8> {
    let request = ForwardRequest {
        from: address(2),
        map: first_map().id(),
        operation,
    };
    let mut payload = wire::encode(&request);
    payload[0] = version;
    let mut packet = EnvelopeIdentity::new(None, address(2)).seal(address(1), &payload);
    packet[0] = version;
    let response = peer::handle_call(node.handle(), Call::Forward, &packet).await;
    response.unwrap().concat()
}

pub(super) async fn receive(node: &Fixture, request: KvsRequest) -> ForwardResponse {
    wire::decode(&receive_in(node, wire::CALL_VERSION, ForwardedOperation::Kvs(request)).await)
        .unwrap()
}

#[actix_rt::test]
async fn a_forwarded_request_is_never_forwarded_again() {
    let node = Fixture::new();
    assert_eq!(receive(&node, get(REMOTE)).await, ForwardResponse::NotOwner);
    node.actors().set_map(next_map(2));
    assert_eq!(
        receive(&node, get(LOCAL)).await,
        ForwardResponse::OtherMap(next_map(2))
    );
    assert!(node.take_calls().is_empty() && node.actors().operations.is_empty());
}

#[actix_rt::test]
async fn a_refusal_by_the_actors_becomes_a_typed_response() {
    let node = Fixture::new();
    let missing = Dependencies::default();
    for (refusal, expected) in [
        (
            ClientRefusal::UnmetDependencies {
                missing,
                on_their_way: true,
            },
            expecting(),
        ),
        (
            ClientRefusal::StoreFull,
            ForwardResponse::Failed(OwnerError::StoreFull),
        ),
        (ClientRefusal::Starting, ForwardResponse::NotServing),
        (ClientRefusal::Stopping, ForwardResponse::NotServing),
        (ClientRefusal::Removed, ForwardResponse::NotServing),
    ] {
        node.actors()
            .outcomes
            .push_back(ClientOutcome::Refused(refusal));
        assert_eq!(receive(&node, put(LOCAL)).await, expected);
    }
}

#[actix_rt::test]
async fn a_node_that_is_starting_or_has_stopped_executes_nothing() {
    let node = Fixture::new();
    node.actors().status = Some(ServingStatus::Starting);
    let count = receive_in(&node, 7, ForwardedOperation::KeyCount(ShardId(0))).await;
    assert_eq!(count, wire::encode(&ForwardResponse::NotServing));
    node.handle().begin_shutdown();
    let response = receive(&node, put(LOCAL)).await;
    assert_eq!(response, ForwardResponse::NotServing);
    assert!(node.actors().operations.is_empty());
}

#[actix_rt::test]
async fn a_call_that_release_0_7_0_makes_without_a_link_is_answered() {
    let node = Fixture::new();
    let response = receive_in(&node, 7, ForwardedOperation::Kvs(get(REMOTE))).await;
    assert_eq!(response, wire::encode(&ForwardResponse::NotOwner));
}

#[actix_rt::test]
async fn an_unreachable_sender_gets_its_reads_executed_but_not_its_writes() {
    let node = Fixture::new();
    node.actors().set_unreachable(&[2]);
    node.actors()
        .outcomes
        .push_back(ClientOutcome::Key(KeyOutcome::Absent, None));
    assert_eq!(
        receive(&node, put(LOCAL)).await,
        ForwardResponse::NotServing
    );
    assert!(matches!(
        receive(&node, get(LOCAL)).await,
        ForwardResponse::Kvs(_)
    ));
}

#[actix_rt::test]
async fn a_parked_write_is_abandoned_when_its_sender_becomes_unreachable() {
    let node = Fixture::new();
    let fail_sender = || node.actors().set_unreachable(&[2]);
    let response = with_event(receive(&node, put(LOCAL)), fail_sender).await;
    assert_eq!(response, ForwardResponse::Abandoned);
    assert!(
        node.actors().parked[0].reply.channel.is_closed(),
        "the write is cancelled"
    );
}

#[actix_rt::test]
async fn a_write_whose_actor_stops_is_reported_as_abandoned() {
    let node = Fixture::new();
    let response = with_event(receive(&node, put(LOCAL)), || node.actors().parked.clear()).await;
    assert_eq!(response, ForwardResponse::Abandoned);
}

#[actix_rt::test]
async fn a_call_addressed_to_another_node_is_rejected_before_it_is_decoded() {
    let node = Fixture::new();
    let packet = EnvelopeIdentity::new(None, address(2)).seal(address(3), b"garbage");
    let result = peer::handle_call(node.handle(), Call::Forward, &packet).await;
    assert!(matches!(result, Err(PeerError::Rejected(_))), "{result:?}");
}
