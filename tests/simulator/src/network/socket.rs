//! The two sockets of a simulated connection, and the stream through which a node uses one of them.
//!
//! The sockets only hold buffers. The task in [`connection`](super::connection) moves the bytes.

use std::collections::VecDeque;
use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};

use bytes::{Buf, Bytes, BytesMut};
use causet::core::id::Address;
use causet::transport::LinkStream;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::meter::LinkMeter;

/// A write waits while the peer has yet to read this many bytes.
pub(super) const SEND_BUFFER_BYTES: usize = 256 * 1024;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SocketState {
    Open,
    /// The process has dropped the stream. The host still sends the written bytes.
    Dropped,
    /// The process has reset the stream or crashed, and the host has yet to tell the peer.
    Aborting,
    /// The host no longer knows the connection.
    Gone,
}

/// The progress of an orderly close in one direction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Shutdown {
    NotRequested,
    Requested,
    Sent,
    Arrived,
}

#[derive(Debug)]
pub(super) struct Socket {
    pub(super) address: Address,
    pub(super) state: SocketState,
    pub(super) shutdown: Shutdown,
    pub(super) unsent: BytesMut,
    pub(super) received: VecDeque<Bytes>,
    /// True if the host must send a reset after the unsent bytes.
    pub(super) owes_reset: bool,
    pub(super) meter: LinkMeter,
    /// The number of written bytes that the peer has not read.
    outstanding: usize,
    reader: Option<Waker>,
    writer: Option<Waker>,
}

impl Socket {
    fn new(address: Address, has_dialled: bool) -> Self {
        Self {
            address,
            state: SocketState::Open,
            shutdown: Shutdown::NotRequested,
            unsent: BytesMut::new(),
            received: VecDeque::new(),
            owes_reset: false,
            meter: LinkMeter::new(has_dialled),
            outstanding: 0,
            reader: None,
            writer: None,
        }
    }

    /// Forgets the connection without telling the peer. Writes then fail, and so do reads after the
    /// bytes that have already arrived.
    pub(super) fn discard(&mut self) {
        self.state = SocketState::Gone;
        self.unsent.clear();
        self.owes_reset = false;
        self.wake_reader();
        wake(&mut self.writer);
    }

    /// Forgets the connection and sends the peer a reset.
    pub(super) fn abort(&mut self) {
        if self.state == SocketState::Open {
            self.state = SocketState::Aborting;
        }
    }

    pub(super) fn wake_reader(&mut self) {
        wake(&mut self.reader);
    }

    fn request_shutdown(&mut self) {
        if self.shutdown == Shutdown::NotRequested {
            self.shutdown = Shutdown::Requested;
        }
    }
}

/// The sockets of the dialing and the accepting node, in this order.
#[derive(Debug)]
pub(super) struct SocketPair {
    pub(super) sockets: [Socket; 2],
    /// True if the network discards all packets of this connection.
    pub(super) is_black_holed: bool,
    /// Wakes the task that moves the bytes.
    pub(super) carrier: Option<Waker>,
}

impl SocketPair {
    pub(super) fn wake_carrier(&mut self) {
        wake(&mut self.carrier);
    }
}

/// A shared [`SocketPair`]. The lock is never contended; it only makes the streams `Send`.
#[derive(Debug, Clone)]
pub(super) struct SharedSocketPair(Arc<Mutex<SocketPair>>);

impl SharedSocketPair {
    /// Returns a new connection, and the streams of the dialing and the accepting node.
    pub(super) fn new(from: Address, to: Address) -> (Self, [SimStream; 2]) {
        let connection = Self(Arc::new(Mutex::new(SocketPair {
            sockets: [Socket::new(from, true), Socket::new(to, false)],
            is_black_holed: false,
            carrier: None,
        })));
        let streams = [0, 1].map(|side| SimStream {
            connection: connection.clone(),
            side,
        });
        (connection, streams)
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, SocketPair> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[derive(Debug)]
pub(super) struct SimStream {
    connection: SharedSocketPair,
    /// The index of this stream's socket in the pair.
    side: usize,
}

impl SimStream {
    /// Waits until a read would not wait. Returns false at the end of the stream.
    pub(super) fn poll_has_bytes(&self, cx: &Context<'_>) -> Poll<io::Result<bool>> {
        let mut pair = self.connection.lock();
        let has_ended = pair.sockets[1 - self.side].shutdown == Shutdown::Arrived;
        let socket = &mut pair.sockets[self.side];
        if !socket.received.is_empty() || has_ended {
            return Poll::Ready(Ok(!socket.received.is_empty()));
        }
        if socket.state != SocketState::Open {
            return Poll::Ready(Err(io::ErrorKind::ConnectionReset.into()));
        }
        socket.reader = Some(cx.waker().clone());
        Poll::Pending
    }
}

impl AsyncRead for SimStream {
    /// Reads at most one segment, so that the reader sees the pieces in which the bytes arrived.
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        std::task::ready!(self.poll_has_bytes(cx))?;
        let mut pair = self.connection.lock();
        let received = &mut pair.sockets[self.side].received;
        if let Some(piece) = received.front_mut() {
            let count = piece.len().min(buf.remaining());
            buf.put_slice(&piece[..count]);
            piece.advance(count);
            if piece.is_empty() {
                received.pop_front();
            }
            let peer = &mut pair.sockets[1 - self.side];
            peer.outstanding -= count;
            wake(&mut peer.writer);
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for SimStream {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let mut pair = self.connection.lock();
        let socket = &mut pair.sockets[self.side];
        if socket.state != SocketState::Open || socket.shutdown != Shutdown::NotRequested {
            return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()));
        }
        if socket.outstanding == SEND_BUFFER_BYTES {
            socket.writer = Some(cx.waker().clone());
            return Poll::Pending;
        }
        let count = bytes.len().min(SEND_BUFFER_BYTES - socket.outstanding);
        socket.unsent.extend_from_slice(&bytes[..count]);
        socket.outstanding += count;
        pair.wake_carrier();
        Poll::Ready(Ok(count))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut pair = self.connection.lock();
        pair.sockets[self.side].request_shutdown();
        pair.wake_carrier();
        Poll::Ready(Ok(()))
    }
}

impl LinkStream for SimStream {
    fn reset(self: Box<Self>) {
        self.connection.lock().sockets[self.side].abort();
    }
}

impl Drop for SimStream {
    fn drop(&mut self) {
        let mut pair = self.connection.lock();
        let socket = &mut pair.sockets[self.side];
        if socket.state == SocketState::Open {
            socket.state = SocketState::Dropped;
            socket.request_shutdown();
        }
        pair.wake_carrier();
    }
}

fn wake(waker: &mut Option<Waker>) {
    if let Some(waker) = waker.take() {
        waker.wake();
    }
}
