//! The I/O loop of one client connection: it receives requests, sends replies, and closes a
//! connection that makes no progress.
//!
//! Many clients send a whole pipeline before they read a reply. While replies cannot be sent, the
//! connection therefore buffers further requests, up to the memory budget for requests. It then
//! runs them and buffers their replies, up to the budget for responses. Once both budgets are used
//! up, it refuses the rest of the pipeline. It does not reset the connection, because clients would
//! then repeat the whole pipeline.
//!
//! Invariant: a write is acknowledged only once it is as durable as a write that the HTTP API has
//! acknowledged, and the roster's owners have it.

mod blocked;
mod meter;
mod pipeline;
mod session;
pub(crate) mod socket;

use std::cell::RefCell;
use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::task::{self, Poll};
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use self::pipeline::Pipeline;
use self::session::Session;
use self::socket::{ClientStream, LINGER, Socket};
use super::commands::call::{Outcome, ReplicaWait};
use super::exec::Executor;
use super::exec::origin::{Origin, SEND_BYTES, SendTimer};
use super::resp::output::Output;
use super::site::replies;
use super::state::shutdown::{self, StopDelay};
use crate::core::clock::Clock;
use crate::metrics::Unlabelled;

/// Once a client has read nothing for this long, its unsent replies may grow beyond the size limit
/// of one request.
const READER_PAUSE: Duration = Duration::from_millis(50);

/// A client that reads nothing for this long while the memory budgets are used up counts as
/// deadlocked in sending its pipeline. The rest of that pipeline is then refused.
const DEADLOCK_TIME: Duration = Duration::from_secs(1);

/// The facts about a connection that the server has accepted.
#[derive(Debug)]
pub(crate) struct Arrival {
    pub(crate) address: SocketAddr,
    /// A client that needs a token must send the token within this time.
    pub(crate) login_time: Duration,
    pub(crate) is_at_sentinel: bool,
    /// A guard that delays the node's shutdown. It is taken before the handshake, so that a
    /// stopping node still serves the connection's first command.
    pub(crate) delay: StopDelay,
}

/// Serves a connection until it ends. After the signal `closing`, the connection is closed once it
/// is idle.
pub(super) async fn serve(
    executor: &Executor,
    stream: &mut impl ClientStream,
    arrival: Arrival,
    closing: oneshot::Receiver<()>,
) {
    let address = arrival.address;
    let open = executor.store.handle().metrics().redis_connections.series();
    open.inc();
    let mut connection = Connection {
        socket: Socket::new(&mut *stream, &executor.port.statistics),
        session: Session::new(executor, address, arrival.is_at_sentinel),
        login_deadline: Instant::now() + arrival.login_time,
        request_deadline: None,
        stop: Stop::Awaited(closing),
    };
    let result = connection.run().await;
    drop((connection, arrival.delay));
    match result {
        Ok(()) => socket::close(stream, b"").await,
        Err(error) => log::debug!("the Redis connection from {address} has ended: {error}"),
    }
    open.dec();
}

/// Whether the node's shutdown has told this connection to close.
enum Stop {
    Awaited(oneshot::Receiver<()>),
    /// The connection closes once it is idle, and begins no command after this time.
    By(Instant),
}

impl Stop {
    /// Returns true once, when the signal to close has arrived.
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

/// One client's socket and session, with their deadlines.
struct Connection<'a, S> {
    socket: Socket<'a, S>,
    session: Session<'a>,
    login_deadline: Instant,
    /// The time by which an incomplete request must have arrived.
    request_deadline: Option<Instant>,

    stop: Stop,
}

