//! Communication between nodes. A *call* is one request to a peer, with its response. A *link* is a
//! persistent connection for small, frequent messages, such as heartbeats and new writes.
//!
//! Nodes reach each other only through [`PeerTransport`], so that tests can run whole clusters of
//! the real actors over a simulated network. The real implementation uses HTTP for calls and TCP
//! for links, both inside TLS if the node has a cluster secret.

pub mod call_slots;
pub mod dial;
pub mod handshake;
pub mod http;
mod lookup;
mod progress;
pub mod sealed;
pub mod stream;
pub mod tcp;
#[cfg(test)]
pub(crate) mod testing;
mod timeout;
pub mod tls;

use std::task::{Context, Poll};
use std::time::Duration;
use std::{fmt, io};

use bytes::Bytes;
use futures::future::LocalBoxFuture;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::Instant;

use self::handshake::HandshakeError;
pub use self::timeout::CallTimeout;
use crate::core::id::Address;
use crate::core::wire::envelope::Rejection;
pub use crate::core::wire::link::LINK_FIRST_BYTE;

/// The kind of a call, which is an HTTP request to a peer. Each kind has a route below
/// `/internal/v1/`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Call {
    /// Fetches a large write that the peer has announced on the link.
    Write,
    /// Fetches one page of a repair: writes that this node is missing.
    Join,
    /// Forwards a client's request for a key of the peer's shard.
    Forward,
    /// Asks for a summary of which writes the peer has, so that an export can be checked for
    /// completeness.
    Report,
    /// Polls the peer for the changes that this node's watches are waiting for.
    Feeds,
    /// Asks for the peer's status report, for the status of the cluster.
    Inspect,
    /// Tells the peer to dismiss its reports of data loss.
    Dismiss,
}

impl Call {
    /// All kinds of call.
    pub const ALL: [Self; 7] = [
        Self::Write,
        Self::Join,
        Self::Forward,
        Self::Report,
        Self::Feeds,
        Self::Inspect,
        Self::Dismiss,
    ];

    /// Returns the last segment of the call's route, which is also its metric label.
    pub fn name(self) -> &'static str {
        match self {
            Self::Write => "write",
            Self::Join => "join",
            Self::Forward => "forward",
            Self::Report => "report",
            Self::Feeds => "feeds",
            Self::Inspect => "inspect",
            Self::Dismiss => "dismiss",
        }
    }
}

/// The reason why a call to a peer failed. The peer may or may not have acted on the call.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// No connection was made, so the peer has not acted on the call.
    #[error("unreachable: {0}")]
    Unreachable(String),
    /// The connection broke.
    #[error("broken off: {0}")]
    BrokenOff(String),
    /// The call made no progress for this long.
    #[error("no answer within {0:?}")]
    TimedOut(Duration),
    /// The peer answered with this HTTP status; it has not acted on the call.
    #[error("refused with status {0}")]
    Refused(u16),
    /// The call reached another node or cluster than it was meant for; nothing was applied.
    #[error("rejected: {0}")]
    Rejected(Box<Rejection>),
}

impl CallError {
    /// The peer is overloaded or stopping, and has not acted on the call.
    pub const UNAVAILABLE: Self = Self::Refused(503);

    /// True if the peer may have acted on the call despite the error.
    pub fn may_have_acted(&self) -> bool {
        match self {
            Self::Unreachable(_) | Self::Refused(_) | Self::Rejected(_) => false,
            Self::BrokenOff(_) | Self::TimedOut(_) => true,
        }
    }
}

/// A pooled connection for calls is not reused after it has been idle for this long. Firewalls and
/// NAT gateways commonly drop an idle connection after four minutes.
pub const POOL_IDLE_TIMEOUT: Duration = Duration::from_secs(180);

/// The connection that carries a link: an ordered, reliable stream of bytes in each direction.
/// Dropping the stream closes the connection after the flushed bytes.
pub trait LinkStream: AsyncRead + AsyncWrite + Unpin + Send + fmt::Debug {
    /// Closes the connection and discards the bytes that have not been delivered. A plain close
    /// would deliver those bytes once a partition heals.
    fn reset(self: Box<Self>);

    /// A cheap check before a read. Returns `Pending`, and arranges a wake-up, only if a read would
    /// also be pending. `Ready` does not promise any bytes.
    fn poll_readable(&self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    /// True if the connection is authenticated and encrypted with a cluster secret.
    fn is_encrypted(&self) -> bool {
        false
    }

    /// True if this node would use another cluster secret for a new connection than this connection
    /// uses. That happens when the first entry of the secret file changes.
    fn is_outdated(&self) -> bool {
        false
    }
}

impl LinkStream for Box<dyn LinkStream> {
    fn reset(self: Box<Self>) {
        <dyn LinkStream>::reset(*self);
    }

    fn poll_readable(&self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.as_ref().poll_readable(context)
    }

    fn is_encrypted(&self) -> bool {
        self.as_ref().is_encrypted()
    }

    fn is_outdated(&self) -> bool {
        self.as_ref().is_outdated()
    }
}

/// The interface through which a node reaches its peers. Each thread has its own transport, so a
/// transport need not be `Send`.
pub trait PeerTransport: fmt::Debug {
    /// Sends a request to `to` and returns the response. Fails once the call has made no progress
    /// for `timeout`, however long the call takes in total.
    fn call(
        &self,
        to: Address,
        call: Call,
        body: Bytes,
        timeout: CallTimeout,
    ) -> LocalBoxFuture<'static, Result<Bytes, CallError>>;

    /// Opens a connection for a link to `to`. The future has no deadline; drop it to give up.
    fn connect(&self, to: Address) -> LocalBoxFuture<'static, io::Result<Box<dyn LinkStream>>>;

    /// Runs the TLS handshake on a connection from [`Self::connect`], using this node's first
    /// cluster secret. If the node connects without a secret, the connection stays in plaintext.
    /// The future has no deadline.
    fn secure(
        &self,
        stream: Box<dyn LinkStream>,
    ) -> LocalBoxFuture<'static, Result<Box<dyn LinkStream>, HandshakeError>> {
        Box::pin(std::future::ready(Ok(stream)))
    }

    /// Returns the time at which bytes of a large HTTP response last arrived from the peer `from`.
    /// Such bytes show that the peer is alive even if they delay its heartbeats. Small responses do
    /// not count, so they cannot hide that the heartbeats' own connection is dead.
    fn last_response_bytes(&self, from: Address) -> Option<Instant>;

    /// True if the HTTP server at `address` is a causet node. This distinguishes a node that
    /// refuses a link from an unrelated server.
    fn is_causet_node(&self, address: Address) -> LocalBoxFuture<'static, bool>;

    /// Discards the pooled connections to `to`, so that the next call opens a new connection.
    fn disconnect(&self, to: Address);
}
