//! The pushes that have arrived on one connection and have not been acknowledged.
//!
//! The inbox releases pushes in the order of their arrival. A large write is only announced on the
//! link, and must be fetched by an HTTP request. Later pushes wait for that fetch. If the fetch
//! fails, the write counts as refused, and a repair fetches the write later.
//!
//! The responses to pushes are combined into cumulative acknowledgements. These are sent with the
//! next heartbeat, or earlier if the sender of the pushes asks for them.

use std::collections::VecDeque;

use crate::core::id::writer::{WriteId, Writer};
use crate::core::wire::link::{Acknowledgement, PUSH_WINDOW};
use crate::core::wire::{ArrivingWrites, PushRefusal, PushResponse, WireError, WriteBatch};
use crate::core::write::Write;

/// The inbox starts to fetch an announced large write once the write is among this many entries at
/// the front of the queue. Fetching several writes in parallel hides the round trip. The limit
/// bounds the memory that the responses take.
const FETCH_AHEAD: usize = 8;

/// A push (a batch of a peer's writes) that has left the inbox, for the caller to process.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Released {
    /// The caller must deliver the batch, and pass the response to [`Inbox::respond`].
    Batch(WriteBatch),
    /// The push is refused, and there are no writes to deliver. The caller must pass the refusal to
    /// [`Inbox::respond`], after the responses to all earlier pushes.
    Refused(Writer, PushRefusal),
}

/// A push in the inbox. A large write passes from `Announced` through `Fetching` to `Complete`.
#[derive(Debug)]
enum InboxItem {
    /// A push that is ready to leave the inbox, and the bytes that the push adds to `Inbox::bytes`.
    Complete(Released, usize),
    /// A large write that has yet to be fetched. The flag is true if the write must be applied
    /// together with the following write.
    Announced(ArrivingWrites, bool),
    Fetching(ArrivingWrites, bool),
}

/// A bounded queue of the batches of writes that one peer has pushed to this node.
#[derive(Debug)]
pub struct Inbox {
    waiting: VecDeque<InboxItem>,
    /// The estimated size in bytes of the pushed batches in `waiting`.
    bytes: usize,
    bytes_max: usize,
    /// The number of pushes that have arrived and whose acknowledgement has not been sent.
    unacknowledged: usize,
    /// The number of unacknowledged pushes for which the sender has asked for an acknowledgement.
    requested: usize,
    acknowledgements: VecDeque<Acknowledgement>,
    /// For each write of the next push, true if it must be applied together with the following
    /// write, because both belong to the same span.
    marks: Vec<bool>,
}

impl Inbox {
    /// Returns an empty inbox. The inbox refuses further batches while `bytes_max` bytes are
    /// queued, which happens when batches wait for an earlier large write to be fetched.
    pub fn new(bytes_max: usize) -> Self {
        Self {
            waiting: VecDeque::new(),
            bytes: 0,
            bytes_max,
            unacknowledged: 0,
            requested: 0,
            acknowledgements: VecDeque::new(),
            marks: Vec::new(),
        }
    }

    /// Records for each write of the next push whether the following write belongs to the same
    /// span, so that the two writes must be applied together.
    pub fn mark_spans(&mut self, marks: Vec<bool>) {
        self.marks = marks;
    }

    /// Adds a pushed batch.
    ///
    /// # Errors
    /// [`WireError::Inconsistent`] if the sender has too many unacknowledged pushes, or if the
    /// flags from [`Inbox::mark_spans`] do not match the batch; nothing was added.
    pub fn add_batch(&mut self, mut batch: WriteBatch) -> Result<(), WireError> {
        batch.continued = std::mem::take(&mut self.marks);
        if !batch.continued.is_empty() && batch.continued.len() != batch.writes.len() {
            return Err(WireError::Inconsistent("the marks do not match their push"));
        }
        if self.bytes >= self.bytes_max {
            return self.add_refused(batch.writer, PushRefusal::Overloaded);
        }
        let bytes = batch.writes.iter().map(Write::weight).sum();
        self.add(InboxItem::Complete(Released::Batch(batch), bytes))?;
        self.bytes += bytes;
        Ok(())
    }

