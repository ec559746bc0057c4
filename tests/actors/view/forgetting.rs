//! Tests when a node forgets a member, that is, stops waiting for it. It does so if an operator
//! asks, if the member is down for long, or if there are too many tombstones.

use causet::core::membership::cluster::{ClusterState, ForgetDecision};
use causet::core::membership::liveness::Contact;
use causet::core::membership::view::MembershipConfig;
use causet::messages::lifecycle::DiskStateChanged;
use causet::messages::view::{BootstrapChanged, ForgetDownMembers, RemoveOutcome};

use super::{CONFIG, Fixture, Setup, WALL_MS, links_to};
use crate::builders::{address, addresses, at, generation, identity, member, restarted};
use crate::support::{in_virtual_time, pass};

impl Fixture {
    /// Starts a node that stops waiting for any member that has been down for 8 s. The node has
    /// already finished its initial copy of the data.
    async fn forgetting_after_8_s(size: u8) -> Self {
        let config = MembershipConfig {
            forget_after_ms: 8_000,
            ..CONFIG
        };
        let setup = Setup {
            config,
            ..Setup::of(size)
        };
        let view = Self::connected(setup).await;
        view.set_bootstrapped(true);
        view
    }

    fn set_bootstrapped(&self, bootstrapped: bool) {
        self.actor.tell(BootstrapChanged { bootstrapped });
    }

    async fn forget_down_members(&self, over_limit_ms: u64) {
        self.actor.tell(ForgetDownMembers { over_limit_ms });
        pass(1).await;
    }

    /// Returns how many members this node has stopped waiting for because of `reason`.
    fn forgotten_count(&self, reason: &str) -> u64 {
        let forgotten = &self.metrics.members_forgotten;
        forgotten.with_label_values(&[reason]).get()
    }
}

/// Records in `cluster` that node 2 has decided to stop waiting for `node`. The decision is
/// automatic, not an operator's.
fn forget_by_node_2(cluster: &mut ClusterState, node: u8) {
    let decision = ForgetDecision {
        decided_at: at(WALL_MS),
        decided_by: member(2),
        by_operator: false,
    };
    cluster.forget(member(node), decision);
}

#[test]
fn an_operator_can_forget_a_member_that_is_down() {
    in_virtual_time(async {
        let view = Fixture::of(3).await;
        view.crash(3).await;
        assert_eq!(view.remove(3).await, RemoveOutcome::NotInView);
        assert_eq!(view.forget(9).await, RemoveOutcome::NotInView);
        assert_eq!(view.forget(3).await, RemoveOutcome::Forgotten);
        assert_eq!(view.members(), addresses(&[1, 2]));
        assert_eq!(view.latest_links(), links_to(&[2]));
        let decision = ForgetDecision {
            decided_at: at(WALL_MS),
            decided_by: member(1),
            by_operator: true,
        };
        assert_eq!(
            view.cluster().forget_decisions().collect::<Vec<_>>(),
            [(member(3), decision)]
        );
        assert_eq!(view.forget(3).await, RemoveOutcome::Forgotten);
        assert_eq!(view.forgotten_count("operator"), 1);
    });
}

#[test]
fn a_forgotten_member_keeps_its_link_while_it_is_up_but_its_reports_are_ignored() {
    in_virtual_time(async {
        let view = Fixture::of(3).await;
        let outdated = view.cluster();
        assert_eq!(view.forget(3).await, RemoveOutcome::Forgotten);
        pass(5_000).await;
        assert_eq!(view.read().await, addresses(&[1, 2]));
        assert_eq!(
            view.latest_links(),
            [(address(2), false), (address(3), true)]
        );
        view.heartbeat(identity(3), outdated).await;
        assert!(view.reports.borrow().is_empty());
        view.set_contact(3, Contact::Absent).await;
        view.run_until(5_000, |view| view.latest_links() == links_to(&[2]))
            .await;
    });
}

#[test]
fn a_node_that_an_operator_has_forgotten_is_removed_and_cannot_forget_others() {
    in_virtual_time(async {
        let view = Fixture::of(2).await;
        assert_eq!(view.forget(1).await, RemoveOutcome::Forgotten);
        assert!(view.membership().removed);
        assert_eq!(view.members(), addresses(&[2]));
        assert_eq!(view.forget(2).await, RemoveOutcome::SelfForgotten);
    });
}

#[test]
fn a_node_that_a_peer_has_forgotten_rejoins_in_a_later_generation() {
    in_virtual_time(async {
        let view = Fixture::of(2).await;
        let mut cluster = view.cluster();
        forget_by_node_2(&mut cluster, 1);
        view.heartbeat(identity(2), cluster).await;
        let membership = view.membership();
        assert!(membership.generation > generation(1));
        assert!(!membership.removed, "only an operator removes a node");
        assert_eq!(view.members(), addresses(&[1, 2]));
    });
}

#[test]
fn a_member_that_is_down_for_the_configured_time_is_forgotten_but_a_removed_one_is_not() {
    in_virtual_time(async {
        let view = Fixture::forgetting_after_8_s(4).await;
        view.crash(3).await;
        assert_eq!(view.remove(4).await, RemoveOutcome::Removed);
        pass(7_900).await;
        assert_eq!(view.members(), addresses(&[1, 2, 3, 4]));
        pass(500).await;
        assert_eq!(view.members(), addresses(&[1, 2, 4]));
        pass(20_000).await;
        assert_eq!(view.forgotten_count("age"), 1);
    });
}

