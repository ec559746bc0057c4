//! The members' responses to a [poll](super::poll), and what follows from comparing them.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::digest::{Digest, Lag};
use super::gauges::Gauges;
use super::home_groups::{HomeGroup, groups_of};
use super::links::{allowance, longest_round_trip};
use super::report::{ClusterStatus, CredentialFailure, NodeReport};
use crate::core::id::Address;

/// How long the poll waits for a cluster that has just started or changed to pass all health
/// checks.
pub(super) const EVIDENCE_TIME: Duration = Duration::from_secs(2);
/// The maximum age of a stable watermark that counts as recent. The stable watermark is the least
/// of all members' watermarks, so a recent stable watermark proves that every member's watermark
/// advances.
const STABLE_AGE_MAX: Duration = Duration::from_secs(10);
/// The number of successive progress reports between peers that it takes to raise the stable
/// watermark.
const REPORTS_PER_ADVANCE: u32 = 4;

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

impl PolledMember {
    pub(super) fn new(report: NodeReport) -> Self {
        Self {
            report,
            lag: None,
            is_unchanged: true,
            has_advanced: false,
        }
    }

    /// Updates this member from a later report. Keeps the previous digest or gauges if the later
    /// report lacks them.
    pub(super) fn refresh(&mut self, later: NodeReport) {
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
    pub(super) fn has_silent_member(&self) -> bool {
        let mut members = self.status.members.iter();
        members.any(|it| it.up && !self.members.contains_key(&it.address))
    }

    /// Discards the responses that came from nodes of another cluster. Such a node may have taken
    /// over a member's address. The gauges of the selected node name these addresses.
    pub(super) fn discard_foreign(&mut self) {
        let selected = self.status.own_address();
        let report = self.report(selected);
        let foreign = report.map_or_else(Vec::new, |report| report.gauges.foreign_peers());
        (self.members).retain(|address, _| *address == selected || !foreign.contains(address));
    }

    /// Updates which members are up, from a newer response of the selected node. Ignores members
    /// that appear only in that response.
    pub(super) fn update_liveness(&mut self, later: &ClusterStatus, gauges: Gauges) {
        for member in &mut self.status.members {
            member.up = later.member(member.address).is_some_and(|now| now.up);
        }
        if let Some(selected) = self.members.get_mut(&later.own_address()) {
            selected.report.gauges = gauges;
        }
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
    pub(super) fn all_agree(&self) -> bool {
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

    pub(super) fn digests(&self) -> impl Iterator<Item = &Digest> {
        self.reports().filter_map(|report| report.digest.as_ref())
    }
}
