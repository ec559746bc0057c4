//! Messages to `Broadcaster` and to its `PeerLink` actors, one for each peer. `Broadcaster`
//! forwards most messages unchanged to the right `PeerLink`.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;

use super::mailbox::Reply;
use crate::core::causality::buffer::PushedWrite;
use crate::core::id::Address;
use crate::core::id::writer::Generation;
use crate::core::membership::liveness::{LinkStatus, LivenessReport};
use crate::core::wire::{ArrivingWrites, PushResponse, RepairRequest, WriteBatch};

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

/// `View` → `Broadcaster`: the report that the links send with their next heartbeats. `View` sends
/// it at startup and whenever it changes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AnnounceLiveness {
    /// This node's zone, and the members that it hears or considers down.
    pub report: Arc<LivenessReport>,
}

/// `View` → `Broadcaster`: dials a forgotten node once, in case it is running again. Does nothing
/// if the address has a link.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ProbePeer {
    /// The address to dial.
    pub peer: Address,
}

/// `PeerLink` → `View` and `Causality`: the link's state has changed, or its round trip has changed
/// noticeably. A node that is not a member has a link too, for as long as it stays connected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LinkChanged {
    /// The peer's address.
    pub peer: Address,
    /// The link's new status; `None` if the link has stopped.
    pub status: Option<LinkStatus>,
}

/// `PeerLink` → `View`: a peer's report on the other members has changed. A new connection delivers
/// the report again, after its first heartbeat.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LivenessReported {
    /// The peer that reports.
    pub peer: Address,
    /// The peer's report.
    pub report: Arc<LivenessReport>,
}

/// `PeerLink` → `Causality`: some of a peer's writes are delayed on the link, or no longer are.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PushesDelayed {
    /// The peer's address.
    pub peer: Address,
    /// The delayed writes; `None` once they have arrived or are lost.
    pub arriving: Option<ArrivingWrites>,
}

/// `Broadcaster` → `PeerLink`: records whether an operator has removed the peer. A removed peer
/// still gets heartbeats, but no writes are pushed to it or accepted from it.
#[derive(Debug, Clone, Copy)]
pub struct SetRemoved {
    /// True if the peer is removed.
    pub removed: bool,
}
