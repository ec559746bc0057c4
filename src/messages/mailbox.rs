//! Message passing between actors, with bounded mailboxes for backpressure.
//!
//! An [`Edge`] is the sending end for one message type and one receiving actor. Every message
//! travels in a [`Mail`], which counts towards the receiver's [`MailboxDepth`] from the moment it
//! is sent until a handler opens it. There are two ways to send:
//!
//! - [`Edge::offer`] is for work that enters the node (HTTP requests, peer calls). It
//!   fails while the mailbox is full.
//! - [`Edge::tell`] is for messages between the node's actors. It ignores the limit.
//!
//! Mailboxes still stay bounded, because each offered message causes only a bounded number of
//! `tell` calls. For this to hold, an actor must check [`Edge::has_room`] on its outgoing edges
//! before it accepts new work.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use actix::dev::ToEnvelope;
use actix::{Actor, Addr, Handler, Message, Recipient};
use tokio::sync::oneshot;

use super::turn;

/// The sending end of a reply channel. Dropping it without a reply gives the requester an error.
pub type Reply<T> = oneshot::Sender<T>;

/// The number of messages that wait in one actor's mailbox, and the limit on that number. All
/// senders to the actor share one counter.
#[derive(Debug, Clone)]
pub struct MailboxDepth {
    waiting: Arc<AtomicUsize>,
    limit: usize,
}

impl MailboxDepth {
    /// Returns a counter that starts at zero. The mailbox is full while `limit` messages are
    /// waiting.
    pub fn with_limit(limit: usize) -> Self {
        Self {
            waiting: Arc::new(AtomicUsize::new(0)),
            limit,
        }
    }

    /// Returns the number of messages that are waiting for the actor to handle them.
    pub fn waiting(&self) -> usize {
        self.waiting.load(Ordering::Relaxed)
    }

    fn has_room(&self) -> bool {
        self.waiting() < self.limit
    }

    fn mail<M>(&self, message: M) -> Mail<M> {
        self.waiting.fetch_add(1, Ordering::Relaxed);
        Mail {
            message,
            guard: DepthGuard {
                waiting: self.waiting.clone(),
                count: 1,
            },
        }
    }
}

/// A message on its way to an actor. The message counts as waiting in the actor's mailbox until the
/// actor opens or drops it.
#[derive(Debug)]
pub struct Mail<M> {
    message: M,
    guard: DepthGuard,
}

impl<M> Mail<M> {
    /// Returns the message, which no longer counts as waiting.
    pub fn open(self) -> M {
        turn::begin_step(std::any::type_name::<M>());
        self.message
    }

    /// Returns the message and a guard. The message counts as waiting until the guard is dropped,
    /// so work that an actor defers still takes up room in its mailbox.
    pub fn open_with_guard(self) -> (M, DepthGuard) {
        turn::begin_step(std::any::type_name::<M>());
        (self.message, self.guard)
    }
}

impl<M: 'static> Message for Mail<M> {
    type Result = ();
}

/// A guard that keeps one message counted as waiting in a mailbox. Dropping the guard decrements
/// the count.
#[derive(Debug)]
pub struct DepthGuard {
    waiting: Arc<AtomicUsize>,
    count: usize,
}

impl DepthGuard {
    /// Makes the message count as `count` messages, because it holds that many writes.
    pub(crate) fn widen(&mut self, count: usize) {
        let added = count.saturating_sub(self.count);
        self.waiting.fetch_add(added, Ordering::Relaxed);
        self.count += added;
    }
}

impl Drop for DepthGuard {
    fn drop(&mut self) {
        self.waiting.fetch_sub(self.count, Ordering::Relaxed);
    }
}

/// Why a message was not accepted, or a request was not answered.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum MailboxError {
    /// The mailbox is full. The message was not sent, and a retry may succeed.
    #[error("overloaded")]
    Full,
    /// The actor has stopped or has dropped the reply. The actor may have carried out the request
    /// first.
    #[error("stopped")]
    Stopped,
}

/// The sending end for messages of type `M` to one actor.
pub struct Edge<M: Send + 'static> {
    recipient: Recipient<Mail<M>>,
    depth: MailboxDepth,
}

