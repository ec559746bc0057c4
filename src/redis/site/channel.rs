//! This node's requests on one connection to a peer. Any thread may send them.
//!
//! A request has no timeout. The peer answers it in bounded time, or else its link breaks.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use tokio::sync::{mpsc, oneshot};

use super::assembly::RelayMessage;
use super::scripts::Moment;
use crate::core::id::{Address, Scope};
use crate::core::wire::relay::{Chunk, RelayFrame, RelayId};

/// The reason why a request has no response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::redis) enum RelayFailure {
    /// Nothing has run.
    NotTaken,
    /// The commands may have run.
    Unanswered,
}

type RelayResult = Result<RelayMessage, RelayFailure>;

#[derive(Debug, Default)]
struct Awaited {
    latest: RelayId,
    replies: BTreeMap<RelayId, oneshot::Sender<RelayResult>>,
    is_closed: bool,
}

#[derive(Debug)]
pub(in crate::redis) struct RelayChannel {
    pub(in crate::redis) peer: Address,
    outgoing: mpsc::Sender<RelayFrame>,
    awaited: Mutex<Awaited>,
    /// The states of the node's scripts at the start of the connection, and as the peer has them.
    pub(super) scripts_at_start: Moment,
    pub(super) scripts_sent: tokio::sync::Mutex<Moment>,
}

/// Forgets a request whose caller has gone.
pub(super) struct Registration<'a>(&'a RelayChannel, pub(super) RelayId);

impl Drop for Registration<'_> {
    fn drop(&mut self) {
        self.0.awaited().replies.remove(&self.1);
    }
}

impl RelayChannel {
    pub(in crate::redis) fn new(
        peer: Address,
        outgoing: mpsc::Sender<RelayFrame>,
        scripts_at_start: Moment,
    ) -> Self {
        Self {
            peer,
            outgoing,
            awaited: Mutex::default(),
            scripts_at_start,
            scripts_sent: tokio::sync::Mutex::default(),
        }
    }

    /// Queues frames. Returns false if the connection has ended before the last one.
    pub(in crate::redis) async fn send(
        &self,
        frames: impl IntoIterator<Item = RelayFrame>,
    ) -> bool {
        for frame in frames {
            if self.outgoing.send(frame).await.is_err() {
                return false;
            }
        }
        true
    }

    pub(in crate::redis) async fn relay(&self, request: Bytes) -> RelayResult {
        self.call(|id| Chunk::split(id, request).map(RelayFrame::Request))
            .await
    }

    pub(in crate::redis) async fn ask_for_handover(&self, scope: Scope) -> RelayResult {
        self.call(|id| [RelayFrame::Handover(id, scope)]).await
    }

    pub(in crate::redis) async fn respond(&self, id: RelayId, response: Bytes) {
        self.send(Chunk::split(id, response).map(RelayFrame::Response))
            .await;
    }

    async fn call<F: IntoIterator<Item = RelayFrame>>(
        &self,
        frames: impl FnOnce(RelayId) -> F,
    ) -> RelayResult {
        let (reply, response) = oneshot::channel();
        let registration = self.register(reply).ok_or(RelayFailure::NotTaken)?;
        if !self.send(frames(registration.1)).await {
            return Err(RelayFailure::NotTaken);
        }
        response.await.unwrap_or(Err(RelayFailure::Unanswered))
    }

    pub(super) fn register(&self, reply: oneshot::Sender<RelayResult>) -> Option<Registration<'_>> {
        let mut awaited = Some(self.awaited()).filter(|it| !it.is_closed)?;
        awaited.latest += 1;
        let id = awaited.latest;
        awaited.replies.insert(id, reply);
        Some(Registration(self, id))
    }

    /// Passes the result of a request to its caller.
    pub(in crate::redis) fn complete(&self, id: RelayId, result: RelayResult) {
        let reply = self.awaited().replies.remove(&id);
        if let Some(reply) = reply {
            let _ = reply.send(result);
        }
    }

    /// Leaves all requests unanswered.
    pub(super) fn close(&self) {
        let mut awaited = self.awaited();
        awaited.is_closed = true;
        awaited.replies.clear();
    }

    pub(in crate::redis) fn has_ended(&self) -> bool {
        self.outgoing.is_closed()
    }

    fn awaited(&self) -> MutexGuard<'_, Awaited> {
        self.awaited.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
