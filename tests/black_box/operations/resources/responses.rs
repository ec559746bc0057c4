//! Responses that clients do not read share the stored values, within a budget.

use super::{MIB, OVERLOADED, peak_growth_of, start};
use crate::support::requests::{self, string_of_size};
use crate::support::{Connection, Metadata, Replica, Request, Response, TIMEOUT, until};

/// A value of this size does not fit in the buffers of a socket.
const VALUE_BYTES: usize = 7_000_000;

/// A budget for responses that holds two such values.
const BUDGET: (&str, &str) = ("bodies-max-bytes", "16777216");

/// Sends a request on a new connection, and reads only the head of its response.
fn leave_unread(replica: &Replica, request: &Request) -> (Connection, Response) {
    let mut client = replica.connect();
    client.send_request(request).unwrap();
    let head = client.read_head().unwrap();
    (client, head)
}

/// Starts a node with a large object under the key `k`.
fn with_large_object() -> Replica {
    let replica = start(&[BUDGET]);
    replica.create(
        "k",
        &format!(r#"{{"large":{}}}"#, string_of_size(VALUE_BYTES)),
    );
    replica
}

/// Asserts that 40 unread responses to `request` are served, and take far less than 40 copies.
#[track_caller]
fn assert_shared(replica: &Replica, request: &Request) {
    let mut clients = Vec::new();
    let growth = peak_growth_of(replica, || {
        clients.extend((0..40).map(|_| leave_unread(replica, request)));
    });
    assert!(
        growth < 100 * MIB,
        "40 responses of 7 MB took {growth} bytes"
    );
    let statuses: Vec<u16> = clients.iter().map(|(_, head)| head.status).collect();
    assert_eq!(statuses, [200; 40]);
    let (mut client, head) = clients.swap_remove(0);
    assert!(client.read_body(head).unwrap().body.len() > VALUE_BYTES);
}

#[test]
fn unread_lists_share_a_large_value() {
    assert_shared(
        &with_large_object(),
        &Request::new("GET", "/kvs?values=true"),
    );
}

#[test]
fn unread_batches_share_a_large_value() {
    assert_shared(
        &with_large_object(),
        &requests::batch_get(&["k"], &Metadata::none()),
    );
}

#[test]
fn unread_responses_share_a_large_patched_value() {
    let replica = with_large_object();
    let patched = replica.patch("k", r#""fields":{"small":1}"#, &Metadata::none());
    patched.expect_status(200);
    assert_shared(&replica, &requests::get("k", &Metadata::none()));
}

#[test]
fn reads_are_refused_while_unread_responses_fill_their_budget() {
    let replica = start(&[BUDGET]);
    let get = |key| requests::get(key, &Metadata::none());
    let keys = ["a", "b", "c", "d"];
    for key in keys {
        replica.create(key, &string_of_size(VALUE_BYTES));
    }
    replica.create("small", "1");

    let unread = ["a", "b", "c"].map(|key| leave_unread(&replica, &get(key)));
    assert_eq!([unread[0].1.status, unread[1].1.status], [200, 200]);
    replica.request(&get("d")).expect_error(503, OVERLOADED);
    replica.request(&get("small")).expect_status(200);
    until(TIMEOUT, "the responses are counted", || {
        replica.gauge("causet_response_bytes") >= 14e6
    });

    drop(unread);
    replica.await_gauge("causet_response_bytes", 0);
    replica.request(&get("d")).expect_status(200);
}

#[test]
fn an_export_is_refused_while_unread_ones_could_keep_a_whole_store_in_memory() {
    let replica = start(&[("store-max-bytes", "50000000")]);
    for key in ["a", "b", "c"] {
        replica.create(key, &string_of_size(VALUE_BYTES));
    }
    let export = Request::new("GET", "/internal/v1/export");
    let unread = [(); 2].map(|()| leave_unread(&replica, &export));
    assert_eq!([unread[0].1.status, unread[1].1.status], [200, 200]);
    replica.request(&export).expect_error(503, OVERLOADED);
    drop(unread);
    until(TIMEOUT, "an export is served", || {
        leave_unread(&replica, &export).1.status == 200
    });
}
