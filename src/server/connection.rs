//! Enforces timeouts on every request of a connection. Also limits how much of a rejected request
//! the server reads.
//!
//! actix-web applies its timeout only to the first request of a connection. It also keeps reading
//! without limit after it has rejected a body. [`ClientSocket`] therefore wraps the socket. The
//! request handlers update a shared [`ConnectionState`], so the wrapper knows which part of a
//! request is arriving. When the client exceeds a limit, the wrapper reports end of file. actix-web
//! then acts as if the client had disconnected.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, Sleep, sleep};

use super::fixed_responses::HEAD_TIMED_OUT;
use super::head::bare_head_length;
use crate::http::{Channel, ConnectionState, Phase};
use crate::transport::stream::Stream;

/// The idle time before TCP keepalive probes start. It applies to clients that may pause reading
/// without a timeout, such as watchers.
const KEEPALIVE_AFTER: Duration = Duration::from_secs(60);

/// The timeouts of a connection.
#[derive(Debug, Clone, Copy)]
pub(super) struct Timeouts {
    /// The time that a client has to send a request's headers, counted from the first byte. This
    /// timeout also limits how long the server reads and discards a rejected body.
    pub(super) request: Duration,
    /// The longest time that a connection may be idle between two requests.
    pub(super) idle: Duration,
}

/// A socket with a TCP user timeout, so that the kernel closes it if the client stops reading.
pub(super) trait Socket {
    /// Replaces the TCP user timeout by TCP keepalive. The kernel then closes the connection only
    /// if the client's machine stops responding, and not if the client merely stops reading.
    fn allow_pauses(&self) -> io::Result<()>;
}

impl Socket for Stream {
    fn allow_pauses(&self) -> io::Result<()> {
        let socket = SockRef::from(self.socket());
        socket.set_tcp_keepalive(&TcpKeepalive::new().with_time(KEEPALIVE_AFTER))?;
        #[cfg(target_os = "linux")]
        socket.set_tcp_user_timeout(None)?;
        Ok(())
    }
}

/// A client's socket, with the timeouts and read limits applied.
#[derive(Debug)]
pub(super) struct ClientSocket<S> {
    stream: S,
    state: ConnectionState,
    timeouts: Timeouts,
    /// Wakes the reading task at least once per [`Timeouts::request`] to check the deadline. Some
    /// of these checks are needless, but they cost less than resetting the timer for each request.
    timer: Pin<Box<Sleep>>,
    /// True if the last write or flush was incomplete, so the client is still receiving a response.
    is_write_blocked: bool,
    /// True once [`Socket::allow_pauses`] has been called.
    socket_allows_pauses: bool,
    /// True if the latest read was exactly a request head that declares no body.
    ends_with_bare_head: bool,
    /// The server's connection slot, which becomes free when this connection is dropped.
    slot: Option<OwnedSemaphorePermit>,
}

impl<S: AsyncRead + AsyncWrite + Unpin> ClientSocket<S> {
    pub(super) fn new(stream: S, channel: Channel, timeouts: Timeouts) -> Self {
        Self {
            stream,
            state: ConnectionState::new(channel),
            timeouts,
            timer: Box::pin(sleep(timeouts.request)),
            is_write_blocked: false,
            socket_allows_pauses: false,
            ends_with_bare_head: false,
            slot: None,
        }
    }

    pub(super) fn holding(mut self, slot: OwnedSemaphorePermit) -> Self {
        self.slot = Some(slot);
        self
    }

    pub(super) fn state(&self) -> ConnectionState {
        self.state.clone()
    }

    /// Records that `bytes` arrived on the socket. Returns how many of them to pass to actix-web. A
    /// result of 0 closes the connection.
    fn record_read(&mut self, bytes: &[u8]) -> usize {
        let follows_bare_head = std::mem::take(&mut self.ends_with_bare_head);
        match self.state.phase() {
            // These bytes are the JSON body of the previous request, which had no `Content-Length`
            // and has already been answered. Close the connection.
            Phase::Idle if follows_bare_head && bytes.starts_with(b"{") => return 0,
            // Empty lines may precede a request (RFC 9112 §2.2), and do not count as the start of a
            // request.
            Phase::Idle if bytes.iter().all(|byte| b"\r\n".contains(byte)) => {}
            Phase::Idle => {
                let head_length = bare_head_length(bytes);
                if let Some(length) = head_length.filter(|it| bytes.get(*it) == Some(&b'{')) {
                    self.state.enter(Phase::BodyWithoutLength);
                    return length;
                }
                self.ends_with_bare_head = head_length == Some(bytes.len());
                self.state.enter(Phase::Head);
            }
            Phase::Draining { remaining } if remaining < bytes.len() => return 0,
            Phase::Draining { remaining } => self.state.continue_draining(remaining - bytes.len()),
            Phase::Head | Phase::BodyWithoutLength | Phase::Request => {}
        }
        bytes.len()
    }

