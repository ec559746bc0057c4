//! Decides from its first bytes whether a new connection is a link, a peer's call or a client's.
//!
//! A link leaves the HTTP server and moves to the actors' thread. A connection for calls takes one
//! of the slots that are reserved for peers, or else queues like a client. A client takes one of
//! `connections-max` slots, or waits for one in the waiting room.
//!
//! The server has to keep accepting while it is full, because a peer may be next in the kernel's
//! queue. It therefore refuses a client that finds the waiting room full.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::net::TcpStream;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::time::timeout;

use super::connection::{Connection, Timeouts};
use crate::metrics::{Metrics, as_gauge};
use crate::transport::{LINK_FIRST_BYTE, POOL_IDLE_TIMEOUT, tcp};

/// A client's idle connection is closed after this time.
const CLIENT_IDLE_TIMEOUT: Duration = Duration::from_secs(75);

/// A peer's idle or stalled connection is closed after this time. The peer stops using an idle
/// connection earlier, so no call meets a connection that is just being closed.
const PEER_IDLE_TIMEOUT: Duration = POOL_IDLE_TIMEOUT.saturating_add(Duration::from_secs(30));

/// The number of further connections that a full server accepts to see whether they are peers'.
const OVERFLOW_MAX: usize = 256;

/// The time that such a connection has to send its first bytes. A peer sends them at once.
const OVERFLOW_TIMEOUT: Duration = Duration::from_secs(1);

/// The lower bound of [`ConnectionLimits::overflow_timeout`].
const OVERFLOW_TIMEOUT_MIN: Duration = Duration::from_millis(50);

/// The start of every call. A peer sends it in one segment.
const CALL_PREFIX: &[u8] = b"POST /internal/";

/// The response to a client that finds the waiting room full.
const OVERLOADED_RESPONSE: &[u8] = b"HTTP/1.1 503 Service Unavailable\r\n\
    content-type: application/json\r\ncontent-length: 39\r\nretry-after: 1\r\n\
    connection: close\r\n\r\n{\"error\":\"Overloaded; try again later\"}";

/// The protocol of a connection, as far as its first bytes show it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Link,
    Calls,
    Client,
}

/// The place that a connection holds until its kind is known.
#[derive(Debug)]
enum Place {
    ClientSlot(OwnedSemaphorePermit),
    WaitingRoom(OwnedSemaphorePermit),
    Overflow,
}

/// The numbers of connections that a server holds at once, not counting links.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ConnectionLimits {
    /// The connections of clients that are being served.
    pub clients: usize,
    /// The connections that only peers' calls can use.
    pub peers: usize,
    /// The connections that wait for a client slot.
    pub waiting: usize,
    /// The further connections that a full server accepts to see whether they are peers'.
    pub overflow: usize,
    /// The number of threads that share the connections.
    pub workers: usize,
}

impl ConnectionLimits {
    /// Returns the limits of a server that may open enough files.
    pub fn new(clients: usize, workers: usize) -> Self {
        Self {
            clients,
            peers: 1_024,
            waiting: 2_048,
            overflow: OVERFLOW_MAX,
            workers,
        }
    }

    /// Returns the number of all connections.
    pub fn total(&self) -> usize {
        self.clients + self.peers + self.waiting + self.overflow
    }

    /// Fewer overflow places must become free sooner, or silent connections ahead of a peer in the
    /// kernel's queue would delay it for longer.
    fn overflow_timeout(&self) -> Duration {
        let places = |count| u32::try_from(count).unwrap_or(u32::MAX);
        let timeout = OVERFLOW_TIMEOUT * places(self.overflow) / places(OVERFLOW_MAX);
        timeout.max(OVERFLOW_TIMEOUT_MIN)
    }
}

/// Admits the connections of one server. Clones share the slots.
#[derive(Debug, Clone)]
pub struct Acceptor {
    limits: ConnectionLimits,
    /// The connections that were refused since the last report.
    refused: Arc<AtomicU64>,
    client_slots: Arc<Semaphore>,
    peer_slots: Arc<Semaphore>,
    waiting_room: Arc<Semaphore>,
    links: mpsc::Sender<std::net::TcpStream>,
    request_timeout: Duration,
}

