//! Gets the reports of all members for `causet status`.
//!
//! The node that the user selected gathers the reports, so one reachable port is enough. The
//! command also contacts each member directly, because only a client can find out whether the
//! client's credentials work at that member. The command gathers the reports itself if the selected
//! node fails to, or cannot reach a member that the command can reach.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use tokio::time::Instant;

use crate::core::collect::CollectTree;
use crate::core::id::Address;
use crate::status::gauges::Gauges;
use crate::status::links::allowance;
use crate::status::poll::{MEMBER_TIMEOUT, ReportSource, poll};
use crate::status::report::{ClusterStatus, CredentialFailure, NodeReport};
use crate::status::responses::ClusterResponses;
use crate::tools::admin::{AdminClient, AdminError, Endpoint};

/// The timeout of the request that makes the user's selected node gather all members' reports. It
/// allows for the worst case: long round trips, one member that does not respond, and another
/// member that lags.
const GATHER_TIMEOUT: Duration = Duration::from_secs(45);

/// The outcome of contacting one member from this machine.
enum Contact {
    Responded,
    Denied(CredentialFailure),
    Failed,
}

/// Returns the responses of all members. Fails only if `node` itself cannot be queried.
pub(super) async fn gather(
    client: &AdminClient,
    node: &Endpoint,
) -> Result<ClusterResponses, AdminError> {
    let start = Instant::now();
    let status = client.status(node).await?;
    let direct = DirectSource {
        client,
        node,
        selected: status.own_address(),
    };
    let patient = client.with_timeout(GATHER_TIMEOUT);
    let timeout = MEMBER_TIMEOUT + allowance(start.elapsed() / 2);
    let (gathered, contacts) =
        tokio::join!(patient.reports(node), direct.contact_all(&status, timeout));
    let is_complete = |responses: &ClusterResponses| {
        let mut responding = contacts
            .iter()
            .filter(|(_, it)| matches!(it, Contact::Responded));
        responding.all(|(address, _)| responses.members.contains_key(address))
    };
    let mut responses = match gathered {
        Ok(responses) if is_complete(&responses) => responses,
        _ => poll(&direct).await?,
    };
    for (address, contact) in contacts {
        if let Contact::Denied(failure) = contact {
            responses.denials.insert(address, failure);
        }
    }
    Ok(responses)
}

/// A source of reports that queries each member directly from this machine, through the member's
/// public HTTP routes.
struct DirectSource<'a> {
    client: &'a AdminClient,
    node: &'a Endpoint,
    /// The address by which the peers know `node`.
    selected: Address,
}

impl DirectSource<'_> {
    fn endpoint(&self, member: Address) -> Endpoint {
        if member == self.selected {
            self.node.clone()
        } else {
            self.node.of_member(member)
        }
    }

    async fn contact_all(
        &self,
        status: &ClusterStatus,
        timeout: Duration,
    ) -> BTreeMap<Address, Contact> {
        let client = self.client.with_timeout(timeout);
        let contacts = status.members.iter().map(async |member| {
            let contact = match client.status(&self.endpoint(member.address)).await {
                Ok(status) if status.own_address() == member.address => Contact::Responded,
                Err(AdminError::Denied { denial, .. }) => Contact::Denied(denial.into()),
                _ => Contact::Failed,
            };
            (member.address, contact)
        });
        join_all(contacts).await.into_iter().collect_map()
    }
}

impl ReportSource for DirectSource<'_> {
    type Error = AdminError;

    async fn selected(&self) -> Result<(ClusterStatus, Gauges), AdminError> {
        let client = self.client;
        let node = self.node;
        let (status, gauges) = tokio::join!(client.status(node), client.gauges(node));
        Ok((status?, gauges.unwrap_or_default()))
    }

    async fn report(&self, member: Address, timeout: Duration) -> Option<NodeReport> {
        let client = self.client.with_timeout(timeout);
        let node = self.endpoint(member);
        let (status, readiness, digest, gauges) = tokio::join!(
            client.status(&node),
            client.readiness(&node),
            client.digest(&node),
            client.gauges(&node)
        );
        Some(NodeReport {
            status: status.ok()?,
            readiness: readiness.ok()?,
            digest: digest.ok(),
            gauges: gauges.ok()?,
        })
    }
}
