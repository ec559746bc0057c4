//! §2 and §5 as HTTP libraries, browsers, caches and monitors use them: real ones where they are
//! small, else their bytes.

use std::process::Command;

use super::shards::{holder, what_nobody_has};
use crate::support::requests::{delete, get, put};
use crate::support::{
    Metadata, Process, Replica, ReplicaBuilder, Request, Response, TIMEOUT, run, tools, until,
};

/// As `curl --http2` and Java's `HttpClient` send every request.
fn with_upgrade(request: Request) -> Request {
    request
        .header("Connection", "Upgrade, HTTP2-Settings")
        .header("Upgrade", "h2c")
        .header("HTTP2-Settings", "AAEAAEAAAAIAAAAB")
}

#[test]
fn an_offer_to_change_the_protocol_is_declined_and_the_connection_said_to_end() {
    let replica = Replica::start();
    let mut connection = replica.connect();
    let answer = connection.request(&with_upgrade(put("k", "1", &Metadata::none())));
    let answer = answer.unwrap().expect_result(201, "created");
    assert_eq!(answer.header("connection"), Some("close"));
    assert!(connection.gets_closed());
}

#[test]
fn curl_with_http2_is_told_of_each_connection_that_ends() {
    let Some(mut curl) = tools::require_program("curl", &["--http2", "--version"]) else {
        return;
    };
    let replica = Replica::start();
    let urls = format!("http://{}/kvs/k[1-300]", replica.client_address());
    curl.args(["--silent", "--http2", "--request", "PUT"])
        .args(["--data", r#"{"value":1}"#, "--output", "/dev/null"])
        .args(["--write-out", "%{http_code} %header{connection}\n", &urls]);
    let statuses = run(curl).stdout;
    assert_eq!(statuses, "201 close\n".repeat(300));
}

/// It repeats a request by itself, a PUT or DELETE, too, where 503 comes with `Retry-After`.
const URLLIB3: &str = r#"
import sys, urllib3
url, metadata = sys.argv[1:]
body = '{"value":2,"causal-metadata":%s}' % metadata
print(urllib3.PoolManager().request("PUT", url, body=body, headers={"Prefer": "wait=20"}).status)"#;

#[test]
fn urllib3_does_not_repeat_a_write_that_may_have_been_done() {
    let has_urllib3 = |python: &&str| tools::succeeds(python, &["-c", "import urllib3"]);
    let python = ["python3", "/usr/bin/python3"]
        .into_iter()
        .find(has_urllib3);
    let Some(mut python) = tools::require("Python with urllib3", python.map(Command::new)) else {
        return;
    };
    let (cluster, key, v) = what_nobody_has(&[]);
    let url = format!("http://{}/kvs/{key}", cluster[0].client_address());
    python.args(["-c", URLLIB3, &url, v.text()]);
    let client = Process::spawn(python);
    holder(&cluster, &[1, 2, 3]);
    cluster[0].terminate();
    // Repeated, it would find nobody there.
    assert_eq!(client.finish().stdout, "503\n");
}

#[test]
fn no_cache_may_keep_an_answer() {
    let replica = Replica::start();
    let requests = [
        put("k", "1", &Metadata::none()),
        get("k", &Metadata::none()),
        get("absent", &Metadata::none()),
        get("k", &Metadata::unsatisfiable()),
        delete("k", &Metadata::none()),
        Request::new("GET", "/view"),
        Request::new("GET", "/ready"),
        Request::new("GET", "/shard/ids"),
        Request::new("GET", "/shard/members/s9"),
        Request::new("GET", "/shard/status"),
    ];
    for request in requests {
        let answer = replica.request(&request);
        assert_eq!(
            answer.header("cache-control"),
            Some("no-store"),
            "{answer:?}"
        );
    }
}

#[test]
fn head_is_answered_as_get_is_but_without_a_body() {
    let replica = Replica::start();
    replica.put("k", "1", &Metadata::none()).expect_status(201);
    let v = r#"{"stamp":[1,0]}"#;
    let mut connection = replica.connect();
    for target in [
        "/health",
        "/ready",
        "/view",
        "/shard/ids",
        "/shard/members/s9",
        "/internal/v1/digest",
        "/kvs/k",
        "/kvs/absent",
        "/nowhere",
    ] {
        let ask = |method| Request::new(method, target).header("Causal-Metadata", v);
        let full = replica.request(&ask("GET"));
        connection.send(&ask("HEAD").bytes()).unwrap();
        let head = connection.read_head().unwrap();
        assert_eq!(head.status, full.status, "{target}");
        for name in ["content-type", "content-length", "causal-metadata"] {
            assert_eq!(head.header(name), full.header(name), "{name} of {target}");
        }
    }
    connection
        .send(&Request::new("HEAD", "/metrics").bytes())
        .unwrap();
    connection.read_head().unwrap().expect_status(200);
    // What a body would have left behind would be taken for this answer.
    connection
        .request(&get("k", &Metadata::none()))
        .unwrap()
        .expect_status(200);
}

#[test]
fn a_body_that_no_header_announces_is_refused_and_nothing_done() {
    let replica = Replica::start();
    replica.put("k", "1", &Metadata::none()).expect_status(201);
    for method in ["GET", "DELETE"] {
        let mut bytes = Request::new(method, "/kvs/k").bytes();
        bytes.extend_from_slice(br#"{"causal-metadata":null}"#);
        let mut connection = replica.connect();
        connection.send(&bytes).unwrap();
        let answer = connection.read_response().unwrap();
        answer.expect_error(400, "Request body has no Content-Length");
        assert!(connection.gets_closed());
    }
    replica
        .get("k", &Metadata::none())
        .expect_result(200, "found");
}

#[test]
fn a_client_that_does_not_finish_a_later_head_is_cut_off() {
    let replica = Replica::builder()
        .settings(&[("client-timeout-ms", "500")])
        .start();
    let mut connection = replica.connect();
    connection
        .request(&get("k", &Metadata::none()))
        .unwrap()
        .expect_status(404);
    connection.send(b"GET /kvs/k HTTP/1.1\r\nHost: ").unwrap();
    let answer = connection.read_response().unwrap();
    answer.expect_error(408, "Request head did not arrive in time");
    assert!(connection.gets_closed());
}

#[test]
fn a_client_that_writes_on_after_a_refusal_is_cut_off() {
    let replica = Replica::builder()
        .settings(&[("body-max-bytes", "100000")])
        .start();
    let mut connection = replica.connect();
    connection
        .send(b"PUT /kvs/k HTTP/1.1\r\nHost: r\r\nTransfer-Encoding: chunked\r\n\r\n")
        .unwrap();
    let chunk = format!("3fe0\r\n{}\r\n", "x".repeat(0x3fe0));
    let mut sent = 0;
    while connection.send(chunk.as_bytes()).is_ok() {
        sent += chunk.len();
        assert!(sent < 100 << 20, "it is still read after {sent} bytes");
    }
}

#[test]
fn a_client_that_falls_silent_after_a_refusal_is_cut_off() {
    let replica = Replica::builder()
        .settings(&[("body-max-bytes", "1000"), ("client-timeout-ms", "500")])
        .start();
    let mut connection = replica.connect();
    let head = "PUT /kvs/k HTTP/1.1\r\nHost: r\r\nTransfer-Encoding: chunked\r\n\r\n";
    let chunk = format!("3fe0\r\n{}\r\n", "x".repeat(0x3fe0));
    connection
        .send(format!("{head}{chunk}").as_bytes())
        .unwrap();
    let answer = connection.read_response().unwrap();
    answer.expect_error(413, "Value is too large");
    until(TIMEOUT, "the connection ends", || connection.has_input());
    assert!(connection.gets_closed());
}

/// What a browser asks before it lets a script of a page from `origin` write.
fn preflight(origin: &str) -> Request {
    Request::new("OPTIONS", "/kvs/k")
        .header("Origin", origin)
        .header("Access-Control-Request-Method", "PUT")
        .header("Access-Control-Request-Headers", "causal-metadata,prefer")
}

#[test]
fn scripts_of_pages_from_allowed_origins_write_and_see_the_metadata() {
    let page = "https://example.org";
    for allowed in ["http://other.example, HTTPS://example.org/", "*"] {
        let replica = Replica::builder().settings(&[("allowed-origins", allowed)]);
        let replica = replica.start();
        let mut browser = replica.connect();
        let answer = browser
            .request(&preflight(page))
            .unwrap()
            .expect_status(200);
        let lets = |answer: &Response| {
            let origin = answer.header("access-control-allow-origin");
            origin.is_some_and(|origin| [page, "*"].contains(&origin))
        };
        assert!(lets(&answer), "{answer:?}");
        let methods = answer.header("access-control-allow-methods").unwrap();
        assert!(methods.contains("PUT"), "{methods}");
        let put = put("k", "1", &Metadata::none())
            .header("Origin", page)
            .header("Causal-Metadata", "null");
        let answer = browser.request(&put).unwrap().expect_result(201, "created");
        assert!(lets(&answer), "{answer:?}");
        let exposed = answer.header("access-control-expose-headers").unwrap();
        assert!(exposed.contains("causal-metadata"), "{exposed}");
    }
}

#[test]
fn scripts_of_other_pages_are_not_let_in() {
    let replicas = [
        Replica::builder(),
        Replica::builder().settings(&[("allowed-origins", "https://example.org")]),
    ];
    for replica in replicas.map(ReplicaBuilder::start) {
        let page = "https://example.com";
        let asked = replica.request(&preflight(page));
        let read = replica.request(&get("k", &Metadata::none()).header("Origin", page));
        for answer in [asked, read] {
            assert!((400..500).contains(&answer.status), "{answer:?}");
            assert_eq!(answer.header("access-control-allow-origin"), None);
        }
    }
}
