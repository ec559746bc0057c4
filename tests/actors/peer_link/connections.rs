//! Tests how a link gets, replaces and ends its connection.

use causet::core::membership::liveness::Contact;
use causet::core::wire::link::{CONFIRMATION, Frame, VersionRange};
use causet::messages::lifecycle::Halt;
use causet::messages::peers::{AcceptLink, LinkIdle, LinkRole, ProbePeer, SayGoodbye};
use tokio::sync::mpsc;

use super::{Fixture, PEER};
use crate::builders::{address, identity};
use crate::fake_link::{RemoteEnd, hello, offer};
use crate::support::{in_virtual_time, pass};

impl Fixture {
    /// Lets `peer` open a connection, and returns its end once the link has seen the hello.
    async fn offer_from(&self, peer: u8) -> RemoteEnd {
        let (offered, remote) = offer(identity(peer)).await;
        self.actor.tell(AcceptLink { offered });
        pass(1).await;
        remote
    }

    /// Accepts the latest dial, and answers its hello with `bytes`.
    async fn answer_with(&self, bytes: &[u8]) -> RemoteEnd {
        let mut remote = self.transport.accept_dial();
        remote.read_hello().await;
        remote.send_bytes(bytes).await;
        pass(1).await;
        remote
    }
}

async fn confirm(remote: &mut RemoteEnd) {
    remote.read_hello().await;
    remote.send_bytes(&[CONFIRMATION]).await;
    pass(1).await;
}

#[test]
fn the_hello_names_the_versions_the_sender_and_the_receiver() {
    in_virtual_time(async {
        let link = Fixture::dialling().await;
        let hello = link.transport.accept_dial().read_hello().await;
        assert_eq!(hello.versions, VersionRange::SUPPORTED);
        assert_eq!(hello.generation, identity(1).generation);
        assert_eq!(
            [hello.sender.address(), &hello.receiver],
            ["10.0.0.1:8090", PEER]
        );
    });
}

#[test]
fn an_unanswered_dial_is_repeated_at_each_tick_while_the_first_keeps_waiting() {
    in_virtual_time(async {
        let mut link = Fixture::dialling().await;
        for _ in 0..4 {
            pass(250).await;
            link.tick().await;
        }
        assert_eq!(link.transport.dials(), [true, false, false, false, true]);
        assert_eq!(link.contacts(), [], "still pending");
        link.answer_dial(identity(2)).await;
        assert_eq!(link.contacts(), [Contact::Steady]);
        assert!(!link.transport.dials().contains(&true));
    });
}

#[test]
fn a_refused_dial_makes_the_peer_absent_at_once() {
    in_virtual_time(async {
        let link = Fixture::dialling().await;
        link.transport.refuse_dial();
        pass(1).await;
        assert_eq!(link.contacts(), [Contact::Absent]);
    });
}

#[test]
fn a_newer_connection_replaces_the_current_one_only_once_it_is_confirmed() {
    in_virtual_time(async {
        let mut link = Fixture::steady().await;
        drop(link.offer_from(2).await);
        let mut newer = link.offer_from(2).await;
        assert!(!link.remote().is_closed());
        confirm(&mut newer).await;
        assert!(link.remote().was_reset() && !newer.take_frames().is_empty());
        assert_eq!(link.contacts(), [Contact::Steady]);
    });
}

#[test]
fn the_dial_of_the_lower_address_wins_a_race() {
    in_virtual_time(async {
        for (peer, own_dial_survives) in [(2, true), (0, false)] {
            let link = Fixture::guest(peer);
            link.set_role(LinkRole::Member).await;
            let mut outbound = link.transport.accept_dial();
            outbound.read_hello().await;
            let mut inbound = link.offer_from(peer).await;
            assert_eq!(!outbound.is_closed(), own_dial_survives);
            if own_dial_survives {
                outbound.send_bytes(&hello(identity(peer)).encode()).await;
                pass(1).await;
            } else {
                confirm(&mut inbound).await;
            }
            assert_eq!(inbound.is_closed(), own_dial_survives);
            assert_eq!(link.contacts(), [Contact::Steady]);
        }
    });
}

#[test]
fn a_peer_without_a_common_version_is_incompatible_until_it_is_upgraded() {
    in_virtual_time(async {
        for (oldest, latest) in [(7, 12), (200, 201)] {
            let mut link = Fixture::dialling().await;
            let mut other = hello(identity(2));
            other.versions = VersionRange { oldest, latest };
            assert!(link.answer_with(&other.encode()).await.is_closed());
            assert!(link.metrics.to_text().contains("causet_peer_incompatible{"));
            link.interrupt(250).await;
            assert_eq!(link.contacts(), [Contact::Incompatible, Contact::Steady]);
            assert!(!link.metrics.to_text().contains("causet_peer_incompatible{"));
        }
    });
}