    /// Returns the time by which the client must send more bytes. Returns `None` while the server
    /// is handling a request or is blocked on sending a response. If a client never reads its
    /// response, the kernel's TCP user timeout closes the connection.
    fn deadline(&self) -> Option<Instant> {
        let since = self.state.phase_began();
        match self.state.phase() {
            Phase::Request | Phase::BodyWithoutLength => None,
            _ if self.is_write_blocked => None,
            // A client that may pause its reading gets no idle timeout. The end of the response may
            // still be in the kernel's buffer, and the kernel would discard those bytes soon after
            // a close.
            Phase::Idle if self.state.allows_pauses() => None,
            Phase::Idle => Some(since + self.timeouts.idle),
            Phase::Head | Phase::Draining { .. } => Some(since + self.timeouts.request),
        }
    }

    /// True if the deadline has passed. Otherwise schedules a wake-up for the next check.
    fn poll_overdue(&mut self, context: &mut Context<'_>) -> bool {
        while self.timer.as_mut().poll(context).is_ready() {
            let now = Instant::now();
            let deadline = self.deadline();
            if deadline.is_some_and(|deadline| deadline <= now) {
                return true;
            }
            let soon = now + self.timeouts.request;
            let next = deadline.map_or(soon, |deadline| deadline.min(soon));
            self.timer.as_mut().reset(next);
        }
        false
    }

    /// Sends a 408 response if the client has sent only part of its request headers. Sends nothing
    /// if the write would block.
    fn send_head_timeout(&mut self, context: &mut Context<'_>) {
        if self.state.phase() == Phase::Head && !self.is_write_blocked {
            let _ = Pin::new(&mut self.stream).poll_write(context, HEAD_TIMED_OUT);
        }
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncRead for ClientSocket<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.state.phase() == Phase::BodyWithoutLength {
            // Stop reading, so that actix-web does not parse the undeclared body as a request. No
            // waker is needed: writing the error response wakes the reading task.
            return Poll::Pending;
        }
        let before = buffer.filled().len();
        let stream = Pin::new(&mut self.stream);
        if stream.poll_read(context, buffer)?.is_ready() {
            let read = &buffer.filled()[before..];
            if !read.is_empty() {
                let visible = self.record_read(read);
                buffer.set_filled(before + visible);
            }
            return Poll::Ready(Ok(()));
        }
        if self.poll_overdue(context) {
            self.send_head_timeout(context);
            return Poll::Ready(Ok(()));
        }
        Poll::Pending
    }
}

