//! Writes keys over HTTP in the forms that the Redis port wrote up to storage format 4.
//!
//! A string with a deadline or with binary content was a *box*: a JSON object whose one field had a
//! random name. A save was a patch of that field.

use serde_json::{Value, json};

use crate::support::{Metadata, Replica};

/// One of the random names.
pub(super) const FIELD: &str = "$52817364";

/// Returns the HTTP name of a key of database 0, as it stands in a path.
pub(super) fn path(name: &str) -> String {
    format!("redis%2F0%2F{name}")
}

/// `ttl` is in seconds.
#[track_caller]
pub(super) fn put(node: &Replica, name: &str, value: &Value, ttl: Option<u32>) {
    let ttl = ttl.map_or_default(|it| format!(r#","ttl":{it}"#));
    let response = node.put_waiting(&path(name), &format!("{value}{ttl}"), &Metadata::none());
    assert!(response.status < 300, "{response:?}");
}

/// `members` is JSON text without the braces.
#[track_caller]
pub(super) fn patch(node: &Replica, name: &str, members: &str) {
    let response = node.patch(&path(name), members, &Metadata::none());
    assert!(response.status < 300, "{response:?}");
}

#[track_caller]
pub(super) fn create_box(node: &Replica, name: &str, content: &Value, ttl: Option<u32>) {
    put(node, name, &json!({FIELD: content}), ttl);
}

#[track_caller]
pub(super) fn save_box(node: &Replica, name: &str, content: &Value, ttl: u32) {
    let fields = json!({FIELD: content});
    let members = format!(r#""fields":{fields},"if-exists":true,"expire":{ttl}"#);
    patch(node, name, &members);
}
