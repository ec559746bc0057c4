//! Defines the [`Request`] that handlers receive. Also parses the headers and body fields that
//! several routes share.

use std::cell::OnceCell;
use std::net::IpAddr;

use actix_web::http::StatusCode;
use actix_web::http::header::{HeaderMap, HeaderName};
use actix_web::{HttpRequest, HttpResponse};
use bytes::Bytes;
use serde_json::value::RawValue;

use super::access::Caller;
use super::error::ApiError;
use super::json::{self, Members};
use super::response::{self, CAUSAL_METADATA, JsonParts};
use super::state::SharedState;
use crate::budget::Reservation;
use crate::core::metadata::Metadata;
use crate::core::metadata::waiver::WriterCaps;
use crate::core::wire::forward::{InvalidRequest, KvsMethod};
use crate::service::{NodeHandle, RequestContext, Router, ServiceError, availability};
use crate::spelling::is_same_word;

/// The header for a client's preferences (RFC 7240).
pub(super) const PREFER: HeaderName = HeaderName::from_static("prefer");

/// The header in which a client of server-sent events names the last event that it has received.
pub(super) const LAST_EVENT_ID: HeaderName = HeaderName::from_static("last-event-id");

/// A request that was authorized, and whose body has been read completely.
#[derive(Debug)]
pub(super) struct Request<'a> {
    pub(super) http: &'a HttpRequest,
    pub(super) caller: Caller,
    pub(super) body: Bytes,
    /// Counts the body and its parsed form against the memory budget, until the handler returns.
    pub(super) reservation: Reservation<'a>,
    pub(super) router: &'a Router,
    pub(super) shared: &'a SharedState,
    /// A warning for the response, if the body has an unknown field that looks like a misspelling.
    pub(super) warning: OnceCell<Box<str>>,
}

impl Request<'_> {
    pub(super) fn router(&self) -> &Router {
        self.router
    }

    pub(super) fn handle(&self) -> &NodeHandle {
        self.router.handle()
    }

    pub(super) fn shared(&self) -> &SharedState {
        self.shared
    }

    /// Returns the sender's IP address, or `None` if the request did not come through a socket.
    pub(super) fn sender(&self) -> Option<IpAddr> {
        sender(self.http)
    }

    /// Returns the sender's IP address for a log line.
    pub(super) fn sender_name(&self) -> String {
        sender_name(self.http)
    }

    /// True if the request has a `Causal-Metadata` header. The response then gets that header too.
    pub(super) fn has_metadata_header(&self) -> bool {
        self.http.headers().contains_key(CAUSAL_METADATA)
    }

    /// Splits the body into its JSON fields. The error explains why the body is not a JSON object.
    ///
    /// A misspelled field name would silently cost the client a guarantee. The caller refuses the
    /// [certain cases](ClientBody::check_names). Contract §2 requires that other unknown fields are
    /// ignored, so a likely typo only causes a warning in the log and the response.
    pub(super) fn client_body(&self) -> Result<ClientBody<'_>, String> {
        let body = ClientBody::parse(&self.body)?;
        if !body.members.unknown.is_empty()
            && let Some((wrong, right)) = body.misspelling(self.has_metadata_header())
        {
            if self.shared.misspelled_metadata_log.allows(self.sender()) {
                let sender = self.sender_name();
                log::warn!(
                    "a request from {sender} has {wrong:?} instead of {right:?}; ignoring it"
                );
            }
            let warning = format!("the member {wrong:?} was ignored; did you mean {right:?}?");
            let _ = self.warning.set(warning.into());
        }
        Ok(body)
    }

    /// Appends the field `warning` to the unfinished JSON object in `body`, if there is a warning.
    pub(super) fn push_warning(&self, body: &mut String) {
        if let Some(warning) = self.warning.get() {
            body.push_str(r#","warning":"#);
            response::push_string(body, warning);
        }
    }

    /// Sets the response's `Causal-Metadata` header to `metadata`, if the request had that header.
    pub(super) fn echo_metadata(&self, mut response: HttpResponse, metadata: &str) -> HttpResponse {
        if self.has_metadata_header() {
            response::set_metadata_header(&mut response, metadata);
        }
        response
    }

    /// Builds the response from `body`, and echoes `metadata` in a header if the request had that
    /// header. Fails as overloaded if a large body does not fit into the response budget. Do not
    /// use this for the result of a write, because the client would mistake an applied write for a
    /// refused one.
    pub(super) fn respond(
        &self,
        status: StatusCode,
        body: JsonParts,
        metadata: &str,
    ) -> Result<HttpResponse, ApiError> {
        let response = body.into_response(status, &self.shared.responses);
        let response = response.inspect_err(|_| self.handle().count_overload())?;
        Ok(self.echo_metadata(response, metadata))
    }

    /// Returns the client's causal metadata, merged from the body and all `Causal-Metadata`
    /// headers.
    pub(super) fn metadata(&self, in_body: Option<&RawValue>) -> Result<Metadata, InvalidRequest> {
        let mut metadata = match in_body {
            Some(json) => Metadata::from_json(json.get()).map_err(malformed_metadata)?,
            None => Metadata::default(),
        };
        for line in self.http.headers().get_all(CAUSAL_METADATA) {
            let line = std::str::from_utf8(line.as_bytes()).map_err(malformed_metadata)?;
            for json in split_header_line(line) {
                metadata.merge(&Metadata::from_json(json).map_err(malformed_metadata)?);
            }
        }
        Ok(metadata)
    }

    /// Returns the `wait` value of the `Prefer` header, converted from seconds to milliseconds.
    pub(super) fn preferred_wait_ms(&self) -> Option<u64> {
        preferred_wait_ms(self.http.headers())
    }

    /// Returns the `replicas` value of the `Prefer` header: how many replicas a write should reach.
    pub(super) fn preferred_replicas(&self) -> Option<usize> {
        preference(self.http.headers(), "replicas")?.try_into().ok()
    }

    /// Builds a request's context from the client's causal `metadata` and its `Prefer` header. The
    /// header says how long to wait for dependencies. If the header has `available`, the context
    /// also says which unreachable dependencies to skip.
    pub(super) async fn context(&self, metadata: Metadata) -> Result<RequestContext, ServiceError> {
        let mut waiver = None;
        if self.prefers_available() {
            waiver = Some(availability::waiver(self.handle(), &metadata).await?);
        }
        Ok(RequestContext {
            skipped: WriterCaps::new(),
            metadata,
            wait_ms: self.preferred_wait_ms(),
            waiver,
        })
    }

    /// True if the `Prefer` header has `available`, by which the client asks to be served even if
    /// some of its dependencies are unreachable.
    pub(super) fn prefers_available(&self) -> bool {
        preferences(self.http.headers()).any(|it| it.eq_ignore_ascii_case("available"))
    }
}

