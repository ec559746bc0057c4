//! Tests of the operator commands.

use super::*;
use crate::service::ServiceError;
use crate::service::operator::admin::{add_to_shard, reshard};

#[actix_rt::test]
async fn a_reshard_hears_from_all_nodes_first_and_then_waits_for_its_map() {
    let node = Fixture::new();
    let id = next_map(2).id();
    node.actors()
        .map_outcomes
        .push_back(MapOutcome::Created(id));
    assert_eq!(reshard(node.handle(), 2).await, Ok(()));
    let expected = [
        ClusterCondition::AllHeardFrom,
        ClusterCondition::MapActive(id),
    ];
    assert_eq!(node.actors().conditions, expected);
}

#[actix_rt::test]
async fn a_reshard_fails_if_a_map_with_another_shard_count_has_won() {
    let node = Fixture::new();
    node.actors()
        .map_outcomes
        .push_back(MapOutcome::Created(next_map(3).id()));
    assert_eq!(
        reshard(node.handle(), 3).await,
        Err(ServiceError::ReshardSuperseded)
    );
}

#[actix_rt::test]
async fn a_waiting_reshard_is_answered_at_shutdown() {
    let node = Fixture::new();
    node.actors().held_conditions = Some(Vec::new());
    let result = with_event(reshard(node.handle(), 3), || node.handle().begin_shutdown()).await;
    assert_eq!(result, Err(ServiceError::Refused(ClientRefusal::Stopping)));
}

#[actix_rt::test]
async fn adding_a_node_to_a_shard_is_repeated_until_the_active_map_contains_it() {
    let node = Fixture::new();
    let id = next_map(2).id();
    let outcomes = [
        MapOutcome::Created(id),
        MapOutcome::Created(id),
        MapOutcome::AlreadyMember(id),
    ];
    node.actors().map_outcomes.extend(outcomes);
    assert_eq!(
        add_to_shard(node.handle(), address(7), REMOTE).await,
        Ok(())
    );
    assert_eq!(
        node.actors().conditions,
        [ClusterCondition::MapActive(id); 3]
    );
}
