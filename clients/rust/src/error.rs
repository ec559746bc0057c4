//! The errors of a call, and the outcome of a failed write.

use std::fmt;
use std::sync::Arc;

use serde::de::DeserializeOwned;
use serde_json::value::RawValue;

use crate::rejection::Rejection;
use crate::version::Version;
use crate::write_result::WriteResult;

/// The start of a node's error text if it lacks a dependency (contract §2).
pub(crate) const UNSATISFIED: &str = "Causal dependencies not satisfied";
/// The start of the reason for a response that is not a node's.
pub(crate) const FOREIGN: &str = "not a causet response";

/// True if the description of a response, which starts with its status, has [`UNSATISFIED`].
pub(crate) fn is_unsatisfied(response: &str) -> bool {
    let reason = response.strip_prefix("503 ");
    reason.is_some_and(|reason| reason.starts_with(UNSATISFIED))
}

/// Whether a write took effect although its call failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fate {
    /// The write was not applied and never will be.
    DidNotHappen,
    /// A node may have received the write. Read the key to find out.
    MayHaveHappened,
    /// The write was applied, but the rest of the response was lost.
    Happened,
}

impl fmt::Display for Fate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::DidNotHappen => "the write did not happen",
            Self::MayHaveHappened => "the write may have happened",
            Self::Happened => "the write did happen",
        })
    }
}

/// The reason why a call failed. [`Error::write`] tells whether a write took effect anyway.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// An argument is invalid, as the text explains. Nothing was sent.
    #[error("{0}")]
    Input(String),

    /// The key no longer has the version passed to `if_unchanged`. Nothing was written.
    #[error("{:?} has changed", .0.key)]
    Changed(Changed),

    /// The key cannot take the patch. This attempt wrote nothing, and the client made no further
    /// one. The session depends on the key's state, as after a read.
    #[error("{key:?} cannot take the patch{}: {cause}: {detail}", fate_suffix(Some(*write)))]
    Rejected {
        /// The key.
        key: String,
        /// The kind of the rejection.
        cause: Rejection,
        /// The node's explanation.
        detail: String,
        /// Whether an earlier attempt applied the patch.
        write: Fate,
    },

    /// No node has served the call, because some nodes run a release without this kind of write,
    /// or were down at its first use.
    #[error(
        "patches need these nodes to be up and upgraded{}: {}",
        fate_suffix(Some(*write)),
        nodes.join(" ")
    )]
    NeedsUpgrade {
        /// The nodes that the cluster names, as `IP:PORT`.
        nodes: Vec<String>,
        /// The HTTP status, which is 503.
        status: u16,
        /// Whether another attempt applied the patch.
        write: Fate,
    },

    /// Some writes of a batch have failed. Others may have been applied.
    #[error("the batch is incomplete: {}", first_failure(.0))]
    Incomplete(
        /// One result for each write that was attempted, in order.
        Vec<WriteResult>,
    ),

    /// A node rejected the request in a way that a retry would not fix. The client tried no further
    /// node, unless the status is 507 or the response is a proxy's: then no other node served the
    /// request either.
    #[error("{node} answers {status} {reason}{}", fate_suffix(*write))]
    Refused {
        /// The node, as `http://HOST:PORT`.
        node: String,
        /// The HTTP status.
        status: u16,
        /// The error text of the node.
        reason: String,
        /// Whether the write took effect; `None` for a read. An earlier attempt may have applied
        /// the write before this attempt was rejected.
        write: Option<Fate>,
    },

    /// A node rejected the session's access token (401), or does not allow the request with that
    /// token or without TLS (403). The client tried each other node, and none served the request.
    #[error("{node} answers {status} {reason}{}", fate_suffix(*write))]
    Denied {
        /// The first node that denied the request, as a URL.
        node: String,
        /// The HTTP status.
        status: u16,
        /// The error text of the node.
        reason: String,
        /// Whether another attempt applied the write; `None` for a read.
        write: Option<Fate>,
    },

    /// A node's certificate is not trusted, or the node does not speak TLS. The client sent nothing
    /// to that node. It tried each other node, and none served the request.
    #[error("no TLS connection to {node}{}: {reason}", fate_suffix(*write))]
    Tls {
        /// The first node whose handshake failed, as a URL.
        node: String,
        /// The cause, and its remedy.
        reason: String,
        /// Whether another attempt applied the write; `None` for a read.
        write: Option<Fate>,
    },

    /// No node completed the request before the deadline. A conditional write or an increment
    /// without an `id` also fails with this error if its response is lost, because the client
    /// cannot safely retry it.
    #[error("{}{}: {}", summary(said), fate_suffix(*write), said.join("; "))]
    NoAnswer {
        /// Whether the write took effect; `None` for a read.
        write: Option<Fate>,
        /// The latest error of each node that was tried, as `http://HOST:PORT: …`. If the node
        /// responded at all, the text starts with the status of its last response.
        said: Vec<String>,
    },

    /// No node can receive the session's metadata or the write's condition, because of a proxy. The
    /// client did not rely on any response that lacked them, and the session has lost nothing.
    #[error("the request cannot reach {node} intact{}: {reason}", fate_suffix(*write))]
    Undeliverable {
        /// The first node, as `http://HOST:PORT`.
        node: String,
        /// The fault of the path to that node.
        reason: String,
        /// Whether an earlier attempt applied the write; `None` for a read.
        write: Option<Fate>,
    },

    /// The value does not deserialize into the requested type. The session's causal context still
    /// records the read.
    #[error("the value of {key:?} is not of the type requested: {reason}")]
    OtherType {
        /// The key that was read.
        key: String,
        /// The deserializer's error message.
        reason: String,
    },
}

