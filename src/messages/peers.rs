//! To `Broadcaster`, and from it on to its `PeerLink` children, which take the same messages.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;

use super::mailbox::Reply;
use crate::core::causality::buffer::PushedWrite;
use crate::core::id::Address;
use crate::core::id::writer::Generation;
use crate::core::wire::{PushResponse, RepairRequest, WriteBatch};

/// `Causality` → `Broadcaster` → the `PeerLink` of everybody who keeps a key of this node's group: a write was made here; push it.
#[derive(Debug, Clone)]
pub struct PushWrite {
    /// The write.
    pub pushed: PushedWrite,
    /// Who gets it, by the map under which it was made.
    pub recipients: Arc<BTreeSet<Address>>,
}

/// `Causality` → `Broadcaster` → every `PeerLink`: time for a heartbeat.
#[derive(Debug, Clone)]
pub struct SendHeartbeat {
    /// The bytes of a [`Heartbeat`](crate::core::wire::Heartbeat), the same for every peer.
    pub heartbeat: Bytes,
}

/// `Causality` → `Broadcaster` → one `PeerLink`: ask this peer for what is lacking here. Answered by
/// a `JoinEnded`, whatever happens.
#[derive(Debug, Clone)]
pub struct FetchRepair {
    /// Whom.
    pub peer: Address,
    /// What to ask.
    pub request: RepairRequest,
}

/// `View` → `Broadcaster` → `PeerLink`: a peer's heartbeat came in.
#[derive(Debug, Clone, Copy)]
pub struct HeartbeatReceived {
    /// Whose.
    pub from: Address,
    /// In which life.
    pub generation: Generation,
}

/// http → `Broadcaster` → `PeerLink`: a peer's batch came in.
#[derive(Debug)]
pub struct ReceiveBatch {
    /// It, checked to be of one stream.
    pub batch: WriteBatch,
    /// Gets the answer for the peer.
    pub reply: Reply<PushResponse>,
}

/// `View` → `Broadcaster`: who is to hear of this node. Sent once at the start and then only on a change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LinksChanged {
    /// Everybody, and whether they stand removed, and so get no writes; sorted by address.
    pub links: Vec<(Address, bool)>,
}

/// `Broadcaster` → `PeerLink`: whether the peer stands removed, and so gets no writes.
#[derive(Debug, Clone, Copy)]
pub struct SetRemoved {
    /// Whether it does.
    pub removed: bool,
}
