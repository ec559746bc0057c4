//! Builds the requests of contract §2. Keys go into the path unescaped; values are JSON text.

use serde_json::{Value, json};

use super::http::Request;
use super::metadata::Metadata;

pub(crate) fn put(key: &str, value: &str, metadata: &Metadata) -> Request {
    let metadata = metadata.text();
    let body = format!(r#"{{"value":{value},"causal-metadata":{metadata}}}"#);
    Request::new("PUT", &format!("/kvs/{key}")).body(body)
}

/// `members` is JSON text without the braces, such as `"increment":1`.
pub(crate) fn patch(key: &str, members: &str, metadata: &Metadata) -> Request {
    let body = format!(r#"{{{members},"causal-metadata":{}}}"#, metadata.text());
    Request::new("PATCH", &format!("/kvs/{key}")).body(body)
}

pub(crate) fn forced_delete(key: &str, metadata: &Metadata) -> Request {
    let body = format!(r#"{{"force":true,"causal-metadata":{}}}"#, metadata.text());
    Request::new("DELETE", &format!("/kvs/{key}")).body(body)
}

pub(crate) fn get(key: &str, metadata: &Metadata) -> Request {
    with_metadata("GET", key, metadata)
}

pub(crate) fn delete(key: &str, metadata: &Metadata) -> Request {
    with_metadata("DELETE", key, metadata)
}

pub(crate) fn batch_get(keys: &[impl AsRef<str>], metadata: &Metadata) -> Request {
    let keys: Value = keys.iter().map(AsRef::as_ref).collect();
    batch("get", &format!(r#""keys":{keys}"#), metadata)
}

pub(crate) fn batch_write(writes: &Value, metadata: &Metadata) -> Request {
    batch("write", &format!(r#""writes":{writes}"#), metadata)
}

pub(crate) fn unordered_batch_write(writes: &Value, metadata: &Metadata) -> Request {
    batch(
        "write",
        &format!(r#""writes":{writes},"ordered":false"#),
        metadata,
    )
}

/// Returns the JSON texts of `count` items, separated by commas. An unoptimized test builds a large
/// body much faster in this way than as a [`Value`].
pub(crate) fn joined(count: usize, item: impl FnMut(usize) -> String) -> String {
    (0..count).map(item).collect::<Vec<_>>().join(",")
}

/// Returns a JSON array of `count` short strings, which are distinct and sorted.
pub(crate) fn members(count: usize) -> String {
    format!("[{}]", joined(count, |number| format!(r#""m{number:05}""#)))
}

/// Returns a JSON string of `bytes` bytes.
pub(crate) fn string_of_size(bytes: usize) -> String {
    format!(r#""{}""#, "x".repeat(bytes - 2))
}

fn batch(operation: &str, members: &str, metadata: &Metadata) -> Request {
    let body = format!(r#"{{{members},"causal-metadata":{}}}"#, metadata.text());
    Request::new("POST", &format!("/batch/{operation}")).body(body)
}

/// Builds a request to `/view` that adds (PUT) or removes (DELETE) the node at `address`.
pub(crate) fn change_view(method: &str, address: &str) -> Request {
    Request::new(method, "/view").json(&json!({"socket-address": address}))
}

fn with_metadata(method: &str, key: &str, metadata: &Metadata) -> Request {
    let body = format!(r#"{{"causal-metadata":{}}}"#, metadata.text());
    Request::new(method, &format!("/kvs/{key}")).body(body)
}
