//! Tests how `View` merges the cluster state that peers send in heartbeats and heartbeat responses.

use causet::core::membership::cluster::ClusterState;
use causet::core::membership::swim::Identity;
use causet::core::sharding::map::ShardMap;

use super::{Fixture, WALL_MS, heartbeat, links_to};
use crate::builders::{address, addresses, generation, identity, member, restarted};
use crate::support::in_virtual_time;

#[test]
fn a_members_heartbeat_is_passed_to_causality_and_reported_to_the_broadcaster() {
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
fn a_heartbeat_from_a_superseded_generation_gets_a_response_but_does_not_reach_causality() {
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
fn a_superseded_node_takes_a_later_generation_and_its_peers_learn_it() {
    in_virtual_time(async {
        let mut view = Fixture::of(3).await;
        let mut cluster = view.cluster();
        cluster.record_generation(member(1), restarted(1).generation);
        view.heartbeat(identity(2), cluster).await;
        let renewed = view.membership().generation;
        assert!(renewed > restarted(1).generation);
        let up = (Identity::new(address(1), renewed), true);
        let all_know = |view: &Fixture| {
            let mut peers = view.peers.values();
            peers.all(|peer| peer.members().any(|it| it == up))
        };
        view.run_until(3_000, all_know).await;
        assert_eq!(view.read().await, addresses(&[1, 2, 3]));
    });
}
