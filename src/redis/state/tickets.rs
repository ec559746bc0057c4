//! A *ticket* identifies one of a node's blocked commands while the command waits. Any thread
//! issues tickets, and one task registers the commands at the keys' owners.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::sync::{Notify, Semaphore};
use tokio::time::Instant;

use crate::budget::BodyBudget;
use crate::config::Settings;
use crate::core::id::{Address, Key};
use crate::core::roles::KeyHome;
use crate::core::wire::relay::{AwaitedParts, TicketId, WaiterMessage};

/// The most retries of blocking commands that this node has in flight to any one node.
const ATTEMPTS_MAX: usize = 512;

/// Any further assignments share the limits on retries with these.
const ASSIGNMENTS_APART: usize = 32;

/// The keys for which one command waits.
#[derive(Debug, Clone)]
pub(crate) struct Wait {
    pub(crate) keys: Vec<(Key, AwaitedParts)>,
    pub(crate) home: KeyHome,
    pub(crate) began: Instant,
    pub(crate) wake: Arc<Notify>,
}

/// An event for the task that lists and wakes blocked commands.
#[derive(Debug)]
pub(crate) enum WaiterEvent {
    /// The command has found nothing, for the first time or after a wake-up.
    Blocked(TicketId, Wait),
    Ended(TicketId),
    /// A message from a peer, or from this node itself.
    Message(Address, WaiterMessage),
    /// There is a new connection to this peer, over which it will list its commands again.
    Linked(Address),
}

/// Issues the tickets that identify blocked commands, and passes the tickets' events to the task
/// that registers the commands for wake-ups. The channel stays short, because a connection sends an
/// event only after a full attempt of its command.
#[derive(Debug)]
pub(crate) struct TicketOffice {
    latest: AtomicU64,
    sender: UnboundedSender<WaiterEvent>,
    events: Mutex<Option<UnboundedReceiver<WaiterEvent>>>,
    /// Blocking pops take nothing before this time.
    held_until: Mutex<Instant>,
    /// The memory budget for the blocked commands of this node's clients. A second budget of the
    /// same size covers the commands that are registered here to wait for this node's keys.
    pub(crate) memory: BodyBudget,
    /// Limits the retries of blocking commands that are in flight to each home.
    /// There is one semaphore for the site's home, one for the global home, and one for each
    /// assignment.
    attempts: [Semaphore; 2 + ASSIGNMENTS_APART],
}

impl TicketOffice {
    pub(super) fn new(settings: &Settings) -> Self {
        let (sender, events) = unbounded_channel();
        Self {
            latest: AtomicU64::new(0),
            sender,
            events: Mutex::new(Some(events)),
            held_until: Mutex::new(Instant::now()),
            // Blocked commands get 3/8 of the request budget, and the waiters registered at this
            // node another 3/8. That leaves a quarter for other commands.
            memory: BodyBudget::with_limit(settings.limits.bodies_max_bytes / 8 * 3),
            attempts: std::array::from_fn(|_| Semaphore::new(ATTEMPTS_MAX)),
        }
    }

    /// Returns the semaphore that limits the retries of blocking commands at `home`. Each home has
    /// its own semaphore, so an unresponsive node cannot hold up the retries at other nodes.
    pub(crate) fn attempts_at(&self, home: KeyHome) -> &Semaphore {
        &self.attempts[match home {
            KeyHome::Site | KeyHome::Several => 0,
            KeyHome::Global => 1,
            KeyHome::Assigned(index) => 2 + index % ASSIGNMENTS_APART,
        }]
    }

    /// Returns the receiver of the tickets' events. Only the first call gets the receiver.
    pub(crate) fn take_events(&self) -> Option<UnboundedReceiver<WaiterEvent>> {
        self.events.lock().take()
    }

    pub(crate) fn tell(&self, event: WaiterEvent) {
        // The send fails only if the node is stopping.
        let _ = self.sender.send(event);
    }

    /// Keeps this node's blocking pops from taking any element for the next `ms` milliseconds.
    pub(crate) fn hold_pops(&self, ms: u16) {
        *self.held_until.lock() = Instant::now() + Duration::from_millis(ms.into());
    }

    pub(crate) fn are_pops_held(&self) -> bool {
        Instant::now() < *self.held_until.lock()
    }

    pub(crate) fn issue(&self, began: Instant) -> Ticket<'_> {
        Ticket {
            office: self,
            id: self.latest.fetch_add(1, Ordering::Relaxed),
            began,
            wake: Arc::default(),
        }
    }
}

/// A handle that keeps a blocked command registered as a waiter on its keys. Dropping it cancels
/// the registration.
#[derive(Debug)]
pub(crate) struct Ticket<'a> {
    office: &'a TicketOffice,
    id: TicketId,
    began: Instant,
    wake: Arc<Notify>,
}

impl Ticket<'_> {
    /// Asks for a wake-up, once one of `keys` has what the command wants.
    pub(crate) fn wait_for(&self, keys: Vec<(Key, AwaitedParts)>, home: KeyHome) {
        let wait = Wait {
            keys,
            home,
            began: self.began,
            wake: self.wake.clone(),
        };
        self.office.tell(WaiterEvent::Blocked(self.id, wait));
    }

    /// Returns the signal that wakes the command after [`Self::wait_for`].
    pub(crate) fn wake_up(&self) -> Arc<Notify> {
        self.wake.clone()
    }
}

impl Drop for Ticket<'_> {
    fn drop(&mut self) {
        self.office.tell(WaiterEvent::Ended(self.id));
    }
}
