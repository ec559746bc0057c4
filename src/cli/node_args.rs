//! Selects the replica that a command talks to: `--node`, else `CAUSET_NODE`, else the first
//! replica of `causet cluster`.

use std::fmt::Display;
use std::time::Duration;

use super::variables::Variables;
use crate::admin_client::{AdminClient, Endpoint};

/// The default URL of the first replica of `causet cluster`.
pub(super) const DEFAULT_NODE: &str = "http://127.0.0.1:8090";
pub(super) const NODE_VARIABLE: &str = "CAUSET_NODE";

/// The advice to print after an error if the command cannot use the node that the user selected.
pub(super) const NODE_HINT: &str =
    "name a running replica with --node or CAUSET_NODE, or start some with causet cluster";

/// The timeout of the health check that chooses among several nodes. A slower node is skipped. The
/// check takes a lookup and two round trips, each of which may take 600 ms.
const HEALTH_TIMEOUT: Duration = Duration::from_secs(3);

/// The `--node` flag of the operators' commands.
#[derive(Debug, Clone, clap::Args)]
pub(super) struct NodeArgs {
    #[arg(
        long = "node",
        value_name = "http://HOST:PORT",
        value_delimiter = ',',
        global = true,
        help = "The replica to talk to; from a comma-separated list, the first that responds [env: CAUSET_NODE] [default: http://127.0.0.1:8090]"
    )]
    nodes: Vec<Endpoint>,
}

impl NodeArgs {
    /// Chooses a node from `--node` or `CAUSET_NODE`. Returns the first node that passes a health
    /// check, or the first in the list if none passes. Skips the check if the list has only one
    /// node. Fails if `--node` is absent and `CAUSET_NODE` is invalid.
    pub(super) async fn choose(&self, variables: &Variables) -> Result<Endpoint, String> {
        let nodes = if self.nodes.is_empty() {
            parse_node_variable(variables.text(NODE_VARIABLE).unwrap_or(DEFAULT_NODE))?
        } else {
            self.nodes.clone()
        };
        if nodes.len() > 1 {
            let client = AdminClient::new().with_timeout(HEALTH_TIMEOUT);
            for node in &nodes {
                if client.check_health(node).await.is_ok() {
                    return Ok(node.clone());
                }
            }
        }
        let first = nodes.into_iter().next();
        first.ok_or_else(|| format!("{NODE_VARIABLE} names no node"))
    }
}

/// Parses the comma-separated value of `CAUSET_NODE`. The error names the first invalid entry.
pub(super) fn parse_node_variable(text: &str) -> Result<Vec<Endpoint>, String> {
    let parts = text.split(',').map(str::trim);
    let parts = parts.filter(|part| !part.is_empty());
    parts
        .map(|part| {
            part.parse()
                .map_err(|expected| format!("{NODE_VARIABLE}: {part:?} is not a node; {expected}"))
        })
        .collect()
}

/// Returns the message of `error`, followed by advice on how to select another node.
pub(super) fn with_hint(error: impl Display) -> String {
    format!("{error}; {NODE_HINT}")
}
