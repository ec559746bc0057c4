//! This node's requests on one connection to a peer. Any thread may send them.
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
    /// A message of one chunk is free.
    pub(crate) _charge: Option<Charge>,
}

/// The reason why a request has no response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RelayFailure {
    /// Nothing has run.
    NotTaken,
    /// The commands may have run.
    Unanswered,
}

/// A request with which an owner calls its delegation's home back.
pub(crate) type CallbackRequest = (Arc<RelayChannel>, RelayId, RelayMessage);

type RelayResult = Result<RelayMessage, RelayFailure>;

#[derive(Debug, Default)]
struct Awaited {
    latest: RelayId,
    replies: BTreeMap<RelayId, oneshot::Sender<RelayResult>>,
    /// The receivers of the callbacks of delegations.
    callbacks: BTreeMap<RelayId, mpsc::Sender<CallbackRequest>>,
    is_closed: bool,
}

/// The sending end of a connection that the `Site` actor owns.
#[derive(Debug)]
pub struct RelayChannel {
    /// The other end.
    pub peer: Address,
    outgoing: mpsc::Sender<RelayFrame>,
    awaited: Mutex<Awaited>,
    /// The states of the node's scripts at the start of the connection, and as the peer has them.
    pub(crate) scripts_at_start: OnceLock<u64>,
    pub(crate) scripts_sent: tokio::sync::Mutex<u64>,
}

/// Forgets a request whose caller has gone.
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

    /// Like [`RelayChannel::relay`], to an owner of the commands' keys that is not their home.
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

    /// Passes a callback on, or declines it if it was discarded or its delegation has ended.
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

    /// A detour ends with this connection, so its caller need not know whether the step has left.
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

    /// Leaves all requests unanswered.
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
