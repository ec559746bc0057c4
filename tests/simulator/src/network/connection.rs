//! Opens the connections that carry links, and moves their bytes between the sockets.
//!
//! A host sends a reset when its process aborts a connection, and when bytes arrive for a
//! connection that it has closed or does not know. A reset is not retransmitted. If it is blocked,
//! or if the host has no power, the connection is half-open until the peer sends again.

use std::future::poll_fn;
use std::io;
use std::ops::ControlFlow;
use std::pin::pin;
use std::rc::Rc;
use std::task::Poll;
use std::time::Duration;

use causet::core::id::Address;
use causet::node::Node;
use tokio::time::{Instant, sleep, sleep_until};

use super::Network;
use super::flow::Flow;
use super::segment::Segment;
use super::socket::{SharedSocketPair, Shutdown, SimStream, Socket, SocketPair, SocketState};
use super::state::NetworkState;

/// A host repeats an unanswered connection request after this time.
const CONNECT_RETRY: Duration = Duration::from_secs(1);

impl Network {
    /// Takes one round trip, and returns the process that listens at `to`.
    pub(super) async fn handshake(&self, from: Address, to: Address) -> io::Result<Rc<Node>> {
        loop {
            let retry = Instant::now() + CONNECT_RETRY;
            if self.send_packet(from, to, "connect").await {
                let listener = self.node(to);
                if self.send_packet(to, from, "accept").await {
                    return listener.ok_or_else(|| io::ErrorKind::ConnectionRefused.into());
                }
            }
            sleep_until(retry).await;
        }
    }

    /// Waits until a single packet has arrived. Returns false if the network drops it.
    pub(super) async fn send_packet(&self, from: Address, to: Address, kind: &str) -> bool {
        self.until_resumed(from).await;
        let Some(delay) = self.0.borrow_mut().transmit_packet(from, to, kind) else {
            return false;
        };
        sleep(delay).await;
        self.until_resumed(to).await;
        true
    }

    /// Opens a connection to `listener` and returns the dialing node's stream. Like a real server,
    /// the listener takes the other stream for a link once the first byte has arrived.
    pub(super) fn connect(&self, from: Address, to: Address, listener: Rc<Node>) -> SimStream {
        let (connection, [dialed, accepted]) = self.open(from, to);
        if !self.is_current(to, &listener) {
            connection.lock().sockets[1].discard();
        }
        let network = self.clone();
        actix_rt::spawn(async move {
            let has_bytes = poll_fn(|cx| accepted.poll_has_bytes(cx)).await;
            if matches!(has_bytes, Ok(true)) && network.is_current(to, &listener) {
                listener.accept_link(Box::new(accepted));
            }
        });
        dialed
    }

    /// Creates a connection and starts the task that moves its bytes.
    pub(super) fn open(&self, from: Address, to: Address) -> (SharedSocketPair, [SimStream; 2]) {
        let (connection, streams) = SharedSocketPair::new(from, to);
        let mut state = self.0.borrow_mut();
        state.stats.connections += 1;
        let id = state.stats.connections;
        state.connections.insert(id, connection.clone());
        let flows = [Flow::new(from, to, "link"), Flow::new(to, from, "link")];
        actix_rt::spawn(self.clone().carry(id, connection.clone(), flows));
        (connection, streams)
    }

    async fn carry(self, id: u64, connection: SharedSocketPair, mut flows: [Flow; 2]) {
        let mut timer = pin!(sleep(Duration::ZERO));
        poll_fn(|cx| {
            let mut pair = connection.lock();
            pair.carrier = Some(cx.waker().clone());
            loop {
                match advance(&mut self.0.borrow_mut(), &mut pair, &mut flows) {
                    ControlFlow::Break(()) => return Poll::Ready(()),
                    ControlFlow::Continue(None) => return Poll::Pending,
                    ControlFlow::Continue(Some(next)) => timer.as_mut().reset(next),
                }
                std::task::ready!(timer.as_mut().poll(cx));
            }
        })
        .await;
        self.0.borrow_mut().connections.remove(&id);
    }
}

/// Delivers and sends the segments that are due. Returns the time of the next event, or breaks if
/// no process can receive anything more.
fn advance(
    network: &mut NetworkState,
    pair: &mut SocketPair,
    flows: &mut [Flow; 2],
) -> ControlFlow<(), Option<Instant>> {
    let is_open = |socket: &Socket| socket.state == SocketState::Open;
    if pair.is_black_holed || !pair.sockets.iter().any(is_open) {
        return ControlFlow::Break(());
    }
    for (sender, flow) in flows.iter_mut().enumerate() {
        while let Some(segment) = flow.receive(network) {
            deliver(network, pair, sender, segment);
        }
    }
    let directions = pair.sockets.iter_mut().zip(flows);
    let events = directions.filter_map(|(socket, flow)| {
        send(network, socket, flow);
        flow.next_event(has_more(socket))
    });
    ControlFlow::Continue(events.min())
}

fn deliver(network: &NetworkState, pair: &mut SocketPair, sender: usize, segment: Segment) {
    let receiver = &mut pair.sockets[1 - sender];
    match segment {
        Segment::Reset => receiver.discard(),
        _ if receiver.state != SocketState::Open => {
            receiver.owes_reset = !network.powered_off.contains(&receiver.address);
        }
        Segment::Data(bytes) => {
            receiver.received.push_back(bytes);
            receiver.wake_reader();
        }
        Segment::Close => {
            receiver.wake_reader();
            pair.sockets[sender].shutdown = Shutdown::Arrived;
        }
    }
}

fn has_more(socket: &Socket) -> bool {
    !socket.unsent.is_empty() || socket.owes_reset || must_close(socket)
}

fn must_close(socket: &Socket) -> bool {
    socket.shutdown == Shutdown::Requested && socket.state != SocketState::Gone
}

fn send(network: &mut NetworkState, socket: &mut Socket, flow: &mut Flow) {
    while !socket.unsent.is_empty() && flow.is_clear(network) {
        let count = flow.piece_len(network, socket.unsent.len());
        let piece = socket.unsent.split_to(count).freeze();
        socket
            .meter
            .observe(socket.address, &piece, &mut network.observations);
        flow.send(network, Segment::Data(piece));
    }
    // The bytes above still leave an aborting socket, because a real host sends during the write.
    if socket.state == SocketState::Aborting {
        socket.discard();
        socket.owes_reset = true;
    }
    if socket.state == SocketState::Gone {
        flow.stop_retransmitting();
    }
    if socket.unsent.is_empty() && must_close(socket) && flow.is_clear(network) {
        socket.shutdown = Shutdown::Sent;
        flow.send(network, Segment::Close);
    }
    if socket.owes_reset && socket.unsent.is_empty() && !must_close(socket) {
        socket.owes_reset = false;
        if flow.is_clear(network) {
            flow.send(network, Segment::Reset);
        }
    }
}
