//! Mock nodes for the commands: with one fixed response, or with a real replica's edited responses.

use std::net::SocketAddr;

use serde_json::{Value, json};

use crate::support::listener::Server;
use crate::support::scripted_http::{self, Reply};
use crate::support::{Replica, http};

/// Starts a server that gives the same response to every request.
pub(super) fn responding(status: u16, body: &'static str) -> Server {
    scripted_http::start(move |_| Reply::new(status, body))
}

/// Starts a server that passes requests to `replica`, and lets `edit` change the status and the
/// body of the responses for `target`. Unless `target` names it, the server refuses `/status`, so
/// `causet status` asks for each part of a report by its own route.
pub(super) fn editing(
    replica: &Replica,
    target: &'static str,
    edit: fn(&mut u16, &mut String),
) -> Server {
    let upstream = replica.client_address();
    scripted_http::start(move |request| {
        if request.target != target && request.path() == "/status" {
            return Reply::new(503, "");
        }
        let response = http::request(upstream, &request.to_request()).unwrap();
        let mut status = response.status;
        let mut body = response.text().to_owned();
        if request.target == target {
            edit(&mut status, &mut body);
        }
        Reply::new(status, body)
    })
}

/// Starts a server that passes requests to `replica`, but breaks off an export: after the replica's
/// first line, it sends `rest` and then nothing more.
pub(super) fn stalling_export(replica: &Replica, rest: String) -> Server {
    let upstream = replica.client_address();
    scripted_http::start(move |request| {
        let response = http::request(upstream, &request.to_request()).unwrap();
        if request.path() != "/internal/v1/export" {
            return Reply::new(response.status, response.text());
        }
        let report = response.text().lines().next().unwrap();
        Reply::raw(format!(
            "HTTP/1.1 200 OK\r\nContent-Length: 99999\r\n\r\n{report}\n{rest}"
        ))
    })
}

/// Returns the body of `/shard/status` at `own`, for a settled shard whose `members` are all up.
pub(super) fn shard_status(own: SocketAddr, members: &[SocketAddr]) -> Value {
    let member = |address| {
        json!({
            "socket-address": address, "shard-id": "s0", "up": true, "ready": true, "away": false,
            "awaited": false,
        })
    };
    json!({
        "map": "1.1", "settled": true, "pending": false, "shard-count": 1,
        "nodes": members.iter().map(member).collect::<Value>(),
        "this-node": {"socket-address": own},
    })
}
