//! Failure detection, operators' changes to the view, the published topology, and shutdown.

use std::collections::BTreeSet;

use bytes::Bytes;
use causet::core::id::Address;
use causet::core::membership::liveness::{Contact, LinkStatus};
use causet::core::membership::swim::Identity;
use causet::core::membership::view::MembershipConfig;
use causet::messages::lifecycle::Halt;
use causet::messages::peers::LinkChanged;
use causet::messages::view::{AddOutcome, DatagramReceived, Leave, RemoveOutcome};

use super::{CONFIG, Fixture, Setup, links_to};
use crate::builders::{address, addresses, generation, member};
use crate::support::{in_virtual_time, pass};

impl Fixture {
    /// Removes the datagrams sent so far, and returns their receivers.
    fn take_receivers(&self) -> Vec<Address> {
        let datagrams = self.transport.datagrams.take();
        datagrams.into_iter().map(|(to, _)| to).collect()
    }

    async fn set_reachable(&self, node: u8, reachable: bool) {
        let peer = address(node);
        let contact = if reachable {
            Contact::Steady
        } else {
            Contact::Absent
        };
        let status = Some(LinkStatus {
            contact,
            ..LinkStatus::default()
        });
        self.actor.tell(LinkChanged { peer, status });
        pass(1).await;
    }
}

#[test]
fn the_initial_membership_is_sent_to_both_neighbours_once() {
    in_virtual_time(async {
        let mut view = Fixture::start(Setup::of(3));
        assert_eq!(view.read().await, addresses(&[1, 2, 3]));
        view.run_for(5_000).await;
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
fn members_that_are_not_up_get_an_announcement_at_the_start_and_every_250_ms() {
    in_virtual_time(async {
        let view = Fixture::start(Setup::of(3));
        pass(1).await;
        assert_eq!(view.take_receivers(), addresses(&[2, 3]));
        pass(248).await;
        assert_eq!(view.take_receivers(), []);
        pass(2).await;
        assert_eq!(view.take_receivers(), addresses(&[2, 3]));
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
fn peers_that_respond_to_swim_stay_in_the_view() {
    in_virtual_time(async {
        let mut view = Fixture::of(3).await;
        view.changes.take();
        view.run_for(2 * CONFIG.grace_ms).await;
        assert!(view.changes.borrow().is_empty());
        assert_eq!(view.read().await, addresses(&[1, 2, 3]));
    });
}

#[test]
fn a_crashed_peer_is_reported_once_within_5_s_and_keeps_its_link() {
    in_virtual_time(async {
        let mut view = Fixture::of(3).await;
        let changes_before = view.changes.borrow().len();
        view.crash(3).await;
        view.run_for(20_000).await;
        assert_eq!(view.changes.borrow().len(), changes_before + 1);
        assert_eq!(view.links.borrow().len(), 1, "the peer list is unchanged");
        assert_eq!(view.read().await, addresses(&[1, 2]));
        assert_eq!(view.topology.get().view, addresses(&[1, 2]));
    });
}

#[test]
fn a_removed_peer_stays_out_of_the_view_although_it_is_up_until_it_is_added() {
    in_virtual_time(async {
        let mut view = Fixture::of(3).await;
        assert_eq!(view.remove(3).await, RemoveOutcome::Removed);
        assert_eq!(view.remove(3).await, RemoveOutcome::NotInView);
        view.run_for(20_000).await;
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
fn an_added_address_is_called_at_once_and_dropped_if_it_never_responds() {
    in_virtual_time(async {
        let mut view = Fixture::of(2).await;
        assert_eq!(view.add(9).await, AddOutcome::Added);
        assert!(view.take_receivers().contains(&address(9)));
        assert_eq!(view.latest_links(), links_to(&[2, 9]));
        view.run_for(CONFIG.grace_ms - 100).await;
        assert_eq!(view.read().await, addresses(&[1, 2, 9]));
        view.run_for(200).await;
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
fn a_malformed_datagram_is_counted_and_changes_nothing() {
    in_virtual_time(async {
        let mut view = Fixture::of(2).await;
        view.changes.take();
        for bytes in [&b""[..], b"GET / HTTP/1.1", &[0xff; 2_000]] {
            let bytes = Bytes::from_static(bytes);
            view.actor.tell(DatagramReceived { bytes });
        }
        view.run_for(2_000).await;
        let malformed = &view.metrics.peer_messages_malformed;
        assert_eq!(malformed.with_label_values(&["swim"]).get(), 3);
        assert!(view.changes.borrow().is_empty());
    });
}

#[test]
fn an_unreachable_peer_is_marked_in_the_topology_but_stays_in_the_view() {
    in_virtual_time(async {
        let view = Fixture::of(3).await;
        view.changes.take();
        view.set_reachable(2, false).await;
        assert_eq!(view.topology.get().unreachable, addresses(&[2]));
        assert_eq!(view.topology.get().view, addresses(&[1, 2, 3]));
        view.set_reachable(2, true).await;
        assert_eq!(view.topology.get().unreachable, []);
        assert!(view.changes.borrow().is_empty());
    });
}

#[test]
fn a_peer_is_no_longer_marked_unreachable_after_its_link_has_ended() {
    in_virtual_time(async {
        let view = Fixture::start(Setup::of(1));
        view.add(9).await;
        view.set_reachable(9, false).await;
        assert_eq!(view.topology.get().unreachable, addresses(&[9]));
        pass(CONFIG.grace_ms).await;
        assert_eq!(view.add(9).await, AddOutcome::Added);
        assert_eq!(view.topology.get().unreachable, []);
    });
}

#[test]
fn leave_notifies_every_peer_and_then_no_datagram_is_sent() {
    in_virtual_time(async {
        let mut view = Fixture::of(12).await;
        view.transport.datagrams.take();
        view.actor.ask(|reply| Leave { reply }).await;
        let datagrams = view.transport.datagrams.take();
        let receivers: BTreeSet<Address> = datagrams.iter().map(|(to, _)| *to).collect();
        assert_eq!(receivers, view.peers.keys().copied().collect());
        for (to, bytes) in datagrams {
            view.deliver(to, bytes);
            let mut members = view.peers[&to].members();
            assert!(
                members.any(|(it, up)| it.address == address(1) && !up),
                "{to}"
            );
        }
        for peer in view.peers.values_mut() {
            peer.announce(Identity::new(address(1), generation(1)), view.uptime.now());
        }
        for _ in 0..500 {
            view.step().await;
            assert_eq!(view.take_receivers(), []);
        }
    });
}

#[test]
fn halt_stops_the_actor_and_its_timer_without_notifying_peers() {
    in_virtual_time(async {
        let view = Fixture::of(2).await;
        view.transport.datagrams.take();
        view.actor.tell(Halt);
        pass(5_000).await;
        assert!(!view.actor.is_running());
        assert_eq!(view.take_receivers(), []);
    });
}
