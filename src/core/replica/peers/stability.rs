//! Tracks causal stability: the point up to which every member has all writes (protocol §6).
//!
//! The peers' progress reports determine how far this node's watermark may rise. They also
//! determine the stable watermark, which is the least watermark of any member.
//!
//! Both values are minimums over all of [`ClusterState::members`], so neither advances while a
//! member is down. An advance cannot be undone. A report therefore counts only if its sender has
//! the same membership state and shard map as this node.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::core::Millis;
use crate::core::clock::range_state::{RangeState, RangeStates};
use crate::core::clock::watermark::Watermark;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::{Member, WriteId};
use crate::core::membership::cluster::ClusterState;
use crate::core::sharding::slots::SlotSet;
use crate::core::wire::{Heartbeat, ProgressReport};

/// The latest reports of all peers, and the stable watermark that follows from them.
#[derive(Debug, Default)]
pub struct StabilityTracker {
    peers: BTreeMap<Member, PeerReports>,
    /// The stable watermark: the least watermark of all members. It never decreases.
    stable: Watermark,
    /// The latest time at which any reported slots started without data. `origins` is recomputed
    /// when this changes.
    latest_origin: Timestamp,
    /// All slots of the cluster, grouped by the time at which they started without data, earliest
    /// first.
    origins: Vec<(Timestamp, SlotSet)>,
    /// The slots that this node holds, as of the last call of `set_held_slots`.
    held_slots: SlotSet,
    /// The peers whose latest report names any of `held_slots`.
    sharing_peers: BTreeSet<Member>,
}

/// The reports received from one peer during that peer's current generation (run).
#[derive(Debug)]
pub struct PeerReports {
    /// The peer's latest heartbeat.
    pub latest: Arc<Heartbeat>,
    /// When the latest heartbeat arrived.
    pub received_at: Millis,
    /// When the peer last sent a heartbeat with an unchanged report, as it does during a long
    /// transaction or script.
    pub repeated_at: Option<Millis>,
    /// The report in the peer's second-latest heartbeat. The peer's pushes from that time are no
    /// longer in flight: each has arrived or is lost.
    pub previous: Option<Arc<ProgressReport>>,
    /// The latest report that the peer sent while it had the same membership state as this node.
    agreed: Option<TimedReport>,
    /// The membership state that came with `agreed`.
    agreed_cluster: Option<Arc<ClusterState>>,
    /// The report whose writes this node is trying to catch up with. The target stays fixed until
    /// this node has all of those writes. The watermark can therefore advance even if this node
    /// always lags behind the peer's latest report.
    target: Option<TimedReport>,
    /// The peer's latest report for which this node has all the reported writes.
    covered: Option<TimedReport>,
    /// The peer's latest closed timestamp that this node has caught up with. The peer makes no more
    /// writes up to that timestamp, and this node has every write in the same report.
    covered_upto: Timestamp,
}

/// A report, and the time of its arrival.
#[derive(Debug, Clone)]
struct TimedReport {
    report: Arc<ProgressReport>,
    received_at: Millis,
}

impl StabilityTracker {
    /// Creates a tracker with no reports and with the stable watermark from a checkpoint.
    pub fn resumed(stable: Watermark) -> Self {
        Self {
            stable,
            ..Self::default()
        }
    }

    /// True if the sender of `heartbeat` has the same membership state as this node. Takes constant
    /// time if the heartbeat has the same `Arc` of that state as the sender's last agreeing
    /// heartbeat.
    pub fn agrees(&self, heartbeat: &Heartbeat, cluster: &ClusterState) -> bool {
        let reports = self.peers.get(&heartbeat.from.member);
        let agreed = reports.and_then(|reports| reports.agreed_cluster.as_ref());
        agreed.is_some_and(|agreed| Arc::ptr_eq(agreed, &heartbeat.cluster))
            || heartbeat.cluster.agrees_with(cluster)
    }

