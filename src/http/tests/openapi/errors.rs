//! Compares the document's error responses with all that [`ApiError`] can produce.
//!
//! The examples of a response list its error texts. The schema has no `enum` of them, because a
//! generated client would then fail on an error that a later version adds.

use std::collections::BTreeSet;

use actix_web::body::MessageBody;
use actix_web::http::header::{CACHE_CONTROL, CONTENT_TYPE, HeaderValue};
use serde_json::Value;

use super::{DOCUMENT, fields, names, operation, public_routes, resolve};
use crate::core::id::ShardId;
use crate::core::redis::home::{PromotionRefusal, ResumptionRefusal, TakeoverRefusal};
use crate::core::request::ClientRefusal;
use crate::core::watch::MalformedCursor;
use crate::core::wire::forward::InvalidRequest;
use crate::core::write::Dependencies;
use crate::http::error::{AccessRefusal, ApiError};
use crate::service::{ServiceError, Shortfall};

/// The response to a method that has no operation, so that no operation can refer to it.
pub(super) const METHOD_NOT_ALLOWED: &str = "#/components/responses/MethodNotAllowed";

/// The errors that are no [`ApiError`]: the outcomes of a request for a key, and the response that
/// the connection itself writes.
const OTHER_ERRORS: [(u16, &str); 6] = [
    (404, "Key does not exist"),
    (409, "Key has changed"),
    (409, "Key has another type"),
    (409, "Counter would overflow"),
    (507, "Key is full"),
    (408, "Request head did not arrive in time"),
];

/// Returns an array of the listed values. It does not compile unless they include every variant of
/// the enum.
macro_rules! every {
    ($enum:ident: $($variant:ident $(($($tuple:tt)*))? $({$($named:tt)*})?,)*) => {{
        let _is_exhaustive = |value: $enum| match value {
            $($enum::$variant { .. })|* => (),
        };
        [$($enum::$variant $(($($tuple)*))? $({$($named)*})?),*]
    }};
}

fn invalid_requests() -> impl IntoIterator<Item = InvalidRequest> {
    every![InvalidRequest:
        UnreadableBody(String::new()), UnreadablePutBody(String::new()),
        MalformedMetadata(String::new()), NoValue(String::new()), MalformedTtl(String::new()),
        MalformedCondition(String::new()), KeyTooLong, KeyNotUtf8,
    ]
}

fn service_errors() -> impl IntoIterator<Item = ServiceError> {
    let shortfall = Shortfall {
        limit_name: "its store-max-bytes",
        node: "a:1".parse().unwrap(),
        needed_bytes: 2,
        limit_bytes: 1,
    };
    every![ServiceError:
        Invalid(InvalidRequest::KeyTooLong),
        Refused(ClientRefusal::Starting), ShardDown(ShardId(0)), DataDoesNotFit(Box::new(shortfall)),
        NoSnapshot,
        TooManyWatchers, NoOwnerAvailable, ForwardUnanswered, ActorStopped, NoSuchShard,
        NotInView, ViewFull, SelfForgotten, InAnotherShard, TooFewNodes, ReshardSuperseded,
        TakeoverRefused(TakeoverRefusal::NoSite), PromotionRefused(PromotionRefusal::NoPort),
        ResumptionRefused(ResumptionRefusal::NoPort),
    ]
}

fn client_refusals() -> impl IntoIterator<Item = ClientRefusal> {
    every![ClientRefusal:
        UnmetDependencies { missing: Dependencies::default(), on_their_way: false },
        Starting, Removed, Stopping, Paused, Moved, ClockSkew { ahead_ms: 1 }, StoreFull, Evicting,
        DiskHung, ValuesTooLarge(1), Overloaded, LongSpan,
    ]
}

fn refusals() -> impl IntoIterator<Item = AccessRefusal> {
    every![AccessRefusal:
        TlsRequired, PeersOnly, ForeignOrigin, Unauthenticated(""),
        NotGranted { token: String::new(), needed: "" },
    ]
}

