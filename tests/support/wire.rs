//! Wires between replicas that can be cut and mended, without any right on the machine.
//!
//! A replica listens at one loopback address and gives its peers another one, at which a relay
//! passes on what comes, TCP and UDP. While the wire is cut datagrams are lost and bytes of
//! connections are held, as a kernel holds what it cannot send; mended, the held bytes arrive late,
//! which a replica must bear with.
//!
//! [`Wire::isolate`] cuts only the traffic to and from one replica.

use std::io::{ErrorKind, Read, Write};
use std::net::{IpAddr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::thread;
use std::time::Duration;

use super::replica::Replica;
use super::sockets;
use super::waiting::pause;

const WHOLE: u8 = 0;
const CUT: u8 = 1;
const GONE: u8 = 2;

/// How often a relay looks whether it is still wanted.
const LOOK: Duration = Duration::from_millis(20);

/// All wires of one cluster. Dropped, they end.
#[derive(Debug)]
pub(crate) struct Wire {
    state: Arc<AtomicU8>,
    isolated: Arc<Mutex<Option<Endpoint>>>,
}

/// Identifies a replica's traffic: datagrams by its port, outgoing connections by its process.
#[derive(Debug, Clone, Copy)]
struct Endpoint {
    port: u16,
    pid: u32,
}

/// The dialing side of a relayed connection.
#[derive(Debug)]
struct Dialer {
    from: SocketAddr,
    to: SocketAddr,
    /// Whether the isolated replica dialed; looked up once, when a replica is isolated.
    is_isolated: OnceLock<bool>,
}

impl Dialer {
    /// A closed socket has no owner. It counts as any process's, so that no bytes leak.
    fn may_belong_to(&self, pid: u32) -> bool {
        let look_up = || sockets::is_owner(pid, self.from, self.to).unwrap_or(true);
        *self.is_isolated.get_or_init(look_up)
    }
}

impl Wire {
    /// Relays from `outer` to `inner` at each of the ports.
    pub(crate) fn between(outer: IpAddr, inner: IpAddr, ports: impl Iterator<Item = u16>) -> Self {
        let state = Arc::new(AtomicU8::new(WHOLE));
        let isolated = Arc::new(Mutex::new(None));
        for port in ports {
            let (from, to) = (SocketAddr::new(outer, port), SocketAddr::new(inner, port));
            let listener = TcpListener::bind(from).expect("the wire's TCP port");
            let socket = UdpSocket::bind(from).expect("the wire's UDP port");
            let relay = Relay {
                to,
                state: state.clone(),
                isolated: isolated.clone(),
            };
            let second = relay.clone();
            thread::spawn(move || relay.accept(&listener));
            thread::spawn(move || second.pass_datagrams(&socket));
        }
        Self { state, isolated }
    }

    /// Nothing passes from now on.
    pub(crate) fn cut(&self) {
        self.state.store(CUT, Ordering::SeqCst);
    }

    /// Partitions `replica` from all others, which still reach each other. Needs Linux and `ss`, and
    /// supports one isolated process in the lifetime of a wire.
    pub(crate) fn isolate(&self, replica: &Replica) {
        let (port, pid) = (replica.address().port(), replica.pid());
        *self.isolated.lock().expect("no relay panics") = Some(Endpoint { port, pid });
    }

    /// Everything passes again.
    pub(crate) fn mend(&self) {
        *self.isolated.lock().expect("no relay panics") = None;
        self.state.store(WHOLE, Ordering::SeqCst);
    }
}

impl Drop for Wire {
    fn drop(&mut self) {
        self.state.store(GONE, Ordering::SeqCst);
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

    /// Whether the isolated replica is this relay's receiver, or the sender by `is_sender`.
    fn is_partitioned(&self, is_sender: impl FnOnce(Endpoint) -> bool) -> bool {
        let isolated = *self.isolated.lock().expect("no relay panics");
        isolated.is_some_and(|it| it.port == self.to.port() || is_sender(it))
    }

    fn accept(&self, listener: &TcpListener) {
        listener
            .set_nonblocking(true)
            .expect("a listener that does not block");
        while !self.is(GONE) {
            match listener.accept() {
                Ok((stream, _)) => {
                    let relay = self.clone();
                    thread::spawn(move || relay.connect(stream));
                }
                Err(_) => pause(),
            }
        }
    }

    fn connect(&self, near: TcpStream) {
        let (Ok(from), Ok(to)) = (near.peer_addr(), near.local_addr()) else {
            return;
        };
        let is_isolated = OnceLock::new();
        let dialer = Arc::new(Dialer {
            from,
            to,
            is_isolated,
        });
        self.hold(&dialer);
        let Ok(far) = TcpStream::connect(self.to) else {
            return;
        };
        // A stream that broke meanwhile makes its pump end at once.
        let setup = |stream: &TcpStream| {
            let _ = stream.set_nonblocking(false);
            let _ = stream.set_nodelay(true);
            let _ = stream.set_read_timeout(Some(LOOK));
        };
        setup(&near);
        setup(&far);
        let (Ok(near_too), Ok(far_too)) = (near.try_clone(), far.try_clone()) else {
            return;
        };
        let (relay, dialer_too) = (self.clone(), dialer.clone());
        thread::spawn(move || relay.pump(far_too, near_too, &dialer_too));
        self.pump(near, far, &dialer);
    }

    fn pump(&self, mut from: TcpStream, mut to: TcpStream, dialer: &Dialer) {
        let mut buffer = vec![0; 64 << 10];
        while !self.is(GONE) {
            match from.read(&mut buffer) {
                Ok(0) => break,
                Ok(count) => {
                    self.hold(dialer);
                    if to.write_all(&buffer[..count]).is_err() {
                        break;
                    }
                }
                Err(error) if is_timeout(error.kind()) => {}
                Err(_) => break,
            }
        }
        self.hold(dialer);
        // The end of one direction ends both: no replica half-closes a connection.
        let _ = to.shutdown(std::net::Shutdown::Both);
        let _ = from.shutdown(std::net::Shutdown::Both);
    }

    fn pass_datagrams(&self, socket: &UdpSocket) {
        let timeout = socket.set_read_timeout(Some(LOOK));
        timeout.expect("a socket with a timeout");
        let mut buffer = vec![0; 64 << 10];
        while !self.is(GONE) {
            if let Ok((count, from)) = socket.recv_from(&mut buffer)
                && self.is(WHOLE)
                && !self.is_partitioned(|it| it.port == from.port())
            {
                // A datagram that cannot be sent is a datagram lost.
                let _ = socket.send_to(&buffer[..count], self.to);
            }
        }
    }

    /// Waits while the wire is cut, or either end of the connection is isolated.
    fn hold(&self, dialer: &Dialer) {
        let partitioned = || self.is_partitioned(|it| dialer.may_belong_to(it.pid));
        while self.is(CUT) || (self.is(WHOLE) && partitioned()) {
            pause();
        }
    }
}

fn is_timeout(kind: ErrorKind) -> bool {
    matches!(kind, ErrorKind::WouldBlock | ErrorKind::TimedOut)
}
