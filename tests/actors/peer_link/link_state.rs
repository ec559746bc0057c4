//! Tests heartbeats, and how outages break a link and make it settle.

use std::sync::Arc;

use causet::core::membership::liveness::{Contact, LivenessReport};
use causet::core::wire::PushRefusal;
use causet::core::wire::link::Frame;
use causet::messages::peers::LinkRole;
use tokio::time::Instant;

use super::{Fixture, PEER};
use crate::builders::{address, identity, member, restarted};
use crate::fake_link::{announcement, heartbeat, hello};
use crate::support::{in_virtual_time, pass};

impl Fixture {
    fn state_gauge(&self) -> i64 {
        self.metrics.link_state.with_label_values(&[PEER]).get()
    }

    /// Returns whether a write would now be sent, and whether one would be accepted.
    async fn carries_writes(&mut self) -> (bool, bool) {
        self.push([1]).await;
        (
            !self.take_pushes().is_empty(),
            self.batch_refusal().await.is_none(),
        )
    }
}

#[test]
fn a_new_connection_gets_a_heartbeat_at_once_and_further_ones_only_on_request() {
    in_virtual_time(async {
        let mut link = Fixture::dialling().await;
        link.answer_dial(identity(2)).await;
        let first = link.remote().take_frames();
        assert!(matches!(
            first[..],
            [Frame::Table(_), Frame::Heartbeat(_), Frame::Liveness(_)]
        ));
        pass(400).await;
        assert_eq!(link.remote().take_frames(), []);
        link.tick().await;
        let progress = announcement(&heartbeat(identity(1), 7))
            .heartbeat
            .progress
            .clone();
        let is_sent = |frame| matches!(frame, Frame::Heartbeat(it) if it.progress == progress);
        assert!(link.remote().take_frames().into_iter().any(is_sent));
    });
}

#[test]
fn the_peers_heartbeat_and_report_are_passed_to_view() {
    in_virtual_time(async {
        let mut link = Fixture::steady().await;
        let sent = heartbeat(identity(2), 9);
        let report = Arc::new(LivenessReport {
            heard: [member(3)].into(),
            ..LivenessReport::default()
        });
        link.remote().send_heartbeat(&sent).await;
        link.send(Frame::Liveness(report.clone())).await;
        assert_eq!(link.heartbeats.take().pop().unwrap().heartbeat, sent);
        let reported = link.liveness.take().pop().unwrap();
        assert_eq!((reported.peer, reported.report), (address(2), report));
    });
}

#[test]
fn half_a_second_of_silence_resets_the_connection_and_drops_its_backlog() {
    in_virtual_time(async {
        let mut link = Fixture::steady().await;
        link.push([1]).await;
        pass(480).await;
        link.tick().await;
        assert_eq!((link.state_gauge(), link.backlog()), (2, 1));
        pass(20).await;
        link.tick().await;
        assert_eq!((link.state_gauge(), link.backlog()), (0, 0));
        assert!(link.remote().was_reset());
        assert_eq!(link.transport.disconnects.take(), [address(2)]);
        assert_eq!(link.metrics.link_breaks.with_label_values(&[PEER]).get(), 1);
    });
}

#[test]
fn bytes_that_arrive_after_the_deadline_are_not_used() {
    in_virtual_time(async {
        let mut link = Fixture::steady().await;
        pass(600).await;
        link.remote()
            .send_heartbeat(&heartbeat(identity(2), 9))
            .await;
        pass(1).await;
        assert!(link.heartbeats.borrow().is_empty() && link.remote().was_reset());
    });
}

#[test]
fn part_of_a_frame_or_of_a_response_keeps_the_link_alive() {
    in_virtual_time(async {
        let mut link = Fixture::steady().await;
        link.remote().send_bytes(&[0, 0, 9, 9]).await;
        for round in 0..10 {
            pass(300).await;
            if round < 5 {
                link.remote().send_bytes(&[0]).await;
            } else {
                link.transport.last_response_bytes.set(Some(Instant::now()));
            }
            link.tick().await;
        }
        assert_eq!(link.contacts(), [Contact::Steady]);
    });
}

