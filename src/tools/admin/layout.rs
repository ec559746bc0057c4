//! Reads a cluster's shard count and name. An export records both, and an import compares them with
//! those of the target cluster.

use serde::{Deserialize, Serialize};

use super::AdminClient;
use super::endpoint::Endpoint;
use super::error::AdminError;

/// The shard count and the name of a cluster. An export records them, because they cannot be
/// derived from the keys.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct ClusterLayout {
    pub(crate) shard_count: u32,
    /// `None` if the cluster has no name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) cluster_name: Option<String>,
}

impl AdminClient {
    /// Returns the shard count and the name of the node's cluster. The token needs the grant
    /// `monitor`.
    pub(crate) async fn layout(&self, node: &Endpoint) -> Result<ClusterLayout, AdminError> {
        self.get_json(node, "/shard/status").await
    }
}