impl Acceptor {
    /// Returns an acceptor that sends the connections of links to `links`, with no byte read. It
    /// closes such a connection if the channel is full.
    pub fn new(
        limits: ConnectionLimits,
        request_timeout: Duration,
        links: mpsc::Sender<std::net::TcpStream>,
    ) -> Self {
        Self {
            limits,
            refused: Arc::default(),
            client_slots: Arc::new(Semaphore::new(limits.clients)),
            peer_slots: Arc::new(Semaphore::new(limits.peers)),
            waiting_room: Arc::new(Semaphore::new(limits.waiting)),
            links,
            request_timeout,
        }
    }

    pub(super) fn limits(&self) -> &ConnectionLimits {
        &self.limits
    }

    /// Updates the metrics of the connections.
    pub(super) fn report(&self, metrics: &Metrics) {
        for (kind, limit, places) in [
            ("client", self.limits.clients, &self.client_slots),
            ("peer", self.limits.peers, &self.peer_slots),
            ("waiting", self.limits.waiting, &self.waiting_room),
        ] {
            let gauge = metrics.connections.with_label_values(&[kind]);
            gauge.set(as_gauge(limit - places.available_permits()));
        }
        let refused = self.refused.swap(0, Ordering::Relaxed);
        metrics.connections_refused.inc_by(refused);
    }

    /// Waits until `stream` may be served as HTTP. Returns `None` if it was a link, or was closed.
    pub(super) async fn admit(&self, stream: TcpStream) -> Option<Connection<TcpStream>> {
        let place = self.take_place();
        let patience = match place {
            Place::ClientSlot(_) | Place::WaitingRoom(_) => CLIENT_IDLE_TIMEOUT,
            Place::Overflow => self.limits.overflow_timeout(),
        };
        let Ok(kind) = timeout(patience, peek_kind(&stream)).await else {
            if matches!(place, Place::Overflow) {
                self.refused.fetch_add(1, Ordering::Relaxed);
            }
            return None;
        };
        let (reserved_slot, idle) = match kind? {
            Kind::Link => {
                self.hand_over_link(stream);
                return None;
            }
            Kind::Calls => {
                tcp::configure(&stream, Some(PEER_IDLE_TIMEOUT)).ok()?;
                let slot = self.peer_slots.clone().try_acquire_owned();
                (slot.ok(), PEER_IDLE_TIMEOUT)
            }
            Kind::Client => (None, CLIENT_IDLE_TIMEOUT),
        };
        let slot = match (reserved_slot, place) {
            (Some(slot), _) | (None, Place::ClientSlot(slot)) => slot,
            (None, Place::WaitingRoom(_seat)) => {
                self.client_slots.clone().acquire_owned().await.ok()?
            }
            (None, Place::Overflow) => {
                self.refused.fetch_add(1, Ordering::Relaxed);
                refuse(&stream).await;
                return None;
            }
        };
        let request = self.request_timeout;
        Some(Connection::new(stream, Timeouts { request, idle }).holding(slot))
    }

    fn take_place(&self) -> Place {
        let take = |places: &Arc<Semaphore>| places.clone().try_acquire_owned();
        take(&self.client_slots)
            .map(Place::ClientSlot)
            .or_else(|_| take(&self.waiting_room).map(Place::WaitingRoom))
            .unwrap_or(Place::Overflow)
    }

    fn hand_over_link(&self, stream: TcpStream) {
        // A link has its own deadlines, which follow the round trip.
        let stream = tcp::configure(&stream, None).and_then(|()| stream.into_std());
        if !stream.is_ok_and(|stream| self.links.try_send(stream).is_ok()) {
            log::debug!("closed a new link: the node is overloaded or stopping");
        }
    }
}

/// Waits for the first bytes, and leaves them unread. Returns `None` if the connection ends first.
async fn peek_kind(stream: &TcpStream) -> Option<Kind> {
    let mut start = [0; CALL_PREFIX.len()];
    let length = stream.peek(&mut start).await.ok()?;
    match &start[..length] {
        [] => None,
        [LINK_FIRST_BYTE, ..] => Some(Kind::Link),
        CALL_PREFIX => Some(Kind::Calls),
        _ => Some(Kind::Client),
    }
}

