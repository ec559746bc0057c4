//! To and from `View`, the actor that owns the membership.

use std::sync::Arc;

use bytes::Bytes;

use super::mailbox::Reply;
use super::shown::SharedValue;
use crate::core::Millis;
use crate::core::id::Address;
use crate::core::membership::cluster::{ClusterState, NodeIdentity};
use crate::core::membership::view::MembershipSnapshot;
pub use crate::core::membership::view::{AddOutcome, MapChange, MapOutcome, RemoveOutcome};
use crate::core::sharding::map::{MapId, ShardMap};
use crate::core::sharding::routing::Topology;
use crate::core::wire::{Heartbeat, HeartbeatResponse};

/// http → `View`: the replicas believed up, this one included (unless removed), sorted numerically.
#[derive(Debug)]
pub struct ReadView {
    /// Gets the view.
    pub reply: Reply<Vec<Address>>,
}

/// http → `View`: take this replica into the view (contract §3, PUT).
#[derive(Debug)]
pub struct AddMember {
    /// Who.
    pub address: Address,
    /// What came of it.
    pub reply: Reply<AddOutcome>,
}

/// http → `View`: take this replica out of all views (contract §3, DELETE).
#[derive(Debug)]
pub struct RemoveMember {
    /// Who.
    pub address: Address,
    /// Whether nobody is to wait for it any longer either; it may then be down, or this very node.
    pub forget: bool,
    /// What came of it.
    pub reply: Reply<RemoveOutcome>,
}

/// transport → `View`: a SWIM datagram arrived.
#[derive(Debug)]
pub struct DatagramReceived {
    /// Its bytes, undecoded.
    pub bytes: Bytes,
}

/// http → `View`: a peer's heartbeat arrived.
#[derive(Debug)]
pub struct ReceiveHeartbeat {
    /// It.
    pub heartbeat: Heartbeat,
    /// Gets the answer for the peer.
    pub reply: Reply<HeartbeatResponse>,
}

/// `PeerLink` → `View`: a peer has answered a heartbeat by what it knows of the cluster, since that is not what this node knows.
#[derive(Debug)]
pub struct ClusterReported {
    /// Who.
    pub from: NodeIdentity,
    /// As it knows it.
    pub cluster: Arc<ClusterState>,
}

/// `Causality` → `View`: there are too many tombstones, which some member holds back; forget the one that has been down for
/// longest, if any is. Said once in a heartbeat, as long as it is so.
#[derive(Debug, Clone, Copy)]
pub struct ForgetLongestDown {
    /// For how long it has been so.
    pub over_limit_ms: Millis,
}

/// `Causality` → `View`: whether this replica has what there is to have. Sent on each change.
#[derive(Debug, Clone, Copy)]
pub struct BootstrapChanged {
    /// Whether it does.
    pub bootstrapped: bool,
}

/// `Causality` → `View`: all who are up have what is theirs by the pending map.
#[derive(Debug, Clone, Copy)]
pub struct MapReady {
    /// Which map.
    pub id: MapId,
}

/// node → `View`: say goodbye, so that peers drop this node from their views at once. Afterwards
/// datagrams are ignored and nothing more is sent.
#[derive(Debug)]
pub struct Leave {
    /// Answered when the goodbye was sent.
    pub reply: Reply<()>,
}

/// `View` → `Causality`: the membership has changed. Sent once at the start and then only on a change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ViewChanged {
    /// It.
    pub membership: MembershipSnapshot,
}

/// `PeerLink` → `View`: a peer has fallen silent, or answers again.
#[derive(Debug, Clone, Copy)]
pub struct ReachabilityChanged {
    /// Who.
    pub peer: Address,
    /// Whether it answers.
    pub reachable: bool,
}

/// http → `View`: a peer knows a map that holds before the one it was asked under.
#[derive(Debug)]
pub struct MapLearned {
    /// It.
    pub map: ShardMap,
}

/// http → `View`: make the next shard map (contract §4).
#[derive(Debug)]
pub struct ChangeMap {
    /// What is to be different.
    pub change: MapChange,
    /// What came of it, at once: other nodes hear of the new map later.
    pub reply: Reply<MapOutcome>,
}

/// What `View` shows to whoever routes requests, read without asking. Nobody else shows anything by it.
pub type SharedTopology = SharedValue<Topology>;
