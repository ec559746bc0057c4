//! Operations, and their encoding as HTTP requests.

use std::time::Duration;

use hyper::header::{CACHE_CONTROL, HOST, HeaderValue};
use hyper::{Method, http};
use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

use crate::connection::{CAUSAL_METADATA, Request};
use crate::error::Error;
use crate::nodes::Address;
use crate::route::Envelope;
use crate::version::Version;

/// With less time left, a request asks the node not to wait. The caller then gets the node's reason
/// instead of a timeout.
const WAIT_NEEDS: Duration = Duration::from_secs(2);

const PREFER: &str = "prefer";

/// No node accepts a longer key, whatever its settings.
const KEY_MAX_CHARS: usize = 1_024;

/// JSON that is neither metadata nor a request body.
const MALFORMED: &str = "0";

/// Metadata that is not the version of any key, present or absent (contract §2).
const NO_VERSION: &str = r#"{"stamp":1,"clocks":{}}"#;

/// A request that tests whether one channel reaches the node. It changes no key, even if its
/// malformed content is lost.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Probe<'a> {
    /// Tests a header as large as that of this envelope.
    Header(&'a Envelope),
    /// Tests the body, with the method of the operation.
    Body,
}

impl Probe<'_> {
    /// Returns the error of a node that has received the malformed content.
    pub(crate) fn expected_error(self) -> &'static str {
        match self {
            Self::Header(_) => "causal-metadata is malformed",
            Self::Body => "Request body is not a JSON object",
        }
    }
}

/// The kind of an operation. It decides whether the client may retry after an attempt whose outcome
/// is unknown. A batch has the greatest kind among its writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum OperationKind {
    Read,
    /// An unconditional write; repeating it has the same effect.
    Write,
    /// An increment without an `id`. The client does not retry it after an unknown outcome, because
    /// it could count twice.
    Increment,
    /// A write with `if_unchanged`. The client does not retry it after an unknown outcome: if the
    /// first attempt changed the key, the retry would report a false conflict.
    ConditionalWrite,
}

impl OperationKind {
    /// True if the operation may be sent again after an attempt whose outcome is unknown.
    pub(crate) fn is_repeatable(self) -> bool {
        matches!(self, Self::Read | Self::Write)
    }

    /// Returns the kind of this write once it has an `id`.
    pub(crate) fn with_id(self) -> Self {
        match self {
            Self::Increment => Self::Write,
            other => other,
        }
    }

    /// Returns the idle time from which the operation does not reuse a connection. A node or proxy
    /// may be closing an idle one right now, which would leave the outcome unknown. Increments are
    /// too frequent for a connection each, and servers allow at least a second.
    pub(crate) fn idle_limit(self) -> Duration {
        match self {
            Self::Read | Self::Write => Duration::MAX,
            Self::Increment => Duration::from_millis(900),
            Self::ConditionalWrite => Duration::ZERO,
        }
    }
}

/// The wish of a request for the case that its node lacks a dependency.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum IfMissing {
    Wait,
    /// Wait only for a write that is on its way, since the call can skip others.
    Refuse,
    /// Skip the write if its writer is down.
    Waive,
}

/// A request that does not yet include causal metadata. Each attempt adds the session's current
/// metadata.
#[derive(Debug, Clone)]
pub(crate) struct Operation {
    pub(crate) kind: OperationKind,
    pub(crate) method: Method,
    target: String,
    /// JSON fields of the body, each followed by a comma.
    members: String,
    /// The write concern.
    pub(crate) replicas: Option<usize>,
    /// True for a patch that a 404 rejects.
    pub(crate) needs_key: bool,
    /// These members lack each `force` that only `prefer_available` has added. An attempt falls
    /// back on them after a refusal. The field is `None` if there is no such `force`.
    unforced: Option<String>,
}

impl Operation {
    /// Creates an operation on one key; fails if the key is empty.
    pub(crate) fn key(kind: OperationKind, method: Method, key: &str) -> Result<Self, Error> {
        if key.is_empty() {
            return Err(Error::Input("the key is empty".to_owned()));
        }
        let target = format!("/kvs/{}", encoded(key));
        Ok(Self::new(kind, method, target))
    }