async fn refuse(stream: &TcpStream) {
    // Closing a socket with unread bytes resets the connection, which can discard the response.
    let _ = stream.try_read_buf(&mut Vec::with_capacity(16 << 10));
    if stream.writable().await.is_ok() {
        let _ = stream.try_write(OVERLOADED_RESPONSE);
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read;
    use std::pin::pin;

    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    const REQUEST: &[u8] = b"GET /health HTTP/1.1\r\n\r\n";
    const CALL: &[u8] = b"POST /internal/v1/join HTTP/1.1\r\n\r\n";

    /// Returns an acceptor with one place of each kind.
    fn smallest() -> (Acceptor, mpsc::Receiver<std::net::TcpStream>) {
        let (links, accepted) = mpsc::channel(1);
        let limits = ConnectionLimits {
            peers: 1,
            waiting: 1,
            ..ConnectionLimits::new(1, 1)
        };
        let acceptor = Acceptor::new(limits, Duration::from_secs(10), links);
        (acceptor, accepted)
    }

    /// Returns the remote and the accepted end of a connection that starts with `bytes`.
    async fn connection(bytes: &[u8]) -> (TcpStream, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let remote = TcpStream::connect(listener.local_addr().unwrap());
        let mut remote = remote.await.unwrap();
        remote.write_all(bytes).await.unwrap();
        (remote, listener.accept().await.unwrap().0)
    }

    #[tokio::test]
    async fn a_full_server_admits_peers_and_refuses_further_clients() {
        let (acceptor, mut links) = smallest();
        let _clients = (acceptor.take_place(), acceptor.take_place());

        let (_remote, call) = connection(CALL).await;
        assert!(acceptor.admit(call).await.is_some());

        let (_remote, link) = connection(&[LINK_FIRST_BYTE, 7]).await;
        assert!(acceptor.admit(link).await.is_none());
        let mut start = [0; 2];
        links.try_recv().unwrap().read_exact(&mut start).unwrap();
        assert_eq!(start, [LINK_FIRST_BYTE, 7]);

        let (mut remote, client) = connection(REQUEST).await;
        assert!(acceptor.admit(client).await.is_none());
        let mut response = String::new();
        remote.read_to_string(&mut response).await.unwrap();
        let (head, body) = response.split_once("\r\n\r\n").unwrap();
        assert!(head.starts_with("HTTP/1.1 503"));
        assert!(head.contains(&format!("content-length: {}\r\n", body.len())));
    }

    #[tokio::test]
    async fn a_waiting_client_gets_the_slot_of_a_closed_connection() {
        let (acceptor, _links) = smallest();
        let (_remote, first) = connection(REQUEST).await;
        let first = acceptor.admit(first).await.unwrap();
        let (_remote, second) = connection(REQUEST).await;
        let mut second = pin!(acceptor.admit(second));
        let early = timeout(Duration::from_millis(20), &mut second).await;
        assert!(early.is_err());
        drop(first);
        assert!(second.await.is_some());
        assert_eq!(acceptor.waiting_room.available_permits(), 1);
    }

    #[tokio::test]
    async fn calls_use_client_slots_only_when_the_reserved_ones_are_taken() {
        let (acceptor, _links) = smallest();
        let mut open = Vec::new();
        for free_client_slots in [1, 0] {
            let (remote, call) = connection(CALL).await;
            open.push((remote, acceptor.admit(call).await.unwrap()));
            assert_eq!(acceptor.client_slots.available_permits(), free_client_slots);
        }
    }

    #[tokio::test]
    async fn a_silent_connection_is_closed_sooner_if_the_server_is_full() {
        let (acceptor, _links) = smallest();
        let ((_a, first), (_b, second)) = (connection(b"").await, connection(b"").await);
        tokio::time::pause();
        let start = tokio::time::Instant::now();
        assert!(acceptor.admit(first).await.is_none());
        assert_eq!(start.elapsed().as_secs(), CLIENT_IDLE_TIMEOUT.as_secs());
        let _clients = (acceptor.take_place(), acceptor.take_place());
        let start = tokio::time::Instant::now();
        assert!(acceptor.admit(second).await.is_none());
        assert_eq!(start.elapsed().as_secs(), OVERFLOW_TIMEOUT.as_secs());
    }
}
