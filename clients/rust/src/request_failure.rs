//! The ways in which a request can fail to get a response.

use std::error::Error;

use crate::Fate;

/// A request that got no complete response.
#[derive(Debug)]
pub struct Failure {
    /// If the request was a write, whether it may have taken effect.
    pub write: Fate,
    /// The cause, as one line.
    pub reason: String,
    /// The class of the cause.
    pub kind: FailureKind,
}

/// How a request failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FailureKind {
    /// The node did not respond before the deadline.
    Timeout,
    /// The node refused or broke the connection.
    Broken,
    /// A reused idle connection broke. Nodes close idle connections routinely, so the client does
    /// not record this as a failure of the node.
    Idle,
    /// The TLS handshake failed in a way that another attempt would repeat. Nothing was sent.
    Tls,
}

impl Failure {
    pub(crate) fn timeout(write: Fate) -> Self {
        Self {
            write,
            reason: "no answer in time".to_owned(),
            kind: FailureKind::Timeout,
        }
    }

    pub(crate) fn broken(write: Fate, error: &dyn Error) -> Self {
        let reason = match error.source() {
            Some(cause) => format!("{error}: {cause}"),
            None => error.to_string(),
        };
        let kind = FailureKind::Broken;
        Self {
            write,
            reason,
            kind,
        }
    }
}
