//! Which replica a command asks: `--node`, else `CAUSET_NODE`, else the first one of `causet cluster`.

use std::time::Duration;

use super::probe;
use super::variables::Variables;
use crate::verify::Node;

/// The first replica of `causet cluster`.
const DEFAULT: &str = "http://127.0.0.1:8090";
pub(super) const VARIABLE: &str = "CAUSET_NODE";

/// A replica that lives says so much sooner.
const GENERATIONS_WITHIN: Duration = Duration::from_secs(1);

/// For all commands that ask a cluster.
#[derive(Debug, Clone, clap::Args)]
pub(super) struct NodeArgs {
    #[arg(
        long = "node",
        value_name = "http://HOST:PORT",
        value_delimiter = ',',
        global = true,
        help = "Where a replica takes requests; of several, with commas between, the first that answers [env: CAUSET_NODE] [default: http://127.0.0.1:8090]"
    )]
    nodes: Vec<Node>,
}

impl NodeArgs {
    /// All that are named.
    ///
    /// # Errors
    /// A line that says what is wrong with the variable.
    pub(super) fn all(&self, variables: &Variables) -> Result<Vec<Node>, String> {
        if self.nodes.is_empty() {
            let text = variables.text(VARIABLE).unwrap_or(DEFAULT);
            return parse_all(text);
        }
        Ok(self.nodes.clone())
    }

    /// The one to ask. Who is named alone is not tried first.
    ///
    /// # Errors
    /// As above.
    pub(super) async fn chosen(&self, variables: &Variables) -> Result<Node, String> {
        let all = self.all(variables)?;
        if all.len() > 1 {
            for node in &all {
                let asked = probe::get(node, "/health");
                let answer = tokio::time::timeout(GENERATIONS_WITHIN, asked).await;
                if answer.is_ok_and(|answer| answer.is_ok_and(|answer| answer.status == 200)) {
                    return Ok(node.clone());
                }
            }
        }
        all.into_iter()
            .next()
            .ok_or_else(|| format!("{VARIABLE} names no node"))
    }
}

/// Those that `CAUSET_NODE` names.
///
/// # Errors
/// A line that says which is none.
pub(super) fn parse_all(text: &str) -> Result<Vec<Node>, String> {
    let parts = text.split(',').map(str::trim);
    let parts = parts.filter(|part| !part.is_empty());
    parts
        .map(|part| {
            part.parse()
                .map_err(|expected| format!("{VARIABLE}: {part:?} is no node; {expected}"))
        })
        .collect()
}
