//! Links at the client port: other protocol versions, and bytes that are no link at all.

use std::io::{self, Read, Write};
use std::net::TcpStream;

use causet::core::id::writer::Generation;
use causet::core::wire::envelope::EnvelopeIdentity;
use causet::core::wire::link::{CONFIRMATION, Hello, LINK_FIRST_BYTE, VersionRange};
use serde_json::json;

use crate::support::cluster::Cluster;
use crate::support::directories::{format_of, persistent};
use crate::support::files::{path_in, temp_dir};
use crate::support::listener::{Listener, Server};
use crate::support::metadata::Metadata;
use crate::support::replica::Replica;
use crate::support::scripted_http::Reply;
use crate::support::waiting::{TIMEOUT, always, eventually, now, until};
use crate::support::{ports, secured_mode};

const UPGRADE_STEP: &str = "upgrade it to 0.7.0 first";

/// Starts a server that answers the first bytes of each connection, and then closes it. `respond`
/// gets the server's address and those bytes.
fn mock_peer(respond: fn(&str, &[u8]) -> Vec<u8>) -> Server {
    let listener = Listener::on_any_port();
    let own = listener.address().to_string();
    listener.serve(move |mut stream| {
        let mut request = [0; 1_024];
        let length = stream.read(&mut request)?;
        stream.write_all(&respond(&own, &request[..length]))
    })
}

fn http_response(status: u16, body: &str) -> Vec<u8> {
    Reply::with_headers(status, "Connection: close\r\n", body).bytes
}

fn hello(from: &str, to: &str) -> Hello {
    let own = EnvelopeIdentity::new(None, from.parse().unwrap());
    Hello::new(&own, Generation::new(1_000, 0), to.parse().unwrap())
}

