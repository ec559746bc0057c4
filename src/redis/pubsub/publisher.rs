//! Numbers the messages that a node publishes, and queues them for each peer (protocol §28).
//!
//! A queue that overflows drops its messages. The peer detects the loss by the gap in the sequence
//! numbers.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use serde::de::DeserializeOwned;
use tokio::sync::{Notify, oneshot};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::core::id::Zone;
use crate::core::metadata::Metadata;
use crate::core::wire::relay::{
    MessageKind, Publication, RelayId, SubscriptionQuery, decode_head, encode_head,
};
use crate::service::site::RelayChannel;

/// PUBLISH waits this long for the other nodes of its site to count their subscribers.
pub(crate) const COUNT_TIME: Duration = Duration::from_secs(1);

const DRAIN_TIME: Duration = Duration::from_secs(2);

/// The memory of a queued message beyond its length.
const MESSAGE_BYTES: usize = 256;

/// The arguments of a PUBLISH.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Message<'a> {
    pub(crate) channel: &'a [u8],
    pub(crate) payload: &'a [u8],
}

/// The published messages that wait to be sent on one connection to a peer.
#[derive(Debug)]
struct PeerQueue {
    channel: Arc<RelayChannel>,
    is_in_site: bool,
    /// True once a later connection to the peer takes the new messages.
    is_replaced: bool,
    messages: VecDeque<(RelayId, Bytes)>,
    bytes: usize,
    filled: Arc<Notify>,
}

#[derive(Debug, Default)]
struct Queues {
    published: u64,
    peers: Vec<PeerQueue>,
}

/// Sends the messages that this node publishes to its peers.
#[derive(Debug)]
pub(crate) struct Publisher {
    site: Zone,
    run: u64,
    bytes_max: usize,
    queues: Mutex<Queues>,
}

impl Publisher {
    pub(crate) fn new(site: Zone, run: u64, bytes_max: usize) -> Self {
        Self {
            site,
            run,
            bytes_max,
            queues: Mutex::default(),
        }
    }

    pub(crate) fn message_max_bytes(&self) -> usize {
        self.bytes_max / 2
    }

    /// Returns the bytes of the longest peer queue. The other queues are not added, because they
    /// share their messages' memory with the longest queue.
    pub(crate) fn queued_bytes(&self) -> usize {
        self.lock()
            .peers
            .iter()
            .map(|it| it.bytes)
            .max()
            .unwrap_or(0)
    }

