//! Queries all members of a cluster concurrently, and queries them again while they disagree.
//!
//! The times below hold on a fast network. Each grows by the [`allowance`] for the round trip.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use tokio::time::{Instant, sleep, sleep_until};

use super::links::{allowance, links, longest_round_trip};
use super::refusals::foreign_peers;
use crate::admin_client::{
    AdminClient, AdminError, ClusterStatus, Denial, Digest, Endpoint, Lag, Metrics, Readiness,
};
use crate::core::id::Address;

/// A member that takes longer than this to respond is treated as not responding. A query takes a
/// lookup and two round trips, each of which may take 600 ms, and a lost packet adds a second. The
/// allowance covers a TLS handshake.
const MEMBER_TIMEOUT: Duration = Duration::from_secs(3);
/// The time that peers need to notice a failure. A link breaks after 500 ms without a heartbeat.
const FAILURE_DETECTION_TIME: Duration = Duration::from_secs(1);
/// The number of extra queries while replicas disagree. They give writes in flight time to arrive.
const RECHECKS: u32 = 4;
const RECHECK_INTERVAL: Duration = Duration::from_millis(250);

/// The responses of all members.
#[derive(Debug)]
pub(super) struct ClusterResponses {
    /// The list of members, as reported by the node that the command asked first.
    pub(super) status: ClusterStatus,
    /// One entry for each of `status.members`, in order. `None` if the member did not respond.
    pub(super) reports: Vec<Option<NodeReport>>,
    /// The members that have no report because of their certificate or the command's token.
    pub(super) denials: BTreeMap<Address, Denial>,
}

/// The data that one member has reported about itself.
#[derive(Debug)]
pub(super) struct NodeReport {
    endpoint: Endpoint,
    pub(super) metrics: Metrics,
    pub(super) digest: Option<Digest>,
    pub(super) status: ClusterStatus,
    pub(super) readiness: Readiness,
    /// How far this replica is behind the replica that it trails most. `None` if it misses no
    /// write.
    pub(super) lag: Option<Lag>,
    /// True if the replica's values have not changed since the first query. The command compares
    /// values only between such replicas, because an expiring key makes replicas differ briefly.
    pub(super) is_unchanged: bool,
}

/// Queries `node` for the list of members, and then each member. Fails only if `node` itself cannot
/// be queried.
pub(super) async fn poll(
    client: &AdminClient,
    node: &Endpoint,
) -> Result<ClusterResponses, AdminError> {
    let start = Instant::now();
    let (status, metrics) = tokio::join!(client.status(node), client.metrics(node));
    let status = status?;
    let among_members = longest_round_trip(&links(&metrics.unwrap_or_default()));
    let among_members = among_members.unwrap_or_default();
    // A request on a new connection takes two round trips. No member should be further from this
    // machine than by way of `node`.
    let to_members = start.elapsed() / 2 + among_members;
    let member_client = client.with_timeout(MEMBER_TIMEOUT + allowance(to_members));
    let queries = status.members.iter().map(|member| {
        let is_selected = member.address == status.own_address();
        let endpoint = if is_selected {
            node.clone()
        } else {
            node.of_member(member.address)
        };
        NodeReport::query(&member_client, member.address, endpoint)
    });
    let results = join_all(queries).await;
    let mut responses = ClusterResponses::new(status, results);
    responses.discard_foreign();
    if responses.reports.iter().any(Option::is_none) {
        sleep_until(start + FAILURE_DETECTION_TIME + allowance(among_members)).await;
        let later = client.status(node).await?;
        responses.update_liveness(&member_client, &later).await;
    }
    responses.measure_lag(&member_client, among_members).await;
    Ok(responses)
}

impl NodeReport {
    /// Queries one member. Returns `None` if it does not respond, or if the node at `endpoint` is
    /// not the member with this `address`.
    async fn query(
        client: &AdminClient,
        address: Address,
        endpoint: Endpoint,
    ) -> Result<Option<Self>, Denial> {
        let (status, readiness, digest, metrics) = tokio::join!(
            client.status(&endpoint),
            client.readiness(&endpoint),
            client.digest(&endpoint),
            client.metrics(&endpoint)
        );
        let (status, readiness) = match (status, readiness) {
            (Err(AdminError::Denied { denial, .. }), _) => return Err(denial),
            (Ok(status), Ok(readiness)) if status.own_address() == address => (status, readiness),
            _ => return Ok(None),
        };
        Ok(Some(Self {
            endpoint,
            metrics: metrics.unwrap_or_default(),
            digest: digest.ok(),
            status,
            readiness,
            lag: None,
            is_unchanged: true,
        }))
    }

