//! Queries all members of a cluster concurrently, and queries them again while they disagree.
//!
//! The time limits in this module assume a fast network. On a slower network, each is extended by a
//! multiple of the round-trip time (see [`allowance`]).

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use tokio::time::{Instant, sleep, sleep_until};

use super::digest::Digest;
use super::gauges::Gauges;
use super::links::{allowance, longest_round_trip};
use super::report::{ClusterStatus, NodeReport};
use super::responses::{ClusterResponses, EVIDENCE_TIME, PolledMember};
use super::sites;
use super::snapshot::ClusterSnapshot;
use crate::core::collect::CollectTree;
use crate::core::id::Address;

/// A member that takes longer than this to respond is treated as not responding. The timeout allows
/// for a DNS lookup and two round trips, each of which may take 600 ms, and for one second to
/// resend a lost packet. The time that [`allowance`] adds covers a TLS handshake.
pub(crate) const MEMBER_TIMEOUT: Duration = Duration::from_secs(3);
/// The time that peers need to notice a failure. A link breaks after 500 ms without a heartbeat.
const FAILURE_DETECTION_TIME: Duration = Duration::from_secs(1);
/// How many times the poll repeats its queries while replicas disagree. The repeats give writes in
/// flight time to arrive.
const RECHECKS: u32 = 4;
const RECHECK_INTERVAL: Duration = Duration::from_millis(250);

/// A way to reach the members of a cluster. One of them, the *selected node*, lists the others.
pub(crate) trait ReportSource {
    type Error;

    /// Returns the selected node's list of members, and that node's gauges.
    async fn selected(&self) -> Result<(ClusterStatus, Gauges), Self::Error>;

    /// Returns the report of the node at `member`, or `None` if it sends none within `timeout`.
    async fn report(&self, member: Address, timeout: Duration) -> Option<NodeReport>;
}

/// Asks the selected node for the list of members, and then each member for its report. Fails only
/// if the selected node cannot be queried.
pub(crate) async fn poll<S: ReportSource>(source: &S) -> Result<ClusterResponses, S::Error> {
    let start = Instant::now();
    let (status, gauges) = source.selected().await?;
    let among_members = longest_round_trip(&gauges.links).unwrap_or_default();
    // Estimate the round trip to the selected node as half of the first request's time, because a
    // request on a new connection takes two round trips. The round trip to any member should be at
    // most that of the path through the selected node.
    let timeout = MEMBER_TIMEOUT + allowance(start.elapsed() / 2 + among_members);
    let queries = status.members.iter().map(async |member| {
        let report = query(source, member.address, timeout).await?;
        Some((member.address, PolledMember::new(report)))
    });
    let members = join_all(queries).await.into_iter().flatten().collect_map();
    let mut responses = ClusterResponses {
        status,
        members,
        denials: BTreeMap::new(),
    };
    responses.discard_foreign();
    if responses.has_silent_member() {
        sleep_until(start + FAILURE_DETECTION_TIME + allowance(among_members)).await;
        let (later, gauges) = source.selected().await?;
        responses.update_liveness(&later, gauges);
    }
    responses.measure_lag(source, timeout, among_members).await;
    Ok(responses)
}

/// Returns the report of `member`, unless another node has responded at the member's address.
async fn query(
    source: &impl ReportSource,
    member: Address,
    timeout: Duration,
) -> Option<NodeReport> {
    let report = source.report(member, timeout).await?;
    (report.status.own_address() == member).then_some(report)
}

impl ClusterResponses {
    /// Sets the `lag` of each member. A replica lags if it misses a write that another replica had
    /// at the first query.
    ///
    /// While any replica lags or holds different values, this method queries all replicas again:
    /// [`RECHECKS`] times, plus extra time in proportion to `round_trip`. It also repeats the
    /// queries briefly while all members serve clients, but the cluster has not settled yet.
    async fn measure_lag(
        &mut self,
        source: &impl ReportSource,
        timeout: Duration,
        round_trip: Duration,
    ) {
        let deadline = Instant::now() + RECHECK_INTERVAL * RECHECKS + allowance(round_trip);
        let evidence_deadline = Instant::now() + EVIDENCE_TIME + allowance(round_trip);
        let initial: Vec<Digest> = self.digests().cloned().collect();
        for recheck in 0.. {
            for member in self.members.values_mut() {
                let digest = member.report.digest.as_ref();
                let lags = initial.iter().filter_map(|other| digest?.lag_behind(other));
                member.lag = lags.min_by_key(|lag| lag.since_ms);
            }
            let is_over = |deadline| recheck >= RECHECKS && Instant::now() >= deadline;
            if (self.all_agree() || is_over(deadline))
                && (!self.expects_evidence() || is_over(evidence_deadline))
            {
                return;
            }
            sleep(RECHECK_INTERVAL).await;
            let refreshes = self.members.iter_mut().map(async |(address, member)| {
                if let Some(later) = query(source, *address, timeout).await {
                    member.refresh(later);
                }
            });
            join_all(refreshes).await;
            if let Some(selected) = self.report(self.status.own_address()) {
                self.status = selected.status.clone();
            }
        }
    }

    /// True if all members serve clients, but a condition remains that usually clears by itself: a
    /// reshard, an unfinished copy, an unreachable shard, a stalled watermark, or a Redis site that
    /// is electing its home or filling its roster.
    fn expects_evidence(&self) -> bool {
        let is_unsettled = |report: &NodeReport| {
            report.status.pending
                || report.gauges.unfinished_copy().is_some()
                || !report.gauges.unreachable_shards.is_empty()
        };
        let mut members = self.status.members.iter();
        members.all(|it| it.up && self.report(it.address).is_some_and(NodeReport::is_serving))
            && (!self.status.settled
                || self.reports().any(is_unsettled)
                || !self.stalled_members().is_empty()
                || self.has_forming_site())
    }

    fn has_forming_site(&self) -> bool {
        // The check reads no time.
        self.reports().any(|it| it.gauges.has_redis_home.is_some())
            && sites::is_any_forming(&ClusterSnapshot::new(self, 0))
    }
}
