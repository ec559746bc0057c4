//! A connection's unsent replies in RESP 2 or 3, within the budget for responses.
//!
//! A command writes its reply straight into the buffer, so a large set needs no second form. Only
//! data can be refused for lack of room. A command therefore writes such a reply before it changes
//! anything, and the reply is taken back if the command fails.

use super::doubles;
use super::error::{CommandError, CommandResult, DAMAGED, OVERFLOW};
use crate::budget::{Charge, ResponseBudget};
use crate::core::write::Value;
use crate::core::write::score::Score;

/// The unit in which the buffer is charged. A smaller buffer is free, so small replies work while
/// the budget is used up.
const CHARGE_BYTES: usize = 16 << 10;

/// A connection keeps no larger buffer while it is idle.
const KEPT_BYTES: usize = 4 << 10;

/// So many owed refusals are written at a time, which needs no charge.
const REFUSALS_AT_ONCE: usize = 100;

/// The kind of a reply that consists of other replies. RESP 2 has arrays in place of all.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Aggregate {
    Array,
    Set,
    /// Its length counts pairs.
    Map,
    /// Its length counts pairs, which are arrays of their own in RESP 3.
    Pairs,
    /// It concerns a subscription.
    Push,
}

/// A position in the buffer. It is valid until bytes are sent.
#[derive(Debug, Clone, Copy)]
pub(super) struct Mark(usize);

#[derive(Debug)]
pub(super) struct Output {
    pub(super) is_resp3: bool,
    bytes: Vec<u8>,
    sent: usize,
    /// The bytes of the stored values that the running command keeps in memory.
    pinned: usize,
    charge: Charge,
    /// The budget has granted any size below this one.
    granted: usize,
    /// The size of the largest reply.
    limit: usize,
    reply_start: usize,
    /// The number of [`OVERFLOW`] replies that follow `bytes`. A count takes no memory.
    owed_refusals: usize,
}

impl Output {
    pub(super) fn new(budget: &ResponseBudget, limit: usize) -> Self {
        Self {
            is_resp3: false,
            bytes: Vec::new(),
            sent: 0,
            pinned: 0,
            charge: budget.charge(),
            granted: CHARGE_BYTES,
            limit,
            reply_start: 0,
            owed_refusals: 0,
        }
    }

    pub(super) fn unsent(&self) -> &[u8] {
        &self.bytes[self.sent..]
    }

    /// Records that the socket has taken `count` bytes.
    pub(super) fn advance(&mut self, count: usize) {
        self.sent += count;
        if self.sent > self.bytes.len() / 2 {
            self.bytes.drain(..self.sent);
            self.reply_start = self.reply_start.saturating_sub(self.sent);
            self.sent = 0;
            self.release();
        }
    }

    /// Begins the reply to a request. Returns false if the earlier replies must be sent first.
    pub(super) fn begin_reply(&mut self) -> bool {
        self.reply_start = self.bytes.len();
        self.pinned = 0;
        self.charge_for(0) && self.owed_refusals == 0
    }

    pub(super) fn owe_refusal(&mut self) {
        self.owed_refusals += 1;
    }

    pub(super) fn owes_refusals(&self) -> bool {
        self.owed_refusals > 0
    }

    /// Writes some of the owed refusals, once all earlier replies are sent.
    pub(super) fn write_owed_refusals(&mut self) {
        if self.unsent().is_empty() {
            for _ in 0..self.owed_refusals.min(REFUSALS_AT_ONCE) {
                self.error(&OVERFLOW);
                self.owed_refusals -= 1;
            }
        }
    }

    /// Charges the stored values that the running command now holds, in place of earlier ones.
    pub(super) fn pin(&mut self, bytes: usize) -> CommandResult {
        self.pinned = bytes;
        self.reserve(0)
    }

    pub(super) fn unpin(&mut self) {
        self.pinned = 0;
        self.charge_for(0);
    }

    /// Adds encoded replies. They are in memory already, so the budget cannot refuse them.
    pub(super) fn append(&mut self, replies: &[u8]) {
        self.bytes.extend_from_slice(replies);
        self.charge_for(0);
    }

    /// Returns `head` followed by the replies, with their share of the budget.
    pub(super) fn into_message(mut self, mut head: Vec<u8>) -> (Vec<u8>, Charge) {
        self.unpin();
        if self.bytes.len() <= KEPT_BYTES {
            head.extend_from_slice(&self.bytes);
            return (head, self.charge);
        }
        self.bytes.reserve_exact(head.len());
        self.bytes.splice(..0, head);
        (self.bytes, self.charge)
    }

    pub(super) fn mark(&self) -> Mark {
        Mark(self.bytes.len())
    }

    /// Takes back all that follows `mark`.
    pub(super) fn rewind(&mut self, mark: Mark) {
        self.bytes.truncate(mark.0);
        self.release();
    }

    /// Removes and returns all that follows `mark`.
    pub(super) fn split_off(&mut self, mark: Mark) -> Vec<u8> {
        let tail = self.bytes[mark.0..].to_vec();
        self.rewind(mark);
        tail
    }

