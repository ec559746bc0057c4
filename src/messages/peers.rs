//! Messages to `Broadcaster` and to its `PeerLink` actors, one for each peer. `Broadcaster`
//! forwards most messages unchanged to the right `PeerLink`.

use std::collections::BTreeSet;
use std::convert::Infallible;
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

/// `Causality` → `Broadcaster` → `PeerLink`: sends one of this node's writes to the other nodes
/// that own the key.
#[derive(Debug, Clone)]
pub struct PushWrite {
    /// The write, with the timestamp of the previous write by the same writer.
    pub pushed: PushedWrite,
    /// The peers that get the write, chosen by the shard map in use when this node made the write.
    pub recipients: Arc<BTreeSet<Address>>,
    /// The compressed form of a large write, which all links share. `None` for a small write.
    pub compression: Option<SharedCompression>,
}

/// `Causality` → `Broadcaster` → `PeerLink`: sends the writes of a span, which all have the same
/// recipients. They travel in one message, so that a large span does not fill a mailbox.
#[derive(Debug, Clone)]
pub struct PushSpan(pub Arc<[PushWrite]>);

/// `Store` → `Broadcaster` → `PeerLink`: tells the other owners which evictable keys were read.
#[derive(Debug, Clone)]
pub struct ShareReads {
    /// The hashes of the keys.
    pub hashes: Arc<[u32]>,
    /// The other owners.
    pub recipients: Arc<BTreeSet<Address>>,
}

/// `Causality` → `Broadcaster` → `PeerLink`: a client waits for copies of a write. The links ask
/// their peers to acknowledge at once, and not only with the next heartbeat.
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

/// `Broadcaster` → `PeerLink`: sends a heartbeat. A link without a connection dials instead.
#[derive(Debug, Clone)]
pub struct HeartbeatTick {
    /// The state to announce.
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

/// Node → `Broadcaster` → `PeerLink`: another node has opened a connection and sent its hello.
#[derive(Debug)]
pub struct AcceptLink {
    /// The connection. Dropping it refuses the link.
    pub offered: OfferedLink,
}

/// Service → `Broadcaster` → `PeerLink`: a peer fetches a large write that its link has announced.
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

/// `PeerLink` → the Redis port of a node with a site: a link has a new connection, on which Redis
/// commands can be relayed. Both channels close when it ends.
#[derive(Debug)]
pub struct RelayOpened {
    /// The peer at the other end of the connection.
    pub peer: Address,
    /// The frames for the peer. The link takes them as fast as its socket does.
    pub outgoing: mpsc::Sender<RelayFrame>,
    /// The peer's frames. The receiver must empty the channel on the actors' thread, so that it
    /// holds only a few reads from the socket.
    pub incoming: mpsc::UnboundedReceiver<RelayFrame>,
}

/// Node → `Broadcaster` → every `PeerLink`: tells the peers that this node is shutting down, so
/// that they drop it from their views at once. The links make no new connections afterwards.
#[derive(Debug, Clone)]
pub struct SayGoodbye {
    /// Each link holds a clone until it has written its goodbye. The channel then closes.
    pub pending: mpsc::Sender<Infallible>,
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

/// `Broadcaster` → `PeerLink`: the peer's role has changed. A new link treats its peer as a guest
/// (a node that is not a member).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SetRole {
    /// The new role.
    pub role: LinkRole,
}

/// `PeerLink` → `Broadcaster`: the link to a guest (a node that is not a member) has no connection
/// and is not making one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LinkIdle {
    /// The guest's address.
    pub peer: Address,
}