/// Returns every error that a public route can respond with.
fn public_errors() -> Vec<ApiError> {
    let detail = || Some(String::new());
    let mut errors = Vec::from(every![ApiError:
        Refused(AccessRefusal::TlsRequired), NoSuchRoute,
        MethodNotAllowed { allow: HeaderValue::from_static("GET") },
        UnsupportedEncoding(String::new()), BodyTooLarge { limit_bytes: 1 }, BodyBudgetExceeded,
        BatchTooLarge { limit_bytes: 1 },
        BodyWithoutLength, BodyTimeout, BodyIncomplete(String::new()),
        PreconditionFailed(""), UnsupportedPrecondition,
        MalformedBatch(String::new()), EntryNotGranted(String::new()),
        MalformedPatch(String::new()), MalformedForce(String::new()), MistakenMember(String::new()),
        NoRoomForEvictable, MalformedSite,
        MalformedQuery(String::new()), MalformedCursor(MalformedCursor), MalformedAddress(detail()),
        MalformedShardCount(detail()), MalformedForget, MalformedPeerMessage(String::new()),
        CannotStart(String::new()), CatchingUp(detail()), CutOff, Service(ServiceError::Refused(ClientRefusal::Starting)),
    ]);
    errors.extend(invalid_requests().into_iter().map(ApiError::from));
    errors.extend(service_errors().into_iter().map(ApiError::from));
    let refused = client_refusals().into_iter().map(ServiceError::from);
    errors.extend(refused.map(ApiError::from));
    errors.extend(refusals().into_iter().map(ApiError::from));
    errors.retain(|error| {
        use ApiError::{MalformedPeerMessage, Refused};
        !matches!(
            error,
            MalformedPeerMessage(_) | Refused(AccessRefusal::PeersOnly)
        )
    });
    errors
}

/// Returns the status and text of each described error, with the response that lists it.
fn described_errors() -> Vec<((u16, &'static str), &'static Value)> {
    let operations = public_routes().map(|(route, method)| operation(route, method));
    let responses = operations.flat_map(|operation| fields(&operation["responses"]));
    let wrong_method = DOCUMENT.pointer(&METHOD_NOT_ALLOWED[1..]).unwrap();
    let mut errors = Vec::new();
    for (status, response) in responses.chain([("405", wrong_method)]) {
        let response = resolve(response);
        for (_, example) in fields(&response["content"]["application/json"]["examples"]) {
            if let Some(text) = resolve(example)["value"]["error"].as_str() {
                errors.push(((status.parse().unwrap(), text), response));
            }
        }
    }
    errors
}

fn status_and_text(error: &ApiError) -> (u16, String) {
    let status = error.clone().into_response(None).status();
    (status.as_u16(), error.to_string())
}

#[test]
fn the_described_errors_are_exactly_those_of_the_code() {
    let owned = |(status, text): (u16, &str)| (status, text.to_owned());
    let mut produced: BTreeSet<_> = public_errors().iter().map(status_and_text).collect();
    produced.extend(OTHER_ERRORS.map(owned));
    let described = described_errors().into_iter();
    let described: BTreeSet<_> = described.map(|(error, _)| owned(error)).collect();
    let differences: Vec<_> = produced.symmetric_difference(&described).collect();
    assert!(differences.is_empty(), "on one side only: {differences:?}");
}

#[test]
fn the_fields_and_headers_of_every_error_are_described() {
    let described = described_errors();
    for error in public_errors() {
        let (status, text) = status_and_text(&error);
        let (head, body) = error.into_response(None).into_parts();
        let body: Value = serde_json::from_slice(&body.try_into_bytes().unwrap()).unwrap();
        let headers = head.headers().keys();
        let headers = headers.filter(|name| ![CONTENT_TYPE, CACHE_CONTROL].contains(name));
        let headers: Vec<&str> = headers.map(AsRef::as_ref).collect();
        for (_, response) in described.iter().filter(|it| it.0 == (status, &text)) {
            let schema = resolve(&response["content"]["application/json"]["schema"]);
            for field in body.as_object().unwrap().keys() {
                assert!(schema["properties"].get(field).is_some(), "{text}: {field}");
            }
            let known = names(&response["headers"]);
            for header in &headers {
                let is_known = known.iter().any(|it| it.eq_ignore_ascii_case(header));
                assert!(is_known, "{text}: {header}");
            }
        }
    }
}
