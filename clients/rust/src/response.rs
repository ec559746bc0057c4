//! Decides from a node's response whether the call has completed, needs a retry, or has failed
//! permanently.

use std::time::Duration;

use hyper::{Method, StatusCode};
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

use crate::connection::RawResponse;
use crate::error::{FOREIGN, Fate, UNSATISFIED, is_unsatisfied};
use crate::rejection::Rejection;
use crate::request::Operation;
use crate::request_failure::Failure;
use crate::version::Version;

/// The error of a node of release 0.7.0 that cannot enable a kind of write yet.
const LEVEL_BLOCKED: &str = "Nodes must be up and upgraded to raise the level";
/// The error of a node that could forward the request only to nodes of an older release.
const OWNERS_OUTDATED: &str = "Nodes must be upgraded for this request";

/// The JSON fields that a response, or one result in a batch, can have. Missing fields get their
/// defaults.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
pub(crate) struct ResponseBody {
    pub(crate) causal_metadata: Option<Box<RawValue>>,
    #[serde(deserialize_with = "present_even_if_null")]
    pub(crate) value: Option<Box<RawValue>>,
    pub(crate) ttl: Option<f64>,
    result: Option<String>,
    pub(crate) keys: Vec<String>,
    pub(crate) values: Vec<Box<RawValue>>,
    pub(crate) after: Option<String>,
    pub(crate) missing: Option<Box<RawValue>>,
    pub(crate) lost: Option<Box<RawValue>>,
    pub(crate) replicas: Option<usize>,
    pub(crate) replicas_requested: Option<usize>,
    pub(crate) snapshot: Option<bool>,
    pub(crate) count: u64,
    pub(crate) results: Vec<ResponseBody>,
    pub(crate) key: String,
    pub(crate) status: u16,
    pub(crate) version: Option<Box<RawValue>>,
    nodes: Vec<String>,
    pub(crate) error: Option<String>,
    pub(crate) detail: Option<String>,
}

impl ResponseBody {
    /// Returns the key's remaining time to live; `None` if it does not expire.
    pub(crate) fn expires_in(&self) -> Option<Duration> {
        Duration::try_from_secs_f64(self.ttl?).ok()
    }

    /// Returns the value in the response to an increment.
    pub(crate) fn counter(&self) -> Option<i128> {
        self.value.as_ref()?.get().parse().ok()
    }

    /// True if a patch or a touch has found its key.
    pub(crate) fn is_update(&self) -> bool {
        self.result.as_deref() == Some("updated")
    }

    /// True if a forced delete has found no key. A plain one gets 404 instead.
    pub(crate) fn is_absent(&self) -> bool {
        self.result.as_deref() == Some("absent")
    }

    pub(crate) fn rejection(&self) -> Option<Rejection> {
        Rejection::from_error(self.error.as_ref()?)
    }
}

/// Deserializes JSON `null` as `Some`, because `null` is a valid value of a key.
pub(crate) fn present_even_if_null<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<Box<RawValue>>, D::Error> {
    Box::<RawValue>::deserialize(deserializer).map(Some)
}

/// The response of a node that executed the request, or reported that the key is absent (404),
/// has changed (409), or cannot take a patch (409 or 507).
#[derive(Debug)]
pub(crate) struct Reply {
    pub(crate) status: StatusCode,
    pub(crate) metadata: Box<RawValue>,
    /// True if the response proves that the request's `Causal-Metadata` header arrived.
    pub(crate) has_echo: bool,
    pub(crate) body: ResponseBody,
}

impl Reply {
    pub(crate) fn version(&self) -> Version {
        Version::new(&self.metadata)
    }

    /// True if the key of a delete or a touch existed.
    pub(crate) fn has_found_key(&self) -> bool {
        self.status.is_success() && !self.body.is_absent()
    }
}

