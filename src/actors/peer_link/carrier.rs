//! Carries the byte stream of one link session, and can switch the stream to a new connection
//! without losing any bytes.
//!
//! A session moves when the first entry in the dialling node's list of cluster secrets changes.
//! Each end then writes only to the new connection, and first sends there the number of bytes that
//! it wrote to the old connection. The other end reads the old connection until it has received
//! that many bytes, and then reads from the new connection. The session does not notice the move,
//! so no pushed write is lost and the link does not count as interrupted.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::core::wire::link::CONTINUATION;
use crate::transport::LinkStream;

/// The byte stream of a link's session. It holds the current connection and, while the session
/// moves to a new connection, also the old one.
#[derive(Debug)]
pub(super) struct Carrier {
    current: CountedStream,
    handover: Option<Box<Handover>>,
    has_dialled: bool,
}

/// A connection, with counts of the session bytes read from and written to that connection.
#[derive(Debug)]
struct CountedStream {
    stream: Box<dyn LinkStream>,
    read: u64,
    written: u64,
    is_flushed: bool,
}

/// The state of a session's move from an old connection to a new one.
#[derive(Debug)]
struct Handover {
    old: CountedStream,
    /// The part of the new connection's preamble that has yet to be written. The preamble precedes
    /// the session's data, and ends with the number of bytes written to the old connection.
    unsent: Vec<u8>,
    /// The number of bytes that the peer wrote to the old connection, big-endian.
    peer_total: [u8; 8],
    /// The number of bytes of `peer_total` that have arrived.
    peer_total_length: usize,
}

impl Carrier {
    /// Creates the carrier for a new session on `stream`. `has_dialled` is true if this node opened
    /// the connection.
    pub(super) fn new(stream: Box<dyn LinkStream>, has_dialled: bool) -> Self {
        let mut current = CountedStream::new(stream);
        // The dialling node counts the handshake's final confirmation byte among the bytes that it
        // has written. The accepting node has already read that byte, so its read count starts at
        // 1.
        current.read = u64::from(!has_dialled);
        Self {
            current,
            handover: None,
            has_dialled,
        }
    }

    /// True if this node should open a new connection for the session, because this node opened the
    /// current connection with a cluster secret that is outdated.
    pub(super) fn is_outdated(&self) -> bool {
        self.can_move(true) && self.current.stream.is_outdated()
    }

    /// True if the session can move to a new connection; `has_dialled` says whether this node
    /// opened the new connection. The same node must have opened both connections, and no move may
    /// be in progress.
    pub(super) fn can_move(&self, has_dialled: bool) -> bool {
        self.has_dialled == has_dialled && self.handover.is_none()
    }

    /// Begins to move the session to the new connection `stream`. The old connection is still read
    /// until all its bytes have arrived.
    pub(super) fn move_to(&mut self, stream: Box<dyn LinkStream>) {
        debug_assert!(self.handover.is_none(), "moves do not overlap");
        let old = std::mem::replace(&mut self.current, CountedStream::new(stream));
        let confirmation = self.has_dialled.then_some(CONTINUATION).into_iter();
        self.handover = Some(Box::new(Handover {
            unsent: confirmation.chain(old.written.to_be_bytes()).collect(),
            old,
            peer_total: [0; 8],
            peer_total_length: 0,
        }));
    }

    /// Reads the next bytes of the session into `buffer`, which must be empty. A successful read of
    /// zero bytes means that the stream has ended.
    pub(super) fn poll_read(
        &mut self,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if let Some(handover) = &mut self.handover {
            handover.read_peer_total(&mut self.current.stream, context)?;
            if !handover.is_drained() {
                return handover.poll_read_old(context, buffer);
            }
        }
        self.current.poll_read(context, buffer)
    }

