//! Sends relayed Redis commands and other requests on one connection to a peer, and matches the
//! responses to them. Any thread may send requests.
//!
//! A request has no timeout. The peer answers in bounded time, or else the link to the peer breaks.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};
use tokio::time::sleep;

use crate::budget::Charge;
use crate::core::id::Address;
use crate::core::wire::relay::{Chunk, MessageKind, RelayFrame, RelayId, ResponseOffer};

/// The interval at which a node looks for the memory for an offered response.
const ROOM_POLL: Duration = Duration::from_millis(10);

/// A message from a peer, reassembled from its chunks.
#[derive(Debug)]
pub struct RelayMessage {
    /// The encoded message: a header, followed by the body.
    pub bytes: Bytes,
    /// Counts the bytes against the budget for responses. `None` for a message of one chunk.
    _charge: Option<Charge>,
}

impl RelayMessage {
    pub(crate) fn new(bytes: Bytes, charge: Option<Charge>) -> Self {
        Self {
            bytes,
            _charge: charge,
        }
    }
}

/// The reason why a request has no response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RelayFailure {
    /// The peer did not get or did not accept the request. No command has run.
    NotTaken,
    /// The request was sent, but no response arrived. The commands may have run.
    Unanswered,
}

/// A request of the owner that runs delegated commands, with the connection and the ID for the
/// home's response.
pub type CallbackRequest = (Arc<RelayChannel>, RelayId, RelayMessage);

type RelayResult = Result<RelayMessage, RelayFailure>;

/// The requests on one connection that still wait for their responses.
#[derive(Debug, Default)]
struct Awaited {
    latest: RelayId,
    replies: BTreeMap<RelayId, oneshot::Sender<RelayResult>>,
    /// For each request that delegates commands, the task that answers the peer's callbacks.
    callbacks: BTreeMap<RelayId, mpsc::Sender<CallbackRequest>>,
    /// The memory that is set aside for the offered responses, until their first chunks arrive.
    room: BTreeMap<RelayId, Charge>,
    is_closed: bool,
}

/// The sending side of one connection to a peer. Two values are equal only if they are the same.
#[derive(Debug)]
pub struct RelayChannel {
    /// The peer at the other end of the connection.
    pub peer: Address,
    outgoing: mpsc::Sender<RelayFrame>,
    urgent: Option<mpsc::UnboundedSender<RelayFrame>>,
    /// The frames that wait for room in `outgoing`. This queue has no bound, but grows only until
    /// the link to a frozen peer breaks.
    posted: mpsc::UnboundedSender<(RelayFrame, Option<Charge>)>,
    awaited: Mutex<Awaited>,
    /// Positions in the change history of this node's script cache: when the connection opened, and
    /// up to which the peer has been sent the changes.
    pub(crate) scripts_at_start: OnceLock<u64>,
    pub(crate) scripts_sent: tokio::sync::Mutex<u64>,
}

impl PartialEq for RelayChannel {
    fn eq(&self, other: &Self) -> bool {
        std::ptr::eq(self, other)
    }
}

/// A request in progress. Dropping it stops waiting for the response and for callbacks.
pub(crate) struct Registration<'a>(&'a RelayChannel, pub(crate) RelayId);

impl Drop for Registration<'_> {
    fn drop(&mut self) {
        let mut awaited = self.0.awaited.lock();
        awaited.replies.remove(&self.1);
        awaited.callbacks.remove(&self.1);
        awaited.room.remove(&self.1);
    }
}