/// The reason why an attempt did not complete the call.
#[derive(Debug)]
pub(crate) enum Setback {
    /// The connection failed. Another attempt may succeed.
    NoResponse(Failure),
    /// Another attempt may succeed. If the request was a write, `write` tells whether it may have
    /// taken effect at this node. `reason` starts with the status.
    Transient { write: Fate, reason: String },
    /// This node has no room, but another may have. Nothing was applied.
    Full(Refusal),
    /// This node does not accept the credentials, but another may have newer files. Nothing was
    /// applied.
    Denied(Refusal),
    /// The path to this node cannot carry the request. Nothing was applied.
    Undeliverable(String),
    /// The request itself was rejected, so a retry would not help.
    Refused(Refusal),
    /// The key cannot take the patch, at any node. Nothing was applied.
    Rejected {
        key: String,
        cause: Rejection,
        detail: String,
    },
    /// Some nodes must be upgraded for a patch. Nothing was applied.
    Outdated(Upgrade),
    /// The request is not valid HTTP. Nothing was sent.
    Unsendable(String),
}

impl Setback {
    /// Returns whether the attempt took effect, if it was a write.
    pub(crate) fn write(&self) -> Fate {
        match self {
            Self::NoResponse(Failure { write, .. }) | Self::Transient { write, .. } => *write,
            Self::Refused(refusal) => refusal.write,
            Self::Full(_)
            | Self::Denied(_)
            | Self::Undeliverable(_)
            | Self::Rejected { .. }
            | Self::Outdated(_)
            | Self::Unsendable(_) => Fate::DidNotHappen,
        }
    }

    /// True if the same node may take `operation` without `force`. Nothing was applied. A forced
    /// delete needs room in the request and in the store, and some proxies refuse the body of a
    /// DELETE.
    pub(crate) fn may_concern_force(&self, operation: &Operation) -> bool {
        let (Self::Refused(refusal) | Self::Denied(refusal) | Self::Full(refusal)) = self else {
            return false;
        };
        if operation.has_optional_body() {
            refusal.status >= 400 && refusal.status != 401
        } else {
            matches!(refusal.status, 413 | 507)
        }
    }

    /// True if the node has responded that it lacks a dependency.
    pub(crate) fn is_unsatisfied(&self) -> bool {
        matches!(self, Self::Transient { reason, .. } if is_unsatisfied(reason))
    }

    /// Marks the setback of a request that only prepared the call's operation.
    pub(crate) fn without_effect(mut self) -> Self {
        if let Self::NoResponse(Failure { write, .. })
        | Self::Transient { write, .. }
        | Self::Refused(Refusal { write, .. }) = &mut self
        {
            *write = Fate::DidNotHappen;
        }
        self
    }
}

#[derive(Debug)]
pub(crate) struct Refusal {
    pub(crate) status: u16,
    pub(crate) reason: String,
    /// False if the body is not a causet error.
    pub(crate) is_from_node: bool,
    write: Fate,
}

impl Refusal {
    /// Returns the refusal that ends a watch whose nodes have long lacked a dependency.
    pub(crate) fn unsatisfied() -> Self {
        Self {
            status: StatusCode::SERVICE_UNAVAILABLE.as_u16(),
            reason: format!("{UNSATISFIED}; the watch cannot resume"),
            is_from_node: true,
            write: Fate::DidNotHappen,
        }
    }

    /// True for the responses that proxies give to a header that is too large.
    pub(crate) fn may_concern_header(&self) -> bool {
        matches!(self.status, 431 | 494) || (self.status == 400 && !self.is_from_node)
    }
}

/// A 503 that names the nodes that keep a patch from being served. They may only be down for a
/// moment.
#[derive(Debug)]
pub(crate) struct Upgrade {
    pub(crate) error: String,
    pub(crate) nodes: Vec<String>,
}

/// Recognizes the responses to a patch that ask for an upgrade.
pub(crate) fn needed_upgrade(received: &RawResponse, method: &Method) -> Option<Upgrade> {
    if received.status != StatusCode::SERVICE_UNAVAILABLE {
        return None;
    }
    let ResponseBody { error, nodes, .. } = serde_json::from_slice(&received.body).ok()?;
    let error = error?;
    let is_needed = error == LEVEL_BLOCKED || (error == OWNERS_OUTDATED && method == Method::PATCH);
    is_needed.then_some(Upgrade { error, nodes })
}

