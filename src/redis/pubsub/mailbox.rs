//! The messages that one subscriber has yet to get. A message's bytes are stored once, and shared
//! by all its subscribers.

use std::collections::VecDeque;
use std::fmt::NumBuffer;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Waker};

use crate::budget::{Charge, ResponseBudget};
use crate::redis::resp::output::Output;

/// The most bytes of messages that a connection takes from its mailbox at once. These bytes do not
/// count against the response budget.
const PORTION_BYTES: usize = 15 << 10;

/// The memory overhead of a [`Piece`] apart from its bytes. `PLACE_BYTES` is the memory of one
/// entry in a mailbox.
const PIECE_BYTES: usize = 96;
const PLACE_BYTES: usize = 32;

/// One half of an encoded message, shared by its recipients: either the head (`message`, or
/// `pmessage` and the pattern), or the channel and the payload.
#[derive(Debug)]
pub(crate) struct Piece {
    bytes: Vec<u8>,
    _charge: Charge,
}

impl Piece {
    /// Encodes `start`, followed by `strings` as bulk strings. It charges `budget` for those bytes,
    /// and for `places` entries in mailboxes.
    pub(crate) fn new(
        start: &[u8],
        strings: &[&[u8]],
        places: usize,
        budget: &ResponseBudget,
    ) -> Arc<Self> {
        let mut bytes = Vec::with_capacity(strings.iter().map(|it| it.len() + 16).sum());
        bytes.extend_from_slice(start);
        for string in strings {
            let mut digits = NumBuffer::new();
            for part in [
                b"$",
                string.len().format_into(&mut digits).as_bytes(),
                b"\r\n",
                string,
                b"\r\n",
            ] {
                bytes.extend_from_slice(part);
            }
        }
        let mut charge = budget.charge();
        charge.set(PIECE_BYTES + bytes.len() + places * PLACE_BYTES);
        Arc::new(Self {
            bytes,
            _charge: charge,
        })
    }
}

/// An encoded message for a subscriber, as its head and its body. The first byte is left out,
/// because that byte depends on the subscriber's version of RESP.
pub(crate) type Delivery = [Arc<Piece>; 2];

fn length(delivery: &Delivery) -> usize {
    1 + delivery[0].bytes.len() + delivery[1].bytes.len()
}

#[derive(Debug, Default)]
struct Backlog {
    messages: VecDeque<Delivery>,
    bytes: usize,
    /// The bytes of the first message that the connection has already taken.
    taken: usize,
    is_closed: bool,
    waker: Option<Waker>,
}

#[derive(Debug, Default)]
pub(crate) struct SubscriberMailbox(Mutex<Backlog>);

impl SubscriberMailbox {
    /// Queues a message for the subscriber. Returns false if the mailbox is closed.
    pub(crate) fn push(&self, delivery: &Delivery) -> bool {
        let mut backlog = self.lock();
        if !backlog.is_closed {
            backlog.bytes += length(delivery);
            backlog.messages.push_back(delivery.clone());
            backlog.wake();
        }
        !backlog.is_closed
    }

    /// Drops the messages, and ends the connection. Returns true the first time.
    pub(crate) fn close(&self) -> bool {
        let mut backlog = self.lock();
        backlog.messages = VecDeque::new();
        backlog.bytes = 0;
        backlog.wake();
        !std::mem::replace(&mut backlog.is_closed, true)
    }

    pub(crate) fn bytes(&self) -> usize {
        self.lock().bytes
    }

    /// True while the connection has taken only a part of a message. The connection must then write
    /// no reply, which would land in the middle of that message.
    pub(crate) fn is_within_message(&self) -> bool {
        self.lock().taken > 0
    }

    /// True if the connection must end, or if `wants_messages` is set and messages are waiting.
    /// Registers `task` for a wake-up.
    pub(crate) fn poll(&self, task: &mut Context<'_>, wants_messages: bool) -> bool {
        let mut backlog = self.lock();
        backlog.waker = Some(task.waker().clone());
        backlog.is_closed || wants_messages && backlog.bytes > 0
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.lock().is_closed
    }

    /// Moves as many whole messages to `out` as fit into `PORTION_BYTES`. If the first message is
    /// larger than that, only a part of it is moved. Returns the number of bytes moved.
    pub(crate) fn take_portion(&self, out: &mut Output) -> usize {
        let backlog = &mut *self.lock();
        let kind: &[u8] = if out.is_resp3 { b">" } else { b"*" };
        let mut room = PORTION_BYTES;
        while let Some(message) = backlog.messages.front()
            && (room == PORTION_BYTES || length(message) <= room)
        {
            let mut skipped = backlog.taken;
            for part in [kind, &message[0].bytes, &message[1].bytes] {
                let rest = part.get(skipped..).unwrap_or_default();
                let count = rest.len().min(room);
                out.append(&rest[..count]);
                skipped = skipped.saturating_sub(part.len());
                backlog.taken += count;
                room -= count;
            }
            if backlog.taken == length(message) {
                backlog.bytes -= std::mem::take(&mut backlog.taken);
                backlog.messages.pop_front();
            }
        }
        if backlog.messages.is_empty() {
            backlog.messages.shrink_to(16);
        }
        PORTION_BYTES - room
    }

    fn lock(&self) -> MutexGuard<'_, Backlog> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Backlog {
    fn wake(&mut self) {
        if let Some(waker) = self.waker.take() {
            waker.wake();
        }
    }
}
