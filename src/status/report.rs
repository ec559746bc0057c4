//! The data that a member reports about itself.
//!
//! The types have the JSON form of the public routes that also return them. Nodes exchange them
//! as JSON too, so a release can add a field without a new peer protocol.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::digest::Digest;
use super::metrics::Metrics;
use crate::core::id::Address;
use crate::prose::and_list;

/// One member's description of itself.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct NodeReport {
    pub(crate) status: ClusterStatus,
    pub(crate) readiness: Readiness,
    /// `None` if the member sent no readable digest.
    pub(crate) digest: Option<Digest>,
    pub(crate) metrics: Metrics,
}

impl NodeReport {
    pub(crate) fn to_json(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("a report has only string keys")
    }

    /// True if the member serves clients, but its data cannot be compared with that of its peers.
    pub(super) fn lacks_digest(&self) -> bool {
        self.is_serving() && self.digest.is_none()
    }

    /// True if the member serves clients.
    pub(super) fn is_serving(&self) -> bool {
        self.readiness == Readiness::Ready
    }
}

/// The reason why a command's credentials fail at a member.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct CredentialFailure {
    /// The cause and the remedy.
    pub(crate) text: String,
    /// True if the member's certificate is trusted, but does not list the member's address.
    pub(crate) is_wrong_name: bool,
}

/// The response to `GET /shard/status`: the members of the cluster, as one node knows them.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct ClusterStatus {
    /// True if all members that are up use the newest shard map, so no reshard is in progress.
    pub(crate) settled: bool,
    pub(crate) shard_count: u32,
    /// An opaque identifier of the shard map that the node uses.
    #[serde(default)]
    pub(crate) map: String,
    /// All members, up or down, sorted by address. Nodes that the cluster has forgotten (stopped
    /// waiting for) are not listed.
    #[serde(rename = "nodes")]
    pub(crate) members: Vec<MemberStatus>,
    pub(crate) this_node: RespondingNode,
}

impl ClusterStatus {
    /// Returns the address of the responding node, as its peers know it.
    pub(crate) fn own_address(&self) -> Address {
        self.this_node.socket_address
    }

    /// Returns the entry of the member at `address`.
    pub(crate) fn member(&self, address: Address) -> Option<&MemberStatus> {
        self.members.iter().find(|member| member.address == address)
    }
}

/// One member, as the responding node knows it.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct MemberStatus {
    #[serde(rename = "socket-address")]
    pub(crate) address: Address,
    /// True if the responding node considers the member up.
    pub(crate) up: bool,
    /// The shard that the member owns, or `None` if it owns none.
    pub(crate) shard_id: Option<String>,
    /// True once the member has copied all keys that the newest shard map assigns to it.
    pub(crate) ready: bool,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct RespondingNode {
    pub(crate) socket_address: Address,
}

/// The response to `GET /ready`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Readiness {
    /// The node serves clients.
    Ready,
    /// The node refuses clients. The string holds the HTTP status and the node's reason.
    NotReady(String),
}

/// The progress of a reshard.
#[derive(Debug, Clone)]
pub(crate) struct CopyProgress {
    /// The number of members that are up.
    pub(super) nodes: usize,
    /// Those of them that are still copying their new keys.
    pub(super) copying: Vec<Address>,
}

impl CopyProgress {
    pub(crate) fn of(status: &ClusterStatus) -> Self {
        let up = || status.members.iter().filter(|member| member.up);
        Self {
            nodes: up().count(),
            copying: up().filter(|it| !it.ready).map(|it| it.address).collect(),
        }
    }

    /// Returns the number of members that have their keys.
    pub(super) fn ready(&self) -> usize {
        self.nodes - self.copying.len()
    }
}

impl fmt::Display for CopyProgress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (all, ready) = (self.nodes, self.ready());
        if self.copying.is_empty() {
            return write!(
                f,
                "all {all} replicas have their keys, and are switching to the new shards"
            );
        }
        let copying = and_list(&self.copying);
        write!(
            f,
            "{ready} of {all} replicas have their keys; still copying: {copying}"
        )
    }
}