    /// Adds the announcement of a write that is too large for a frame, and must be fetched over
    /// HTTP.
    ///
    /// # Errors
    /// [`WireError::Inconsistent`] if the sender has too many unacknowledged pushes; nothing was
    /// added.
    pub fn add_announced(&mut self, announced: ArrivingWrites) -> Result<(), WireError> {
        self.add(InboxItem::Announced(announced, self.marks == [true]))
    }

    /// Adds a push that this node refuses.
    ///
    /// # Errors
    /// [`WireError::Inconsistent`] if the sender has too many unacknowledged pushes; nothing was
    /// added.
    pub fn add_refused(&mut self, writer: Writer, refusal: PushRefusal) -> Result<(), WireError> {
        self.add(InboxItem::Complete(Released::Refused(writer, refusal), 0))
    }

    fn add(&mut self, entry: InboxItem) -> Result<(), WireError> {
        if self.unacknowledged >= PUSH_WINDOW {
            return Err(WireError::Inconsistent(
                "more pushes than the window allows",
            ));
        }
        self.unacknowledged += 1;
        self.marks.clear();
        self.waiting.push_back(entry);
        Ok(())
    }

    /// Returns a large write that the caller must now fetch, and pass to [`Inbox::finish_fetch`].
    pub fn next_fetch(&mut self) -> Option<WriteId> {
        self.waiting.iter_mut().take(FETCH_AHEAD).find_map(|entry| {
            let InboxItem::Announced(announced, is_continued) = *entry else {
                return None;
            };
            *entry = InboxItem::Fetching(announced, is_continued);
            Some(announced.first)
        })
    }

    /// Records the result of fetching the large write `id`. `write` is `None` if the request
    /// failed.
    pub fn finish_fetch(&mut self, id: WriteId, write: Option<Write>) {
        let write = write.filter(|write| write.id() == id);
        let fetching = self.waiting.iter_mut().find_map(|entry| match *entry {
            InboxItem::Fetching(announced, is_continued) if announced.first == id => {
                Some((entry, announced, is_continued))
            }
            _ => None,
        });
        if let Some((entry, announced, is_continued)) = fetching {
            let refused = Released::Refused(id.writer, PushRefusal::NotFetched);
            let released = write.map_or(refused, |write| {
                Released::Batch(WriteBatch {
                    writer: id.writer,
                    previous_timestamp: announced.previous_timestamp,
                    writes: vec![write],
                    continued: is_continued.then_some(true).into_iter().collect(),
                })
            });
            *entry = InboxItem::Complete(released, 0);
        }
    }

    /// Removes and returns the oldest push, unless it is a write that has not been fetched yet.
    pub fn release(&mut self) -> Option<Released> {
        match self.waiting.pop_front()? {
            InboxItem::Complete(released, bytes) => {
                self.bytes -= bytes;
                Some(released)
            }
            incomplete => {
                self.waiting.push_front(incomplete);
                None
            }
        }
    }

    /// Returns the large write at the front of the inbox, if it has not been fetched yet. All later
    /// pushes wait for that write.
    pub fn blocked_by(&self) -> Option<ArrivingWrites> {
        match self.waiting.front()? {
            InboxItem::Announced(announced, _) | InboxItem::Fetching(announced, _) => {
                Some(*announced)
            }
            InboxItem::Complete(..) => None,
        }
    }

    /// Records the response to the oldest push that has left the inbox and has no response yet.
    pub fn respond(&mut self, writer: Writer, response: PushResponse) {
        let joins = |last: &&mut Acknowledgement| {
            last.writer == writer && last.response.label() == response.label()
        };
        match self.acknowledgements.back_mut().filter(joins) {
            Some(last) => (last.pushes, last.response) = (last.pushes + 1, response),
            None => self.acknowledgements.push_back(Acknowledgement {
                pushes: 1,
                writer,
                response,
            }),
        }
    }

    /// Requests that all pushes received so far be acknowledged as soon as they have a response.
    pub fn request_acknowledgement(&mut self) {
        self.requested = self.unacknowledged;
    }

