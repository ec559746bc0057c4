//! Classifies each new connection by its first bytes, and limits the number of connections. A
//! connection is a *link* (the persistent replication connection between two nodes), or carries
//! *calls* (a peer's HTTP requests), or belongs to a client.
//!
//! A link leaves the HTTP server and moves to the actors' thread. A connection for calls takes one
//! of the slots that are reserved for peers, or else queues like a client. A client takes one of
//! `connections-max` slots, or waits for a slot in a bounded queue, the *waiting room*.
//!
//! The server has to keep accepting while it is full, because a peer may be next in the kernel's
//! queue. It therefore refuses a client that finds the waiting room full.
//!
//! Each kind of connection may use TLS. The ALPN protocol name then tells the kinds apart. During
//! its TLS handshake, which has a deadline, a connection holds a place in the waiting room. If the
//! node requires a secret, a connection gets a reserved slot only after the other end has proved
//! that it has the secret.

mod refusals;

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::time::{Instant, timeout, timeout_at};

use self::refusals::Refusals;
use super::connection::{ClientSocket, Timeouts};
use super::fixed_responses::CONNECTION_REFUSED;
use crate::config::redis_connections_max;
use crate::http::{Channel, ConnectionGauges};
use crate::metrics::{Metrics, as_gauge};
use crate::redis;
use crate::security::Security;
use crate::security::peer_key::Purpose;
use crate::transport::handshake::{SECRET_REQUIRED_RESPONSE, STEP_TIMEOUT};
use crate::transport::stream::Stream;
use crate::transport::tls::{HandshakeRefusal, OfferedTls, TLS_FIRST_BYTE};
use crate::transport::{LINK_FIRST_BYTE, POOL_IDLE_TIMEOUT, tcp};

/// A client's idle connection is closed after this time.
const CLIENT_IDLE_TIMEOUT: Duration = Duration::from_secs(75);

/// A peer's idle or stalled connection is closed after this time. The peer stops using an idle
/// connection before this time, so the peer never sends a request on a connection that is just
/// being closed.
const PEER_IDLE_TIMEOUT: Duration = POOL_IDLE_TIMEOUT.saturating_add(Duration::from_secs(30));

/// The number of extra connections that a full server still accepts, to see whether they come from
/// peers.
const OVERFLOW_MAX: usize = 256;

/// The time that a connection accepted by a full server has to send its first bytes. A peer sends
/// its first bytes at once.
const OVERFLOW_TIMEOUT: Duration = Duration::from_secs(1);

/// The lower bound of [`ConnectionLimits::overflow_timeout`].
const OVERFLOW_TIMEOUT_MIN: Duration = Duration::from_millis(50);

/// The first bytes of every HTTP request from a peer. A peer sends them in one TCP segment.
const CALL_PREFIX: &[u8] = b"POST /internal/";

/// The traffic that a connection carries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Peer(Purpose),
    Client,
}

/// The protocol of a connection, as far as the connection's first bytes show.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Start {
    Plain(Kind),
    Tls,
}

/// The capacity that a new connection occupies until it is known to be a client's or a peer's: a
/// client slot, a place in the queue for client slots, or neither if both are full.
#[derive(Debug)]
enum Place {
    ClientSlot(OwnedSemaphorePermit),
    WaitingRoom(OwnedSemaphorePermit),
    Overflow,
}

/// The most connections of each kind that a server holds at once. Links, the persistent replication
/// connections between nodes, do not count.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ConnectionLimits {
    /// The connections of clients that are being served.
    pub clients: usize,
    /// The connections that are reserved for HTTP requests from peers.
    pub peers: usize,
    /// The connections that wait for a client slot.
    pub waiting: usize,
    /// The extra connections that a full server still accepts, to see whether they come from peers.
    pub overflow: usize,
    /// The number of threads that share the connections.
    pub workers: usize,
    /// The connections that the actors' thread serves itself, in place of a worker.
    pub inline: usize,
}

impl ConnectionLimits {
    /// Returns the default limits, which assume that the process has enough file descriptors.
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

