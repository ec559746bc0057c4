//! The API as HTTP libraries, browsers, caches and monitors use it (contract §2 and §5). The tests
//! run the real curl and urllib3. For all other clients, they imitate the requests.

use std::process::Command;

use super::shards::{await_parked, begin_slow_stop, remote_future_write};
use crate::support::requests::{delete, get, put};
use crate::support::{
    Metadata, Process, Replica, Request, TIMEOUT, eventually, run, secured_mode, tools, until,
};

/// Adds the headers that `curl --http2` and Java's `HttpClient` send with every request.
fn with_upgrade(request: Request) -> Request {
    request
        .header("Connection", "Upgrade, HTTP2-Settings")
        .header("Upgrade", "h2c")
        .header("HTTP2-Settings", "AAEAAEAAAAIAAAAB")
}

#[test]
fn an_upgrade_offer_is_declined_and_the_response_announces_the_close() {
    let replica = Replica::start();
    let mut connection = replica.connect();
    let response = connection.request(&with_upgrade(put("k", "1", &Metadata::none())));
    let response = response.unwrap().expect_result(201, "created");
    assert_eq!(response.header("connection"), Some("close"));
    assert!(connection.gets_closed());
}

#[test]
fn curl_with_http2_gets_a_close_header_on_every_response() {
    secured_mode::without_client_tls();
    let Some(mut curl) = tools::require_program("curl", &["--http2", "--version"]) else {
        return;
    };
    let replica = Replica::start();
    let urls = format!("{}/kvs/k[1-300]", replica.url());
    curl.args(
        replica
            .endpoint()
            .token
            .map(|it| format!("-HAuthorization: Bearer {it}")),
    );
    curl.args(["--silent", "--http2", "--request", "PUT"])
        .args(["--data", r#"{"value":1}"#, "--output", "/dev/null"])
        .args(["--write-out", "%{http_code} %header{connection}\n", &urls]);
    let statuses = run(curl).stdout;
    assert_eq!(statuses, "201 close\n".repeat(300));
}

/// A Python script that prints the status of a PUT and the number of its retries. By default,
/// urllib3 retries a 503 that has `Retry-After`, even for a PUT or DELETE.
const URLLIB3: &str = r#"
import os, sys, urllib3
url, metadata = sys.argv[1:]
body = '{"value":2,"causal-metadata":%s}' % metadata
headers = {"Prefer": "wait=20"}
if "CAUSET_TOKEN" in os.environ:
    headers["Authorization"] = "Bearer " + os.environ["CAUSET_TOKEN"]
pool = urllib3.PoolManager(ca_certs=os.environ.get("CAUSET_CA_FILE"))
response = pool.request("PUT", url, body=body, headers=headers)
print(response.status, len(response.retries.history))"#;

#[test]
fn urllib3_does_not_retry_a_write_that_may_have_been_applied() {
    let has_urllib3 = |python: &&str| tools::succeeds(python, &["-c", "import urllib3"]);
    let python = ["python3", "/usr/bin/python3"]
        .into_iter()
        .find(has_urllib3);
    let Some(mut python) = tools::require("Python with urllib3", python.map(Command::new)) else {
        return;
    };
    let (cluster, key, metadata) = remote_future_write();
    let url = format!("{}/kvs/{key}", cluster[0].url());
    python.envs(cluster[0].client_variables());
    python.args(["-c", URLLIB3, &url, metadata.text()]);
    let client = Process::spawn(python);
    await_parked(&cluster, &[1, 2, 3]);
    begin_slow_stop(&cluster);
    assert_eq!(client.finish().stdout, "503 0\n");
}

#[test]
fn responses_forbid_caching() {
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
        let response = replica.request(&request);
        assert_eq!(
            response.header("cache-control"),
            Some("no-store"),
            "{response:?}"
        );
    }
}

#[test]
fn head_returns_the_headers_of_get_without_a_body() {
    let replica = Replica::start();
    replica.create("k", "1");
    let metadata = r#"{"stamp":[1,0]}"#;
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
        let send = |method| Request::new(method, target).header("Causal-Metadata", metadata);
        // Digests and metadata change with time, possibly between the two requests.
        eventually(TIMEOUT, target, || {
            let full = replica.request(&send("GET"));
            connection.send_request(&send("HEAD")).unwrap();
            let head = connection.read_head().unwrap();
            assert_eq!(head.status, full.status, "{target}");
            let names = ["content-type", "content-length", "causal-metadata"];
            let is_same = names.iter().all(|it| head.header(it) == full.header(it));
            is_same.ok_or((head, full))
        });
    }
    connection
        .send_request(&Request::new("HEAD", "/metrics"))
        .unwrap();
    connection.read_head().unwrap().expect_status(200);
    // A body after any HEAD response would be misread as this response.
    connection
        .request(&get("k", &Metadata::none()))
        .unwrap()
        .expect_status(200);
}

