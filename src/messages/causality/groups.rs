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

/// Service → `Causality`: opens a group (a Redis transaction, script or command of several writes).
/// A group that wants to write atomically may have to wait until the next span (an atomic set of
/// writes) begins.
#[derive(Debug)]
pub struct OpenGroup {
    /// The group's causal dependencies, and whether the group writes and wants its writes to be
    /// atomic.
    pub request: GroupRequest,
    /// The expected size of the group's writes.
    pub size: SpanSize,
    /// Receives the opened group, or the reason for a refusal.
    pub reply: Reply<Result<OpenedGroup, ClientRefusal>>,
}

/// The reply to [`OpenGroup`].
#[derive(Debug)]
pub struct OpenedGroup {
    /// The fixed time at which all requests of the transaction or script evaluate expiry.
    pub pin: TimePin,
    /// The free space in this node's store.
    pub room: GroupRoom,
    /// True if all members are up, and this node has applied every write that the members have
    /// reported.
    pub has_all_writes: bool,
    /// The guard that keeps the transaction or script in its span (an atomic set of writes). `None`
    /// if the transaction's or script's writes are applied one by one instead.
    pub place: Option<SpanPlace>,
}

/// [`SpanPlace`] → `Causality`: a group (a Redis transaction or script) has left its span (an
/// atomic set of writes), or is blocked. Each variant holds the span's number.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum GroupChanged {
    /// The transaction or script has left the span.
    Left(SpanNumber),
    /// The transaction or script waits for another command, which may itself be waiting for the
    /// next span. To avoid a deadlock, the waiting commands are let into this span.
    Blocked(SpanNumber),
}

/// A handle to one span: a set of writes that is stored and applied atomically. All Redis
/// transactions and scripts that write in the span share the handle.
#[derive(Debug)]
pub struct SpanHandle {
    number: SpanNumber,
    /// The shard range whose keys the node can write in this span.
    pub range: ShardRange,
    /// Signals the end of the span. The semaphore has no permits, so tasks wait until the semaphore
    /// is closed.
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

    /// True if the span has been open for a long time because its transactions or scripts are slow.
    /// Time in which the process was paused does not count. See
    /// [`Spans::has_long_groups`](crate::core::redis::span::Spans::has_long_groups).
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

    /// Tells `Causality` that a transaction or script in this span is waiting for another command;
    /// see [`GroupChanged::Blocked`].
    pub fn report_blocked(&self) {
        self.actor.tell(GroupChanged::Blocked(self.number));
    }
}

/// A guard that keeps a Redis transaction or script in a span (an atomic set of writes). Dropping
/// the guard sends [`GroupChanged::Left`].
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
