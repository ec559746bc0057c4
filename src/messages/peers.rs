//! Messages to `Broadcaster` and its `PeerLink` children. `Broadcaster` forwards most of them
//! unchanged to the link of the peer that they concern.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;

use super::mailbox::Reply;
use crate::core::causality::buffer::PushedWrite;
use crate::core::id::Address;
use crate::core::id::writer::Generation;
use crate::core::wire::{PushResponse, RepairRequest, WriteBatch};

/// `Causality` → `Broadcaster` → `PeerLink`: pushes a write made at this node to the other owners
/// of its shard range.
#[derive(Debug, Clone)]
pub struct PushWrite {
    /// The write, with the timestamp of the previous write by the same writer.
    pub pushed: PushedWrite,
    /// The peers to push to, according to the shard map under which the write was made.
    pub recipients: Arc<BTreeSet<Address>>,
}

/// `Causality` → `Broadcaster` → every `PeerLink`: sends a heartbeat to the peer.
#[derive(Debug, Clone)]
pub struct SendHeartbeat {
    /// An encoded [`Heartbeat`](crate::core::wire::Heartbeat), the same for every peer.
    pub heartbeat: Bytes,
}

/// `Causality` → `Broadcaster` → one `PeerLink`: sends a repair request to a peer. `Causality`
/// always gets a [`RepairFetched`](super::causality::RepairFetched) in return, even on failure.
#[derive(Debug, Clone)]
pub struct FetchRepair {
    /// The peer to ask.
    pub peer: Address,
    /// The request to send.
    pub request: RepairRequest,
}

/// `View` → `Broadcaster` → `PeerLink`: a heartbeat has arrived from a peer. If it is the first
/// from this run (generation) of the peer, the link sends a heartbeat back at once.
#[derive(Debug, Clone, Copy)]
pub struct HeartbeatReceived {
    /// The sender's address.
    pub from: Address,
    /// The sender's generation, which identifies its current run.
    pub generation: Generation,
}

/// Service → `Broadcaster` → `PeerLink`: hands over a batch of writes that a peer has pushed. The
/// link passes it to `Causality`. It refuses the batch instead if the peer is removed, or if the
/// link is not steady (has not worked for long enough to carry writes).
#[derive(Debug)]
pub struct ReceiveBatch {
    /// The batch, already validated: its writes have one writer and ascending timestamps.
    pub batch: WriteBatch,
    /// Receives the response for the peer.
    pub reply: Reply<PushResponse>,
}

/// `View` → `Broadcaster`: the set of peers that need a link has changed. Sent once at startup and
/// then on each change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LinksChanged {
    /// Each peer's address, and true if an operator has removed it; sorted by address.
    pub links: Vec<(Address, bool)>,
}

/// `Broadcaster` → `PeerLink`: records whether an operator has removed the peer. A removed peer
/// still gets heartbeats, but no writes are pushed to it or accepted from it.
#[derive(Debug, Clone, Copy)]
pub struct SetRemoved {
    /// True if the peer is removed.
    pub removed: bool,
}
