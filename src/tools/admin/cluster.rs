//! The routes for health, membership and shards, with the types of their responses.

use std::time::Duration;

use hyper::Method;
use serde::Deserialize;
use serde::de::IgnoredAny;
use tokio::time::sleep;

use super::AdminClient;
use super::denial::DenialKind;
use super::endpoint::Endpoint;
use super::error::AdminError;
use crate::core::id::Address;
use crate::status::report::{ClusterStatus, Readiness};

/// The time between two health checks of a node that is changing the shards.
const HEALTH_INTERVAL: Duration = Duration::from_secs(5);

/// The response to a request that adds a node to the view (the members that are up) or removes one.
#[derive(Debug)]
pub(crate) struct ViewChange {
    pub(crate) outcome: ViewOutcome,
    /// The unparsed response body, which `--json` prints.
    pub(crate) body: String,
}

/// The effect of a request to change the view.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ViewOutcome {
    Added,
    AlreadyPresent,
    Removed,
    /// The node to remove was not in the view. Nothing was changed.
    NotInView,
}

/// The effect of a request to make the cluster forget (stop waiting for) a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ForgetOutcome {
    Forgotten,
    /// The responding node knows no member at that address. Nothing was changed.
    UnknownMember,
}

impl AdminClient {
    /// Succeeds if `GET /health` returns status 200.
    pub(crate) async fn check_health(&self, node: &Endpoint) -> Result<(), AdminError> {
        let response = self.get(node, "/health").await?;
        match response.status {
            200 => Ok(()),
            _ => Err(AdminError::unexpected(node, response)),
        }
    }

    /// Succeeds if the node serves clients and has caught up since its start.
    pub(crate) async fn check_caught_up(&self, node: &Endpoint) -> Result<(), AdminError> {
        let response = self.get(node, "/ready?caught-up").await?;
        match response.status {
            200 => Ok(()),
            _ => Err(AdminError::unexpected(node, response)),
        }
    }

    /// Like [`Self::check_health`], but also requires a JSON body, which rules out most servers
    /// that are not replicas.
    pub(crate) async fn check_is_replica(&self, node: &Endpoint) -> Result<(), AdminError> {
        let IgnoredAny = self.get_json(node, "/health").await?;
        Ok(())
    }

    /// Fails if the node demands HTTPS or does not know the token, or if the TLS handshake fails.
    /// The check requests `/`, which has no route. Any known token passes, whatever its
    /// permissions, because the node checks the scheme and the token before it looks for a route.
    pub(crate) async fn check_credentials(&self, node: &Endpoint) -> Result<(), AdminError> {
        match self.get(node, "/").await {
            // A generic 401 or 403 is ignored, because a proxy may refuse `/` and still pass other
            // paths.
            Err(error)
                if error
                    .denial()
                    .is_some_and(|it| it.kind != DenialKind::Other) =>
            {
                Err(error)
            }
            _ => Ok(()),
        }
    }

    /// Returns whether the node serves clients.
    pub(crate) async fn readiness(&self, node: &Endpoint) -> Result<Readiness, AdminError> {
        let response = self.get(node, "/ready").await?;
        Ok(match response.status {
            200 => Readiness::Ready,
            _ => Readiness::NotReady(response.summary()),
        })
    }

    /// Returns the node's view: the members that it considers up.
    pub(crate) async fn view(&self, node: &Endpoint) -> Result<Vec<Address>, AdminError> {
        #[derive(Deserialize)]
        struct Body {
            view: Vec<Address>,
        }
        let body: Body = self.get_json(node, "/view").await?;
        Ok(body.view)
    }

    /// Asks `node` to add `member` to every node's view (the members that it considers up).
    pub(crate) async fn add_to_view(
        &self,
        node: &Endpoint,
        member: Address,
    ) -> Result<ViewChange, AdminError> {
        self.change_view(Method::PUT, node, member).await
    }

    /// Asks `node` to remove `member` from every node's view (the members that it considers up).
    /// Unlike `forget`, this leaves `member` in the cluster, and the other members keep waiting for
    /// it to return.
    pub(crate) async fn remove_from_view(
        &self,
        node: &Endpoint,
        member: Address,
    ) -> Result<ViewChange, AdminError> {
        self.change_view(Method::DELETE, node, member).await
    }

