//! Decides from a node's response whether the call has completed, needs a retry, or has failed
//! permanently.

use std::time::Duration;

use hyper::StatusCode;
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

use crate::Fate;

/// An HTTP response whose body has not been parsed.
#[derive(Debug)]
pub(crate) struct RawResponse {
    pub(crate) status: StatusCode,
    /// True if the response has a `Retry-After` header. With status 429 or 503, that header means
    /// that the request had no effect.
    pub(crate) has_retry_after: bool,
    pub(crate) body: Vec<u8>,
}

/// The JSON fields that a response can have. Missing fields get their defaults.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
pub(crate) struct ResponseBody {
    pub(crate) causal_metadata: Option<Box<RawValue>>,
    #[serde(deserialize_with = "present_even_if_null")]
    pub(crate) value: Option<Box<RawValue>>,
    pub(crate) ttl: Option<f64>,
    pub(crate) keys: Vec<String>,
    pub(crate) values: Vec<Box<RawValue>>,
    pub(crate) after: Option<String>,
    error: Option<String>,
    detail: Option<String>,
}

impl ResponseBody {
    /// Returns the key's remaining time to live; `None` if it does not expire.
    pub(crate) fn expires_in(&self) -> Option<Duration> {
        Duration::try_from_secs_f64(self.ttl?).ok()
    }
}

/// Deserializes JSON `null` as `Some`, because `null` is a valid value of a key.
fn present_even_if_null<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<Box<RawValue>>, D::Error> {
    Box::<RawValue>::deserialize(deserializer).map(Some)
}

/// The effect of a response on the call: the call has completed, needs a retry, or has failed.
#[derive(Debug)]
pub(crate) enum Disposition {
    /// The node executed the request, or reported that the key is absent (404) or has changed
    /// (409).
    Completed {
        status: StatusCode,
        metadata: Box<RawValue>,
        body: ResponseBody,
    },
    /// Another attempt may succeed. If the request was a write, `write` tells whether it may have
    /// taken effect at this node.
    Retry { write: Fate, reason: String },
    /// The request itself was rejected, so a retry would not help.
    Refused { status: StatusCode, reason: String },
}

/// Classifies a response by its status, `Retry-After` header and body.
pub(crate) fn classify(received: &RawResponse) -> Disposition {
    let status = received.status;
    let mut body: ResponseBody = serde_json::from_slice(&received.body).unwrap_or_default();
    // Among errors, only 404 and 409 carry metadata. A server other than causet never sends any.
    let may_have_metadata = status.is_success() || matches!(status.as_u16(), 404 | 409);
    if may_have_metadata && let Some(metadata) = body.causal_metadata.take() {
        return Disposition::Completed {
            status,
            metadata,
            body,
        };
    }
    let reason = reason(&body, &received.body);
    let had_no_effect = match status.as_u16() {
        // The node did not receive the whole request.
        408 => true,
        429 | 503 => received.has_retry_after,
        500 | 502 | 504 => false,
        _ => return Disposition::Refused { status, reason },
    };
    let write = if had_no_effect {
        Fate::DidNotHappen
    } else {
        Fate::MayHaveHappened
    };
    let reason = format!("{} {reason}", status.as_u16());
    Disposition::Retry { write, reason }
}

/// Returns the error text in the response. If the body is not a causet error, returns a message
/// that quotes the start of the body.
fn reason(body: &ResponseBody, text: &[u8]) -> String {
    match (&body.error, &body.detail) {
        (Some(error), Some(detail)) => format!("{error}: {detail}"),
        (Some(error), None) => error.clone(),
        (None, _) => {
            let text = String::from_utf8_lossy(text);
            let excerpt: String = text.split_whitespace().collect::<Vec<_>>().join(" ");
            let excerpt: String = excerpt.chars().take(80).collect();
            format!("not a causet response: {excerpt:?}")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn classified(status: u16, has_retry_after: bool, body: &str) -> Disposition {
        classify(&RawResponse {
            status: StatusCode::from_u16(status).unwrap(),
            has_retry_after,
            body: body.as_bytes().to_vec(),
        })
    }

    #[test]
    fn a_response_with_metadata_completes_the_call() {
        for (status, body) in [
            (
                200,
                r#"{"result":"found","value":null,"ttl":1.5,"causal-metadata":{"a":7.0}}"#,
            ),
            (201, r#"{"result":"created","causal-metadata":{"a":7.0}}"#),
            (
                404,
                r#"{"error":"Key does not exist","causal-metadata":{"a":7.0}}"#,
            ),
            (
                409,
                r#"{"error":"Key has changed","value":null,"causal-metadata":{"a":7.0}}"#,
            ),
        ] {
            let Disposition::Completed {
                metadata,
                body: parsed,
                ..
            } = classified(status, false, body)
            else {
                panic!("{status}");
            };
            assert_eq!(metadata.get(), r#"{"a":7.0}"#);
            assert_eq!(parsed.value.is_some(), body.contains("value"), "{status}");
        }
    }

    #[test]
    fn transient_errors_are_retried() {
        let retried =
            |status, has_retry_after, body| match classified(status, has_retry_after, body) {
                Disposition::Retry { write, reason } => (write, reason),
                other => panic!("{other:?}"),
            };
        let overloaded = r#"{"error":"Overloaded; try again later"}"#;
        let expected = "503 Overloaded; try again later".to_owned();
        assert_eq!(
            retried(503, true, overloaded),
            (Fate::DidNotHappen, expected)
        );
        let forwarded = r#"{"error":"Cannot forward request","detail":"a node has not answered"}"#;
        let expected = "503 Cannot forward request: a node has not answered".to_owned();
        assert_eq!(
            retried(503, false, forwarded),
            (Fate::MayHaveHappened, expected)
        );
        assert_eq!(retried(408, false, "{}").0, Fate::DidNotHappen);
        assert_eq!(retried(502, true, "<html>").0, Fate::MayHaveHappened);
    }

    #[test]
    fn permanent_errors_are_refused_with_the_error_text_of_the_node() {
        let refused = |status, body| match classified(status, true, body) {
            Disposition::Refused { reason, .. } => reason,
            other => panic!("{other:?}"),
        };
        let body = r#"{"error":"Key is too long"}"#;
        assert_eq!(refused(400, body), "Key is too long");
        assert_eq!(
            refused(404, r#"{"error":"No such route"}"#),
            "No such route"
        );
        assert_eq!(
            refused(507, r#"{"error":"Store is full"}"#),
            "Store is full"
        );
        let other = refused(200, "<html>\n  <p>Hello");
        assert_eq!(other, r#"not a causet response: "<html> <p>Hello""#);
    }
}
