//! What comes of the membership: things to do, things to log.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;

use crate::core::id::writer::{Generation, Member};
use crate::core::id::{Address, ShardId};
use crate::core::membership::cluster::ClusterState;
use crate::core::sharding::map::MapId;

/// What an operator wants to read in the log. One for each change, however many reports of it arrive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MembershipEvent {
    /// Up for the first time.
    Joined(Address),
    /// Up again after it was lost.
    Returned(Address),
    /// In a new life, before the old one was missed.
    Restarted(Address),
    /// No longer up.
    Lost(Address),
    /// Not seen up within its grace, or reported down by a peer.
    GraceEnded(Address),
    /// Named by an operator and now awaited.
    Added(Address),
    /// Removed by an operator.
    Removed(Address),
    /// Taken back by an operator, or free of its mark by a new life.
    Readmitted(Address),
    /// Forgotten by this very node.
    ForgottenLocally(Address, ForgetReason),
    /// Forgotten by another node.
    ForgottenByPeer {
        /// Who.
        address: Address,
        /// By whom.
        decided_by: Member,
    },
    /// This node's generation was forgotten or superseded, so it has taken a later one.
    GenerationRenewed,
    /// There are too many tombstones, and nobody may be forgotten for them. Derived anew whenever room is asked for.
    ForgetBlocked(ForgetBlocker),
    /// Another shard map holds from now on.
    MapActivated {
        /// Its name.
        id: MapId,
        /// How many shards it has.
        shards: u32,
        /// Which of them this node keeps.
        own_shard: Option<ShardId>,
        /// Both were derived from settings, so these differ between nodes.
        settings_conflict: bool,
    },
}

/// Why nobody is forgotten though too many deletes wait.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ForgetBlocker {
    /// No member is down; one that is up holds them back.
    NoMemberDown,
    /// Nobody was ever met at this member's address, so only an operator can tell whether anybody will come.
    NeverSeen(Address),
    /// Of the members not more than half are up, nor half with the smallest address; or this node is itself out.
    Minority,
}

/// Why this node forgets a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ForgetReason {
    /// An operator said so.
    Operator,
    /// It has been down for as long as the settings say.
    Age,
    /// Too many deletes wait for it.
    TombstoneLimit,
}

impl ForgetReason {
    /// Its name in the metrics.
    pub fn label(self) -> &'static str {
        match self {
            Self::Operator => "operator",
            Self::Age => "age",
            Self::TombstoneLimit => "room",
        }
    }
}

/// The membership as the other actors need to know it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MembershipSnapshot {
    /// This node's generation. The node keeps its data when it takes a later one.
    pub generation: Generation,
    /// Who belongs, and who keeps what.
    pub cluster: Arc<ClusterState>,
    /// Those believed up, this node included unless removed, sorted by address.
    pub view: Vec<Address>,
    /// This node stands removed, and answers no client.
    pub removed: bool,
    /// All others that are to hear of this node, and whether they stand removed, sorted by address.
    pub links: Vec<(Address, bool)>,
    /// Those of them that get its writes.
    pub shard_peers: BTreeSet<Address>,
}

/// What the owner has to do, in this order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MembershipEffect {
    /// Send this datagram; its loss is no error.
    Send {
        /// To whom.
        to: Address,
        /// Its bytes.
        bytes: Bytes,
    },
    /// Log this.
    Log(MembershipEvent),
    /// The membership has changed.
    Changed(MembershipSnapshot),
}
