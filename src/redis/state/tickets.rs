//! The *tickets* of a node's blocked commands. Any thread issues them, and one task serves them.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::sync::Notify;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::time::Instant;

use super::key_home::KeyHome;
use crate::core::id::Key;
use crate::core::wire::relay::{TicketId, Wanted};

/// The keys for which one command waits.
#[derive(Debug, Clone)]
pub(crate) struct Wait {
    pub(crate) keys: Vec<(Key, Wanted)>,
    pub(crate) home: KeyHome,
    pub(crate) began: Instant,
    pub(crate) wake: Arc<Notify>,
}

#[derive(Debug)]
pub(crate) enum TicketEvent {
    /// The command has found nothing, for the first time or after a wake-up.
    Blocked(TicketId, Wait),
    Ended(TicketId),
}

/// A connection sends an event only after a command's round trip, which bounds the channel.
#[derive(Debug)]
pub(crate) struct TicketOffice {
    latest: AtomicU64,
    sender: UnboundedSender<TicketEvent>,
    events: Mutex<Option<UnboundedReceiver<TicketEvent>>>,
    /// Blocking pops take nothing before this time.
    held_until: Mutex<Instant>,
}

impl TicketOffice {
    pub(super) fn new() -> Self {
        let (sender, events) = unbounded_channel();
        Self {
            latest: AtomicU64::new(0),
            sender,
            events: Mutex::new(Some(events)),
            held_until: Mutex::new(Instant::now()),
        }
    }

    /// Returns the events to the first caller.
    pub(crate) fn take_events(&self) -> Option<UnboundedReceiver<TicketEvent>> {
        self.events
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .take()
    }

    /// Keeps all elements from this node's blocking pops for so many milliseconds from now.
    pub(crate) fn hold_pops(&self, ms: u16) {
        let end = Instant::now() + Duration::from_millis(ms.into());
        *self
            .held_until
            .lock()
            .unwrap_or_else(PoisonError::into_inner) = end;
    }

    pub(crate) fn are_pops_held(&self) -> bool {
        Instant::now()
            < *self
                .held_until
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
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

/// A blocked command's place among the waiters of its keys, until it is dropped.
#[derive(Debug)]
pub(crate) struct Ticket<'a> {
    office: &'a TicketOffice,
    id: TicketId,
    began: Instant,
    wake: Arc<Notify>,
}

impl Ticket<'_> {
    /// Asks for a wake-up, once one of `keys` has what the command wants.
    pub(crate) fn wait_for(&self, keys: Vec<(Key, Wanted)>, home: KeyHome) {
        let wait = Wait {
            keys,
            home,
            began: self.began,
            wake: self.wake.clone(),
        };
        let _ = self.office.sender.send(TicketEvent::Blocked(self.id, wait));
    }

    /// Returns the signal of that wake-up.
    pub(crate) fn wake_up(&self) -> Arc<Notify> {
        self.wake.clone()
    }
}

impl Drop for Ticket<'_> {
    fn drop(&mut self) {
        let _ = self.office.sender.send(TicketEvent::Ended(self.id));
    }
}