/// Classifies a response by its status, `Retry-After` header and body.
pub(crate) fn classify(received: &RawResponse) -> Result<Reply, Setback> {
    let status = received.status;
    let mut body: ResponseBody = serde_json::from_slice(&received.body).unwrap_or_default();
    // Among errors, only 404, 409 and rejections carry metadata. Other servers never send any.
    let may_have_metadata =
        status.is_success() || matches!(status.as_u16(), 404 | 409) || body.rejection().is_some();
    if may_have_metadata && let Some(metadata) = body.causal_metadata.take() {
        return Ok(Reply {
            status,
            metadata,
            has_echo: received.has_echo,
            body,
        });
    }
    // Many gateways have an `error` in their 404 too, so its text decides.
    (body.error).take_if(|error| status == StatusCode::NOT_FOUND && error != "No such route");
    let write = match status.as_u16() {
        503 if received.has_retry_after => Fate::DidNotHappen,
        // A success without metadata may be the response of a node, damaged on its way.
        200..300 | 500 | 502..=504 => Fate::MayHaveHappened,
        _ => Fate::DidNotHappen,
    };
    let refusal = Refusal {
        status: status.as_u16(),
        reason: reason(&body, &received.body),
        is_from_node: body.error.is_some(),
        write,
    };
    Err(match refusal.status {
        408 | 429 | 500 | 502..=504 => Setback::Transient {
            write,
            reason: format!("{} {}", refusal.status, refusal.reason),
        },
        401 | 403 if refusal.is_from_node => Setback::Denied(refusal),
        507 => Setback::Full(refusal),
        _ => Setback::Refused(refusal),
    })
}

/// Returns the error text in the response. If the body is not a causet error, returns a message
/// that quotes the start of the body.
fn reason(body: &ResponseBody, text: &[u8]) -> String {
    match (&body.error, &body.detail) {
        (Some(error), Some(detail)) => format!("{error}: {detail}"),
        (Some(error), None) if body.nodes.is_empty() => error.clone(),
        (Some(error), None) => format!("{error}: {}", body.nodes.join(" ")),
        (None, _) => {
            let text = String::from_utf8_lossy(text);
            let excerpt: String = text.split_whitespace().collect::<Vec<_>>().join(" ");
            let excerpt: String = excerpt.chars().take(80).collect();
            format!("{FOREIGN}: {excerpt:?}")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn classified(status: u16, has_retry_after: bool, body: &str) -> Result<Reply, Setback> {
        classify(&RawResponse {
            status: StatusCode::from_u16(status).unwrap(),
            has_retry_after,
            body: body.as_bytes().to_vec(),
            ..RawResponse::default()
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
            let Reply {
                metadata,
                body: parsed,
                ..
            } = classified(status, false, body).unwrap();
            assert_eq!(metadata.get(), r#"{"a":7.0}"#);
            assert_eq!(parsed.value.is_some(), body.contains("value"), "{status}");
        }
    }

    #[test]
    fn transient_errors_are_retried() {
        let retried =
            |status, has_retry_after, body| match classified(status, has_retry_after, body) {
                Err(Setback::Transient { write, reason }) => (write, reason),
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
        assert_eq!(retried(429, false, "{}").0, Fate::DidNotHappen);
        assert_eq!(retried(502, true, "<html>").0, Fate::MayHaveHappened);
    }

    #[test]
    fn permanent_errors_are_refused_with_the_error_text_of_the_node() {
        let refused = |status, body| match classified(status, true, body) {
            Err(Setback::Refused(refusal)) => refusal.reason,
            other => panic!("{other:?}"),
        };
        let body = r#"{"error":"Key is too long"}"#;
        assert_eq!(refused(400, body), "Key is too long");
        assert_eq!(
            refused(404, r#"{"error":"No such route"}"#),
            "No such route"
        );
        let other = refused(200, "<html>\n  <p>Hello");
        assert_eq!(other, r#"not a causet response: "<html> <p>Hello""#);
    }
}