    /// Creates a list operation with these query parameters.
    pub(crate) fn list(query: &[(&str, &str)]) -> Self {
        Self::query("/kvs", query)
    }

    /// Creates the operation that opens a watch with these query parameters.
    pub(crate) fn watch(query: &[(&str, &str)]) -> Self {
        Self::query("/watch", query)
    }

    /// Creates a batch read or write. `items` is the JSON text of each key or write.
    pub(crate) fn batch(kind: OperationKind, items: &[String]) -> Self {
        let (path, name) = match kind {
            OperationKind::Read => ("/batch/get", "keys"),
            _ => ("/batch/write", "writes"),
        };
        let batch = Self::new(kind, Method::POST, path.to_owned());
        batch.with(name, &format!("[{}]", items.join(",")))
    }

    fn query(path: &str, query: &[(&str, &str)]) -> Self {
        let query = query.iter();
        let query: Vec<String> = query
            .map(|(name, value)| format!("{name}={}", encoded(value)))
            .collect();
        Self::new(
            OperationKind::Read,
            Method::GET,
            format!("{path}?{}", query.join("&")),
        )
    }

    /// Returns an operation that changes nothing, for the metadata of its response. It has the same
    /// target and needs the same grant as this one. A read is simply made once more. A write
    /// becomes a write with `method`, under a condition that never holds. A batch becomes empty.
    pub(crate) fn dry_run(&self, method: Method) -> Self {
        if self.method == Method::POST {
            return Self::batch(self.kind, &[]);
        }
        if self.kind == OperationKind::Read {
            return self.clone();
        }
        let write = Self::new(OperationKind::Write, method, self.target.clone());
        let write = write.with("if-unchanged", NO_VERSION);
        if write.method == Method::PUT {
            write.with("value", "null")
        } else {
            write
        }
    }

    fn new(kind: OperationKind, method: Method, target: String) -> Self {
        Self {
            kind,
            method,
            target,
            members: String::new(),
            replicas: None,
            needs_key: false,
            unforced: None,
        }
    }

    /// Adds a field to the JSON body; `value` is JSON text.
    pub(crate) fn with(mut self, name: &str, value: &str) -> Self {
        self.members.extend(["\"", name, "\":", value, ","]);
        self
    }

    /// Makes the write conditional on the key still having this version.
    pub(crate) fn if_unchanged(mut self, version: &Version) -> Self {
        self.kind = OperationKind::ConditionalWrite;
        self.with("if-unchanged", version.as_str())
    }

    /// Keeps the patch from creating its key.
    pub(crate) fn if_exists(mut self) -> Self {
        self.needs_key = true;
        self.with("if-exists", "true")
    }

    /// Lets an attempt fall back on the body of `unforced`. No member may be added afterwards.
    pub(crate) fn or_unforced(mut self, unforced: Self) -> Self {
        self.unforced = Some(unforced.members);
        self
    }

    /// Returns the operation to send after a refusal of this one, if there is any.
    pub(crate) fn unforced(&self) -> Option<Self> {
        Some(Self {
            members: self.unforced.clone()?,
            unforced: None,
            ..self.clone()
        })
    }

    /// Returns the key, or `None` if the operation is not on one key.
    pub(crate) fn decoded_key(&self) -> Option<String> {
        let key = percent_decode_str(self.target.strip_prefix("/kvs/")?);
        Some(key.decode_utf8_lossy().into_owned())
    }

    /// True if the request has a value or a condition, for which there is no header.
    pub(crate) fn needs_body(&self) -> bool {
        !self.members.is_empty() && !self.has_optional_body()
    }

    /// True for a delete that may lose its members on the way, so they need no probe.
    pub(crate) fn has_optional_body(&self) -> bool {
        self.unforced.as_deref() == Some("")
    }

