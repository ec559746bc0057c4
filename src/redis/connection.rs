//! Moves a connection's bytes, and ends a connection that makes no progress.
//!
//! Many clients send a whole pipeline before they read a reply. While replies cannot be sent, the
//! connection therefore first keeps reading, and then keeps answering, each within its budget.
//!
//! Invariant: no reply is sent before its write is as durable as an HTTP response promises.

use std::cell::OnceCell;
use std::future::poll_fn;
use std::io;
use std::mem::MaybeUninit;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{self, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio::time::{Instant, timeout, timeout_at};

use super::executor::Executor;
use super::input::{Input, READ_BYTES};
use super::port::Port;
use super::session::Session;
use crate::service::{Router, SharedClient};

/// Replies are sent once they have this size, even if further requests are ready.
const SEND_BYTES: usize = 64 << 10;

/// A client that is still sending has this long to read its last reply.
const LINGER: Duration = Duration::from_secs(1);

const LOADING: &[u8] = b"-LOADING the node is loading its data directory\r\n";

/// Serves the Redis connections of one thread.
pub(crate) struct Worker {
    port: Arc<Port>,
    new_router: Box<dyn Fn() -> Option<Router>>,
    executor: OnceCell<Executor>,
}

impl Worker {
    /// Returns a worker that calls `new_router` for each connection, until that returns a router.
    pub(crate) fn new(port: Arc<Port>, new_router: impl Fn() -> Option<Router> + 'static) -> Self {
        Self {
            port,
            new_router: Box::new(new_router),
            executor: OnceCell::new(),
        }
    }

    /// Serves a connection until it ends. A client that needs a token must send it within
    /// `login_time`.
    pub(crate) async fn serve<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        stream: &mut S,
        address: SocketAddr,
        login_time: Duration,
    ) {
        let Some(executor) = self.executor() else {
            return close(stream, LOADING).await;
        };
        let metrics = executor.store.handle().metrics();
        let open = metrics.redis_connections.with_label_values::<&str>(&[]);
        open.inc();
        let connection = Connection {
            stream: &mut *stream,
            input: Input::new(&self.port.bodies),
            session: Session::new(&self.port, executor, address),
            has_input_ended: false,
            is_unflushed: false,
            login_deadline: Instant::now() + login_time,
            request_deadline: None,
        };
        match connection.run().await {
            Ok(()) => close(stream, b"").await,
            Err(error) => log::debug!("the Redis connection from {address} has ended: {error}"),
        }
        open.dec();
    }

    fn executor(&self) -> Option<&Executor> {
        self.executor.get().or_else(|| {
            let store = SharedClient::new((self.new_router)()?, self.port.metadata.clone());
            Some(self.executor.get_or_init(|| Executor::new(store)))
        })
    }
}

/// Sends `last`, and ends the stream. Closing a socket with unread bytes would reset it, which can
/// discard the last reply.
async fn close(stream: &mut (impl AsyncRead + AsyncWrite + Unpin), last: &[u8]) {
    let exchange = async {
        stream.write_all(last).await?;
        stream.shutdown().await?;
        tokio::io::copy(stream, &mut tokio::io::sink()).await
    };
    let _ = timeout(LINGER, exchange).await;
}

struct Connection<'a, S> {
    stream: S,
    input: Input<'a>,
    session: Session<'a>,
    has_input_ended: bool,
    /// True while TLS may hold bytes that it has accepted.
    is_unflushed: bool,
    login_deadline: Instant,
    /// The time by which an incomplete request must have arrived.
    request_deadline: Option<Instant>,
}

