//! Refuses the excess of an overloaded node before actix-web sees it (ADR 22).
//!
//! A refusal by a handler costs over half as much as a small write, so refusals would displace
//! nearly all other work. A [`Gate`] answers with fixed bytes instead.
//!
//! That is safe only between two exchanges, when actix-web holds no part of a request or response.
//! The gate therefore follows the requests' boundaries. It knows only [plain](RequestShape::Plain)
//! requests without pipelining. After any other request it passes all bytes of the connection
//! through, and leaves refusals to the handlers.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::connection::{Connection, ConnectionState, Socket};
use super::fixed_responses::REQUEST_REFUSED;
use super::head::RequestShape;

/// The progress of the current exchange.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Exchange {
    /// Every request so far has had its whole response.
    Complete,
    /// A plain request lacks this many bytes. At zero, it waits for its response.
    Open { missing: usize },
    /// The connection has had a request that was not plain.
    Unknown,
}

/// A connection from which refused requests are removed.
pub(super) struct Gate<S, F> {
    connection: Connection<S>,
    /// Decides on a request with the given method. It counts the request only if it returns true.
    refuses: F,
    exchange: Exchange,
    /// The part of a refusal that is still to be written; `None` once all of it is flushed.
    unsent: Option<&'static [u8]>,
}

impl<S, F> Gate<S, F>
where
    S: AsyncRead + AsyncWrite + Socket + Unpin,
    F: Fn(&'static str) -> bool,
{
    pub(super) fn new(connection: Connection<S>, refuses: F) -> Self {
        Self {
            connection,
            refuses,
            exchange: Exchange::Complete,
            unsent: None,
        }
    }

    pub(super) fn state(&self) -> ConnectionState {
        self.connection.state()
    }

    /// Follows the bytes of one read. Returns true if they are a whole request, and it is refused.
    fn examine(&mut self, bytes: &[u8]) -> bool {
        let expected = match (self.exchange, self.connection.take_shape()) {
            (Exchange::Complete, RequestShape::Plain { method, length }) => {
                if length == bytes.len() && (self.refuses)(method) {
                    return true;
                }
                Some(length)
            }
            (Exchange::Open { missing }, _) => Some(missing),
            (Exchange::Complete | Exchange::Unknown, _) => None,
        };
        let missing = expected.and_then(|it| it.checked_sub(bytes.len()));
        self.exchange = missing.map_or(Exchange::Unknown, |missing| Exchange::Open { missing });
        false
    }

    fn poll_send_refusal(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while let Some(unsent) = self.unsent {
            let connection = Pin::new(&mut self.connection);
            if unsent.is_empty() {
                ready!(connection.poll_flush(context))?;
                self.unsent = None;
            } else {
                match ready!(connection.poll_write(context, unsent))? {
                    0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                    written => self.unsent = Some(&unsent[written..]),
                }
            }
        }
        Poll::Ready(Ok(()))
    }
}

impl<S, F> AsyncRead for Gate<S, F>
where
    S: AsyncRead + AsyncWrite + Socket + Unpin,
    F: Fn(&'static str) -> bool + Unpin,
{
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        loop {
            // actix-web gets no request, and so writes nothing, until the refusal has left.
            ready!(self.poll_send_refusal(context))?;
            ready!(Pin::new(&mut self.connection).poll_read(context, buffer))?;
            let read = &buffer.filled()[before..];
            if read.is_empty() || !self.examine(read) {
                return Poll::Ready(Ok(()));
            }
            buffer.set_filled(before);
            self.state().end_request();
            self.unsent = Some(REQUEST_REFUSED);
        }
    }
}

impl<S: AsyncWrite + Socket + Unpin, F: Unpin> AsyncWrite for Gate<S, F> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = ready!(Pin::new(&mut self.connection).poll_write(context, bytes))?;
        // The response for a key is no stream, so actix-web offers all of it at once.
        if written == bytes.len() && self.exchange == (Exchange::Open { missing: 0 }) {
            self.exchange = Exchange::Complete;
        }
        Poll::Ready(Ok(written))
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.connection).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.connection).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests;
