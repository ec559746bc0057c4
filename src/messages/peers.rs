//! Messages to `Broadcaster` and to its `PeerLink` actors, one for each peer. `Broadcaster`
//! forwards most messages unchanged to the right `PeerLink`.

use std::collections::BTreeSet;
use std::sync::Arc;

use tokio::sync::mpsc;

use super::mailbox::Reply;
use crate::core::id::Address;
use crate::core::link::outbox::AnnouncedWrite;
pub use crate::core::link::role::LinkRole;
use crate::core::link::session::Announcement;
use crate::core::membership::liveness::{LinkStatus, LivenessReport};
use crate::core::wire::detached::SharedCompression;
use crate::core::wire::link::LinkRequest;
use crate::core::wire::relay::RelayFrame;
use crate::core::wire::{ArrivingWrites, ForwardResponse, Heartbeat, RepairRequest, WriteRequest};
use crate::core::write::PushedWrite;
use crate::transport::handshake::OfferedLink;

/// `Causality` → `Broadcaster` → `PeerLink`: sends this node's writes to the other nodes that own
/// their keys. A whole span (an atomic set of writes) travels in one message, so that it does not
/// fill a mailbox.
#[derive(Debug, Clone)]
pub struct PushWrites {
    /// The writes, in order.
    pub writes: Arc<[OutgoingWrite]>,
    /// The peers that get the writes, chosen by the shard map in use when this node made them.
    pub recipients: Arc<BTreeSet<Address>>,
}

/// One write of a [`PushWrites`].
#[derive(Debug, Clone)]
pub struct OutgoingWrite {
    /// The write, with the timestamp of the previous write by the same writer.
    pub pushed: PushedWrite,
    /// The compressed form of a large write, which all links share. `None` for a small write.
    pub compression: Option<SharedCompression>,
}

impl From<PushedWrite> for OutgoingWrite {
    fn from(pushed: PushedWrite) -> Self {
        Self {
            compression: SharedCompression::for_write(&pushed.write),
            pushed,
        }
    }
}

/// `Store` → `Broadcaster` → `PeerLink`: tells the other owners which evictable keys were read.
#[derive(Debug, Clone)]
pub struct ShareReads {
    /// The hashes of the keys.
    pub hashes: Arc<[u32]>,
    /// The other owners.
    pub recipients: Arc<BTreeSet<Address>>,
}

/// `Causality` → `Broadcaster` → `PeerLink`: a client is waiting for its write to reach other
/// replicas. The links ask their peers to acknowledge at once, and not only with the next
/// heartbeat.
#[derive(Debug, Clone)]
pub struct ExpeditePushes {
    /// The peers to which this node pushes its writes.
    pub recipients: Arc<BTreeSet<Address>>,
}

/// `Causality` → `Broadcaster`: sends a heartbeat to the peers.
#[derive(Debug, Clone)]
pub struct SendHeartbeat {
    /// The heartbeat, which is the same for every peer.
    pub heartbeat: Heartbeat,
}

/// `Broadcaster` → `PeerLink`: sends a heartbeat. If the link has no connection, it dials the peer
/// instead.
#[derive(Debug, Clone)]
pub struct HeartbeatTick {
    /// The heartbeat and the liveness report to send.
    pub announcement: Announcement,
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

/// Node → `Broadcaster` → `PeerLink`: another node has opened a connection and sent its hello, the
/// first message of the handshake.
#[derive(Debug)]
pub struct AcceptLink {
    /// The connection. Dropping it refuses the link.
    pub offered: OfferedLink,
}

/// Service → `Broadcaster` → `PeerLink`: looks up a large write for a peer. The link only announces
/// such a write, and the peer then fetches it over HTTP.
#[derive(Debug)]
pub struct ReadLargeWrite {
    /// The peer's request.
    pub request: WriteRequest,
    /// Receives the write; `None` if the connection that announced it has ended.
    pub reply: Reply<Option<AnnouncedWrite>>,
}

/// Service → `Broadcaster` → one `PeerLink`: sends a client's request to an owner of its key.
#[derive(Debug)]
pub struct ForwardOnLink {
    /// The owner.
    pub peer: Address,
    /// The request.
    pub request: Box<LinkRequest>,
    /// Receives the owner's response, or `None` if the request has had no effect and must be sent
    /// as an HTTP call instead. The channel is dropped if the connection ends first; a write's
    /// outcome is then unknown.
    pub reply: Reply<Option<ForwardResponse>>,
}

/// `PeerLink` → the Redis port, if the node has one: a link has a new connection, on
/// which Redis commands can be relayed. Both channels close when the connection ends.
#[derive(Debug)]
pub struct RelayOpened {
    /// The peer at the other end of the connection.
    pub peer: Address,
    /// The frames to send to the peer. The link drains the channel only as fast as its socket
    /// accepts data.
    pub outgoing: mpsc::Sender<RelayFrame>,
    /// The small frames of elections and confirmations, which pass those in `outgoing`. The link
    /// always drains this channel. `None` for a detour, which carries no such frames.
    pub urgent: Option<mpsc::UnboundedSender<RelayFrame>>,
    /// The frames from the peer. The channel is unbounded, so the receiver must drain it on the
    /// actors' thread. The channel then holds only the frames of a few socket reads.
    pub incoming: mpsc::UnboundedReceiver<RelayFrame>,
}

/// Node → `Broadcaster` → every `PeerLink`: tells the peers that this node is shutting down, so
/// that the peers drop this node from their views at once. The links make no new connections
/// afterwards.
#[derive(Debug, Clone)]
pub struct SayGoodbye {
    /// Signals completion by closing. Each link holds a clone of this sender until it has written
    /// its goodbye, so the channel closes once all links have done so.
    pub pending: mpsc::Sender<!>,
}

/// `View` → `Broadcaster`: lists the peers that need a `PeerLink` actor. `View` sends it at startup
/// and whenever the list changes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LinksChanged {
    /// One pair for each peer, sorted by address. The flag is true if an operator removed the peer.
    pub links: Vec<(Address, bool)>,
}

/// `View` → `Broadcaster`: sets the liveness report that the links send with their next heartbeats.
/// `View` sends it at startup and whenever the report changes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AnnounceLiveness {
    /// This node's zone, the members to which this node has a working link, and the members that
    /// this node considers down.
    pub report: Arc<LivenessReport>,
}

/// `View` → `Broadcaster`: dials a node that the cluster has stopped waiting for, in case that node
/// is running again. The node is dialled once, and only if its address has no link.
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

/// `PeerLink` → `View`: a peer's report on which members are up or down has changed. The report is
/// delivered again after the first heartbeat on each new connection.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LivenessReported {
    /// The peer that reports.
    pub peer: Address,
    /// The peer's report.
    pub report: Arc<LivenessReport>,
}

/// `PeerLink` → `Causality`: some of a peer's writes are delayed on the link, or the delay has
/// ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PushesDelayed {
    /// The peer's address.
    pub peer: Address,
    /// The delayed writes; `None` once they have arrived or are lost.
    pub arriving: Option<ArrivingWrites>,
}

/// `Broadcaster` → `PeerLink`: the peer's role has changed. A new link treats its peer as a guest
/// (a node that is not a member).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SetRole {
    /// The new role.
    pub role: LinkRole,
}

/// `PeerLink` → `Broadcaster`: the link to a guest (a node that is not a member) has no connection
/// and is not opening one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LinkIdle {
    /// The guest's address.
    pub peer: Address,
}
