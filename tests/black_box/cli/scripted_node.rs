//! Mock nodes for the commands: with one fixed response, with edited responses, or of an earlier
//! release.

use serde_json::json;

use crate::support::listener::{Listener, Server};
use crate::support::scripted_http::{self, Reply};
use crate::support::{Replica, http};

const NO_SUCH_ROUTE: &str = r#"{"error":"No such route"}"#;

/// Starts a server that gives the same response to every request.
pub(super) fn responding(status: u16, body: &'static str) -> Server {
    scripted_http::start(move |_| Reply::new(status, body))
}

/// Starts a mock of a release that lacks every route which a test's command needs.
pub(super) fn without_routes() -> Server {
    responding(404, NO_SUCH_ROUTE)
}

/// Starts a server that passes requests to `replica`, and lets `edit` change the status and the
/// body of the responses for `target`. Unless `target` names it, the server has no `/status`, like
/// an older release, so `causet status` asks for each part of a report by its own route.
pub(super) fn editing(
    replica: &Replica,
    target: &'static str,
    edit: fn(&mut u16, &mut String),
) -> Server {
    let upstream = replica.client_address();
    scripted_http::start(move |request| {
        if request.target != target && request.path() == "/status" {
            return Reply::new(404, NO_SUCH_ROUTE);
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

/// Starts a mock of a single replica of 0.1.0, which has no surveys and replies with `export` to
/// the request for its keys.
pub(super) fn exporting(export: fn() -> Reply) -> Server {
    let listener = Listener::on_any_port();
    let address = listener.address();
    let member = json!({"socket-address": address, "up": true, "shard-id": "s0", "ready": true});
    let status = json!({
        "map": "0", "shard-count": 1, "settled": true, "nodes": [member], "this-node": member,
    });
    scripted_http::serve(listener, move |request| match request.path() {
        "/shard/status" => Reply::new(200, status.to_string()),
        "/internal/v1/export" => export(),
        _ => Reply::new(404, ""),
    })
}