    /// Records a peer's heartbeat. `agrees` tells whether the peer has the same membership state as
    /// this node. If the states differ, the heartbeat cannot advance any watermark.
    pub fn record_heartbeat(&mut self, heartbeat: Arc<Heartbeat>, now: Millis, agrees: bool) {
        let from = heartbeat.from;
        let report = heartbeat.report.clone();
        let first = || PeerReports {
            latest: heartbeat.clone(),
            received_at: now,
            repeated_at: None,
            previous: None,
            agreed: None,
            agreed_cluster: None,
            target: None,
            covered: None,
            covered_upto: Timestamp::ZERO,
        };
        let reports = self.peers.entry(from.member).or_insert_with(first);
        if reports.latest.from.generation != from.generation {
            *reports = first();
        }
        // Ignore a heartbeat that a later one has overtaken.
        if reports.latest.report.closed_timestamp <= report.closed_timestamp {
            if heartbeat.raw_wall_ms > reports.latest.raw_wall_ms && report == reports.latest.report
            {
                reports.repeated_at = Some(now);
            }
            reports.previous = Some(reports.latest.report.clone());
            reports.latest = heartbeat;
            reports.received_at = now;
            if agrees {
                let report = TimedReport {
                    report,
                    received_at: now,
                };
                reports.target.get_or_insert_with(|| report.clone());
                reports.agreed = Some(report);
                reports.agreed_cluster = Some(reports.latest.cluster.clone());
            }
        }
        if reports.holds_any(&self.held_slots) {
            self.sharing_peers.insert(from.member);
        } else {
            self.sharing_peers.remove(&from.member);
        }
    }

    /// Records the slots that this node holds, for [`sharing_peers`](Self::sharing_peers).
    pub fn set_held_slots(&mut self, slots: SlotSet) {
        if slots != self.held_slots {
            let sharing = self.peers.iter().filter(|(_, it)| it.holds_any(&slots));
            self.sharing_peers = sharing.map(|(member, _)| *member).collect();
            self.held_slots = slots;
        }
    }

    /// Returns the peers whose latest report names a slot that this node holds too, in order. In a
    /// large cluster these peers are few. Only they can be asked for a repair.
    pub fn sharing_peers(&self) -> impl Iterator<Item = Member> {
        self.sharing_peers.iter().copied()
    }

    /// Prevents the reports received so far from advancing any watermark. Call this when the
    /// membership state changes or this node gains slots.
    pub fn reset_agreement(&mut self) {
        for reports in self.peers.values_mut() {
            reports.agreed = None;
            reports.target = None;
            reports.covered = None;
            reports.covered_upto = Timestamp::ZERO;
            reports.agreed_cluster = None;
        }
    }

    /// Returns the reports from `member`. Returns `None` if the member has sent none in its current
    /// generation (run), as recorded in `cluster`.
    pub fn peer(&self, member: Member, cluster: &ClusterState) -> Option<&PeerReports> {
        let reports = self.peers.get(&member);
        reports.filter(|reports| reports.latest.from.generation == cluster.generation(member))
    }

    /// True if each of `members` has sent a report in its current generation (run), and its reports
    /// satisfy `predicate`.
    pub fn all(
        &self,
        members: impl IntoIterator<Item = Member>,
        cluster: &ClusterState,
        predicate: impl Fn(&PeerReports) -> bool,
    ) -> bool {
        let mut members = members.into_iter();
        members.all(|member| self.peer(member, cluster).is_some_and(&predicate))
    }

    /// Returns the timestamp to which this node's watermark may rise. This is the least closed
    /// timestamp of any member. A member makes no more writes at or below its closed timestamp.
    ///
    /// A peer reports its closed timestamp together with the writes that it has. The timestamp
    /// counts only once `range_states` includes those writes. `own` is this node, and `closed` is
    /// this node's closed timestamp.
    pub fn closed_and_covered(
        &mut self,
        own: Member,
        closed: Timestamp,
        range_states: &RangeStates,
        cluster: &ClusterState,
    ) -> Timestamp {
        let mut least = closed;
        for member in cluster.members().filter(|member| *member != own) {
            let reports = self.peers.get_mut(&member);
            least = least.min(reports.map_or(Timestamp::ZERO, |reports| {
                reports.advance_covered(range_states)
            }));
        }
        least
    }

