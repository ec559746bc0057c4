//! Builds JSON responses.

mod chunks;
pub(super) mod events;

use actix_web::HttpResponse;
use actix_web::body::MessageBody;
use actix_web::http::StatusCode;
use actix_web::http::header::{CACHE_CONTROL, CONTENT_TYPE, HeaderName, HeaderValue};
use serde::Serialize;

pub(super) use self::chunks::{CHUNK_BYTES, SharedBody};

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

/// Sets the `Causal-Metadata` header to the JSON text `metadata`, unless it is too long.
pub(super) fn set_metadata_header(response: &mut HttpResponse, metadata: &str) {
    if metadata.len() <= HEADER_MAX_BYTES
        && let Ok(value) = HeaderValue::from_str(metadata)
    {
        response.headers_mut().insert(CAUSAL_METADATA, value);
    }
}