fn fate_suffix(write: Option<Fate>) -> String {
    write.map_or_else(String::new, |fate| format!(", and {fate}"))
}

fn first_failure(results: &[WriteResult]) -> String {
    let describe = |it: &WriteResult| {
        Some(format!(
            "{:?} got {} {}",
            it.key,
            it.status,
            it.error.as_ref()?
        ))
    };
    results.iter().find_map(describe).unwrap_or_default()
}

fn summary(said: &[String]) -> &'static str {
    match first_status(said) {
        Some(_) => "no node served the request",
        None => "no answer",
    }
}

/// Finds a status in the texts of [`Error::NoAnswer`]. A field for it would break the patterns of
/// existing programs.
fn first_status(said: &[String]) -> Option<u16> {
    said.iter().find_map(|text| {
        let (_node, error) = text.split_once(": ")?;
        error.split(' ').next()?.parse().ok()
    })
}

impl Error {
    /// Returns the HTTP status behind an [`Error::Refused`], [`Error::Denied`],
    /// [`Error::Rejected`], [`Error::NeedsUpgrade`] or [`Error::NoAnswer`]. For the last, it is
    /// from the last response of the first node that responded, and `None` if no node did.
    pub fn status(&self) -> Option<u16> {
        match self {
            Self::Refused { status, .. }
            | Self::Denied { status, .. }
            | Self::NeedsUpgrade { status, .. } => Some(*status),
            Self::Rejected { cause, .. } => Some(cause.status()),
            Self::NoAnswer { said, .. } => first_status(said),
            _ => None,
        }
    }

    /// True if nodes respond, but lack a write that the session depends on. With
    /// [`Session::prefer_available`](crate::Session::prefer_available), a call skips it.
    pub fn is_unsatisfied(&self) -> bool {
        match self {
            Self::NoAnswer { said, .. } => {
                let mut responses = said.iter().filter_map(|text| text.split_once(": "));
                responses.any(|(_node, response)| is_unsatisfied(response))
            }
            Self::Refused { reason, .. } => reason.starts_with(UNSATISFIED),
            _ => false,
        }
    }

    /// True for an [`Error::Refused`] that came from a proxy or another server, not from a node.
    pub fn is_foreign(&self) -> bool {
        matches!(self, Self::Refused { reason, .. } if reason.starts_with(FOREIGN))
    }

    /// Returns whether the failed write took effect. For a failed read, returns
    /// `Fate::DidNotHappen`.
    pub fn write(&self) -> Fate {
        match self {
            Self::Refused { write, .. }
            | Self::Denied { write, .. }
            | Self::Tls { write, .. }
            | Self::NoAnswer { write, .. }
            | Self::Undeliverable { write, .. } => write.unwrap_or(Fate::DidNotHappen),
            Self::Rejected { write, .. } | Self::NeedsUpgrade { write, .. } => *write,
            Self::Incomplete(results)
                if results.iter().any(|it| it.status < 300 || it.is_in_doubt) =>
            {
                Fate::MayHaveHappened
            }
            Self::Input(_) | Self::Changed(_) | Self::Incomplete(_) | Self::OtherType { .. } => {
                Fate::DidNotHappen
            }
        }
    }
}

/// The current state of a key whose conditional write was rejected.
#[derive(Debug, Clone)]
pub struct Changed {
    /// The key's current version; pass it to `if_unchanged` to try again.
    pub version: Version,
    /// The key that has changed.
    pub key: String,
    pub(crate) value: Option<Arc<RawValue>>,
}

impl Changed {
    /// Returns the key's current value, or `None` if the key does not exist or the session's access
    /// token may not read it. [`Changed::version`] is valid in either case.
    ///
    /// # Errors
    /// [`Error::OtherType`] if the value does not deserialize into `T`.
    pub fn value<T: DeserializeOwned>(&self) -> Result<Option<T>, Error> {
        let value = self.value.as_deref();
        value.map(|value| parse_value(&self.key, value)).transpose()
    }
}

/// Deserializes a value; `key` is only used in the error.
pub(crate) fn parse_value<T: DeserializeOwned>(key: &str, value: &RawValue) -> Result<T, Error> {
    serde_json::from_str(value.get()).map_err(|error| Error::OtherType {
        key: key.to_owned(),
        reason: error.to_string(),
    })
}
