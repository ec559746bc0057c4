//! Opens TCP connections to peers, and holds the per-peer state that all threads share.
//!
//! A host name can have several addresses, of which only some may work. A dial starts with the
//! address that worked last, and adds the others one by one without cancelling the earlier attempts
//! ("Happy Eyeballs", RFC 8305). The first connection wins.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout};

use super::handshake::{HandshakeError, within_deadline};
use super::lookup::Resolver;
use super::stream::Stream;
use super::{tcp, tls};
use crate::core::id::Address;
use crate::security::peer_key::Purpose;
use crate::security::reload::Reloaded;
use crate::security::secret::SecretList;

/// The delay before a dial also tries the next address. A failed attempt ends the delay early.
const STAGGER: Duration = Duration::from_millis(100);

/// Beyond this many peers, the dialer drops the state of the peers that no transport is using.
const PEERS_MAX: usize = 4_096;

/// After a peer has refused this node's cluster secret, calls to that peer fail for this long, and
/// no new connection is tried.
const REFUSAL_PAUSE: Duration = Duration::from_secs(1);

/// The shortest time between two warnings about the refused calls to one peer.
const REFUSAL_LOG_INTERVAL: Duration = Duration::from_secs(60);

/// Opens connections to peers. A process has one dialer; its clones share all state.
#[derive(Debug, Clone)]
pub struct Dialer {
    secrets: Reloaded<SecretList>,
    resolver: Resolver,
    peers: Arc<Mutex<BTreeMap<Address, SharedPeer>>>,
}

/// The dialer's state for one peer, behind a lock. Clones share the state across threads.
#[derive(Debug, Clone, Default)]
pub(super) struct SharedPeer(Arc<Mutex<PeerState>>);

#[derive(Debug, Default)]
pub(super) struct PeerState {
    /// The socket address of the latest connection.
    last_connected: Option<SocketAddr>,
    /// True if `last_connected` may lead to the wrong node. The next dial then tries that address
    /// last.
    is_suspect: bool,
    /// Increases whenever all threads must discard their pooled connections to the peer.
    pub(super) pool_epoch: u64,
    /// The time at which bytes of a large, successful HTTP response last arrived from the peer.
    pub(super) last_response_bytes: Option<Instant>,
    /// The time at which a connection for HTTP requests to the peer last failed because the two
    /// nodes have no cluster secret in common.
    refused_at: Option<Instant>,
    refusal_logged_at: Option<Instant>,
}

impl SharedPeer {
    pub(super) fn lock(&self) -> MutexGuard<'_, PeerState> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl PeerState {
    /// Invalidates the pooled connections, and makes the next dial prefer another address.
    pub(super) fn disconnect(&mut self) {
        self.pool_epoch += 1;
        self.is_suspect = true;
    }

    /// Records that the peer has refused this node's cluster secret. Returns true if it is time for
    /// another warning.
    fn record_refusal(&mut self) -> bool {
        self.refused_at = Some(Instant::now());
        let is_due = (self.refusal_logged_at).is_none_or(|at| at.elapsed() >= REFUSAL_LOG_INTERVAL);
        if is_due {
            self.refusal_logged_at = self.refused_at;
        }
        is_due
    }

    /// Puts `sockets` into the order in which a dial tries them.
    fn order(&self, sockets: &mut [SocketAddr]) {
        let Some(last) = self.last_connected else {
            return;
        };
        // Sort the addresses, because name servers shuffle their answers. With a fixed order,
        // successive dials rotate through all addresses.
        sockets.sort_unstable();
        if let Ok(index) = sockets.binary_search(&last) {
            sockets.rotate_left(index + usize::from(self.is_suspect));
        }
    }
}

impl Default for Dialer {
    /// Returns a dialer that connects in plaintext, for a node without a cluster secret.
    fn default() -> Self {
        Self::new(Reloaded::fixed(SecretList::plain()))
    }
}

impl Dialer {
    /// Returns a dialer whose connections use the first entry of `secrets`.
    pub fn new(secrets: Reloaded<SecretList>) -> Self {
        Self {
            secrets,
            resolver: Resolver::default(),
            peers: Arc::default(),
        }
    }

    pub(super) fn secrets(&self) -> &Reloaded<SecretList> {
        &self.secrets
    }

    /// Returns the socket addresses of `address`. Waits only if the host name has never resolved.
    ///
    /// # Errors
    /// If no lookup of the name has succeeded.
    pub async fn resolve(&self, address: Address) -> io::Result<Vec<SocketAddr>> {
        self.resolver.resolve(address).await
    }

    /// Opens a TCP connection to `to`. The future has no deadline.
    ///
    /// # Errors
    /// If the name has no address, or if the attempts at all of its addresses fail.
    pub async fn dial(&self, to: Address) -> io::Result<TcpStream> {
        let mut sockets = self.resolve(to).await?;
        let peer = self.peer(to);
        peer.lock().order(&mut sockets);
        let (socket, stream) = race(&sockets, TcpStream::connect).await?;
        tcp::configure(&stream, None)?;
        let mut state = peer.lock();
        state.last_connected = Some(socket);
        state.is_suspect = false;
        Ok(stream)
    }

