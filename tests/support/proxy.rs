//! A proxy between replicas that simulates network partitions without root privileges.
//!
//! Each replica listens on one loopback address and advertises another. The proxy listens on the
//! advertised address and relays TCP and UDP to the replica. During a partition, the proxy drops
//! datagrams and holds back TCP data, as a kernel would. It delivers that data when the partition
//! heals, and replicas must tolerate the delay.
//!
//! [`Proxy::partition`] separates all replicas, and [`Proxy::isolate`] only one.

use std::io::{ErrorKind, Read, Write};
use std::net::{IpAddr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::thread;
use std::time::Duration;

use super::replica::Replica;
use super::sockets;
use super::waiting::pause;

const CONNECTED: u8 = 0;
const PARTITIONED: u8 = 1;
const DROPPED: u8 = 2;

/// How often a relay thread checks whether the proxy has been dropped.
const READ_TIMEOUT: Duration = Duration::from_millis(20);

/// The relays of one cluster. Their threads end when the proxy is dropped.
#[derive(Debug)]
pub(crate) struct Proxy {
    state: Arc<AtomicU8>,
    isolated: Arc<Mutex<Option<Endpoint>>>,
}

/// Identifies the traffic of one replica. The proxy recognizes its datagrams by `port`, and its
/// outgoing connections by `pid`.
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
    /// Whether the isolated replica opened this connection. The proxy looks this up once, after a
    /// test has isolated a replica.
    is_isolated: OnceLock<bool>,
}

impl Dialer {
    /// True if process `pid` opened this connection. The owner of a closed socket is unknown. The
    /// result is then also true, so that no bytes can cross the partition.
    fn may_belong_to(&self, pid: u32) -> bool {
        let look_up = || sockets::is_owner(pid, self.from, self.to).unwrap_or(true);
        *self.is_isolated.get_or_init(look_up)
    }
}

impl Proxy {
    /// Relays from `outer` to `inner` at each of the ports.
    pub(crate) fn between(outer: IpAddr, inner: IpAddr, ports: impl Iterator<Item = u16>) -> Self {
        let state = Arc::new(AtomicU8::new(CONNECTED));
        let isolated = Arc::new(Mutex::new(None));
        for port in ports {
            let (from, to) = (SocketAddr::new(outer, port), SocketAddr::new(inner, port));
            let listener = TcpListener::bind(from).expect("the proxy's TCP port");
            let socket = UdpSocket::bind(from).expect("the proxy's UDP port");
            let relay = Relay {
                to,
                state: state.clone(),
                isolated: isolated.clone(),
            };
            let udp_relay = relay.clone();
            thread::spawn(move || relay.accept(&listener));
            thread::spawn(move || udp_relay.pass_datagrams(&socket));
        }
        Self { state, isolated }
    }

    /// Blocks all traffic between the replicas.
    pub(crate) fn partition(&self) {
        self.state.store(PARTITIONED, Ordering::SeqCst);
    }

    /// Cuts `replica` off from all other replicas, which still reach each other. Needs Linux and
    /// `ss`. A proxy can isolate only one process in its lifetime.
    pub(crate) fn isolate(&self, replica: &Replica) {
        let (port, pid) = (replica.address().port(), replica.pid());
        *self.isolated.lock().expect("no relay panics") = Some(Endpoint { port, pid });
    }

    /// Ends any partition.
    pub(crate) fn heal(&self) {
        *self.isolated.lock().expect("no relay panics") = None;
        self.state.store(CONNECTED, Ordering::SeqCst);
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.state.store(DROPPED, Ordering::SeqCst);
    }
}

#[derive(Debug, Clone)]
struct Relay {
    to: SocketAddr,
    state: Arc<AtomicU8>,
    isolated: Arc<Mutex<Option<Endpoint>>>,
}

impl Relay {
    fn is(&self, state: u8) -> bool {
        self.state.load(Ordering::SeqCst) == state
    }

    /// True if this relay's traffic goes to or comes from the isolated replica. `is_sender` tells
    /// whether a given replica sent the traffic.
    fn is_partitioned(&self, is_sender: impl FnOnce(Endpoint) -> bool) -> bool {
        let isolated = *self.isolated.lock().expect("no relay panics");
        isolated.is_some_and(|it| it.port == self.to.port() || is_sender(it))
    }

    fn accept(&self, listener: &TcpListener) {
        listener
            .set_nonblocking(true)
            .expect("a listener that does not block");
        while !self.is(DROPPED) {
            match listener.accept() {
                Ok((stream, _)) => {
                    let relay = self.clone();
                    thread::spawn(move || relay.connect(stream));
                }
                Err(_) => pause(),
            }
        }
    }

    fn connect(&self, client: TcpStream) {
        let (Ok(from), Ok(to)) = (client.peer_addr(), client.local_addr()) else {
            return;
        };
        let is_isolated = OnceLock::new();
        let dialer = Arc::new(Dialer {
            from,
            to,
            is_isolated,
        });
        self.wait_while_partitioned(&dialer);
        let Ok(server) = TcpStream::connect(self.to) else {
            return;
        };
        // Errors are ignored here: `pump` returns at once on a broken stream.
        let setup = |stream: &TcpStream| {
            let _ = stream.set_nonblocking(false);
            let _ = stream.set_nodelay(true);
            let _ = stream.set_read_timeout(Some(READ_TIMEOUT));
        };
        setup(&client);
        setup(&server);
        let (Ok(client_writer), Ok(server_reader)) = (client.try_clone(), server.try_clone())
        else {
            return;
        };
        let (relay, same_dialer) = (self.clone(), dialer.clone());
        thread::spawn(move || relay.pump(server_reader, client_writer, &same_dialer));
        self.pump(client, server, &dialer);
    }

    fn pump(&self, mut from: TcpStream, mut to: TcpStream, dialer: &Dialer) {
        let mut buffer = vec![0; 64 << 10];
        while !self.is(DROPPED) {
            match from.read(&mut buffer) {
                Ok(0) => break,
                Ok(count) => {
                    self.wait_while_partitioned(dialer);
                    if to.write_all(&buffer[..count]).is_err() {
                        break;
                    }
                }
                Err(error) if is_timeout(error.kind()) => {}
                Err(_) => break,
            }
        }
        self.wait_while_partitioned(dialer);
        // Closing one direction closes both, because replicas never half-close a connection.
        let _ = to.shutdown(std::net::Shutdown::Both);
        let _ = from.shutdown(std::net::Shutdown::Both);
    }

    fn pass_datagrams(&self, socket: &UdpSocket) {
        let timeout = socket.set_read_timeout(Some(READ_TIMEOUT));
        timeout.expect("a socket with a timeout");
        let mut buffer = vec![0; 64 << 10];
        while !self.is(DROPPED) {
            if let Ok((count, from)) = socket.recv_from(&mut buffer)
                && self.is(CONNECTED)
                && !self.is_partitioned(|it| it.port == from.port())
            {
                // A failed send is just another lost datagram.
                let _ = socket.send_to(&buffer[..count], self.to);
            }
        }
    }

    /// Waits while all traffic is blocked, or either end of the connection is isolated.
    fn wait_while_partitioned(&self, dialer: &Dialer) {
        let partitioned = || self.is_partitioned(|it| dialer.may_belong_to(it.pid));
        while self.is(PARTITIONED) || (self.is(CONNECTED) && partitioned()) {
            pause();
        }
    }
}

fn is_timeout(kind: ErrorKind) -> bool {
    matches!(kind, ErrorKind::WouldBlock | ErrorKind::TimedOut)
}
