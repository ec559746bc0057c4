//! Asks the replicas of a local cluster whether they are ready.

use super::ClusterError;
use super::plan::ClusterPlan;
use crate::core::id::Address;
use crate::status::report::{ClusterStatus, Readiness};
use crate::tools::admin::{AdminClient, AdminError, Endpoint};

/// An HTTP client that checks the readiness and the views of a fixed list of replicas. Its requests
/// have no time limit.
pub(super) struct Prober {
    client: AdminClient,
    addresses: Vec<Address>,
    /// The endpoint (address and HTTP scheme) of each replica, in the order of `addresses`.
    endpoints: Vec<Endpoint>,
}

impl Prober {
    /// Returns a prober for replicas that use plain HTTP and require no token.
    pub(super) fn plain(addresses: &[Address]) -> Self {
        Self {
            client: AdminClient::new().without_timeout(),
            addresses: addresses.to_vec(),
            endpoints: addresses.iter().map(|&address| address.into()).collect(),
        }
    }

    /// Returns a prober for all replicas of `plan`, with the plan's credentials.
    pub(super) fn for_plan(plan: &ClusterPlan) -> Result<Self, ClusterError> {
        let mut prober = Self::plain(&plan.addresses);
        if let Some(credentials) = &plan.credentials {
            let credentials = credentials.of_admin().map_err(ClusterError::NotReady)?;
            prober.client = AdminClient::with_credentials(&credentials).without_timeout();
            let endpoints = prober.endpoints.into_iter();
            prober.endpoints = endpoints.map(|it| it.with_tls(true)).collect();
        }
        Ok(prober)
    }

    /// True if all replicas serve clients and have each other in their views.
    pub(super) async fn all_ready(&self) -> bool {
        for endpoint in &self.endpoints {
            if !matches!(self.client.readiness(endpoint).await, Ok(Readiness::Ready)) {
                return false;
            }
        }
        self.see_only_each_other().await
    }

    /// True if any replica is still loading its data directory, which shows in its refusal of a
    /// request for its view. Fails if a replica rejects the credentials, because waiting longer
    /// would not help.
    pub(super) async fn any_loading(&self) -> Result<bool, ClusterError> {
        for endpoint in &self.endpoints {
            match self.client.view(endpoint).await {
                Err(AdminError::Unexpected { response, .. }) if response.status == 503 => {
                    return Ok(true);
                }
                Err(AdminError::Denied { denial, .. }) => {
                    return Err(ClusterError::NotReady(denial.to_string()));
                }
                _ => {}
            }
        }
        Ok(false)
    }

    /// True if the view of each replica consists of exactly these replicas.
    pub(super) async fn see_only_each_other(&self) -> bool {
        for endpoint in &self.endpoints {
            let view = self.client.view(endpoint).await;
            if !view.is_ok_and(|view| view == self.addresses) {
                return false;
            }
        }
        true
    }

    /// Returns the status of the cluster, as the first replica reports it.
    pub(super) async fn status(&self) -> Result<ClusterStatus, ClusterError> {
        let status = self.client.status(&self.endpoints[0]).await;
        let first = self.addresses[0];
        status.map_err(|_| ClusterError::NotReady(format!("{first} does not respond")))
    }
}
