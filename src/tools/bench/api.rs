//! Builds the benchmark's HTTP requests for each supported server ([`Api`]), and interprets the
//! responses.
//!
//! | | read | write | delete |
//! |---|---|---|---|
//! | causet | `GET /kvs/KEY` | `PUT /kvs/KEY` or `PATCH /kvs/KEY` | `DELETE /kvs/KEY` |
//! | webdis | `GET /GET/KEY` | `PUT /SET/KEY` | `GET /DEL/KEY` |
//! | etcd | `POST /v3/kv/range` | `POST /v3/kv/put` | `POST /v3/kv/deleterange` |
//!
//! Reads of etcd use its `serializable` mode, in which the server contacts no other replica. Reads
//! of causet and webdis contact no other replica either.

use std::fmt::NumBuffer;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};

use super::changes::Changes;
use super::keys::{Operation, digits};
use super::settings::{Api, WriteKind};

const ENCODED_IN_KEYS: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-');

/// The headers and the causal metadata that a session adds to each request.
#[derive(Debug, Clone, Copy)]
pub(super) struct Sender<'a> {
    /// Header lines, each with its line break.
    pub(super) headers: &'a str,
    /// The causal metadata as JSON text, or `None` to send none.
    pub(super) metadata: Option<&'a str>,
}

/// The result of one step in the search for existing keys that start with the benchmark's key
/// prefix.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Search {
    Found,
    Empty,
    /// The search must continue with this cursor.
    Continue(String),
}

/// Builds the bytes of HTTP requests. The key prefix and the value are encoded once, in advance.
#[derive(Debug)]
pub(super) struct Requests {
    api: Api,
    prefix: String,
    prefix_in_path: String,
    /// The prefix as a JSON string without its closing quote.
    prefix_in_json: String,
    /// The value that writes store. It is encoded in Base64 if the API is etcd's.
    value: String,
    /// Builds the bodies of writes if the API is causet's.
    pub(super) changes: Changes,
}

impl Requests {
    /// Returns a request builder whose writes store `value`. The value must need no escapes in a
    /// JSON string.
    pub(super) fn new(api: Api, prefix: &str, value: String) -> Self {
        Self {
            api,
            prefix: prefix.to_owned(),
            prefix_in_path: utf8_percent_encode(prefix, ENCODED_IN_KEYS).to_string(),
            prefix_in_json: {
                let mut text = json!(prefix).to_string();
                text.pop();
                text
            },
            changes: Changes::new(WriteKind::Put, 1, &value),
            value: match api {
                Api::Etcd => BASE64.encode(value),
                Api::Causet | Api::Webdis => value,
            },
        }
    }

    /// Sets the kind of write that is sent to causet, and the number of fields or members per key.
    pub(super) fn writing(self, kind: WriteKind, members: usize) -> Self {
        let changes = Changes::new(kind, members, &self.value);
        Self { changes, ..self }
    }