impl<S: AsyncWrite + Socket + Unpin> AsyncWrite for ClientSocket<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        if self.state.allows_pauses() && !self.socket_allows_pauses {
            self.socket_allows_pauses = true;
            if let Err(error) = self.stream.allow_pauses() {
                log::debug!("cannot let a client pause: {error}");
            }
        }
        let written = Pin::new(&mut self.stream).poll_write(context, bytes);
        self.is_write_blocked = !matches!(written, Poll::Ready(Ok(all)) if all == bytes.len());
        self.state.record_write();
        written
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        // The flush shows whether the client is still receiving, because TLS reports a write as
        // complete once it has buffered the bytes.
        let flushed = Pin::new(&mut self.stream).poll_flush(context);
        if self.is_write_blocked != flushed.is_pending() {
            self.is_write_blocked = flushed.is_pending();
            self.state.record_write();
        }
        flushed
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};

    use super::*;

    const TIMEOUTS: Timeouts = Timeouts {
        request: Duration::from_secs(10),
        idle: Duration::from_secs(75),
    };

    impl Socket for DuplexStream {
        fn allow_pauses(&self) -> io::Result<()> {
            Ok(())
        }
    }

    fn connected() -> (DuplexStream, ClientSocket<DuplexStream>) {
        let (client, server) = duplex(1_000);
        (client, ClientSocket::new(server, Channel::Plain, TIMEOUTS))
    }

    /// Reads until end of file, and returns the time that took.
    async fn closes_after(connection: &mut ClientSocket<DuplexStream>) -> Duration {
        let start = Instant::now();
        while connection.read(&mut [0; 100]).await.unwrap() > 0 {}
        start.elapsed()
    }

    #[tokio::test(start_paused = true)]
    async fn every_head_gets_the_full_timeout_and_a_late_one_gets_a_408() {
        let (mut client, mut connection) = connected();
        for _ in 0..3 {
            client.write_all(b"GET / HTTP/1.1\r\n\r\n").await.unwrap();
            assert!(connection.read(&mut [0; 100]).await.unwrap() > 0);
            connection.state().begin_request();
            sleep(Duration::from_secs(7)).await;
            connection.state().end_request();
        }
        client.write_all(b"GET / HT").await.unwrap();
        assert_eq!(closes_after(&mut connection).await, TIMEOUTS.request);
        let mut response = [0; HEAD_TIMED_OUT.len()];
        client.read_exact(&mut response).await.unwrap();
        assert_eq!(response, HEAD_TIMED_OUT);
    }

    #[tokio::test(start_paused = true)]
    async fn an_undeclared_body_is_not_parsed_as_the_next_request() {
        let head = "DELETE /kvs/a HTTP/1.1\r\nHost: a\r\n";
        let visible = async |request: &str| {
            let (mut client, mut connection) = connected();
            client.write_all(request.as_bytes()).await.unwrap();
            let mut read = [0; 500];
            let length = connection.read(&mut read).await.unwrap();
            let read = String::from_utf8(read[..length].to_vec()).unwrap();
            (read, !connection.state().has_undeclared_body())
        };
        let plain = format!("{head}\r\n");
        let body = "{}";
        assert_eq!(visible(&format!("{plain}{body}")).await, (plain, false));
        for request in [
            format!("{head}content-LENGTH: 2\r\n\r\n{{}}"),
            format!("{head}\r\n{head}\r\n"),
            format!("{head}X: \r\n"),
        ] {
            assert_eq!(visible(&request).await, (request, true));
        }
    }

    /// Sends `first`, answers one request, sends `second`, and returns how much of it is readable.
    async fn readable_after_a_response(first: &[u8], second: &[u8]) -> usize {
        let (mut client, mut connection) = connected();
        client.write_all(first).await.unwrap();
        assert_eq!(connection.read(&mut [0; 500]).await.unwrap(), first.len());
        connection.state().begin_request();
        connection.state().end_request();
        client.write_all(second).await.unwrap();
        connection.read(&mut [0; 500]).await.unwrap()
    }

    #[tokio::test(start_paused = true)]
    async fn an_undeclared_body_that_arrives_after_the_response_closes_the_connection() {
        let head = b"DELETE /kvs/a HTTP/1.1\r\nHost: a\r\n\r\n";
        assert_eq!(readable_after_a_response(head, b"{}").await, 0);
    }

    #[tokio::test(start_paused = true)]
    async fn a_pipelined_request_may_be_split_before_a_brace() {
        let first = "GET /kvs/a HTTP/1.1\r\n\r\n";
        for (start, rest) in [
            ("GET /kvs/b HTTP/1.1\r\nCausal-Metadata: ", "{}\r\n\r\n"),
            ("PUT /kvs/b HTTP/1.1\r\nContent-Length: 2\r\n\r\n", "{}"),
        ] {
            let start = format!("{first}{start}");
            let readable = readable_after_a_response(start.as_bytes(), rest.as_bytes()).await;
            assert_eq!(readable, rest.len(), "{start}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_empty_line_leaves_a_connection_idle() {
        let (mut client, mut connection) = connected();
        client.write_all(b"\r\n").await.unwrap();
        assert_eq!(closes_after(&mut connection).await, TIMEOUTS.idle);
        drop(connection);
        assert_eq!(client.read(&mut [0; 100]).await.unwrap(), 0, "no response");
    }

    #[tokio::test(start_paused = true)]
    async fn an_idle_connection_is_closed_silently_after_the_idle_timeout() {
        let (mut client, mut connection) = connected();
        assert_eq!(closes_after(&mut connection).await, TIMEOUTS.idle);
        drop(connection);
        assert_eq!(client.read(&mut [0; 100]).await.unwrap(), 0, "no response");
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_that_may_pause_is_never_idle_and_holds_its_permit_until_it_leaves() {
        let (client, mut connection) = connected();
        let permits = std::sync::Arc::new(tokio::sync::Semaphore::new(1));
        let permit = permits.clone().try_acquire_owned().unwrap();
        connection.state().allow_pauses(permit);
        let wait = tokio::time::timeout(TIMEOUTS.idle * 9, closes_after(&mut connection));
        assert!(wait.await.is_err());
        assert_eq!(permits.available_permits(), 0);
        drop(client);
        assert_eq!(closes_after(&mut connection).await, Duration::ZERO);
        drop(connection);
        assert_eq!(permits.available_permits(), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn a_running_handler_has_no_timeout() {
        let (_client, mut connection) = connected();
        connection.state().begin_request();
        let wait = tokio::time::timeout(TIMEOUTS.idle * 9, closes_after(&mut connection));
        assert!(wait.await.is_err());
    }

    #[tokio::test(start_paused = true)]
    async fn a_rejected_body_is_drained_within_limits_of_size_and_time() {
        let (mut client, mut connection) = connected();
        connection.state().drain(150);
        client.write_all(&[b'x'; 250]).await.unwrap();
        let mut read = [0; 100];
        assert_eq!(connection.read(&mut read).await.unwrap(), 100);
        assert_eq!(connection.read(&mut read).await.unwrap(), 0);

        let (_client, mut connection) = connected();
        connection.state().drain(150);
        assert_eq!(closes_after(&mut connection).await, TIMEOUTS.request);
    }
}
