//! Every answer that is not the one asked for: its status and its JSON body, exactly as the contract
//! has them.

use actix_web::HttpResponse;
use actix_web::body::MessageBody;
use actix_web::http::StatusCode;
use actix_web::http::header::{ACCEPT_ENCODING, CACHE_CONTROL, CONTENT_TYPE, HeaderValue};

use crate::core::causality::metadata::deps_to_json;
use crate::messages::causality::ClientRefusal;

/// A request that was not done. In every case nothing was written.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum Problem {
    #[error("No such route")]
    NoSuchRoute,
    #[error("Method not allowed")]
    MethodNotAllowed,
    #[error("Request body is not a JSON object")]
    NotAnObject { detail: String },
    #[error("causal-metadata is malformed")]
    MalformedMetadata { detail: String },
    #[error("PUT request does not specify a value")]
    NoValue { detail: String },
    #[error("ttl is malformed")]
    BadTtl { detail: String },
    #[error("if-unchanged is malformed")]
    BadReading { detail: String },
    #[error("Query is malformed")]
    BadQuery { detail: String },
    #[error("Key is too long")]
    KeyTooLong,
    #[error("Key is not valid UTF-8")]
    KeyNotUtf8,
    /// With the metadata that covers the delete which this reports, and what else is told of the key.
    #[error("Key does not exist")]
    NoSuchKey { members: String },
    /// With the same, after the value that it has, if it exists.
    #[error("Key has changed")]
    KeyChanged { members: String },
    #[error("Content-Encoding is not supported")]
    Encoded { encoding: String },
    #[error("Value is too large")]
    TooLarge { limit: usize },
    /// As [`Problem::OVERLOADED`], but for the body: it was not read to its end.
    #[error("{}", refusal_text(&ClientRefusal::Overloaded))]
    TooMuchHeld,
    /// Some clients send a body with GET and DELETE, and do not say so.
    #[error("Request body has no Content-Length")]
    BodyUnannounced,
    #[error("Request body did not arrive in time")]
    TooSlow,
    #[error("Request body broke off")]
    BrokenOff { detail: String },
    #[error("socket-address is missing or malformed")]
    BadAddress { unreadable: Option<String> },
    #[error("View has no such replica")]
    NotInView,
    #[error("View has as many replicas as it may have")]
    ViewIsFull,
    #[error("forget is malformed")]
    BadForget,
    #[error("Replica was itself forgotten; try again later")]
    NoSay,
    #[error("No such shard")]
    NoSuchShard,
    #[error("Node is in another shard")]
    InAnotherShard,
    #[error("shard-count is missing or malformed")]
    BadShardCount { unreadable: Option<String> },
    #[error("Not enough nodes to provide fault tolerance with requested shard count")]
    TooFewNodes,
    /// At the same time somebody has asked for another number, and that map holds.
    #[error("Another reshard has taken the place of this one")]
    Superseded,
    /// Nobody who keeps the key's shard has answered, or nobody knows whether a write was done.
    #[error("Cannot forward request")]
    CannotForward { unknown: bool },
    #[error("Peer message is not understood")]
    BadPeerMessage { detail: String },
    #[error("Replica is stopping or has failed")]
    Gone,
    #[error("{}", refusal_text(.0))]
    Refused(ClientRefusal),
}

fn refusal_text(refusal: &ClientRefusal) -> &'static str {
    match refusal {
        ClientRefusal::UnmetDependencies { .. } => {
            "Causal dependencies not satisfied; try again later"
        }
        ClientRefusal::Starting => "Replica is starting",
        ClientRefusal::Removed => "Replica was removed from the view",
        ClientRefusal::Stopping => "Replica is shutting down",
        ClientRefusal::Paused => "Replica was paused; try again later",
        ClientRefusal::Moved => "Cannot forward request",
        ClientRefusal::ClockSkew { .. } => {
            "Clock skew: the metadata's stamp is too far ahead of this replica's clock"
        }
        ClientRefusal::StoreFull => "Store is full",
        ClientRefusal::Overloaded => "Overloaded; try again later",
    }
}

impl Problem {
    pub(super) const OVERLOADED: Self = Self::Refused(ClientRefusal::Overloaded);

