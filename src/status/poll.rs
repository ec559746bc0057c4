//! Queries all members of a cluster concurrently, and queries them again while they disagree.
//!
//! The time limits in this module assume a fast network. On a slower network, each is extended by a
//! multiple of the round-trip time (see [`allowance`]).

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep, sleep_until};

use super::digest::{Digest, Lag};
use super::gauges::Gauges;
use super::home_groups::{HomeGroup, groups_of};
use super::links::{allowance, longest_round_trip};
use super::report::{ClusterStatus, CredentialFailure, NodeReport};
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
/// How long the poll waits for a cluster that has just started or changed to pass all health
/// checks.
const EVIDENCE_TIME: Duration = Duration::from_secs(2);
/// The maximum age of a stable watermark that counts as recent. The stable watermark is the least
/// of all members' watermarks, so a recent stable watermark proves that every member's watermark
/// advances.
const STABLE_AGE_MAX: Duration = Duration::from_secs(10);
/// The number of successive progress reports between peers that it takes to raise the stable
/// watermark.
const REPORTS_PER_ADVANCE: u32 = 4;

/// A way to reach the members of a cluster. One of them, the *selected node*, lists the others.
pub(crate) trait ReportSource {
    type Error;

    /// Returns the selected node's list of members, and that node's gauges.
    async fn selected(&self) -> Result<(ClusterStatus, Gauges), Self::Error>;

    /// Returns the report of the node at `member`, or `None` if it sends none within `timeout`.
    async fn report(&self, member: Address, timeout: Duration) -> Option<NodeReport>;
}

/// The responses of all members.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct ClusterResponses {
    /// The list of members, as reported by the selected node.
    pub(crate) status: ClusterStatus,
    /// The members that have responded.
    pub(crate) members: BTreeMap<Address, PolledMember>,
    /// The members that reject the credentials of `causet status`, with the reason. Only the
    /// command fills this map, because a node does not have the command's credentials.
    #[serde(skip)]
    pub(crate) denials: BTreeMap<Address, CredentialFailure>,
}

/// A member's latest report, and the result of comparing that report with the other members'
/// reports.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct PolledMember {
    pub(super) report: NodeReport,
    /// This replica's largest lag behind any other replica. `None` if this replica misses no write.
    pub(super) lag: Option<Lag>,
    /// True if the replica's values have not changed since the first query. Values are compared
    /// only between such replicas, because an expiring key makes replicas differ briefly.
    pub(super) is_unchanged: bool,
    /// True if the replica's watermark has risen since the first query.
    has_advanced: bool,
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

impl PolledMember {
    fn new(report: NodeReport) -> Self {
        Self {
            report,
            lag: None,
            is_unchanged: true,
            has_advanced: false,
        }
    }

    /// Updates this member from a later report. Keeps the previous digest or gauges if the later
    /// report lacks them.
    fn refresh(&mut self, later: NodeReport) {
        self.report.status = later.status;
        self.report.readiness = later.readiness;
        if let Some(digest) = later.digest {
            let previous = self.report.digest.as_ref();
            self.is_unchanged &= previous.is_some_and(|old| !old.values_differ(&digest));
            self.has_advanced |= previous.is_some_and(|old| digest.has_advanced_since(old));
            self.report.digest = Some(digest);
        }
        if !later.gauges.is_empty() {
            self.report.gauges = later.gauges;
        }
    }
}

impl ClusterResponses {
    /// Returns the report of the member at `address`, if it responded.
    pub(super) fn report(&self, address: Address) -> Option<&NodeReport> {
        Some(&self.members.get(&address)?.report)
    }

    pub(crate) fn reports(&self) -> impl Iterator<Item = &NodeReport> {
        self.members.values().map(|member| &member.report)
    }

