//! The messages with which a group (a Redis transaction, script or command of several writes)
//! enters and leaves a [span](crate::core::redis::span). A span is all that a node writes while any
//! group is open, and is stored and applied atomically.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tokio::sync::Semaphore;

use crate::core::gate::{GroupRequest, GroupRoom};
use crate::core::id::writer::ShardRange;
use crate::core::redis::span::{SpanNumber, SpanSize};
use crate::core::replica::TimePin;
use crate::core::request::ClientRefusal;
use crate::messages::mailbox::{Edge, Reply};

/// Service → `Causality`: opens a group, such as a Redis transaction. A group that wants to run in
/// a span may have to wait until the next span begins.
#[derive(Debug)]
pub struct OpenGroup {
    /// The group's dependencies and needs.
    pub request: GroupRequest,
    /// The expected size of the group's writes.
    pub size: SpanSize,
    /// Receives the result.
    pub reply: Reply<Result<OpenedGroup, ClientRefusal>>,
}

/// The reply to [`OpenGroup`].
#[derive(Debug)]
pub struct OpenedGroup {
    /// The pinned time, as of which the group's requests judge expiry.
    pub pin: TimePin,
    /// The free space in this node's store.
    pub room: GroupRoom,
    /// True if all members are up, and the node has the writes that they have reported.
    pub has_all_writes: bool,
    /// The group's place in the span. `None` if the group runs in steps, that is, its writes are
    /// not applied atomically.
    pub place: Option<SpanPlace>,
}

/// [`SpanPlace`] → `Causality`: a group in the span with this number has left, or is blocked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum GroupChanged {
    /// The group has left.
    Left(SpanNumber),
    /// The group waits for another command, which may be waiting for the next span.
    Blocked(SpanNumber),
}

/// A handle to one span, which all groups in that span share.
#[derive(Debug)]
pub struct SpanHandle {
    number: SpanNumber,
    /// The keys that the node can write in this span.
    pub range: ShardRange,
    /// Has no permits, and closes when the span ends.
    end: Semaphore,
    has_long_groups: AtomicBool,
    actor: Edge<GroupChanged>,
}

impl SpanHandle {
    pub(crate) fn new(number: SpanNumber, range: ShardRange, actor: Edge<GroupChanged>) -> Self {
        Self {
            number,
            range,
            end: Semaphore::new(0),
            has_long_groups: AtomicBool::new(false),
            actor,
        }
    }

    pub(crate) fn end(&self) {
        self.end.close();
    }

    pub(crate) fn mark_long(&self) {
        self.has_long_groups.store(true, Ordering::Relaxed);
    }

    /// See [`Spans::has_long_groups`](crate::core::redis::span::Spans::has_long_groups).
    pub fn has_long_groups(&self) -> bool {
        self.has_long_groups.load(Ordering::Relaxed)
    }

    /// True once the span has ended and its writes have been released for sending to the peers.
    pub fn has_ended(&self) -> bool {
        self.end.is_closed()
    }

    /// Waits until the span [has ended](Self::has_ended).
    pub async fn ended(&self) {
        let _ = self.end.acquire().await;
    }

    /// Sends [`GroupChanged::Blocked`].
    pub fn report_blocked(&self) {
        self.actor.tell(GroupChanged::Blocked(self.number));
    }
}

/// A group's place in a span. Dropping it sends [`GroupChanged::Left`].
#[derive(Debug)]
pub struct SpanPlace(pub(crate) Arc<SpanHandle>);

impl SpanPlace {
    /// Returns the span.
    pub fn span(&self) -> &Arc<SpanHandle> {
        &self.0
    }
}

impl Drop for SpanPlace {
    fn drop(&mut self) {
        self.0.actor.tell(GroupChanged::Left(self.0.number));
    }
}
