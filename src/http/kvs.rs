//! `/kvs/<key>`: contract §2, in its order of checks.

use std::net::IpAddr;
use std::time::Duration;

use actix_web::body::BoxBody;
use actix_web::http::header::{HeaderName, HeaderValue};
use actix_web::http::{Method, StatusCode};
use actix_web::{HttpRequest, HttpResponse};
use bytes::Bytes;
use percent_encoding::percent_decode_str;
use serde_json::value::RawValue;

use super::answer::{Problem, json};
use super::body::ClientBody;
use super::forward::Forwarder;
use super::gateway::Gateway;
use super::pieces::{PIECE, Pieces};
use crate::core::causality::losses;
use crate::core::causality::metadata::{Metadata, read_token};
use crate::core::causality::write::{Value, Version};
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::replication::replica::Admission;
use crate::core::wire::{KvsMethod, KvsRequest};
use crate::messages::causality::{ClientOutcome, ClientResponse, ClientWrite, Operation};

/// Metadata longer than this goes into the body alone: many clients and proxies refuse more in a header.
const HEADER_MAX_BYTES: usize = 8 << 10;

/// A value may be there for a hundred years, or for ever.
const TTL_MAX_S: f64 = 100.0 * 365.25 * 86_400.0;

/// So long several replicas are waited for if a client does not say otherwise.
const REPLICAS_WAIT_MS: u64 = 1_000;

pub(super) const HEADER: HeaderName = HeaderName::from_static("causal-metadata");

/// Answers one request, here or by whom it concerns.
pub(super) async fn answer(
    request: &HttpRequest,
    raw_key: &str,
    body: Bytes,
    forwarder: &Forwarder,
) -> Result<HttpResponse, Problem> {
    let (limits, wait_ms) = (forwarder.gateway().limits(), preferred_wait(request));
    let replicas = preferred(request, "replicas").and_then(|replicas| replicas.try_into().ok());
    let asked = |key| KvsRequest {
        method: method(request.method()),
        key,
        body,
        metadata: metadata_headers(request),
        wait_ms,
        replicas: replicas.unwrap_or(limits.replicas),
        replicas_wait_ms: wait_ms.unwrap_or(REPLICAS_WAIT_MS).min(limits.wait_max_ms),
    };
    let sender = request.peer_addr().map(|address| address.ip());
    match key(raw_key) {
        Ok(key) => forwarder.route_kvs(asked(key), sender).await,
        // No shard has it, so what else is wrong with the request is found here.
        Err(problem) => {
            let asked = asked(Key::placeholder());
            perform(&asked, Some(problem), sender, forwarder.gateway()).await
        }
    }
}

pub(super) fn metadata_headers(request: &HttpRequest) -> Vec<Bytes> {
    let headers = request.headers().get_all(HEADER);
    let headers = headers.map(|value| Bytes::copy_from_slice(value.as_bytes()));
    headers.collect()
}

fn method(method: &Method) -> KvsMethod {
    match *method {
        Method::PUT => KvsMethod::Put,
        Method::DELETE => KvsMethod::Delete,
        _ => KvsMethod::Get,
    }
}

fn key(raw: &str) -> Result<Key, Problem> {
    let decoded = percent_decode_str(raw).decode_utf8();
    let decoded = decoded.map_err(|_| Problem::KeyNotUtf8)?;
    Key::new(&decoded).ok_or(Problem::KeyTooLong)
}