/// Answers as release 0.1.0, which knows only HTTP.
fn earlier_release(_: &str, request: &[u8]) -> Vec<u8> {
    if request.starts_with(b"GET /health ") {
        http_response(200, r#"{"status":"up"}"#)
    } else {
        http_response(400, "")
    }
}

fn hello_with_versions(from: &str, to: &str, oldest: u8, latest: u8) -> Vec<u8> {
    let mut hello = hello(from, to);
    hello.versions = VersionRange { oldest, latest };
    hello.encode()
}

fn later_release(own: &str, _: &[u8]) -> Vec<u8> {
    hello_with_versions(own, own, 200, 201)
}

fn hello_of_0_6_0(from: &str, to: &str) -> Vec<u8> {
    hello_with_versions(from, to, 7, 12)
}

/// Waits for a line of the log that has `subject` and the step for the operator.
#[track_caller]
fn await_upgrade_step(replica: &Replica, subject: &str) {
    eventually(TIMEOUT, "the log names the step", || {
        let log = replica.log();
        let has_both = |it: &str| it.contains(subject) && it.contains(UPGRADE_STEP);
        log.lines().any(has_both).ok_or(log)
    });
}

#[test]
fn a_peer_of_0_6_0_that_answers_is_refused_and_the_log_names_the_step() {
    secured_mode::without_security();
    let server = mock_peer(|own, _| hello_of_0_6_0(own, own));
    let peer = server.address().to_string();
    let replica = Replica::builder().view(&peer).spawn();
    await_upgrade_step(&replica, &peer);
    replica.fetch("/ready").expect_status(503);
    assert_eq!(replica.steady_links(), 0);
    let series = format!(r#"causet_peer_incompatible{{peer="{peer}"}}"#);
    until(TIMEOUT, "the peer counts as incompatible", || {
        replica.metrics().value(&series) > Some(0.5)
    });
}

#[test]
fn a_peer_of_0_6_0_that_dials_is_refused_and_the_log_names_the_step() {
    secured_mode::without_security();
    let replica = Replica::start();
    let peer = ports::unused_address();
    let answer = send_until_closed(&replica, &hello_of_0_6_0(&peer, &replica.name()));
    let answer = Hello::decode(&answer[Hello::HEAD_BYTES..]).unwrap();
    assert_eq!(answer.generation, Generation::UNKNOWN, "a refusal");
    assert_eq!(answer.versions.oldest, 13);
    await_upgrade_step(&replica, "refused a link");
    assert_eq!(replica.view(), [replica.name()]);
}

/// Waits until the node's upgrade check has passed, and its directory has format 7.
#[track_caller]
fn await_stamp(replica: &Replica, directory: &str) {
    until(TIMEOUT, "the upgrade check has passed", || {
        replica.metrics().value("causet_upgrade_finished") > Some(0.5) && format_of(directory) == 7
    });
}

#[test]
fn a_member_of_0_7_0_keeps_the_directory_at_format_6_until_it_is_upgraded() {
    secured_mode::without_security();
    let dir = temp_dir();
    let data = path_in(&dir, "data");
    let upgraded = Replica::builder();
    let peer = upgraded.address().to_string();
    let replica = persistent(&data).view(&peer).spawn();
    let hello = hello_with_versions(&peer, &replica.name(), 12, 13);
    let link = eventually(TIMEOUT, "the node answers the hello", || {
        let mut link = TcpStream::connect(replica.name())?;
        link.write_all(&[&hello[..], &[CONFIRMATION]].concat())?;
        link.read_exact(&mut [0]).map(|()| link)
    });
    until(TIMEOUT, "the link is up", || replica.steady_links() == 1);
    drop(link);
    // Longer than the 10 s for which a node waits for a member that it knows nothing of.
    always(now(), std::time::Duration::from_secs(11), || {
        assert_eq!(format_of(&data), 6);
    });
    let _upgraded = upgraded.view(replica.name()).spawn();
    await_stamp(&replica, &data);
}

#[test]
fn after_the_upgrade_check_0_7_0_is_refused_for_good_and_the_log_names_the_step() {
    secured_mode::without_security();
    let dir = temp_dir();
    let data = path_in(&dir, "data");
    let mut replica = persistent(&data).start();
    await_stamp(&replica, &data);
    replica.kill();
    replica.restart();
    replica.await_ready();
    let peer = ports::unused_address();
    let hello = hello_with_versions(&peer, &replica.name(), 12, 13);
    let answer = send_until_closed(&replica, &hello);
    let answer = Hello::decode(&answer[Hello::HEAD_BYTES..]).unwrap();
    assert_eq!(answer.versions, VersionRange::UPGRADED);
    let refusal = format!("refused a link from {peer}: it runs 0.7.0");
    eventually(TIMEOUT, "the log names the step", || {
        let log = replica.log();
        (log.contains(&refusal) && log.contains("upgrade it to this node's release")).ok_or(log)
    });
    assert_eq!(format_of(&data), 7);
}

/// Otherwise a rolling upgrade would replace one replica after another by an empty one.
#[test]
fn an_empty_node_that_meets_only_another_protocol_version_stays_not_ready_and_says_why() {
    secured_mode::without_security();
    let servers = [mock_peer(earlier_release), mock_peer(later_release)];
    let peers = servers.each_ref().map(|it| it.address().to_string());
    let replicas = peers
        .each_ref()
        .map(|peer| Replica::builder().view(peer).spawn());
    for ((peer, replica), reason) in peers
        .iter()
        .zip(&replicas)
        .zip([UPGRADE_STEP, "200 to 201"])
    {
        let complaint = format!("{peer} is incompatible");
        until(TIMEOUT, "the log names the peer", || {
            replica.log().contains(&complaint)
        });
        assert!(replica.log().contains(reason), "{}", replica.log());
    }
    // Longer than the 3 s for which a node waits for a pending connection.
    always(now(), std::time::Duration::from_secs(4), || {
        for replica in &replicas {
            replica.fetch("/ready").expect_status(503);
            replica.get("k", &Metadata::none()).expect_status(503);
        }
    });
    for (peer, replica) in peers.iter().zip(&replicas) {
        let ready = format!("{:?}", replica.fetch("/ready"));
        assert!(ready.contains("version") && ready.contains(peer), "{ready}");
        assert_eq!(replica.log().matches("is incompatible").count(), 1);
    }
}

#[test]
fn an_unrelated_http_server_in_the_view_is_named_in_the_log_and_does_not_block_the_start() {
    let server = mock_peer(|_, _| http_response(404, ""));
    let name = server.address().to_string();
    let replica = Replica::builder().view(&name).start();
    let complaint = format!("{name} is not a causet node");
    until(TIMEOUT, "the log names the server", || {
        replica.log().contains(&complaint)
    });
}

/// Sends `bytes` on a new connection, and returns the answer once the replica has closed it.
fn send_until_closed(replica: &Replica, bytes: &[u8]) -> Vec<u8> {
    let mut stream = TcpStream::connect(replica.address()).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    stream.write_all(bytes).unwrap();
    let mut answer = Vec::new();
    if let Err(error) = stream.read_to_end(&mut answer) {
        assert_eq!(error.kind(), io::ErrorKind::ConnectionReset);
    }
    answer
}

#[test]
fn bad_bytes_close_their_connection_and_change_nothing() {
    secured_mode::without_security();
    let cluster = Cluster::start(2);
    let replica = &cluster[0];
    replica.create("k", "1");
    // The write leaves the clock once it is stable, which must not count as a change.
    until(TIMEOUT, "the write has left the clock", || {
        replica.digest()["clock"] == json!({})
    });
    let before = (replica.data_summary(), replica.view());
    let hello = hello(&ports::unused_address(), &replica.name()).encode();
    let accepted = [&hello[..], &[CONFIRMATION]].concat();
    let mut connections = 0;
    for start in [
        &[LINK_FIRST_BYTE][..],
        &hello[..Hello::HEAD_BYTES],
        &accepted,
    ] {
        for byte in [0x63, 0x7f, 0xff] {
            send_until_closed(replica, &[start, &[byte; 200]].concat());
            connections += 1;
        }
    }
    assert_eq!((replica.data_summary(), replica.view()), before);
    let malformed = r#"causet_peer_messages_malformed_total{kind="link"}"#;
    until(TIMEOUT, "each connection is counted once", || {
        replica.metrics().value(malformed) == Some(f64::from(connections))
    });
    let written = replica.create("later", "2");
    cluster[1].get_waiting("later", &written).expect_status(200);
}
