//! Selects the replica that a command talks to. The address comes from `--node`, or else from
//! `CAUSET_NODE`. The default is the first replica that `causet cluster` starts.

use std::path::Path;
use std::time::Duration;

use super::credential_args::CredentialArgs;
use super::redact;
use super::variables::Variables;
use crate::terminal::eprint_line;
use crate::tools::admin::{AdminClient, Credentials, Endpoint, Target};

/// The default URL of the first replica of `causet cluster`.
const DEFAULT_NODE: &str = "http://127.0.0.1:8090";
const DEFAULT_SECURED_NODE: &str = "https://127.0.0.1:8090";
pub(super) const NODE_VARIABLE: &str = "CAUSET_NODE";

/// The timeout of the health check that chooses among several nodes. A slower node is skipped. The
/// timeout allows for a DNS lookup and up to three round trips, each of which may take 600 ms.
const HEALTH_TIMEOUT: Duration = Duration::from_secs(3);

/// The flags with which the operators' commands reach a node.
#[derive(Debug, Clone, clap::Args)]
pub(super) struct NodeArgs {
    #[arg(
        long = "node",
        value_name = "http[s]://HOST:PORT",
        value_delimiter = ',',
        global = true,
        help = "The replica to talk to; from a comma-separated list, the first that responds [env: CAUSET_NODE] [default: http://127.0.0.1:8090]"
    )]
    nodes: Vec<Endpoint>,
    #[command(flatten)]
    credentials: CredentialArgs,
}

impl NodeArgs {
    /// Returns these flags with `nodes` and the credentials `directory` for those that are missing.
    pub(super) fn with_defaults(&self, nodes: Vec<Endpoint>, directory: Option<&Path>) -> Self {
        Self {
            nodes: if self.nodes.is_empty() {
                nodes
            } else {
                self.nodes.clone()
            },
            credentials: self.credentials.with_default_directory(directory),
        }
    }

    /// Reads the nodes and the credentials from the flags and the environment variables, without
    /// contacting any node. An error is a usage error.
    pub(super) fn candidates(&self, variables: &Variables) -> Result<Candidates, String> {
        let mut nodes = if self.nodes.is_empty() {
            parse_node_variable(unnamed_nodes(&self.credentials, variables))?
        } else {
            self.nodes.clone()
        };
        if nodes.is_empty() {
            return Err(format!("{NODE_VARIABLE} names no node"));
        }
        let credentials = self.credentials.resolve(variables, &mut nodes)?.load()?;
        Ok(Candidates { nodes, credentials })
    }

    /// Chooses one of the [candidates](Self::candidates). Warns if the token would be sent to
    /// another machine over plain HTTP.
    pub(super) async fn choose(&self, variables: &Variables) -> Result<Target, String> {
        let candidates = self.candidates(variables)?;
        warn_of_exposure(&candidates.credentials);
        Ok(candidates.choose().await)
    }
}

/// The nodes that the user has named, and the credentials for them.
#[derive(Debug)]
pub(super) struct Candidates {
    /// The nodes in the order in which the user listed them. Never empty.
    pub(super) nodes: Vec<Endpoint>,
    pub(super) credentials: Credentials,
}

impl Candidates {
    /// Returns the first node that passes a health check, or the first in the list if none passes.
    /// Skips the check if the list has only one node.
    pub(super) async fn choose(&self) -> Target {
        let target = |node: &Endpoint| Target {
            node: node.clone(),
            credentials: self.credentials.clone(),
        };
        if self.nodes.len() > 1 {
            let client = AdminClient::with_credentials(&self.credentials);
            let client = client.with_timeout(HEALTH_TIMEOUT);
            for node in &self.nodes {
                if client.check_health(node).await.is_ok() {
                    return target(node);
                }
            }
        }
        target(&self.nodes[0])
    }
}

/// Returns the comma-separated nodes to use if `--node` is absent: the value of `CAUSET_NODE`, or
/// else the default local node.
pub(super) fn unnamed_nodes<'a>(credentials: &CredentialArgs, variables: &'a Variables) -> &'a str {
    match variables.text(NODE_VARIABLE) {
        Some(nodes) => nodes,
        None if credentials.has_directory(variables) => DEFAULT_SECURED_NODE,
        None => DEFAULT_NODE,
    }
}

/// Parses the comma-separated value of `CAUSET_NODE`. The error names the first invalid entry.
pub(super) fn parse_node_variable(text: &str) -> Result<Vec<Endpoint>, String> {
    let parts = text.split(',').map(str::trim);
    let parts = parts.filter(|part| !part.is_empty());
    parts
        .map(|part| {
            part.parse().map_err(|expected| {
                let part = redact::argument(part);
                format!("{NODE_VARIABLE}: {part:?} is not a node; {expected}")
            })
        })
        .collect()
}

/// Warns if the token is sent to another machine over plain HTTP, unless the user has already been
/// warned.
pub(super) fn warn_of_exposure(credentials: &Credentials) {
    if let Some(warning) = credentials.take_exposure_warning() {
        eprint_line(&warning);
    }
}
