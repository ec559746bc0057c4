//! Messages to `Broadcaster` and to its `PeerLink` actors, one for each peer. `Broadcaster`
//! forwards most messages unchanged to the right `PeerLink`.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;

use super::mailbox::Reply;
use crate::core::causality::buffer::PushedWrite;
use crate::core::id::Address;
use crate::core::id::writer::Generation;
use crate::core::wire::{PushResponse, RepairRequest, WriteBatch};

/// `Causality` → `Broadcaster` → `PeerLink`: sends one of this node's writes to the other nodes
/// that own the key.
#[derive(Debug, Clone)]
pub struct PushWrite {
    /// The write, with the timestamp of the previous write by the same writer.
    pub pushed: PushedWrite,
    /// The peers that get the write, chosen by the shard map in use when this node made the write.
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
/// heartbeat from the peer's current run, `PeerLink` sends one back at once.
#[derive(Debug, Clone, Copy)]
pub struct HeartbeatReceived {
    /// The sender's address.
    pub from: Address,
    /// The sender's generation, which identifies its current run.
    pub generation: Generation,
}

/// Service → `Broadcaster` → `PeerLink`: delivers a batch of writes from a peer. `PeerLink`
/// normally passes the batch to `Causality`. It refuses the batch if an operator has removed the
/// peer, or if the peer has not been reachable for long enough.
#[derive(Debug)]
pub struct ReceiveBatch {
    /// The batch, already validated: its writes have one writer and ascending timestamps.
    pub batch: WriteBatch,
    /// Receives the response for the peer.
    pub reply: Reply<PushResponse>,
}

/// `View` → `Broadcaster`: lists the peers that need a `PeerLink` actor. `View` sends it at startup
/// and whenever the list changes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LinksChanged {
    /// One pair for each peer, sorted by address. The flag is true if an operator removed the peer.
    pub links: Vec<(Address, bool)>,
}

/// `Broadcaster` → `PeerLink`: records whether an operator has removed the peer. A removed peer
/// still gets heartbeats, but no writes are pushed to it or accepted from it.
#[derive(Debug, Clone, Copy)]
pub struct SetRemoved {
    /// True if the peer is removed.
    pub removed: bool,
}
