//! Messages to and from `View`, the actor that owns the membership and the shard map.

use super::mailbox::Reply;
use super::shared_value::SharedValue;
use crate::core::Millis;
use crate::core::id::Address;
use crate::core::membership::view::MembershipSnapshot;
pub use crate::core::membership::view::{AddOutcome, MapChange, MapOutcome, RemoveOutcome};
use crate::core::sharding::map::{MapId, ShardMap};
use crate::core::sharding::routing::Topology;
use crate::core::wire::Heartbeat;

/// Service → `View`: returns the view, which is the sorted addresses of the members believed to be
/// up. The view includes this node unless an operator has removed this node.
#[derive(Debug)]
pub struct ReadView {
    /// Receives the view.
    pub reply: Reply<Vec<Address>>,
}

/// Service → `View`: adds a node to the list of live nodes, even if an operator had removed it
/// (`PUT /view`, contract §3).
#[derive(Debug)]
pub struct AddMember {
    /// The address of the node to add.
    pub address: Address,
    /// Receives the outcome.
    pub reply: Reply<AddOutcome>,
}

/// Service → `View`: removes a node from every member's list of live nodes (`DELETE /view`,
/// contract §3).
#[derive(Debug)]
pub struct RemoveMember {
    /// The address of the node to remove.
    pub address: Address,
    /// True to also forget the node: the members then stop waiting for that node to receive or send
    /// writes. This works even for a node that is down and therefore not in the view.
    pub forget: bool,
    /// Receives the outcome.
    pub reply: Reply<RemoveOutcome>,
}

/// `PeerLink` → `View`: delivers a heartbeat. `View` merges the heartbeat's cluster state into its
/// own. If the heartbeat comes from the current run of a member, `View` then forwards the heartbeat
/// to `Causality`.
#[derive(Debug)]
pub struct ReceiveHeartbeat {
    /// The peer's heartbeat.
    pub heartbeat: Heartbeat,
}

/// `Causality` → `View`: asks `View` to stop waiting for the members that are down.
/// `Causality` sends this once per heartbeat interval while the store is at its tombstone limit and
/// a member blocks garbage collection. `View` decides whether and when to act.
#[derive(Debug, Clone, Copy)]
pub struct ForgetDownMembers {
    /// How long the tombstones have been over their budget, in milliseconds.
    pub over_limit_ms: Millis,
}

/// `Causality` → `View`: this replica has finished its initial copy of the data, or has to make
/// that copy again. `View` needs to know, because a node without the data must not decide by itself
/// to forget a member that is down.
#[derive(Debug, Clone, Copy)]
pub struct BootstrapChanged {
    /// True if the replica has completed its initial copy of the data.
    pub bootstrapped: bool,
}

/// `Causality` → `View`: the pending shard map can become active. Every member that is up has
/// copied its share of the data under this map.
#[derive(Debug, Clone, Copy)]
pub struct MapReady {
    /// The ID of the shard map that can become active. The message is ignored if a newer map is
    /// pending by now.
    pub id: MapId,
}

/// Node → `View`: this node is shutting down. Afterwards `View` ignores its peers, never decides by
/// itself to stop waiting for a member, and refuses to change the shard map.
#[derive(Debug)]
pub struct Leave {
    /// Receives a reply once `View` has recorded the shutdown.
    pub reply: Reply<()>,
}

/// `View` → `Causality`: the membership has changed. Sent once at startup and then on each change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ViewChanged {
    /// The new membership.
    pub membership: MembershipSnapshot,
}

/// Service → `View`: this node has learned of a newer shard map. A peer returned the map in
/// response to a request that this node had forwarded.
#[derive(Debug)]
pub struct MapLearned {
    /// The peer's shard map. This node prepares to switch to that map, unless this node knows a
    /// newer map.
    pub map: ShardMap,
}

/// Service → `View`: creates the next shard map (contract §4).
#[derive(Debug)]
pub struct ChangeMap {
    /// The change to apply to the newest shard map that this node knows.
    pub change: MapChange,
    /// Receives the outcome immediately, before other nodes have learned of the new map.
    pub reply: Reply<MapOutcome>,
}

/// The routing information that `View` publishes. Any thread can read it without sending a message;
/// only `View` updates it.
pub type SharedTopology = SharedValue<Topology>;
