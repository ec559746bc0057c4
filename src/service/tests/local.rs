//! Requests for keys that the node owns.

use super::*;
use crate::core::testing::write_after;
use crate::core::wire::forward::{InvalidRequest, KvsMethod, WriteConcern};
use crate::service::ServiceError;

fn created() -> ClientOutcome {
    ClientOutcome::Key(KeyOutcome::Created, Some(write_after(1, 5, &[]).version))
}

fn invalid(key: Option<Key>, error: InvalidRequest) -> KvsRequest {
    let method = KvsMethod::Put;
    KvsRequest::new(
        KvsOperation::Invalid {
            key,
            method,
            is_conditional: false,
            error,
        },
        Metadata::default(),
    )
}

#[actix_rt::test]
async fn a_local_write_returns_metadata_that_covers_it_and_calls_no_peer() {
    let node = Fixture::new();
    node.actors().outcomes.push_back(created());
    let response = node.router.kvs(put(LOCAL)).await.unwrap();
    assert_eq!(
        (response.outcome, response.replicas),
        (KeyOutcome::Created, None)
    );
    let id = write_after(1, 5, &[]).id();
    assert_eq!(response.metadata.deps.clock.get(&id.writer), id.timestamp);
    assert_eq!(node.take_calls(), []);
}

#[actix_rt::test]
async fn a_write_whose_actor_stops_may_have_been_applied() {
    let node = Fixture::new();
    let result = with_event(node.router.kvs(put(LOCAL)), || node.actors().parked.clear()).await;
    assert!(result.unwrap_err().may_have_applied());
    assert!(node.take_calls().is_empty(), "it is not retried elsewhere");
}

#[actix_rt::test]
async fn a_write_concern_that_times_out_reports_the_replicas_reached() {
    let node = Fixture::new();
    node.actors().outcomes.push_back(created());
    let request = KvsRequest {
        write_concern: WriteConcern {
            replicas: 3,
            timeout_ms: 1_000,
        },
        ..put(LOCAL)
    };
    let confirm_second = || node.actors().copy_waiters[0].send(2).unwrap();
    let response = with_event(node.router.kvs(request), confirm_second).await;
    assert_eq!(response.unwrap().replicas, Some(2));
}

#[actix_rt::test]
async fn a_starting_owner_forwards_and_reports_starting_if_no_other_owner_serves() {
    let node = Fixture::new();
    let starting = || ClientOutcome::Refused(ClientRefusal::Starting);
    node.actors().outcomes.extend([starting(), starting()]);
    node.peers_will([Ok(executed(KeyOutcome::Absent))]);
    assert!(node.router.kvs(get(LOCAL)).await.is_ok());
    node.peers_will(vec![Ok(ForwardResponse::NotServing); 2]);
    assert_eq!(
        node.router.kvs(get(LOCAL)).await,
        Err(ServiceError::Refused(ClientRefusal::Starting))
    );
    assert_eq!(node.take_receivers(), [3, 3, 5]);
}

#[actix_rt::test]
async fn a_request_refused_during_a_map_change_is_routed_again_under_the_new_map() {
    let node = Fixture::new();
    node.actors()
        .outcomes
        .extend([ClientOutcome::Refused(ClientRefusal::Moved), created()]);
    let activate = || node.actors().set_map(next_map(1));
    assert!(
        with_event(node.router.kvs(put(LOCAL)), activate)
            .await
            .is_ok()
    );
    assert_eq!(node.actors().operations.len(), 2);
}

#[actix_rt::test]
async fn unmet_dependencies_are_reported_before_an_invalid_key() {
    let node = Fixture::new();
    let missing = Dependencies::default();
    let refused = ClientOutcome::Refused(ClientRefusal::UnmetDependencies {
        missing,
        on_their_way: false,
    });
    node.actors()
        .outcomes
        .extend([refused, ClientOutcome::DependenciesMet]);
    let send = || node.router.kvs(invalid(None, InvalidRequest::KeyTooLong));
    assert!(matches!(
        send().await,
        Err(ServiceError::Refused(
            ClientRefusal::UnmetDependencies { .. }
        ))
    ));
    assert_eq!(
        send().await,
        Err(ServiceError::Invalid(InvalidRequest::KeyTooLong))
    );
}

#[actix_rt::test]
async fn a_request_with_unreadable_metadata_never_reaches_the_actors() {
    let node = Fixture::new();
    let error = InvalidRequest::MalformedMetadata(String::new());
    let result = node
        .router
        .kvs(invalid(Some(key_in(LOCAL)), error.clone()))
        .await;
    assert_eq!(result, Err(ServiceError::Invalid(error)));
    assert!(node.actors().operations.is_empty());
}
