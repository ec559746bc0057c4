//! `PATCH /kvs/KEY`: counters, fields and sets, whose concurrent changes merge (contract §2).

mod availability;
mod clusters;
mod deadlines;
mod refusals;
mod resets;
mod values;

use crate::support::{Metadata, Replica, Response};

const INCREMENT: &str = r#""increment":1"#;

/// Sends a PATCH without dependencies.
#[track_caller]
fn patch(replica: &Replica, key: &str, members: &str) -> Response {
    replica.patch(key, members, &Metadata::none())
}

/// Returns the JSON text of a key's value, or `None` if the key is absent.
#[track_caller]
fn value(replica: &Replica, key: &str) -> Option<String> {
    let response = replica.get(key, &Metadata::none());
    assert!(matches!(response.status, 200 | 404), "{response:?}");
    response.member("value")
}

#[track_caller]
fn assert_value(replica: &Replica, key: &str, expected: &str) {
    assert_eq!(value(replica, key).as_deref(), Some(expected), "{key}");
}