pub(super) fn sender(request: &HttpRequest) -> Option<IpAddr> {
    request.peer_addr().map(|address| address.ip())
}

pub(super) fn sender_name(request: &HttpRequest) -> String {
    sender(request).map_or_else(|| "an unknown address".to_owned(), |ip| ip.to_string())
}

fn malformed_metadata(error: impl std::error::Error) -> InvalidRequest {
    InvalidRequest::MalformedMetadata(error.to_string())
}

/// Splits a header line at each comma that is not inside brackets or braces. One line can hold
/// several values, because a proxy may join repeated headers with commas (RFC 9110, section 5.3).
fn split_header_line(line: &str) -> impl Iterator<Item = &str> {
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

fn preferred_wait_ms(headers: &HeaderMap) -> Option<u64> {
    preference(headers, "wait").map(|seconds| seconds.saturating_mul(1_000))
}

/// Returns the entries of all `Prefer` headers, without their parameters.
fn preferences(headers: &HeaderMap) -> impl Iterator<Item = &str> {
    let lines = headers.get_all(PREFER);
    let lines = lines.filter_map(|line| line.to_str().ok());
    let entries = lines.flat_map(|line| line.split(','));
    entries.filter_map(|entry| Some(entry.split(';').next()?.trim()))
}

/// Returns the number that the `Prefer` headers give for the name `wanted`. Skips malformed entries
/// and uses the first match, as RFC 7240 requires.
fn preference(headers: &HeaderMap, wanted: &str) -> Option<u64> {
    preferences(headers).find_map(|preference| {
        let (name, number) = preference.split_once('=')?;
        let number = number.trim().trim_matches('"');
        let is_number = !number.is_empty() && number.bytes().all(|it| it.is_ascii_digit());
        let is_match = is_number && name.trim().eq_ignore_ascii_case(wanted);
        // An overflowing number saturates, and is later capped like any other large one.
        is_match.then(|| number.parse().unwrap_or(u64::MAX))
    })
}

pub(super) const METADATA_MEMBER: &str = "causal-metadata";

/// An unknown field name counts as a typo of a known name if their edit distance is at most the
/// known name's length divided by this number.
const CHARS_PER_TYPO: usize = 6;

/// The fields of a `/kvs` request: first those of a GET, a PUT or a DELETE, and then those that
/// only other writes have. A patch's `id` is not among them, because many programs add one of their
/// own.
const NAMES: [&str; 15] = [
    "value",
    METADATA_MEMBER,
    "ttl",
    "if-unchanged",
    "force",
    "expire",
    "if-exists",
    "increment",
    "fields",
    "add",
    "remove",
    "list",
    "stream",
    "delete",
    "room",
];

/// The fields of a `/kvs` request body, as unparsed JSON text. A missing field is `None`.
#[derive(Debug)]
pub(super) struct ClientBody<'a> {
    /// The request body, from which the other fields are borrowed.
    pub(super) buffer: &'a Bytes,
    pub(super) value: Option<&'a RawValue>,
    pub(super) metadata: Option<&'a RawValue>,
    pub(super) ttl: Option<&'a RawValue>,
    pub(super) if_unchanged: Option<&'a RawValue>,
    pub(super) force: Option<&'a RawValue>,
    members: Members<'a, { NAMES.len() }>,
}