    fn release(&mut self) {
        if self.bytes.capacity() > 2 * self.bytes.len() {
            self.bytes.shrink_to(KEPT_BYTES);
        }
        self.unpin();
    }

    fn charge_for(&mut self, added: usize) -> bool {
        let charged = (self.bytes.len() + self.pinned + added) / CHARGE_BYTES * CHARGE_BYTES;
        let fits = self.charge.set(charged);
        self.granted = if fits { charged + CHARGE_BYTES } else { 0 };
        fits
    }

    /// Charges `added` bytes that the reply is about to get.
    pub(super) fn reserve(&mut self, added: usize) -> CommandResult {
        let length = self.bytes.len() + added;
        if length + self.pinned < self.granted {
            return Ok(());
        }
        let limit = self.limit;
        if length - self.reply_start > limit + CHARGE_BYTES {
            return Err(CommandError::unsupported(format!(
                "the reply exceeds {limit} bytes (--bodies-max-bytes); ask for less at a time, as SCAN does"
            )));
        }
        self.charge_for(added)
            .then_some(())
            .ok_or(CommandError::NoRoom)
    }

    fn line(&mut self, kind: u8, text: &[u8]) {
        self.bytes.push(kind);
        self.bytes.extend_from_slice(text);
        self.bytes.extend_from_slice(b"\r\n");
    }

    fn number(&mut self, kind: u8, number: impl itoa::Integer) {
        self.line(kind, itoa::Buffer::new().format(number).as_bytes());
    }

    fn string(&mut self, kind: u8, bytes: &[u8]) {
        self.number(kind, bytes.len());
        self.bytes.reserve(bytes.len() + 2);
        self.bytes.extend_from_slice(bytes);
        self.bytes.extend_from_slice(b"\r\n");
    }

    pub(super) fn ok(&mut self) {
        self.status("OK");
    }

    pub(super) fn status(&mut self, text: &'static str) {
        self.line(b'+', text.as_bytes());
    }

    pub(super) fn error(&mut self, error: &CommandError) {
        let text = format!("{} {error}", error.code());
        self.line(b'-', text.replace(['\r', '\n'], " ").as_bytes());
    }

    pub(super) fn integer(&mut self, number: impl itoa::Integer) {
        self.number(b':', number);
    }

    /// Writes 1 or 0.
    pub(super) fn flag(&mut self, is_true: bool) {
        self.integer(u8::from(is_true));
    }

    pub(super) fn null(&mut self) {
        self.bytes
            .extend_from_slice(if self.is_resp3 { b"_\r\n" } else { b"$-1\r\n" });
    }

    pub(super) fn null_array(&mut self) {
        self.bytes
            .extend_from_slice(if self.is_resp3 { b"_\r\n" } else { b"*-1\r\n" });
    }

    pub(super) fn bulk(&mut self, bytes: impl AsRef<[u8]>) -> CommandResult {
        self.reserve(bytes.as_ref().len())?;
        self.string(b'$', bytes.as_ref());
        Ok(())
    }

    /// Writes a compressed string, without a copy of its expanded bytes.
    pub(super) fn expanded(&mut self, string: &Value) -> CommandResult {
        let length = string.expanded_size();
        self.reserve(length)?;
        self.number(b'$', length);
        self.bytes.reserve(length + 2);
        let is_whole = string.expand_onto(&mut self.bytes);
        self.bytes.extend_from_slice(b"\r\n");
        is_whole.then_some(()).ok_or(DAMAGED)
    }

    pub(super) fn bulk_or_null(&mut self, bytes: Option<impl AsRef<[u8]>>) -> CommandResult {
        match bytes {
            Some(bytes) => self.bulk(bytes)?,
            None => self.null(),
        }
        Ok(())
    }

    pub(super) fn score(&mut self, score: Score) -> CommandResult {
        let text = doubles::print(score);
        if !self.is_resp3 {
            return self.bulk(text);
        }
        self.reserve(text.len())?;
        self.line(b',', text.as_bytes());
        Ok(())
    }

    /// Writes a text for people, which clients show without quotes.
    pub(super) fn verbatim(&mut self, text: &str) -> CommandResult {
        if !self.is_resp3 {
            return self.bulk(text);
        }
        self.reserve(text.len())?;
        self.string(b'=', format!("txt:{text}").as_bytes());
        Ok(())
    }

    /// Writes the header of an aggregate. Its items must follow.
    pub(super) fn begin(&mut self, aggregate: Aggregate, length: usize) {
        match (aggregate, self.is_resp3) {
            (Aggregate::Set, true) => self.number(b'~', length),
            (Aggregate::Push, true) => self.number(b'>', length),
            (Aggregate::Map, true) => self.number(b'%', length),
            (Aggregate::Map | Aggregate::Pairs, false) => self.number(b'*', 2 * length),
            _ => self.number(b'*', length),
        }
    }

    /// Makes an aggregate of the items that follow `mark`.
    pub(super) fn enclose(&mut self, mark: Mark, aggregate: Aggregate, length: usize) {
        let end = self.bytes.len();
        self.begin(aggregate, length);
        let header = self.bytes.len() - end;
        self.bytes[mark.0..].rotate_right(header);
    }
}