    /// Returns the start of the request line for one key: the method, and the path up to the key.
    fn start(&self, operation: Operation) -> &'static str {
        use Operation::{Delete, Read};
        match (self.api, operation) {
            (Api::Causet, Read) => "GET /kvs/",
            (Api::Causet, Delete) => "DELETE /kvs/",
            (Api::Causet, _) if self.changes.is_patch(operation) => "PATCH /kvs/",
            (Api::Causet, _) => "PUT /kvs/",
            (Api::Webdis, Read) => "GET /GET/",
            (Api::Webdis, Delete) => "GET /DEL/",
            (Api::Webdis, _) => "PUT /SET/",
            (Api::Etcd, Read) => "POST /v3/kv/range",
            (Api::Etcd, Delete) => "POST /v3/kv/deleterange",
            (Api::Etcd, _) => "POST /v3/kv/put",
        }
    }

    /// Replaces `out` with the request for the key with this number.
    pub(super) fn for_key(
        &self,
        out: &mut Vec<u8>,
        operation: Operation,
        key: usize,
        sender: Sender<'_>,
    ) {
        use Operation::{Delete, Fill, Read, Write};
        let digits = digits(key);
        let value = self.value.as_str();
        out.clear();
        out.extend_from_slice(self.start(operation).as_bytes());
        let mut name = String::new();
        if self.api == Api::Etcd {
            name = BASE64.encode([self.prefix.as_bytes(), &digits].concat());
        } else {
            out.extend_from_slice(self.prefix_in_path.as_bytes());
            out.extend_from_slice(&digits);
        }
        let change;
        let body: &[&str] = match (self.api, operation, sender.metadata) {
            (Api::Causet, Write | Fill { .. }, metadata) => {
                change = self.changes.of(operation);
                let name = metadata.map_or("", |_| r#","causal-metadata":"#);
                &["{", &change, name, metadata.unwrap_or_default(), "}"]
            }
            (Api::Causet, _, Some(metadata)) => &[r#"{"causal-metadata":"#, metadata, "}"],
            (Api::Webdis, Write | Fill { .. }, _) => &[value],
            (Api::Causet | Api::Webdis, ..) => &[],
            (Api::Etcd, Read, _) => &[r#"{"key":""#, &name, r#"","serializable":true}"#],
            (Api::Etcd, Write | Fill { .. }, _) => {
                &[r#"{"key":""#, &name, r#"","value":""#, value, r#""}"#]
            }
            (Api::Etcd, Delete, _) => &[r#"{"key":""#, &name, r#""}"#],
        };
        self.finish(out, sender.headers, body);
    }

    /// Replaces `out` with a batch request that reads or writes all `keys`. Only causet has batch
    /// requests.
    pub(super) fn for_batch(
        &self,
        out: &mut Vec<u8>,
        operation: Operation,
        keys: impl Iterator<Item = usize>,
        sender: Sender<'_>,
    ) {
        let (start, head, before) = match operation {
            Operation::Read => ("POST /batch/get", r#"{"keys":["#, ""),
            _ => (
                "POST /batch/write",
                r#"{"ordered":false,"writes":["#,
                r#"{"key":"#,
            ),
        };
        let mut items = String::new();
        for key in keys {
            items.extend([before, &self.prefix_in_json]);
            items.extend(digits(key).map(char::from));
            items.push_str("\",");
            if operation.is_write() {
                items.extend([&*self.changes.of(operation), "},"]);
            }
        }
        items.pop();
        out.clear();
        out.extend_from_slice(start.as_bytes());
        let metadata = sender.metadata.unwrap_or("null");
        self.finish(
            out,
            sender.headers,
            &[head, &items, r#"],"causal-metadata":"#, metadata, "}"],
        );
    }

    /// Replaces `out` with a request that looks for keys with the benchmark's key prefix. `cursor`
    /// is `None` for the first request.
    pub(super) fn for_search(&self, out: &mut Vec<u8>, cursor: Option<&str>, headers: &str) {
        let encode = |text| utf8_percent_encode(text, ENCODED_IN_KEYS);
        let (start, body) = match self.api {
            Api::Causet => {
                let after = cursor.map(|key| format!("&after={}", encode(key)));
                let prefix = &self.prefix_in_path;
                let after = after.unwrap_or_default();
                (format!("GET /kvs?prefix={prefix}&limit=1{after}"), None)
            }
            Api::Webdis => {
                // A backslash makes any character of a pattern literal.
                let pattern: String = self.prefix.chars().flat_map(|it| ['\\', it]).collect();
                // SCAN would be gentler, but some releases of webdis print the keys in a SCAN reply
                // as `null`.
                (format!("GET /KEYS/{}*", encode(&pattern)), None)
            }
            Api::Etcd => {
                let mut end = self.prefix.clone().into_bytes();
                if let Some(last) = end.last_mut() {
                    *last += 1; // UTF-8 has no byte 255.
                }
                let key = BASE64.encode(&self.prefix);
                let end = BASE64.encode(end);
                let body = json!({"key": key, "range_end": end, "limit": 1, "keys_only": true});
                ("POST /v3/kv/range".to_owned(), Some(body.to_string()))
            }
        };
        *out = start.into_bytes();
        self.finish(out, headers, body.as_deref().as_slice());
    }

    /// Appends the rest of a request after its path: the HTTP version, the headers and the body.
    fn finish(&self, out: &mut Vec<u8>, headers: &str, body: &[&str]) {
        let mut append = |text: &str| out.extend_from_slice(text.as_bytes());
        append(" HTTP/1.1\r\n");
        append(headers);
        if !body.is_empty() {
            if self.api != Api::Webdis {
                append("Content-Type: application/json\r\n");
            }
            append("Content-Length: ");
            append(
                body.iter()
                    .map(|it| it.len())
                    .sum::<usize>()
                    .format_into(&mut NumBuffer::new()),
            );
            append("\r\n");
        }
        append("\r\n");
        body.iter().copied().for_each(append);
    }
}

impl Api {
    /// True if the server has served the request. A key that is absent is no failure.
    pub(super) fn is_success(self, status: u16, body: &[u8]) -> bool {
        let contains = |bytes: &[u8], part: &[u8]| bytes.windows(part.len()).any(|it| it == part);
        match (self, status) {
            (Self::Causet, 404) => contains(body, b"Key does not exist"),
            (Self::Causet, 200) => !body.starts_with(br#"{"complete":false"#),
            // webdis reports a Redis error with status 200 and a body such as
            // `{"SET":[false,"TEXT"]}`.
            (Self::Webdis, 200) => !contains(body.get(..16).unwrap_or(body), b"\":[false,"),
            _ => matches!(status, 200 | 201),
        }
    }

    /// Interprets the body of a successful search, or returns `None` if the body has an unexpected
    /// form.
    pub(super) fn parse_search(self, body: &[u8]) -> Option<Search> {
        let body: Value = serde_json::from_slice(body).ok()?;
        let (is_empty, cursor) = match self {
            Self::Causet => (body["keys"].as_array()?.is_empty(), body["after"].as_str()),
            Self::Webdis => (body["KEYS"].as_array()?.is_empty(), None),
            Self::Etcd => {
                body.get("header")?;
                (body["kvs"][0].is_null(), None)
            }
        };
        Some(match cursor {
            _ if !is_empty => Search::Found,
            Some(cursor) => Search::Continue(cursor.to_owned()),
            None => Search::Empty,
        })
    }
}

/// Returns the JSON text of the causal metadata in a response of causet, without allocating.
pub(super) fn metadata_of(body: &[u8]) -> Option<&str> {
    #[derive(Deserialize)]
    struct Body<'a> {
        #[serde(borrow, rename = "causal-metadata")]
        metadata: &'a RawValue,
    }
    let body: Body<'_> = serde_json::from_slice(body).ok()?;
    Some(body.metadata.get())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_has_the_encoded_key_and_the_length_of_its_body() {
        let requests = Requests::new(Api::Causet, "é/", "v".into());
        let mut out = vec![0];
        let headers = "Host: a:1\r\n";
        let metadata = Some("[1]");
        requests.for_key(&mut out, Operation::Write, 7, Sender { headers, metadata });
        assert_eq!(
            String::from_utf8(out).unwrap(),
            "PUT /kvs/%C3%A9%2F0000000000000007 HTTP/1.1\r\nHost: a:1\r\n\
             Content-Type: application/json\r\nContent-Length: 35\r\n\r\n\
             {\"value\":\"v\",\"causal-metadata\":[1]}"
        );
    }

    #[test]
    fn webdis_gets_the_value_as_the_body_and_etcd_gets_it_in_base64() {
        for (api, end) in [
            (Api::Webdis, "3\r\n\r\nabc"),
            (Api::Etcd, r#""value":"YWJj"}"#),
        ] {
            let requests = Requests::new(api, "k", "abc".into());
            let mut out = Vec::new();
            let headers = "";
            let metadata = None;
            requests.for_key(&mut out, Operation::Write, 0, Sender { headers, metadata });
            assert!(out.ends_with(end.as_bytes()), "{api:?}");
        }
    }

    #[test]
    fn an_absent_key_is_a_success_and_an_error_of_redis_is_not() {
        for (api, status, body, expected) in [
            (Api::Causet, 404, r#"{"error":"Key does not exist"}"#, true),
            (Api::Causet, 404, r#"{"error":"No such route"}"#, false),
            (Api::Webdis, 200, r#"{"GET":null}"#, true),
            (Api::Webdis, 200, r#"{"SET":[true,"OK"]}"#, true),
            (Api::Webdis, 200, r#"{"SET":[false,"READONLY"]}"#, false),
            (Api::Etcd, 429, "{}", false),
        ] {
            assert_eq!(api.is_success(status, body.as_bytes()), expected, "{body}");
        }
    }

    #[test]
    fn only_a_well_formed_last_page_proves_a_prefix_empty() {
        let next = |cursor: &str| Some(Search::Continue(cursor.to_owned()));
        for (api, body, expected) in [
            (
                Api::Causet,
                r#"{"keys":[],"after":null}"#,
                Some(Search::Empty),
            ),
            (Api::Causet, r#"{"keys":[],"after":"a"}"#, next("a")),
            (
                Api::Causet,
                r#"{"keys":["a"],"after":"a"}"#,
                Some(Search::Found),
            ),
            (Api::Webdis, r#"{"KEYS":[]}"#, Some(Search::Empty)),
            (Api::Webdis, r#"{"KEYS":["a"]}"#, Some(Search::Found)),
            (Api::Etcd, r#"{"header":{}}"#, Some(Search::Empty)),
            (
                Api::Etcd,
                r#"{"header":{},"kvs":[{}]}"#,
                Some(Search::Found),
            ),
        ] {
            assert_eq!(api.parse_search(body.as_bytes()), expected, "{body}");
            assert_eq!(api.parse_search(b"{}"), None);
        }
    }

    #[test]
    fn metadata_inside_a_value_is_not_mistaken_for_the_sessions() {
        let body = br#"{"value":{"causal-metadata":1},"causal-metadata":{"a": 2},"shard-id":"s0"}"#;
        assert_eq!(metadata_of(body), Some(r#"{"a": 2}"#));
        assert_eq!(metadata_of(b"<html>"), None);
    }
}
