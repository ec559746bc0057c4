//! Decides when a node has caught up since its start, for `GET /ready?caught-up` (protocol §11).
//!
//! A node that resumes from its data directory serves at once, without the writes that it missed.
//! It has *caught up* with a peer once the peer has acknowledged its generation, their link is
//! steady, and it has the writes that the peer had at that acknowledgement. The target is one fixed
//! report, so a node under constant load reaches it too. The peer keeps writing during a long
//! repair, so the node then takes a new target, and repeats this for as long as each round of
//! catching up is shorter than the previous round.
//!
//! The node has caught up once that holds for every member, apart from those that have been silent
//! for [`PATIENCE_MS`]. The node keeps waiting for a silent member if that member is the only known
//! source of data which the node lacks. Once reached, the status never changes back. Otherwise a
//! partition would make a load balancer drop nodes that can still serve.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::core::Millis;
use crate::core::id::writer::{Generation, Member};
use crate::core::membership::liveness::Contact;
use crate::core::replica::Replica;
use crate::core::replica::delivery::held_slots::HeldSlots;
use crate::core::replica::peers::Peers;
use crate::core::replica::peers::stability::{PeerReports, includes_all};
use crate::core::replica::progress::stable_clocks::needs_resolving;
use crate::core::wire::{ProgressReport, ServingStatus};

/// How long the node waits for a silent member, for a link that does not become steady, and for a
/// peer's next checkpoint. A new pod's network and name lookups can take seconds to work, so a
/// refused connection does not prove that a member is down.
const PATIENCE_MS: Millis = 10_000;

/// If the node has fetched the writes of a peer's report within this time, the node counts as
/// caught up with that peer. Any writes that the node still lacks are about to arrive.
const SHORT_ROUND_MS: Millis = 1_000;

/// Whether a node has fetched the writes that it lacked at its start.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CatchUpStatus {
    /// The node is waiting for these members. The set is empty if the node waits only for its
    /// bootstrap.
    Awaiting(BTreeSet<Member>),
    /// The node has caught up. The status never changes again.
    CaughtUp,
}

/// Tracks the progress of a starting [`Replica`] until it has fetched the writes that its peers
/// had.
#[derive(Debug)]
pub(crate) struct CatchUp {
    started_at: Millis,
    peers: BTreeMap<Member, PeerProgress>,
    status: CatchUpStatus,
}

/// How far the node is in catching up with one peer.
#[derive(Debug, Default)]
struct PeerProgress {
    /// When the peer was last able to supply writes; `None` if it never was.
    heard_at: Option<Millis>,
    /// The writes to fetch from the peer; `None` until the peer's current generation has
    /// acknowledged this node's generation.
    target: Option<CatchUpTarget>,
    is_caught_up: bool,
}

/// The writes that the node must get from one generation of a peer.
#[derive(Debug)]
struct CatchUpTarget {
    generation: Generation,
    /// When the node noticed the peer's acknowledgement.
    acknowledged_at: Millis,
    /// The peer's wall time when this node noticed the acknowledgement.
    wall_ms: u64,
    /// The first report that includes the writes which the peer had when it acknowledged this
    /// node's generation; `None` until that report arrives.
    report: Option<Arc<ProgressReport>>,
    /// When `report` was chosen.
    chosen_at: Millis,
    /// How long the node took to fetch the writes of the previous `report`, if there was one.
    previous_round_ms: Option<Millis>,
}

impl CatchUp {
    /// Returns the state of a node that starts at `now`.
    pub(crate) fn new(now: Millis) -> Self {
        Self {
            started_at: now,
            peers: BTreeMap::new(),
            status: CatchUpStatus::Awaiting(BTreeSet::new()),
        }
    }

    /// Returns the result of the last [`update`](Self::update).
    pub(crate) fn status(&self) -> &CatchUpStatus {
        &self.status
    }

    /// Updates the catch-up status by comparing the writes of `replica` with its peers' reports.
    pub(crate) fn update(&mut self, replica: &Replica, now: Millis) {
        debug_assert_ne!(self.status, CatchUpStatus::CaughtUp, "the result is final");
        self.peers.retain(|it, _| replica.cluster().is_member(*it));
        for member in replica.peers.others() {
            let peer = self.peers.entry(member).or_default();
            peer.update(replica, member, now);
        }
        let mut awaited = self.awaited(replica, now);
        let is_complete = replica.has_complete_copy();
        if !is_complete {
            awaited.extend(replica.bootstrap.awaited());
        }
        self.status = if awaited.is_empty() && is_complete && replica.is_bootstrapped() {
            self.peers.clear();
            CatchUpStatus::CaughtUp
        } else {
            CatchUpStatus::Awaiting(awaited)
        };
    }

