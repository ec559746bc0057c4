//! Failed TLS handshakes, and the limits of connections under TLS.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use crate::support::credentials::{Authority, Credentials};
use crate::support::http::Connection;
use crate::support::waiting::{TIMEOUT, sleep, until};
use crate::support::{Replica, Request};

fn open(replica: &Replica, start: &[u8]) -> TcpStream {
    let mut stream = TcpStream::connect(replica.address()).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    stream.write_all(start).unwrap();
    stream
}

/// Guards against TCP probes that flood the log, and against stalled handshakes that hold slots.
#[test]
fn probes_and_failed_handshakes_are_not_logged_and_stalled_ones_hold_no_slot() {
    let credentials = Credentials::new();
    let mut settings = [credentials.secret_settings(), credentials.tls_settings()].concat();
    settings.extend([("connections-max", "2"), ("client-timeout-ms", "2000")]);
    let replica = Replica::builder().settings(&settings).start();
    let (mut client, log) = (replica.connect(), replica.log());
    let stalled: Vec<_> = (0..10).map(|_| open(&replica, b"\x16\x03")).collect();
    let distrustful = replica.endpoint().trusting(&Authority::new().pem());
    for _ in 0..20 {
        open(&replica, b"");
        open(&replica, b"\x16 is no handshake");
        assert!(Connection::open(&distrustful).is_err());
    }
    replica.create("k", "1");

    client.send(b"GET /kvs/k HT").unwrap();
    client.read_response().unwrap().expect_status(408);
    for mut stream in stalled {
        assert_eq!(stream.read(&mut [0]).unwrap(), 0);
    }
    let timeouts = r#"causet_handshakes_failed_total{reason="timeout"}"#;
    until(TIMEOUT, "the stalled handshakes are counted", || {
        replica.metrics().value(timeouts) == Some(10.0)
    });
    let new_lines = replica.log().split_off(log.len());
    assert!(new_lines.lines().count() < 5, "{new_lines}");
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
    let mut settings = credentials.tls_settings();
    settings.push(("client-timeout-ms", "1000"));
    let replica = Replica::builder().settings(&settings).start();
    // The export must not fit into the buffers of the two sockets.
    let value = format!("\"{}\"", "x".repeat(500_000));
    for number in 0..24 {
        replica.create(&format!("k{number}"), &value);
    }
    let mut reader = replica.connect();
    let export = Request::new("GET", "/internal/v1/export");
    reader.send_request(&export).unwrap();
    sleep(Duration::from_secs(3));
    let response = reader.read_response().unwrap();
    assert!(response.text().ends_with("{\"end\":24}\n"));
}
