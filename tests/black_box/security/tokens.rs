//! How a node reads tokens from requests, refuses requests, and logs admin actions.

use std::fs;
use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;

use serde_json::json;

use crate::support::requests::{change_view, put};
use crate::support::{
    Cluster, Credentials, Metadata, Replica, Request, Response, TIMEOUT, http, tools, until,
};

const UNKNOWN: &str = "Token is missing or unknown";

fn start(credentials: &Credentials, settings: &[(&str, &str)]) -> Replica {
    let builder = Replica::builder().settings(&credentials.token_settings());
    builder.settings(settings).start()
}

#[track_caller]
fn await_log(replica: &Replica, text: &str) {
    until(TIMEOUT, text, || replica.log().contains(text));
}

#[test]
fn a_request_needs_exactly_one_bearer_token_and_a_refusal_is_counted_and_logged_once() {
    let credentials = Credentials::new();
    let mut replica = start(&credentials, &[]);
    let token = credentials.token();
    let refusals = r#"causet_http_requests_total{method="GET",route="/view",status="401"}"#;
    assert_eq!(replica.metrics().value(refusals), Some(0.0));
    let send = |lines: &[&str]| {
        let mut request = Request::new("GET", &format!("/view?access_token={token}"));
        for line in lines {
            request = request.header("Authorization", &line.replace("TOKEN", token));
        }
        replica.endpoint().without_token().request(&request)
    };
    for line in ["Bearer TOKEN", "bearer TOKEN", "BEARER   TOKEN "] {
        send(&[line]).expect_status(200);
    }
    let unknown = format!("Bearer causet_{}", "0".repeat(64));
    for (lines, cause) in [
        (&[][..], "no Authorization header"),
        (&["Bearer TOKEN", "Bearer TOKEN"], "several"),
        (&["TOKEN"], "the form"),
        (&["Basic TOKEN"], "the form"),
        (&["Bearer "], "the form"),
        (&["Bearer \"TOKEN\""], "malformed"),
        (&["Bearer TOKEN, Bearer TOKEN"], "malformed"),
        (&[&unknown], "not in this node's tokens file"),
    ] {
        let response = send(lines).expect_error(401, UNKNOWN);
        let text = response.text();
        assert!(text.contains(cause) && !text.contains(token), "{text}");
    }
    assert_eq!(replica.metrics().value(refusals), Some(8.0));
    replica.stop();
    let log = replica.log();
    assert_eq!(log.matches("refused a request from 127.0.0.1").count(), 1);
    assert!(!log.contains(token), "{log}");
}

#[test]
fn a_node_without_a_tokens_file_ignores_tokens_and_still_logs_admin_actions() {
    let replica = Replica::start();
    let request = change_view("PUT", &replica.name()).header("Authorization", "Bearer x");
    let request = request.header("Authorization", "y");
    replica.request(&request).expect_status(200);
    let action = format!("without a token to add {} to the view", replica.name());
    await_log(&replica, &format!("{action}: done"));
}

#[test]
fn a_refused_body_is_not_awaited_or_kept_and_its_sender_can_read_the_response() {
    let credentials = Credentials::new();
    let replica = start(&credentials, &[]);
    let stranger = replica.endpoint().without_token();
    let write = || Request::new("PUT", "/kvs/k");

    let mut waiting = stranger.connect();
    let head = write().header("Content-Length", "1000000");
    let head = head.header("Expect", "100-continue");
    let response = waiting.request(&head).unwrap().expect_error(401, UNKNOWN);
    assert_eq!(response.header("connection"), Some("close"));
    waiting.send(&vec![b' '; 500_000]).unwrap();
    assert!(replica.gauge("causet_request_body_bytes") < 1.0);

    // The body is larger than both the socket buffers and the limit for a body.
    let large = vec![b' '; 20 << 20];
    for request in [write().body(large.clone()), write().chunks(&[&large])] {
        let mut connection = stranger.connect();
        connection.send_request(&request).unwrap();
        let response = connection.read_response().unwrap();
        response.expect_error(401, UNKNOWN);
    }
    replica.fetch("/kvs/k").expect_status(404);
}

#[test]
fn a_loading_node_checks_the_token_first() {
    let credentials = Credentials::new();
    let directory = credentials.path("data");
    fs::create_dir(&directory).unwrap();
    // Loading blocks at this file.
    if tools::require_program("mkfifo", &[&format!("{directory}/causet-format")]).is_none() {
        return;
    }
    let builder = Replica::builder().settings(&credentials.token_settings());
    let replica = builder.settings(&[("data-dir", &directory)]).spawn();
    let stranger = replica.endpoint().without_token();
    http::await_status(&stranger, "/health", 200);
    stranger.fetch("/ready").expect_status(503);
    for target in ["/kvs/k", "/metrics", "/unknown"] {
        stranger.fetch(target).expect_error(401, UNKNOWN);
        let response = replica.fetch(target);
        response.expect_error(503, "Replica is starting");
    }
}

