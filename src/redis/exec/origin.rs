//! The sender of a command: a client of this node, or a peer. This module holds the few rules that
//! depend on the sender.

use std::task;
use std::time::Duration;

use tokio::time::Instant;

use crate::core::id::Scope;
use crate::redis::resp::error::CommandError;
use crate::redis::resp::output::Output;

/// Replies are sent once they have this size, even if further requests are ready.
pub(crate) const SEND_BYTES: usize = 64 << 10;

/// Buffered replies are sent after this time at the latest, because clients resend a pipeline that
/// gets no reply for too long.
const SEND_INTERVAL: Duration = Duration::from_millis(200);

/// The sender of a command.
#[derive(Clone, Copy)]
pub(crate) enum Origin<'a> {
    /// A client of this node. The function sends as many buffered replies as the client's socket
    /// accepts without blocking.
    Client(&'a dyn Fn(&mut Output, &mut task::Context<'_>)),
    /// A peer that has relayed the command, because that peer regards this node as the home (the
    /// executing node) for the keys of this scope.
    Peer(Scope),
    /// The node that would normally run the command (its home). It has delegated the command to
    /// this node, which stores the command's keys.
    Home,
}

impl Origin<'_> {
    pub(crate) fn relayed_in(self) -> Option<Scope> {
        match self {
            Self::Client(_) | Self::Home => None,
            Self::Peer(scope) => Some(scope),
        }
    }

    /// True if a command that has failed with `error` is returned unanswered to the node that sent
    /// it. That node may be able to retry the command or run it elsewhere.
    pub(crate) fn takes_back(self, error: &CommandError, is_decision: bool) -> bool {
        // A decision (a command that can grant a lock) may run only on this node. Returning the
        // decision to its sender therefore helps only if the error is transient.
        let has_remedy =
            error.is_transient() || !is_decision && !matches!(error, CommandError::NotGranted(_));
        !matches!(self, Self::Client(_)) && error.is_refusal() && has_remedy
    }
}

/// Tells when a long pipeline or transaction must send the replies that it has so far.
#[derive(Debug, Default)]
pub(crate) struct SendTimer(Option<Instant>);

impl SendTimer {
    /// True once [`SEND_INTERVAL`] has passed since the first call. The next call begins a new
    /// interval.
    pub(crate) fn is_due(&mut self) -> bool {
        let now = Instant::now();
        self.0.get_or_insert(now + SEND_INTERVAL);
        self.0.take_if(|it| *it <= now).is_some()
    }
}
