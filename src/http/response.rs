//! Builds JSON responses.

mod chunks;
pub(super) mod events;
mod parts;

use std::borrow::BorrowMut;
use std::fmt::NumBuffer;

use actix_web::HttpResponse;
use actix_web::body::MessageBody;
use actix_web::http::StatusCode;
use actix_web::http::header::{CACHE_CONTROL, CONTENT_TYPE, HeaderName, HeaderValue};
use serde::Serialize;

pub(super) use self::chunks::{CHUNK_BYTES, SharedBody};
pub(super) use self::parts::JsonParts;
use crate::core::clock::losses::lost_to_json;
use crate::core::metadata::{Metadata, deps_to_json};
use crate::core::wire::forward::LossReport;
use crate::core::write::Dependencies;

/// The header that can carry causal metadata, in requests and in responses.
pub(super) const CAUSAL_METADATA: HeaderName = HeaderName::from_static("causal-metadata");

/// The size limit of the `Causal-Metadata` response header. Longer metadata is sent only in the
/// body, because many clients and proxies reject long headers.
const HEADER_MAX_BYTES: usize = 8 << 10;

/// Returns a response with `body` serialized as JSON.
pub(super) fn json(status: StatusCode, body: &impl Serialize) -> HttpResponse {
    let text = serde_json::to_string(body).expect("response bodies have only string keys");
    json_text(status, text)
}

/// Returns a response whose body is already JSON text.
pub(super) fn json_text(status: StatusCode, body: impl MessageBody + 'static) -> HttpResponse {
    let mut response = HttpResponse::with_body(status, body.boxed());
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    // A cached response could be older than the next client's causal metadata allows.
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}

/// Returns the response `{"result": RESULT}`.
pub(super) fn result(status: StatusCode, result: &str) -> HttpResponse {
    json(status, &serde_json::json!({ "result": result }))
}

/// Converts each item to a string, so that the result serializes as a JSON array of strings.
pub(super) fn strings<T: ToString>(items: impl IntoIterator<Item = T>) -> Vec<String> {
    items.into_iter().map(|item| item.to_string()).collect()
}

/// Formats milliseconds as a JSON number of seconds.
pub(super) fn seconds(ms: u64) -> String {
    format!("{}.{:03}", ms / 1_000, ms % 1_000)
}

/// Appends a text as a JSON string.
pub(super) fn push_string(body: &mut String, text: &str) {
    if text
        .bytes()
        .all(|it| it >= b' ' && it != b'"' && it != b'\\')
    {
        body.extend(["\"", text, "\""]);
    } else {
        body.push_str(&serde_json::Value::from(text).to_string());
    }
}

/// Appends the number of replicas that have the write, if the write waited for other replicas. Also
/// appends `wanted`, the requested number, if fewer replicas have the write.
pub(super) fn push_replicas(body: &mut String, replicas: Option<usize>, wanted: usize) {
    if let Some(replicas) = replicas {
        body.extend([
            r#","replicas":"#,
            replicas.format_into(&mut NumBuffer::new()),
        ]);
        if replicas < wanted {
            body.extend([r#","replicas-requested":"#, &wanted.to_string()]);
        }
    }
}

/// Appends the field `causal-metadata`. Also appends `missing` and `lost`, if the request was
/// served without some of the writes that it depends on.
pub(super) fn push_causality(
    body: &mut String,
    metadata: &str,
    missing: &Dependencies,
    lost: &LossReport,
) {
    body.extend([r#","causal-metadata":"#, metadata]);
    if !missing.is_empty() {
        body.extend([r#","missing":"#, &deps_to_json(missing)]);
    }
    if !lost.is_empty() {
        body.extend([r#","lost":"#, &lost_to_json(&lost.writes, lost.base)]);
    }
}

/// Appends the causal metadata to the JSON object in `body`, and closes the object. Returns the
/// metadata as JSON text.
pub(super) fn end_with_causality(
    body: &mut String,
    metadata: &Metadata,
    missing: &Dependencies,
    lost: &LossReport,
) -> String {
    let metadata = metadata.to_json();
    push_causality(body, &metadata, missing, lost);
    body.push('}');
    metadata
}

/// Appends a JSON array. `push` appends one item.
pub(super) fn push_array<B: BorrowMut<String>, T>(
    body: &mut B,
    items: impl IntoIterator<Item = T>,
    mut push: impl FnMut(&mut B, T),
) {
    B::borrow_mut(body).push('[');
    for (index, item) in items.into_iter().enumerate() {
        if index > 0 {
            B::borrow_mut(body).push(',');
        }
        push(body, item);
    }
    B::borrow_mut(body).push(']');
}

/// Sets the `Causal-Metadata` header to the JSON text `metadata`, unless that text is too long.
pub(super) fn set_metadata_header(response: &mut HttpResponse, metadata: &str) {
    if metadata.len() <= HEADER_MAX_BYTES
        && let Ok(value) = HeaderValue::from_str(metadata)
    {
        response.headers_mut().insert(CAUSAL_METADATA, value);
    }
}