#[test]
fn a_body_without_a_content_length_is_refused_and_changes_nothing() {
    let replica = Replica::start();
    replica.create("k", "1");
    for method in ["GET", "DELETE"] {
        let mut bytes = Request::new(method, "/kvs/k").bytes();
        bytes.extend_from_slice(br#"{"causal-metadata":null}"#);
        let mut connection = replica.connect();
        connection.send_start(&bytes).unwrap();
        let response = connection.read_response().unwrap();
        response.expect_error(400, "Request body has no Content-Length");
        assert!(connection.gets_closed());
    }
    replica
        .get("k", &Metadata::none())
        .expect_result(200, "found");
}

#[test]
fn a_client_that_does_not_finish_its_second_request_head_is_disconnected() {
    let replica = Replica::builder()
        .settings(&[("client-timeout-ms", "500")])
        .start();
    let mut connection = replica.connect();
    connection
        .request(&get("k", &Metadata::none()))
        .unwrap()
        .expect_status(404);
    connection.send(b"GET /kvs/k HTTP/1.1\r\nHost: ").unwrap();
    let response = connection.read_response().unwrap();
    response.expect_error(408, "Request head did not arrive in time");
    assert!(connection.gets_closed());
}

#[test]
fn a_client_that_keeps_sending_after_a_refusal_is_disconnected() {
    let replica = Replica::builder()
        .settings(&[("body-max-bytes", "100000")])
        .start();
    let mut connection = replica.connect();
    connection
        .send_start(b"PUT /kvs/k HTTP/1.1\r\nHost: r\r\nTransfer-Encoding: chunked\r\n\r\n")
        .unwrap();
    let chunk = format!("3fe0\r\n{}\r\n", "x".repeat(0x3fe0));
    let mut sent = 0;
    while connection.send(chunk.as_bytes()).is_ok() {
        sent += chunk.len();
        assert!(
            sent < 100 << 20,
            "the replica still reads after {sent} bytes"
        );
    }
}

#[test]
fn a_client_that_stalls_after_a_refusal_is_disconnected() {
    let replica = Replica::builder()
        .settings(&[("body-max-bytes", "1000"), ("client-timeout-ms", "500")])
        .start();
    let mut connection = replica.connect();
    let head = "PUT /kvs/k HTTP/1.1\r\nHost: r\r\nTransfer-Encoding: chunked\r\n\r\n";
    let chunk = format!("3fe0\r\n{}\r\n", "x".repeat(0x3fe0));
    connection
        .send_start(format!("{head}{chunk}").as_bytes())
        .unwrap();
    let response = connection.read_response().unwrap();
    response.expect_error(413, "Value is too large");
    until(TIMEOUT, "the connection closes", || connection.has_input());
    assert!(connection.gets_closed());
}

/// Builds the CORS preflight that a browser sends before a script from `origin` may write.
fn preflight(origin: &str) -> Request {
    Request::new("OPTIONS", "/kvs/k")
        .header("Origin", origin)
        .header("Access-Control-Request-Method", "PUT")
        .header("Access-Control-Request-Headers", "causal-metadata,prefer")
}

#[test]
fn scripts_from_allowed_origins_can_write_and_read_the_metadata_header() {
    let page = "https://example.org";
    for (allowed, origin) in [
        ("http://other.example, HTTPS://example.org/", page),
        ("*", "*"),
    ] {
        let replica = Replica::builder().settings(&[("allowed-origins", allowed)]);
        let replica = replica.start();
        let mut browser = replica.connect();
        let response = browser
            .request(&preflight(page))
            .unwrap()
            .expect_status(200);
        assert_eq!(response.header("access-control-allow-origin"), Some(origin));
        let methods = response.header("access-control-allow-methods").unwrap();
        assert!(methods.contains("PUT"), "{methods}");
        assert!(methods.contains("PATCH"), "{methods}");
        let put = put("k", "1", &Metadata::none())
            .header("Origin", page)
            .header("Causal-Metadata", "null");
        let response = browser.request(&put).unwrap().expect_result(201, "created");
        assert_eq!(response.header("access-control-allow-origin"), Some(origin));
        let exposed = response.header("access-control-expose-headers").unwrap();
        assert!(exposed.contains("causal-metadata"), "{exposed}");
    }
}

#[test]
fn scripts_from_other_origins_are_refused() {
    let page = "https://example.com";
    let allowing_another =
        Replica::builder().settings(&[("allowed-origins", "https://example.org")]);
    for (builder, status) in [(Replica::builder(), 405), (allowing_another, 400)] {
        let replica = builder.start();
        replica.create("k", "1");
        let preflight = replica.request(&preflight(page)).expect_status(status);
        // A browser sends a simple GET without a preflight, and hides the response from the script.
        let read = replica.request(&get("k", &Metadata::none()).header("Origin", page));
        for response in [preflight, read.expect_status(200)] {
            assert_eq!(response.header("access-control-allow-origin"), None);
        }
    }
}

#[test]
fn a_web_page_of_another_origin_cannot_write_unless_its_origin_is_allowed() {
    let allowed = "https://app.example";
    let replica = Replica::builder()
        .settings(&[("allowed-origins", allowed)])
        .start();
    let post = |key: &str, headers: &[(&str, &str)]| {
        let body = format!(r#"{{"writes":[{{"key":"{key}","value":1}}]}}"#);
        let request = Request::new("POST", "/batch/write").body(body);
        let request = request.header("Content-Type", "text/plain");
        let request = (headers.iter()).fold(request, |it, (name, text)| it.header(name, text));
        replica.request(&request)
    };
    for origin in ["https://other.example", "null"] {
        post("forged", &[("Origin", origin)]).expect_error(403, "Origin is not allowed");
    }
    replica.fetch("/kvs/forged").expect_status(404);
    let behind_proxy = [
        ("Origin", "https://db.example"),
        ("Sec-Fetch-Site", "same-origin"),
    ];
    for headers in [&[][..], &[("Origin", allowed)], &behind_proxy] {
        post("k", headers).expect_status(200);
    }
}
