//! The messages that a transaction or a script has published, which are held back until that
//! transaction or script ends.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::publisher::Message;
use crate::budget::Reservation;

/// The memory overhead of one message, here or in the queue for a peer.
const MESSAGE_BYTES: usize = 512;

/// Deferred messages of up to this many bytes in all need no reservation in the budget.
const FREE_BYTES: usize = 16 << 10;

#[derive(Debug)]
pub(crate) struct DeferredMessages<'a> {
    /// The channel and the payload of each message.
    messages: Vec<(Bytes, Bytes)>,
    /// The site's number of subscriptions for each channel that has been counted.
    pub(crate) counts: BTreeMap<Bytes, usize>,

    bytes: usize,
    room: Reservation<'a>,
}

impl<'a> DeferredMessages<'a> {
    pub(crate) fn new(room: Reservation<'a>) -> Self {
        Self {
            messages: Vec::new(),
            counts: BTreeMap::new(),
            bytes: 0,
            room,
        }
    }

    /// Adds a message. Returns false if all messages must be published now, because they exceed
    /// `bytes_max` or the memory budget.
    pub(crate) fn add(&mut self, message: Message, bytes_max: usize) -> bool {
        self.messages.push((
            Bytes::copy_from_slice(message.channel),
            Bytes::copy_from_slice(message.payload),
        ));
        self.bytes += MESSAGE_BYTES + 2 * message.channel.len() + message.payload.len();
        self.bytes <= FREE_BYTES || self.bytes <= bytes_max && self.room.resize(self.bytes).is_ok()
    }

    /// Removes the messages for their publication.
    pub(crate) fn take(&mut self) -> Vec<(Bytes, Bytes)> {
        self.bytes = 0;
        self.counts.clear();
        std::mem::take(&mut self.messages)
    }
}