    /// Raises the stable watermark to the least watermark of any member, and returns the stable
    /// watermark. `own` is this node, and `watermark` is this node's watermark. The result never
    /// decreases. That is safe even if a member loses its data, because the member copies the data
    /// back before it serves again.
    ///
    /// A peer's watermark counts only once this node awaits none of the writes in the same report.
    /// One of those writes may extend the TTL of a key that would otherwise be collected.
    ///
    /// The stable watermark also does not advance until it can exceed every slot's *origin*, the
    /// time at which that slot started empty. Clients get their `base` timestamp from the stable
    /// watermark, and a `base` at or below an origin would be reported as lost data.
    pub fn stable(
        &mut self,
        own: Member,
        watermark: &Watermark,
        own_states: &RangeStates,
        cluster: &ClusterState,
    ) -> &Watermark {
        let mut least = watermark.clone();
        let is_passed = |write: WriteId| write.timestamp <= watermark.get(&write.writer.member);
        for member in cluster.members().filter(|member| *member != own) {
            let reports = self.peers.get(&member);
            let both = reports.and_then(|it| it.covered.as_ref().zip(it.agreed.as_ref()));
            let Some((covered, agreed)) = both else {
                return &self.stable;
            };
            let states = &agreed.report.range_states;
            let has_passed_all =
                (states.iter().flat_map(RangeState::unstable_writes)).all(is_passed);
            let counted = if has_passed_all { agreed } else { covered };
            least = least.meet(&counted.report.watermark);
        }
        let agreed = self.peers.values().filter_map(|it| it.agreed.as_ref());
        let reported = agreed.flat_map(|it| &it.report.range_states);
        let states: Vec<&RangeState> = reported.chain(own_states.iter()).collect();
        let origin = states
            .iter()
            .map(|it| it.history.origin)
            .max()
            .unwrap_or_default();
        if std::mem::replace(&mut self.latest_origin, origin) != origin {
            self.origins = slots_by_origin(states);
        }
        if least.highest() > origin {
            self.stable.merge(&least);
        }
        &self.stable
    }

    /// Returns the groups of slots, in any shard, that have started empty at or after `time`.
    pub fn emptied_since(&self, time: Timestamp) -> impl Iterator<Item = &SlotSet> {
        let later = self
            .origins
            .iter()
            .rev()
            .take_while(move |(origin, _)| *origin >= time);
        later.map(|(_, slots)| slots)
    }

    /// Returns the highest watermark of any slot, in `own` or in the peers' latest reports. No
    /// client has a later `base`.
    pub fn highest_watermark(&self, own: &RangeStates) -> Timestamp {
        let reported = self
            .peers
            .values()
            .flat_map(|it| &it.latest.report.range_states);
        let watermarks = reported
            .chain(own.iter())
            .map(|it| it.coverage.watermark.highest());
        watermarks.fold(self.stable.highest(), Timestamp::max)
    }

    /// Drops the reports of nodes that are no longer members.
    pub fn retain_members(&mut self, cluster: &ClusterState) {
        self.peers.retain(|member, _| cluster.is_member(*member));
        self.sharing_peers.retain(|it| cluster.is_member(*it));
    }

    /// Returns the earliest wall time in the peers' latest reports, or `None` if there are none.
    pub fn slowest_clock_ms(&self) -> Option<u64> {
        let reports = self.peers.values();
        reports.map(|reports| reports.latest.report.wall_ms).min()
    }
}

impl PeerReports {
    /// Returns the slots for which the peer has finished copying its initial data.
    pub fn bootstrapped_slots(&self) -> SlotSet {
        let states = self.latest.report.range_states.iter();
        let bootstrapped = states.filter(|it| it.bootstrapped);
        bootstrapped.fold(SlotSet::empty(), |slots, it| slots.union(&it.slots))
    }

    /// Returns the arrival time of the latest report whose writes this node has, if there is one.
    pub fn covered_at(&self) -> Option<Millis> {
        self.covered.as_ref().map(|it| it.received_at)
    }

    fn holds_any(&self, slots: &SlotSet) -> bool {
        let mut range_states = self.latest.report.range_states.iter();
        range_states.any(|it| it.slots.intersects(slots))
    }

    /// Returns the peer's latest closed timestamp that this node has caught up with. This node has
    /// caught up once `range_states` includes every write that the peer reported with that
    /// timestamp.
    fn advance_covered(&mut self, range_states: &RangeStates) -> Timestamp {
        let covers = |it: &TimedReport| includes_all(range_states.iter(), &it.report.range_states);
        if self.agreed.as_ref().is_some_and(covers) {
            self.target = self.agreed.clone();
        }
        if let Some(target) = self.target.take_if(|target| covers(target)) {
            let closed = target.report.closed_timestamp;
            self.covered_upto = self.covered_upto.max(closed);
            self.covered = Some(target);
            self.target = (self.agreed.clone()).filter(|it| it.report.closed_timestamp > closed);
        }
        self.covered_upto
    }
}