/// Guards against a preflight that refuses `Authorization` for an allowed origin.
#[test]
fn a_script_from_an_allowed_origin_can_send_a_token_and_read_a_refusal() {
    let credentials = Credentials::new();
    let page = "https://example.org";
    let monitor = credentials.add_token("monitor", &["--monitor"]);
    let replica = start(&credentials, &[("allowed-origins", page)]);
    let lists = |response: &Response, header: &str, item: &str| {
        assert_eq!(response.header("access-control-allow-origin"), Some(page));
        let list = response.header(&format!("access-control-{header}-headers"));
        assert!(list.is_some_and(|it| it.contains(item)), "{response:?}");
    };
    let preflight = Request::new("OPTIONS", "/kvs/k")
        .header("Origin", page)
        .header("Access-Control-Request-Method", "PUT")
        .header("Access-Control-Request-Headers", "authorization,prefer");
    let browser = || replica.endpoint().without_token();
    let response = browser().request(&preflight).expect_status(200);
    lists(&response, "allow", "authorization");

    let write = put("k", "1", &Metadata::none()).header("Origin", page);
    for (endpoint, status) in [
        (browser(), 401),
        (browser().with_token(&monitor), 403),
        (replica.endpoint(), 201),
    ] {
        let response = endpoint.request(&write).expect_status(status);
        lists(&response, "expose", "www-authenticate");
    }
}

#[test]
fn a_removed_token_loses_its_open_connection_and_its_running_export() {
    let credentials = Credentials::new();
    let replica = start(&credentials, &[]);
    let token = credentials.add_token("backup", &["--admin"]);
    let backup = replica.endpoint().with_token(&token);
    http::await_status(&backup, "/view", 200);
    // The export must not fit into the socket buffers.
    let value = json!("v".repeat(1 << 20)).to_string();
    for key in 0..16 {
        replica.create(&key.to_string(), &value);
    }
    let mut open = backup.connect();
    let mut export = TcpStream::connect(backup.address).unwrap();
    export.set_read_timeout(Some(TIMEOUT)).unwrap();
    let request = Request::new("GET", "/internal/v1/export").header("Connection", "close");
    export.write_all(&open.encode(&request)).unwrap();
    let mut start = [0; 12];
    export.read_exact(&mut start).unwrap();
    assert_eq!(String::from_utf8_lossy(&start), "HTTP/1.1 200");
    await_log(&replica, "with token backup to start an export: done");

    credentials.remove_token("backup");
    until(TIMEOUT, "the token is refused", || {
        open.request(&Request::new("GET", "/view")).unwrap().status == 401
    });
    let mut received = Vec::new();
    if let Err(error) = export.read_to_end(&mut received) {
        assert_eq!(error.kind(), ErrorKind::ConnectionReset);
    }
    let received = String::from_utf8_lossy(&received);
    assert!(!received.contains(r#"{"end":"#) && !received.ends_with("0\r\n\r\n"));
    await_log(&replica, "its token was revoked");
}

#[test]
fn admin_actions_are_logged_even_if_they_fail_or_their_sender_leaves() {
    let credentials = Credentials::new();
    let settings = vec![("shard-count", "2")];
    let cluster = Cluster::with_settings(4, &[credentials.settings(), settings].concat());
    let node = &cluster[0];
    let name = cluster[0].name();
    let logged = |entry: &str| {
        let start = "admin request from 127.0.0.1 with token all to";
        await_log(node, &format!("{start} {entry}"));
    };
    let address = json!({"socket-address": name});
    let forget = "127.0.0.1:1";
    node.request(&Request::new("PUT", "/shard/add-member/s9").json(&address));
    logged(&format!("add {name} to shard s9: failed: No such shard"));
    node.change_view("DELETE", forget);
    logged(&format!(
        "remove {forget} from the view: failed: View has no"
    ));
    let body = json!({"socket-address": forget, "forget": true});
    node.request(&Request::new("DELETE", "/view").json(&body));
    logged(&format!("forget {forget}: failed"));

    // The reshard cannot finish while a node is frozen.
    cluster[3].freeze();
    let mut client = node.connect();
    let reshard = Request::new("PUT", "/shard/reshard").json(&json!({"shard-count": 1}));
    let reshard = reshard.header("Expect", "100-continue");
    client.send_request(&reshard).unwrap();
    client.read_head().unwrap().expect_status(100);
    drop(client);
    logged("set the shard count to 1: outcome unknown");
}
