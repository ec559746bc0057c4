//! Sends relayed Redis commands and other requests on one connection to a peer, and matches the
//! responses to them. Any thread may send requests.
//!
//! A request has no timeout. The peer answers in bounded time, or else the link to the peer breaks.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use bytes::Bytes;
use tokio::sync::{mpsc, oneshot};

use crate::budget::Charge;
use crate::core::id::Address;
use crate::core::wire::relay::{Chunk, DetourId, DetourStep, RelayFrame, RelayId};

/// A relayed request or response, reassembled from its chunks.
#[derive(Debug)]
pub struct RelayMessage {
    /// The encoded message: a header, followed by the body.
    pub bytes: Bytes,
    /// Counts the bytes against the node's memory budget for responses until the message is
    /// dropped. `None` for a message that arrived in a single chunk.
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

/// A callback request, with the connection and the request ID for its response. A home (the node
/// that runs a site's Redis commands) can delegate commands to an owner of the commands' keys. A
/// callback is a request from that owner back to the home.
pub(crate) type CallbackRequest = (Arc<RelayChannel>, RelayId, RelayMessage);

type RelayResult = Result<RelayMessage, RelayFailure>;

/// The requests on one connection that still wait for their responses.
#[derive(Debug, Default)]
struct Awaited {
    latest: RelayId,
    replies: BTreeMap<RelayId, oneshot::Sender<RelayResult>>,
    /// For each request in progress that delegates commands to the peer, the channel to the task
    /// that handles the peer's callbacks.
    callbacks: BTreeMap<RelayId, mpsc::Sender<CallbackRequest>>,
    is_closed: bool,
}

/// Sends requests and responses for relayed Redis commands on one connection to a peer, and matches
/// the peer's responses to their requests. The `Site` actor owns the connection.
#[derive(Debug)]
pub struct RelayChannel {
    /// The peer at the other end of the connection.
    pub peer: Address,
    outgoing: mpsc::Sender<RelayFrame>,
    urgent: Option<mpsc::UnboundedSender<RelayFrame>>,
    awaited: Mutex<Awaited>,
    /// Positions in the change history of this node's script cache. `scripts_at_start` is the
    /// position when the connection opened, and `scripts_sent` is the position up to which the peer
    /// has been sent the changes.
    pub(crate) scripts_at_start: OnceLock<u64>,
    pub(crate) scripts_sent: tokio::sync::Mutex<u64>,
}

/// A guard for a request in progress. Dropping the guard stops waiting for the response and for
/// callbacks.
pub(crate) struct Registration<'a>(&'a RelayChannel, pub(crate) RelayId);

impl Drop for Registration<'_> {
    fn drop(&mut self) {
        let mut awaited = self.0.awaited();
        awaited.replies.remove(&self.1);
        awaited.callbacks.remove(&self.1);
    }
}

impl RelayChannel {
    pub(crate) fn new(
        peer: Address,
        outgoing: mpsc::Sender<RelayFrame>,
        urgent: Option<mpsc::UnboundedSender<RelayFrame>>,
    ) -> Self {
        Self {
            peer,
            outgoing,
            urgent,
            awaited: Mutex::default(),
            scripts_at_start: OnceLock::new(),
            scripts_sent: tokio::sync::Mutex::default(),
        }
    }

    /// Queues frames for the peer. Returns false if the connection ends before all are queued.
    pub(crate) async fn send(&self, frames: impl IntoIterator<Item = RelayFrame>) -> bool {
        for frame in frames {
            if self.outgoing.send(frame).await.is_err() {
                return false;
            }
        }
        true
    }

    /// Sends a small frame ahead of the queued ones. A detour drops the frame, because only a direct
    /// link shows that two nodes get each other's pushes.
    pub(crate) fn send_urgent(&self, frame: RelayFrame) {
        if let Some(urgent) = &self.urgent {
            // The send fails only if the connection has ended.
            let _ = urgent.send(frame);
        }
    }

    /// Sends Redis commands for the peer to run, and waits for the response.
    ///
    /// # Errors
    /// If the peer declines or abandons the commands, or the connection ends.
    pub async fn relay(&self, request: Bytes) -> RelayResult {
        self.call(|id| Chunk::split(id, request).map(RelayFrame::Request))
            .await
    }

    /// Like [`RelayChannel::relay`], but for commands that this node, as their home, delegates to
    /// an owner of the commands' keys. While the owner runs the commands, it may send requests
    /// back. Those requests arrive on `callbacks`.
    pub(crate) async fn delegate(
        &self,
        request: Bytes,
        callbacks: mpsc::Sender<CallbackRequest>,
    ) -> RelayResult {
        self.call(|id| {
            self.awaited().callbacks.insert(id, callbacks);
            Chunk::split(id, request).map(RelayFrame::Request)
        })
        .await
    }

    /// Sends a request back to the peer that has delegated commands to this node, and waits for the
    /// response. `delegation` is the ID of the peer's request.
    pub(crate) async fn call_back(&self, delegation: RelayId, request: Bytes) -> RelayResult {
        self.call(|id| {
            Chunk::split(id, request).map(move |it| RelayFrame::Callback(delegation, it))
        })
        .await
    }

    /// Passes a callback to the task that waits for `delegation`. Declines the callback if the
    /// callback's bytes were discarded (`message` is `None`), or if the delegation has ended.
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

    /// Sends one message of a detour (a connection through a third node). A failure is not
    /// reported, because the detour ends together with this connection.
    pub(crate) async fn send_detour(&self, id: DetourId, step: DetourStep) {
        self.send([RelayFrame::Detour(id.into(), step)]).await;
    }

    /// Asks the peer for its [`Holdings`](crate::core::wire::relay::Holdings).
    pub(crate) async fn survey(&self) -> RelayResult {
        self.call(|id| [RelayFrame::Survey(id)]).await
    }

    pub(crate) async fn respond(&self, id: RelayId, response: Bytes) {
        self.send(Chunk::split(id, response).map(RelayFrame::Response))
            .await;
    }

    /// Tells the peer that its request `id` was declined and that none of the request's commands
    /// has run. The frame is sent from a background task.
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
