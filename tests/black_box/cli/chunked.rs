//! The operators' commands work through a proxy that sends every response in chunks.

use std::io::{self, BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::thread;

use serde_json::{Value, json};

use crate::support::process::run_with_input;
use crate::support::{Metadata, Replica, Request, causet, http, run};

/// The size of the proxy's chunks. It is so small that chunks end in the middle of JSON tokens and
/// lines.
const CHUNK_BYTES: usize = 7;

/// Starts a proxy in front of `replica`, and returns its URL. It runs until the test process exits.
fn start_chunking_proxy(replica: &Replica) -> String {
    let upstream = replica.client_address();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            thread::spawn(move || forward_one_request(&stream, upstream));
        }
    });
    url
}

fn forward_one_request(mut client: &TcpStream, upstream: SocketAddr) -> io::Result<()> {
    let request = read_request(&mut BufReader::new(client))?;
    let response = http::request(upstream, &request)?;
    let mut bytes = Vec::new();
    write!(bytes, "HTTP/1.1 {} Proxied\r\n", response.status)?;
    bytes.extend(b"Transfer-Encoding: chunked\r\nConnection: close\r\n\r\n");
    for chunk in response.body.chunks(CHUNK_BYTES) {
        write!(bytes, "{:x}\r\n", chunk.len())?;
        bytes.extend(chunk);
        bytes.extend(b"\r\n");
    }
    bytes.extend(b"0\r\n\r\n");
    client.write_all(&bytes)
}

/// Reads the method, target and body of a request. Its other headers are dropped.
fn read_request(input: &mut impl BufRead) -> io::Result<Request> {
    let mut head = Vec::new();
    for line in input.by_ref().lines() {
        match line? {
            line if line.is_empty() => break,
            line => head.push(line),
        }
    }
    let length = head.iter().find_map(|line| {
        let line = line.to_ascii_lowercase();
        line.strip_prefix("content-length: ")?.parse().ok()
    });
    let mut body = vec![0; length.unwrap_or(0)];
    input.read_exact(&mut body)?;
    let request_line: Vec<&str> = head[0].split(' ').collect();
    Ok(Request::new(request_line[0], request_line[1]).body(body))
}

#[test]
fn status_and_view_read_chunked_responses() {
    let replica = Replica::start();
    let response = replica.put("soup", "1", &Metadata::none());
    response.expect_status(201);
    let proxy = start_chunking_proxy(&replica);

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
    let proxy = start_chunking_proxy(&replica);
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