    /// Writes bytes of the session. They may stay in a buffer until [`Carrier::flush`].
    pub(super) fn poll_write(
        &mut self,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_unsent(context))?;
        let count = ready!(self.current.poll_write(context, bytes))?;
        self.current.written += count as u64;
        Poll::Ready(Ok(count))
    }

    fn poll_unsent(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while let Some(handover) = self.handover.as_mut().filter(|it| !it.unsent.is_empty()) {
            let count = ready!(self.current.poll_write(context, &handover.unsent))?;
            handover.unsent.drain(..count);
        }
        Poll::Ready(Ok(()))
    }

    /// Flushes buffered bytes to the sockets. If the session is moving to a new connection, closes
    /// the old connection once it is fully read and flushed. Registers the task to be woken if
    /// bytes remain.
    pub(super) fn flush(&mut self, context: &mut Context<'_>) -> io::Result<()> {
        let is_sent = self.poll_unsent(context)?.is_ready();
        if let Some(handover) = &mut self.handover {
            handover.old.flush(context)?;
            if is_sent && handover.old.is_flushed && handover.is_drained() {
                self.handover = None;
            }
        }
        self.current.flush(context)
    }

    /// True if the socket has accepted all written bytes.
    pub(super) fn is_flushed(&self) -> bool {
        self.current.is_flushed
    }

    /// Closes the connections, and discards the bytes that they have not delivered.
    pub(super) fn reset(self) {
        self.current.stream.reset();
        if let Some(handover) = self.handover {
            handover.old.stream.reset();
        }
    }
}

impl CountedStream {
    fn new(stream: Box<dyn LinkStream>) -> Self {
        Self {
            stream,
            read: 0,
            written: 0,
            is_flushed: true,
        }
    }

    fn poll_read(
        &mut self,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        ready!(Pin::new(&mut self.stream).poll_read(context, buffer))?;
        self.read += buffer.filled().len() as u64;
        Poll::Ready(Ok(()))
    }

    fn poll_write(&mut self, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.is_flushed = false;
        match ready!(Pin::new(&mut self.stream).poll_write(context, bytes))? {
            0 => Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
            count => Poll::Ready(Ok(count)),
        }
    }

    fn flush(&mut self, context: &mut Context<'_>) -> io::Result<()> {
        if !self.is_flushed {
            self.is_flushed = Pin::new(&mut self.stream).poll_flush(context)?.is_ready();
        }
        Ok(())
    }
}

impl Handover {
    fn peer_total(&self) -> Option<u64> {
        let has_arrived = self.peer_total_length == self.peer_total.len();
        has_arrived.then_some(u64::from_be_bytes(self.peer_total))
    }

    fn is_drained(&self) -> bool {
        self.peer_total() == Some(self.old.read)
    }

    /// Reads from the `new` connection the available bytes of `peer_total`, the number of bytes
    /// that the peer wrote to the old connection.
    fn read_peer_total(
        &mut self,
        new: &mut Box<dyn LinkStream>,
        context: &mut Context<'_>,
    ) -> io::Result<()> {
        while self.peer_total().is_none() {
            let mut rest = ReadBuf::new(&mut self.peer_total[self.peer_total_length..]);
            match Pin::new(&mut *new).poll_read(context, &mut rest)? {
                Poll::Pending => return Ok(()),
                Poll::Ready(()) if rest.filled().is_empty() => {
                    return Err(io::ErrorKind::UnexpectedEof.into());
                }
                Poll::Ready(()) => self.peer_total_length += rest.filled().len(),
            }
        }
        if self.peer_total() < Some(self.old.read) {
            let cause = "the new connection continues another session";
            return Err(io::Error::new(io::ErrorKind::InvalidData, cause));
        }
        Ok(())
    }

    fn poll_read_old(
        &mut self,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let result = ready!(self.old.poll_read(context, buffer));
        // The old connection can end before `peer_total` has arrived on the new one. Only that
        // count shows whether bytes are missing, so the read waits for it.
        if buffer.filled().is_empty() && self.peer_total().is_none() {
            return Poll::Pending;
        }
        Poll::Ready(result)
    }
}

#[cfg(test)]
mod tests {
    //! Tests of moves between two carriers, over connections in memory.

    use std::task::Waker;

