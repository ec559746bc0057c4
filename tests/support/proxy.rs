//! A proxy between replicas that simulates network partitions without root privileges.
//!
//! Each replica listens on one loopback address and advertises another. The proxy listens on the
//! advertised address and relays TCP connections to the replica. During a partition, the proxy
//! holds back data, closes and resets, as a kernel would. It delivers them when the partition
//! heals, and replicas must tolerate the delay. A reset discards the data that is held for its
//! connection.
//!
//! [`Proxy::partition`] separates all replicas, and [`Proxy::isolate`] only one. [`Proxy::record`]
//! captures the traffic, and [`Proxy::delay`] slows it.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind, Read, Write};
use std::net::{IpAddr, Shutdown, SocketAddr, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::thread;
use std::time::Duration;

use socket2::SockRef;

use super::listener::{Listener, Server};
use super::replica::Replica;
use super::sockets;
use super::waiting::{pause, sleep};

const CONNECTED: u8 = 0;
const PARTITIONED: u8 = 1;
const DROPPED: u8 = 2;

/// How often a relay thread checks whether the proxy has been dropped.
const READ_TIMEOUT: Duration = Duration::from_millis(20);

/// The bytes of each direction of each connection, by the dialer's address and that of the
/// proxy's receiving socket. `None` unless a test has started the recording.
type Recording = Option<BTreeMap<(SocketAddr, SocketAddr), Vec<u8>>>;

/// The relays of one cluster. Their threads end when the proxy is dropped.
#[derive(Debug)]
pub(crate) struct Proxy {
    state: Arc<AtomicU8>,
    isolated: Arc<Mutex<Vec<Endpoint>>>,
    recording: Arc<Mutex<Recording>>,
    delay: Arc<OnceLock<Duration>>,
    _servers: Vec<Server>,
}

/// Identifies the traffic of one replica. The proxy recognizes its incoming connections by `port`,
/// and its outgoing connections by `pid`.
#[derive(Debug, Clone, Copy)]
struct Endpoint {
    port: u16,
    pid: u32,
}

/// The side of a relayed connection that opened it.
#[derive(Debug)]
struct Dialer {
    from: SocketAddr,
    to: SocketAddr,
    /// Whether an isolated replica opened this connection; `None` if the socket is closed. The proxy
    /// looks this up once, after a test has isolated a replica.
    is_isolated: OnceLock<Option<bool>>,
}

impl Dialer {
    /// True if the connection may lead from one side of the cut to the other. The owner of a closed
    /// socket is unknown. The result is then also true, so that no bytes can cross the partition.
    fn may_cross(&self, isolated: &[Endpoint], port: u16) -> bool {
        let is_owner = |it: &Endpoint| sockets::is_owner(it.pid, self.from, self.to);
        let look_up =
            || (isolated.iter()).try_fold(false, |found, it| Some(found || is_owner(it)?));
        let ends_isolated = isolated.iter().any(|it| it.port == port);
        *self.is_isolated.get_or_init(look_up) != Some(ends_isolated)
    }
}

impl Proxy {
    /// Relays from `outer` to `inner` at each of the ports.
    pub(crate) fn between(outer: IpAddr, inner: IpAddr, ports: impl Iterator<Item = u16>) -> Self {
        let state = Arc::new(AtomicU8::new(CONNECTED));
        let isolated = Arc::new(Mutex::new(Vec::new()));
        let recording = Arc::new(Mutex::new(None));
        let delay = Arc::new(OnceLock::new());
        let serve = |port| {
            let relay = Relay {
                to: SocketAddr::new(inner, port),
                state: state.clone(),
                isolated: isolated.clone(),
                recording: recording.clone(),
                delay: delay.clone(),
            };
            Listener::at((outer, port)).serve(move |client| {
                relay.connect(&client);
                Ok(())
            })
        };
        Self {
            _servers: ports.map(serve).collect(),
            state,
            isolated,
            recording,
            delay,
        }
    }

    /// From now on, delays all bytes by between one and two times `one_way`.
    pub(crate) fn delay(&self, one_way: Duration) {
        self.delay.set(one_way).expect("the delay is set once");
    }

    /// Starts to keep a copy of every byte that the proxy relays.
    pub(crate) fn record(&self) {
        *self.recording.lock().expect("no relay panics") = Some(BTreeMap::new());
    }

    /// Returns the bytes of each direction of each connection, since the last call.
    pub(crate) fn take_recording(&self) -> Vec<Vec<u8>> {
        let mut recording = self.recording.lock().expect("no relay panics");
        let streams = recording.as_mut().expect("the recording was started");
        std::mem::take(streams).into_values().collect()
    }

    /// Blocks all traffic between the replicas.
    pub(crate) fn partition(&self) {
        self.state.store(PARTITIONED, Ordering::SeqCst);
    }

    /// Cuts `replica` off from all other replicas, which still reach each other. Needs Linux and
    /// `ss`. A proxy can isolate only one process in its lifetime.
    pub(crate) fn isolate(&self, replica: &Replica) {
        self.cut_off(&[replica]);
    }

    /// Like [`Proxy::isolate`], for a site whose replicas still reach each other.
    pub(crate) fn cut_off(&self, site: &[&Replica]) {
        let endpoint = |replica: &&Replica| Endpoint {
            port: replica.address().port(),
            pid: replica.pid(),
        };
        *self.isolated.lock().expect("no relay panics") = site.iter().map(endpoint).collect();
    }

    /// Ends any partition.
    pub(crate) fn heal(&self) {
        self.isolated.lock().expect("no relay panics").clear();
        self.state.store(CONNECTED, Ordering::SeqCst);
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.state.store(DROPPED, Ordering::SeqCst);
    }
}

#[derive(Debug)]
struct Relay {
    to: SocketAddr,
    state: Arc<AtomicU8>,
    isolated: Arc<Mutex<Vec<Endpoint>>>,
    recording: Arc<Mutex<Recording>>,
    delay: Arc<OnceLock<Duration>>,
}

impl Relay {
    fn is(&self, state: u8) -> bool {
        self.state.load(Ordering::SeqCst) == state
    }

    /// True if a connection of this relay crosses the cut around the isolated replicas.
    fn is_partitioned(&self, dialer: &Dialer) -> bool {
        let isolated = self.isolated.lock().expect("no relay panics").clone();
        !isolated.is_empty() && dialer.may_cross(&isolated, self.to.port())
    }

    fn connect(&self, client: &TcpStream) {
        let (Ok(from), Ok(to)) = (client.peer_addr(), client.local_addr()) else {
            return;
        };
        let is_isolated = OnceLock::new();
        let dialer = Dialer {
            from,
            to,
            is_isolated,
        };
        let server = if self.may_deliver(client, &dialer) {
            TcpStream::connect(self.to).ok()
        } else {
            None
        };
        let Some(server) = server else {
            return reset_on_close(client);
        };
        for stream in [client, &server] {
            // Errors are ignored here: `pump` returns at once on a broken stream.
            let _ = stream.set_nodelay(true);
            let _ = stream.set_read_timeout(Some(READ_TIMEOUT));
        }
        let is_reset = AtomicBool::new(false);
        let relay = |from: &TcpStream, to: &TcpStream| {
            if self.pump(from, to, &dialer, &is_reset).is_err() {
                reset_on_close(to);
                is_reset.store(true, Ordering::SeqCst);
            }
        };
        thread::scope(|scope| {
            scope.spawn(|| relay(&server, client));
            relay(client, &server);
        });
    }

    /// Relays one direction of a connection, including its close, until either direction is reset.
    /// Fails if the sender has reset the connection.
    fn pump(
        &self,
        mut from: &TcpStream,
        mut to: &TcpStream,
        dialer: &Dialer,
        is_reset: &AtomicBool,
    ) -> io::Result<()> {
        let mut buffer = vec![0; 64 << 10];
        while !self.is(DROPPED) && !is_reset.load(Ordering::SeqCst) {
            let read = match from.read(&mut buffer) {
                Err(error) if is_transient(error.kind()) => continue,
                read => read,
            };
            if let Some(&delay) = self.delay.get() {
                sleep(delay);
            }
            if !self.may_deliver(from, dialer) {
                return Err(ErrorKind::ConnectionReset.into());
            }
            let count = read?;
            self.record((dialer.from, from.local_addr()?), &buffer[..count]);
            // After a failed write, the other direction reports how the receiver has ended.
            if count == 0 || to.write_all(&buffer[..count]).is_err() {
                let _ = to.shutdown(Shutdown::Write);
                break;
            }
        }
        Ok(())
    }

    fn record(&self, stream: (SocketAddr, SocketAddr), bytes: &[u8]) {
        if let Some(streams) = &mut *self.recording.lock().expect("no relay panics") {
            streams.entry(stream).or_default().extend_from_slice(bytes);
        }
    }

    /// Waits while all traffic is blocked, or either end of the connection is isolated. Returns
    /// false if `sender` was reset during the wait: its kernel would have discarded the held data.
    fn may_deliver(&self, sender: &TcpStream, dialer: &Dialer) -> bool {
        let partitioned = || self.is_partitioned(dialer);
        let mut has_waited = false;
        while self.is(PARTITIONED) || (self.is(CONNECTED) && partitioned()) {
            has_waited = true;
            pause();
        }
        !has_waited || sender.peer_addr().is_ok()
    }
}

fn reset_on_close(stream: &TcpStream) {
    // This fails only if the connection is already gone.
    let _ = SockRef::from(stream).set_linger(Some(Duration::ZERO));
}

fn is_transient(kind: ErrorKind) -> bool {
    use ErrorKind::{Interrupted, TimedOut, WouldBlock};
    matches!(kind, WouldBlock | TimedOut | Interrupted)
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;
    use crate::support::waiting::now;
    use crate::support::{TIMEOUT, ports};

    /// Returns a proxy and the two ends of a connection through it.
    fn connected() -> (Proxy, TcpStream, TcpStream) {
        let inner = ports::loopback(ports::take());
        let outer = SocketAddr::from(([127, 0, 0, 2], inner.port()));
        let listener = Listener::at(inner);
        let proxy = Proxy::between(outer.ip(), inner.ip(), [inner.port()].into_iter());
        let client = TcpStream::connect(outer).unwrap();
        let server = listener.accept();
        server.set_read_timeout(Some(TIMEOUT)).unwrap();
        (proxy, client, server)
    }

    #[test]
    fn held_bytes_and_a_close_arrive_after_the_partition() {
        let (proxy, mut client, server) = connected();
        proxy.partition();
        client.write_all(b"held").unwrap();
        drop(client);
        server.set_read_timeout(Some(5 * READ_TIMEOUT)).unwrap();
        assert!(is_transient(server.peek(&mut [0]).unwrap_err().kind()));
        server.set_read_timeout(Some(TIMEOUT)).unwrap();
        proxy.heal();
        assert_eq!(io::read_to_string(server).unwrap(), "held");
    }

    #[test]
    fn delayed_bytes_arrive_no_sooner_than_the_delay() {
        let (proxy, mut client, mut server) = connected();
        let one_way = Duration::from_millis(100);
        proxy.delay(one_way);
        let start = now();
        client.write_all(b"x").unwrap();
        server.read_exact(&mut [0]).unwrap();
        assert!(start.elapsed() >= one_way);
    }

    #[test]
    fn a_reset_is_passed_on() {
        let (_proxy, client, server) = connected();
        reset_on_close(&client);
        drop(client);
        let error = io::read_to_string(server).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::ConnectionReset);
    }
}