#[test]
fn an_endless_stream_of_responses_does_not_hide_a_dead_connection() {
    in_virtual_time(async {
        let mut link = Fixture::steady().await;
        for _ in 0..24 {
            pass(250).await;
            link.transport.last_response_bytes.set(Some(Instant::now()));
            link.tick().await;
        }
        assert!(link.remote().was_reset());
    });
}

#[test]
fn the_deadline_follows_the_round_trip_of_the_handshake() {
    in_virtual_time(async {
        let link = Fixture::dialling().await;
        let mut remote = link.transport.accept_dial();
        remote.read_hello().await;
        pass(600).await;
        remote.send_bytes(&hello(identity(2)).encode()).await;
        pass(5_000).await;
        link.tick().await;
        let status = link.changes[0].borrow().last().unwrap().status.unwrap();
        assert_eq!(
            (status.contact, status.round_trip_ms),
            (Contact::Steady, 600)
        );
        let gauge = link.metrics.link_round_trip.with_label_values(&[PEER]);
        assert!((gauge.get() - 0.6).abs() < 1e-6);
    });
}

#[test]
fn no_writes_flow_in_either_direction_for_2500_ms_after_a_long_outage() {
    in_virtual_time(async {
        let mut link = Fixture::healed_after(1_000).await;
        link.run(2_400).await;
        assert_eq!(link.batch_refusal().await, Some(PushRefusal::Unsteady));
        assert_eq!(
            (link.carries_writes().await, link.state_gauge()),
            ((false, false), 1)
        );
        link.run(100).await;
        assert_eq!(
            (link.carries_writes().await, link.state_gauge()),
            ((true, true), 2)
        );
        let contacts = [
            Contact::Steady,
            Contact::Absent,
            Contact::Settling,
            Contact::Steady,
        ];
        assert_eq!(link.contacts(), contacts);
    });
}

#[test]
fn after_a_short_outage_the_link_settles_for_twice_the_length_of_the_outage() {
    in_virtual_time(async {
        let mut link = Fixture::healed_after(600).await;
        link.run(1_100).await;
        assert_eq!(link.carries_writes().await, (false, false));
        link.run(200).await;
        assert_eq!(link.carries_writes().await, (true, true));
    });
}

#[test]
fn a_short_outage_does_not_shorten_the_settling_after_a_long_one() {
    in_virtual_time(async {
        let mut link = Fixture::healed_after(1_000).await;
        link.interrupt(510).await;
        link.run(1_800).await;
        assert_eq!(link.carries_writes().await, (false, false));
        link.run(200).await;
        assert_eq!(link.carries_writes().await, (true, true));
    });
}

#[test]
fn a_restarted_peer_is_served_without_settling() {
    in_virtual_time(async {
        let mut link = Fixture::steady().await;
        pass(9_000).await;
        link.tick().await;
        link.answer_dial(restarted(2)).await;
        assert_eq!(link.carries_writes().await, (true, true));
    });
}

#[test]
fn a_removed_peer_or_a_guest_gets_heartbeats_but_exchanges_no_writes() {
    in_virtual_time(async {
        let mut link = Fixture::steady().await;
        for (role, refusal) in [
            (LinkRole::Removed, PushRefusal::NotServing),
            (LinkRole::Guest, PushRefusal::UnknownSender),
        ] {
            link.set_role(role).await;
            assert_eq!(link.batch_refusal().await, Some(refusal));
            assert_eq!(link.carries_writes().await, (false, false));
            link.tick().await;
            assert_ne!(link.remote().take_frames(), []);
        }
        link.set_role(LinkRole::Member).await;
        assert_eq!(link.carries_writes().await, (true, true));
    });
}
