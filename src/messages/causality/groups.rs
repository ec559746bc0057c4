//! The messages with which a group enters and leaves a [span](crate::core::redis::span).

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tokio::sync::Semaphore;

use crate::core::gate::{GroupRequest, GroupRoom};
use crate::core::id::writer::ShardRange;
use crate::core::redis::span::{SpanNumber, SpanSize};
use crate::core::replica::TimePin;
use crate::core::request::ClientRefusal;
use crate::messages::mailbox::{Edge, Reply};

/// Service → `Causality`: opens a group. One that wants a span may have to wait for the next.
#[derive(Debug)]
pub struct OpenGroup {
    /// The group's dependencies and needs.
    pub request: GroupRequest,
    /// The writes that the group expects to make.
    pub size: SpanSize,
    /// Receives the result.
    pub reply: Reply<Result<OpenedGroup, ClientRefusal>>,
}

/// The reply to [`OpenGroup`].
#[derive(Debug)]
pub struct OpenedGroup {
    /// The time of the group.
    pub pin: TimePin,
    /// The room of this node's store.
    pub room: GroupRoom,
    /// True if all members are up, and the node has the writes that they have reported.
    pub has_all_writes: bool,
    /// `None` if the group runs in steps.
    pub place: Option<SpanPlace>,
}

/// [`SpanPlace`] → `Causality`: news of a group in this span.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum GroupChanged {
    /// The group has left.
    Left(SpanNumber),
    /// The group waits for another command, which may be waiting for the next span.
    Blocked(SpanNumber),
}

/// The view of a span that its groups share.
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

    /// True once the span's pushes have left.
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