impl<S: ClientStream> Connection<'_, S> {
    async fn run(&mut self) -> io::Result<()> {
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
            let has_request = self.session.has_request();
            let is_within_message = self.session.is_within_message();
            let may_receive =
                !self.socket.has_input_ended && !self.session.is_closing && !is_within_message;
            let has_work =
                has_request || is_within_message || self.session.context.out.owes_refusals();
            match (self.is_sending(), has_work, may_receive) {
                _ if self.session.queue.input.lacks_room() => {
                    Box::pin(self.session.queue.input.await_room()).await;
                }
                (false, true, _) => self.session.context.pace.spend(0).await,
                (false, false, false) => return Ok(()),
                (true, _, true) if has_request => Box::pin(self.relieve_client()).await?,
                _ => self.transfer(may_receive).await?,
            }
        }
    }

    fn seems_at_end(&self) -> bool {
        self.session.queue.is_drained()
            && (self.session.pipeline != Pipeline::Overflowed || self.unsent() == 0)
    }

    /// Checks the socket once more for input, to confirm that the client's pipeline has ended. The
    /// check is made only if the pipeline has failed, or if the node is stopping and would close
    /// the connection next. It must precede the last replies, because input after those replies
    /// could be the client's next pipeline.
    async fn verify_end(&mut self) -> io::Result<()> {
        let is_closing = self.stop.deadline().is_some() && !self.session.is_queueing();
        if self.seems_at_end() && (is_closing || self.session.pipeline.has_failed()) {
            let limit = if is_closing {
                shutdown::QUIET_TIME
            } else {
                Duration::ZERO
            };
            let more = poll_fn(|task| {
                self.socket
                    .poll_receive(&mut self.session.queue.input, task)
            });
            timeout(limit, more).await.ok().transpose()?;
        }
        Ok(())
    }

    /// Ends the current pipeline if all its requests are answered, and sends as many replies as the
    /// socket accepts.
    fn finish_round(&mut self, task: &mut task::Context<'_>) -> io::Result<()> {
        let is_at_end = self.seems_at_end();
        if is_at_end {
            self.session.end_pipeline();
        }
        if let Some(deadline) = self.stop.deadline()
            && !self.session.queue.has_doubts()
            && (is_at_end && self.session.is_idle() || deadline <= Instant::now())
        {
            self.session.is_closing = true;
            // The last reply and the end of the stream leave together, so a connection pool finds
            // the connection closed before it sends another command.
            self.socket.stream.cork();
        }
        self.session.context.out.write_owed_refusals();
        self.socket
            .send(&mut self.session.context.out, task)
            .map(drop)
    }

    /// Buffers more requests or replies for a client that keeps sending without reading, so that
    /// the two do not deadlock.
    async fn relieve_client(&mut self) -> io::Result<()> {
        if self.session.needs_login() {
            return self.transfer(false).await;
        }
        if self.session.pipeline == Pipeline::Overflowed {
            return Ok(());
        }
        let port = self.session.context.port;
        if self
            .session
            .queue
            .input
            .reserve_read(port.limits.body_max_bytes)
        {
            return self.transfer(true).await;
        }
        let unsent = self.unsent();
        if unsent >= port.limits.body_max_bytes && !self.socket.is_reader_stalled {
            self.socket.is_reader_stalled = !self.sends_within(READER_PAUSE).await?;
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

    /// Answers requests until the unsent replies have `limit` bytes, and waits until the writes of
    /// those requests are durable enough to acknowledge.
    async fn answer_up_to(&mut self, limit: usize) -> io::Result<()> {
        while self.session.pipeline == Pipeline::Overflowed && self.session.has_request() {
            self.request_deadline = None;
            Box::pin(self.session.skip()).await;
            self.session.context.pace.spend(0).await;
        }
        let mut timer = SendTimer::default();
        while self.session.context.out.begin_reply()
            && self.unsent() < limit
            && self.session.has_request()
        {
            self.request_deadline = None;
            let before = self.unsent();
            let outcome = self.answer_unless_abandoned().await?;
            let replied = self.unsent().saturating_sub(before);
            self.session.context.pace.spend(replied).await;
            match outcome {
                Outcome::AwaitsReplicas(wait) => Box::pin(self.await_replicas(wait)).await?,
                Outcome::Blocked => Box::pin(self.serve_blocked()).await?,
                Outcome::Unconfirmed => return Err(io::Error::other("a reply is in doubt")),
                _ => {}
            }
            if !self.session.queue.is_drained() && timer.is_due() {
                break;
            }
        }
        self.confirm().await
    }

    /// Answers the next command. The command is dropped if its client has hung up while the command
    /// was delayed by a pause of the process or by a long transaction or script. That client may
    /// since have written through another node, and the late command would undo that write. A
    /// transaction, script or multi-key write that has begun to write always finishes.
    async fn answer_unless_abandoned(&mut self) -> io::Result<Outcome> {
        let store = self.session.context.store;
        let refusals = store.pause_refusals();
        let must_finish = self.session.context.caller.must_finish.clone();
        let was_delayed = self.session.context.was_delayed.clone();
        let socket = RefCell::new(&mut self.socket);
        // Errors in sending are ignored, because an EXEC must finish even if its client has gone.
        let send = |out: &mut Output, task: &mut task::Context<'_>| {
            drop(socket.borrow_mut().send(out, task));
        };
        let mut answer = pin!(self.session.answer(Origin::Client(&send)));
        poll_fn(|task| match answer.as_mut().poll(task) {
            Poll::Pending
                if (was_delayed.take() || store.pause_refusals() != refusals)
                    && !must_finish.get()
                    && socket.borrow().stream.has_hung_up() =>
            {
                Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into()))
            }
            progress => progress.map(Ok),
        })
        .await
    }

    async fn confirm(&mut self) -> io::Result<()> {
        let context = &mut self.session.context;
        let _ = replies::settle(context).await;
        let result = replies::release(context).await;
        self.session.close_after_outage();
        self.session.end_answer();
        result.map_err(io::Error::other)
    }

    /// Completes a WAIT. The wait ends early if the client goes, or the node stops.
    async fn await_replicas(&mut self, wait: ReplicaWait) -> io::Result<()> {
        self.confirm().await?;
        self.session.show_as_blocked(true);
        let context = &self.session.context;
        let port = context.port;
        let _blocked = port.statistics.blocked.hold();
        let mut count = context.store.replicas_of(&context.caller);
        let interruption = async {
            while !self.socket.has_input_ended
                && self.stop.deadline().is_none()
                && self
                    .session
                    .queue
                    .input
                    .reserve_read(port.limits.body_max_bytes)
            {
                poll_fn(|task| self.poll_transfer(task, true)).await?;
            }
            // If the client has left or can no longer be watched, or the node is stopping, the
            // replicas still get a moment to confirm the writes.
            sleep(LINGER).await;
            io::Result::Ok(())
        };
        tokio::select! {
            biased;
            _ = timeout(wait.limit, count.reach(wait.wanted)) => {}
            result = interruption => result?,
        }
        self.session.show_as_blocked(false);
        let context = &mut self.session.context;
        context.out.integer(count.replicas());
        if count.has_lost_writes() {
            context.caller.written = Clock::default();
        }
        Ok(())
    }

    /// Repeats a blocked command at each wake-up, until the command has a reply or its client has
    /// gone.
    async fn serve_blocked(&mut self) -> io::Result<()> {
        self.confirm().await?;
        while let Some(blocked) = &self.session.blocked {
            let due = blocked.attempt_due();
            self.session.context.pace.rest();
            let is_due = tokio::select! {
                biased;
                result = self.watch_client() => result.map(|()| false)?,
                is_due = due => is_due,
            };
            // If the client has gone, the command must not pop: nobody would read the element, so
            // the element would be lost.
            if self.socket.has_input_ended || self.socket.stream.has_hung_up() {
                self.session.blocked = None;
                self.session.is_closing = true;
            } else if is_due {
                self.session.resume().await;
                self.session.context.out.begin_reply();
                self.answer_unless_abandoned().await?;
            } else {
                self.session.end_wait();
            }
        }
        Ok(())
    }

    /// Sends and receives until the client has closed its side of the connection, or the node
    /// stops.
    async fn watch_client(&mut self) -> io::Result<()> {
        let limit = self.session.context.port.limits.body_max_bytes;
        while !self.socket.has_input_ended && self.stop.deadline().is_none() {
            let queue = &mut self.session.queue;
            let may_receive = queue.is_drained() || queue.input.reserve_read(limit);
            poll_fn(|task| self.poll_transfer(task, may_receive)).await?;
        }
        Ok(())
    }

    fn unsent(&self) -> usize {
        self.session.context.out.unsent().len()
    }

    fn is_sending(&self) -> bool {
        self.unsent() > 0 || self.socket.is_unflushed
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
        if self.session.listed().poll_killed(task) {
            return Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into()));
        }
        if self.stop.poll_signal(task)
            || self.socket.send(&mut self.session.context.out, task)?
            || may_receive
                && self
                    .socket
                    .poll_receive(&mut self.session.queue.input, task)?
                    .is_ready()
        {
            return Poll::Ready(Ok(()));
        }
        Poll::Pending
    }

    /// Returns the deadline for the next wait on the socket, or `None` if there is none. A client
    /// that uses none of the shared memory budget may be idle indefinitely.
    fn deadline(&mut self) -> Option<Instant> {
        let port = self.session.context.port;
        let from_now = || Instant::now() + port.client_timeout();
        let awaits_rest = self.session.queue.input.is_within_request() && !self.is_sending();
        self.request_deadline = awaits_rest.then(|| self.request_deadline.unwrap_or_else(from_now));
        let stall = (self.is_sending() || self.session.holds_budget()).then(from_now);
        let login = self.session.needs_login().then_some(self.login_deadline);
        let stop = self.stop.deadline().filter(|_| !self.is_sending());
        [self.request_deadline, stall, login, stop]
            .into_iter()
            .flatten()
            .min()
    }
}