    /// Fetches the member's digest (a summary of its data) and metrics again. Keeps the old value
    /// of each if its request fails.
    async fn refresh(&mut self, client: &AdminClient) {
        let node = &self.endpoint;
        let (digest, metrics) = tokio::join!(client.digest(node), client.metrics(node));
        if let Ok(digest) = digest {
            let previous = self.digest.as_ref();
            self.is_unchanged &= previous.is_some_and(|old| !old.values_differ(&digest));
            self.digest = Some(digest);
        }
        if let Ok(metrics) = metrics {
            self.metrics = metrics;
        }
    }

    /// True if the member serves clients, but its data cannot be compared with that of its peers.
    pub(super) fn lacks_digest(&self) -> bool {
        self.is_serving() && self.digest.is_none()
    }

    /// True if the member serves clients.
    pub(super) fn is_serving(&self) -> bool {
        self.readiness == Readiness::Ready
    }
}

impl ClusterResponses {
    /// `results` has one entry for each of `status.members`, in order.
    fn new(status: ClusterStatus, results: Vec<Result<Option<NodeReport>, Denial>>) -> Self {
        let members = status.members.iter().zip(&results);
        let denials = members
            .filter_map(|(member, result)| Some((member.address, result.as_ref().err()?.clone())))
            .collect();
        let reports = results.into_iter().map(Result::unwrap_or_default).collect();
        Self {
            status,
            reports,
            denials,
        }
    }

    /// Returns the report of the member at `address`, if it responded.
    pub(super) fn report(&self, address: Address) -> Option<&NodeReport> {
        let mut all = self.status.members.iter().zip(&self.reports);
        let (_, report) = all.find(|(member, _)| member.address == address)?;
        report.as_ref()
    }

    /// Discards the responses that came from nodes of another cluster. Such a node may have taken
    /// over a member's address. The metrics of the node that listed the members name these
    /// addresses.
    fn discard_foreign(&mut self) {
        let selected = self.status.own_address();
        let report = self.report(selected);
        let foreign = report.map_or_else(Vec::new, |report| foreign_peers(&report.metrics));
        for (member, report) in self.status.members.iter().zip(&mut self.reports) {
            if member.address != selected && foreign.contains(&member.address) {
                *report = None;
            }
        }
    }

    /// Updates which members are up. `later` is a newer status from the node that listed the
    /// members. Also fetches that node's metrics again. Ignores members that appear only in
    /// `later`.
    async fn update_liveness(&mut self, client: &AdminClient, later: &ClusterStatus) {
        for (member, report) in self.status.members.iter_mut().zip(&mut self.reports) {
            member.up = later.member(member.address).is_some_and(|now| now.up);
            if let Some(report) = report
                && member.address == later.own_address()
            {
                report.metrics = client.metrics(&report.endpoint).await.unwrap_or_default();
            }
        }
    }

    /// Sets the `lag` of each report. A replica lags if it misses a write that another replica had
    /// at the first query. While any replica lags or holds different values, this method queries
    /// all replicas again: [`RECHECKS`] times, and for the allowance for `round_trip`.
    async fn measure_lag(&mut self, client: &AdminClient, round_trip: Duration) {
        let deadline = Instant::now() + RECHECK_INTERVAL * RECHECKS + allowance(round_trip);
        let initial: Vec<Digest> = self.digests().cloned().collect();
        for recheck in 0.. {
            for report in self.reports.iter_mut().flatten() {
                let lags = initial
                    .iter()
                    .filter_map(|other| report.digest.as_ref()?.lag_behind(other));
                report.lag = lags.min_by_key(|lag| lag.since_ms);
            }
            if self.all_agree() || (recheck >= RECHECKS && Instant::now() >= deadline) {
                return;
            }
            sleep(RECHECK_INTERVAL).await;
            let reports = self.reports.iter_mut().flatten();
            join_all(reports.map(|report| report.refresh(client))).await;
        }
    }

    /// True if every replica that serves clients has sent its digest, no replica misses a write, and
    /// replicas with the same writes hold the same values.
    fn all_agree(&self) -> bool {
        let mut reports = self.reports.iter().flatten();
        let diverges = |one| self.digests().any(|other| other.diverges_from(one));
        reports.all(|report| report.lag.is_none() && !report.lacks_digest())
            && !self.digests().any(diverges)
    }

    fn digests(&self) -> impl Iterator<Item = &Digest> {
        let reports = self.reports.iter().flatten();
        reports.filter_map(|report| report.digest.as_ref())
    }
}
