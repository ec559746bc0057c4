//! Decides from its first bytes whether a new connection is a link, a peer's call or a client's.
//!
//! A link leaves the HTTP server and moves to the actors' thread. A connection for calls takes one
//! of the slots that are reserved for peers, or else queues like a client. A client takes one of
//! `connections-max` slots, or waits for one in the waiting room.
//!
//! The server has to keep accepting while it is full, because a peer may be next in the kernel's
//! queue. It therefore refuses a client that finds the waiting room full.
//!
//! Each kind may come in TLS, where the ALPN protocol tells them apart. A handshake runs in the
//! waiting room, within a deadline. If the node requires a secret, a connection gets a reserved
//! slot only after it has proved that it has one.

mod refusals;
#[cfg(test)]
mod tests;

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::time::{Instant, timeout, timeout_at};

use self::refusals::Refusals;
use super::connection::{Connection, Timeouts};
use super::fixed_responses::CONNECTION_REFUSED;
use crate::http::{Channel, ConnectionGauges};
use crate::metrics::{Metrics, as_gauge};
use crate::security::Security;
use crate::security::peer_key::Purpose;
use crate::transport::handshake::{SECRET_REQUIRED_RESPONSE, STEP_TIMEOUT};
use crate::transport::stream::Stream;
use crate::transport::tls::{OfferedTls, Refusal, TLS_FIRST_BYTE};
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

/// The traffic that a connection carries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Peer(Purpose),
    Client,
}

/// The protocol of a connection, as far as its first bytes show it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Start {
    Plain(Kind),
    Tls,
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
    /// The connections that the actors' thread serves itself, in place of a worker.
    pub inline: usize,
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
            inline: 0,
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

/// A connection that may be served as HTTP. It can still move to another thread.
#[derive(Debug)]
pub(super) struct Admitted {
    pub(super) stream: Stream,
    channel: Channel,
    timeouts: Timeouts,
    slot: OwnedSemaphorePermit,
}

impl From<Admitted> for Connection<Stream> {
    fn from(admitted: Admitted) -> Self {
        Self::new(admitted.stream, admitted.channel, admitted.timeouts).holding(admitted.slot)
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
    links: mpsc::Sender<Stream>,
    request_timeout: Duration,
    security: Security,
    refusals: Arc<Refusals>,
}

impl Acceptor {
    /// Returns an acceptor that sends the connections of links to `links`, before their hello. It
    /// closes such a connection if the channel is full.
    pub fn new(
        limits: ConnectionLimits,
        request_timeout: Duration,
        links: mpsc::Sender<Stream>,
        security: Security,
    ) -> Self {
        Self {
            limits,
            refused: Arc::default(),
            client_slots: Arc::new(Semaphore::new(limits.clients)),
            peer_slots: Arc::new(Semaphore::new(limits.peers)),
            waiting_room: Arc::new(Semaphore::new(limits.waiting)),
            links,
            request_timeout,
            security,
            refusals: Arc::new(Refusals::new()),
        }
    }

    pub(super) fn limits(&self) -> &ConnectionLimits {
        &self.limits
    }

    /// Waits until `socket` may be served as HTTP. Returns `None` if it was a link, or was closed.
    pub(super) async fn admit(&self, socket: TcpStream, sender: IpAddr) -> Option<Admitted> {
        let mut place = self.take_place();
        let patience = self.patience(&place, CLIENT_IDLE_TIMEOUT);
        let Ok(start) = timeout(patience, peek_start(&socket)).await else {
            if matches!(place, Place::Overflow) {
                self.refused.fetch_add(1, Ordering::Relaxed);
            }
            return None;
        };
        let opened = match start? {
            Start::Plain(kind) => self.open_plain(socket, kind, sender).await,
            // The box keeps the state of a handshake out of the future of every connection.
            Start::Tls => Box::pin(self.open_tls(socket, &mut place)).await,
        };
        let opened = opened.inspect_err(|refusal| self.refusals.record(*refusal, sender));
        let (stream, kind) = opened.ok()?;
        self.seat(stream, kind, place).await
    }

    fn take_place(&self) -> Place {
        let take = |places: &Arc<Semaphore>| places.clone().try_acquire_owned();
        take(&self.client_slots)
            .map(Place::ClientSlot)
            .or_else(|_| take(&self.waiting_room).map(Place::WaitingRoom))
            .unwrap_or(Place::Overflow)
    }

    /// Returns the time that a connection in `place` gets for a step that may normally take `usual`.
    fn patience(&self, place: &Place, usual: Duration) -> Duration {
        match place {
            Place::ClientSlot(_) | Place::WaitingRoom(_) => usual,
            Place::Overflow => self.limits.overflow_timeout(),
        }
    }

