//! Moves a connection's bytes, and ends a connection that makes no progress.
//!
//! Many clients send a whole pipeline before they read a reply. While replies cannot be sent, the
//! connection therefore first keeps reading, and then keeps answering, each within its budget.
//! Beyond both, it refuses the rest of the pipeline: after a reset, clients would repeat all of it.
//!
//! Invariant: no reply is sent before its write is as durable as an HTTP response promises.

use std::cell::OnceCell;
use std::future::poll_fn;
use std::io;
use std::mem::MaybeUninit;
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{self, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::call::ReplicaWait;
use super::executor::Executor;
use super::input::{Input, READ_BYTES};
use super::pipeline::Pipeline;
use super::port::Port;
use super::session::Session;
use super::shutdown;
use super::transaction::Execution;
use crate::core::clock::Clock;
use crate::core::id::timestamp::Timestamp;
use crate::service::{Router, SharedClient};

/// Replies are sent once they have this size, even if further requests are ready.
pub(super) const SEND_BYTES: usize = 64 << 10;

/// Replies are also sent after this time. Clients repeat a pipeline that is silent for too long.
const SEND_INTERVAL: Duration = Duration::from_millis(200);

/// A client that is still sending has this long to read its last reply.
const LINGER: Duration = Duration::from_secs(1);

/// A client that reads nothing for this long gets replies beyond the size of one request.
const READER_PAUSE: Duration = Duration::from_millis(50);

/// A client that reads nothing for this long at the end of the budgets is stuck in its sending.
const DEADLOCK_TIME: Duration = Duration::from_secs(1);

/// A connection waits this long for a node that is loading its data directory.
const LOADING_WAIT: Duration = Duration::from_secs(3);
const LOADING_POLL: Duration = Duration::from_millis(20);

const LOADING: &[u8] = b"-LOADING the node is loading its data directory\r\n";

/// The stream of a client.
pub(crate) trait ClientStream: AsyncRead + AsyncWrite + Unpin {
    /// Makes the last bytes leave together with the end of the stream, where the system can.
    fn cork(&self);

    /// True if the client has ended its side, even if some of its bytes are still unread.
    fn has_hung_up(&self) -> bool;
}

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

    /// Ends when a connection that opens now must get the signal to close.
    pub(crate) async fn closing(&self) {
        self.port.shutdown.closing().await;
    }

    /// Serves a connection until it ends, or is idle after the signal `closing`. A client that
    /// needs a token must send it within `login_time`.
    pub(crate) async fn serve<S: ClientStream>(
        &self,
        stream: &mut S,
        address: SocketAddr,
        login_time: Duration,
        closing: oneshot::Receiver<()>,
    ) {
        let loading_deadline = Instant::now() + LOADING_WAIT;
        while self.executor().is_none() && Instant::now() < loading_deadline {
            sleep(LOADING_POLL).await;
        }
        let Some(executor) = self.executor() else {
            return close(stream, LOADING).await;
        };
        let metrics = executor.store.handle().metrics();
        let open = metrics.redis_connections.with_label_values::<&str>(&[]);
        open.inc();
        let connection = Connection {
            stream: &mut *stream,
            input: Input::new(&self.port.bodies, &self.port.overdraft),
            session: Session::new(&self.port, executor, self.port.new_client(address)),
            has_input_ended: false,
            is_unflushed: false,
            login_deadline: Instant::now() + login_time,
            request_deadline: None,
            is_reader_stalled: false,
            stop: Stop::Awaited(closing),
            flushed_upto: Timestamp::ZERO,
        };
        match connection.run().await {
            Ok(()) => close(stream, b"").await,
            Err(error) => log::debug!("the Redis connection from {address} has ended: {error}"),
        }
        open.dec();
    }

    fn executor(&self) -> Option<&Executor> {
        self.executor.get().or_else(|| {
            let router = (self.new_router)()?;
            Some(
                self.executor
                    .get_or_init(|| Executor::new(&self.port, router)),
            )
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

/// Drives a command, unless it waits out a pause of the process during which its client has gone.
/// That client may since have written through another node, and the command would undo that.
fn unless_abandoned<T>(
    mut command: Pin<&mut impl Future<Output = T>>,
    store: &SharedClient,
    stream: &impl ClientStream,
) -> impl Future<Output = io::Result<T>> {
    let refusals = store.pause_refusals();
    poll_fn(move |task| match command.as_mut().poll(task) {
        Poll::Pending if store.pause_refusals() != refusals && stream.has_hung_up() => {
            Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into()))
        }
        progress => progress.map(Ok),
    })
}

/// True once [`SEND_INTERVAL`] has passed since the first call. The next call begins a new
/// interval.
pub(super) fn is_due(send_at: &mut Option<Instant>) -> bool {
    let now = Instant::now();
    send_at.get_or_insert(now + SEND_INTERVAL);
    send_at.take_if(|it| *it <= now).is_some()
}

/// A connection's part in the node's shutdown.
enum Stop {
    Awaited(oneshot::Receiver<()>),
    /// The connection closes once it is idle, and begins no command after this time.
    By(Instant),
}

impl Stop {
    /// True once, when the signal has arrived.
    fn poll_signal(&mut self, task: &mut task::Context<'_>) -> bool {
        let Self::Awaited(signal) = self else {
            return false;
        };
        let has_arrived = Pin::new(signal).poll(task).is_ready();
        if has_arrived {
            *self = Self::By(Instant::now() + shutdown::PIPELINE_TIME);
        }
        has_arrived
    }

    fn deadline(&self) -> Option<Instant> {
        match self {
            Self::Awaited(_) => None,
            Self::By(deadline) => Some(*deadline),
        }
    }
}

struct Connection<'a, S> {
    stream: &'a mut S,
    input: Input<'a>,
    session: Session<'a>,
    has_input_ended: bool,
    /// True while TLS may hold bytes that it has accepted.
    is_unflushed: bool,
    login_deadline: Instant,
    /// The time by which an incomplete request must have arrived.
    request_deadline: Option<Instant>,
    /// True if the client has read nothing for [`READER_PAUSE`].
    is_reader_stalled: bool,
    stop: Stop,
    /// The connection's latest write that it has passed on during the shutdown.
    flushed_upto: Timestamp,
}

impl<S: ClientStream> Connection<'_, S> {
    async fn run(mut self) -> io::Result<()> {
        let _running = self.session.context.port.shutdown.delay();
        loop {
            if self.session.mailbox().is_some() {
                let bytes = self
                    .session
                    .take_messages()
                    .ok_or(io::ErrorKind::ConnectionAborted)?;
                self.session.context.pace.spend(bytes).await;
            }
            self.answer_up_to(SEND_BYTES).await?;
            if self.session.context.port.shutdown.has_begun() || self.session.pipeline.has_failed()
            {
                Box::pin(self.verify_end()).await?;
            }
            poll_fn(|task| Poll::Ready(self.finish_round(task))).await?;
            let has_request = self.session.has_request(&mut self.input);
            let is_within_message = self.session.is_within_message();
            let may_receive =
                !self.has_input_ended && !self.session.is_closing && !is_within_message;
            let has_work =
                has_request || is_within_message || self.session.context.out.owes_refusals();
            match (self.is_sending(), has_work, may_receive) {
                _ if self.input.lacks_room() => Box::pin(self.input.await_room()).await,
                (false, true, _) => self.session.context.pace.spend(0).await,
                (false, false, false) => return Ok(()),
                (true, _, true) if has_request => Box::pin(self.relieve_client()).await?,
                _ => self.transfer(may_receive).await?,
            }
        }
    }

    fn seems_at_end(&self) -> bool {
        self.input.is_drained()
            && (self.session.pipeline != Pipeline::Overflowed || self.unsent() == 0)
    }

    /// Looks for more of a pipeline whose end has consequences. That precedes its last replies, or
    /// it could find the client's next pipeline.
    async fn verify_end(&mut self) -> io::Result<()> {
        let is_closing = self.stop.deadline().is_some() && !self.session.is_queueing();
        if self.seems_at_end() && (is_closing || self.session.pipeline.has_failed()) {
            let limit = if is_closing {
                shutdown::QUIET_TIME
            } else {
                Duration::ZERO
            };
            let more = poll_fn(|task| self.poll_receive(task));
            timeout(limit, more).await.ok().transpose()?;
        }
        let context = &self.session.context;
        let written = context.caller.written.highest();
        if self.seems_at_end() && context.port.shutdown.has_begun() && written > self.flushed_upto {
            self.flushed_upto = written;
            shutdown::flush(context.store).await;
        }
        Ok(())
    }

    /// Notes the end of a pipeline, and sends what the socket takes.
    fn finish_round(&mut self, task: &mut task::Context<'_>) -> io::Result<()> {
        let is_at_end = self.seems_at_end();
        if is_at_end {
            self.session.end_pipeline();
        }
        if let Some(deadline) = self.stop.deadline()
            && !self.session.has_doubts()
            && (is_at_end && self.session.is_idle() || deadline <= Instant::now())
        {
            self.session.is_closing = true;
            // A pool then finds the connection closed before it sends another command.
            self.stream.cork();
        }
        self.session.context.out.write_owed_refusals();
        self.send(task).map(drop)
    }

    /// Makes room for a client that sends further requests without reading its replies.
    async fn relieve_client(&mut self) -> io::Result<()> {
        if self.session.needs_login() {
            return self.transfer(false).await;
        }
        if self.session.pipeline == Pipeline::Overflowed {
            return Ok(());
        }
        let port = self.session.context.port;
        if self.input.reserve_read(port.limits.body_max_bytes) {
            return self.transfer(true).await;
        }
        let unsent = self.unsent();
        if unsent >= port.limits.body_max_bytes && !self.is_reader_stalled {
            self.is_reader_stalled = !self.sends_within(READER_PAUSE).await?;
            return Ok(());
        }
        if port.responses.has_spare_room() {
            self.answer_up_to(unsent + SEND_BYTES).await?;
        }
        if self.unsent() == unsent && !self.sends_within(DEADLOCK_TIME).await? {
            self.session.pipeline = Pipeline::Overflowed;
        }
        Ok(())
    }

    async fn sends_within(&mut self, limit: Duration) -> io::Result<bool> {
        let result = timeout(limit, self.transfer(false)).await;
        Ok(result.ok().transpose()?.is_some())
    }

    /// Answers requests until the unsent replies have `limit` bytes, and confirms their writes.
    async fn answer_up_to(&mut self, limit: usize) -> io::Result<()> {
        while self.session.pipeline == Pipeline::Overflowed
            && self.session.has_request(&mut self.input)
        {
            self.request_deadline = None;
            self.session.skip(&mut self.input);
            self.session.context.pace.spend(0).await;
        }
        let mut send_at = None;
        while self.session.context.out.begin_reply()
            && self.unsent() < limit
            && self.session.has_request(&mut self.input)
        {
            self.request_deadline = None;
            let before = self.unsent();
            let store = self.session.context.store;
            unless_abandoned(
                pin!(self.session.answer(&mut self.input)),
                store,
                self.stream,
            )
            .await?;
            let replied = self.unsent() - before;
            self.session.context.pace.spend(replied).await;
            if let Some(wait) = self.session.context.replica_wait.take() {
                Box::pin(self.await_replicas(wait)).await?;
            }
            if let Some(execution) = self.session.execution.take() {
                Box::pin(self.execute(execution)).await?;
            }
            if !self.input.is_drained() && is_due(&mut send_at) {
                break;
            }
        }
        self.confirm().await
    }

    /// Completes an EXEC, even if its replies cannot be sent. It never waits for the client,
    /// because it holds the turn of its keys.
    async fn execute(&mut self, mut execution: Execution<'_>) -> io::Result<()> {
        let mut send_at = None;
        let executor = self.session.executor;
        while unless_abandoned(
            pin!(execution.step(executor, &mut self.session.context)),
            &executor.store,
            self.stream,
        )
        .await?
        {
            if is_due(&mut send_at) {
                self.confirm().await?;
                let _ = poll_fn(|task| Poll::Ready(self.send(task))).await;
            }
        }
        Ok(())
    }

    async fn confirm(&mut self) -> io::Result<()> {
        let context = &mut self.session.context;
        context
            .store
            .confirm(&mut context.caller)
            .await
            .map_err(io::Error::other)
    }

    /// Completes a WAIT. It ends early if the client goes, or the node stops.
    async fn await_replicas(&mut self, wait: ReplicaWait) -> io::Result<()> {
        self.confirm().await?;
        let context = &self.session.context;
        let port = context.port;
        let _blocked = port.statistics.blocked.hold();
        let mut count = context.store.replicas_of(&context.caller);
        let interruption = async {
            while !self.has_input_ended
                && self.stop.deadline().is_none()
                && self.input.reserve_read(port.limits.body_max_bytes)
            {
                poll_fn(|task| self.poll_transfer(task, true)).await?;
            }
            // A client that cannot be watched, or must leave, still gets a fair count.
            sleep(LINGER).await;
            io::Result::Ok(())
        };
        tokio::select! {
            biased;
            _ = timeout(wait.limit, count.reach(wait.wanted)) => {}
            result = interruption => result?,
        }
        let context = &mut self.session.context;
        context.out.integer(count.replicas());
        if count.has_lost_writes() {
            context.caller.written = Clock::default();
        }
        Ok(())
    }

    fn unsent(&self) -> usize {
        self.session.context.out.unsent().len()
    }

    fn is_sending(&self) -> bool {
        self.unsent() > 0 || self.is_unflushed
    }

    /// Waits until some bytes have been sent or received, a message is due, or the node stops.
    async fn transfer(&mut self, may_receive: bool) -> io::Result<()> {
        let deadline = self.deadline();
        let progress = poll_fn(|task| {
            let has_mail = self
                .session
                .mailbox()
                .is_some_and(|it| it.poll(task, !self.is_sending()));
            match self.poll_transfer(task, may_receive) {
                Poll::Pending if has_mail => Poll::Ready(Ok(())),
                Poll::Pending => {
                    self.session.context.pace.rest();
                    Poll::Pending
                }
                ready @ Poll::Ready(_) => ready,
            }
        });
        match deadline {
            Some(deadline) => timeout_at(deadline, progress).await?,
            None => progress.await,
        }
    }

    fn poll_transfer(
        &mut self,
        task: &mut task::Context<'_>,
        may_receive: bool,
    ) -> Poll<io::Result<()>> {
        if self.stop.poll_signal(task)
            || self.send(task)?
            || may_receive && self.poll_receive(task)?.is_ready()
        {
            return Poll::Ready(Ok(()));
        }
        Poll::Pending
    }

    /// Returns the end of the next wait. A client that holds no memory may be idle for any time.
    fn deadline(&mut self) -> Option<Instant> {
        let port = self.session.context.port;
        let from_now = || Instant::now() + port.client_timeout();
        let awaits_rest = self.input.is_within_request() && !self.is_sending();
        self.request_deadline = awaits_rest.then(|| self.request_deadline.unwrap_or_else(from_now));
        let stall = (self.is_sending() || self.session.holds_budget()).then(from_now);
        let login = self.session.needs_login().then_some(self.login_deadline);
        let stop = self.stop.deadline().filter(|_| !self.is_sending());
        [self.request_deadline, stall, login, stop]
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
            self.is_reader_stalled = false;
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