impl<S: AsyncRead + AsyncWrite + Unpin> Connection<'_, S> {
    async fn run(mut self) -> io::Result<()> {
        loop {
            self.answer_up_to(SEND_BYTES).await?;
            poll_fn(|task| Poll::Ready(self.send(task))).await?;
            let has_request = self.session.has_request(&mut self.input);
            let may_receive = !self.has_input_ended && !self.session.is_closing;
            match (self.is_sending(), has_request, may_receive) {
                (false, true, _) => {}
                (false, false, false) => return Ok(()),
                (true, true, true) => self.relieve_client().await?,
                _ => self.transfer(may_receive).await?,
            }
        }
    }

    /// Makes room for a client that sends further requests without reading its replies.
    async fn relieve_client(&mut self) -> io::Result<()> {
        let limit = if self.session.needs_login() {
            0
        } else {
            self.session.context.port.limits.body_max_bytes
        };
        if self.input.reserve_read(limit) {
            return self.transfer(true).await;
        }
        let unsent = self.unsent();
        Box::pin(self.answer_up_to(limit.min(unsent + SEND_BYTES))).await?;
        if self.unsent() == unsent {
            self.transfer(false).await?;
        }
        Ok(())
    }

    /// Answers requests until the unsent replies have `limit` bytes, and confirms their writes.
    async fn answer_up_to(&mut self, limit: usize) -> io::Result<()> {
        while self.session.context.out.begin_reply()
            && self.unsent() < limit
            && self.session.has_request(&mut self.input)
        {
            self.request_deadline = None;
            let before = self.unsent();
            self.session.answer(&mut self.input).await;
            let replied = self.unsent() - before;
            self.session.context.pace.spend(replied).await;
        }
        let context = &mut self.session.context;
        context
            .store
            .confirm(&mut context.unconfirmed)
            .await
            .map_err(io::Error::other)
    }

    fn unsent(&self) -> usize {
        self.session.context.out.unsent().len()
    }

    fn is_sending(&self) -> bool {
        self.unsent() > 0 || self.is_unflushed
    }

    /// Waits until some bytes have been sent or received.
    async fn transfer(&mut self, may_receive: bool) -> io::Result<()> {
        let deadline = self.deadline();
        let progress = poll_fn(|task| {
            if self.send(task)? || may_receive && self.poll_receive(task)?.is_ready() {
                return Poll::Ready(Ok(()));
            }
            self.session.context.pace.rest();
            Poll::Pending
        });
        match deadline {
            Some(deadline) => timeout_at(deadline, progress).await?,
            None => progress.await,
        }
    }

    /// Returns the end of the next wait. A client that holds no memory may be idle for any time.
    fn deadline(&mut self) -> Option<Instant> {
        let port = self.session.context.port;
        let from_now = || Instant::now() + port.client_timeout();
        let awaits_rest = self.input.is_within_request() && !self.is_sending();
        self.request_deadline = awaits_rest.then(|| self.request_deadline.unwrap_or_else(from_now));
        let stall = (self.is_sending() || self.session.holds_budget()).then(from_now);
        let login = self.session.needs_login().then_some(self.login_deadline);
        [self.request_deadline, stall, login]
            .into_iter()
            .flatten()
            .min()
    }

    /// Sends as much as the socket takes now. Returns true if that was progress.
    fn send(&mut self, task: &mut task::Context<'_>) -> io::Result<bool> {
        let out = &mut self.session.context.out;
        let mut has_progressed = false;
        while !out.unsent().is_empty() {
            match Pin::new(&mut self.stream).poll_write(task, out.unsent())? {
                Poll::Ready(0) => return Err(io::ErrorKind::WriteZero.into()),
                Poll::Ready(count) => out.advance(count),
                Poll::Pending => return Ok(has_progressed),
            }
            has_progressed = true;
            self.is_unflushed = true;
        }
        if self.is_unflushed && Pin::new(&mut self.stream).poll_flush(task)?.is_ready() {
            self.is_unflushed = false;
            has_progressed = true;
        }
        Ok(has_progressed)
    }

    /// Reads through the stack, so that an idle connection needs no buffer.
    fn poll_receive(&mut self, task: &mut task::Context<'_>) -> Poll<io::Result<()>> {
        let mut space = [const { MaybeUninit::uninit() }; READ_BYTES];
        let mut buffer = ReadBuf::uninit(&mut space);
        ready!(Pin::new(&mut self.stream).poll_read(task, &mut buffer))?;
        self.has_input_ended = buffer.filled().is_empty();
        self.input.receive(buffer.filled());
        Poll::Ready(Ok(()))
    }
}