    fn status(&self) -> StatusCode {
        match self {
            Self::NoSuchRoute | Self::NoSuchKey { .. } | Self::NotInView | Self::NoSuchShard => {
                StatusCode::NOT_FOUND
            }
            Self::KeyChanged { .. } => StatusCode::CONFLICT,
            Self::MethodNotAllowed => StatusCode::METHOD_NOT_ALLOWED,
            Self::NotAnObject { .. }
            | Self::MalformedMetadata { .. }
            | Self::NoValue { .. }
            | Self::BadTtl { .. }
            | Self::BadReading { .. }
            | Self::BadQuery { .. }
            | Self::KeyTooLong
            | Self::KeyNotUtf8
            | Self::BodyUnannounced
            | Self::BrokenOff { .. }
            | Self::BadAddress { .. }
            | Self::BadForget
            | Self::InAnotherShard
            | Self::BadShardCount { .. }
            | Self::TooFewNodes
            | Self::BadPeerMessage { .. } => StatusCode::BAD_REQUEST,
            Self::Encoded { .. } => StatusCode::UNSUPPORTED_MEDIA_TYPE,
            Self::TooLarge { .. } => StatusCode::PAYLOAD_TOO_LARGE,
            Self::TooSlow => StatusCode::REQUEST_TIMEOUT,
            Self::Refused(ClientRefusal::StoreFull) => StatusCode::INSUFFICIENT_STORAGE,
            Self::TooMuchHeld
            | Self::ViewIsFull
            | Self::NoSay
            | Self::Gone
            | Self::Superseded
            | Self::CannotForward { .. }
            | Self::Refused(_) => StatusCode::SERVICE_UNAVAILABLE,
        }
    }

    /// Further members of the body, each with its comma before it.
    fn members(&self) -> String {
        match self {
            Self::NotAnObject { detail }
            | Self::MalformedMetadata { detail }
            | Self::NoValue { detail }
            | Self::BadTtl { detail }
            | Self::BadReading { detail }
            | Self::BadQuery { detail }
            | Self::BrokenOff { detail }
            | Self::BadAddress {
                unreadable: Some(detail),
            }
            | Self::BadShardCount {
                unreadable: Some(detail),
            }
            | Self::BadPeerMessage { detail } => format!(r#","detail":{}"#, json_text(detail)),
            Self::Encoded { encoding } => {
                let detail = format!("the body is sent as {encoding}; send it as it is");
                format!(r#","detail":{}"#, json_text(&detail))
            }
            Self::NoSuchKey { members } | Self::KeyChanged { members } => members.clone(),
            Self::CannotForward { unknown: true } => {
                r#","detail":"a node that was asked has not answered; the write may have been done""#
                    .to_owned()
            }
            Self::Gone => r#","detail":"what was asked for may have been done""#.to_owned(),
            Self::TooLarge { limit } => format!(r#","limit-bytes":{limit}"#),
            Self::Refused(ClientRefusal::UnmetDependencies { missing }) => {
                format!(r#","missing":{}"#, deps_to_json(missing))
            }
            Self::Refused(ClientRefusal::ClockSkew { ahead_ms }) => format!(r#","ahead-ms":{ahead_ms}"#),
            _ => String::new(),
        }
    }

    /// Whether what was asked for may have been done, now or later, so that a write must not be repeated unseen.
    pub(super) fn may_be_done(&self) -> bool {
        matches!(self, Self::Gone | Self::CannotForward { unknown: true })
    }

    /// Whether a part of the body was left unread, so that the connection cannot go on.
    pub(super) fn leaves_body_unread(&self) -> bool {
        matches!(
            self,
            Self::TooLarge { .. }
                | Self::TooSlow
                | Self::BodyUnannounced
                | Self::BrokenOff { .. }
                | Self::TooMuchHeld
        )
    }

    pub(super) fn into_response(self) -> HttpResponse {
        let body = format!(
            r#"{{"error":{}{}}}"#,
            json_text(&self.to_string()),
            self.members()
        );
        let mut response = json(self.status(), body);
        if matches!(self, Self::Encoded { .. }) {
            let identity = HeaderValue::from_static("identity");
            response.headers_mut().insert(ACCEPT_ENCODING, identity);
        }
        response
    }
}

/// A JSON answer from its text.
pub(super) fn json(status: StatusCode, body: impl MessageBody + 'static) -> HttpResponse {
    let mut response = HttpResponse::with_body(status, body.boxed());
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    // What was right for one client a moment ago may be too old for the next.
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}

/// These as a JSON array of strings.
pub(super) fn json_list<T: ToString>(items: impl IntoIterator<Item = T>) -> String {
    let texts = items.into_iter().map(|item| json_text(&item.to_string()));
    format!("[{}]", texts.collect::<Vec<_>>().join(","))
}

/// A text as a JSON string.
pub(super) fn json_text(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}