impl<'a> ClientBody<'a> {
    /// Splits a body into its fields. The error explains why the body is not a JSON object.
    fn parse(body: &'a Bytes) -> Result<Self, String> {
        let members = json::members(body, NAMES)?;
        let [value, metadata, ttl, if_unchanged, force, ..] = members.known;
        Ok(Self {
            buffer: body,
            value,
            metadata,
            ttl,
            if_unchanged,
            force,
            members,
        })
    }

    /// Refuses a variant of a field that `method` takes, such as `causalMetadata`, and a field of
    /// another kind of write, such as `expire` in a PUT (contract §2).
    pub(super) fn check_names(&self, method: KvsMethod) -> Result<(), ApiError> {
        let (own, kind): (&[&str], _) = match method {
            KvsMethod::Get => (&[METADATA_MEMBER], None),
            KvsMethod::Put => (&[METADATA_MEMBER, "ttl", "if-unchanged"], Some("PUT")),
            KvsMethod::Delete => (&[METADATA_MEMBER, "if-unchanged", "force"], Some("DELETE")),
        };
        for (index, name) in NAMES.into_iter().enumerate() {
            let variant = self.members.variant_of(index);
            let is_set = self.members.known[index].is_some_and(|it| it.get() != "null");
            let detail = match (variant, kind) {
                // A PUT without a value has its own error, and a DELETE loses nothing by one.
                _ if name == "value" => continue,
                (None, _) if !is_set || own.contains(&name) => continue,
                (Some(wrong), _) if own.contains(&name) => json::misspelled(wrong, name),
                (_, Some(kind)) => format!(
                    "a {kind} has no member {name:?}; it takes {}",
                    own.join(", ")
                ),
                (_, None) => continue,
            };
            return Err(ApiError::MistakenMember(detail));
        }
        Ok(())
    }

    /// Returns an unknown field name that is probably a typo for a missing field, and the correct
    /// name.
    fn misspelling(&self, has_metadata_header: bool) -> Option<(&str, &'static str)> {
        let members = [
            (
                METADATA_MEMBER,
                self.metadata.is_some() || has_metadata_header,
            ),
            ("if-unchanged", self.if_unchanged.is_some()),
        ];
        let mut absent = members.into_iter().filter(|(_, is_present)| !is_present);
        absent.find_map(|(member, _)| {
            let typos_max = member.len() / CHARS_PER_TYPO;
            let mut names = self.members.unknown.iter().map(AsRef::as_ref);
            let name = names.find(|name: &&str| {
                !is_same_word(name, member)
                    && name.len().abs_diff(member.len()) <= typos_max
                    && strsim::osa_distance(&name.to_lowercase(), member) <= typos_max
            });
            Some((name?, member))
        })
    }
}

#[cfg(test)]
mod tests {
    use actix_web::test::TestRequest;

    use super::*;

    #[test]
    fn the_wait_preference_is_found_among_others_and_ignored_when_malformed() {
        let wait = |text: &str| {
            let request = TestRequest::default().insert_header((PREFER, text));
            preferred_wait_ms(request.to_http_request().headers())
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
