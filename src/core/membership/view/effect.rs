//! The outputs of the membership state machine: effects, log events and snapshots.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::core::id::writer::{Generation, Member};
use crate::core::id::{Address, ShardId};
use crate::core::membership::cluster::ClusterState;
use crate::core::membership::liveness::LivenessReport;
use crate::core::membership::regions::PortRegion;
use crate::core::sharding::map::MapId;

/// A membership change for the log. Each change produces one event, even if several peers report
/// it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MembershipEvent {
    /// The peer is up for the first time.
    Joined(Address),
    /// The peer is up again after it was down.
    Returned(Address),
    /// The peer has restarted (it has a new generation) without being detected as down.
    Restarted(Address),
    /// The peer is no longer up.
    Lost(Address),
    /// The peer has left the view without responding. The peer's time to respond ran out, or
    /// another peer reported it down.
    GraceEnded(Address),
    /// An operator has added the peer. The peer now has a grace period in which to respond.
    Added(Address),
    /// An operator has removed the node from the view.
    Removed(Address),
    /// A removed node is allowed in the view again, because an operator added it or it restarted.
    Readmitted(Address),
    /// This node has decided to forget the member, that is, to stop waiting for the member's
    /// writes.
    ForgottenLocally(Address, ForgetReason),
    /// Another node has decided to forget a member, that is, to stop waiting for that member's
    /// writes.
    ForgottenByPeer {
        /// The forgotten member.
        address: Address,
        /// The node that decided.
        decided_by: Member,
    },
    /// This node has taken a later generation (run ID) without restarting. The cluster had stopped
    /// waiting for this node's previous generation, or knew of a later one at this address.
    GenerationRenewed,
    /// This node holds too many tombstones. Forgetting a member that is down would let this node
    /// collect the tombstones, but this node cannot forget any member. Unlike the other events,
    /// this one repeats with every attempt.
    ForgetBlocked(ForgetBlocker),
    /// A new shard map has become active.
    MapActivated {
        /// The ID of the new map.
        id: MapId,
        /// The number of shards in the new map.
        shards: u32,
        /// The shard that this node owns in the new map, if any.
        own_shard: Option<ShardId>,
        /// True if nodes were started with different shard settings. This is the case when both the
        /// old and the new map come from start-up settings.
        settings_conflict: bool,
    },
}

/// The reason why this node cannot forget (stop waiting for) a member in order to collect the
/// excess tombstones in this node's store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ForgetBlocker {
    /// No member is down, so there is none to forget. Tombstone collection is waiting for a member
    /// that is up.
    NoMemberDown,
    /// This node may not forget members automatically. Either fewer than half of the members are
    /// up, or this node is removed, forgotten, leaving, still copying its initial data, or has a
    /// hung disk.
    Minority,
}

/// The reason why this node forgets a member (stops waiting for the member's writes).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ForgetReason {
    /// An operator has asked to forget the member.
    Operator,
    /// The member has been down for `forget_after_ms`.
    Age,
    /// There are too many tombstones, and their collection is waiting for a member that is down.
    TombstoneLimit,
}

impl ForgetReason {
    /// Returns the reason's metric label.
    pub fn label(self) -> &'static str {
        match self {
            Self::Operator => "operator",
            Self::Age => "age",
            Self::TombstoneLimit => "room",
        }
    }
}

/// The membership state that is published to the other actors.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MembershipSnapshot {
    /// This node's generation (the ID of its run). The generation can increase without a restart or
    /// data loss.
    pub generation: Generation,
    /// The members and shard maps.
    pub cluster: Arc<ClusterState>,
    /// The nodes in the view, sorted. Includes this node unless it is removed.
    pub view: Vec<Address>,
    /// The configured nodes to which a connection attempt has failed. They are in the view only
    /// because the grace period after start-up has not ended.
    pub unreached: Vec<Address>,
    /// True if an operator has removed this node, which then serves no clients.
    pub removed: bool,
    /// The peers to send heartbeats to, sorted by address. The `bool` is true if an operator has
    /// removed the peer from the view.
    pub links: Vec<(Address, bool)>,
    /// The peers to which this node pushes its writes.
    pub shard_peers: BTreeSet<Address>,
    /// True once the upgrade check has passed.
    pub is_upgraded: bool,
}

/// The regions and releases of the other nodes. The order of the fields is part of the stored
/// format.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct MemberNotes {
    /// The run of this node that made the notes. Release 0.7.0 makes none, so a checkpoint of a
    /// later run shows that 0.7.0 has used the directory since.
    pub generation: Generation,
    /// The reported regions.
    pub regions: BTreeMap<Address, PortRegion>,
    /// The nodes that are known to run 0.7.0.
    pub old: BTreeSet<Address>,
    /// True once the upgrade check has passed. A directory stores this as its format number.
    #[serde(skip)]
    pub is_upgraded: bool,
}

/// An action for the caller of the membership state machine. Effects must be performed in order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MembershipEffect {
    /// Send this node's changed liveness report to its peers.
    Announce(Arc<LivenessReport>),
    /// Dial a forgotten node once, in case it is running again.
    Probe(Address),
    /// Log an event.
    Log(MembershipEvent),
    /// Store the changed notes on the members, with the result of the upgrade check.
    StoreNotes(MemberNotes),
    /// Publish a changed snapshot to the other actors.
    Changed(MembershipSnapshot),
}
