//! The state that the handlers share with the socket of their connection.
//!
//! The handlers record which part of a request is arriving. The [`server`](crate::server) layer
//! derives the socket's deadlines and read limits from the recorded phase.

use std::cell::{Cell, OnceCell};
use std::rc::Rc;

use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Instant;

/// Whether a connection is encrypted, and whether its other end is an authenticated peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Channel {
    /// Plain HTTP, from a peer without a secret or from any client.
    #[default]
    Plain,
    /// A client's TLS connection.
    Tls,
    /// A TLS connection whose other end has proved that it has a cluster secret.
    Peer,
}

/// The current [`Phase`] of a connection and the time at which it began. Clones share the state.
#[derive(Debug, Clone)]
pub(crate) struct ConnectionState(Rc<Shared>);

#[derive(Debug)]
struct Shared {
    channel: Channel,
    phase: Cell<(Phase, Instant)>,
    /// Present if the client may pause reading its response without a timeout, as during a watch or
    /// an export. The permit limits the number of such connections.
    pause_permit: OnceCell<Rc<OwnedSemaphorePermit>>,
}

/// The part of a request that the next incoming bytes belong to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Phase {
    /// No byte of the next request has arrived.
    Idle,
    /// Part of a request head has arrived.
    Head,
    /// A body follows headers that have neither `Content-Length` nor `Transfer-Encoding`. The
    /// connection stops reading, because actix-web would parse that body as the next request.
    BodyWithoutLength,
    /// A handler is running. The connection sets no deadline, because the code that reads the body
    /// has its own limits.
    Request,
    /// The server rejected a request before reading its body. It reads and discards up to
    /// `remaining` more bytes, because some clients read the response only after sending the whole
    /// body.
    Draining { remaining: usize },
}

impl ConnectionState {
    pub(crate) fn new(channel: Channel) -> Self {
        Self(Rc::new(Shared {
            channel,
            phase: Cell::new((Phase::Idle, Instant::now())),
            pause_permit: OnceCell::new(),
        }))
    }

    pub(crate) fn channel(&self) -> Channel {
        self.0.channel
    }

    pub(crate) fn phase(&self) -> Phase {
        self.0.phase.get().0
    }

    pub(crate) fn phase_began(&self) -> Instant {
        self.0.phase.get().1
    }

    pub(crate) fn enter(&self, phase: Phase) {
        self.0.phase.set((phase, Instant::now()));
    }

    /// Records that a complete request head has arrived.
    pub(crate) fn begin_request(&self) {
        if !self.has_undeclared_body() {
            self.enter(Phase::Request);
        }
    }

    /// True if the current request has a body but neither `Content-Length` nor `Transfer-Encoding`.
    pub(crate) fn has_undeclared_body(&self) -> bool {
        self.phase() == Phase::BodyWithoutLength
    }

    /// Records that the server rejected the request. The connection then reads at most `remaining`
    /// more bytes.
    pub(crate) fn drain(&self, remaining: usize) {
        self.enter(Phase::Draining { remaining });
    }

    /// Sets how many more bytes of a rejected request's body the server will read and discard.
    /// Unlike [`Self::drain`], does not restart the timeout.
    pub(crate) fn continue_draining(&self, remaining: usize) {
        let since = self.phase_began();
        self.0.phase.set((Phase::Draining { remaining }, since));
    }

    /// Lets the client stop reading for any length of time, provided that its machine still
    /// responds. This lasts until the connection ends.
    pub(crate) fn allow_pauses(&self, permit: impl Into<Rc<OwnedSemaphorePermit>>) {
        // If the connection already has a permit, the new permit is dropped and thus released.
        let _ = self.0.pause_permit.set(permit.into());
    }

    pub(crate) fn allows_pauses(&self) -> bool {
        self.0.pause_permit.get().is_some()
    }

    /// Records that the handler has returned a response.
    pub(crate) fn end_request(&self) {
        if !matches!(self.phase(), Phase::Draining { .. }) {
            self.enter(Phase::Idle);
        }
    }

    /// Records that the server wrote response bytes, and restarts the current timeout. The time
    /// spent on sending a response thus does not count against the client.
    pub(crate) fn record_write(&self) {
        self.enter(self.phase());
    }
}
