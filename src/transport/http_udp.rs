//! The real network: calls are HTTP POSTs, datagrams go over UDP, both to the replica's one port.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::{SocketAddr, UdpSocket};
use std::rc::Rc;
use std::time::Duration;

use awc::error::{ConnectError, SendRequestError};
use bytes::Bytes;
use futures::FutureExt;
use futures::future::LocalBoxFuture;
use tokio::time::Instant;

use super::{Call, CallError, PeerTransport};
use crate::core::id::Address;
use crate::core::wire::envelope::Rejection;

/// Idle connections are closed by this side before the peer's server would, or a request would now
/// and then meet a connection that is just being closed.
const IDLE: Duration = Duration::from_secs(15);

/// Longest wait for a connection, unless it is said otherwise: calls end before.
const CONNECTING: Duration = Duration::from_secs(5);

/// A host may have moved; a name is looked up again when so much time has passed.
const LOOKED_UP_EVERY: Duration = Duration::from_secs(1);

/// 421 Misdirected Request: the status of a response whose body is a [`Rejection`].
const MISDIRECTED: u16 = 421;

/// Where a host was found.
#[derive(Debug, Clone, Copy)]
struct Found {
    ip: Option<SocketAddr>,
    asked: Instant,
}

/// Datagrams may get lost; one that cannot be sent now is as good as lost.
fn send(socket: &UdpSocket, bytes: &[u8], to: SocketAddr) {
    if let Err(error) = socket.send_to(bytes, to) {
        log::debug!("datagram to {to}: {error}");
    }
}

/// HTTP by awc and UDP by tokio.
#[derive(Debug)]
pub struct HttpUdp {
    socket: Option<Rc<UdpSocket>>,
    /// Where hosts were found, and when that was last asked.
    found: Rc<RefCell<BTreeMap<Address, Found>>>,
    clients: RefCell<BTreeMap<Address, Client>>,
    answer_max_bytes: usize,
    connecting: Duration,
}

/// One client for each peer, so that what is open towards it can be closed.
struct Client(awc::Client);

impl std::fmt::Debug for Client {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Client")
    }
}

impl HttpUdp {
    /// Sends datagrams from `socket`, which does not block; answers of more than `answer_max_bytes`
    /// are errors.
    pub fn new(socket: UdpSocket, answer_max_bytes: usize) -> Self {
        Self {
            socket: Some(Rc::new(socket)),
            ..Self::without_datagrams(answer_max_bytes)
        }
    }

    /// For calls alone; datagrams are lost.
    pub fn without_datagrams(answer_max_bytes: usize) -> Self {
        Self {
            socket: None,
            found: Rc::default(),
            clients: RefCell::default(),
            answer_max_bytes,
            connecting: CONNECTING,
        }
    }

    /// Gives up a call as one to an unreachable peer if there is no connection for so long.
    #[must_use]
    pub fn connecting_within(self, connecting: Duration) -> Self {
        Self { connecting, ..self }
    }

    fn client(&self, peer: Address) -> awc::Client {
        let mut clients = self.clients.borrow_mut();
        let client = clients
            .entry(peer)
            .or_insert_with(|| Client(new_client(self.connecting)));
        client.0.clone()
    }
}

fn new_client(connecting: Duration) -> awc::Client {
    // As many connections as there are calls: who has to wait for one would take the peer for silent.
    let connector = awc::Connector::new()
        .timeout(connecting)
        .conn_keep_alive(IDLE)
        .limit(0);
    awc::Client::builder()
        .connector(connector)
        // The whole call has one limit, set around it.
        .disable_timeout()
        .disable_redirects()
        .no_default_headers()
        .finish()
}

/// Where a call goes, below `/internal/`.
pub fn path(call: Call) -> String {
    format!("/internal/v1/{}", call.name())
}

impl PeerTransport for HttpUdp {
    fn call(
        &self,
        to: Address,
        call: Call,
        body: Bytes,
        timeout: Duration,
    ) -> LocalBoxFuture<'static, Result<Bytes, CallError>> {
        let request = self.client(to).post(format!("http://{to}{}", path(call)));
        // A join brings at least one slot, however large that is.
        let answer_max_bytes = match call {
            Call::Join => usize::MAX,
            Call::Heartbeat | Call::Push | Call::Forward => self.answer_max_bytes,
        };
        let exchange = async move {
            // Lets the runtime look at the network first: a connection that the peer has closed meanwhile is not used then.
            tokio::task::yield_now().await;
            let mut answer = request.send_body(body).await.map_err(CallError::from)?;
            let bytes = answer.body().limit(answer_max_bytes).await;
            let bytes = bytes.map_err(|error| CallError::BrokenOff(error.to_string()))?;
            match answer.status().as_u16() {
                200 => Ok(bytes),
                MISDIRECTED => Err(match Rejection::decode(&bytes) {
                    Ok(rejection) => CallError::Rejected(Box::new(rejection)),
                    Err(_) => CallError::Refused(MISDIRECTED),
                }),
                status => Err(CallError::Refused(status)),
            }
        };
        let limited = async move {
            let answer = tokio::time::timeout(timeout, exchange).await;
            answer.unwrap_or(Err(CallError::TimedOut(timeout)))
        };
        limited.boxed_local()
    }

    fn datagram(&self, to: Address, bytes: Bytes) {
        let Some(socket) = &self.socket else {
            return;
        };
        if let Some(ip) = to.socket() {
            return send(socket, &bytes, ip);
        }
        let now = Instant::now();
        let found = self.found.borrow().get(&to).copied();
        if let Some(ip) = found.and_then(|found| found.ip) {
            send(socket, &bytes, ip);
        }
        if found.is_none_or(|found| now - found.asked >= LOOKED_UP_EVERY) {
            let ip = found.and_then(|found| found.ip);
            self.found.borrow_mut().insert(to, Found { ip, asked: now });
            let (socket, found) = (socket.clone(), self.found.clone());
            let is_first = ip.is_none();
            actix_rt::spawn(async move {
                let looked_up = tokio::net::lookup_host(to.to_string()).await;
                let Some(ip) = looked_up.ok().and_then(|mut ips| ips.next()) else {
                    return log::debug!("no address is known for {to}");
                };
                let asked = Instant::now();
                let ip = Some(ip);
                found.borrow_mut().insert(to, Found { ip, asked });
                if let Some(ip) = ip.filter(|_| is_first) {
                    send(&socket, &bytes, ip);
                }
            });
        }
    }

    fn disconnect(&self, to: Address) {
        self.clients.borrow_mut().remove(&to);
    }
}