    /// Returns the time that a connection accepted by a full server has to send its first bytes.
    /// The time is proportional to `overflow`, the number of such connections allowed. If only a
    /// few are allowed, silent ones must be closed quickly, or they would delay a peer that is
    /// behind them in the kernel's accept queue.
    fn overflow_timeout(&self) -> Duration {
        let places = |count| u32::try_from(count).unwrap_or(u32::MAX);
        let timeout = OVERFLOW_TIMEOUT * places(self.overflow) / places(OVERFLOW_MAX);
        timeout.max(OVERFLOW_TIMEOUT_MIN)
    }
}

/// The port at which a connection has arrived.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Interface {
    Http,
    Redis,
    Sentinel,
}

/// A connection that has passed admission and holds a connection slot. Serving has not begun, so
/// the connection can still move to another thread.
#[derive(Debug)]
pub(super) struct Admitted {
    pub(super) stream: Stream,
    pub(super) interface: Interface,
    channel: Channel,
    pub(super) timeouts: Timeouts,
    slot: OwnedSemaphorePermit,
    /// A guard that delays the shutdown of the Redis port. `None` for a connection to the HTTP
    /// port.
    pub(super) stop_delay: Option<redis::StopDelay>,
}

impl From<Admitted> for ClientSocket<Stream> {
    fn from(admitted: Admitted) -> Self {
        Self::new(admitted.stream, admitted.channel, admitted.timeouts).holding(admitted.slot)
    }
}

/// Classifies a server's new connections, runs their TLS handshakes, and enforces the
/// [`ConnectionLimits`]. Clones count against the same limits.
#[derive(Debug, Clone)]
pub struct Acceptor {
    limits: ConnectionLimits,
    /// The number of connections refused for lack of room since the metrics were last updated.
    refused: Arc<AtomicU64>,
    client_slots: Arc<Semaphore>,
    peer_slots: Arc<Semaphore>,
    waiting_room: Arc<Semaphore>,
    links: mpsc::Sender<Stream>,
    request_timeout: Duration,
    security: Security,
    refusals: Arc<Refusals>,
    /// True if the Redis port refuses the clients of other machines.
    pub(crate) is_redis_loopback_only: bool,
}

