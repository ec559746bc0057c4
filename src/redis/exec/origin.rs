//! The sender of a command: a client of this node, or a peer. This module holds the few rules that
//! depend on the sender.

use std::task;
use std::time::Duration;

use tokio::time::Instant;

use crate::redis::resp::error::CommandError;
use crate::redis::resp::output::Output;

/// Replies are sent once they have this size, even if further requests are ready.
pub(crate) const SEND_BYTES: usize = 64 << 10;

/// A node takes a peer's response up to this size even if it has no room in its budget.
pub(crate) const ASSURED_BYTES: usize = 2 * SEND_BYTES;

/// Buffered replies are sent after this time at the latest, because clients resend a pipeline that
/// gets no reply for too long.
const SEND_INTERVAL: Duration = Duration::from_millis(200);

/// The sender of a command.
#[derive(Clone, Copy)]
pub(crate) enum Origin<'a> {
    /// A client of this node. The function sends as many buffered replies as the client's socket
    /// accepts without blocking.
    Client(&'a dyn Fn(&mut Output, &mut task::Context<'_>)),
    /// A node of this site, which takes this node for the site's home.
    Peer,
    /// The home of another site, whose command has keys that this site serves.
    OtherSite,
    /// The node that would normally run the command (its home). It has delegated the command to
    /// this node, which stores the command's keys.
    Home,
}

impl Origin<'_> {
    /// True if a peer has sent the command to this node as its home.
    pub(crate) fn is_relayed(self) -> bool {
        matches!(self, Self::Peer | Self::OtherSite)
    }

    /// True if a command that has failed with `error` is returned unanswered to the node that sent
    /// it, which then tries again.
    pub(crate) fn takes_back(self, error: &CommandError) -> bool {
        !matches!(self, Self::Client(_)) && error.is_transient()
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
