//! Checks that the node answers any client request as the API contract allows, and that a written
//! value reads back unchanged.
//!
//! Each input line is one request, with tab-separated fields: method, path, `Causal-Metadata`
//! header, `Prefer` header, and body. An empty header is omitted. `$V` is replaced by the metadata
//! of the latest response.

#![no_main]

use std::collections::BTreeMap;
use std::rc::Rc;

use actix_web::http::header::HeaderValue;
use actix_web::http::{Method, StatusCode, Uri};
use actix_web::test::{TestRequest, call_service, init_service, read_body};
use actix_web::{App, dev::Service, dev::ServiceResponse};
use bytes::Bytes;
use causet::core::id::timestamp::Timestamp;
use causet::core::metadata::Metadata;
use causet::http::{self, SharedState};
use causet_fuzz::harness::{ScriptedPeers, end, run, settings, start};
use libfuzzer_sys::fuzz_target;
use serde_json::value::RawValue;

/// The size limit for the body of a peer call, far above the length of any input.
const PEER_BODY_MAX: usize = 1 << 20;

/// Describes every error of the public routes.
const OPENAPI: &str = include_str!("../../../src/http/openapi.json");
const ERRORS_OF_PEER_ROUTES: &[&str] = &["Peer message is not understood"];

type Members = BTreeMap<String, Box<RawValue>>;

#[derive(Debug, Clone)]
struct Request {
    method: Method,
    path: String,
    metadata: Option<HeaderValue>,
    prefer: Option<HeaderValue>,
    body: Vec<u8>,
}

impl Request {
    /// Parses an input line. Returns `None` if an HTTP server would reject the method, path or
    /// headers.
    fn parse(line: &[u8], newest: &str) -> Option<Self> {
        let mut fields = line.splitn(5, |byte| *byte == b'\t');
        let mut field = || fields.next().unwrap_or_default();
        let header = |text: Vec<u8>| {
            let given = !text.is_empty();
            given.then(|| HeaderValue::from_bytes(&text).ok()).flatten()
        };
        let method = Method::from_bytes(field()).ok()?;
        let path = std::str::from_utf8(field()).ok()?;
        let uri = Uri::try_from(path).ok()?;
        Some(Self {
            method,
            path: uri.path().starts_with('/').then(|| path.to_owned())?,
            metadata: header(substitute(field(), newest)),
            prefer: header(field().to_vec()),
            body: substitute(field(), newest),
        })
    }

    fn to_test(&self) -> TestRequest {
        let mut request = TestRequest::with_uri(&self.path).method(self.method.clone());
        if let Some(metadata) = &self.metadata {
            request = request.insert_header(("causal-metadata", metadata.clone()));
        }
        if let Some(prefer) = &self.prefer {
            request = request.insert_header(("prefer", prefer.clone()));
        }
        request.set_payload(self.body.clone())
    }

    /// Parses the body without using the node's parser. Returns `None` if the body is not a JSON
    /// object.
    fn members(&self) -> Option<Members> {
        serde_json::from_slice(&self.body).ok()
    }

    fn is_for_a_key(&self) -> bool {
        self.path.starts_with("/kvs/")
    }
}

/// Returns `text` with every `$V` replaced by `newest`.
fn substitute(text: &[u8], newest: &str) -> Vec<u8> {
    let mut result = Vec::new();
    let mut rest = text;
    while let Some((byte, after)) = rest.split_first() {
        if let Some(after) = rest.strip_prefix(b"$V") {
            result.extend(newest.as_bytes());
            rest = after;
        } else {
            result.push(*byte);
            rest = after;
        }
    }
    result
}

/// True if a successful response of this route is a JSON object.
fn responds_in_json(route: &str) -> bool {
    !matches!(route, "/" | "/metrics" | "/watch")
        && !route.starts_with("/console/")
        && !route.starts_with("/internal/v1/")
}

/// Checks a response's status and error text, and returns the JSON fields of its body.
fn check_response(status: StatusCode, body: &Bytes) -> Members {
    let Ok(members) = serde_json::from_slice::<Members>(body) else {
        panic!("{status}: no JSON object: {body:?}");
    };
    match status.as_u16() {
        200 | 201 => assert!(!members.contains_key("error")),
        400 | 404 | 405 | 409 | 413 | 501 | 503 | 507 => {
            let error: String = serde_json::from_str(members["error"].get()).expect("a text");
            let is_described = OPENAPI.contains(members["error"].get());
            let is_for_peers = ERRORS_OF_PEER_ROUTES.contains(&error.as_str());
            assert!(is_described || is_for_peers, "{error}");
        }
        _ => panic!("{status}: {body:?}"),
    }
    members
}