#[test]
fn a_node_forgets_members_by_itself_only_while_it_is_bootstrapped() {
    in_virtual_time(async {
        let view = Fixture::forgetting_after_8_s(3).await;
        view.set_bootstrapped(false);
        view.crash(3).await;
        pass(20_000).await;
        view.forget_down_members(60_000).await;
        assert_eq!(view.members(), addresses(&[1, 2, 3]));
        view.set_bootstrapped(true);
        view.run_until(6_000, |view| view.members() == addresses(&[1, 2]))
            .await;
    });
}

#[test]
fn at_the_tombstone_limit_the_members_that_have_been_down_for_5_s_are_forgotten() {
    in_virtual_time(async {
        let view = Fixture::of(5).await;
        view.set_bootstrapped(true);
        view.forget_down_members(60_000).await;
        assert_eq!(view.members().len(), 5, "no member is down");
        view.crash(4).await;
        pass(6_000).await;
        view.crash(2).await;
        for remaining in [&[1, 2, 3, 5][..], &[1, 3, 5]] {
            view.forget_down_members(60_000).await;
            assert_eq!(view.members(), addresses(remaining));
            pass(6_000).await;
        }
        assert_eq!(view.forgotten_count("room"), 2);
    });
}

#[test]
fn no_member_is_forgotten_until_the_tombstone_limit_has_been_reached_for_5_s() {
    in_virtual_time(async {
        let view = Fixture::of(3).await;
        view.set_bootstrapped(true);
        view.crash(3).await;
        pass(6_000).await;
        view.forget_down_members(4_999).await;
        assert_eq!(view.members(), addresses(&[1, 2, 3]));
        view.forget_down_members(5_000).await;
        assert_eq!(view.members(), addresses(&[1, 2]));
    });
}

#[test]
fn a_node_on_the_minority_side_of_a_partition_forgets_no_member() {
    in_virtual_time(async {
        let view = Fixture::forgetting_after_8_s(3).await;
        view.crash(2).await;
        view.crash(3).await;
        pass(20_000).await;
        view.forget_down_members(60_000).await;
        assert_eq!(view.read().await, addresses(&[1]));
        assert_eq!(view.members(), addresses(&[1, 2, 3]));
    });
}

#[test]
fn a_forgotten_member_learns_of_the_decision_and_is_a_member_again_in_a_later_generation() {
    in_virtual_time(async {
        let view = Fixture::forgetting_after_8_s(3).await;
        let outdated = view.cluster();
        view.crash(3).await;
        view.run_until(10_000, |view| view.members() == addresses(&[1, 2]))
            .await;

        view.heartbeat(identity(3), outdated).await;
        let cluster = view.cluster();
        assert!(cluster.is_forgotten(member(3), generation(3)));
        assert!(view.reports.borrow().is_empty());

        view.heartbeat(restarted(3), cluster).await;
        assert_eq!(view.members(), addresses(&[1, 2, 3]));
        assert_eq!(view.latest_links(), links_to(&[2, 3]));
        assert_eq!(view.reports.borrow().len(), 1);
    });
}

#[test]
fn an_automatically_forgotten_member_is_probed_but_a_retired_one_is_not() {
    in_virtual_time(async {
        let view = Fixture::of(4).await;
        view.crash(3).await;
        view.crash(4).await;
        view.forget(4).await;
        let mut cluster = view.cluster();
        forget_by_node_2(&mut cluster, 3);
        view.heartbeat(identity(2), cluster).await;
        pass(1_000).await;
        let probed: Vec<_> = view.probes.take().iter().map(|it| it.peer).collect();
        assert_eq!(probed, addresses(&[3, 3]));
    });
}

#[test]
fn members_that_only_a_peer_knows_are_adopted_unless_they_are_forgotten() {
    in_virtual_time(async {
        let view = Fixture::of(2).await;
        let mut cluster = view.cluster();
        for node in [5, 6] {
            cluster.record_generation(member(node), generation(node));
        }
        forget_by_node_2(&mut cluster, 6);
        view.heartbeat(identity(2), cluster).await;
        assert_eq!(view.members(), addresses(&[1, 2, 5]));
        assert_eq!(view.cluster().generation(member(5)), generation(5));
        assert_eq!(view.read().await, addresses(&[1, 2]), "node 5 is not up");
    });
}

#[test]
fn a_node_forgets_no_member_while_its_disk_hangs() {
    in_virtual_time(async {
        let view = Fixture::forgetting_after_8_s(2).await;
        view.actor.tell(DiskStateChanged { is_hung: true });
        view.crash(2).await;
        pass(20_000).await;
        view.forget_down_members(60_000).await;
        view.actor.tell(DiskStateChanged { is_hung: false });
        pass(4_000).await;
        assert_eq!(
            view.members(),
            addresses(&[1, 2]),
            "the links get time to connect"
        );
        view.run_until(2_000, |view| view.members() == addresses(&[1]))
            .await;
    });
}
