//! What the others have said, and the one place that answers "has everybody …?".
//!
//! Everybody is who belongs to the cluster, up or down, as [`Cluster::members`] has it; who is up is asked for where a node that is down must
//! not hold things up. Where a conclusion can never be taken back, only reports of nodes count that know the same cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::core::Millis;
use crate::core::causality::clock::Watermark;
use crate::core::causality::range_state::{RangeState, RangeStates};
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::Member;
use crate::core::membership::cluster::ClusterState;
use crate::core::wire::{Heartbeat, ProgressReport};

/// The last reports of the others.
#[derive(Debug, Default)]
pub struct StabilityTracker {
    peer: BTreeMap<Member, PeerReports>,
    /// Everybody has had everything up to there.
    stable: Watermark,
}

/// One other node.
#[derive(Debug)]
pub struct PeerReports {
    /// What it has said last.
    pub latest: Arc<Heartbeat>,
    /// When.
    pub received_at: Millis,
    /// What it had said a heartbeat before that: writes that were on their way then have arrived, or are lost.
    pub previous: Option<Arc<ProgressReport>>,
    /// The last report by which it agreed with this node on the cluster.
    agreed: Option<Arc<ProgressReport>>,
    /// The one that this node is about to cover.
    target: Option<Arc<ProgressReport>>,
    /// The promise that came with the last report which this node has covered.
    covered_upto: Timestamp,
}

impl StabilityTracker {
    /// Nobody was heard yet, but everybody is known to have had everything up to there.
    pub fn resumed(stable: Watermark) -> Self {
        Self {
            stable,
            ..Self::default()
        }
    }

    /// A heartbeat has come, of a node that goes by the cluster as this node knows it, or by another one.
    pub fn record_heartbeat(&mut self, heartbeat: Arc<Heartbeat>, now: Millis, agrees: bool) {
        let from = heartbeat.from;
        let report = heartbeat.report.clone();
        let known = self.peer.remove(&from.member);
        let known = known.filter(|known| known.latest.from.generation == from.generation);
        let mut heard = known.unwrap_or_else(|| PeerReports {
            latest: heartbeat.clone(),
            received_at: now,
            previous: None,
            agreed: None,
            target: None,
            covered_upto: Timestamp::ZERO,
        });
        // One that was overtaken on its way says nothing new.
        if heard.latest.report.closed_timestamp <= report.closed_timestamp {
            heard.previous = Some(heard.latest.report.clone());
            heard.latest = heartbeat;
            heard.received_at = now;
            if agrees {
                heard.target.get_or_insert_with(|| report.clone());
                heard.agreed = Some(report);
            }
        }
        self.peer.insert(from.member, heard);
    }

    /// The cluster is another one, or this node keeps more: what was said before proves nothing.
    pub fn reset_agreement(&mut self) {
        for heard in self.peer.values_mut() {
            (heard.agreed, heard.target, heard.covered_upto) = (None, None, Timestamp::ZERO);
        }
    }

    /// What somebody has said last, in the life that is known.
    pub fn peer(&self, member: Member, cluster: &ClusterState) -> Option<&PeerReports> {
        let heard = self.peer.get(&member);
        heard.filter(|heard| heard.latest.from.generation == cluster.generation(member))
    }

    /// Whether this is true of what each of them has said last.
    pub fn all(
        &self,
        members: impl IntoIterator<Item = Member>,
        cluster: &ClusterState,
        is_so: impl Fn(&PeerReports) -> bool,
    ) -> bool {
        let mut members = members.into_iter();
        members.all(|member| self.peer(member, cluster).is_some_and(&is_so))
    }

    /// Up to which stamp nobody writes any more, nor takes pushes, and this node has all that there is: the least promise of all, as far as it
    /// covers what each reported with that.
    pub fn closed_and_covered(
        &mut self,
        own: (Member, Timestamp),
        has: &RangeStates,
        cluster: &ClusterState,
    ) -> Timestamp {
        let (own, mut least) = own;
        for member in cluster.members().filter(|member| *member != own) {
            let heard = self.peer.get_mut(&member);
            least = least.min(heard.map_or(Timestamp::ZERO, |heard| heard.advance_covered(has)));
        }
        least
    }

    /// Up to where everybody has everything. It never goes back: who loses its memory has to join before it counts.
    pub fn stable(&mut self, own: (Member, Watermark), cluster: &ClusterState) -> &Watermark {
        let (own, mut least) = own;
        for member in cluster.members().filter(|member| *member != own) {
            let report = self.peer.get(&member).and_then(|it| it.agreed.as_deref());
            least = match report {
                Some(report) => least.meet(&report.watermark),
                None => Watermark::default(),
            };
        }
        self.stable.merge(&least);
        &self.stable
    }

    /// Forgets what those have said who do not belong any more.
    pub fn retain_members(&mut self, cluster: &ClusterState) {
        self.peer.retain(|member, _| cluster.is_member(*member));
    }

    /// The slowest wall clock that anybody who belongs has told of.
    pub fn slowest_clock_ms(&self) -> Option<u64> {
        let heard = self.peer.values();
        heard.map(|heard| heard.latest.report.wall_ms).min()
    }

    /// Those of whom something was heard since `since`.
    pub fn peers_heard_since(&self, since: Millis) -> BTreeSet<Member> {
        let recent = self
            .peer
            .iter()
            .filter(|(_, heard)| heard.received_at >= since);
        recent.map(|(member, _)| *member).collect()
    }
}

impl PeerReports {
    /// The promise up to which `has` covers what this node has reported.
    fn advance_covered(&mut self, has: &RangeStates) -> Timestamp {
        let covers = |report: &ProgressReport| includes_all(has.iter(), &report.range_states);
        if self.agreed.as_deref().is_some_and(covers) {
            self.target = self.agreed.clone();
        }
        if let Some(due) = self.target.take_if(|due| covers(due)) {
            self.covered_upto = self.covered_upto.max(due.closed_timestamp);
            self.target = self
                .agreed
                .clone()
                .filter(|it| it.closed_timestamp > due.closed_timestamp);
        }
        self.covered_upto
    }
}

/// Whether of the slots that both hold the first one has all that the other one has.
pub fn includes_all<'a>(
    has: impl Iterator<Item = &'a RangeState>,
    other: &'a [RangeState],
) -> bool {
    let mut pairs = has.flat_map(|own| other.iter().map(move |other| (own, other)));
    pairs.all(|(own, other)| own.includes(other))
}