    /// Returns the members that are up and lack a write that some member had in the `earlier` poll.
    /// Each member is paired with the hash of its stored values. The hash changes while the member
    /// catches up.
    pub(crate) fn lagging_behind(&self, earlier: &Self) -> Vec<(Address, String)> {
        let up = self.status.members.iter().filter(|it| it.up);
        let lagging = up.filter_map(|member| {
            let digest = self.report(member.address)?.digest.as_ref()?;
            let lags = earlier.digests().any(|it| digest.lag_behind(it).is_some());
            lags.then(|| (member.address, digest.hash.clone()))
        });
        lagging.collect()
    }

    /// True if the selected node considers a member up, but that member has not responded.
    fn has_silent_member(&self) -> bool {
        let mut members = self.status.members.iter();
        members.any(|it| it.up && !self.members.contains_key(&it.address))
    }

    /// Discards the responses that came from nodes of another cluster. Such a node may have taken
    /// over a member's address. The gauges of the selected node name these addresses.
    fn discard_foreign(&mut self) {
        let selected = self.status.own_address();
        let report = self.report(selected);
        let foreign = report.map_or_else(Vec::new, |report| report.gauges.foreign_peers());
        (self.members).retain(|address, _| *address == selected || !foreign.contains(address));
    }

    /// Updates which members are up, from a newer response of the selected node. Ignores members
    /// that appear only in that response.
    fn update_liveness(&mut self, later: &ClusterStatus, gauges: Gauges) {
        for member in &mut self.status.members {
            member.up = later.member(member.address).is_some_and(|now| now.up);
        }
        if let Some(selected) = self.members.get_mut(&later.own_address()) {
            selected.report.gauges = gauges;
        }
    }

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

    /// Returns the shard owners whose watermark is old and has not risen during the poll. An old
    /// watermark alone does not prove a stall, because a watermark follows the slowest wall clock.
    pub(super) fn stalled_members(&self) -> Vec<Address> {
        let gauges = || self.reports().map(|report| &report.gauges);
        let round_trip = gauges()
            .filter_map(|it| longest_round_trip(&it.links))
            .max();
        let interval = gauges().map(|it| it.report_interval).max();
        let advance_time = interval.unwrap_or_default() * REPORTS_PER_ADVANCE;
        let age_max = STABLE_AGE_MAX + advance_time + allowance(round_trip.unwrap_or_default());
        let is_stale = |report: &NodeReport| {
            let digest = report.digest.as_ref().filter(|it| it.domain != "none")?;
            let age_s = report.gauges.stable_age_s?;
            // A node reports the age 0 until its watermark first advances, so the age cannot reveal
            // a stall before then. Count a node that has no watermark yet as stalled, but only if
            // the poll lasts long enough for a first advance.
            let is_overdue = digest.watermarks.is_empty() && advance_time <= EVIDENCE_TIME;
            Some(is_overdue || age_s > age_max.as_secs())
        };
        let members = self.members.iter().filter(|(_, it)| !it.has_advanced);
        let stalled = members.filter(|(_, it)| is_stale(&it.report) == Some(true));
        stalled.map(|(address, _)| *address).collect()
    }

    /// True if every replica that serves clients has sent its digest, no replica misses a write,
    /// replicas with the same writes hold the same values, and no Redis home is disputed.
    fn all_agree(&self) -> bool {
        let mut members = self.members.values();
        let diverges = |one| self.digests().any(|other| other.diverges_from(one));
        members.all(|member| member.lag.is_none() && !member.report.lacks_digest())
            && !self.digests().any(diverges)
            && !self.has_disputed_home()
    }

    /// True if nodes disagree on their Redis home (the node that runs their Redis commands), as
    /// happens during a handover.
    fn has_disputed_home(&self) -> bool {
        let members = self.members.iter();
        let gauges = members.map(|(address, it)| (*address, &it.report.gauges));
        groups_of(gauges).values().any(HomeGroup::is_split)
    }

    fn digests(&self) -> impl Iterator<Item = &Digest> {
        self.reports().filter_map(|report| report.digest.as_ref())
    }
}