/// Groups slots by their origins, the times at which they started empty. If several nodes hold a
/// slot, the earliest origin counts.
fn slots_by_origin(mut states: Vec<&RangeState>) -> Vec<(Timestamp, SlotSet)> {
    states.retain(|it| it.history.origin > Timestamp::ZERO);
    states.sort_by_key(|it| it.history.origin);
    let mut dated = SlotSet::empty();
    let mut groups = Vec::new();
    for state in states {
        let slots = state.slots.difference(&dated);
        if !slots.is_empty() {
            dated = dated.union(&slots);
            groups.push((state.history.origin, slots));
        }
    }
    groups
}

/// True if the range states `ours` include every write of `theirs`. Compares only the slots that
/// both sides hold.
pub fn includes_all<'a>(
    ours: impl Iterator<Item = &'a RangeState>,
    theirs: &'a [RangeState],
) -> bool {
    let mut pairs = ours.flat_map(|own| theirs.iter().map(move |other| (own, other)));
    pairs.all(|(own, other)| own.includes(other))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::id::writer::Generation;
    use crate::core::testing::{member, replica, wall, writer};
    use crate::core::wire::ServingStatus;

    fn at(ms: u64) -> Timestamp {
        Timestamp::from_ms(ms)
    }

    fn watermark(ms: u64) -> Watermark {
        (1..=3).map(|n| (member(n), at(ms))).collect()
    }

    /// The range states of a node that has applied member 2's writes up to `ms`.
    fn applied(ms: u64) -> RangeStates {
        let mut range_states = replica(1, &[]).range_states().clone();
        for range_state in range_states.iter_mut() {
            range_state.coverage.clock.raise(writer(2), at(ms));
        }
        range_states
    }

    /// Returns a heartbeat from member `n`, with its closed timestamp and watermark at `closed_ms`.
    fn heartbeat(n: u16, closed_ms: u64, applied_ms: u64) -> Arc<Heartbeat> {
        let mut heartbeat = replica(n, &[]).heartbeat(ServingStatus::Serving, wall(closed_ms));
        let report = Arc::make_mut(&mut heartbeat.report);
        report.closed_timestamp = at(closed_ms);
        report.watermark = watermark(closed_ms);
        report.range_states = applied(applied_ms).iter().cloned().collect();
        Arc::new(heartbeat)
    }

    /// Returns the time in milliseconds to which member 1 may raise its watermark. Member 1 has the
    /// closed timestamp 1,000 ms, and has applied member 2's writes up to `applied_ms`.
    fn bound(tracker: &mut StabilityTracker, peers: &[u16], applied_ms: u64) -> u64 {
        let replica = replica(1, peers);
        tracker
            .closed_and_covered(
                member(1),
                at(1_000),
                &applied(applied_ms),
                replica.cluster(),
            )
            .ms()
    }

    #[test]
    fn the_watermark_is_bounded_by_the_least_closed_timestamp_of_all_members() {
        let mut tracker = StabilityTracker::default();
        assert_eq!(bound(&mut tracker, &[], 0), 1_000, "a single node");
        tracker.record_heartbeat(heartbeat(2, 700, 0), 0, true);
        assert_eq!(bound(&mut tracker, &[2, 3], 0), 0, "member 3 is silent");
        tracker.record_heartbeat(heartbeat(3, 690, 0), 0, true);
        assert_eq!(bound(&mut tracker, &[2, 3], 0), 690);
    }

    #[test]
    fn a_closed_timestamp_counts_once_the_writes_reported_with_it_are_covered() {
        let mut tracker = StabilityTracker::default();
        for (closed_ms, applied_ms) in [(100, 90), (200, 190), (300, 290)] {
            tracker.record_heartbeat(heartbeat(2, closed_ms, applied_ms), 0, true);
        }
        let bounds = [89, 90, 290].map(|applied_ms| bound(&mut tracker, &[2], applied_ms));
        assert_eq!(bounds, [0, 100, 300]);
    }

    #[test]
    fn reports_under_another_membership_state_do_not_count() {
        let mut tracker = StabilityTracker::default();
        tracker.record_heartbeat(heartbeat(2, 100, 0), 0, false);
        assert_eq!(bound(&mut tracker, &[2], 0), 0);
        tracker.record_heartbeat(heartbeat(2, 200, 0), 0, true);
        assert_eq!(bound(&mut tracker, &[2], 0), 200);
        tracker.reset_agreement();
        assert_eq!(bound(&mut tracker, &[2], 0), 0);
    }

    #[test]
    fn the_sharing_peers_follow_the_reports_the_own_slots_and_the_membership() {
        let mut tracker = StabilityTracker::default();
        let sharing = |tracker: &StabilityTracker| tracker.sharing_peers().collect::<Vec<_>>();
        tracker.record_heartbeat(heartbeat(2, 100, 0), 0, true);
        assert_eq!(sharing(&tracker), []);
        tracker.set_held_slots(SlotSet::between(0, 9));
        tracker.record_heartbeat(heartbeat(3, 100, 0), 0, true);
        assert_eq!(sharing(&tracker), [member(2), member(3)]);

        let mut without_slots = heartbeat(2, 200, 0);
        Arc::make_mut(&mut Arc::make_mut(&mut without_slots).report).range_states = Vec::new();
        tracker.record_heartbeat(without_slots, 0, true);
        assert_eq!(sharing(&tracker), [member(3)]);
        tracker.retain_members(replica(1, &[2]).cluster());
        assert_eq!(sharing(&tracker), []);
    }

    #[test]
    fn an_overtaken_heartbeat_is_ignored() {
        let mut tracker = StabilityTracker::default();
        tracker.record_heartbeat(heartbeat(2, 200, 0), 10, true);
        tracker.record_heartbeat(heartbeat(2, 100, 0), 20, true);
        assert_eq!(tracker.slowest_clock_ms(), Some(200));
        assert_eq!(tracker.peers[&member(2)].received_at, 10);
    }

    #[test]
    fn an_unchanged_membership_state_is_compared_again_after_the_own_one_has_changed() {
        let mut tracker = StabilityTracker::default();
        let heartbeat = heartbeat(2, 100, 0);
        tracker.record_heartbeat(heartbeat.clone(), 0, true);
        assert!(tracker.agrees(&heartbeat, &heartbeat.cluster));
        tracker.reset_agreement();
        assert!(!tracker.agrees(&heartbeat, replica(1, &[2, 3]).cluster()));
    }

    #[test]
    fn the_stable_watermark_is_the_least_watermark_and_never_decreases() {
        let mut tracker = StabilityTracker::default();
        let replica = replica(1, &[2, 3]);
        let stable = |tracker: &mut StabilityTracker| {
            bound(tracker, &[2, 3], 500);
            tracker
                .stable(
                    member(1),
                    &watermark(900),
                    &RangeStates::default(),
                    replica.cluster(),
                )
                .clone()
        };
        tracker.record_heartbeat(heartbeat(2, 700, 0), 0, true);
        assert!(stable(&mut tracker).is_empty());
        tracker.record_heartbeat(heartbeat(3, 800, 0), 0, true);
        assert_eq!(stable(&mut tracker), watermark(700));
        // The node lacks the writes of both reports, but its watermark has passed those of the
        // first.
        for (closed_ms, applied_ms) in [(750, 600), (780, 950)] {
            tracker.record_heartbeat(heartbeat(2, closed_ms, applied_ms), 0, true);
            assert_eq!(stable(&mut tracker), watermark(750));
        }
        tracker.reset_agreement();
        assert_eq!(stable(&mut tracker), watermark(750));
    }

    #[test]
    fn reports_of_ended_generations_and_former_members_are_not_used() {
        let mut tracker = StabilityTracker::default();
        let mut cluster = ClusterState::clone(replica(1, &[2]).cluster());
        tracker.record_heartbeat(heartbeat(2, 100, 0), 0, true);
        assert!(tracker.all([member(2)], &cluster, |_| true));
        cluster.record_generation(member(2), Generation::new(9_000, 0));
        assert!(!tracker.all([member(2)], &cluster, |_| true));
        tracker.retain_members(replica(1, &[]).cluster());
        assert_eq!(tracker.slowest_clock_ms(), None);
    }
}
