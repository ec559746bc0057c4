//! Messages to and from `View`, the actor that owns the membership and the shard map.

use std::sync::Arc;

use bytes::Bytes;

use super::mailbox::Reply;
use super::shared_value::SharedValue;
use crate::core::Millis;
use crate::core::id::Address;
use crate::core::membership::cluster::{ClusterState, NodeIdentity};
use crate::core::membership::view::MembershipSnapshot;
pub use crate::core::membership::view::{AddOutcome, MapChange, MapOutcome, RemoveOutcome};
use crate::core::sharding::map::{MapId, ShardMap};
use crate::core::sharding::routing::Topology;
use crate::core::wire::{Heartbeat, HeartbeatResponse};

/// Service → `View`: returns the view, which is the sorted addresses of the members believed to be
/// up. It includes this node unless an operator has removed it.
#[derive(Debug)]
pub struct ReadView {
    /// Receives the view.
    pub reply: Reply<Vec<Address>>,
}

/// Service → `View`: adds a node to the view, or readmits a removed one (contract §3, PUT).
#[derive(Debug)]
pub struct AddMember {
    /// The address of the node to add.
    pub address: Address,
    /// Receives the outcome.
    pub reply: Reply<AddOutcome>,
}

/// Service → `View`: removes a node from the views of all members (contract §3, DELETE).
#[derive(Debug)]
pub struct RemoveMember {
    /// The address of the node to remove.
    pub address: Address,
    /// True to also forget the node, so that no member waits for it any more. A node that is down
    /// can be forgotten, although it is not in the view.
    pub forget: bool,
    /// Receives the outcome.
    pub reply: Reply<RemoveOutcome>,
}

/// Transport → `View`: a SWIM datagram has arrived.
#[derive(Debug)]
pub struct DatagramReceived {
    /// The datagram, not yet decoded or validated.
    pub bytes: Bytes,
}

/// Service → `View`: merges the cluster state from a peer's heartbeat into this node's. `View` then
/// forwards the heartbeat to `Causality`, if it comes from the current run (generation) of a
/// member.
#[derive(Debug)]
pub struct ReceiveHeartbeat {
    /// The peer's heartbeat.
    pub heartbeat: Heartbeat,
    /// Receives the response for the peer.
    pub reply: Reply<HeartbeatResponse>,
}

/// `PeerLink` → `View`: a peer's response to a heartbeat included its cluster state, because that
/// state differs from this node's. `View` merges it.
#[derive(Debug)]
pub struct ClusterReported {
    /// The peer that responded.
    pub from: NodeIdentity,
    /// The peer's cluster state.
    pub cluster: Arc<ClusterState>,
}

/// `Causality` → `View`: asks to forget (stop waiting for) the member that has been down longest,
/// because the tombstone limit is reached and a member blocks garbage collection. It is sent once
/// per heartbeat interval while that lasts; `View` decides whether and when to act.
#[derive(Debug, Clone, Copy)]
pub struct ForgetLongestDown {
    /// How long the tombstone count has been at or above its limit, in milliseconds.
    pub over_limit_ms: Millis,
}

/// `Causality` → `View`: this replica has finished its bootstrap (its initial copy of the data), or
/// has to bootstrap again. Only a bootstrapped node may stop waiting for a down member without an
/// operator's request.
#[derive(Debug, Clone, Copy)]
pub struct BootstrapChanged {
    /// True if the replica has completed its initial copy of the data.
    pub bootstrapped: bool,
}

/// `Causality` → `View`: every member that is up has copied the slots that the pending shard map
/// assigns to it, so the map can become active.
#[derive(Debug, Clone, Copy)]
pub struct MapReady {
    /// The ID of the shard map that can become active. The message is ignored if a newer map is
    /// pending by now.
    pub id: MapId,
}

/// Node → `View`: announces that this node is leaving, so that peers drop it from their views at
/// once. Afterwards `View` ignores datagrams and sends none.
#[derive(Debug)]
pub struct Leave {
    /// Notified when the announcements have been sent.
    pub reply: Reply<()>,
}

/// `View` → `Causality`: the membership has changed. Sent once at startup and then on each change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ViewChanged {
    /// The new membership.
    pub membership: MembershipSnapshot,
}

/// `PeerLink` → `View`: a peer has stopped responding, or responds again.
#[derive(Debug, Clone, Copy)]
pub struct ReachabilityChanged {
    /// The peer's address.
    pub peer: Address,
    /// True if the peer responds. Routing avoids peers that do not.
    pub reachable: bool,
}

/// Service → `View`: a peer responded to a forwarded request with a newer shard map than the one by
/// which the request was routed.
#[derive(Debug)]
pub struct MapLearned {
    /// The peer's map. It becomes the pending map, unless this node knows a newer one.
    pub map: ShardMap,
}

/// Service → `View`: creates the next shard map (contract §4).
#[derive(Debug)]
pub struct ChangeMap {
    /// How the new map differs from the newest known one.
    pub change: MapChange,
    /// Receives the outcome immediately, before other nodes have learned of the new map.
    pub reply: Reply<MapOutcome>,
}

/// The routing information that `View` publishes. Any thread can read it without sending a message;
/// only `View` updates it.
pub type SharedTopology = SharedValue<Topology>;
