//! The outputs of the membership state machine: effects, log events and snapshots.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;

use crate::core::id::writer::{Generation, Member};
use crate::core::id::{Address, ShardId};
use crate::core::membership::cluster::ClusterState;
use crate::core::sharding::map::MapId;

/// A membership change for the log. Each change produces one event, even if several peers report
/// it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MembershipEvent {
    /// The peer is up for the first time.
    Joined(Address),
    /// The peer is up again after it was lost.
    Returned(Address),
    /// The peer has restarted (it has a new generation) without being detected as down.
    Restarted(Address),
    /// The peer is no longer up.
    Lost(Address),
    /// The time allowed for the peer to appear has run out, or another peer has reported it down.
    GraceEnded(Address),
    /// An operator has added the peer. It now has a grace period in which to respond.
    Added(Address),
    /// An operator has removed the node from the view.
    Removed(Address),
    /// The node's removal was lifted, by an operator or by a restart of that node.
    Readmitted(Address),
    /// This node has decided to forget the member, that is, to stop waiting for its writes.
    ForgottenLocally(Address, ForgetReason),
    /// Another node has decided to forget a member, that is, to stop waiting for its writes.
    ForgottenByPeer {
        /// The forgotten member.
        address: Address,
        /// The node that decided.
        decided_by: Member,
    },
    /// This node has taken a later generation without restarting, because the cluster had forgotten
    /// its previous generation or knew of a later one.
    GenerationRenewed,
    /// The node holds too many tombstones, but cannot forget any member to get them collected.
    /// Unlike the other events, this one repeats with every attempt.
    ForgetBlocked(ForgetBlocker),
    /// A new shard map has become active.
    MapActivated {
        /// The ID of the new map.
        id: MapId,
        /// The number of shards in the new map.
        shards: u32,
        /// The shard that this node owns in the new map, if any.
        own_shard: Option<ShardId>,
        /// True if the old and the new map are both initial maps, which means that nodes were
        /// started with different shard settings.
        settings_conflict: bool,
    },
}

/// The reason why this node forgets no member, although it holds more tombstones than its limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ForgetBlocker {
    /// No member is down, so a member that is up holds back tombstone collection.
    NoMemberDown,
    /// The member at this address was never seen. Only an operator can know whether it will start.
    NeverSeen(Address),
    /// This node is not on the larger side of a partition, or is itself removed, forgotten, leaving
    /// or still bootstrapping.
    Minority,
}

/// The reason why this node forgets a member (stops waiting for its writes).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ForgetReason {
    /// An operator requested it.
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
    /// This node's generation (the ID of its run). It can increase without a restart or data loss.
    pub generation: Generation,
    /// The members and shard maps.
    pub cluster: Arc<ClusterState>,
    /// The nodes in the view, sorted. Includes this node unless it is removed.
    pub view: Vec<Address>,
    /// True if an operator has removed this node, which then serves no clients.
    pub removed: bool,
    /// The peers to send heartbeats to, sorted by address. The flag is true for a removed peer.
    pub links: Vec<(Address, bool)>,
    /// The peers to which this node pushes its writes.
    pub shard_peers: BTreeSet<Address>,
}

/// An action for the caller of the membership state machine. Effects must be performed in order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MembershipEffect {
    /// Send a SWIM datagram. The protocol tolerates its loss.
    Send {
        /// The receiver.
        to: Address,
        /// The encoded datagram.
        bytes: Bytes,
    },
    /// Log an event.
    Log(MembershipEvent),
    /// Publish a changed snapshot to the other actors.
    Changed(MembershipSnapshot),
}