    use futures::FutureExt;
    use tokio::io::{AsyncReadExt, BufWriter, DuplexStream, duplex};

    use super::*;
    use crate::core::wire::link::CONFIRMATION;

    /// Like TLS, it sends nothing until it is flushed.
    type Buffered = BufWriter<DuplexStream>;

    impl LinkStream for Buffered {
        fn reset(self: Box<Self>) {}
    }

    fn connection(capacity: usize) -> [Box<Buffered>; 2] {
        let (near, far) = duplex(capacity);
        [near, far].map(|end| Box::new(BufWriter::new(end)))
    }

    fn send(carrier: &mut Carrier, bytes: &[u8]) {
        let context = &mut Context::from_waker(Waker::noop());
        let written = carrier.poll_write(context, bytes);
        assert!(matches!(written, Poll::Ready(Ok(count)) if count == bytes.len()));
        carrier.flush(context).unwrap();
    }

    /// Returns the bytes that are available, with `$` for the end of the session.
    fn receive(carrier: &mut Carrier) -> io::Result<String> {
        let context = &mut Context::from_waker(Waker::noop());
        let mut text = String::new();
        while !text.ends_with('$') {
            let mut byte = *b"$";
            let read = carrier.poll_read(context, &mut ReadBuf::new(&mut byte))?;
            if read.is_pending() {
                break;
            }
            text.push(byte[0].into());
        }
        carrier.flush(context)?;
        Ok(text)
    }

    fn first_byte(stream: &mut Buffered) -> u8 {
        stream.read_u8().now_or_never().unwrap().unwrap()
    }

    /// Returns the dialling and the accepting end of a session whose connection holds four bytes.
    fn session() -> (Carrier, Carrier) {
        let [near, mut far] = connection(4);
        let mut dialling = Carrier::new(near, true);
        send(&mut dialling, &[CONFIRMATION]);
        assert_eq!(first_byte(&mut far), CONFIRMATION);
        (dialling, Carrier::new(far, false))
    }

    #[test]
    fn bytes_on_the_old_connection_arrive_before_those_on_the_new_one() {
        let (mut dialling, mut accepting) = session();
        for _ in 0..2 {
            let [near, mut far] = connection(100);
            send(&mut dialling, b"abcdef");
            dialling.move_to(near);
            send(&mut dialling, b"gh");
            send(&mut accepting, b"123456");
            assert_eq!(first_byte(&mut far), CONTINUATION);
            accepting.move_to(far);
            send(&mut accepting, b"78");
            assert!(!dialling.can_move(true) && !accepting.can_move(false));
            let mut received = [String::new(), String::new()];
            for _ in 0..3 {
                received[0] += &receive(&mut accepting).unwrap();
                received[1] += &receive(&mut dialling).unwrap();
            }
            assert_eq!(received, ["abcdefgh", "12345678"]);
            assert!(dialling.can_move(true) && accepting.can_move(false));
        }
    }

    #[test]
    fn the_end_of_the_old_connection_may_overtake_the_start_of_the_new_one() {
        let (mut dialling, accepting) = session();
        let [near, far] = connection(100);
        dialling.move_to(near);
        drop(accepting);
        assert_eq!(receive(&mut dialling).unwrap(), "");
        let mut far = Carrier::new(far, false);
        send(&mut far, b"\0\0\0\0\0\0\0\0a");
        assert_eq!(receive(&mut dialling).unwrap(), "a");
    }

    #[test]
    fn the_session_ends_if_the_old_connection_does_not_match_the_peers_number() {
        for (total, expected) in [(1_u64, None), (3, Some("$"))] {
            let (mut dialling, mut accepting) = session();
            let [near, far] = connection(100);
            send(&mut accepting, b"ab");
            assert_eq!(receive(&mut dialling).unwrap(), "ab");
            drop(accepting);
            dialling.move_to(near);
            let mut far = Carrier::new(far, false);
            send(&mut far, &[&total.to_be_bytes()[..], b"d"].concat());
            assert_eq!(receive(&mut dialling).ok().as_deref(), expected);
        }
    }
}