    async fn change_view(
        &self,
        method: Method,
        node: &Endpoint,
        member: Address,
    ) -> Result<ViewChange, AdminError> {
        #[derive(Deserialize)]
        struct Body {
            result: String,
        }
        let request = format!(r#"{{"socket-address":"{member}"}}"#);
        let response = self.call(method, node, "/view", Some(request)).await?;
        let result = serde_json::from_str(&response.body).map(|Body { result }| result);
        let outcome = match (response.status, result.as_deref()) {
            (201, Ok("added")) => ViewOutcome::Added,
            (200, Ok("already present")) => ViewOutcome::AlreadyPresent,
            (200, Ok("deleted")) => ViewOutcome::Removed,
            (404, _) => ViewOutcome::NotInView,
            _ => return Err(AdminError::unexpected(node, response)),
        };
        let body = response.body;
        Ok(ViewChange { outcome, body })
    }

    /// Asks `node` to drop `member` from the cluster, so that the other members stop waiting for it
    /// to return.
    pub(crate) async fn forget(
        &self,
        node: &Endpoint,
        member: Address,
    ) -> Result<ForgetOutcome, AdminError> {
        let request = Some(format!(r#"{{"socket-address":"{member}","forget":true}}"#));
        let response = self.call(Method::DELETE, node, "/view", request).await?;
        match response.status {
            200 => Ok(ForgetOutcome::Forgotten),
            404 => Ok(ForgetOutcome::UnknownMember),
            _ => Err(AdminError::unexpected(node, response)),
        }
    }

    /// Returns the members of the cluster and their shards, as the node knows them.
    pub(crate) async fn status(&self, node: &Endpoint) -> Result<ClusterStatus, AdminError> {
        self.get_json(node, "/shard/status").await
    }

    /// Returns the IDs of all shards, such as `s0`.
    pub(crate) async fn shard_ids(&self, node: &Endpoint) -> Result<Vec<String>, AdminError> {
        #[derive(Deserialize)]
        #[serde(rename_all = "kebab-case")]
        struct Body {
            shard_ids: Vec<String>,
        }
        let body: Body = self.get_json(node, "/shard/ids").await?;
        Ok(body.shard_ids)
    }

    /// Returns the owners of `shard` that are up.
    pub(crate) async fn shard_members(
        &self,
        node: &Endpoint,
        shard: &str,
    ) -> Result<Vec<Address>, AdminError> {
        #[derive(Deserialize)]
        #[serde(rename_all = "kebab-case")]
        struct Body {
            shard_members: Vec<Address>,
        }
        let path = format!("/shard/members/{shard}");
        let body: Body = self.get_json(node, &path).await?;
        Ok(body.shard_members)
    }

    /// Returns the number of keys in `shard`. Fails if `node` cannot reach any owner of the shard.
    pub(crate) async fn key_count(&self, node: &Endpoint, shard: &str) -> Result<u64, AdminError> {
        #[derive(Deserialize)]
        #[serde(rename_all = "kebab-case")]
        struct Body {
            shard_key_count: u64,
        }
        let path = format!("/shard/key-count/{shard}");
        let body: Body = self.get_json(node, &path).await?;
        Ok(body.shard_key_count)
    }

    /// Changes the number of shards, and returns the response body once the keys have been copied.
    /// The client's timeout does not apply.
    pub(crate) async fn reshard(&self, node: &Endpoint, shards: u32) -> Result<String, AdminError> {
        let request = format!(r#"{{"shard-count":{shards}}}"#);
        self.change_shards(node, "/shard/reshard", request).await
    }

    /// Makes `member` an owner of `shard`, and returns the response body. The client's timeout does
    /// not apply.
    pub(crate) async fn add_member(
        &self,
        node: &Endpoint,
        shard: &str,
        member: Address,
    ) -> Result<String, AdminError> {
        let path = format!("/shard/add-member/{shard}");
        let request = format!(r#"{{"socket-address":"{member}"}}"#);
        self.change_shards(node, &path, request).await
    }

    async fn change_shards(
        &self,
        node: &Endpoint,
        path: &str,
        request: String,
    ) -> Result<String, AdminError> {
        let client = self.without_timeout();
        // The node responds only when the change is complete. Meanwhile, each answered health check
        // counts as progress, so the request does not time out as stalled.
        let check_health = async {
            loop {
                sleep(HEALTH_INTERVAL).await;
                let _ = self.check_health(node).await;
            }
        };
        let response = tokio::select! {
            biased;
            response = client.call(Method::PUT, node, path, Some(request)) => response?,
            never = check_health => never,
        };
        match response.status {
            200 => Ok(response.body),
            _ => Err(AdminError::unexpected(node, response)),
        }
    }
}
