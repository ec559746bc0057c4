//! The buffer of the replies that a client or a script has yet to get. Its memory counts against
//! the node's budget for responses.
//!
//! A command encodes its reply straight into the buffer, so a large reply needs no intermediate
//! copy. Only a reply that contains data can be refused for lack of memory. A command therefore
//! writes such a reply before it changes anything, and the reply is discarded if the command fails.
//! Once a transaction or script has had an effect, its replies may overdraw the budget.

mod reply;

pub(crate) use self::reply::Aggregate;
use super::error::{CommandError, CommandResult, OVERFLOW};
use super::outage::Outage;
use crate::budget::{Charge, ResponseBudget};
use crate::redis::lua::{CallReply, ReplyItem};
use crate::service::MustFinish;

/// The buffer's memory is counted against the response budget in units of this size. A smaller
/// buffer is not counted, so small replies work while the budget is used up.
const CHARGE_BYTES: usize = 16 << 10;

/// The largest output buffer that an idle connection keeps.
const KEPT_BYTES: usize = 4 << 10;

/// The most error replies that are written at once for the refused commands of an oversized
/// pipeline. These replies do not count against the response budget.
const REFUSALS_AT_ONCE: usize = 100;

/// A position in the output buffer, to which the buffer can be rewound. Sending bytes invalidates
/// the position.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Mark {
    bytes: usize,
    items: usize,
}

/// The form in which the receiver takes its replies.
#[derive(Debug)]
enum Encoding {
    Resp,
    /// Replies go to a Lua script. The vector holds the headers of the reply's values. The values'
    /// bytes are in the buffer, after the client's replies.
    Lua(Vec<ReplyItem>),
}

/// A buffer of unsent replies, whose memory counts against the budget for responses.
#[derive(Debug)]
pub(crate) struct Output {
    pub(crate) is_resp3: bool,
    encoding: Encoding,
    bytes: Vec<u8>,
    sent: usize,
    /// The number of bytes that have been sent and then removed from the front of the buffer.
    dropped: u64,
    /// The bytes of the stored values that the running command keeps in memory.
    pinned: usize,
    charge: Charge,
    must_finish: MustFinish,
    /// The buffer may grow to just below this size without a further charge to the budget.
    granted: usize,
    /// The most bytes that one reply may have.
    limit: usize,
    reply_start: usize,
    /// The number of [`OVERFLOW`] replies that follow `bytes`. They are only counted, so they take
    /// no memory.
    owed_refusals: usize,
    /// The offset at which sending stops and the connection closes, with the failure that is
    /// reported in this way instead of by an error reply. `None` if all output may be sent.
    cut: Option<(u64, Outage)>,
}

impl Output {
    pub(crate) fn new(budget: &ResponseBudget, limit: usize, must_finish: MustFinish) -> Self {
        Self {
            is_resp3: false,
            encoding: Encoding::Resp,
            bytes: Vec::new(),
            sent: 0,
            dropped: 0,
            pinned: 0,
            charge: budget.charge(),
            must_finish,
            granted: CHARGE_BYTES,
            limit,
            reply_start: 0,
            owed_refusals: 0,
            cut: None,
        }
    }

    /// Sends the following replies to a script instead of the client. These replies still count
    /// towards the client's part of the budget.
    pub(crate) fn begin_script(&mut self) {
        self.encoding = Encoding::Lua(Vec::new());
    }

    pub(crate) fn end_script(&mut self) {
        self.encoding = Encoding::Resp;
        self.unpin();
    }

    /// Removes and returns the reply to a script's call. That reply begins at `mark`.
    pub(crate) fn take_call_reply(&mut self, mark: Mark) -> CallReply {
        let mut reply = CallReply::default();
        if let Encoding::Lua(items) = &mut self.encoding {
            reply.items = std::mem::take(items);
            reply.texts = self.bytes[mark.bytes..].to_vec();
        }
        self.rewind(mark);
        reply
    }

    fn items(&self) -> &[ReplyItem] {
        match &self.encoding {
            Encoding::Resp => &[],
            Encoding::Lua(items) => items,
        }
    }

    fn size(&self) -> usize {
        self.bytes.len() + size_of_val(self.items())
    }

    pub(crate) fn unsent(&self) -> &[u8] {
        &self.bytes[self.sent..self.end()]
    }

    /// Returns the offset in `bytes` up to which the output may be sent. That is the end of the
    /// buffer, unless `cut` has set an earlier point at which the connection must close.
    fn end(&self) -> usize {
        let cut = self
            .cut
            .and_then(|it| usize::try_from(it.0 - self.dropped).ok());
        cut.unwrap_or(usize::MAX).min(self.bytes.len())
    }

    /// Ends the output here, even in the middle of a reply: nothing that is written later is sent.
    /// The connection must then close. This reports `outage` to a client that would not survive an
    /// error reply.
    pub(crate) fn cut(&mut self, outage: Outage) {
        let offset = self.offset();
        self.cut.get_or_insert((offset, outage));
    }

    /// Returns the failure that was passed to `cut`, if any. The connection must then close instead
    /// of sending further replies.
    pub(crate) fn outage(&self) -> Option<Outage> {
        self.cut.map(|it| it.1)
    }

    /// Records that the socket has taken `count` bytes.
    pub(crate) fn advance(&mut self, count: usize) {
        self.sent += count;
        if self.sent > self.bytes.len() / 2 {
            self.bytes.drain(..self.sent);
            self.dropped += self.sent as u64;
            self.reply_start = self.reply_start.saturating_sub(self.sent);
            self.sent = 0;
            self.release();
        }
    }

