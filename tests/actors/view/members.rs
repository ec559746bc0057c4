//! Grace periods, operators' changes to the view, and shutdown.

use causet::core::membership::liveness::Contact;
use causet::core::membership::view::MembershipConfig;
use causet::messages::lifecycle::Halt;
use causet::messages::view::{AddOutcome, Leave, RemoveOutcome};

use super::{CONFIG, Fixture, Setup, links_to};
use crate::builders::{address, addresses, generation, member};
use crate::support::{in_virtual_time, pass};

#[test]
fn the_initial_membership_is_sent_to_both_neighbours_once() {
    in_virtual_time(async {
        let view = Fixture::start(Setup::of(3));
        assert_eq!(view.read().await, addresses(&[1, 2, 3]));
        pass(5_000).await;
        assert_eq!(
            (view.links.borrow().len(), view.changes.borrow().len()),
            (1, 1)
        );
        assert_eq!(view.latest_links(), links_to(&[2, 3]));
        let membership = view.membership();
        assert_eq!(membership.view, addresses(&[1, 2, 3]));
        assert_eq!(
            (membership.generation, membership.removed),
            (generation(1), false)
        );
        assert_eq!(view.topology.get().view, addresses(&[1, 2, 3]));
    });
}

#[test]
fn a_configured_member_that_never_responds_leaves_the_view_after_the_grace_period() {
    in_virtual_time(async {
        let view = Fixture::start(Setup::of(2));
        pass(CONFIG.grace_ms - 1).await;
        assert_eq!(view.read().await, addresses(&[1, 2]));
        pass(2).await;
        assert_eq!(view.membership().view, addresses(&[1]));
        assert_eq!(view.members(), addresses(&[1, 2]));
    });
}

#[test]
fn peers_that_are_heard_stay_in_the_view() {
    in_virtual_time(async {
        let view = Fixture::settled(3).await;
        view.changes.take();
        pass(2 * CONFIG.grace_ms).await;
        assert!(view.changes.borrow().is_empty());
        assert_eq!(view.read().await, addresses(&[1, 2, 3]));
    });
}

#[test]
fn a_crashed_peer_is_reported_once_within_5_s_and_keeps_its_link() {
    in_virtual_time(async {
        let view = Fixture::settled(3).await;
        let changes_before = view.changes.borrow().len();
        view.crash(3).await;
        pass(20_000).await;
        assert_eq!(view.changes.borrow().len(), changes_before + 1);
        assert_eq!(view.links.borrow().len(), 1, "the peer list is unchanged");
        assert_eq!(view.read().await, addresses(&[1, 2]));
        assert_eq!(view.topology.get().view, addresses(&[1, 2]));
    });
}

#[test]
fn a_removed_peer_stays_out_of_the_view_although_it_is_up_until_it_is_added() {
    in_virtual_time(async {
        let view = Fixture::of(3).await;
        assert_eq!(view.remove(3).await, RemoveOutcome::Removed);
        assert_eq!(view.remove(3).await, RemoveOutcome::NotInView);
        pass(20_000).await;
        assert_eq!(view.read().await, addresses(&[1, 2]));
        assert!(view.cluster().is_removed(member(3), generation(3)));
        assert_eq!(
            view.latest_links(),
            [(address(2), false), (address(3), true)]
        );

        assert_eq!(view.add(3).await, AddOutcome::Added);
        assert_eq!(view.add(3).await, AddOutcome::AlreadyPresent);
        assert_eq!(view.membership().view, addresses(&[1, 2, 3]));
        assert_eq!(view.latest_links(), links_to(&[2, 3]));
    });
}

#[test]
fn an_added_address_gets_a_link_at_once_and_dropped_if_it_never_responds() {
    in_virtual_time(async {
        let view = Fixture::of(2).await;
        assert_eq!(view.add(9).await, AddOutcome::Added);
        assert_eq!(view.latest_links(), links_to(&[2, 9]));
        pass(CONFIG.grace_ms - 100).await;
        assert_eq!(view.read().await, addresses(&[1, 2, 9]));
        pass(200).await;
        assert_eq!(view.membership().view, addresses(&[1, 2]));
        assert_eq!(view.latest_links(), links_to(&[2]));
    });
}

#[test]
fn no_node_is_added_beyond_the_member_limit() {
    in_virtual_time(async {
        let config = MembershipConfig {
            members_max: 2,
            ..CONFIG
        };
        let view = Fixture::start(Setup {
            config,
            ..Setup::of(2)
        });
        assert_eq!(view.add(3).await, AddOutcome::TooManyMembers);
        assert_eq!(view.latest_links(), links_to(&[2]));
    });
}

#[test]
fn after_leave_the_actor_ignores_its_links() {
    in_virtual_time(async {
        let view = Fixture::of(3).await;
        view.actor.ask(|reply| Leave { reply }).await;
        view.changes.take();
        view.announcements.take();
        view.set_contact(2, Contact::Absent).await;
        pass(5_000).await;
        assert!(view.changes.borrow().is_empty() && view.announcements.borrow().is_empty());
    });
}

#[test]
fn halt_stops_the_actor_and_its_timer() {
    in_virtual_time(async {
        let view = Fixture::of(2).await;
        view.set_contact(2, Contact::Absent).await;
        view.changes.take();
        view.actor.tell(Halt);
        pass(5_000).await;
        assert!(!view.actor.is_running());
        assert!(view.changes.borrow().is_empty());
    });
}
