//! Refuses the excess of an overloaded node before actix-web sees it (ADR 22).
//!
//! A refusal by a handler costs over half as much as a small write, so refusals would displace
//! nearly all other work. A [`Gate`] answers with fixed bytes instead.
//!
//! That is safe only between two exchanges, when actix-web holds no part of a request or response.
//! The gate therefore follows the requests' boundaries. It knows only *plain* requests: HTTP/1.1
//! for one key, without pipelining, chunks or headers that change the response. After any other
//! request it passes all bytes of the connection through, and leaves refusals to the handlers.

use std::io;
use std::mem::MaybeUninit;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::connection::{Connection, ConnectionState, Socket};

/// The response that a handler would give, apart from the optional `Date`.
const REFUSAL: &[u8] = b"HTTP/1.1 503 Service Unavailable\r\ncontent-length: 39\r\n\
    content-type: application/json\r\ncache-control: no-store\r\nretry-after: 1\r\n\r\n\
    {\"error\":\"Overloaded; try again later\"}";

/// A request with more headers is not plain.
const HEADERS_MAX: usize = 32;

/// A request with one of these headers is not plain.
const SPECIAL_HEADERS: [&str; 4] = ["transfer-encoding", "expect", "upgrade", "origin"];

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

/// The head of a plain request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct PlainRequest {
    method: &'static str,
    /// The length of the head and the body, in bytes.
    length: usize,
}

impl PlainRequest {
    /// Returns `None` unless `bytes` start with the whole head of a plain request.
    fn parse(bytes: &[u8]) -> Option<Self> {
        let mut headers = [const { MaybeUninit::uninit() }; HEADERS_MAX];
        let mut head = httparse::Request::new(&mut []);
        let parsed = head.parse_with_uninit_headers(bytes, &mut headers);
        let Ok(httparse::Status::Complete(head_length)) = parsed else {
            return None;
        };
        let mut methods = ["GET", "PUT", "DELETE"].into_iter();
        let method = methods.find(|it| head.method == Some(it))?;
        let length = head_length.checked_add(body_length(head.headers)?)?;
        let is_plain = head.version == Some(1) && head.path?.starts_with("/kvs/");
        is_plain.then_some(Self { method, length })
    }
}

/// Returns the declared length of the body, or `None` if the headers are not those of a plain
/// request.
fn body_length(headers: &[httparse::Header<'_>]) -> Option<usize> {
    let mut length = None;
    for header in headers {
        let is = |name| header.name.eq_ignore_ascii_case(name);
        if is("content-length") {
            let digits = str::from_utf8(header.value).ok()?;
            if length.replace(digits.parse().ok()?).is_some() || digits.starts_with('+') {
                return None;
            }
        } else if SPECIAL_HEADERS.into_iter().any(is)
            || is("connection") && !header.value.eq_ignore_ascii_case(b"keep-alive")
        {
            return None;
        }
    }
    Some(length.unwrap_or(0))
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
        let expected = match self.exchange {
            Exchange::Complete if self.connection.is_reading_head() => {
                match PlainRequest::parse(bytes) {
                    Some(it) if it.length == bytes.len() && (self.refuses)(it.method) => {
                        return true;
                    }
                    request => request.map(|it| it.length),
                }
            }
            Exchange::Open { missing } => Some(missing),
            Exchange::Complete | Exchange::Unknown => None,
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
            self.unsent = Some(REFUSAL);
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
