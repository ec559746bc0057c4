//! The harness for actor tests: a runtime with virtual time, and probe actors that record what the
//! tested actor sends.

use std::cell::RefCell;
use std::future::Future;
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use actix::{Actor, Addr, Context, Handler, System};
use causet::messages::mailbox::{Edge, Mail, MailboxDepth, Reply};
use causet::time::WallClock;
use tokio::sync::oneshot;

/// A test that runs for longer than this in virtual time fails.
const VIRTUAL_TIME_MAX: Duration = Duration::from_hours(3);

/// Runs `test` on an actix system whose clock advances only while every task is idle.
pub(crate) fn in_virtual_time(test: impl Future<Output = ()>) {
    // Heartbeats keep virtual time running, so a test that awaits a missing reply would never end.
    without_time_limit(async {
        let finished = tokio::time::timeout(VIRTUAL_TIME_MAX, test).await;
        finished.expect("the test ends within its virtual time");
    });
}

/// Like [`in_virtual_time`], for a test that waits for a real thread. Virtual time can jump to the
/// next timer during such a wait, so a time limit would expire at once.
pub(crate) fn without_time_limit(test: impl Future<Output = ()>) {
    let system = System::with_tokio_rt(|| {
        tokio::runtime::Builder::new_current_thread()
            .enable_time()
            .start_paused(true)
            .build()
            .expect("the runtime starts")
    });
    // Erasing the future's type keeps the runtime from being compiled again for every test.
    let test: Pin<&mut dyn Future<Output = ()>> = pin!(test);
    system.block_on(test);
}

/// Advances virtual time by `ms` milliseconds. If `ms` is at least 1, every message sent before the
/// call has been handled when it returns.
pub(crate) async fn pass(ms: u64) {
    tokio::time::sleep(Duration::from_millis(ms)).await;
}

/// The messages that a probe has received, oldest first.
pub(crate) type Received<M> = Rc<RefCell<Vec<M>>>;

/// An actor that only records the messages it receives. `E` is a message type, or an enum of
/// several made by [`sum_of_messages`].
pub(crate) struct Probe<E>(Received<E>);

impl<E: Unpin + 'static> Actor for Probe<E> {
    type Context = Context<Self>;
}

impl<E: From<M> + Unpin + 'static, M: Send + 'static> Handler<Mail<M>> for Probe<E> {
    type Result = ();

    fn handle(&mut self, mail: Mail<M>, _: &mut Context<Self>) {
        self.0.borrow_mut().push(mail.open().into());
    }
}

/// Starts an actor that only records messages of type `M`. Returns a handle for sending to it, and
/// the list of messages that it has received.
pub(crate) fn probe<M: Send + Unpin + 'static>() -> (Edge<M>, Received<M>) {
    let (mailbox, received) = probe_of_many();
    (mailbox.edge(), received)
}

/// Starts an actor that records messages of several types in one list. It runs until its `Mailbox`
/// and all `Edge` handles to it are dropped.
pub(crate) fn probe_of_many<E: Unpin + 'static>() -> (Mailbox<Probe<E>>, Received<E>) {
    let received = Received::default();
    (Mailbox::of(Probe(received.clone()).start()), received)
}

/// The address of a running actor, with the counter of messages that wait in its mailbox.
pub(crate) struct Mailbox<A: Actor> {
    actor: Addr<A>,
    pub(crate) depth: MailboxDepth,
}

impl<A: Actor<Context = Context<A>>> Mailbox<A> {
    pub(crate) fn of(actor: Addr<A>) -> Self {
        let depth = MailboxDepth::with_limit(20_000);
        Self { actor, depth }
    }

    pub(crate) fn edge<M: Send + 'static>(&self) -> Edge<M>
    where
        A: Handler<Mail<M>>,
    {
        Edge::new(&self.actor, &self.depth)
    }

    pub(crate) fn tell<M: Send + 'static>(&self, message: M)
    where
        A: Handler<Mail<M>>,
    {
        self.edge().tell(message);
    }

    /// Sends a request and returns the receiver of its reply, without waiting.
    pub(crate) fn request<M: Send + 'static, T>(
        &self,
        message: impl FnOnce(Reply<T>) -> M,
    ) -> oneshot::Receiver<T>
    where
        A: Handler<Mail<M>>,
    {
        let (reply, response) = oneshot::channel();
        self.tell(message(reply));
        response
    }

    /// Sends a request and waits for its reply. Panics if the actor drops the request.
    pub(crate) async fn ask<M: Send + 'static, T>(&self, message: impl FnOnce(Reply<T>) -> M) -> T
    where
        A: Handler<Mail<M>>,
    {
        self.request(message).await.expect("the actor replies")
    }

    /// True until the actor has stopped.
    pub(crate) fn is_running(&self) -> bool {
        self.actor.connected()
    }

    /// Makes the mailbox count as full until the returned value is dropped. The actor keeps
    /// handling messages, but `Edge::offer` fails and `Edge::has_room` is false.
    pub(crate) async fn fill(&self) -> Backlog {
        let unopened = Received::default();
        let edge = Edge::new(&Sink(unopened.clone()).start(), &self.depth);
        // Real messages must leave the mailbox first, or their leaving would make room again.
        pass(1).await;
        while edge.offer(()).is_ok() {}
        pass(1).await;
        Backlog(unopened)
    }
}

/// An actor that keeps each message in its `Mail` envelope. A message counts as queued until its
/// envelope is opened, so this makes a mailbox look full.
struct Sink(Received<Mail<()>>);

impl Actor for Sink {
    type Context = Context<Self>;
}

impl Handler<Mail<()>> for Sink {
    type Result = ();

    fn handle(&mut self, mail: Mail<()>, _: &mut Context<Self>) {
        self.0.borrow_mut().push(mail);
    }
}

/// The unhandled messages that keep a mailbox full until this value is dropped; see
/// [`Mailbox::fill`].
pub(crate) struct Backlog(Received<Mail<()>>);

impl Drop for Backlog {
    fn drop(&mut self) {
        self.0.borrow_mut().clear();
    }
}

/// Returns the reply if it has arrived, without waiting.
pub(crate) fn answered<T>(response: &mut oneshot::Receiver<T>) -> Option<T> {
    response.try_recv().ok()
}

/// Defines an enum with one variant for each listed message type, for use with [`probe_of_many`].
macro_rules! sum_of_messages {
    ($(#[$meta:meta])* $name:ident: $($variant:ident),+ $(,)?) => {
        $(#[$meta])*
        #[derive(Debug)]
        #[allow(dead_code, reason = "some payloads are only printed when a test fails")]
        #[allow(clippy::large_enum_variant, reason = "a probe records few messages")]
        pub(crate) enum $name {
            $($variant($variant),)+
        }

        $(impl From<$variant> for $name {
            fn from(message: $variant) -> Self {
                Self::$variant(message)
            }
        })+
    };
}
pub(crate) use sum_of_messages;

/// A wall clock that shows the time it was last set to, in milliseconds since the Unix epoch.
#[derive(Debug, Default)]
pub(crate) struct SetClock(AtomicU64);

impl SetClock {
    pub(crate) fn set(&self, ms: u64) {
        self.0.store(ms, Ordering::Relaxed);
    }
}

impl WallClock for SetClock {
    fn now_ms(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}
