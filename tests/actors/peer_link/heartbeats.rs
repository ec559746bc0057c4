//! Outgoing heartbeats, their responses, and the peer's own heartbeats.

use std::sync::Arc;

use causet::core::membership::cluster::ClusterState;
use causet::core::sharding::map::ShardMap;
use causet::core::wire::HeartbeatResponse;
use causet::core::wire::PushRefusal::Unsteady;
use causet::transport::Call;

use super::{Fixture, HEARTBEAT};
use crate::builders::{address, generation, identity, member, restarted};
use crate::support::{in_virtual_time, pass};

#[test]
fn a_heartbeat_is_sent_to_the_peer_unchanged_and_only_on_request() {
    in_virtual_time(async {
        let link = Fixture::new();
        link.run(1).await;
        pass(10_000).await;
        assert_eq!(link.transport.heartbeats.take(), [(address(2), HEARTBEAT)]);
    });
}

#[test]
fn at_most_two_heartbeats_await_a_response_and_each_times_out_after_the_break_time() {
    in_virtual_time(async {
        let link = Fixture::new();
        link.partition();
        for _ in 0..5 {
            link.run(99).await;
        }
        assert_eq!(link.heartbeats_sent(), 2);
        pass(6).await;
        link.run(1).await;
        assert_eq!(link.heartbeats_sent(), 3);
    });
}

#[test]
fn cluster_state_in_a_heartbeat_response_is_passed_to_view() {
    in_virtual_time(async {
        let link = Fixture::steady().await;
        assert!(link.clusters.borrow().is_empty());
        let cluster = ClusterState::new(member(2), generation(2), &[], ShardMap::unsharded());
        let cluster = Arc::new(cluster);
        let response = HeartbeatResponse {
            from: identity(2),
            cluster: Some(cluster.clone()),
        };
        link.transport.heartbeat_response.replace(Some(response));
        link.run(1).await;
        let [reported] = &link.clusters.take()[..] else {
            panic!("expected exactly one ClusterReported");
        };
        assert_eq!((reported.from, &reported.cluster), (identity(2), &cluster));
    });
}

#[test]
fn a_malformed_heartbeat_response_is_counted_and_does_not_bring_the_link_up() {
    in_virtual_time(async {
        let link = Fixture::new();
        link.partition();
        link.run(1).await;
        link.transport
            .take_call(Call::Heartbeat)
            .respond_with_garbage();
        pass(1).await;
        assert_eq!(link.malformed_count(Call::Heartbeat), 1);
        assert_eq!(link.batch_refusal().await, Some(Unsteady));
    });
}

#[test]
fn a_response_from_an_earlier_generation_does_not_bring_the_link_up() {
    in_virtual_time(async {
        let link = Fixture::new();
        link.receive_heartbeat(restarted(2)).await;
        link.respond_as(identity(2));
        link.run(500).await;
        assert_eq!(link.batch_refusal().await, Some(Unsteady));
    });
}

#[test]
fn a_restarted_peer_is_called_back_at_once_and_served_without_settling() {
    in_virtual_time(async {
        let link = Fixture::healed_after(1_500).await;
        assert_eq!(link.batch_refusal().await, Some(Unsteady));
        link.transport.heartbeats.take();
        link.respond_as(restarted(2));
        link.receive_heartbeat(restarted(2)).await;
        assert_eq!(link.transport.heartbeats.take(), [(address(2), HEARTBEAT)]);
        assert_eq!(link.batch_refusal().await, None);
        link.push([1]).await;
        assert_eq!(link.take_push().0, [1]);
    });
}

#[test]
fn a_heartbeat_from_a_new_generation_drops_the_backlog_for_the_previous_one() {
    in_virtual_time(async {
        let link = Fixture::steady().await;
        link.push([1, 2]).await;
        let _in_flight = link.take_push();
        link.partition();
        link.receive_heartbeat(restarted(2)).await;
        assert_eq!(link.backlog(), 0);
        link.push([3]).await;
        assert!(link.sent_no_push(), "the new generation has not responded");
    });
}

#[test]
fn a_heartbeat_from_the_current_or_an_earlier_generation_changes_nothing() {
    in_virtual_time(async {
        let link = Fixture::new();
        link.respond_as(restarted(2));
        link.run(1).await;
        link.receive_heartbeat(restarted(2)).await;
        link.receive_heartbeat(identity(2)).await;
        assert_eq!(link.heartbeats_sent(), 1);
        link.push([1]).await;
        assert_eq!(link.take_push().0, [1]);
    });
}
