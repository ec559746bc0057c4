//! The beginning and the end of the node's terms as the home.

use causet::core::redis::home::{Place, PromotionRefusal, TICK_MS};
use causet::core::wire::election::{ElectionMessage, Roster, RosterRecord};
use causet::core::wire::relay::RelayFrame;
use causet::messages::site::{BeginServing, LeaveSite, Promote};

use super::rig::{LINK_BREAK_MS, Rig, admit, voter};
use crate::builders::{address, at};
use crate::support::{in_virtual_time, pass};

/// The longest wait of a handover for a command.
const HANDOVER_MS: u64 = 4_000;

/// Returns a renewal of node 2 in the term after the latest one of `rig`, with a roster of node 2.
fn later_renewal(rig: &Rig) -> ElectionMessage {
    let roster = Roster {
        members: [voter(2)].into(),
        witness: None,
    };
    let record = RosterRecord {
        term: rig.view.get().homes.record().unwrap().term + 1,
        former: roster.clone(),
        roster,
        ..RosterRecord::default()
    };
    ElectionMessage::Renewal(record, at(1_000_000), 0)
}

#[test]
fn a_new_home_takes_commands_only_once_its_port_has_prepared_for_the_term() {
    in_virtual_time(async {
        let mut rig = Rig::start();
        let mut peer = rig.connect_to_voter().await;
        let term = rig.await_term().await;
        rig.site.tell(BeginServing { term: term - 1 });
        pass(2 * TICK_MS).await;
        assert_eq!(rig.admit().err(), Some(Place::Wait));
        rig.site.tell(BeginServing { term });
        pass(1).await;
        assert!(rig.admit().unwrap().term().has_lease());
        let last = std::iter::from_fn(|| peer.received.try_recv().ok()).last();
        assert!(matches!(last, Some(RelayFrame::Report(it)) if it.home_term == Some(term)));
    });
}

#[test]
fn a_home_without_its_lease_admits_no_command() {
    in_virtual_time(async {
        let (rig, peer) = Rig::home().await;
        let running = rig.admit().unwrap();
        drop(peer);
        // The lease ends after 1.35 s, and the last node of two goes on alone after 1.5 s.
        pass(1_360).await;
        assert!(!running.term().has_lease());
        assert_eq!(rig.admit().err(), Some(Place::Wait));
        pass(3 * TICK_MS).await;
        assert!(running.term().has_lease() && rig.admit().is_ok());
    });
}

#[test]
fn a_later_home_ends_the_lease_of_running_commands() {
    in_virtual_time(async {
        let (rig, peer) = Rig::home().await;
        let running = rig.admit().unwrap();
        peer.send_election(later_renewal(&rig)).await;
        assert!(!running.term().has_lease() && rig.view.get().term.is_none());
        assert_eq!(rig.admit().err(), Some(Place::Wait));
    });
}

#[test]
fn a_handover_waits_for_each_command_and_each_reader_of_an_old_view() {
    in_virtual_time(async {
        let (rig, peer) = Rig::home().await;
        let running = rig.admit().unwrap();
        let old_view = rig.view.get();
        rig.site.tell(LeaveSite);
        pass(1).await;
        assert_eq!(rig.admit().err(), Some(Place::Wait));

        drop(running);
        pass(2 * TICK_MS).await;
        let late = admit(&old_view, rig.clock.now()).unwrap();
        let term = late.term().clone();
        drop(old_view);
        pass(2 * TICK_MS).await;
        assert!(!peer.is_invited() && term.has_lease());
        drop(late);
        pass(1).await;
        assert!(peer.is_invited() && !term.has_lease());
    });
}

#[test]
fn a_home_with_a_slow_or_full_disk_hands_over() {
    for is_full in [false, true] {
        in_virtual_time(async {
            let (rig, peer) = Rig::home().await;
            rig.health.borrow_mut().is_disk_full = is_full;
            rig.health.borrow_mut().disk_wait_ms = if is_full { 0 } else { 1_000 };
            pass(2 * TICK_MS).await;
            assert!(peer.is_invited());
        });
    }
}

#[test]
fn an_endless_command_holds_a_handover_for_a_limited_time() {
    in_virtual_time(async {
        let (rig, peer) = Rig::home().await;
        let _running = rig.admit().unwrap();
        rig.site.tell(LeaveSite);
        pass(HANDOVER_MS - 5).await;
        assert!(!peer.is_invited());
        pass(10 + TICK_MS).await;
        assert!(peer.is_invited());
    });
}

#[test]
fn a_long_span_holds_a_handover_until_the_peers_have_had_time_to_confirm_it() {
    in_virtual_time(async {
        let (rig, peer) = Rig::home().await;
        let _running = rig.admit().unwrap();
        rig.health.borrow_mut().is_in_long_span = true;
        rig.site.tell(LeaveSite);
        pass(HANDOVER_MS + 900).await;
        assert!(!peer.is_invited());
        rig.health.borrow_mut().is_in_long_span = false;
        rig.health.borrow_mut().is_cooling = true;
        pass(900).await;
        assert!(!peer.is_invited());
        rig.health.borrow_mut().is_cooling = false;
        pass(200).await;
        assert!(peer.is_invited());
    });
}

#[test]
fn a_view_from_before_a_pause_admits_no_command() {
    in_virtual_time(async {
        let (rig, _peer) = Rig::home().await;
        // The pause breaks the links, but ends before the lease.
        let later = rig.clock.now() + LINK_BREAK_MS + 2 * TICK_MS;
        assert!(later < rig.view.get().homes.lease_until());
        assert_eq!(admit(&rig.view.get(), later).err(), Some(Place::Wait));
        pass(2 * LINK_BREAK_MS).await;
        assert!(rig.admit().is_ok());
    });
}

#[test]
fn a_home_has_left_once_its_successor_serves_without_it() {
    in_virtual_time(async {
        let (rig, mut peer) = Rig::home().await;
        let has_left = || rig.view.get().homes.has_left();
        rig.site.tell(LeaveSite);
        pass(1).await;
        assert!(peer.is_invited() && !has_left());
        peer.send_election(later_renewal(&rig)).await;
        assert!(!has_left());
        peer.report(|it| it.home_term = Some(u64::MAX)).await;
        assert!(has_left());
        assert_eq!(rig.admit().err(), Some(Place::Home(address(2))));
    });
}

#[test]
fn a_promoted_node_becomes_the_home_after_it_has_asked_its_peers() {
    in_virtual_time(async {
        let mut rig = Rig::start();
        pass(TICK_MS).await;
        assert_eq!(rig.site.ask(|reply| Promote { reply }).await, Ok(()));
        assert_eq!(rig.view.get().homes.promotion(), None);
        pass(LINK_BREAK_MS + 2 * TICK_MS).await;
        assert_eq!(rig.view.get().homes.promotion(), Some(Ok(())));
        let term = rig.await_term().await;
        rig.site.tell(BeginServing { term });
        pass(1).await;
        assert!(rig.admit().is_ok());
    });
}

#[test]
fn a_promotion_is_refused_while_the_node_has_a_home_or_is_stopping() {
    in_virtual_time(async {
        let (rig, peer) = Rig::sender().await;
        let promote = async || rig.site.ask(|reply| Promote { reply }).await;
        let refusal = PromotionRefusal::HomeHeard(address(2));
        assert_eq!(promote().await, Err(refusal));
        drop(peer);
        rig.site.tell(LeaveSite);
        pass(1).await;
        assert_eq!(promote().await, Err(PromotionRefusal::Unfit));
    });
}