/// Returns the metadata that the request carried. Returns `None` if the test cannot be sure that it
/// parses the request as the node does.
fn sent_metadata(request: &Request) -> Option<Metadata> {
    let members = request.members()?;
    let in_body = members.get("causal-metadata");
    let mut metadata = Metadata::from_json(in_body.map_or("", |raw| raw.get())).ok()?;
    if let Some(header) = &request.metadata {
        metadata.merge(&Metadata::from_json(header.to_str().ok()?).ok()?);
    }
    Some(metadata)
}

/// Checks that the response's metadata covers every dependency that the request carried. A
/// dependency is covered if its timestamp is at most its writer's clock entry, or at most the base
/// timestamp, which applies to all writers. A write that the response reports as lost is left out.
fn check_metadata(request: &Request, returned: &str, lost: Option<&RawValue>) {
    let lost: BTreeMap<String, [Timestamp; 2]> = lost.map_or_else(BTreeMap::new, |raw| {
        serde_json::from_str(raw.get()).expect("a range for each writer")
    });
    let returned = Metadata::from_json(returned).expect("returned metadata parses");
    if let Some(sent) = sent_metadata(request) {
        let deps = &returned.deps;
        assert!(returned.timestamp >= sent.timestamp && deps.base >= sent.deps.base);
        for (writer, timestamp) in sent.deps.clock.iter() {
            let range = lost.get(&writer.label().to_string());
            let is_lost = range.is_some_and(|[_, last]| timestamp <= *last);
            assert!(is_lost || deps.clock.get(&writer).max(deps.base) >= timestamp);
        }
    }
}

/// A client of the node's HTTP service, with the latest metadata that it has received.
struct Client<S> {
    service: S,
    newest: String,
}

impl<S, B> Client<S>
where
    S: Service<actix_http::Request, Response = ServiceResponse<B>, Error = actix_web::Error>,
    B: actix_web::body::MessageBody,
{
    async fn send(&mut self, request: &Request) -> (StatusCode, Members) {
        let response = call_service(&self.service, request.to_test().to_request()).await;
        let status = response.status();
        if status.is_success() && !responds_in_json(response.request().match_info().as_str()) {
            // The body stays unread, because that of a watch never ends.
            return (status, Members::new());
        }
        let members = check_response(status, &read_body(response).await);
        if let Some(metadata) = members.get("causal-metadata") {
            let lost = members.get("lost").map(AsRef::as_ref);
            check_metadata(request, metadata.get(), lost);
            metadata.get().clone_into(&mut self.newest);
        }
        (status, members)
    }

    /// Sends a request. After a successful write, checks the result by reading the key.
    async fn send_and_read_back(&mut self, request: &Request) {
        let (status, response) = self.send(request).await;
        if !request.is_for_a_key() || !status.is_success() {
            return;
        }
        match request.method {
            Method::PUT => self.expect(request, StatusCode::OK).await,
            Method::DELETE => self.expect(request, StatusCode::NOT_FOUND).await,
            Method::PATCH => assert!(response.contains_key("result")),
            _ => assert!(response.contains_key("value")),
        }
    }

    async fn expect(&mut self, written: &Request, status: StatusCode) {
        let read = Request {
            method: Method::GET,
            metadata: None,
            prefer: None,
            body: format!(r#"{{"causal-metadata":{}}}"#, self.newest).into_bytes(),
            path: written.path.clone(),
        };
        if read.body.len() > 2_048 {
            return;
        }
        let (got, response) = self.send(&read).await;
        assert_eq!(got, status, "after {written:?}");
        let Some(sent) = written.members().filter(|_| got == StatusCode::OK) else {
            return;
        };
        assert_eq!(sent["value"].get(), response["value"].get());
    }
}

async fn scenario(input: Vec<u8>) {
    let settings = settings(&[]);
    let node = start(&settings, Rc::new(ScriptedPeers::default()));
    let shared = SharedState::new(settings.limits, PEER_BODY_MAX);
    let app = App::new().configure(|config| http::configure(config, node.router(), shared));
    let mut client = Client {
        service: init_service(app).await,
        newest: "null".to_owned(),
    };
    // The node starts serving once its bootstrap has timed out.
    tokio::time::sleep(std::time::Duration::from_secs(1)).await;
    for line in input.split(|byte| *byte == b'\n').take(8) {
        if let Some(request) = Request::parse(line, &client.newest) {
            client.send_and_read_back(&request).await;
        }
    }
    assert!(node.handle().digest().await.is_ok(), "the actors still run");
    drop(client);
    end(node).await;
}

fuzz_target!(|input: &[u8]| {
    run(scenario(input.to_vec()));
});