impl Acceptor {
    /// Returns an acceptor that passes each incoming peer link to `links`, before the link's own
    /// handshake. The acceptor closes the link's connection if `links` is full.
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
            is_redis_loopback_only: false,
        }
    }

    pub(super) fn limits(&self) -> &ConnectionLimits {
        &self.limits
    }

    /// Waits until `socket` may be served as HTTP. Returns `None` if the connection is a peer link,
    /// or was closed.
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
            // Boxed so that the TLS handshake's state does not enlarge the future of every
            // connection.
            Start::Tls => Box::pin(self.open_tls(socket, &mut place)).await,
        };
        let opened = opened.inspect_err(|refusal| self.refusals.record(*refusal, sender));
        let (stream, kind) = opened.ok()?;
        self.seat(stream, kind, place).await
    }

    /// Like [`Acceptor::admit`], for the Redis port. A Redis client is refused instead of queued if
    /// no slot is free, because Redis clients keep idle connections indefinitely. For the same
    /// reason Redis clients may not take all client slots; some are left for HTTP.
    pub(super) async fn admit_redis(&self, socket: TcpStream, sender: IpAddr) -> Option<Admitted> {
        if self.is_redis_loopback_only && !sender.to_canonical().is_loopback() {
            (self.refuse(Stream::plain(socket), redis::LOOPBACK_ONLY)).await;
            return None;
        }
        let has_room = self.limits.clients - self.client_slots.available_permits()
            < redis_connections_max(self.limits.clients);
        let slot = has_room.then(|| self.client_slots.clone().try_acquire_owned().ok());
        let Some(slot) = slot.flatten() else {
            self.refused.fetch_add(1, Ordering::Relaxed);
            self.refuse(Stream::plain(socket), redis::TOO_MANY_CLIENTS)
                .await;
            return None;
        };
        socket.set_nodelay(true).ok()?;
        let keepalive = TcpKeepalive::new().with_time(CLIENT_IDLE_TIMEOUT);
        SockRef::from(&socket).set_tcp_keepalive(&keepalive).ok()?;
        let start = if self.security.requires_tls || self.security.tokens.is_some() {
            timeout(CLIENT_IDLE_TIMEOUT, peek_start(&socket))
                .await
                .ok()?
        } else {
            peek_start(&socket).await
        };
        let (stream, channel) = match start? {
            Start::Tls => {
                let handshake = Box::pin(async {
                    let offered = OfferedTls::read(socket).await?;
                    offered
                        .accept_client(self.security.certificate.as_ref())
                        .await
                });
                let opened = before(Instant::now() + self.request_timeout, handshake).await;
                let opened = opened.inspect_err(|refusal| self.refusals.record(*refusal, sender));
                (opened.ok()?, Channel::Tls)
            }
            Start::Plain(_) if self.security.requires_tls => {
                self.refuse(Stream::plain(socket), redis::TLS_REQUIRED)
                    .await;
                return None;
            }
            Start::Plain(_) => (Stream::plain(socket), Channel::Plain),
        };
        Some(Admitted {
            stream,
            interface: Interface::Redis,
            channel,
            timeouts: Timeouts {
                request: self.request_timeout,
                idle: CLIENT_IDLE_TIMEOUT,
            },
            slot,
            stop_delay: None,
        })
    }

    fn take_place(&self) -> Place {
        let take = |places: &Arc<Semaphore>| places.clone().try_acquire_owned();
        take(&self.client_slots)
            .map(Place::ClientSlot)
            .or_else(|_| take(&self.waiting_room).map(Place::WaitingRoom))
            .unwrap_or(Place::Overflow)
    }

    /// Returns the timeout for one step of a new connection: `usual`, or the overflow timeout if
    /// the server is full.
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
    ) -> Result<(Stream, Kind), HandshakeRefusal> {
        let stream = Stream::plain(socket);
        let secrets = &self.security.secrets;
        match kind {
            Kind::Client => Ok((stream, kind)),
            Kind::Peer(_) if secrets.current().accepts_plain() => {
                Ok((stream.depending_on(secrets, None), kind))
            }
            Kind::Peer(Purpose::Link) => {
                self.refuse(stream, SECRET_REQUIRED_RESPONSE).await;
                Err(HandshakeRefusal::SecretRequired)
            }
            // Treat this unauthenticated peer as a client. Its connection then counts against the
            // clients' limits, and the route's access check refuses the call.
            Kind::Peer(Purpose::Calls) => {
                self.refusals
                    .record(HandshakeRefusal::SecretRequired, sender);
                Ok((stream, Kind::Client))
            }
        }
    }

    async fn open_tls(
        &self,
        socket: TcpStream,
        place: &mut Place,
    ) -> Result<(Stream, Kind), HandshakeRefusal> {
        if matches!(place, Place::ClientSlot(_))
            && let Ok(seat) = self.waiting_room.clone().try_acquire_owned()
        {
            *place = Place::WaitingRoom(seat);
        }
        // Turn off Nagle's algorithm, which would delay the small writes of the TLS handshake.
        socket
            .set_nodelay(true)
            .map_err(|_| HandshakeRefusal::Abandoned)?;
        let certificate = self.security.certificate.as_ref();
        // If this node has no certificate, only a peer's handshake can succeed. A short timeout is
        // then enough, because a peer sends its `ClientHello` in one TCP segment.
        let usual = certificate.map_or(OVERFLOW_TIMEOUT, |_| self.request_timeout);
        let deadline = Instant::now() + self.patience(place, usual);
        let offered = before(deadline, OfferedTls::read(socket)).await?;
        let Some((purpose, key)) = offered.peer_claim() else {
            let stream = before(deadline, offered.accept_client(certificate)).await?;
            return Ok((stream, Kind::Client));
        };
        // A peer gets the whole handshake timeout even at a full server, because a distant peer
        // needs that much time. A sender that names an unknown cluster secret is refused at once.
        let deadline = Instant::now() + STEP_TIMEOUT;
        let stream = before(deadline, offered.accept_peer(&self.security.secrets, key)).await?;
        Ok((stream, Kind::Peer(purpose)))
    }

    /// Passes a peer link to the actors and returns `None`. For any other connection, exchanges its
    /// temporary `place` for a connection slot, or refuses the connection if the server is full.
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
            interface: Interface::Http,
            stream,
            channel,
            timeouts: Timeouts { request, idle },
            slot,
            stop_delay: None,
        })
    }

    fn hand_over_link(&self, stream: Stream) {
        // No TCP timeout is set, because a link has its own deadlines, based on its round-trip
        // time.
        let configured = tcp::configure(stream.socket(), None);
        if configured.is_err() || self.links.try_send(stream).is_err() {
            log::debug!("closed a new link: the node is overloaded or stopping");
        }
    }

    /// Answers the first bytes of `stream` with `response`, and closes the stream.
    async fn refuse(&self, mut stream: Stream, response: &[u8]) {
        let exchange = async {
            // Closing a socket that has unread bytes resets the connection, which can discard the
            // response.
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
    step: impl Future<Output = Result<T, HandshakeRefusal>>,
) -> Result<T, HandshakeRefusal> {
    let result = timeout_at(deadline, step).await;
    result.unwrap_or(Err(HandshakeRefusal::TimedOut))
}

#[cfg(test)]
mod tests {
    //! Tests of the admission of connections on the loopback interface.

    use std::net::Ipv4Addr;
    use std::path::Path;
    use std::pin::pin;

    use rustls::{ClientConfig, ClientConnection, RootCertStore};
    use tokio::net::TcpListener;
    use tokio_rustls::TlsConnector;
    use tokio_rustls::client::TlsStream;

    use super::*;
    use crate::security::certificate::Certificate;
    use crate::security::crypto;
    use crate::security::file::FileSource;
    use crate::security::reload::Reloaded;
    use crate::security::secret::{self, SecretList};
    use crate::server::inline::InlineThread;
    use crate::transport::testing::StoppedClock;

    const SENDER: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);
    const REQUEST: &[u8] = b"GET /health HTTP/1.1\r\n\r\n";
    const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
    const CALL: &[u8] = b"POST /internal/v1/join HTTP/1.1\r\n\r\n";

    /// Returns an acceptor with one place of each kind.
    fn smallest() -> (Acceptor, mpsc::Receiver<Stream>) {
        smallest_with(Security::default())
    }

    fn smallest_with(security: Security) -> (Acceptor, mpsc::Receiver<Stream>) {
        let (links, accepted) = mpsc::channel(1);
        let limits = ConnectionLimits {
            peers: 1,
            waiting: 1,
            ..ConnectionLimits::new(1, 1)
        };
        let acceptor = Acceptor::new(limits, REQUEST_TIMEOUT, links, security);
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

    #[actix_rt::test]
    async fn a_redis_port_for_loopback_tells_other_machines_the_cure() {
        let (mut acceptor, _links) = smallest();
        acceptor.is_redis_loopback_only = true;
        let (mut remote, socket) = connection(b"PING\r\n").await;
        remote.shutdown().await.unwrap();
        let other_machine = Ipv4Addr::new(192, 0, 2, 1).into();
        assert!(acceptor.admit_redis(socket, other_machine).await.is_none());
        let mut reply = String::new();
        remote.read_to_string(&mut reply).await.unwrap();
        assert!(reply.starts_with("-DENIED") && reply.contains("--listen all"));

        let (_remote, socket) = connection(b"PING\r\n").await;
        let this_machine = Ipv4Addr::LOCALHOST.to_ipv6_mapped().into();
        assert!(acceptor.admit_redis(socket, this_machine).await.is_some());
    }

    #[actix_rt::test]
    async fn the_actors_thread_takes_connections_only_while_it_has_a_place() {
        let (acceptor, _links) = smallest();
        let (inline, transfers) = InlineThread::with_places(1);
        actix_rt::spawn(transfers.serve(async |mut admitted: Admitted, _| {
            tokio::io::copy(&mut admitted.stream, &mut tokio::io::sink()).await
        }));
        let peer = (SENDER, 1).into();
        let (first_remote, first) = connection(REQUEST).await;
        let (second_remote, second) = connection(CALL).await;
        let first = acceptor.admit(first, SENDER).await.unwrap();
        let second = acceptor.admit(second, SENDER).await.unwrap();

        let mut first = pin!(inline.offer(first, peer));
        assert!(futures::poll!(&mut first).is_pending());
        let second = inline.offer(second, peer).await.expect("no place is free");
        drop((first_remote, second_remote));
        assert!(first.await.is_none());
        assert!(inline.offer(second, peer).await.is_none());
    }

    #[tokio::test]
    async fn a_full_server_admits_peers_and_refuses_further_clients() {
        let _clock = StoppedClock::new();
        let (acceptor, mut links) = smallest();
        let _clients = (acceptor.take_place(), acceptor.take_place());

        let (_remote, call) = connection(CALL).await;
        assert!(acceptor.admit(call, SENDER).await.is_some());

        let (_remote, link) = connection(&[LINK_FIRST_BYTE, 7]).await;
        assert!(acceptor.admit(link, SENDER).await.is_none());
        let mut start = [0; 2];
        links
            .try_recv()
            .unwrap()
            .read_exact(&mut start)
            .await
            .unwrap();
        assert_eq!(start, [LINK_FIRST_BYTE, 7]);

        let (mut remote, client) = connection(REQUEST).await;
        assert!(acceptor.admit(client, SENDER).await.is_none());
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
        let first = acceptor.admit(first, SENDER).await.unwrap();
        let (_remote, second) = connection(REQUEST).await;
        second.readable().await.unwrap();
        let mut second = pin!(acceptor.admit(second, SENDER));
        assert!(futures::poll!(&mut second).is_pending());
        assert_eq!(acceptor.waiting_room.available_permits(), 0);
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
            open.push((remote, acceptor.admit(call, SENDER).await.unwrap()));
            assert_eq!(acceptor.client_slots.available_permits(), free_client_slots);
        }
    }

    #[tokio::test]
    async fn a_silent_connection_is_closed_sooner_if_the_server_is_full() {
        let (acceptor, _links) = smallest();
        let (_a, first) = connection(b"").await;
        let (_b, second) = connection(b"").await;
        tokio::time::pause();
        let start = tokio::time::Instant::now();
        assert!(acceptor.admit(first, SENDER).await.is_none());
        assert_eq!(start.elapsed().as_secs(), CLIENT_IDLE_TIMEOUT.as_secs());
        let _clients = (acceptor.take_place(), acceptor.take_place());
        let start = tokio::time::Instant::now();
        assert!(acceptor.admit(second, SENDER).await.is_none());
        assert_eq!(start.elapsed().as_secs(), OVERFLOW_TIMEOUT.as_secs());
    }

    /// An acceptor with one place of each kind, a secret and a certificate.
    struct Secured {
        acceptor: Acceptor,
        links: mpsc::Receiver<Stream>,
        client: Arc<ClientConfig>,
    }

    impl Secured {
        fn new() -> Self {
            let file = |text: String| FileSource::new("--file", Path::new("file")).with_text(text);
            let issued = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
            let key = file(issued.signing_key.serialize_pem());
            let certificate = Certificate::parse(&file(issued.cert.pem()), &key).unwrap();
            let secrets = SecretList::parse(&file(secret::generate()), false).unwrap();
            let (acceptor, links) = smallest_with(Security {
                secrets: Reloaded::fixed(secrets),
                certificate: Some(Reloaded::fixed(certificate)),
                ..Security::default()
            });
            let mut roots = RootCertStore::empty();
            roots.add(issued.cert.der().clone()).unwrap();
            let client = ClientConfig::builder_with_provider(crypto::provider());
            let client = client.with_safe_default_protocol_versions().unwrap();
            let client = Arc::new(client.with_root_certificates(roots).with_no_client_auth());
            Self {
                acceptor,
                links,
                client,
            }
        }

        fn peer(&self, purpose: Purpose) -> Arc<ClientConfig> {
            let secrets = self.acceptor.security.secrets.current();
            secrets.presented().unwrap().client_config(purpose)
        }

        /// Sends a request over TLS. Returns the remote end and the admitted connection.
        async fn admit(
            &self,
            config: Arc<ClientConfig>,
        ) -> (TlsStream<TcpStream>, Option<Admitted>) {
            let (remote, socket) = connection(b"").await;
            let request = async {
                let name = "localhost".try_into().unwrap();
                let remote = TlsConnector::from(config).connect(name, remote);
                let mut remote = remote.await.unwrap();
                remote.write_all(REQUEST).await.unwrap();
                remote
            };
            tokio::join!(request, self.acceptor.admit(socket, SENDER))
        }
    }

    fn client_hello(config: Arc<ClientConfig>) -> Vec<u8> {
        let client = ClientConnection::new(config, "localhost".try_into().unwrap());
        let mut bytes = Vec::new();
        client.unwrap().write_tls(&mut bytes).unwrap();
        bytes
    }

    #[tokio::test]
    async fn a_full_server_admits_only_proven_peers_and_refuses_clients_over_tls() {
        let _clock = StoppedClock::new();
        let mut server = Secured::new();
        let (_remote, client) = server.admit(server.client.clone()).await;
        assert_eq!(client.as_ref().unwrap().channel, Channel::Tls);
        let _waiting = server.acceptor.take_place();

        let (mut remote, refused) = server.admit(server.client.clone()).await;
        let mut response = Vec::new();
        remote.read_to_end(&mut response).await.unwrap();
        assert!(refused.is_none() && response == CONNECTION_REFUSED);

        for (start, expected) in [
            (CALL, CONNECTION_REFUSED),
            (&[LINK_FIRST_BYTE], SECRET_REQUIRED_RESPONSE),
        ] {
            let (mut remote, stranger) = connection(start).await;
            let mut response = Vec::new();
            assert!(server.acceptor.admit(stranger, SENDER).await.is_none());
            remote.read_to_end(&mut response).await.unwrap();
            assert!(response == expected && server.links.is_empty());
        }

        let (_remote, call) = server.admit(server.peer(Purpose::Calls)).await;
        assert_eq!(call.unwrap().channel, Channel::Peer);
        let (_remote, link) = server.admit(server.peer(Purpose::Link)).await;
        assert!(link.is_none() && server.links.try_recv().unwrap().is_tls());
    }

    /// Guards against stalled handshakes that hold slots. A stranger can replay a peer's
    /// `ClientHello`.
    #[tokio::test]
    async fn a_stalled_handshake_holds_no_slot_and_ends_at_its_deadline() {
        let server = Secured::new();
        let acceptor = &server.acceptor;
        let metrics = Metrics::new();
        for (start, deadline) in [
            (vec![TLS_FIRST_BYTE], REQUEST_TIMEOUT),
            (client_hello(server.client.clone()), REQUEST_TIMEOUT),
            (client_hello(server.peer(Purpose::Calls)), STEP_TIMEOUT),
        ] {
            let (_remote, stalled) = connection(&start).await;
            // The clock may jump from here on, because no further bytes are on their way.
            stalled.readable().await.unwrap();
            tokio::time::pause();
            let started = Instant::now();
            let mut admitted = pin!(acceptor.admit(stalled, SENDER));
            assert!(timeout(deadline / 2, &mut admitted).await.is_err());
            let slots = [&acceptor.client_slots, &acceptor.peer_slots];
            assert_eq!(slots.map(|it| it.available_permits()), [1, 1]);
            assert!(admitted.await.is_none());
            assert_eq!(started.elapsed().as_secs(), deadline.as_secs());
            tokio::time::resume();
        }
        assert_eq!(acceptor.waiting_room.available_permits(), 1);
        acceptor.report(&metrics);
        let timeouts = metrics.handshakes_failed.with_label_values(&["timeout"]);
        assert_eq!(timeouts.get(), 3);
    }
}