    async fn open_plain(
        &self,
        socket: TcpStream,
        kind: Kind,
        sender: IpAddr,
    ) -> Result<(Stream, Kind), Refusal> {
        let (stream, secrets) = (Stream::plain(socket), &self.security.secrets);
        match kind {
            Kind::Client => Ok((stream, kind)),
            Kind::Peer(_) if secrets.current().accepts_plain() => {
                Ok((stream.depending_on(secrets, None), kind))
            }
            Kind::Peer(Purpose::Link) => {
                self.refuse(stream, SECRET_REQUIRED_RESPONSE).await;
                Err(Refusal::SecretRequired)
            }
            // The route refuses the call. Until then, it counts against the clients' limits.
            Kind::Peer(Purpose::Calls) => {
                self.refusals.record(Refusal::SecretRequired, sender);
                Ok((stream, Kind::Client))
            }
        }
    }

    async fn open_tls(
        &self,
        socket: TcpStream,
        place: &mut Place,
    ) -> Result<(Stream, Kind), Refusal> {
        if matches!(place, Place::ClientSlot(_))
            && let Ok(seat) = self.waiting_room.clone().try_acquire_owned()
        {
            *place = Place::WaitingRoom(seat);
        }
        // A handshake is several small writes, of which none must wait for an acknowledgement.
        socket.set_nodelay(true).map_err(|_| Refusal::Abandoned)?;
        let certificate = self.security.certificate.as_ref();
        // Without a certificate, only a peer can succeed, and its `ClientHello` is one segment.
        let usual = certificate.map_or(OVERFLOW_TIMEOUT, |_| self.request_timeout);
        let deadline = Instant::now() + self.patience(place, usual);
        let offered = before(deadline, OfferedTls::read(socket)).await?;
        let Some((purpose, key)) = offered.peer_claim() else {
            let stream = before(deadline, offered.accept_client(certificate)).await?;
            return Ok((stream, Kind::Client));
        };
        // A distant peer needs this time even at a full server. An unknown key fails at once.
        let deadline = Instant::now() + STEP_TIMEOUT;
        let stream = before(deadline, offered.accept_peer(&self.security.secrets, key)).await?;
        Ok((stream, Kind::Peer(purpose)))
    }

    /// Hands a link over, or exchanges the `place` of any other connection for a slot.
    async fn seat(&self, stream: Stream, kind: Kind, place: Place) -> Option<Admitted> {
        let (reserved_slot, idle) = match kind {
            Kind::Peer(Purpose::Link) => {
                self.hand_over_link(stream);
                return None;
            }
            Kind::Peer(Purpose::Calls) => {
                tcp::configure(stream.socket(), Some(PEER_IDLE_TIMEOUT)).ok()?;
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
                self.refuse(stream, CONNECTION_REFUSED).await;
                return None;
            }
        };
        let channel = match kind {
            _ if !stream.is_tls() => Channel::Plain,
            Kind::Client => Channel::Tls,
            Kind::Peer(_) => Channel::Peer,
        };
        let request = self.request_timeout;
        Some(Admitted {
            stream,
            channel,
            timeouts: Timeouts { request, idle },
            slot,
        })
    }

    fn hand_over_link(&self, stream: Stream) {
        // A link has its own deadlines, which follow the round trip.
        let configured = tcp::configure(stream.socket(), None);
        if configured.is_err() || self.links.try_send(stream).is_err() {
            log::debug!("closed a new link: the node is overloaded or stopping");
        }
    }

    /// Answers the first bytes of `stream` with `response`, and closes it.
    async fn refuse(&self, mut stream: Stream, response: &[u8]) {
        let exchange = async {
            // Closing a socket with unread bytes resets it, which can discard the response.
            stream.read_buf(&mut Vec::with_capacity(16 << 10)).await?;
            stream.write_all(response).await?;
            stream.shutdown().await
        };
        let _ = timeout(self.limits.overflow_timeout(), exchange).await;
    }
}

impl ConnectionGauges for Acceptor {
    fn report(&self, metrics: &Metrics) {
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
        self.refusals.report(metrics);
    }
}

/// Waits for the first bytes, and leaves them unread. Returns `None` if the connection ends first.
async fn peek_start(socket: &TcpStream) -> Option<Start> {
    let mut start = [0; CALL_PREFIX.len()];
    let length = socket.peek(&mut start).await.ok()?;
    Some(match &start[..length] {
        [] => return None,
        [TLS_FIRST_BYTE, ..] => Start::Tls,
        [LINK_FIRST_BYTE, ..] => Start::Plain(Kind::Peer(Purpose::Link)),
        CALL_PREFIX => Start::Plain(Kind::Peer(Purpose::Calls)),
        _ => Start::Plain(Kind::Client),
    })
}

async fn before<T>(
    deadline: Instant,
    step: impl Future<Output = Result<T, Refusal>>,
) -> Result<T, Refusal> {
    let result = timeout_at(deadline, step).await;
    result.unwrap_or(Err(Refusal::TimedOut))
}
