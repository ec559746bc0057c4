//! Sends individual requests to `/kvs/KEY` (contract §2) and `/batch/`, for the commands `import`,
//! `verify` and `demo`.
//!
//! The caller chooses the replica and the causal metadata. The caller gets every response, except
//! that status 401 or 403 becomes an error. The client never retries.

use std::time::Duration;

use hyper::Method;
use hyper::http::request::Builder;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use serde_json::value::RawValue;

use super::AdminClient;
use super::endpoint::Endpoint;
use super::error::RequestError;
use super::response::Response;

/// The characters of a key that are percent-encoded in a path.
const ENCODED_IN_KEYS: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-');

/// A request for one key. Fields that are `None` are left out of the request.
#[derive(Debug, Clone)]
pub(crate) struct KeyRequest<'a> {
    pub(crate) method: Method,
    pub(crate) key: &'a str,
    /// The value of a PUT, as JSON text.
    pub(crate) value: Option<&'a str>,
    /// The change that a PATCH makes, as the text of a JSON object without the enclosing braces.
    pub(crate) patch: Option<&'a str>,
    /// The time to live of a PUT, in seconds.
    pub(crate) ttl_s: Option<f64>,
    /// The condition of a write, as JSON text.
    pub(crate) if_unchanged: Option<&'a str>,
    /// The `causal-metadata` field of the body, as JSON text.
    pub(crate) metadata: Option<&'a str>,
    /// The `Causal-Metadata` header, as JSON text. The replica merges it with `metadata`.
    pub(crate) header_metadata: Option<&'a str>,
    /// The number of seconds for which the replica may wait for the request's dependencies.
    pub(crate) wait_s: Option<u64>,
}

impl<'a> KeyRequest<'a> {
    /// Returns a request without dependencies: its `causal-metadata` is `null`.
    pub(crate) fn new(method: Method, key: &'a str) -> Self {
        Self {
            method,
            key,
            value: None,
            patch: None,
            ttl_s: None,
            if_unchanged: None,
            metadata: Some("null"),
            header_metadata: None,
            wait_s: None,
        }
    }

    /// Returns the JSON body of the request.
    pub(crate) fn body(&self) -> String {
        let members = [
            self.value.map(|json| format!(r#""value":{json}"#)),
            self.patch.map(str::to_owned),
            self.ttl_s.map(|seconds| format!(r#""ttl":{seconds}"#)),
            self.if_unchanged
                .map(|json| format!(r#""if-unchanged":{json}"#)),
            self.metadata
                .map(|json| format!(r#""causal-metadata":{json}"#)),
        ];
        let members: Vec<String> = members.into_iter().flatten().collect();
        format!("{{{}}}", members.join(","))
    }
}

/// The response to a [`KeyRequest`]. Its status may be a success or an error.
#[derive(Debug)]
pub(crate) struct KeyResponse {
    pub(crate) http: Response,
    /// The `causal-metadata` field, as the JSON text that was received. `None` if the body has no
    /// such field or is not a JSON object.
    pub(crate) metadata: Option<String>,
    /// The `value` field: the contents of a JSON string, or the JSON text of any other value.
    /// `"null"` if the body has no value.
    pub(crate) value: String,
    /// True if the node forwarded a write to a replica that holds the key, and does not know
    /// whether that replica applied it.
    pub(crate) is_outcome_unknown: bool,
}

impl From<Response> for KeyResponse {
    fn from(http: Response) -> Self {
        #[derive(Deserialize, Default)]
        struct Body {
            #[serde(rename = "causal-metadata")]
            metadata: Option<Box<RawValue>>,
            value: Option<Box<RawValue>>,
            detail: Option<Box<RawValue>>,
        }
        let body: Body = serde_json::from_str(&http.body).unwrap_or_default();
        let value = body.value.as_deref().map_or("null", RawValue::get);
        Self {
            metadata: body.metadata.map(|metadata| metadata.get().to_owned()),
            value: serde_json::from_str(value).unwrap_or_else(|_| value.to_owned()),
            is_outcome_unknown: http.status == 503 && body.detail.is_some(),
            http,
        }
    }
}

impl AdminClient {
    /// Sends one request for a key. The time limit is the client's timeout plus the request's
    /// `wait_s`.
    pub(crate) async fn send_key_request(
        &self,
        node: &Endpoint,
        request: &KeyRequest<'_>,
    ) -> Result<KeyResponse, RequestError> {
        let path = format!("/kvs/{}", utf8_percent_encode(request.key, ENCODED_IN_KEYS));
        let mut http = self.request(request.method.clone(), node, &path);
        if let Some(metadata) = request.header_metadata {
            http = http.header("causal-metadata", metadata);
        }
        let response = self.send_waiting(node, http, request.body(), request.wait_s);
        Ok(response.await?.into())
    }

    /// Posts `body` to `path`, which is `/batch/get` or `/batch/write`. The time limit is the
    /// client's timeout plus `wait_s`.
    pub(crate) async fn send_batch(
        &self,
        node: &Endpoint,
        path: &str,
        body: String,
        wait_s: Option<u64>,
    ) -> Result<Response, RequestError> {
        let http = self.request(Method::POST, node, path);
        self.send_waiting(node, http, body, wait_s).await
    }

    /// Requests one page of the key list from `GET /kvs`. The time limit is the client's timeout
    /// plus `wait_s`.
    pub(crate) async fn send_list(
        &self,
        node: &Endpoint,
        query: &str,
        metadata: &str,
        wait_s: u64,
    ) -> Result<Response, RequestError> {
        let http = self.request(Method::GET, node, &format!("/kvs?{query}"));
        let body = format!(r#"{{"causal-metadata":{metadata}}}"#);
        self.send_waiting(node, http, body, Some(wait_s)).await
    }

    async fn send_waiting(
        &self,
        node: &Endpoint,
        mut http: Builder,
        body: String,
        wait_s: Option<u64>,
    ) -> Result<Response, RequestError> {
        let mut client = self.clone();
        if let Some(seconds) = wait_s {
            http = http.header("prefer", format!("wait={seconds}"));
            let wait = Duration::from_secs(seconds);
            client.timeout = self.timeout.map(|timeout| timeout + wait);
        }
        client.send(node, http, Some(body)).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(status: u16, body: &str) -> KeyResponse {
        let body = body.to_owned();
        Response { status, body }.into()
    }

    #[test]
    fn the_value_and_the_metadata_are_parsed_from_a_response() {
        let body = r#"{"result":"found","value":"a","causal-metadata":{"s": [1]}}"#;
        let response = parse(200, body);
        assert_eq!(response.value, "a");
        assert_eq!(response.metadata.as_deref(), Some(r#"{"s": [1]}"#));
        assert_eq!(parse(200, r#"{"value":[1, 2]}"#).value, "[1, 2]");
        assert_eq!(parse(502, "<html>").metadata, None);
    }
}
