//! Failed TLS handshakes, and the limits of connections under TLS.

use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use crate::support::credentials::{Authority, Credentials};
use crate::support::http::{self, Connection};
use crate::support::requests::put;
use crate::support::waiting::{TIMEOUT, eventually, sleep, until};
use crate::support::{Metadata, Replica, Request};

fn open(replica: &Replica, start: &[u8]) -> TcpStream {
    let mut stream = TcpStream::connect(replica.address()).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    stream.write_all(start).unwrap();
    stream
}

fn start_with(credentials: &Credentials, setting: (&str, &str)) -> Replica {
    let builder = Replica::builder().settings(&credentials.secret_settings());
    builder
        .settings(&credentials.tls_settings())
        .settings(&[setting])
        .start()
}

fn stall_handshakes(replica: &Replica) -> [TcpStream; 10] {
    [(); 10].map(|()| open(replica, b"\x16\x03"))
}

/// Guards against TCP probes that flood the log, and against stalled handshakes that hold slots.
#[test]
fn probes_and_failed_handshakes_are_not_logged_and_stalled_ones_hold_no_slot() {
    let credentials = Credentials::new();
    let mut replica = start_with(&credentials, ("connections-max", "2"));
    replica.stop();
    let lines_of_quiet_run = replica.log().lines().count();
    replica.restart();
    replica.await_ready();

    // The tests' client timeout is so long that these handshakes stay open throughout.
    let stalled = stall_handshakes(&replica);
    let distrustful = replica.endpoint().trusting(&Authority::new().pem());
    for _ in 0..20 {
        open(&replica, b"");
        open(&replica, b"\x16 is no handshake");
        assert!(Connection::open(&distrustful).is_err());
    }
    http::await_status(replica.endpoint(), "/kvs/k", 404);
    drop(stalled);
    replica.stop();
    let log = replica.log();
    assert_eq!(log.lines().count(), 2 * lines_of_quiet_run, "{log}");
}

#[test]
fn stalled_handshakes_and_requests_end_after_the_client_timeout() {
    let credentials = Credentials::new();
    let replica = start_with(&credentials, ("client-timeout-ms", "3000"));
    let stalled = stall_handshakes(&replica);
    let mut client = replica.connect();
    client.send(b"GET /kvs/k HT").unwrap();
    client.read_response().unwrap().expect_status(408);
    for mut stream in stalled {
        assert_eq!(stream.read(&mut [0]).unwrap(), 0);
    }
    let timeouts = r#"causet_handshakes_failed_total{reason="timeout"}"#;
    until(TIMEOUT, "the stalled handshakes are counted", || {
        replica.metrics().value(timeouts) == Some(10.0)
    });
}

#[test]
fn a_tls_client_fails_at_once_at_a_node_without_a_certificate_which_says_so_once() {
    let replica = Replica::start();
    let endpoint = replica.endpoint().trusting(&Authority::new().pem());
    for _ in 0..5 {
        let error = Connection::open(&endpoint).unwrap_err();
        assert!(error.to_string().contains("InvalidContentType"), "{error}");
    }
    until(TIMEOUT, "the log names the setting", || {
        replica.log().contains("has no --tls-cert-file")
    });
    let health = Request::new("GET", "/health");
    replica.request(&health).expect_status(200);
    assert_eq!(replica.log().matches("refused a connection").count(), 1);
}

#[test]
fn the_reader_of_an_export_may_pause_for_longer_than_the_client_timeout() {
    let credentials = Credentials::new();
    let replica = start_with(&credentials, ("client-timeout-ms", "1000"));
    // The export must not fit into the buffers of the two sockets.
    let value = format!("\"{}\"", "x".repeat(500_000));
    // On a busy machine, sending a request may exceed the short timeout.
    for number in 0..24 {
        let write = put(&format!("k{number}"), &value, &Metadata::none());
        until(TIMEOUT, "the value is written", || {
            replica.try_request(&write).is_ok_and(|it| it.status < 300)
        });
    }
    let (mut reader, head) = eventually(TIMEOUT, "the export starts", || {
        let mut reader = Connection::open(replica.endpoint())?;
        reader.send_request(&Request::new("GET", "/internal/v1/export"))?;
        match reader.read_head()?.check_status(200) {
            Ok(head) => Ok((reader, head)),
            Err(head) => Err(io::Error::other(format!("{head:?}"))),
        }
    });
    sleep(Duration::from_secs(3));
    let response = reader.read_body(head).unwrap();
    assert!(response.text().ends_with("{\"end\":24}\n"));
}