    /// Builds the HTTP request. It has a body only if it needs one.
    pub(crate) fn request(&self, envelope: &Envelope) -> http::Result<Request> {
        let mut request = hyper::Request::builder()
            .method(&self.method)
            .uri(&self.target);
        if !envelope.header.is_empty() {
            request = request.header(CAUSAL_METADATA, envelope.header.join(","));
        }
        if let Some(replicas) = self.replicas {
            request = request.header(PREFER, format!("replicas={replicas}"));
        }
        let body = match envelope.body.as_deref() {
            None if self.members.is_empty() => String::new(),
            token => {
                let token = token.unwrap_or("null");
                format!(r#"{{{}"causal-metadata":{token}}}"#, self.members)
            }
        };
        request.body(body.into())
    }

    /// Builds a probe. Its target starts like that of the operation, so that a proxy applies the
    /// same rules to both, and the grant for the operation covers the probe.
    pub(crate) fn probe(&self, probe: Probe<'_>) -> http::Result<Request> {
        match probe {
            Probe::Header(envelope) => {
                let header = format!("{},{MALFORMED}", envelope.header.join(","));
                // A PUT without a value needs the grant to write, and cannot write.
                let (request, body) = match self.kind {
                    _ if self.method == Method::POST => (hyper::Request::post(&self.target), "{}"),
                    OperationKind::Read => (hyper::Request::get(&self.target), ""),
                    _ => (hyper::Request::put(&self.target), "{}"),
                };
                request.header(CAUSAL_METADATA, header).body(body.into())
            }
            Probe::Body if self.method == Method::DELETE => {
                let no_key = format!("{}{}", self.target, "-".repeat(KEY_MAX_CHARS));
                hyper::Request::delete(no_key).body(MALFORMED.into())
            }
            Probe::Body => hyper::Request::get(&self.target).body(MALFORMED.into()),
        }
    }
}

/// Adds the headers that every request to a node has.
///
/// `Prefer: wait=1` lets a replica wait up to one second for writes that the session has seen and
/// the replica lacks. With either wait, a replica whose process was paused for longer than a second
/// refuses a write, so that the write is not applied late.
pub(crate) fn address(request: &mut Request, to: &Address, time_left: Duration, wish: IfMissing) {
    let host = HeaderValue::from_str(to.as_str()).expect("an authority is a valid header value");
    let preferred = match (wish, time_left < WAIT_NEEDS) {
        (IfMissing::Wait | IfMissing::Refuse, true) => Some("wait=0"),
        (IfMissing::Wait, false) => Some("wait=1"),
        (IfMissing::Refuse, false) => None,
        (IfMissing::Waive, true) => Some("wait=0, available"),
        (IfMissing::Waive, false) => Some("wait=1, available"),
    };
    let headers = request.headers_mut();
    headers.insert(HOST, host);
    if let Some(preferred) = preferred {
        headers.append(PREFER, HeaderValue::from_static(preferred));
    }
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-cache"));
}

fn encoded(text: &str) -> impl std::fmt::Display {
    utf8_percent_encode(text, NON_ALPHANUMERIC)
}

#[cfg(test)]
mod tests {
    use http_body_util::BodyExt;

    use super::*;

    #[tokio::test]
    async fn a_request_has_each_token_in_its_channel() {
        let operation = Operation::key(OperationKind::Write, Method::PUT, "a/b ä").unwrap();
        let operation = operation
            .with("value", "7")
            .if_unchanged(&Version::absent());
        let envelope = Envelope {
            body: Some(r#"{"a":1}"#.into()),
            header: vec![r#"{"b":1}"#.into(), r#"{"c":1}"#.into()],
        };
        let request = operation.request(&envelope).unwrap();
        assert_eq!(request.uri(), "/kvs/a%2Fb%20%C3%A4");
        assert_eq!(request.headers()[CAUSAL_METADATA], r#"{"b":1},{"c":1}"#);
        let body = request.into_body().collect().await.unwrap().to_bytes();
        let expected = br#"{"value":7,"if-unchanged":null,"causal-metadata":{"a":1}}"#;
        assert_eq!(body, expected[..]);
    }

    #[tokio::test]
    async fn a_read_without_a_token_in_the_body_has_no_body() {
        let operation = Operation::list(&[("prefix", "a&b="), ("limit", "7")]);
        let request = operation.request(&Envelope::default()).unwrap();
        assert_eq!(request.uri(), "/kvs?prefix=a%26b%3D&limit=7");
        let body = request.into_body().collect().await.unwrap().to_bytes();
        assert!(body.is_empty());
    }
}
