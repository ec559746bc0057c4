//! With `--queue-max-ms`, a replica with a standing queue refuses requests (contract §2, ADR 22).

use crate::support::requests::{get, put};
use crate::support::{Connection, Metadata, Replica, Request, TIMEOUT, slots, until};

const CONNECTIONS: usize = 1_000;

const REFUSED: &str = r#"causet_requests_refused_total{reason="overloaded"}"#;
const RESPONSES: &str = r#"causet_http_requests_total{method="PUT",route="/kvs",status="503"}"#;

/// The settings under which the connections make a long and slow queue, on a single thread.
const STRICT: [(&str, &str); 3] = [
    ("queue-max-ms", "1"),
    ("connections-max", "1024"),
    ("inline-connections", "1024"),
];

/// Starts a replica, and opens the connections.
fn crowded_replica(settings: &[(&str, &str)]) -> (Replica, Vec<Connection>) {
    slots::HEAVY.take_slot();
    let replica = Replica::builder().settings(settings).start();
    let connections = (0..CONNECTIONS).map(|_| replica.connect()).collect();
    (replica, connections)
}

/// Writes a new key on each connection, all at once, and returns the keys that were refused. Every
/// hundredth connection asks for `/ready` instead, which must succeed.
fn write_at_once(replica: &Replica, connections: &mut [Connection], round: usize) -> Vec<String> {
    // This value takes the replica some time to parse.
    let value = format!("[{}0]", "[0],".repeat(500));
    let key = |index: usize| (index % 100 < 99).then(|| format!("k{round}-{index}"));
    let request = |index| match key(index) {
        Some(key) => put(&key, &value, &Metadata::none()),
        None => Request::new("GET", "/ready"),
    };
    let requests: Vec<_> = (0..connections.len()).map(request).collect();
    // The queue forms while the replica is frozen, however slowly the test sends.
    replica.freeze();
    for (connection, request) in connections.iter_mut().zip(&requests) {
        connection.send_request(request).unwrap();
    }
    replica.thaw();
    let mut refused = Vec::new();
    for (index, connection) in connections.iter_mut().enumerate() {
        let response = connection.read_response().unwrap();
        match key(index) {
            None => drop(response.expect_status(200)),
            Some(_) if response.status == 201 => {}
            Some(key) => {
                assert_eq!(response.header("retry-after"), Some("1"));
                assert_eq!(response.header("cache-control"), Some("no-store"));
                response.expect_error(503, "Overloaded; try again later");
                refused.push(key);
            }
        }
    }
    refused
}

#[test]
fn a_standing_queue_gets_writes_refused_without_effect_until_it_ends() {
    let (replica, mut connections) = crowded_replica(&STRICT);
    let mut round = 0;
    let mut refused = Vec::new();
    until(TIMEOUT, "a write is refused", || {
        refused = write_at_once(&replica, &mut connections, round);
        round += 1;
        !refused.is_empty()
    });
    let metrics = replica.metrics();
    let count = f64::from(u32::try_from(refused.len()).unwrap());
    assert_eq!(metrics.value(REFUSED), Some(count));
    assert_eq!(metrics.value(RESPONSES), Some(count));
    assert!(metrics.value("causet_queue_delay_seconds_sum") > Some(0.0));

    let mut status_of = |key: &String| {
        let request = get(key, &Metadata::none());
        connections[0].request(&request).unwrap().status
    };
    until(TIMEOUT, "all refused keys read as absent", || {
        let statuses: Vec<u16> = refused.iter().map(&mut status_of).collect();
        assert!(!statuses.contains(&200));
        statuses.iter().all(|status| *status == 404)
    });
}

fn assert_every_request_waits(settings: &[(&str, &str)]) {
    let (replica, mut connections) = crowded_replica(settings);
    for round in 0..3 {
        assert_eq!(write_at_once(&replica, &mut connections, round), [""; 0]);
    }
    assert!(replica.metrics().value("causet_queue_delay_seconds_count") > Some(0.0));
}

#[test]
fn by_default_a_thousand_busy_connections_all_wait() {
    assert_every_request_waits(&[]);
}

#[test]
fn with_a_limit_of_zero_every_request_waits() {
    assert_every_request_waits(&[("queue-max-ms", "0"), STRICT[1], STRICT[2]]);
}
