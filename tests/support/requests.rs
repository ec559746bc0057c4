//! Builds the requests of contract §2. Keys go into the path unescaped; values are JSON text.

use serde_json::json;

use super::http::Request;
use super::metadata::Metadata;

pub(crate) fn put(key: &str, value: &str, metadata: &Metadata) -> Request {
    let metadata = metadata.text();
    let body = format!(r#"{{"value":{value},"causal-metadata":{metadata}}}"#);
    Request::new("PUT", &format!("/kvs/{key}")).body(body)
}

pub(crate) fn get(key: &str, metadata: &Metadata) -> Request {
    with_metadata("GET", key, metadata)
}

pub(crate) fn delete(key: &str, metadata: &Metadata) -> Request {
    with_metadata("DELETE", key, metadata)
}

/// Builds a request to `/view` that adds (PUT) or removes (DELETE) the node at `address`.
pub(crate) fn change_view(method: &str, address: &str) -> Request {
    Request::new(method, "/view").json(&json!({"socket-address": address}))
}

fn with_metadata(method: &str, key: &str, metadata: &Metadata) -> Request {
    let body = format!(r#"{{"causal-metadata":{}}}"#, metadata.text());
    Request::new(method, &format!("/kvs/{key}")).body(body)
}