    /// Opens a connection for HTTP requests to the peer `to`. The connection uses TLS with this
    /// node's first cluster secret, or plaintext if the first entry of the secret list is `none`.
    ///
    /// `tcp_timeout` does not cover the TLS handshake. The peer's kernel accepts a connection at
    /// once, but the handshake waits for the peer's busy threads, as a request does.
    pub(super) async fn open_for_calls(
        &self,
        to: Address,
        tcp_timeout: Duration,
    ) -> io::Result<Stream> {
        let peer = self.peer(to);
        let refused_at = peer.lock().refused_at;
        if refused_at.is_some_and(|at| at.elapsed() < REFUSAL_PAUSE) {
            return Err(io::Error::other("it has just refused this node's secret"));
        }
        let socket = timeout(tcp_timeout, self.dial(to)).await??;
        let secured = within_deadline(tls::connect(socket, &self.secrets, Purpose::Calls)).await;
        secured.map_err(|error| {
            if matches!(error, HandshakeError::Secret(_)) && peer.lock().record_refusal() {
                log::warn!("cannot call {to}: {error}");
            }
            io::Error::other(error)
        })
    }

    pub(super) fn peer(&self, address: Address) -> SharedPeer {
        let mut peers = self.peers.lock().unwrap_or_else(PoisonError::into_inner);
        if peers.len() >= PEERS_MAX {
            peers.retain(|_, peer| Arc::strong_count(&peer.0) > 1);
        }
        peers.entry(address).or_default().clone()
    }
}

/// Starts `connect` for each of `sockets` in turn, and returns the first success or the last error.
async fn race<S, F: Future<Output = io::Result<S>>>(
    sockets: &[SocketAddr],
    connect: impl Fn(SocketAddr) -> F,
) -> io::Result<(SocketAddr, S)> {
    let mut untried = sockets.iter().copied();
    let mut attempts = FuturesUnordered::new();
    let mut last_error = io::ErrorKind::AddrNotAvailable.into();
    loop {
        if let Some(socket) = untried.next() {
            let attempt = connect(socket);
            attempts.push(async move { attempt.await.map(|stream| (socket, stream)) });
        }
        tokio::select! {
            biased;
            finished = attempts.next() => match finished {
                Some(Ok(connected)) => return Ok(connected),
                Some(Err(error)) => last_error = error,
                None => return Err(last_error),
            },
            () = sleep(STAGGER), if untried.len() > 0 => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    fn sockets<const N: usize>(ports: [u16; N]) -> [SocketAddr; N] {
        ports.map(|port| ([127, 0, 0, 1], port).into())
    }

    const SILENT: u16 = 1;
    const REFUSING: u16 = 2;
    const DISTANT: u16 = 3;
    const ROUND_TRIP: Duration = Duration::from_millis(600);

    async fn fake_connect(socket: SocketAddr) -> io::Result<()> {
        match socket.port() {
            SILENT => std::future::pending().await,
            REFUSING => return Err(io::ErrorKind::ConnectionRefused.into()),
            _ => sleep(ROUND_TRIP).await,
        }
        Ok(())
    }

    #[tokio::test(start_paused = true)]
    async fn a_distant_address_wins_among_silent_and_refusing_ones() {
        let start = Instant::now();
        let sockets = sockets([SILENT, REFUSING, DISTANT, SILENT, REFUSING]);
        let (winner, ()) = race(&sockets, fake_connect).await.unwrap();
        assert_eq!(winner.port(), DISTANT);
        assert_eq!(start.elapsed(), STAGGER + ROUND_TRIP);
    }

    #[tokio::test(start_paused = true)]
    async fn a_dial_fails_once_every_address_has_refused() {
        let error = race(&sockets([REFUSING; 3]), fake_connect).await;
        assert_eq!(error.unwrap_err().kind(), io::ErrorKind::ConnectionRefused);
    }

    #[test]
    fn the_address_that_worked_comes_first_until_a_disconnect() {
        let mut peer = PeerState {
            last_connected: Some(sockets([2])[0]),
            ..PeerState::default()
        };
        let mut order = sockets([3, 2, 1]);
        peer.order(&mut order);
        assert_eq!(order, sockets([2, 3, 1]));
        peer.disconnect();
        peer.order(&mut order);
        assert_eq!(order, sockets([3, 1, 2]));
    }

    #[tokio::test]
    async fn a_name_is_reached_at_its_second_address() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let socket = listener.local_addr().unwrap();
        let dialer = Dialer {
            resolver: Resolver::new(move |_| Ok(vec!["[::1]:0".parse().unwrap(), socket])),
            ..Dialer::default()
        };
        let address = format!("db:{}", socket.port()).parse().unwrap();
        let stream = dialer.dial(address).await.unwrap();
        assert_eq!(stream.peer_addr().unwrap(), socket);
    }
}