    /// Begins the reply to a request. Returns false if the earlier replies must be sent first.
    pub(crate) fn begin_reply(&mut self) -> bool {
        self.reply_start = self.bytes.len();
        self.pinned = 0;
        self.charge_for(0) && self.owed_refusals == 0
    }

    pub(crate) fn owe_refusal(&mut self) {
        self.owed_refusals += 1;
    }

    pub(crate) fn owes_refusals(&self) -> bool {
        self.owed_refusals > 0
    }

    /// Writes the next few error replies for the refused commands of an oversized pipeline. Does
    /// nothing until all earlier replies are sent.
    pub(crate) fn write_owed_refusals(&mut self) {
        if self.unsent().is_empty() {
            for _ in 0..self.owed_refusals.min(REFUSALS_AT_ONCE) {
                self.error(&OVERFLOW);
                self.owed_refusals -= 1;
            }
        }
    }

    /// Charges the response budget for `bytes` of stored values that the running command keeps in
    /// memory. The amount replaces the one from the previous call.
    pub(crate) fn pin(&mut self, bytes: usize) -> CommandResult {
        self.pinned = bytes;
        self.reserve(0)
    }

    pub(crate) fn unpin(&mut self) {
        self.pinned = 0;
        self.charge_for(0);
    }

    /// Takes the budget's [overdraft](Charge::take_overdraft) until the buffer fits again.
    pub(crate) fn take_overdraft(&mut self) -> bool {
        self.charge.take_overdraft()
    }

    pub(crate) fn has_overdraft(&self) -> bool {
        self.charge.has_overdraft()
    }

    /// Adds replies in RESP. They are in memory already, so the budget cannot refuse them.
    pub(crate) fn append(&mut self, replies: &[u8]) {
        self.bytes.extend_from_slice(replies);
        self.charge_for(0);
    }

    /// Returns `head` followed by the replies, as a message for a peer. The `Charge` keeps the
    /// message's memory counted against the response budget.
    pub(crate) fn into_message(mut self, mut head: Vec<u8>) -> (Vec<u8>, Charge) {
        self.bytes.truncate(self.end());
        self.unpin();
        if self.bytes.len() <= KEPT_BYTES {
            head.extend_from_slice(&self.bytes);
            return (head, self.charge);
        }
        self.bytes.reserve_exact(head.len());
        self.bytes.splice(..0, head);
        (self.bytes, self.charge)
    }

    pub(crate) fn mark(&self) -> Mark {
        Mark {
            bytes: self.bytes.len(),
            items: self.items().len(),
        }
    }

    /// Returns the replies in RESP that follow `mark`.
    pub(crate) fn since(&self, mark: Mark) -> &[u8] {
        &self.bytes[mark.bytes..]
    }

    /// Returns the number of bytes that were ever written to the buffer. Unlike a mark, this number
    /// stays valid when bytes are sent.
    pub(crate) fn offset(&self) -> u64 {
        self.dropped + self.bytes.len() as u64
    }

    /// Returns the replies in RESP from `offset` on. The result is empty if the byte at `offset`
    /// has already been sent and removed from the buffer.
    pub(crate) fn after(&self, offset: u64) -> &[u8] {
        let start = offset.checked_sub(self.dropped);
        let replies = start.and_then(|it| self.bytes.get(usize::try_from(it).ok()?..));
        replies.unwrap_or_default()
    }

    /// Discards everything that was written after `mark`. That includes a call of `cut` since then,
    /// which would have stopped the sending and closed the connection in place of an error reply.
    pub(crate) fn rewind(&mut self, mark: Mark) {
        let offset = self.dropped + mark.bytes as u64;
        self.cut.take_if(|it| it.0 >= offset);
        self.bytes.truncate(mark.bytes);
        if let Encoding::Lua(items) = &mut self.encoding {
            items.truncate(mark.items);
        }
        self.release();
    }

    /// Removes and returns the replies from `offset` on. Returns `None` if some of them were sent.
    pub(crate) fn split_off(&mut self, offset: u64) -> Option<Vec<u8>> {
        let start = usize::try_from(offset.checked_sub(self.dropped)?).ok()?;
        let tail = self
            .bytes
            .get(start..)
            .filter(|_| start >= self.sent)?
            .to_vec();
        self.rewind(Mark {
            bytes: start,
            items: 0,
        });
        Some(tail)
    }

    fn release(&mut self) {
        if self.bytes.capacity() > 2 * self.bytes.len() {
            self.bytes.shrink_to(KEPT_BYTES);
        }
        self.unpin();
    }

    fn charge_for(&mut self, added: usize) -> bool {
        let charged = (self.size() + self.pinned + added) / CHARGE_BYTES * CHARGE_BYTES;
        let fits = if self.must_finish.get() {
            self.charge.overdraw(charged)
        } else {
            self.charge.set(charged)
        };
        self.granted = if fits { charged + CHARGE_BYTES } else { 0 };
        fits
    }

    /// Reserves memory for `added` further bytes of the current reply. Fails if the reply would be
    /// too large, or if the response budget is used up.
    pub(crate) fn reserve(&mut self, added: usize) -> CommandResult {
        let length = self.size() + added;
        if length + self.pinned < self.granted {
            return Ok(());
        }
        let limit = self.limit;
        if length - self.reply_start > limit + CHARGE_BYTES {
            return Err(CommandError::unsupported(format!(
                "the reply exceeds {limit} bytes (--bodies-max-bytes); ask for less at a time, as SCAN does"
            )));
        }
        self.charge_for(added).ok_or(CommandError::NoRoom)
    }
}
