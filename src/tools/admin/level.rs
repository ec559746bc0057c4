//! The routes that read and raise a cluster's level: the set of write kinds that it uses.

use hyper::Method;
use serde::Deserialize;

use super::AdminClient;
use super::endpoint::Endpoint;
use super::error::AdminError;
use super::response::Response;
use crate::core::id::Address;
use crate::status::level::LEVEL_MIN;

/// The effect of a request to raise the level.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum LevelOutcome {
    Raised,
    /// The cluster was already at the requested level or above. Holds the cluster's level.
    Unchanged(u64),
    /// These members are down or run an older release. Nothing was changed.
    Blocked(Vec<Address>),
    /// The responding node runs a release without levels. Nothing was changed.
    Outdated,
}

/// The JSON body of any response of `/level`. Absent fields get their defaults.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Body {
    level: Option<u64>,
    result: String,
    nodes: Vec<Address>,
}

impl Body {
    fn of(response: &Response) -> Self {
        serde_json::from_str(&response.body).unwrap_or_default()
    }
}

/// True if a causet node has responded that it lacks the route. The error text is checked too,
/// because any other server may also respond with 404.
pub(super) fn lacks_route(response: &Response) -> bool {
    response.status == 404 && response.error_text().as_deref() == Some("No such route")
}

impl AdminClient {
    /// Returns the node's level (the set of write kinds in use). A node whose release predates
    /// levels counts as having the lowest level.
    pub(crate) async fn level(&self, node: &Endpoint) -> Result<u64, AdminError> {
        let response = self.get(node, "/level").await?;
        match (response.status, Body::of(&response).level) {
            (200, Some(level)) => Ok(level),
            _ if lacks_route(&response) => Ok(LEVEL_MIN),
            _ => Err(AdminError::unexpected(node, response)),
        }
    }

    /// Asks `node` to raise the level. The node responds once all members have synced the new
    /// storage format, so the client's timeout does not apply.
    pub(crate) async fn raise_level(
        &self,
        node: &Endpoint,
        level: u64,
    ) -> Result<LevelOutcome, AdminError> {
        let client = self.without_timeout();
        let request = format!(r#"{{"level":{level}}}"#);
        let response = client.call(Method::PUT, node, "/level", Some(request));
        let response = response.await?;
        let body = Body::of(&response);
        match (response.status, body.result.as_str()) {
            (200, "raised") => Ok(LevelOutcome::Raised),
            (200, "unchanged") => Ok(LevelOutcome::Unchanged(body.level.unwrap_or(level))),
            (503, _) if !body.nodes.is_empty() => Ok(LevelOutcome::Blocked(body.nodes)),
            _ if lacks_route(&response) => Ok(LevelOutcome::Outdated),
            _ => Err(AdminError::unexpected(node, response)),
        }
    }
}