    /// Sends messages to all peers, and passes the messages to `deliver_here` in the same order.
    /// Returns each message's number of recipients, here and at the nodes of this site that answer
    /// within `patience`.
    pub(crate) async fn publish(
        &self,
        messages: &[Message<'_>],
        metadata: &Metadata,
        patience: Duration,
        deliver_here: impl Fn(&Message) -> usize,
    ) -> Vec<usize> {
        let links: Vec<_>;
        let mut questions = Vec::new();
        let mut totals = Vec::with_capacity(messages.len());
        {
            let mut queues = self.lock();
            links = queues.peers.iter().map(|it| it.channel.clone()).collect();
            for (index, message) in messages.iter().enumerate() {
                queues.published += 1;
                let channel = Some(message.channel);
                let bytes =
                    self.encode(queues.published, metadata.clone(), channel, message.payload);
                // A peer is asked to count its subscribers only with the last message to each
                // channel. That count is used for all messages to the channel.
                let is_last = messages[index + 1..]
                    .iter()
                    .all(|it| it.channel != message.channel);
                let peers = queues.peers.iter_mut().zip(&links);
                for (peer, link) in peers.filter(|(it, _)| !it.is_replaced) {
                    let mut id = 0;
                    if peer.is_in_site && is_last {
                        let (reply, count) = oneshot::channel();
                        if let Some(registration) = link.register(reply) {
                            id = registration.1;
                            questions.push((message.channel, registration, count));
                        }
                    }
                    peer.push(id, bytes.clone(), self.bytes_max);
                }
                totals.push(deliver_here(message));
            }
        }
        let deadline = Instant::now() + patience;
        for (channel, _registration, count) in questions {
            if let Ok(Ok(Ok(response))) = timeout_at(deadline, count).await
                && let Some((count, _)) = decode_head::<usize>(&response.bytes)
            {
                let all = messages.iter().zip(&mut totals);
                for (_, total) in all.filter(|(it, _)| it.channel == channel) {
                    *total = total.saturating_add(count);
                }
            }
        }
        totals
    }

    /// Returns the number of subscriptions to `channel` at the site's other nodes.
    pub(crate) async fn count_elsewhere(&self, channel: &[u8]) -> usize {
        let counts = self.ask_site(channel, &[]).await;
        counts.into_iter().fold(0, usize::saturating_add)
    }

    /// Returns the answers of the site's other nodes to `query`.
    pub(crate) async fn survey_elsewhere(
        &self,
        query: &SubscriptionQuery,
    ) -> Vec<BTreeMap<Bytes, usize>> {
        self.ask_site(&[], &encode_head(query, 0)).await
    }

    /// Sends a question to the site's other nodes, and returns the answers that arrive in time.
    async fn ask_site<T: DeserializeOwned>(&self, channel: &[u8], payload: &[u8]) -> Vec<T> {
        let links: Vec<_> = self
            .lock()
            .peers
            .iter()
            .filter(|it| it.is_in_site && !it.is_replaced)
            .map(|it| it.channel.clone())
            .collect();
        let question = self.encode(0, Metadata::default(), Some(channel), payload);
        let ask = async |link: &Arc<RelayChannel>| {
            let (reply, count) = oneshot::channel();
            let registration = link.register(reply)?;
            self.lock()
                .peers
                .iter_mut()
                .find(|it| Arc::ptr_eq(&it.channel, link))?
                .push(registration.1, question.clone(), self.bytes_max);
            let response = timeout(COUNT_TIME, count).await.ok()?.ok()?.ok()?;
            Some(decode_head::<T>(&response.bytes)?.0)
        };
        join_all(links.iter().map(ask))
            .await
            .into_iter()
            .flatten()
            .collect()
    }

    /// Sends this node's published messages to a peer over `channel`. It first sends the count of
    /// the messages so far, so that the peer can detect a gap. This function returns once a newer
    /// connection to that peer has taken over.
    pub(crate) async fn feed(
        &self,
        channel: &Arc<RelayChannel>,
        peer_site: &Zone,
        metadata: Metadata,
    ) {
        let filled = Arc::new(Notify::new());
        let mut queue = PeerQueue {
            channel: channel.clone(),
            is_in_site: *peer_site == self.site,
            is_replaced: false,
            messages: VecDeque::new(),
            bytes: 0,
            filled: filled.clone(),
        };
        // Messages on a new connection must not overtake those on the connection that it replaces.
        // The last message on the old connection therefore asks for a reply, and the new connection
        // waits for that reply.
        let former;
        let mut registration = None;
        let (reply, drained) = oneshot::channel();
        {
            let mut queues = self.lock();
            let count = self.encode(queues.published, metadata, None, &[]);
            let earlier = queues
                .peers
                .iter_mut()
                .rfind(|it| it.channel.peer == channel.peer);
            if let Some(earlier) = earlier {
                former = earlier.channel.clone();
                registration = former.register(reply);
                earlier.is_replaced = true;
                earlier.push(
                    registration.as_ref().map_or(0, |it| it.1),
                    count.clone(),
                    self.bytes_max,
                );
            }
            queue.push(0, count, self.bytes_max);
            queues.peers.push(queue);
        }
        if registration.is_some() {
            let _ = timeout(DRAIN_TIME, drained).await;
        }
        loop {
            while let Some((id, message)) = self.next_for(channel) {
                (channel.send_message(MessageKind::Publication, id, message)).await;
            }
            if self
                .lock()
                .peers
                .iter()
                .any(|it| it.is_replaced && Arc::ptr_eq(&it.channel, channel))
            {
                return;
            }
            filled.notified().await;
        }
    }

    /// Waits for a limited time until the links have taken all messages.
    pub(crate) async fn drain(&self) {
        let deadline = Instant::now() + DRAIN_TIME;
        while self.queued_bytes() > 0 && Instant::now() < deadline {
            sleep(DRAIN_TIME / 100).await;
        }
    }

    pub(crate) fn detach(&self, channel: &Arc<RelayChannel>) {
        self.lock()
            .peers
            .retain(|it| !Arc::ptr_eq(&it.channel, channel));
    }

    fn next_for(&self, channel: &Arc<RelayChannel>) -> Option<(RelayId, Bytes)> {
        let mut queues = self.lock();
        let peer = queues
            .peers
            .iter_mut()
            .find(|it| Arc::ptr_eq(&it.channel, channel))?;
        let next = peer.messages.pop_front()?;
        peer.bytes -= MESSAGE_BYTES + next.1.len();
        Some(next)
    }

    fn encode(
        &self,
        number: u64,
        metadata: Metadata,
        channel: Option<&[u8]>,
        payload: &[u8],
    ) -> Bytes {
        let head = Publication {
            site: self.site.clone(),
            run: self.run,
            number,
            metadata,
            channel: channel.map(Bytes::copy_from_slice),
        };
        [&encode_head(&head, 0), payload].concat().into()
    }

    fn lock(&self) -> MutexGuard<'_, Queues> {
        self.queues.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl PeerQueue {
    fn push(&mut self, id: RelayId, message: Bytes, bytes_max: usize) {
        if self.bytes + message.len() > bytes_max {
            self.messages.clear();
            self.bytes = 0;
        }
        self.bytes += MESSAGE_BYTES + message.len();
        self.messages.push_back((id, message));
        self.filled.notify_one();
    }
}
