//! HTTP framing: keep-alive, pipelining, chunks, partial requests and garbage (contract §2).

use crate::support::requests::{delete, get, put};
use crate::support::{Metadata, Replica, Request};

#[test]
fn a_connection_stays_open_after_a_get_with_a_body() {
    let replica = Replica::start();
    let mut connection = replica.connect();
    for value in ["1", "2", "3", "4", "5"] {
        let metadata = connection
            .request(&put("k", value, &Metadata::none()))
            .unwrap()
            .metadata();
        let found = connection
            .request(&get("k", &metadata))
            .unwrap()
            .expect_status(200);
        assert_eq!(found.member("value").unwrap(), value);
        connection
            .request(&Request::new("GET", "/view"))
            .unwrap()
            .expect_status(200);
    }
    connection
        .request(&delete("k", &Metadata::none()))
        .unwrap()
        .expect_status(200);
    connection
        .request(&get("k", &Metadata::none()))
        .unwrap()
        .expect_status(404);
}

#[test]
fn a_connection_stays_open_after_errors() {
    let replica = Replica::start();
    let mut connection = replica.connect();
    let bad = Request::new("GET", "/kvs/k").body("not json");
    let unsatisfied = get("k", &Metadata::unsatisfiable());
    for _ in 0..3 {
        connection.request(&bad).unwrap().expect_status(400);
        connection.request(&unsatisfied).unwrap().expect_status(503);
        let nowhere = Request::new("PUT", "/kvs/a/b").body(r#"{"value":1}"#);
        connection.request(&nowhere).unwrap().expect_status(404);
        let post = Request::new("POST", "/kvs/k").body(r#"{"value":1}"#);
        connection.request(&post).unwrap().expect_status(405);
        connection
            .request(&get("k", &Metadata::none()))
            .unwrap()
            .expect_status(404);
    }
}

#[test]
fn pipelined_requests_are_answered_in_order() {
    let replica = Replica::start();
    let requests = [
        put("k", "1", &Metadata::none()),
        get("k", &Metadata::none()),
        put("k", "2", &Metadata::none()),
        get("k", &Metadata::none()),
        delete("k", &Metadata::none()),
        get("k", &Metadata::none()),
    ];
    let mut connection = replica.connect();
    let bytes = requests.map(|request| connection.encode(&request)).concat();
    connection.send(&bytes).unwrap();
    for (status, value) in [
        (201, None),
        (200, Some("1")),
        (200, None),
        (200, Some("2")),
        (200, None),
        (404, None),
    ] {
        let response = connection.read_response().unwrap().expect_status(status);
        assert_eq!(response.member("value").as_deref(), value);
    }
}

#[test]
fn bodies_may_come_in_chunks() {
    let replica = Replica::start();
    let put = Request::new("PUT", "/kvs/k").chunks(&[b"{\"val", b"ue\":\"\xc3", b"\xa9\"", b"}"]);
    let mut connection = replica.connect();
    let metadata = connection
        .request(&put)
        .unwrap()
        .expect_result(201, "created")
        .metadata();
    let body = format!("{{\"causal-metadata\":{}}}", metadata.text());
    let (head, tail) = body.as_bytes().split_at(9);
    let get = Request::new("GET", "/kvs/k").chunks(&[head, tail]);
    let found = connection
        .request(&get)
        .unwrap()
        .expect_result(200, "found");
    assert_eq!(found.member("value").unwrap(), "\"é\"");
}

#[test]
fn a_body_may_come_in_two_parts() {
    let replica = Replica::start();
    let bytes = put("k", "\"in two parts\"", &Metadata::none()).bytes();
    let (first, second) = bytes.split_at(bytes.len() - 20);
    let mut connection = replica.connect();
    connection.send_start(first).unwrap();
    // Other clients are served in the meantime.
    replica.create("other", "1");
    replica.get("k", &Metadata::none()).expect_status(404);
    connection.send(second).unwrap();
    connection
        .read_response()
        .unwrap()
        .expect_result(201, "created");
}

#[test]
fn a_client_that_expects_100_continue_is_served() {
    let replica = Replica::start();
    let body = br#"{"value":1}"#;
    let head = Request::new("PUT", "/kvs/k")
        .header("Content-Length", &body.len().to_string())
        .header("Expect", "100-continue");
    let mut connection = replica.connect();
    connection.send_request(&head).unwrap();
    connection.read_head().unwrap().expect_status(100);
    connection.send(body).unwrap();
    let response = connection.read_response().unwrap();
    response.expect_result(201, "created");
}

#[test]
fn an_http_1_0_client_is_served() {
    let replica = Replica::start();
    replica.create("k", "1");
    let mut connection = replica.connect();
    connection
        .send_start(b"GET /kvs/k HTTP/1.0\r\n\r\n")
        .unwrap();
    connection
        .read_response()
        .unwrap()
        .expect_result(200, "found");
    assert!(connection.gets_closed());
}

#[test]
fn invalid_http_closes_only_its_own_connection() {
    let replica = Replica::start();
    let mut bystander = replica.connect();
    let garbage: &[&[u8]] = &[
        b"nonsense\r\n\r\n",
        b"GET /kvs/k SPDY/9\r\n\r\n",
        b"GET /kvs/k HTTP/1.1\r\nContent-Length: -1\r\n\r\n",
        b"GET /kvs/k HTTP/1.1\r\nContent-Length: 1\r\nContent-Length: 2\r\n\r\n{}",
        b"PUT /kvs/k HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\nzz\r\n",
    ];
    for bytes in garbage {
        let mut connection = replica.connect();
        connection.send_start(bytes).unwrap();
        let text = String::from_utf8_lossy(bytes);
        let response = connection.read_response().expect(&text);
        assert_eq!(response.status, 400, "{text}");
        assert!(connection.gets_closed(), "{text}");
    }
    let mut connection = replica.endpoint().without_tls().connect();
    let broken_handshake = b"\x16\x03\x01\x00\x04\x01\x00\x00\x00";
    connection.send(broken_handshake).unwrap();
    // The replica may send a TLS alert, which is no HTTP response.
    connection.read_response().unwrap_err();
    assert!(connection.gets_closed());

    let response = bystander.request(&put("k", "1", &Metadata::none()));
    response.unwrap().expect_result(201, "created");
}

#[test]
fn an_endless_request_head_is_refused() {
    let replica = Replica::start();
    let mut connection = replica.connect();
    connection.send(b"GET /kvs/k HTTP/1.1\r\n").unwrap();
    let line = format!("X-Filler: {}\r\n", "x".repeat(1_000)).into_bytes();
    // A send fails if the server has already refused the request and closed the connection.
    while connection.send(&line).is_ok() && !connection.has_input() {}
    connection.read_response().unwrap().expect_status(431);
    replica.fetch("/health").expect_status(200);
}

#[test]
fn every_error_once_the_head_has_parsed_is_json() {
    let replica = Replica::builder()
        .settings(&[("body-max-bytes", "1000")])
        .start();
    let large = "x".repeat(2_000);
    let requests = [
        Request::new("GET", "/nowhere"),
        Request::new("TRACE", "/kvs/k"),
        Request::new("POST", "/view"),
        Request::new("PUT", "/view").body("["),
        Request::new("PUT", "/kvs/k").body("["),
        Request::new("PUT", "/kvs/k").body(large.clone()),
        Request::new("PUT", "/kvs/k").chunks(&[large.as_bytes()]),
        Request::new("PUT", "/kvs/k")
            .header("Content-Encoding", "gzip")
            .body("no gzip"),
        Request::new("GET", "/kvs/%FF"),
        Request::new("GET", "/kvs/%zz%"),
        Request::new("GET", "/internal/v1/nothing"),
        Request::new("GET", "/internal/v1/join"),
        Request::new("POST", "/internal/v1/join").body("nonsense"),
        Request::new("GET", "/shard/nothing"),
    ];
    for request in requests {
        let response = replica.request(&request);
        assert!(
            (400..500).contains(&response.status),
            "{request:?}: {response:?}"
        );
        assert!(
            response.json()["error"].is_string(),
            "{request:?}: {response:?}"
        );
    }
}
