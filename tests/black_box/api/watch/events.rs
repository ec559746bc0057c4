//! The requests and events of a watch at one node.

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};

use super::{QUERY, contents, delete};
use crate::api::conditional_writes::write_if_unchanged;
use crate::api::expiry::put_with_ttl;
use crate::support::events::{Watcher, changes, watch};
use crate::support::{Cluster, Metadata, Replica, Request};

#[test]
fn a_watch_lists_its_prefix_and_then_reports_puts_deletes_and_expiries() {
    let replica = Replica::start();
    let none = Metadata::none();
    for key in ["j", "k1", "k2", "k3", "l"] {
        replica.create(key, "1");
    }
    delete(&replica, "k2", &none);
    let mut watcher = Watcher::start(&replica.endpoint(), QUERY);
    assert_eq!(
        watcher.head.header("content-type"),
        Some("text/event-stream")
    );
    let listing = watcher.until_synced();
    assert_eq!(changes(&listing), ["reset", "put k1", "put k3"]);
    assert_eq!(listing[3].data, json!({"unreachable": 0}));

    replica.create("other", "2");
    replica.put("k1", r#"{"a":[2]}"#, &none).expect_status(200);
    assert_eq!(watcher.expect("put k1").data["value"], json!({"a": [2]}));
    delete(&replica, "k3", &none);
    assert_eq!(watcher.expect("delete k3").data.get("value"), None);
    put_with_ttl(&replica, "k4", "0.5", &none).expect_status(201);
    let expiry = watcher.until("the expiry", |event| event.name == "delete");
    let expiry = expiry.last().unwrap();
    replica.get("k4", &expiry.metadata()).expect_status(404);
    assert_eq!(expiry.key(), Some("k4"));

    // An idle watch keeps sending `synced`.
    for _ in 0..2 {
        assert!(watcher.next_event().unwrap().is_synced());
    }
    assert_eq!(watcher.position().copy, contents(json!({"k1": {"a": [2]}})));
}

#[test]
fn values_are_sent_only_on_request() {
    let replica = Replica::start();
    replica.create("listed", "null");
    let cases = [("", false), ("values=false", false), ("values=true", true)];
    let watchers = cases.map(|(query, has_values)| {
        let mut watcher = Watcher::start(&replica.endpoint(), query);
        let listing = watcher.until_synced();
        assert_eq!(
            listing[1].data.get("value"),
            has_values.then_some(&Value::Null)
        );
        (watcher, has_values)
    });
    replica.create("later", "1");
    for (mut watcher, has_values) in watchers {
        let event = watcher.expect("put later");
        assert_eq!(event.data.get("value"), has_values.then_some(&json!(1)));
    }
}

#[test]
fn event_syntax_in_keys_and_values_stays_data() {
    let replica = Replica::start();
    let texts = [
        "\n\nevent: reset\ndata: {}\n\n",
        "\r\rid: 1\r",
        "\r\n\r\n: comment",
        "data: \"\\",
        "\u{0}\u{85}\u{2028}\u{feff}é",
    ];
    let mut live = Watcher::synced(&replica.endpoint(), QUERY);
    let mut expected = contents(json!({}));
    for text in texts {
        let key = format!("k{text}");
        // JSON allows raw line breaks between tokens, and the store keeps a value's text.
        let value = format!("[\n\n{},\r\r1,\r\n\r\n2]", json!(text));
        replica.create(
            &utf8_percent_encode(&key, NON_ALPHANUMERIC).to_string(),
            &value,
        );
        live.expect(&format!("put {key}"));
        expected.insert(key, json!([text, 1, 2]));
    }
    assert_eq!(live.position().copy, expected);
    let listed = Watcher::synced(&replica.endpoint(), QUERY);
    assert_eq!(listed.position().copy, expected);
    let narrow = Watcher::synced(&replica.endpoint(), "prefix=k%0D%0A");
    assert!(narrow.position().copy.keys().eq(["k\r\n\r\n: comment"]));
}

#[test]
fn the_metadata_of_an_event_serves_for_a_get_and_a_conditional_write() {
    let cluster = Cluster::start(2);
    let near = &cluster[0];
    let far = &cluster[1];
    let mut watcher = Watcher::synced(&near.endpoint(), QUERY);
    let cause = near.create("cause", "1");
    near.put("k", "1", &cause).expect_status(201);
    let first = watcher.expect("put k").metadata();
    assert!(first.covers(&cause), "{first:?} {cause:?}");
    for key in ["cause", "k"] {
        far.get_waiting(key, &first).expect_result(200, "found");
    }

    write_if_unchanged(far, "k", Some(2), &first).expect_result(200, "replaced");
    let second = watcher.expect("put k").metadata();
    write_if_unchanged(near, "k", Some(3), &first).expect_error(409, "Key has changed");
    write_if_unchanged(near, "k", None, &second).expect_result(200, "deleted");
    let absent = watcher.expect("delete k").metadata();
    write_if_unchanged(far, "k", Some(4), &absent).expect_result(201, "created");
}

#[test]
fn a_cursor_is_taken_from_the_header_or_else_from_the_query() {
    let cluster = Cluster::start(1);
    let node = cluster[0].endpoint();
    cluster[0].create("k1", "1");
    cluster.await_gc_horizon();
    let older = Watcher::synced(&node, QUERY).position().cursor;
    cluster[0].create("k2", "2");
    cluster.await_gc_horizon();
    let newer = Watcher::synced(&node, QUERY).position().cursor;
    cluster[0].create("k3", "3");

    let with_parameter = |query: &str| watch(&format!("{query}&cursor={older}"));
    let listing = ["reset", "put k1", "put k2", "put k3"];
    let cases: [(Request, &[&str]); 7] = [
        (watch(QUERY).header("Last-Event-ID", &older), &listing[2..]),
        (with_parameter(QUERY), &listing[2..]),
        (
            with_parameter(QUERY).header("Last-Event-ID", &newer),
            &listing[3..],
        ),
        (
            with_parameter(QUERY).header("Last-Event-ID", ""),
            &listing[2..],
        ),
        (watch("prefix=k&cursor="), &listing),
        // The client's copy belongs to another query.
        (with_parameter("prefix=k"), &listing),
        (with_parameter("prefix=k1&values=true"), &listing[..2]),
    ];
    for (request, expected) in cases {
        let events = Watcher::open(&node, &request).unwrap().until_synced();
        assert_eq!(changes(&events), expected, "{request:?}");
    }
}

#[test]
fn a_malformed_query_or_cursor_gets_400() {
    let replica = Replica::start();
    let node = replica.endpoint();
    let refusal = |request: Request| Watcher::open(&node, &request).unwrap_err();
    for query in [
        "values=maybe",
        "prefix=%FF",
        "prefix=a&prefix=b",
        "limit=1",
        "cursor=%FF",
    ] {
        let response = refusal(watch(query)).expect_error(400, "Query is malformed");
        assert!(response.json()["detail"].is_string(), "{response:?}");
    }

    let valid = Watcher::synced(&node, "").position().cursor;
    let (start, end) = valid.split_at(8);
    let other_letter = if end.starts_with('A') { 'B' } else { 'A' };
    let mistyped = format!("{start}{other_letter}{}", &end[1..]);
    for cursor in ["0", "!", "AAAA", start, end, &mistyped, &valid.repeat(2)] {
        let by_header = watch("").header("Last-Event-ID", cursor);
        for request in [by_header, watch(&format!("cursor={cursor}"))] {
            refusal(request).expect_error(400, "Cursor is malformed");
        }
    }
    refusal(watch("").header("Last-Event-ID", "é")).expect_error(400, "Cursor is malformed");
    refusal(watch("").header("Causal-Metadata", "{")).expect_status(400);
    replica.await_gauge("causet_watchers", 0);
}

#[test]
fn a_script_from_an_allowed_origin_can_resume_a_watch() {
    let page = "https://example.org";
    let replica = Replica::builder()
        .settings(&[("allowed-origins", page)])
        .start();
    let preflight = Request::new("OPTIONS", "/watch")
        .header("Origin", page)
        .header("Access-Control-Request-Method", "GET")
        .header("Access-Control-Request-Headers", "last-event-id");
    let response = replica.request(&preflight).expect_status(200);
    let allowed = response.header("access-control-allow-headers").unwrap();
    assert!(allowed.contains("last-event-id"), "{allowed}");

    let position = Watcher::synced(&replica.endpoint(), QUERY).position();
    let request = position.request().header("Origin", page);
    let watcher = Watcher::open(&replica.endpoint(), &request).unwrap();
    assert_eq!(
        watcher.head.header("access-control-allow-origin"),
        Some(page)
    );
}

/// HTTP/1.0 has no chunks. Proxies such as nginx use it by default.
#[test]
fn an_http_1_0_client_gets_the_events_without_chunks() {
    let mut replica = Replica::start();
    let mut connection = replica.connect();
    connection
        .send_start(b"GET /watch HTTP/1.0\r\n\r\n")
        .unwrap();
    let head = connection.read_head().unwrap().expect_status(200);
    assert_eq!(head.header("transfer-encoding"), None);
    replica.stop();
    let response = connection.read_body(head).unwrap();
    assert!(
        response.text().starts_with("event: reset\n"),
        "{response:?}"
    );
}

#[test]
fn an_http_1_0_client_gets_an_export_without_chunks_too() {
    let replica = Replica::start();
    let mut connection = replica.connect();
    let request = b"GET /internal/v1/export HTTP/1.0\r\nConnection: keep-alive\r\n\r\n";
    connection.send_start(request).unwrap();
    let head = connection.read_head().unwrap().expect_status(200);
    assert_eq!(connection.read_body(head).unwrap().text(), "{\"end\":0}\n");
}
