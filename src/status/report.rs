//! The data that a member reports about itself.
//!
//! These types serialize to the same JSON as the responses of the public routes, such as
//! `GET /shard/status`. Nodes also send each other this JSON, so a release can add a field without
//! a new version of the peer protocol.

use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};

use super::digest::Digest;
use super::gauges::{self, Gauges};
use crate::core::id::Address;
use crate::prose::and_list;

/// One member's description of itself.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct NodeReport {
    pub(crate) status: ClusterStatus,
    pub(crate) readiness: Readiness,
    /// The summary of the member's writes and values, or `None` if the member sent none that could
    /// be parsed.
    pub(crate) digest: Option<Digest>,
    #[serde(flatten, with = "gauges::in_report")]
    pub(crate) gauges: Gauges,
}

impl NodeReport {
    pub(crate) fn to_json(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("a report has only string keys")
    }

    /// True if the member serves clients, but its data cannot be compared with its peers' data.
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
    /// A message that gives the cause of the failure and its remedy.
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
    /// True if a member that is up knows of a shard map that is not active yet.
    pub(crate) pending: bool,
    pub(crate) shard_count: u32,
    /// An opaque identifier of the shard map that the node uses.
    pub(crate) map: String,
    /// All members, up, down or away, sorted by address. Nodes that an operator has forgotten are
    /// not listed.
    #[serde(rename = "nodes")]
    pub(crate) members: Vec<MemberStatus>,
    pub(crate) this_node: RespondingNode,
}

impl ClusterStatus {
    /// Returns the address of the responding node, as its peers know it.
    pub(crate) fn own_address(&self) -> Address {
        self.this_node.socket_address
    }

    /// True if both nodes use the same shard map. The initial map (epoch 1) changes its ID once, so
    /// two initial maps also count as the same if the maps have the same owners.
    pub(crate) fn has_same_map(&self, other: &Self) -> bool {
        let is_first = |it: &Self| it.map.starts_with("1.");
        self.map == other.map
            || (is_first(self) && is_first(other) && self.owners().eq(other.owners()))
    }

    fn owners(&self) -> impl Iterator<Item = (Address, &String)> {
        self.members
            .iter()
            .filter_map(|it| Some((it.address, it.shard_id.as_ref()?)))
    }

    /// Returns the unreachable members that the responding node needs before that node can finish
    /// copying its slots or activate a pending shard map.
    pub(crate) fn awaited(&self) -> impl Iterator<Item = Address> {
        self.members
            .iter()
            .filter(|it| it.awaited)
            .map(|it| it.address)
    }

    /// Returns the entry of the member at `address`.
    pub(crate) fn member(&self, address: Address) -> Option<&MemberStatus> {
        self.members.iter().find(|member| member.address == address)
    }
}

/// One member, as the responding node knows it.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[expect(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub(crate) struct MemberStatus {
    #[serde(rename = "socket-address")]
    pub(crate) address: Address,
    /// True if the responding node considers the member up.
    pub(crate) up: bool,
    /// The shard that the member owns, or `None` if it owns none.
    pub(crate) shard_id: Option<String>,
    /// True once the member has copied all keys that the newest shard map assigns to it.
    pub(crate) ready: bool,
    /// True if the cluster has automatically stopped waiting for the member, and the member has not
    /// returned.
    pub(crate) away: bool,
    /// True if the member is unreachable, and the responding node needs the member before that node
    /// can finish copying its own slots or activate a pending shard map.
    pub(crate) awaited: bool,
    /// The zone that the member last reported.
    pub(crate) zone: Option<String>,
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
    /// The members that are up and still copying their new keys.
    pub(super) copying: Vec<Address>,
    /// The unreachable members without which the copying cannot finish.
    pub(super) awaited: BTreeSet<Address>,
    /// True if the copying is for a shard map that is not active yet. False if the copying is for
    /// the active map.
    pub(super) is_pending: bool,
}

impl CopyProgress {
    pub(crate) fn of(status: &ClusterStatus) -> Self {
        let up = || status.members.iter().filter(|member| member.up);
        Self {
            awaited: status.awaited().collect(),
            is_pending: status.pending,
            nodes: up().count(),
            copying: up().filter(|it| !it.ready).map(|it| it.address).collect(),
        }
    }

    /// Returns the number of members that have finished copying their new keys.
    pub(super) fn ready(&self) -> usize {
        self.nodes - self.copying.len()
    }
}

impl fmt::Display for CopyProgress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let all = self.nodes;
        let ready = self.ready();
        if !self.awaited.is_empty() {
            let awaited = and_list(&self.awaited);
            return write!(f, "waiting for {awaited}, which cannot be reached");
        }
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

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    /// Removes from `report` the JSON fields that later releases have added since `released`.
    fn remove_added(report: &mut Value, released: &Value) {
        match report {
            Value::Object(members) => {
                members.retain(|name, _| released.get(name).is_some());
                for (name, member) in members {
                    remove_added(member, &released[name]);
                }
            }
            Value::Array(items) => {
                for (index, item) in items.iter_mut().enumerate() {
                    remove_added(item, &released[index]);
                }
            }
            _ => {}
        }
    }

    #[test]
    fn every_member_of_a_released_report_is_read_and_written_again() {
        let path = concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/tests/fixtures/protocol-13/inspect-response.json"
        );
        let text = std::fs::read_to_string(path).unwrap();
        let report: NodeReport = serde_json::from_str(&text).unwrap();
        let mut written: Value = serde_json::from_slice(&report.to_json()).unwrap();
        let mut released: Value = serde_json::from_str(&text).unwrap();
        // These two are written as constants.
        released["metrics"] = "".into();
        released["gauges"]["level"] = 5.into();
        remove_added(&mut written, &released);
        assert_eq!(written, released);
    }
}