/// Answers a request whose key this replica keeps, or none does: `bad_key` is what is wrong with it. `sender` is its client, or the node that
/// has passed it on.
pub(super) async fn perform(
    request: &KvsRequest,
    bad_key: Option<Problem>,
    sender: Option<IpAddr>,
    gateway: &Gateway,
) -> Result<HttpResponse, Problem> {
    let no_object = |detail| match request.method {
        KvsMethod::Put => Problem::NoValue { detail },
        KvsMethod::Get | KvsMethod::Delete => Problem::NotAnObject { detail },
    };
    let body = ClientBody::parse(&request.body).map_err(no_object)?;
    if let (Some(name), []) = (&body.misspelt, &*request.metadata) {
        gateway.complaints().about_member(name, sender);
    }
    let mut metadata = metadata_of(&body, &request.metadata)?;
    let reading = reading_of(request, &body);
    if let Ok(Some(read)) = &reading {
        metadata.merge(read);
    }
    // What is wrong with the rest is reported after the check of the dependencies.
    let operation = operation(request, &body, reading);
    let (operation, problem) = match (operation, bad_key) {
        (Err(problem), _) | (Ok(_), Some(problem)) => (Operation::CheckDependencies, Some(problem)),
        (Ok(operation), None) => (operation, None),
    };
    let asked = gateway.client(operation, metadata.clone(), request.wait_ms);
    let answer = asked.await?;
    match problem {
        Some(problem) if matches!(answer.outcome, ClientOutcome::DependenciesMet) => Err(problem),
        _ => {
            // By the map that it was performed under, which may not be the present one any more.
            let shard = answer.shard;
            let shard = shard.map(|shard| format!(r#","shard-id":"{shard}""#));
            let copies = copies(request, &answer.outcome, gateway).await;
            let copies = copies.map(|copies| format!(r#","replicas":{copies}"#));
            let kept: String = [shard, copies].into_iter().flatten().collect();
            let in_header = !request.metadata.is_empty();
            respond(&request.key, answer, metadata, in_header, &kept)
        }
    }
}

/// How many replicas have what was written, if more than this one are to have it.
async fn copies(request: &KvsRequest, outcome: &ClientOutcome, gateway: &Gateway) -> Option<usize> {
    let (ClientOutcome::Created(written)
    | ClientOutcome::Replaced(written)
    | ClientOutcome::Deleted(written)) = outcome
    else {
        return None;
    };
    let write = (request.key.clone(), written.id);
    let wait_ms = request.replicas_wait_ms;
    match request.replicas {
        0 | 1 => None,
        wanted => Some(gateway.copies(write, wanted, wait_ms).await),
    }
}

pub(super) fn metadata_of(body: &ClientBody<'_>, headers: &[Bytes]) -> Result<Metadata, Problem> {
    let malformed = |detail: String| Problem::MalformedMetadata { detail };
    let parse = |text| Metadata::from_json(text).map_err(|error| malformed(error.to_string()));
    let mut metadata = body
        .metadata
        .map_or_else(|| Ok(Metadata::default()), |m| parse(m.get()))?;
    for header in headers {
        let text = std::str::from_utf8(header).map_err(|error| malformed(error.to_string()))?;
        for element in elements(text) {
            metadata.merge(&parse(element)?);
        }
    }
    Ok(metadata)
}

/// The lines that a proxy may have joined by commas (RFC 9110, section 5.3): those outside of all brackets.
fn elements(line: &str) -> impl Iterator<Item = &str> {
    let mut depth = 0_i32;
    line.split(move |c| {
        match c {
            '{' | '[' => depth += 1,
            '}' | ']' => depth -= 1,
            _ => {}
        }
        c == ',' && depth == 0
    })
}

/// By which answer a client knows the key that it wants to change, if it is to be done only then.
fn reading_of(request: &KvsRequest, body: &ClientBody<'_>) -> Result<Option<Metadata>, Problem> {
    let given = body.unchanged;
    let given = given.filter(|_| request.method != KvsMethod::Get);
    let read = given.map(|read| Metadata::from_json(read.get()));
    read.transpose().map_err(|error| Problem::BadReading {
        detail: error.to_string(),
    })
}

fn operation(
    request: &KvsRequest,
    body: &ClientBody<'_>,
    read: Result<Option<Metadata>, Problem>,
) -> Result<Operation, Problem> {
    let key = request.key.clone();
    let unchanged = |read: Metadata| match read {
        nothing if nothing == Metadata::default() => read_token(&request.key, None),
        read => read.read_token,
    };
    let raw = match (request.method, body.value) {
        (KvsMethod::Get, _) => return Ok(Operation::Get { key }),
        (KvsMethod::Delete, _) => {
            return Ok(Operation::Write(ClientWrite {
                if_unchanged: read?.map(unchanged),
                ..ClientWrite::delete(key)
            }));
        }
        (KvsMethod::Put, Some(raw)) => raw,
        (KvsMethod::Put, None) => {
            let detail = "the body has no member \"value\"".to_owned();
            return Err(Problem::NoValue { detail });
        }
    };
    let value = Value::new(raw.get()).ok_or_else(|| Problem::NoValue {
        detail: format!("the value is nested deeper than {}", Value::MAX_DEPTH),
    })?;
    Ok(Operation::Write(ClientWrite {
        ttl_ms: ttl_ms(body)?,
        if_unchanged: read?.map(unchanged),
        ..ClientWrite::put(key, value)
    }))
}

/// How long a value is to be there, if not for ever.
fn ttl_ms(body: &ClientBody<'_>) -> Result<Option<u64>, Problem> {
    let Some(given) = body.ttl.map(RawValue::get).filter(|ttl| *ttl != "null") else {
        return Ok(None);
    };
    let seconds = given.parse().ok();
    let seconds = seconds.filter(|seconds| *seconds > 0.0 && *seconds <= TTL_MAX_S);
    let seconds: f64 = seconds.ok_or_else(|| Problem::BadTtl {
        detail: format!("it is a number of seconds above 0 and up to {TTL_MAX_S}, not {given}"),
    })?;
    let ms = Duration::from_secs_f64(seconds).as_millis();
    Ok(u64::try_from(ms.max(1)).ok())
}

/// The `wait` preference of RFC 7240 in milliseconds.
pub(super) fn preferred_wait(request: &HttpRequest) -> Option<u64> {
    preferred(request, "wait").map(|seconds| seconds.saturating_mul(1_000))
}

/// The number that is preferred of something. One that is malformed is ignored, as RFC 7240 has it.
fn preferred(request: &HttpRequest, what: &str) -> Option<u64> {
    let lines = request.headers().get_all("prefer");
    let texts = lines.filter_map(|line| line.to_str().ok());
    let preferences = texts.flat_map(|text| text.split(',')).map(str::trim);
    let mut numbers = preferences.filter_map(|preference| {
        let (name, number) = preference.split(';').next()?.split_once('=')?;
        let number = number.trim().trim_matches('"');
        let is_number = !number.is_empty() && number.bytes().all(|it| it.is_ascii_digit());
        let is_it = is_number && name.trim().eq_ignore_ascii_case(what);
        // One that is too large is cut to what there is at most, as others are.
        is_it.then(|| number.parse().unwrap_or(u64::MAX))
    });
    // Of several, the first counts (RFC 7240, section 2).
    numbers.next()
}

/// `shard` are members about where the key is kept, each with its comma before it.
fn respond(
    key: &Key,
    answer: ClientResponse,
    sent: Metadata,
    in_header: bool,
    shard: &str,
) -> Result<HttpResponse, Problem> {
    let lost = lost_to_json(&answer.admitted, &sent);
    let lost = Some(lost).filter(|lost| !lost.is_empty());
    let lost = lost.map_or_else(String::new, |lost| format!(r#","lost":{lost}"#));
    let mut metadata = answer.updated_metadata(sent);
    let now = answer.admitted.now;
    let found = answer.outcome.observed_version();
    let found = found.filter(|version| version.value_at(now).is_some());
    metadata.read_token = read_token(key, found.map(|version| version.id));
    let metadata = metadata.to_json();
    let rest = [shard, r#","causal-metadata":"#, &metadata, &lost].concat();
    let done = |status, done| json(status, [r#"{"result":"#, done, &rest, "}"].concat());
    let mut response = match answer.outcome {
        ClientOutcome::Created(_) => done(StatusCode::CREATED, r#""created""#),
        ClientOutcome::Replaced(_) => done(StatusCode::OK, r#""replaced""#),
        ClientOutcome::Deleted(_) => done(StatusCode::OK, r#""deleted""#),
        ClientOutcome::Found(version) => {
            let value = version.content.value().ok_or(Problem::Gone)?;
            let rest = ttl_member(&version, now) + &rest + "}";
            json(StatusCode::OK, with_value(value, rest))
        }
        ClientOutcome::Absent(_) => Problem::NoSuchKey { members: rest }.into_response(),
        ClientOutcome::Conflict(version) => {
            let version = version.filter(|version| version.value_at(now).is_some());
            let present = version.and_then(|version| {
                let value = version.content.value()?.json();
                Some(format!(r#","value":{value}{}"#, ttl_member(&version, now)))
            });
            let members = present.unwrap_or_default() + &rest;
            Problem::KeyChanged { members }.into_response()
        }
        ClientOutcome::Refused(refusal) => return Err(Problem::Refused(refusal)),
        ClientOutcome::DependenciesMet | ClientOutcome::Listed(_) => return Err(Problem::Gone),
    };
    set_header(&mut response, &metadata, in_header);
    Ok(response)
}

/// The body of an answer that has found this value; `rest` are its other members, each with its comma before it.
fn with_value(value: &Value, rest: String) -> BoxBody {
    const BEGIN: &str = r#"{"result":"found","value":"#;
    if value.json().len() <= PIECE {
        return BoxBody::new([BEGIN, value.json(), &rest].concat());
    }
    // The store and all who read it share the value.
    let value = Bytes::from_owner(value.clone());
    BoxBody::new(Pieces::of([BEGIN.into(), value, rest.into()]))
}

/// The seconds that are left to a value, as a member with its comma before it; nothing if it stays.
fn ttl_member(version: &Version, now: Timestamp) -> String {
    let left = version
        .absent_from()
        .map(|gone| gone.ms().saturating_sub(now.ms()));
    left.map_or_else(String::new, |ms| {
        format!(r#","ttl":{}.{:03}"#, ms / 1_000, ms % 1_000)
    })
}

/// What is lost of what a client has `sent`, as in `"lost"`; nothing if nothing is lost.
pub(super) fn lost_to_json(admitted: &Admission, sent: &Metadata) -> String {
    if !admitted.has_losses() {
        return String::new();
    }
    let base = Some(sent.deps.base).filter(|_| admitted.base_is_lost);
    losses::lost_to_json(&admitted.lost, base)
}

pub(super) fn set_header(response: &mut HttpResponse, metadata: &str, wanted: bool) {
    let fits = wanted && metadata.len() <= HEADER_MAX_BYTES;
    if let (true, Ok(value)) = (fits, HeaderValue::from_str(metadata)) {
        response.headers_mut().insert(HEADER, value);
    }
}

#[cfg(test)]
mod tests {
    use actix_web::test::TestRequest;

    use super::*;

    #[test]
    fn the_wait_preference_is_found_among_others_and_ignored_when_malformed() {
        let wait = |text: &str| {
            let request = TestRequest::default().insert_header(("prefer", text));
            preferred_wait(&request.to_http_request())
        };
        assert_eq!(wait("wait=5"), Some(5_000));
        assert_eq!(wait("respond-async, Wait = 2"), Some(2_000));
        assert_eq!(wait("wait=0"), Some(0));
        assert_eq!(wait("wait=\"3\""), Some(3_000));
        assert_eq!(wait("wait=18446744073709551616"), Some(u64::MAX));
        for text in ["wait", "wait=", "wait=-1", "wait=x", "handling=lenient"] {
            assert_eq!(wait(text), None, "{text}");
        }
    }
}