    fn awaited(&self, replica: &Replica, now: Millis) -> BTreeSet<Member> {
        let is_alone = !self.peers.values().any(|peer| peer.is_caught_up);
        let matches_an_owner = replica
            .peers
            .other_owners()
            .any(|it| self.peers.get(&it).is_some_and(|peer| peer.is_caught_up));
        let is_awaited = |member: Member, peer: &PeerProgress| {
            // A node that cannot connect to any peer, because of its protocol version or cluster
            // secret, must not count as caught up. Its readiness probe then halts a rolling update
            // that would split the cluster. Once the node has caught up with some peer, it does not
            // wait for incompatible peers.
            let is_shut_out = is_alone && replica.link(member).contact.is_mismatch();
            let silence_ms = now - peer.heard_at.unwrap_or(self.started_at);
            let is_only_source =
                !matches_an_owner && lacks_writes_of(&replica.peers, &replica.slots, member);
            !peer.is_caught_up && (silence_ms < PATIENCE_MS || is_shut_out || is_only_source)
        };
        let awaited = self
            .peers
            .iter()
            .filter(|(it, peer)| is_awaited(**it, peer));
        awaited.map(|(member, _)| *member).collect()
    }
}

/// True if the last report of `peer` has writes that this replica lacks in the slots that the
/// active shard map assigns to this node. A peer that an operator has removed does not count.
fn lacks_writes_of(peers: &Peers, slots: &HeldSlots, peer: Member) -> bool {
    let reports = peers.reports(peer);
    let Some(reports) = reports.filter(|it| it.latest.report.status != ServingStatus::Removed)
    else {
        return false;
    };
    let own: Vec<_> = slots.assigned().within(&peers.owned_slots()).collect();
    !includes_all(own.iter(), &reports.latest.report.range_states)
}

impl PeerProgress {
    fn update(&mut self, replica: &Replica, member: Member, now: Millis) {
        let reports = replica.peers.reports(member);
        let status = reports.map(|it| it.latest.report.status);
        let is_leaving = matches!(
            status,
            Some(ServingStatus::Removed | ServingStatus::Stopping)
        );
        let contact = replica.link(member).contact;
        if self.is_caught_up || is_leaving || !contact.is_heard() {
            return;
        }
        self.heard_at = Some(now);
        let own = replica.identity();
        let knows_this_run =
            |it: &&PeerReports| it.latest.cluster.generation(own.member) == own.generation;
        let Some(reports) = reports.filter(knows_this_run) else {
            return;
        };
        // A peer that has restarted may have lost the writes that it reported.
        (self.target).take_if(|target| target.generation != reports.latest.from.generation);
        let target = self
            .target
            .get_or_insert_with(|| CatchUpTarget::new(reports, now));
        target.choose_report(replica, reports, now);
        let is_usable = contact == Contact::Steady || target.is_overdue(now);
        if is_usable && target.is_reached(replica) && target.renew(now) {
            target.choose_report(replica, reports, now);
        }
        self.is_caught_up = is_usable && target.is_reached(replica);
    }
}

impl CatchUpTarget {
    fn new(reports: &PeerReports, now: Millis) -> Self {
        Self {
            generation: reports.latest.from.generation,
            acknowledged_at: now,
            wall_ms: reports.latest.report.wall_ms,
            report: None,
            chosen_at: now,
            previous_round_ms: None,
        }
    }

    fn is_overdue(&self, now: Millis) -> bool {
        now - self.acknowledged_at >= PATIENCE_MS
    }

    /// Takes the peer's latest report as the target, if there is no target yet and the report is
    /// recent.
    ///
    /// A peer reports its last checkpoint, which may be older than the peer's acknowledgement. A
    /// closed timestamp trails the wall time by at least a fixed margin, so the report's closed
    /// timestamp plus that margin is a lower bound on the checkpoint's time. The closed timestamp
    /// stands still while a member is down, so any report is accepted after `PATIENCE_MS`.
    fn choose_report(&mut self, replica: &Replica, reports: &PeerReports, now: Millis) {
        let report = &reports.latest.report;
        let made_after_ms = report.closed_timestamp.ms() + replica.watermarks.margin_ms();
        let is_recent = made_after_ms >= self.wall_ms || self.is_overdue(now);
        // A report is usable only if this replica knows all entries of the report's vector clocks.
        // Otherwise the replica could never confirm that it has the report's writes.
        let is_readable =
            !(report.range_states.iter()).any(|it| needs_resolving(&replica.slots, it));
        if is_recent && is_readable && self.report.is_none() {
            self.report = Some(report.clone());
            self.chosen_at = now;
        }
    }

    /// Drops the current target report, whose writes the node now has, if another round of catching
    /// up is worthwhile. That holds while rounds are long but getting shorter. Returns true if the
    /// target was dropped.
    fn renew(&mut self, now: Millis) -> bool {
        let round_ms = now - self.chosen_at;
        let previous_ms = self.previous_round_ms.replace(round_ms);
        let is_closing_in = previous_ms.is_none_or(|it| round_ms + SHORT_ROUND_MS <= it);
        self.report
            .take_if(|_| round_ms > SHORT_ROUND_MS && is_closing_in)
            .is_some()
    }

    fn is_reached(&self, replica: &Replica) -> bool {
        let report = self.report.as_ref();
        report.is_some_and(|it| includes_all(replica.range_states().iter(), &it.range_states))
    }
}
