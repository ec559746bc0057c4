//! The operator's orders to a Redis site after a loss: to promote a node, to take over another
//! site, and to resume without one.

use hyper::Method;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::json;

use super::AdminClient;
use super::endpoint::Endpoint;
use super::error::AdminError;
use crate::core::id::{Address, Zone};

/// A node's response to an order.
#[derive(Debug, Deserialize)]
#[serde(untagged)]
pub(crate) enum OrderOutcome<T> {
    Done(T),
    Refused { detail: String },
}

type OrderResult<T> = Result<OrderOutcome<T>, AdminError>;

/// The node `home` runs the Redis commands of `site`.
#[derive(Debug, Deserialize)]
pub(crate) struct Promoted {
    pub(crate) site: Zone,
    pub(crate) home: Address,
}

/// The site `by` has taken over the keys of the lost site.
#[derive(Debug, Deserialize)]
pub(crate) struct TakenOver {
    pub(crate) by: Zone,
}

/// `site` no longer waits for the sites in `without`.
#[derive(Debug, Deserialize)]
pub(crate) struct Resumed {
    pub(crate) site: Zone,
    pub(crate) without: Vec<String>,
}

impl AdminClient {
    pub(crate) async fn promote(&self, node: &Endpoint) -> OrderResult<Promoted> {
        self.order(node, "/redis/promote", None).await
    }

    pub(crate) async fn take_over(&self, node: &Endpoint, lost: &Zone) -> OrderResult<TakenOver> {
        let body = json!({ "site": lost }).to_string();
        self.order(node, "/redis/take-over", Some(body)).await
    }

    pub(crate) async fn resume(&self, node: &Endpoint) -> OrderResult<Resumed> {
        self.order(node, "/redis/resume", None).await
    }

    async fn order<T: DeserializeOwned>(
        &self,
        node: &Endpoint,
        path: &str,
        body: Option<String>,
    ) -> OrderResult<T> {
        let client = self.without_timeout();
        let response = client.call(Method::PUT, node, path, body).await?;
        match (response.status, serde_json::from_str(&response.body)) {
            (200 | 409, Ok(outcome)) => Ok(outcome),
            _ => Err(AdminError::unexpected(node, response)),
        }
    }
}
