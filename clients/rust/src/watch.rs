//! [`Watch`]: the changes of the keys with a prefix, from whichever node works.
//!
//! - `sse` splits bytes into messages, and `event` decodes them.
//! - `stream` is one connection to one node, and `backlog` thins the events that wait in it.
//! - `choice` decides when to reconnect, and when to look for a better node.
//! - `follower` joins successive streams into one sequence of events.
//!
//! The watch owns the future of the next event, so cancelling a call of `next` loses nothing.

mod backlog;
mod choice;
mod event;
mod follower;
mod sse;
mod stream;

use std::fmt;
use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use futures_core::Stream;

pub use self::event::{Event, Update};
use self::follower::{Follower, Interruption};
use self::stream::Subscription;
use crate::call::Caller;
use crate::error::Error;
use crate::lock::lock;

type BoxFuture<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// The next event, and the follower that continues after it.
type Advanced = Result<(Event, Box<Follower>), Error>;

/// The changes of the keys that start with a prefix. Dropping the watch closes its connections.
///
/// The final state of each key arrives at least once, and between resets no key goes back to an
/// older state. Intermediate states may be skipped, and there is no order between keys. The session
/// records each event, so its later reads see that change and its causes.
///
/// The watch resumes at another node if its node fails, is silent for about 3 s, or reaches fewer
/// replicas than another node does. It makes progress only while it is polled.
///
/// ```no_run
/// # async fn example(session: causet_client::Session) -> Result<(), causet_client::Error> {
/// use causet_client::Event;
///
/// let mut watch = session.watch("user/");
/// loop {
///     match watch.next().await? {
///         Event::Reset => println!("all users follow"),
///         Event::Put(user) => println!("{} is {:?}", user.key, user.value::<String>()?),
///         Event::Delete(user) => println!("{} is gone", user.key),
///         _ => {}
///     }
/// }
/// # }
/// ```
///
/// A watch is also a [`Stream`], which ends after its first error.
#[must_use = "a watch does nothing before `next`"]
pub struct Watch {
    caller: Caller,
    /// Its cursor is that of the last event returned.
    subscription: Subscription,
    /// `None` before the first call and after an error.
    next: Option<BoxFuture<Advanced>>,
    interruption: Interruption,
    has_failed: bool,
}

impl Watch {
    pub(crate) fn new(caller: &Caller, prefix: &str) -> Self {
        Self {
            caller: caller.clone(),
            subscription: Subscription {
                prefix: prefix.to_owned(),
                values: true,
                cursor: None,
                is_listing: false,
                is_detached: false,
            },
            next: None,
            interruption: Interruption::default(),
            has_failed: false,
        }
    }

    /// Leaves the values out of the events.
    pub fn without_values(mut self) -> Self {
        self.subscription.values = false;
        self.next = None;
        self
    }

    /// Continues an earlier watch after the event that had this [`cursor`](Self::cursor). An empty
    /// text means no cursor.
    ///
    /// The watch starts with [`Event::Reset`] if the cursor is too old, or belongs to another
    /// cluster, prefix or choice of values.
    pub fn after(mut self, cursor: &str) -> Self {
        self.subscription.cursor = (!cursor.is_empty()).then(|| cursor.to_owned());
        self.next = None;
        self
    }

    /// Starts again with [`Event::Reset`], without the cursor and the session's dependencies. Use
    /// it after an error for which [`Error::is_unsatisfied`] holds. Keys may return to older
    /// states.
    pub fn restart(&mut self) {
        self.subscription.cursor = None;
        self.subscription.is_detached = true;
        self.next = None;
        self.has_failed = false;
    }

    /// Returns the position after the last event returned, as opaque text for [`Watch::after`].
    /// Before the first event, returns the cursor that the watch was given, if any.
    pub fn cursor(&self) -> Option<&str> {
        self.subscription.cursor.as_deref()
    }

    /// While the watch is reconnecting, returns the latest failure as an [`Error::NoAnswer`] or
    /// another error of a call.
    pub fn interruption(&self) -> Option<Error> {
        lock(&self.interruption).clone()
    }

    /// Waits for the next event. The call is cancel-safe: dropping its future loses no event.
    ///
    /// # Errors
    /// The first connection fails like a list, if no node serves it within the deadline. After
    /// that, the watch reconnects without end, with three exceptions:
    ///
    /// - [`Error::Denied`], once a denial has lasted for 10 s or for the deadline;
    /// - [`Error::Refused`] with status 400 or 404;
    /// - an error for which [`Error::is_unsatisfied`] holds, once the nodes have lacked the write
    ///   of a delivered event for 10 s.
    ///
    /// Calling again resumes at the same position.
    pub async fn next(&mut self) -> Result<Event, Error> {
        poll_fn(|context| self.poll_event(context)).await
    }

    fn poll_event(&mut self, context: &mut Context<'_>) -> Poll<Result<Event, Error>> {
        let next = self.next.get_or_insert_with(|| {
            let caller = self.caller.clone();
            let subscription = self.subscription.clone();
            let follower = Follower::start(caller, subscription, self.interruption.clone());
            Box::pin(async { advance(Box::new(follower.await?)).await })
        });
        let result = ready!(next.as_mut().poll(context));
        self.next = None;
        self.has_failed = result.is_err();
        let (event, follower) = result?;
        self.subscription.cursor = follower.cursor().map(str::to_owned);
        self.next = Some(Box::pin(advance(follower)));
        Poll::Ready(Ok(event))
    }
}

async fn advance(mut follower: Box<Follower>) -> Advanced {
    Ok((follower.next().await?, follower))
}

impl Stream for Watch {
    type Item = Result<Event, Error>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if self.has_failed {
            return Poll::Ready(None);
        }
        self.poll_event(context).map(Some)
    }
}

impl fmt::Debug for Watch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Watch")
            .field("subscription", &self.subscription)
            .finish_non_exhaustive()
    }
}
