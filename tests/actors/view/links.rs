//! Tests how `View` uses the status of links and the reports of peers, and what it publishes.

use std::sync::Arc;

use causet::core::membership::liveness::{Contact, LinkStatus, LivenessReport};
use causet::messages::peers::LivenessReported;
use causet::messages::view::AddOutcome;

use super::{CONFIG, Fixture, Setup, links_to};
use crate::builders::{address, addresses, member};
use crate::support::{in_virtual_time, pass};

fn liveness(heard: &[u8], down: &[u8]) -> Arc<LivenessReport> {
    Arc::new(LivenessReport {
        zone: None,
        regions: Some(Arc::default()),
        heard: heard.iter().copied().map(member).collect(),
        down: down.iter().copied().map(member).collect(),
    })
}

#[test]
fn the_own_report_is_announced_at_the_start_and_on_each_change() {
    in_virtual_time(async {
        let view = Fixture::of(2).await;
        view.set_contact(2, Contact::Settling).await;
        view.crash(2).await;
        pass(5_000).await;
        let announced = view.announcements.take().into_iter().map(|it| it.report);
        let expected = [
            liveness(&[], &[]),
            liveness(&[2], &[]),
            liveness(&[], &[]),
            liveness(&[], &[2]),
        ];
        assert_eq!(announced.collect::<Vec<_>>(), expected);
    });
}

#[test]
fn a_member_that_only_a_peer_hears_stays_in_the_view_but_is_marked_unreachable() {
    in_virtual_time(async {
        let view = Fixture::settled(3).await;
        view.changes.take();
        let peer = address(3);
        let report = liveness(&[1, 2], &[]);
        view.actor.tell(LivenessReported { peer, report });
        view.set_contact(2, Contact::Absent).await;
        assert_eq!(view.topology.get().unreachable, addresses(&[2]));
        pass(20_000).await;
        assert_eq!(view.topology.get().view, addresses(&[1, 2, 3]));
        view.set_contact(2, Contact::Settling).await;
        assert_eq!(view.topology.get().unreachable, []);
        assert!(view.changes.borrow().is_empty());
    });
}

#[test]
fn a_peer_is_not_marked_unreachable_while_its_link_is_pending_or_after_it_has_ended() {
    in_virtual_time(async {
        let view = Fixture::start(Setup::of(1));
        view.add(9).await;
        view.set_contact(9, Contact::Pending).await;
        assert_eq!(view.topology.get().unreachable, []);
        view.set_contact(9, Contact::Absent).await;
        assert_eq!(view.topology.get().unreachable, addresses(&[9]));
        pass(CONFIG.grace_ms).await;
        view.set_link(9, None).await;
        assert_eq!(view.add(9).await, AddOutcome::Added);
        assert_eq!(view.topology.get().unreachable, []);
    });
}

#[test]
fn a_peer_that_says_goodbye_leaves_the_view_at_once() {
    in_virtual_time(async {
        let view = Fixture::of(3).await;
        view.set_contact(3, Contact::Left).await;
        assert_eq!(view.membership().view, addresses(&[1, 2]));
        assert_eq!(view.latest_links(), links_to(&[2, 3]));
    });
}

#[test]
fn a_new_round_trip_changes_only_the_topology_and_a_strangers_link_changes_nothing() {
    in_virtual_time(async {
        let view = Fixture::of(2).await;
        view.changes.take();
        view.announcements.take();
        let status = LinkStatus {
            contact: Contact::Steady,
            round_trip_ms: 80,
            silence_ms: 1_140,
            version: Some(13),
        };
        view.set_link(2, Some(status)).await;
        view.set_link(9, Some(status)).await;
        pass(1_000).await;
        let round_trips_ms = &view.topology.get().round_trips_ms;
        assert_eq!(*round_trips_ms, [(address(2), 80)].into());
        let versions = [2, 3].map(|n| view.topology.get().version_for(address(n)));
        assert_eq!(versions, [Some(13), None]);
    });
}