    /// Removes and returns the next acknowledgement that is due.
    pub fn next_acknowledgement(&mut self) -> Option<Acknowledgement> {
        if self.requested == 0 {
            return None;
        }
        let acknowledgement = self.acknowledgements.pop_front()?;
        self.unacknowledged -= acknowledgement.pushes;
        self.requested = self.requested.saturating_sub(acknowledgement.pushes);
        Some(acknowledgement)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::id::timestamp::Timestamp;
    use crate::core::testing::{batch, write_after, write_id, writer};

    fn small(ms: u64) -> WriteBatch {
        batch(ms - 1, vec![write_after(2, ms, &[])])
    }

    fn announced(ms: u64) -> ArrivingWrites {
        ArrivingWrites {
            first: write_id(2, ms),
            previous_timestamp: Timestamp::from_ms(ms - 1),
        }
    }

    fn released(inbox: &mut Inbox) -> Vec<Released> {
        std::iter::from_fn(|| inbox.release()).collect()
    }

    fn admitted(ms: u64) -> PushResponse {
        PushResponse::Admitted(Timestamp::from_ms(ms))
    }

    #[test]
    fn pushes_wait_behind_a_large_write_and_keep_their_order() {
        let mut inbox = Inbox::new(1 << 20);
        inbox.add_announced(announced(1)).unwrap();
        inbox.add_announced(announced(2)).unwrap();
        inbox.add_batch(small(3)).unwrap();
        let fetches: Vec<_> = std::iter::from_fn(|| inbox.next_fetch()).collect();
        assert_eq!(fetches, [write_id(2, 1), write_id(2, 2)]);
        inbox.finish_fetch(write_id(2, 2), Some(write_after(2, 2, &[])));
        assert_eq!(released(&mut inbox), []);
        assert_eq!(inbox.blocked_by(), Some(announced(1)));
        inbox.finish_fetch(write_id(2, 1), Some(write_after(2, 1, &[])));
        assert_eq!(
            released(&mut inbox),
            [1, 2, 3].map(small).map(Released::Batch)
        );
        assert_eq!(inbox.blocked_by(), None);
    }

    #[test]
    fn a_failed_or_wrong_fetch_counts_as_a_refusal() {
        for fetched in [None, Some(write_after(2, 9, &[]))] {
            let mut inbox = Inbox::new(1 << 20);
            inbox.add_announced(announced(1)).unwrap();
            let id = inbox.next_fetch().unwrap();
            inbox.finish_fetch(id, fetched);
            let refused = Released::Refused(writer(2), PushRefusal::NotFetched);
            assert_eq!(released(&mut inbox), [refused]);
        }
    }

    #[test]
    fn the_inbox_limits_fetches_bytes_and_pushes() {
        let mut inbox = Inbox::new(1);
        for ms in 1..=PUSH_WINDOW as u64 {
            inbox.add_announced(announced(ms)).unwrap();
        }
        assert_eq!(
            std::iter::from_fn(|| inbox.next_fetch()).count(),
            FETCH_AHEAD
        );
        assert!(inbox.add_batch(small(9_000)).is_err());

        let mut inbox = Inbox::new(1);
        inbox.add_batch(small(1)).unwrap();
        inbox.add_batch(small(2)).unwrap();
        let refused = Released::Refused(writer(2), PushRefusal::Overloaded);
        assert_eq!(released(&mut inbox), [Released::Batch(small(1)), refused]);
    }

    #[test]
    fn responses_of_one_kind_are_acknowledged_together_and_only_on_request() {
        let mut inbox = Inbox::new(1 << 20);
        let refused = PushResponse::Refused(PushRefusal::Overloaded);
        (1..=4).for_each(|ms| inbox.add_batch(small(ms)).unwrap());
        for response in [admitted(1), admitted(2), refused] {
            inbox.respond(writer(2), response);
        }
        let due = |inbox: &mut Inbox| {
            let due = std::iter::from_fn(|| inbox.next_acknowledgement());
            due.map(|it| (it.pushes, it.response)).collect::<Vec<_>>()
        };
        assert_eq!(due(&mut inbox), []);
        inbox.request_acknowledgement();
        assert_eq!(due(&mut inbox), [(2, admitted(2)), (1, refused)]);
        inbox.respond(writer(2), admitted(2));
        assert_eq!(due(&mut inbox), [(1, admitted(2))], "the request stands");
    }
}
