//! Repair requests: `Causality` gets exactly one result for each of them.

use causet::core::clock::Clock;
use causet::core::wire::{RepairPage, RepairRefusal, RepairRequest, RepairResponse};
use causet::messages::causality::RepairFetched;
use causet::messages::lifecycle::Halt;
use causet::transport::Call;
use tokio::time::Instant;

use super::Fixture;
use crate::builders::{address, at, batch_from, fetch_repair, generation, identity, writer};
use crate::fake_link::{heartbeat, hello};
use crate::fake_transport::PendingCall;
use crate::support::{in_virtual_time, pass};

fn page() -> RepairResponse {
    RepairResponse::Page(RepairPage {
        writes: batch_from(2).writes,
        ..RepairPage::default()
    })
}

impl Fixture {
    /// Starts a link whose only round-trip sample is 3 s, and a repair on it.
    async fn repairing_after_slow_handshake() -> (Self, PendingCall) {
        let mut link = Self::dialling().await;
        let mut remote = link.transport.accept_dial();
        remote.read_hello().await;
        pass(3_000).await;
        remote.send_bytes(&hello(identity(2)).encode()).await;
        remote.read_byte().await;
        link.remote = Some(remote);
        pass(1).await;
        let call = link.begin_repair().await;
        (link, call)
    }

    /// Lets the link measure a round trip of a few milliseconds.
    async fn measure_short_round_trip(&mut self) {
        self.tick().await;
        let heartbeat = heartbeat(identity(2), 7);
        self.remote().echo_heartbeat(&heartbeat).await;
    }

    /// Asks the link to start a repair, and returns the link's unanswered call to the peer.
    async fn begin_repair(&self) -> PendingCall {
        self.actor.tell(fetch_repair(2));
        pass(1).await;
        self.transport.take_call(Call::Join)
    }

    /// Returns the one result that `Causality` has received, and checks that no retry was sent.
    async fn repair_result(&self) -> Result<Option<RepairResponse>, String> {
        pass(1).await;
        let [fetched]: [RepairFetched; 1] = self.repairs.take().try_into().unwrap();
        assert_eq!(fetched.from, address(2));
        assert_eq!(fetched.request_id, (generation(1), 7));
        assert!(self.transport.take_calls(Call::Join).is_empty());
        fetched.result
    }
}

#[test]
fn a_repair_request_is_sent_to_the_peer_and_its_response_is_passed_to_causality() {
    in_virtual_time(async {
        let link = Fixture::steady().await;
        let empty_page = RepairResponse::Page(RepairPage::default());
        let clock = RepairResponse::Clock(Clock::from_iter([(writer(2), at(1))]));
        for response in [page(), empty_page, clock] {
            let call = link.begin_repair().await;
            assert_eq!(call.to, address(2));
            assert_eq!(call.decode::<RepairRequest>(), fetch_repair(2).request);
            call.respond(&response);
            assert_eq!(link.repair_result().await, Ok(Some(response)));
        }
    });
}

#[test]
fn a_repair_over_a_broken_or_settling_link_ends_without_a_call() {
    in_virtual_time(async {
        for link in [Fixture::guest(2), Fixture::healed_after(1_500).await] {
            link.actor.tell(fetch_repair(2));
            assert_eq!(link.repair_result().await, Ok(None));
        }
    });
}

#[test]
fn a_link_that_has_been_settling_for_five_seconds_allows_repairs() {
    in_virtual_time(async {
        let mut link = Fixture::healed_after(1_500).await;
        // Each connection ends a short outage, so the link never becomes steady.
        for _ in 0..9 {
            link.interrupt(600).await;
        }
        assert!(link.batch_refusal().await.is_some());
        link.begin_repair().await.respond(&page());
        assert_eq!(link.repair_result().await, Ok(Some(page())));
    });
}

#[test]
fn a_refused_repair_fails() {
    in_virtual_time(async {
        let link = Fixture::steady().await;
        let refused = RepairResponse::Refused(RepairRefusal::Busy);
        link.begin_repair().await.respond(&refused);
        assert!(link.repair_result().await.is_err());
    });
}

#[test]
fn a_repair_whose_call_fails_is_reported_as_failed() {
    in_virtual_time(async {
        let link = Fixture::steady().await;
        link.begin_repair().await.fail();
        assert!(link.repair_result().await.is_err());
    });
}

#[test]
fn a_malformed_repair_response_is_counted_and_fails_the_repair() {
    in_virtual_time(async {
        let link = Fixture::steady().await;
        link.begin_repair().await.respond_with_garbage();
        assert!(link.repair_result().await.is_err());
        assert_eq!(link.malformed_count("join"), 1);
    });
}

#[test]
fn a_repair_without_a_response_fails_after_the_call_timeout() {
    in_virtual_time(async {
        let mut link = Fixture::steady().await;
        let _pending = link.begin_repair().await;
        link.run(1_900).await;
        assert!(link.repairs.borrow().is_empty());
        pass(100).await;
        assert!(link.repair_result().await.is_err());
    });
}

#[test]
fn a_pending_repair_adopts_the_timeout_of_a_much_shorter_round_trip() {
    in_virtual_time(async {
        let (mut link, _pending) = Fixture::repairing_after_slow_handshake().await;
        link.run(5_000).await;
        assert!(link.repairs.borrow().is_empty(), "the link seems distant");
        link.measure_short_round_trip().await;
        link.run(500).await;
        assert!(link.repair_result().await.is_err());
    });
}

#[test]
fn a_shorter_timeout_does_not_end_a_repair_whose_page_is_arriving() {
    in_virtual_time(async {
        let (mut link, call) = Fixture::repairing_after_slow_handshake().await;
        link.measure_short_round_trip().await;
        for _ in 0..5 {
            link.transport.last_response_bytes.set(Some(Instant::now()));
            link.run(1_000).await;
        }
        call.respond(&page());
        assert_eq!(link.repair_result().await, Ok(Some(page())));
    });
}

#[test]
fn a_pending_repair_is_reported_as_failed_when_the_link_stops() {
    in_virtual_time(async {
        let link = Fixture::steady().await;
        let _pending = link.begin_repair().await;
        link.actor.tell(Halt);
        assert!(link.repair_result().await.is_err());
    });
}

#[test]
fn a_page_that_arrives_after_a_long_outage_is_discarded() {
    in_virtual_time(async {
        let link = Fixture::steady().await;
        let call = link.begin_repair().await;
        pass(1_250).await;
        call.respond(&page());
        assert!(link.repair_result().await.is_err());
    });
}

#[test]
fn a_long_outage_ends_a_pending_repair_before_its_timeout() {
    in_virtual_time(async {
        let link = Fixture::steady().await;
        let _pending = link.begin_repair().await;
        pass(1_000).await;
        link.tick().await;
        assert!(link.repair_result().await.is_err());
        pass(5_000).await;
        assert!(link.repairs.borrow().is_empty());
    });
}

#[test]
fn a_page_that_arrives_after_a_short_outage_is_used() {
    in_virtual_time(async {
        let mut link = Fixture::steady().await;
        let call = link.begin_repair().await;
        link.interrupt(550).await;
        assert!(link.batch_refusal().await.is_some(), "the link is settling");
        call.respond(&page());
        assert_eq!(link.repair_result().await, Ok(Some(page())));
    });
}
