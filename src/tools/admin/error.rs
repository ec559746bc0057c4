//! The errors of the admin client. Each displays as one line.

use std::time::Duration;

use causet_client::Fate;
use causet_client::internal::{Failure, FailureKind};

use super::denial::Denial;
use super::endpoint::Endpoint;
use super::response::Response;

/// A request fails once its replica has made no progress for this long. This exceeds 30 s, the
/// longest time for which a replica holds a waiting request by default.
pub(crate) const STALL_TIMEOUT: Duration = Duration::from_secs(35);

/// The reason why a request was denied, or got no complete response.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum RequestError {
    /// The connection could not be opened. The request was not sent.
    #[error("{0}")]
    ConnectFailed(String),
    /// The connection was not accepted in time. The request was not sent.
    #[error("no connection within {0:?}")]
    ConnectTimedOut(Duration),
    /// The connection broke, or the response was malformed or too long. The request may have taken
    /// effect.
    #[error("{0}")]
    Interrupted(String),
    /// The response was not complete in time. The request may have taken effect.
    #[error("no response within {0:?}")]
    TimedOut(Duration),
    /// The node refused the command's credentials, or the command refused the node's certificate.
    /// The request had no effect.
    #[error(transparent)]
    Denied(#[from] Denial),
}

impl From<Failure> for RequestError {
    fn from(failure: Failure) -> Self {
        let is_unsent = failure.write == Fate::DidNotHappen;
        match failure.kind {
            FailureKind::Tls => Self::Denied(Denial::of_handshake(&failure.reason)),
            FailureKind::Timeout if is_unsent => Self::ConnectTimedOut(STALL_TIMEOUT),
            FailureKind::Timeout => Self::TimedOut(STALL_TIMEOUT),
            _ if is_unsent => Self::ConnectFailed(failure.reason),
            _ => Self::Interrupted(failure.reason),
        }
    }
}

impl RequestError {
    /// True if the replica may have received the request and acted on it.
    pub(crate) fn may_have_taken_effect(&self) -> bool {
        matches!(self, Self::Interrupted(_) | Self::TimedOut(_))
    }
}

/// The reason why a call to a replica failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum AdminError {
    /// No complete response arrived. `cause` tells whether the request may have taken effect.
    #[error("no response from {node}{}", describe(cause))]
    NoResponse { node: Endpoint, cause: RequestError },
    /// The response had an error status, or its body did not have the expected format.
    #[error("{node} did not respond like a causet replica: {}", response.summary())]
    Unexpected { node: Endpoint, response: Response },
    /// The node refused the command's credentials, or the command refused the node's certificate.
    /// The request had no effect.
    #[error("cannot use {node}: {denial}")]
    Denied { node: Endpoint, denial: Denial },
}

impl AdminError {
    /// Returns the error for a request to `node` that failed with `cause`.
    pub(crate) fn at(node: &Endpoint, cause: impl Into<RequestError>) -> Self {
        let node = node.clone();
        match cause.into() {
            RequestError::Denied(denial) => Self::Denied { node, denial },
            cause => Self::NoResponse { node, cause },
        }
    }

    /// Returns the denial if the call failed because of a token or a certificate.
    pub(crate) fn denial(&self) -> Option<&Denial> {
        match self {
            Self::Denied { denial, .. } => Some(denial),
            Self::NoResponse { .. } | Self::Unexpected { .. } => None,
        }
    }

    pub(super) fn unexpected(node: &Endpoint, response: Response) -> Self {
        let node = node.clone();
        Self::Unexpected { node, response }
    }
}

/// Formats `cause` as the suffix of the message "no response from HOST:PORT". The suffix gives
/// either the time limit or the reason.
fn describe(cause: &RequestError) -> String {
    match cause {
        RequestError::ConnectTimedOut(limit) | RequestError::TimedOut(limit) => {
            format!(" within {limit:?}")
        }
        _ => format!(": {cause}"),
    }
}
