//! Sends and receives a client's bytes, without blocking.

use std::io;
use std::mem::MaybeUninit;
use std::pin::Pin;
use std::task::{self, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio::time::timeout;

use crate::redis::resp::input::{Input, READ_BYTES};
use crate::redis::resp::output::Output;
use crate::redis::state::statistics::Statistics;

/// A client that is still sending has this long to read its last reply.
pub(super) const LINGER: Duration = Duration::from_secs(1);

/// The stream of a client.
pub(crate) trait ClientStream: AsyncRead + AsyncWrite + Unpin {
    /// Holds back the next bytes so that they leave together with the end of the stream, on systems
    /// that support this.
    fn cork(&self);

    /// True if the client has closed its side of the connection, even if some of its bytes are
    /// still unread.
    fn has_hung_up(&self) -> bool;
}

pub(super) struct Socket<'a, S> {
    pub(super) stream: &'a mut S,
    statistics: &'a Statistics,
    pub(super) has_input_ended: bool,
    /// True while the TLS layer may still buffer bytes that were written to it.
    pub(super) is_unflushed: bool,
    /// True if the client has stopped reading: a wait for the client has timed out, and no byte has
    /// been sent since.
    pub(super) is_reader_stalled: bool,
}

impl<'a, S: ClientStream> Socket<'a, S> {
    pub(super) fn new(stream: &'a mut S, statistics: &'a Statistics) -> Self {
        Self {
            stream,
            statistics,
            has_input_ended: false,
            is_unflushed: false,
            is_reader_stalled: false,
        }
    }

    /// Sends as much as the socket takes now. Returns true if it has made progress.
    pub(super) fn send(
        &mut self,
        out: &mut Output,
        task: &mut task::Context<'_>,
    ) -> io::Result<bool> {
        let mut has_progressed = false;
        while !out.unsent().is_empty() {
            match Pin::new(&mut *self.stream).poll_write(task, out.unsent())? {
                Poll::Ready(0) => return Err(io::ErrorKind::WriteZero.into()),
                Poll::Ready(count) => {
                    self.statistics.sent_bytes.add(count);
                    out.advance(count);
                }
                Poll::Pending => return Ok(has_progressed),
            }
            has_progressed = true;
            self.is_unflushed = true;
            self.is_reader_stalled = false;
        }
        if self.is_unflushed && Pin::new(&mut *self.stream).poll_flush(task)?.is_ready() {
            self.is_unflushed = false;
            has_progressed = true;
        }
        Ok(has_progressed)
    }

    /// Reads into a buffer on the stack, so that an idle connection needs no buffer of its own.
    pub(super) fn poll_receive(
        &mut self,
        input: &mut Input,
        task: &mut task::Context<'_>,
    ) -> Poll<io::Result<()>> {
        let mut space = [const { MaybeUninit::uninit() }; READ_BYTES];
        let mut buffer = ReadBuf::uninit(&mut space);
        ready!(Pin::new(&mut *self.stream).poll_read(task, &mut buffer))?;
        self.has_input_ended = buffer.filled().is_empty();
        self.statistics.received_bytes.add(buffer.filled().len());
        input.receive(buffer.filled());
        Poll::Ready(Ok(()))
    }
}

/// Sends `last`, and ends the stream. Closing a socket with unread bytes would reset the
/// connection, which can discard the last reply.
pub(crate) async fn close(stream: &mut (impl AsyncRead + AsyncWrite + Unpin), last: &[u8]) {
    let exchange = async {
        stream.write_all(last).await?;
        stream.shutdown().await?;
        tokio::io::copy(stream, &mut tokio::io::sink()).await
    };
    let _ = timeout(LINGER, exchange).await;
}
