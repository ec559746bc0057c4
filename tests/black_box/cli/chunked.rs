//! The operators' commands work through a proxy that sends every response in chunks.

use serde_json::{Value, json};

use crate::support::listener::Server;
use crate::support::process::run_with_input;
use crate::support::scripted_http::{self, Reply};
use crate::support::{Metadata, Replica, causet, http, run};

/// The size of the proxy's chunks. It is so small that chunks end in the middle of JSON tokens and
/// lines.
const CHUNK_BYTES: usize = 7;

fn start_chunking_proxy(replica: &Replica) -> Server {
    let upstream = replica.client_address();
    scripted_http::start(move |request| {
        let response = http::request(upstream, &request.to_request()).unwrap();
        let status = response.status;
        let head = format!("HTTP/1.1 {status} Proxied\r\nTransfer-Encoding: chunked\r\n\r\n");
        let mut bytes = head.into_bytes();
        for chunk in response.body.chunks(CHUNK_BYTES) {
            bytes.extend(format!("{:x}\r\n", chunk.len()).bytes());
            bytes.extend(chunk);
            bytes.extend(b"\r\n");
        }
        bytes.extend(b"0\r\n\r\n");
        Reply::raw(bytes)
    })
}

#[test]
fn status_and_view_read_chunked_responses() {
    let replica = Replica::start();
    let response = replica.put("soup", "1", &Metadata::none());
    response.expect_status(201);
    let server = start_chunking_proxy(&replica);
    let proxy = server.url();

    let view = run(causet(&["view", "--node", &proxy])).expect_code(0);
    assert_eq!(view.stdout, format!("{}\n", replica.name()));

    let status = run(causet(&["status", "--json", "--node", &proxy])).expect_code(0);
    let status: Value = serde_json::from_str(&status.stdout).unwrap();
    assert_eq!(status["well"], true, "{status}");
    assert_eq!(status["replicas"][0]["keys"], 1, "{status}");
}

#[test]
fn import_and_export_read_chunked_responses() {
    let replica = Replica::start();
    let server = start_chunking_proxy(&replica);
    let proxy = server.url();
    let entries = [
        json!({"key": "a", "value": "Grüße"}),
        json!({"key": "b", "value": [1, 2]}),
    ];

    let input = format!("{}\n{}\n", entries[0], entries[1]);
    let import = run_with_input(causet(&["import", "--node", &proxy]), &input).expect_code(0);
    let summary = "2 keys created, 0 replaced, 0 lines refused";
    assert_eq!(import.last_stderr_line(), summary);

    let export = run(causet(&["export", "--node", &proxy])).expect_code(0);
    let mut lines: Vec<&str> = export.stdout.lines().collect();
    lines.sort_unstable();
    let parse = |line| serde_json::from_str::<Value>(line).unwrap();
    assert_eq!(lines.into_iter().map(parse).collect::<Vec<_>>(), entries);
}