impl<M: Send + 'static> Edge<M> {
    /// Returns a sender to `actor`. `depth` counts each sent message until the actor opens it.
    pub fn new<A>(actor: &Addr<A>, depth: &MailboxDepth) -> Self
    where
        A: Actor + Handler<Mail<M>>,
        A::Context: ToEnvelope<A, Mail<M>>,
    {
        Self {
            recipient: actor.clone().recipient(),
            depth: depth.clone(),
        }
    }

    /// Sends a message unless the mailbox is full. Use it for work from outside the node, such as
    /// HTTP requests.
    ///
    /// # Errors
    /// Fails if the mailbox is full or the actor has stopped; the message is dropped.
    pub fn offer(&self, message: M) -> Result<(), MailboxError> {
        if !self.depth.has_room() {
            return Err(MailboxError::Full);
        }
        self.send(message)
    }

    /// Sends a message even if the mailbox is full. Use it between the node's actors. If the actor
    /// has stopped, which happens only during shutdown, the message is dropped.
    pub fn tell(&self, message: M) {
        if self.send(message).is_err() {
            log::debug!("a message to a stopped actor was dropped");
        }
    }

    /// Returns the number of messages that the mailbox takes before it is full.
    pub fn room(&self) -> usize {
        self.depth.limit.saturating_sub(self.depth.waiting())
    }

    /// True if the mailbox is below its limit.
    pub fn has_room(&self) -> bool {
        self.depth.has_room()
    }

    #[expect(
        clippy::disallowed_methods,
        reason = "the only call of do_send; offer enforces the limit"
    )]
    fn send(&self, message: M) -> Result<(), MailboxError> {
        if !self.recipient.connected() {
            return Err(MailboxError::Stopped);
        }
        self.recipient.do_send(self.depth.mail(message));
        Ok(())
    }
}

impl<M: Send + 'static> Clone for Edge<M> {
    fn clone(&self) -> Self {
        Self {
            recipient: self.recipient.clone(),
            depth: self.depth.clone(),
        }
    }
}

impl<M: Send + 'static> fmt::Debug for Edge<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Edge")
            .field("message", &std::any::type_name::<M>())
            .field("waiting", &self.depth.waiting())
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use actix::{ActorContext, Context};

    use super::*;

    /// A test actor that forwards each `Mail` to a channel without opening it. The number 0 stops
    /// it.
    struct Relay(tokio::sync::mpsc::UnboundedSender<Mail<u32>>);

    impl Actor for Relay {
        type Context = Context<Self>;
    }

    impl Handler<Mail<u32>> for Relay {
        type Result = ();

        fn handle(&mut self, mail: Mail<u32>, ctx: &mut Context<Self>) {
            if mail.message == 0 {
                ctx.terminate();
            } else {
                self.0.send(mail).unwrap();
            }
        }
    }

    fn relay(depth: &MailboxDepth) -> (Edge<u32>, tokio::sync::mpsc::UnboundedReceiver<Mail<u32>>) {
        let (sender, received) = tokio::sync::mpsc::unbounded_channel();
        (Edge::new(&Relay(sender).start(), depth), received)
    }

    #[test]
    fn mail_counts_as_waiting_until_it_is_opened_or_dropped() {
        let depth = MailboxDepth::with_limit(10);
        let opened = depth.mail(1);
        let dropped = depth.mail(2);
        assert_eq!(depth.waiting(), 2);
        assert_eq!((opened.open(), depth.waiting()), (1, 1));
        drop(dropped);
        assert_eq!(depth.waiting(), 0);
    }

    #[test]
    fn a_guard_keeps_opened_mail_counted() {
        let depth = MailboxDepth::with_limit(10);
        let (message, guard) = depth.mail(1).open_with_guard();
        assert_eq!((message, depth.waiting()), (1, 1));
        drop(guard);
        assert_eq!(depth.waiting(), 0);
    }

    #[actix_rt::test]
    async fn an_offer_fails_on_every_edge_while_the_mailbox_is_full() {
        let depth = MailboxDepth::with_limit(2);
        let (edge, mut received) = relay(&depth);
        let other = edge.clone();
        assert_eq!((edge.offer(1), other.offer(2)), (Ok(()), Ok(())));
        assert!(!edge.has_room());
        assert_eq!(other.offer(3), Err(MailboxError::Full));

        assert_eq!(received.recv().await.unwrap().open(), 1);
        assert_eq!(edge.offer(4), Ok(()));
        for expected in [2, 4] {
            assert_eq!(received.recv().await.unwrap().open(), expected);
        }
    }

    #[actix_rt::test]
    async fn tell_ignores_the_limit_and_keeps_the_order() {
        let depth = MailboxDepth::with_limit(2);
        let (edge, mut received) = relay(&depth);
        (1..=100).for_each(|number| edge.tell(number));
        assert_eq!(depth.waiting(), 100);
        for expected in 1..=100 {
            assert_eq!(received.recv().await.unwrap().open(), expected);
        }
    }

    #[actix_rt::test]
    async fn a_stopped_actor_accepts_nothing_and_leaves_nothing_counted() {
        let depth = MailboxDepth::with_limit(10);
        let (edge, mut received) = relay(&depth);
        edge.tell(0);
        assert!(received.recv().await.is_none());
        assert_eq!(edge.offer(1), Err(MailboxError::Stopped));
        edge.tell(2);
        assert_eq!(depth.waiting(), 0);
    }
}
