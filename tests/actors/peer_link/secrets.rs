//! Tests how a link treats a refused secret, a slow TLS handshake, and a change of the secret.

use std::time::Duration;

use causet::core::membership::liveness::Contact;
use causet::core::wire::link::{CONTINUATION, Frame};
use causet::messages::peers::AcceptLink;
use causet::transport::handshake::{SECRET_REQUIRED_RESPONSE, SecretMismatch};

use super::{Fixture, PEER};
use crate::builders::identity;
use crate::fake_link::{hello, offer};
use crate::support::{in_virtual_time, pass};

impl Fixture {
    /// Gives the link heartbeats until it dials, and returns the whole seconds that this took.
    async fn seconds_until_dial(&self) -> u64 {
        let start = tokio::time::Instant::now();
        while self.transport.dials().is_empty() {
            pass(249).await;
            self.tick().await;
        }
        start.elapsed().as_secs()
    }
}

/// Guards against a refused peer that redials without a pause.
#[test]
fn a_refused_secret_is_offered_again_after_growing_pauses() {
    in_virtual_time(async {
        let mut link = Fixture::dialling().await;
        let mismatch = &link.transport.secret_mismatch;
        mismatch.replace(Some(SecretMismatch::Unknown));
        for pause in [1, 2, 4, 4] {
            link.transport.accept_dial();
            pass(1).await;
            assert_eq!(link.seconds_until_dial().await, pause);
        }
        let gauge = "causet_peer_secret_mismatch{";
        assert!(link.metrics.to_text().contains(gauge));
        mismatch.take();
        link.answer_dial(identity(2)).await;
        assert_eq!(link.contacts(), [Contact::OtherSecret, Contact::Steady]);
        assert!(!link.metrics.to_text().contains(gauge));
    });
}

#[test]
fn a_403_means_another_secret_only_if_it_comes_from_a_causet_node() {
    in_virtual_time(async {
        for (is_node, contact) in [(true, Contact::OtherSecret), (false, Contact::Absent)] {
            let link = Fixture::dialling().await;
            link.transport.is_causet_node.set(is_node);
            let mut remote = link.transport.accept_dial();
            remote.send_bytes(SECRET_REQUIRED_RESPONSE).await;
            pass(1).await;
            assert_eq!(link.contacts(), [contact]);
        }
    });
}

#[test]
fn a_slow_tls_handshake_causes_no_further_dial_and_is_not_part_of_the_round_trip() {
    in_virtual_time(async {
        let link = Fixture::dialling().await;
        link.transport.securing_time.set(Duration::from_secs(4));
        pass(2_000).await;
        let mut remote = link.transport.accept_dial();
        remote.read_hello().await;
        link.tick().await;
        pass(599).await;
        remote.send_bytes(&hello(identity(2)).encode()).await;
        pass(1).await;
        assert_eq!(link.transport.dials(), [false; 0]);
        let round_trip = link.metrics.link_round_trip.with_label_values(&[PEER]);
        assert!((round_trip.get() - 0.6).abs() < 0.01, "{round_trip:?}");
    });
}

#[test]
fn an_outdated_connection_carries_the_session_until_the_peer_accepts_a_new_one() {
    in_virtual_time(async {
        let mut link = Fixture::steady().await;
        link.remote().outdate();
        link.run(300).await;
        link.transport.refuse_dial();
        link.push([1]).await;
        assert_eq!(link.take_pushes(), [[1]]);

        link.run(300).await;
        let mut new = link.transport.accept_dial();
        new.read_hello().await;
        new.send_bytes(&hello(identity(2)).encode()).await;
        assert_eq!(new.read_byte().await, Some(CONTINUATION));
        for _ in 0..size_of::<u64>() {
            new.read_byte().await;
        }
        link.push([2]).await;
        assert!(matches!(new.take_frames()[..], [Frame::Push(_)]));
        assert_eq!(link.backlog(), 2, "the first push is still in flight");
        assert!(!link.remote().was_reset());
        assert_eq!(link.contacts(), [Contact::Steady]);
    });
}

#[test]
fn the_continuation_of_an_unknown_session_is_reset() {
    in_virtual_time(async {
        let mut link = Fixture::steady().await;
        let (offered, mut new) = offer(identity(2)).await;
        link.actor.tell(AcceptLink { offered });
        new.read_hello().await;
        new.send_bytes(&[CONTINUATION]).await;
        pass(1).await;
        assert!(new.was_reset() && !link.remote().is_closed());
    });
}
