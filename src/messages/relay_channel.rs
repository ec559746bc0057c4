//! Sends relayed Redis commands and other requests on one connection to a peer, and matches the
//! responses to them. Any thread may send requests.
//!
//! A request has no timeout. The peer answers it in bounded time, or else its link breaks.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use bytes::Bytes;
use tokio::sync::{mpsc, oneshot};

use crate::budget::Charge;
use crate::core::id::{Address, Scope};
use crate::core::wire::relay::{Chunk, DetourId, DetourStep, RelayFrame, RelayId};

/// A whole request or response.
#[derive(Debug)]
pub struct RelayMessage {
    /// The head and the body.
    pub bytes: Bytes,
    /// Counts the bytes against the response budget until the message is dropped. `None` for a
    /// message that arrived in a single chunk.
    pub(crate) _charge: Option<Charge>,
}

/// The reason why a request has no response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RelayFailure {
    /// The peer did not get or did not accept the request. No command has run.
    NotTaken,
    /// The request was sent, but no response arrived. The commands may have run.
    Unanswered,
}

/// A callback: a request from an owner that runs delegated commands to the home that delegated
/// them. It comes with the connection and the request ID for the response.
pub(crate) type CallbackRequest = (Arc<RelayChannel>, RelayId, RelayMessage);

type RelayResult = Result<RelayMessage, RelayFailure>;

/// The requests on one connection that still wait for their responses.
#[derive(Debug, Default)]
struct Awaited {
    latest: RelayId,
    replies: BTreeMap<RelayId, oneshot::Sender<RelayResult>>,
    /// For each delegation in progress, the channel to the task that handles its callbacks.
    callbacks: BTreeMap<RelayId, mpsc::Sender<CallbackRequest>>,
    is_closed: bool,
}

/// The sending end of a connection that the `Site` actor owns.
#[derive(Debug)]
pub struct RelayChannel {
    /// The peer at the other end of the connection.
    pub peer: Address,
    outgoing: mpsc::Sender<RelayFrame>,
    awaited: Mutex<Awaited>,
    /// Two positions in the change history of this node's script cache: at the start of the
    /// connection, and up to which the peer has been sent the changes.
    pub(crate) scripts_at_start: OnceLock<u64>,
    pub(crate) scripts_sent: tokio::sync::Mutex<u64>,
}

/// A guard for a request in progress. Dropping it stops waiting for the response and for callbacks.
pub(crate) struct Registration<'a>(&'a RelayChannel, pub(crate) RelayId);

impl Drop for Registration<'_> {
    fn drop(&mut self) {
        let mut awaited = self.0.awaited();
        awaited.replies.remove(&self.1);
        awaited.callbacks.remove(&self.1);
    }
}

impl RelayChannel {
    pub(crate) fn new(peer: Address, outgoing: mpsc::Sender<RelayFrame>) -> Self {
        Self {
            peer,
            outgoing,
            awaited: Mutex::default(),
            scripts_at_start: OnceLock::new(),
            scripts_sent: tokio::sync::Mutex::default(),
        }
    }

    /// Queues frames. Returns false if the connection has ended before the last one.
    pub(crate) async fn send(&self, frames: impl IntoIterator<Item = RelayFrame>) -> bool {
        for frame in frames {
            if self.outgoing.send(frame).await.is_err() {
                return false;
            }
        }
        true
    }

    /// Sends commands, and waits for the response.
    ///
    /// # Errors
    /// If the peer declines or abandons them, or the connection ends.
    pub async fn relay(&self, request: Bytes) -> RelayResult {
        self.call(|id| Chunk::split(id, request).map(RelayFrame::Request))
            .await
    }

    /// Like [`RelayChannel::relay`], but delegates the commands: their home sends them to an owner
    /// of their keys. That owner's requests back to the home arrive on `callbacks`.
    pub(crate) async fn delegate(
        &self,
        request: Bytes,
        callbacks: mpsc::Sender<CallbackRequest>,
    ) -> RelayResult {
        self.call(|id| {
            self.awaited().callbacks.insert(id, callbacks);
            Chunk::split(id, request).map(RelayFrame::Delegation)
        })
        .await
    }

    /// Sends a request to the task at the peer that waits for the response to `delegation`.
    pub(crate) async fn call_back(&self, delegation: RelayId, request: Bytes) -> RelayResult {
        self.call(|id| {
            Chunk::split(id, request).map(move |it| RelayFrame::Callback(delegation, it))
        })
        .await
    }

    /// Passes a callback to the task that waits for `delegation`. Declines the callback if its
    /// bytes were discarded (`message` is `None`), or if the delegation has ended.
    pub(crate) fn receive_callback(
        self: &Arc<Self>,
        delegation: RelayId,
        id: RelayId,
        message: Option<RelayMessage>,
    ) {
        let receiver = self.awaited().callbacks.get(&delegation).cloned();
        if receiver
            .zip(message)
            .is_none_or(|(it, message)| it.try_send((self.clone(), id, message)).is_err())
        {
            self.clone().decline(id);
        }
    }

    /// Sends one step of a detour (a connection through a third node). A failure is not reported,
    /// because the detour ends together with this connection.
    pub(crate) async fn send_detour(&self, id: DetourId, step: DetourStep) {
        self.send([RelayFrame::Detour(id.into(), step)]).await;
    }

    pub(crate) async fn ask_for_handover(&self, scope: Scope) -> RelayResult {
        self.call(|id| [RelayFrame::Handover(id, scope)]).await
    }

    pub(crate) async fn respond(&self, id: RelayId, response: Bytes) {
        self.send(Chunk::split(id, response).map(RelayFrame::Response))
            .await;
    }

    /// Tells the peer, without waiting, that nothing of its request has run.
    pub(crate) fn decline(self: Arc<Self>, id: RelayId) {
        actix_rt::spawn(async move { self.send([RelayFrame::Busy(id)]).await });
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

    pub(crate) fn register(&self, reply: oneshot::Sender<RelayResult>) -> Option<Registration<'_>> {
        let mut awaited = Some(self.awaited()).filter(|it| !it.is_closed)?;
        awaited.latest += 1;
        let id = awaited.latest;
        awaited.replies.insert(id, reply);
        Some(Registration(self, id))
    }

    /// Passes the result of a request to its caller.
    pub(crate) fn complete(&self, id: RelayId, result: RelayResult) {
        let reply = self.awaited().replies.remove(&id);
        if let Some(reply) = reply {
            let _ = reply.send(result);
        }
    }

    /// Fails all waiting requests as [`RelayFailure::Unanswered`], and refuses further ones.
    pub(crate) fn close(&self) {
        let mut awaited = self.awaited();
        awaited.is_closed = true;
        awaited.replies.clear();
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.outgoing.is_closed()
    }

    pub(crate) async fn ended(&self) {
        self.outgoing.closed().await;
    }

    fn awaited(&self) -> MutexGuard<'_, Awaited> {
        self.awaited.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
