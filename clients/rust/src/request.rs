//! Operations, and their encoding as HTTP requests.

use hyper::Method;
use hyper::header::HOST;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use crate::connection::Request;
use crate::context::Token;
use crate::nodes::Address;
use crate::{Error, Version};

/// The value of the `Prefer` header. It lets a replica wait up to one second for writes that the
/// session has seen and the replica lacks. A replica whose process was paused for longer than that
/// refuses a write, so that the write is not applied late.
const PREFER_WAIT: &str = "wait=1";

/// The kind of an operation. It decides whether the client may retry after an attempt whose outcome
/// is unknown.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum OperationKind {
    Read,
    /// An unconditional write; repeating it has the same effect.
    Write,
    /// A write with `if_unchanged`. The client does not retry it after an unknown outcome: if the
    /// first attempt changed the key, the retry would report a false conflict.
    ConditionalWrite,
}

/// A request that does not yet include causal metadata. Each attempt adds the session's current
/// metadata.
#[derive(Debug, Clone)]
pub(crate) struct Operation {
    pub(crate) kind: OperationKind,
    method: Method,
    target: String,
    /// JSON fields of the body, each followed by a comma.
    members: String,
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
        let query = query.iter();
        let query: Vec<String> = query
            .map(|(name, value)| format!("{name}={}", encoded(value)))
            .collect();
        Self::new(
            OperationKind::Read,
            Method::GET,
            format!("/kvs?{}", query.join("&")),
        )
    }

    fn new(kind: OperationKind, method: Method, target: String) -> Self {
        Self {
            kind,
            method,
            target,
            members: String::new(),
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

    /// Builds the HTTP request. The first token of `context` goes into the body, which has room for
    /// a longer token than a header does. The other tokens go into `Causal-Metadata` headers.
    pub(crate) fn request(&self, to: &Address, context: &[Token]) -> Result<Request, Error> {
        let (first, others) = match context.split_first() {
            Some((first, others)) => (&**first, others),
            None => ("null", context),
        };
        let body = format!(r#"{{{}"causal-metadata":{first}}}"#, self.members);
        let request = hyper::Request::builder()
            .method(&self.method)
            .uri(&self.target)
            .header(HOST, to.as_str())
            .header("Prefer", PREFER_WAIT);
        let request = others.iter().fold(request, |request, token| {
            request.header("Causal-Metadata", token.as_bytes())
        });
        let request = request.body(body.into());
        request.map_err(|error| Error::Input(format!("cannot build the request: {error}")))
    }
}

fn encoded(text: &str) -> impl std::fmt::Display {
    utf8_percent_encode(text, NON_ALPHANUMERIC)
}

#[cfg(test)]
mod tests {
    use http_body_util::BodyExt;
    use hyper::header::HeaderValue;

    use super::*;

    #[tokio::test]
    async fn the_first_token_goes_into_the_body_and_the_others_into_headers() {
        let operation = Operation::key(OperationKind::Write, Method::PUT, "a/b ä").unwrap();
        let operation = operation
            .with("value", "7")
            .if_unchanged(&Version::absent());
        let context = [
            r#"{"a":1}"#.into(),
            r#"{"b":1}"#.into(),
            r#"{"c":1}"#.into(),
        ];
        let request = operation
            .request(&"a:1".parse().unwrap(), &context)
            .unwrap();
        assert_eq!(request.uri(), "/kvs/a%2Fb%20%C3%A4");
        let headers = request.headers().get_all("causal-metadata");
        let headers: Vec<&[u8]> = headers.iter().map(HeaderValue::as_bytes).collect();
        assert_eq!(headers, [br#"{"b":1}"#, br#"{"c":1}"#]);
        let body = request.into_body().collect().await.unwrap().to_bytes();
        let expected = br#"{"value":7,"if-unchanged":null,"causal-metadata":{"a":1}}"#;
        assert_eq!(body, expected[..]);
    }

    #[tokio::test]
    async fn an_empty_context_is_sent_as_null() {
        let operation = Operation::list(&[("prefix", "a&b="), ("limit", "7")]);
        let request = operation.request(&"a:1".parse().unwrap(), &[]).unwrap();
        assert_eq!(request.uri(), "/kvs?prefix=a%26b%3D&limit=7");
        let body = request.into_body().collect().await.unwrap().to_bytes();
        assert_eq!(body, br#"{"causal-metadata":null}"#[..]);
    }
}