impl From<SendRequestError> for CallError {
    fn from(error: SendRequestError) -> Self {
        match error {
            // The request was sent, and the peer has closed the connection without an answer.
            SendRequestError::Connect(ConnectError::Disconnected) => {
                Self::BrokenOff(error.to_string())
            }
            SendRequestError::Connect(_) | SendRequestError::Url(_) => {
                Self::Unreachable(error.to_string())
            }
            _ => Self::BrokenOff(error.to_string()),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};

    use socket2::{Domain, Type};
    use tokio::io::AsyncReadExt;
    use tokio::net::{TcpListener, TcpStream};
    use tokio::time::timeout;

    use super::*;

    #[test]
    fn the_first_datagram_of_a_fresh_socket_is_sent() {
        actix_rt::System::new().block_on(async {
            let receiver = UdpSocket::bind("127.0.0.1:0").unwrap();
            let to = Address::try_from(receiver.local_addr().unwrap()).unwrap();
            let sender = UdpSocket::bind("127.0.0.1:0").unwrap();
            sender.set_nonblocking(true).unwrap();
            HttpUdp::new(sender, 1).datagram(to, Bytes::from_static(b"hello"));
            let mut buffer = [0; 16];
            let length = receiver.recv(&mut buffer).unwrap();
            assert_eq!(&buffer[..length], b"hello");
        });
    }

    #[test]
    fn no_call_is_lost_on_a_connection_that_the_peer_has_closed_while_it_was_idle() {
        const ANSWER: &[u8] = b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nok";
        actix_rt::System::new().block_on(async {
            let peer = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
            let to = Address::try_from(peer.local_addr().unwrap()).unwrap();
            let answers_once = move || {
                let (mut stream, _) = peer.accept().unwrap();
                assert!(stream.read(&mut [0; 1_024]).unwrap() > 0);
                stream.write_all(ANSWER).unwrap();
                (peer, stream)
            };
            let transport = HttpUdp::without_datagrams(10);
            let call = || transport.call(to, Call::Push, Bytes::new(), Duration::from_secs(30));
            let first = std::thread::spawn(answers_once);
            assert_eq!(call().await.unwrap(), "ok");
            let (peer, stream) = first.join().unwrap();
            // No other task of this thread runs before the next call.
            drop(stream);
            let second = std::thread::spawn(move || {
                let (mut stream, _) = peer.accept().unwrap();
                assert!(stream.read(&mut [0; 1_024]).unwrap() > 0);
                stream.write_all(ANSWER).unwrap();
            });
            assert_eq!(call().await.unwrap(), "ok");
            second.join().unwrap();
        });
    }

    /// Else a write that was passed on to a host that has vanished would fail, though another one could take it.
    #[test]
    fn a_peer_to_whom_no_connection_can_be_made_has_not_acted_on_the_call() {
        actix_rt::System::new().block_on(async {
            // Nobody accepts, so once the queue is full nobody gets through.
            let peer = socket2::Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
            let any: SocketAddr = "127.0.0.1:0".parse().unwrap();
            peer.bind(&any.into()).unwrap();
            peer.listen(0).unwrap();
            let to = peer.local_addr().unwrap().as_socket().unwrap();
            let mut queue = Vec::new();
            let patience = Duration::from_millis(50);
            while let Ok(connected) = timeout(patience, TcpStream::connect(to)).await {
                queue.push(connected.unwrap());
            }
            let transport = HttpUdp::without_datagrams(1).connecting_within(patience);
            let (to, limit) = (Address::try_from(to).unwrap(), Duration::from_secs(30));
            let call = transport.call(to, Call::Forward, Bytes::from_static(b"a"), limit);
            let error = call.await.unwrap_err();
            assert!(!error.may_have_acted(), "{error}");
        });
    }

    /// Else a write that was passed on would be passed on to somebody else as well.
    #[test]
    fn a_peer_that_hangs_up_without_an_answer_may_have_acted_on_the_call() {
        actix_rt::System::new().block_on(async {
            let peer = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let to = Address::try_from(peer.local_addr().unwrap()).unwrap();
            let hangs_up = async {
                let (mut stream, _) = peer.accept().await.unwrap();
                let mut request = [0; 1_024];
                assert!(stream.read(&mut request).await.unwrap() > 0);
            };
            let transport = HttpUdp::without_datagrams(1);
            let limit = Duration::from_secs(30);
            let call = transport.call(to, Call::Forward, Bytes::from_static(b"a"), limit);
            let (answer, ()) = futures::join!(call, hangs_up);
            let error = answer.unwrap_err();
            assert!(error.may_have_acted(), "{error}");
        });
    }
}
