//! The request that makes a node the Redis home of its site.

use hyper::Method;
use serde::Deserialize;

use super::AdminClient;
use super::endpoint::Endpoint;
use super::error::AdminError;
use crate::core::id::{Address, Zone};

/// The response of `PUT /redis/promote`.
#[derive(Debug, Deserialize)]
#[serde(untagged)]
pub(crate) enum PromotionOutcome {
    /// The node `home` runs the Redis commands of `site`.
    Done {
        site: Zone,
        home: Address,
    },
    Refused {
        detail: String,
    },
}

impl AdminClient {
    pub(crate) async fn promote(&self, node: &Endpoint) -> Result<PromotionOutcome, AdminError> {
        let client = self.without_timeout();
        let response = client
            .call(Method::PUT, node, "/redis/promote", None)
            .await?;
        match (response.status, serde_json::from_str(&response.body)) {
            (200 | 409, Ok(outcome)) => Ok(outcome),
            _ => Err(AdminError::unexpected(node, response)),
        }
    }
}