impl RelayChannel {
    pub(crate) fn start(
        peer: Address,
        outgoing: mpsc::Sender<RelayFrame>,
        urgent: Option<mpsc::UnboundedSender<RelayFrame>>,
    ) -> Arc<Self> {
        let (posted, mut queue) = mpsc::unbounded_channel();
        let link = outgoing.clone();
        actix_rt::spawn(async move {
            while let Some((frame, _charge)) = queue.recv().await
                && link.send(frame).await.is_ok()
            {}
        });
        Arc::new(Self {
            peer,
            outgoing,
            urgent,
            posted,
            awaited: Mutex::default(),
            scripts_at_start: OnceLock::new(),
            scripts_sent: tokio::sync::Mutex::default(),
        })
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

    /// Like [`RelayChannel::send`], for the chunks of one message.
    pub(crate) async fn send_message(&self, kind: MessageKind, id: RelayId, bytes: Bytes) -> bool {
        self.send(chunks(kind, id, bytes)).await
    }

    /// Queues a frame without waiting. Such frames keep their order, and `charge` lasts until the
    /// link has taken the frame.
    pub(crate) fn post(&self, frame: RelayFrame, charge: Option<Charge>) {
        // The send fails only if the connection has ended.
        let _ = self.posted.send((frame, charge));
    }

    /// Sends a small frame ahead of the queued ones. A detour drops the frame, because only a
    /// direct link shows that two nodes get each other's pushes.
    pub(crate) fn send_urgent(&self, frame: RelayFrame) {
        if let Some(urgent) = &self.urgent {
            let _ = urgent.send(frame);
        }
    }

    /// Sends a request, and waits for the response. If the request delegates commands, the peer may
    /// send requests back meanwhile, which arrive on `callbacks`.
    ///
    /// # Errors
    /// If the peer declines or abandons the request, or the connection ends.
    pub async fn request(
        &self,
        kind: MessageKind,
        request: Bytes,
        callbacks: Option<mpsc::Sender<CallbackRequest>>,
    ) -> RelayResult {
        self.call(|id| {
            (self.awaited.lock().callbacks).extend(callbacks.map(|it| (id, it)));
            chunks(kind, id, request)
        })
        .await
    }

    /// Asks the peer for its [`Holdings`](crate::core::wire::relay::Holdings).
    pub(crate) async fn survey(&self) -> RelayResult {
        self.call(|id| [RelayFrame::Survey(id)]).await
    }

    pub(crate) async fn respond(&self, id: RelayId, response: Vec<u8>) {
        (self.send_message(MessageKind::Response, id, response.into())).await;
    }

    /// Waits until the peer has room for a response of this length to its `request`.
    pub(crate) async fn offer(&self, request: RelayId, bytes: usize) {
        let offer = |id| [RelayFrame::Offer(ResponseOffer { id, request, bytes })];
        let _ = self.call(offer).await;
    }

    /// Sets memory aside for an offered response, and then lets the peer send it. The wait ends at
    /// the latest when the clients that fill the budget are closed for not reading.
    pub(crate) async fn accept(self: Arc<Self>, offer: ResponseOffer, mut charge: Charge) {
        while self.awaited.lock().replies.contains_key(&offer.request) {
            if charge.overdraw(offer.bytes) {
                let mut awaited = self.awaited.lock();
                if awaited.replies.contains_key(&offer.request) {
                    awaited.room.insert(offer.request, charge);
                }
                break;
            }
            charge.set(0);
            sleep(ROOM_POLL).await;
        }
        self.respond(offer.id, vec![0]).await;
    }

    /// Releases the memory that was set aside for a response. Returns false if there is none.
    pub(crate) fn take_room(&self, request: RelayId) -> bool {
        self.awaited.lock().room.remove(&request).is_some()
    }

    /// Tells the peer that none of the commands of its request `id` has run.
    pub(crate) fn decline(&self, id: RelayId) {
        self.post(RelayFrame::Busy(id), None);
    }

    /// Passes a callback to the task that waits for `request`, or declines it if that has ended.
    pub(crate) fn pass_callback(self: Arc<Self>, request: RelayId, id: RelayId, it: RelayMessage) {
        let receiver = self.awaited.lock().callbacks.get(&request).cloned();
        if receiver.is_none_or(|to| to.try_send((self.clone(), id, it)).is_err()) {
            self.decline(id);
        }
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
        let mut awaited = Some(self.awaited.lock()).filter(|it| !it.is_closed)?;
        awaited.latest += 1;
        let id = awaited.latest;
        awaited.replies.insert(id, reply);
        Some(Registration(self, id))
    }

    /// Passes the result of a request to its caller.
    pub(crate) fn complete(&self, id: RelayId, result: RelayResult) {
        let reply = self.awaited.lock().replies.remove(&id);
        if let Some(reply) = reply {
            let _ = reply.send(result);
        }
    }

    /// Fails all waiting requests as [`RelayFailure::Unanswered`], and refuses further ones.
    pub(crate) fn close(&self) {
        let mut awaited = self.awaited.lock();
        awaited.is_closed = true;
        awaited.replies.clear();
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.outgoing.is_closed()
    }

    pub(crate) async fn ended(&self) {
        self.outgoing.closed().await;
    }
}

fn chunks(kind: MessageKind, id: RelayId, message: Bytes) -> impl Iterator<Item = RelayFrame> {
    Chunk::split(id, message).map(move |it| RelayFrame::Chunk(kind, it))
}
