//! Tests how `View` merges the cluster state that peers send in heartbeats.

use causet::core::membership::cluster::ClusterState;
use causet::core::sharding::map::ShardMap;

use super::{Fixture, WALL_MS, heartbeat, links_to};
use crate::builders::{address, addresses, generation, identity, member, restarted};
use crate::support::in_virtual_time;

#[test]
fn a_members_heartbeat_is_passed_to_causality() {
    in_virtual_time(async {
        let view = Fixture::of(2).await;
        view.heartbeat(identity(2), view.cluster()).await;
        let [reported] = &view.reports.take()[..] else {
            panic!("expected exactly one PeerReported");
        };
        assert_eq!(*reported.heartbeat, heartbeat(identity(2), view.cluster()));
    });
}

#[test]
fn a_heartbeat_that_brings_nothing_new_publishes_nothing() {
    in_virtual_time(async {
        let view = Fixture::of(3).await;
        let outdated = view.cluster();
        view.remove(3).await;
        view.changes.take();
        view.heartbeat(identity(2), outdated).await;
        assert!(view.changes.borrow().is_empty());
        assert_eq!(view.reports.borrow().len(), 1);
    });
}

#[test]
fn the_unknown_sender_of_a_heartbeat_becomes_a_member_and_gets_a_link() {
    in_virtual_time(async {
        let view = Fixture::of(2).await;
        let alone = ClusterState::new(member(5), generation(5), &[], ShardMap::unsharded());
        view.heartbeat(identity(5), alone).await;
        assert_eq!(view.members(), addresses(&[1, 2, 5]));
        assert_eq!(view.latest_links(), links_to(&[2, 5]));
        assert_eq!(view.reports.borrow().len(), 1);
    });
}

#[test]
fn a_heartbeat_from_a_superseded_generation_does_not_reach_causality() {
    in_virtual_time(async {
        let view = Fixture::of(2).await;
        let outdated = view.cluster();
        view.heartbeat(restarted(2), outdated.clone()).await;
        assert_eq!(view.reports.take().len(), 1);
        view.heartbeat(identity(2), outdated).await;
        assert!(view.cluster().has_ended(identity(2)));
        assert!(view.reports.borrow().is_empty());
    });
}

#[test]
fn a_removal_mark_in_a_heartbeat_removes_this_node() {
    in_virtual_time(async {
        let view = Fixture::of(2).await;
        let mut cluster = view.cluster();
        cluster.set_removal_mark(member(1), generation(1), true, WALL_MS);
        view.heartbeat(identity(2), cluster).await;
        assert_eq!(view.read().await, addresses(&[2]));
        assert!(view.membership().removed);
    });
}

#[test]
fn the_cluster_state_in_a_heartbeat_is_merged() {
    in_virtual_time(async {
        let view = Fixture::of(3).await;
        let mut cluster = view.cluster();
        cluster.set_removal_mark(member(3), generation(3), true, WALL_MS);
        view.heartbeat(identity(2), cluster.clone()).await;
        assert_eq!(view.cluster(), cluster);
        assert_eq!(
            view.latest_links(),
            [(address(2), false), (address(3), true)]
        );
    });
}

#[test]
fn a_superseded_node_takes_a_later_generation_and_publishes_it() {
    in_virtual_time(async {
        let view = Fixture::of(3).await;
        let mut cluster = view.cluster();
        cluster.record_generation(member(1), restarted(1).generation);
        view.heartbeat(identity(2), cluster).await;
        let renewed = view.membership().generation;
        assert!(renewed > restarted(1).generation);
        assert_eq!(view.cluster().generation(member(1)), renewed);
        assert_eq!(view.read().await, addresses(&[1, 2, 3]));
    });
}
