//! Limits on size, memory, connections and time, and how a replica responds when a request exceeds
//! one (contract §2).

use socket2::{Domain, Socket, Type};

use super::setup::{ENDLESS_WAIT, UNCAPPED, joining};
use crate::support::directories::persistent;
use crate::support::files::{path_in, temp_dir};
use crate::support::metrics::Metrics;
use crate::support::requests::{get, put};
use crate::support::{
    Connection, Metadata, Replica, Request, TIMEOUT, eventually, secured_mode, slots, until,
};

const TOO_LARGE: &str = "Value is too large";

/// Returns a PUT body of exactly this many bytes.
fn body_of_size(bytes: usize) -> String {
    let frame = r#"{"value":""}"#.len();
    format!(r#"{{"value":"{}"}}"#, "x".repeat(bytes - frame))
}

#[test]
fn a_body_may_reach_the_limit_but_not_exceed_it() {
    let replica = Replica::builder()
        .settings(&[("body-max-bytes", "1000")])
        .start();
    let at_limit = Request::new("PUT", "/kvs/k").body(body_of_size(1_000));
    replica.request(&at_limit).expect_result(201, "created");
    let large = Request::new("PUT", "/kvs/k").body(body_of_size(1_001));
    replica.request(&large).expect_error(413, TOO_LARGE);
    let found = replica.get("k", &Metadata::none()).expect_status(200);
    assert_eq!(
        found.member("value").unwrap().len(),
        1_000 - r#"{"value":}"#.len()
    );
}

#[test]
fn a_body_in_chunks_beyond_the_limit_is_too_large() {
    let replica = Replica::builder()
        .settings(&[("body-max-bytes", "1000")])
        .start();
    let at_limit = Request::new("PUT", "/kvs/k").chunks(&[body_of_size(1_000).as_bytes()]);
    replica.request(&at_limit).expect_result(201, "created");
    let body = body_of_size(1_001);
    let (head, tail) = body.as_bytes().split_at(500);
    let large = Request::new("PUT", "/kvs/k").chunks(&[head, tail]);
    replica.request(&large).expect_error(413, TOO_LARGE);
}

#[test]
fn a_get_or_delete_with_a_body_beyond_the_limit_is_too_large() {
    let replica = Replica::builder()
        .settings(&[("body-max-bytes", "1000")])
        .start();
    for method in ["GET", "DELETE"] {
        let request = Request::new(method, "/kvs/k").body(body_of_size(1_001));
        replica.request(&request).expect_error(413, TOO_LARGE);
    }
}

#[test]
fn the_default_limit_of_a_body_is_eight_mebibytes() {
    slots::HEAVY.take_slot();
    let replica = Replica::start();
    let at_limit = Request::new("PUT", "/kvs/k").body(body_of_size(8 << 20));
    replica.request(&at_limit).expect_result(201, "created");
    let large = Request::new("PUT", "/kvs/k").body(body_of_size((8 << 20) + 1));
    replica.request(&large).expect_error(413, TOO_LARGE);
    let found = replica.get("k", &Metadata::none()).expect_status(200);
    assert!(found.body.len() > (8 << 20) - 100);
}

#[test]
fn a_body_far_beyond_the_limit_is_refused_before_it_is_complete() {
    let replica = Replica::builder()
        .settings(&[("body-max-bytes", "1000")])
        .start();
    for frame in ["Content-Length: 99999999999", "Transfer-Encoding: chunked"] {
        let mut connection = replica.connect();
        let head = format!("PUT /kvs/k HTTP/1.1\r\nHost: r\r\n{frame}\r\n\r\n");
        connection.send_start(head.as_bytes()).unwrap();
        // These bytes are valid both as a chunk of 1,022 bytes and as part of a plain body.
        let chunk = format!("3fe\r\n{}\r\n", "x".repeat(0x3fe));
        while !connection.has_input() && connection.send(chunk.as_bytes()).is_ok() {}
        let response = connection.read_response().unwrap();
        response.expect_error(413, TOO_LARGE);
    }
}

#[test]
fn a_declared_length_over_the_limit_is_refused_without_the_body() {
    let replica = Replica::builder()
        .settings(&[("body-max-bytes", "1000"), ("client-timeout-ms", "600000")])
        .start();
    let mut connection = replica.connect();
    connection
        .send_start(b"PUT /kvs/k HTTP/1.1\r\nHost: r\r\nContent-Length: 1001\r\n\r\n{")
        .unwrap();
    connection
        .read_response()
        .unwrap()
        .expect_error(413, TOO_LARGE);
}

const KIB: usize = 1 << 10;

/// Writes values until the store is full, and returns the stored keys.
fn fill(replica: &Replica) -> Vec<String> {
    let value = format!("\"{}\"", "x".repeat(4 * KIB));
    let mut keys = Vec::new();
    loop {
        let key = format!("k{}", keys.len());
        match replica.put(&key, &value, &Metadata::none()) {
            response if response.status == 201 => keys.push(key),
            response => {
                response.expect_error(507, "Store is full");
                return keys;
            }
        }
        assert!(keys.len() < 100, "the store of 64 KiB does not fill up");
    }
}

#[test]
fn a_full_store_refuses_puts_and_still_reads_and_deletes() {
    let replica = Replica::builder()
        .settings(&[("store-max-bytes", "65536"), ("body-max-bytes", "8192")])
        .start();
    let keys = fill(&replica);
    assert!(keys.len() >= 8, "full after {} values of 4 KiB", keys.len());
    for key in &keys {
        replica
            .get(key, &Metadata::none())
            .expect_result(200, "found");
    }
    for key in &keys {
        replica
            .delete(key, &Metadata::none())
            .expect_result(200, "deleted");
    }
    replica
        .get(&keys[0], &Metadata::none())
        .expect_error(404, "Key does not exist");
    replica
        .put("small", "1", &Metadata::none())
        .expect_result(201, "created");
}

#[test]
fn a_request_beyond_the_limit_of_parked_requests_is_refused_at_once() {
    let replica = Replica::builder()
        .settings(&[("parked-max", "1"), UNCAPPED])
        .start();
    let unsatisfied = Metadata::unsatisfiable();
    let request = get("k", &unsatisfied).header("Prefer", ENDLESS_WAIT);
    let mut first = replica.connect();
    first.send_request(&request).unwrap();
    replica.await_gauge("causet_parked_requests", 1);
    let mut second = replica.connect();
    second.send_request(&request).unwrap();
    let response = second.read_response().unwrap();
    response.expect_error(503, "Causal dependencies not satisfied; try again later");
    assert!(!first.has_input(), "the first request is still parked");
    replica.create("k", "1");
}

#[test]
fn bodies_of_parked_requests_count_against_the_limit_until_their_clients_disconnect() {
    let replica = Replica::builder()
        .settings(&[
            ("body-max-bytes", "1000"),
            ("bodies-max-bytes", "1000"),
            UNCAPPED,
        ])
        .start();
    let large = Request::new("PUT", "/kvs/k").body(body_of_size(600));
    let unsatisfied = Metadata::unsatisfiable();
    let parked = Request::new("PUT", "/kvs/p")
        .body(body_of_size(600))
        .header("Causal-Metadata", unsatisfied.text())
        .header("Prefer", ENDLESS_WAIT);
    let mut waiting = replica.connect();
    waiting.send_request(&parked).unwrap();
    // If the next request came first, it could use up the budget that the parked one needs.
    replica.await_gauge("causet_parked_requests", 1);
    replica
        .request(&large)
        .expect_error(503, "Overloaded; try again later");
    drop(waiting);
    eventually(TIMEOUT, "the budget is released", || {
        replica.request(&large).check_status(201)
    });
}

#[test]
fn a_client_that_does_not_finish_its_request_head_is_disconnected() {
    let replica = Replica::builder()
        .settings(&[("client-timeout-ms", "500")])
        .start();
    let mut connection = replica.connect();
    connection.send(b"GET /kvs/k HTTP/1.1\r\nHost: ").unwrap();
    connection.read_response().unwrap().expect_status(408);
    assert!(connection.gets_closed());
}

#[test]
fn a_client_that_does_not_finish_its_body_is_disconnected() {
    let replica = Replica::builder()
        .settings(&[("client-timeout-ms", "500")])
        .start();
    let bytes = put("k", "1", &Metadata::none()).bytes();
    let mut connection = replica.connect();
    connection.send_start(&bytes[..bytes.len() - 5]).unwrap();
    connection.read_response().unwrap().expect_status(408);
    assert!(connection.gets_closed());
    replica.get("k", &Metadata::none()).expect_status(404);
}

#[test]
fn a_client_that_sends_its_body_too_slowly_is_disconnected() {
    let replica = Replica::builder()
        .settings(&[("client-timeout-ms", "500")])
        .start();
    let mut connection = replica.connect();
    let head = b"PUT /kvs/k HTTP/1.1\r\nHost: r\r\nContent-Length: 1000000\r\n\r\n";
    connection.send_start(head).unwrap();
    until(TIMEOUT, "the replica gives up", || {
        connection.send(b" ").is_err() || connection.has_input()
    });
    connection.read_response().unwrap().expect_status(408);
}

#[test]
fn more_connections_than_allowed_wait_and_are_served_later() {
    let replica = Replica::builder()
        .settings(&[("connections-max", "16")])
        .start();
    let write = |number: usize| {
        let mut connection = replica.connect();
        let request = put(&format!("k{number}"), "1", &Metadata::none());
        connection.send_request(&request).unwrap();
        connection
    };
    let expect_created = |mut connection: Connection| {
        let response = connection.read_response().unwrap();
        response.expect_result(201, "created");
        connection
    };
    let mut served: Vec<_> = (0..16).map(write).map(expect_created).collect();
    let waiting: Vec<_> = (16..32).map(write).collect();
    eventually(TIMEOUT, "the other connections wait", || {
        let response = served[0].request(&Request::new("GET", "/metrics"));
        let metrics = Metrics::parse(response.unwrap().text());
        let count = metrics.value(r#"causet_connections{kind="waiting"}"#);
        (count == Some(16.0)).ok_or(count)
    });
    drop(served);
    for connection in waiting {
        expect_created(connection);
    }
}

#[test]
fn peers_link_and_call_while_clients_hold_every_connection_slot() {
    let full = Replica::builder()
        .settings(&[("connections-max", "2")])
        .start();
    let metadata = full.create("k", "1");
    let health = Request::new("GET", "/health");
    let mut clients = [full.connect(), full.connect()];
    for client in &mut clients {
        client.request(&health).unwrap().expect_status(200);
    }
    let mut waiting = full.connect();
    waiting.send_request(&health).unwrap();

    // The newcomer needs a link to join, and a call to copy the key.
    let newcomer = joining(&full).start();
    newcomer.get_waiting("k", &metadata).expect_status(200);

    assert!(!waiting.has_input(), "the third client still waits");
    drop(clients);
    waiting.read_response().unwrap().expect_status(200);
}

#[test]
fn a_peer_that_does_not_finish_its_body_is_disconnected() {
    secured_mode::without_security();
    let replica = Replica::builder()
        .settings(&[("client-timeout-ms", "500")])
        .start();
    let head = b"POST /internal/v1/forward HTTP/1.1\r\nHost: r\r\nContent-Length: 30\r\n\r\n";
    let mut connection = replica.connect();
    connection.send(head).unwrap();
    connection.read_response().unwrap().expect_status(408);
    assert!(connection.gets_closed());
}

#[test]
fn an_overloaded_replica_returns_503_and_recovers() {
    let replica = Replica::builder().settings(&[("mailbox-max", "1")]).start();
    let mut connections: Vec<_> = (0..32).map(|_| replica.connect()).collect();
    let write = put("k", "1", &Metadata::none());
    let refusal = eventually(TIMEOUT, "a request is refused", || {
        // The requests of a frozen replica queue up, and then arrive together.
        replica.freeze();
        for connection in &mut connections {
            connection.send_request(&write).unwrap();
        }
        replica.thaw();
        let responses = connections.iter_mut().map(|it| it.read_response().unwrap());
        let refusals: Vec<_> = responses.filter(|it| it.status >= 300).collect();
        refusals.into_iter().next().ok_or("all were served")
    });
    refusal.expect_error(503, "Overloaded; try again later");
    // The replica's own messages can fill so small a mailbox, too.
    eventually(TIMEOUT, "a request is served", || {
        replica
            .put("after", "1", &Metadata::none())
            .check_status(201)
    });
}

#[test]
fn a_client_that_does_not_read_its_response_is_disconnected() {
    slots::HEAVY.take_slot();
    let dir = temp_dir();
    let mut replica = persistent(&path_in(&dir, "data")).start();
    let large = format!("\"{}\"", "x".repeat(8_000_000));
    replica.create("k", &large);
    // The short timeout would also have limited the upload.
    replica.stop();
    replica.restart_with(&[("client-timeout-ms", "500")]);
    replica.await_ready();
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
    // The response does not fit into this buffer, so the replica must hold the rest.
    socket.set_recv_buffer_size(4_096).unwrap();
    socket.connect(&replica.address().into()).unwrap();
    let mut client = Connection::over(socket.into(), replica.endpoint()).unwrap();
    client.send_request(&get("k", &Metadata::none())).unwrap();
    client.read_head().unwrap().expect_status(200);
    until(TIMEOUT, "the replica gives up", || {
        client.send(b" ").is_err()
    });
}

#[cfg(target_os = "linux")]
#[test]
fn clients_that_read_a_large_value_share_its_memory() {
    slots::HEAVY.take_slot();
    let replica = Replica::start();
    let large = Request::new("PUT", "/kvs/k").body(body_of_size(8 << 20));
    replica.request(&large).expect_result(201, "created");
    let before = replica.memory();
    let mut readers: Vec<_> = (0..40)
        .map(|_| {
            let mut reader = replica.connect();
            reader.send_request(&get("k", &Metadata::none())).unwrap();
            reader
        })
        .collect();
    until(TIMEOUT, "all responses have started", || {
        readers.iter_mut().all(Connection::has_input)
    });
    let growth = replica.memory().saturating_sub(before);
    assert!(
        growth < 100 << 20,
        "{growth} bytes for 40 responses of 8 MiB"
    );
    for mut reader in readers {
        reader.read_head().unwrap().expect_status(200);
    }
}