#[test]
fn an_http_server_is_incompatible_only_if_it_is_a_causet_node() {
    in_virtual_time(async {
        for (is_node, contact) in [(true, Contact::Incompatible), (false, Contact::Absent)] {
            let link = Fixture::dialling().await;
            link.transport.is_causet_node.set(is_node);
            link.answer_with(b"HTTP/1.1 400 Bad Request\r\n\r\n").await;
            assert_eq!(link.contacts(), [contact]);
        }
    });
}

#[test]
fn a_connection_to_the_wrong_node_is_closed_and_reported() {
    in_virtual_time(async {
        let link = Fixture::dialling().await;
        assert!(
            link.answer_with(&hello(identity(3)).encode())
                .await
                .is_closed()
        );
        assert_eq!(link.sender.1.borrow().len(), 1);
        assert_eq!(link.contacts(), [Contact::Absent]);
    });
}

#[test]
fn bad_bytes_close_the_connection_and_are_counted() {
    in_virtual_time(async {
        for bytes in [&b"\xff\xff\xff\xff"[..], b"\0\0\0\x01\x63"] {
            let mut link = Fixture::steady().await;
            link.remote().send_bytes(bytes).await;
            pass(1).await;
            assert!(link.remote().was_reset());
            assert_eq!(link.malformed_count("link"), 1);
            assert!(link.batches.borrow().is_empty() && link.heartbeats.borrow().is_empty());
        }
    });
}

#[test]
fn a_guest_is_dialled_only_by_a_probe_and_is_idle_without_a_connection() {
    in_virtual_time(async {
        let link = Fixture::guest(2);
        let peer = address(2);
        link.actor.tell(ProbePeer { peer });
        link.tick().await;
        assert!(link.idle.borrow().is_empty());
        link.transport.refuse_dial();
        pass(250).await;
        link.tick().await;
        assert_eq!(link.idle.take(), [LinkIdle { peer }]);
        assert!(!link.transport.dials().contains(&true));
    });
}

#[test]
fn a_goodbye_is_written_and_no_connection_follows() {
    in_virtual_time(async {
        let mut link = Fixture::steady().await;
        let (pending, mut written) = mpsc::channel(1);
        link.actor.tell(SayGoodbye { pending });
        assert!(written.recv().await.is_none());
        assert_eq!(link.remote().take_frames(), [Frame::Goodbye]);
        link.remote = None;
        pass(250).await;
        link.tick().await;
        assert!(link.offer_from(2).await.is_closed());
        assert!(!link.transport.dials().contains(&true));
    });
}

#[test]
fn a_peer_that_says_goodbye_has_left_and_one_that_only_closes_is_absent() {
    in_virtual_time(async {
        for (goodbye, contact) in [(true, Contact::Left), (false, Contact::Absent)] {
            let mut link = Fixture::steady().await;
            if goodbye {
                link.remote().send(&Frame::Goodbye).await;
            }
            link.remote = None;
            pass(1).await;
            assert_eq!(link.contacts(), [Contact::Steady, contact]);
        }
    });
}

#[test]
fn a_halted_link_closes_its_connections_and_reports_its_end() {
    in_virtual_time(async {
        let mut link = Fixture::steady().await;
        link.actor.tell(Halt);
        pass(1).await;
        assert!(!link.actor.is_running() && link.remote().was_reset());
        assert_eq!(link.transport.disconnects.take(), [address(2)]);
        assert_eq!(link.changes[0].borrow().last().unwrap().status, None);
    });
}

#[test]
fn a_guest_has_no_time_series_and_the_counters_of_a_member_start_at_zero() {
    in_virtual_time(async {
        let link = Fixture::guest(2);
        let peer = address(2);
        link.actor.tell(ProbePeer { peer });
        pass(1).await;
        assert!(!link.metrics.to_text().contains(super::PEER));
        link.set_role(LinkRole::Member).await;
        let text = link.metrics.to_text();
        let label = format!("peer=\"{peer}\"");
        for series in [
            format!("causet_link_breaks_total{{{label}}} 0"),
            format!("causet_outbox_overflows_total{{{label}}} 0"),
            format!("causet_pushes_total{{{label},result=\"admitted\"}} 0"),
            format!("causet_pushes_total{{{label},result=\"failed\"}} 0"),
        ] {
            assert!(text.contains(&series), "{series} is missing from {text}");
        }
    });
}
