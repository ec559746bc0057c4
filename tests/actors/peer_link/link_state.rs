//! The states of a link (contract §3), and the inbound batches that each state accepts. A link is
//! broken (the peer does not respond), settling (waiting after an outage) or steady (carrying
//! writes).

use causet::core::wire::PushRefusal::{NotServing, Unsteady};
use causet::core::wire::PushResponse;
use causet::messages::peers::ReceiveBatch;

use super::{Fixture, PEER};
use crate::builders::{address, at, batch_from, identity};
use crate::support::{answered, in_virtual_time, pass};

impl Fixture {
    fn reachability_reports(&self) -> Vec<bool> {
        let reports = self.reachability.borrow();
        assert!(reports.iter().all(|it| it.peer == address(2)));
        reports.iter().map(|it| it.reachable).collect()
    }

    fn state_gauge(&self) -> i64 {
        self.metrics.link_state.with_label_values(&[PEER]).get()
    }
}

#[test]
fn a_steady_link_passes_a_batch_to_causality_together_with_its_reply() {
    in_virtual_time(async {
        let link = Fixture::steady().await;
        let batch = batch_from(2);
        let mut response = link.actor.request(|reply| ReceiveBatch { batch, reply });
        pass(1).await;
        let delivered = link.delivered.take().pop().unwrap();
        assert_eq!(delivered.batch, batch_from(2));
        let admitted = PushResponse::Admitted(at(1));
        delivered.reply.send(admitted).unwrap();
        assert_eq!(answered(&mut response), Some(admitted));
    });
}

#[test]
fn batches_are_refused_until_the_peer_has_responded_to_a_heartbeat() {
    in_virtual_time(async {
        let link = Fixture::new();
        // An inbound heartbeat does not show that the peer can be called.
        link.receive_heartbeat(identity(2)).await;
        assert_eq!(link.batch_refusal().await, Some(Unsteady));
        link.run(1).await;
        assert_eq!(link.batch_refusal().await, None);
    });
}

#[test]
fn batches_from_a_removed_peer_are_refused_until_it_is_readmitted() {
    in_virtual_time(async {
        let link = Fixture::steady().await;
        link.set_removed(true).await;
        assert_eq!(link.batch_refusal().await, Some(NotServing));
        link.set_removed(false).await;
        assert_eq!(link.batch_refusal().await, None);
    });
}

#[test]
fn half_a_second_without_a_response_breaks_the_link_and_drops_its_backlog() {
    in_virtual_time(async {
        let link = Fixture::steady().await;
        let disconnects = || link.transport.disconnects.borrow().clone();
        link.partition();
        link.push([1, 2]).await;
        let _in_flight = link.take_push();
        pass(248).await;
        // The two heartbeats are sent 499 and 500 ms after the last response.
        link.run(1).await;
        assert_eq!((link.backlog(), disconnects()), (2, vec![]));
        link.run(1).await;
        assert_eq!((link.backlog(), disconnects()), (0, vec![address(2)]));

        link.transport.heartbeats.take();
        link.push([3]).await;
        link.run(1_000).await;
        assert!(link.sent_no_push());
        assert_eq!((link.backlog(), disconnects()), (0, vec![address(2)]));
        assert_eq!(link.batch_refusal().await, Some(Unsteady));
        assert!(link.heartbeats_sent() > 0, "heartbeats continue");
    });
}

#[test]
fn a_starting_node_does_not_report_a_peer_as_unreachable_before_it_could_respond() {
    in_virtual_time(async {
        let link = Fixture::new();
        link.partition();
        link.run(250).await;
        assert_eq!(link.reachability_reports(), [false; 0]);
    });
}

#[test]
fn view_learns_of_each_change_in_reachability_without_waiting_for_the_link_to_settle() {
    in_virtual_time(async {
        let link = Fixture::new();
        link.partition();
        link.run(750).await;
        assert_eq!(link.reachability_reports(), [false]);
        link.heal();
        link.run(500).await;
        assert_eq!(link.reachability_reports(), [false, true]);
        link.partition();
        link.run(2_000).await;
        assert_eq!(link.reachability_reports(), [false, true, false]);
        link.heal();
        link.run(750).await;
        assert_eq!(link.reachability_reports(), [false, true, false, true]);
        assert_eq!(link.batch_refusal().await, Some(Unsteady));
    });
}

#[test]
fn no_writes_flow_in_either_direction_for_2500_ms_after_a_long_outage() {
    in_virtual_time(async {
        let link = Fixture::healed_after(1_500).await;
        for ms in 1..=10 {
            link.run(247).await;
            link.push([ms]).await;
            assert!(link.sent_no_push());
            assert_eq!(link.batch_refusal().await, Some(Unsteady));
        }
        link.run(9).await;
        assert_eq!(link.batch_refusal().await, None);
        link.push([11]).await;
        assert_eq!(link.take_push().0, [11], "earlier writes need a repair");
    });
}

#[test]
fn after_a_short_outage_the_link_settles_for_twice_the_length_of_the_outage() {
    in_virtual_time(async {
        let link = Fixture::healed_after(750).await;
        link.run(1_498).await;
        assert_eq!(link.batch_refusal().await, Some(Unsteady));
        assert_eq!(link.batch_refusal().await, None);
    });
}

#[test]
fn a_short_outage_does_not_shorten_the_settling_after_a_long_one() {
    in_virtual_time(async {
        let link = Fixture::healed_after(1_500).await;
        pass(500).await;
        // This is longer than the 1,002 ms that the second outage alone would require.
        link.run(1_250).await;
        assert_eq!(link.batch_refusal().await, Some(Unsteady));
    });
}

#[test]
fn the_state_gauge_shows_settling_steady_and_broken() {
    in_virtual_time(async {
        let link = Fixture::healed_after(1_500).await;
        assert_eq!(link.state_gauge(), 1);
        link.run(2_750).await;
        assert_eq!(link.state_gauge(), 2);
        link.partition();
        link.run(750).await;
        assert_eq!(link.state_gauge(), 0);
    });
}

#[test]
fn a_stopped_link_removes_its_gauges_and_closes_its_connections() {
    in_virtual_time(async {
        let link = Fixture::steady().await;
        let (transport, metrics) = (link.transport.clone(), link.metrics.clone());
        assert!(metrics.to_text().contains(PEER));
        drop(link);
        pass(1).await;
        assert_eq!(transport.disconnects.take(), [address(2)]);
        assert!(!metrics.to_text().contains(PEER));
    });
}
