//! One row of the member table: what this node knows about another node, and whether that node is
//! up.

use std::sync::Arc;

use super::effect::MembershipEvent;
use crate::core::Millis;
use crate::core::id::writer::Generation;
use crate::core::id::{Address, Zone};
use crate::core::membership::cluster::ClusterState;
use crate::core::membership::liveness::{Contact, LinkStatus, LivenessReport};
use crate::core::sharding::map::MapId;

/// A peer's status, which determines whether the peer is in the view.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum PeerStatus {
    /// The peer is down or was never seen, and is not in the view.
    #[default]
    Down,
    /// The peer is not up, but stays in the view until its grace period ends.
    Awaited,
    /// The peer is up and in the view.
    Up,
    /// An operator has removed the peer from the view. The peer may be up or down.
    Removed,
}

/// The failure detector's verdict on a peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
enum Liveness {
    /// The node has a link, but is not a member, and no operator has added it. Whether it is alive
    /// does not affect the view.
    #[default]
    Stranger,
    Down,
    /// The peer is listed in `VIEW`, and is within the grace period that began at start-up.
    Configured {
        until: Millis,
    },
    /// An operator has added the peer, which has until this time to respond.
    Added {
        until: Millis,
    },
    /// This node receives messages from the peer, or another, directly connected node reports
    /// receiving them.
    Up,
    /// Neither this node nor any directly connected node receives messages from the peer. The peer
    /// still counts as up until this time, so that its links can reconnect.
    Suspected {
        until: Millis,
    },
}

/// Other nodes' reports about a peer to which this node has no working link.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
enum IndirectEvidence {
    #[default]
    Unheard,
    Heard,
    /// The peer has announced its shutdown, so reports that still list it as alive are ignored.
    /// This state lasts until this node receives a message from the peer or learns of the peer's
    /// restart.
    Outdated,
}

/// This node's information about one other node. The default describes a node that is not a member
/// and has no link.
#[derive(Debug, Clone, Default)]
pub(super) struct PeerRecord {
    /// The peer's latest known generation (run); `UNKNOWN` until the peer is seen or reported.
    pub(super) generation: Generation,
    /// The zone that the peer named in its last liveness report.
    pub(super) zone: Option<Zone>,
    /// The status of this node's link to the peer. `None` before the link's first message, and
    /// after the link has stopped.
    link: Option<LinkStatus>,
    /// The peer's latest liveness report; `None` if none has arrived since the link last broke.
    report: Option<Arc<LivenessReport>>,
    /// The generation and the membership state of the last accepted heartbeat; `None` if there was
    /// none since the peer last went down.
    merged: Option<(Generation, Arc<ClusterState>)>,
    indirect_evidence: IndirectEvidence,
    liveness: Liveness,
    /// When the peer's current downtime began. `None` while the peer is up, and before the first
    /// call of [`PeerRecord::update`].
    down_since: Option<Millis>,
    /// True if the peer has ever been up, which distinguishes a return from a first appearance.
    was_up: bool,
    /// The peer's status and the generation of its heartbeats, as of the last `take_event` call.
    logged: (PeerStatus, Option<Generation>),
}

impl PeerRecord {
    /// Returns the record of a node listed in `VIEW`, whose grace period lasts until `until`.
    pub(super) fn configured(until: Millis) -> Self {
        Self {
            liveness: Liveness::Configured { until },
            logged: (PeerStatus::Awaited, None),
            ..Self::default()
        }
    }

    pub(super) fn is_stranger(&self) -> bool {
        self.liveness == Liveness::Stranger
    }

    /// Records that the node is a member, and that `generation` is its latest known run. A new
    /// generation proves that the peer has been running, so the count of the peer's downtime
    /// restarts.
    pub(super) fn record_member(&mut self, generation: Generation) {
        if self.is_stranger() {
            self.liveness = Liveness::Down;
        }
        if generation > self.generation {
            self.generation = generation;
            self.down_since = None;
            if self.indirect_evidence == IndirectEvidence::Outdated {
                self.indirect_evidence = IndirectEvidence::Unheard;
            }
        }
    }

    /// Resets the record to that of a stranger, a node that is not a member. Keeps the link status,
    /// the liveness report and the zone, because the link would not deliver them again.
    pub(super) fn make_stranger(&mut self) {
        *self = Self {
            link: self.link,
            report: self.report.take(),
            zone: self.zone.take(),
            ..Self::default()
        };
    }

    /// Gives a peer that an operator has added a grace period in which to respond. Does nothing if
    /// the peer is already up.
    pub(super) fn await_until(&mut self, until: Millis) {
        if !self.is_up() {
            self.liveness = Liveness::Added { until };
        }
    }

    /// Ends the peer's grace period, so that the peer is in the view only while it is up.
    pub(super) fn end_grace(&mut self) {
        if self.is_awaited() {
            self.liveness = Liveness::Down;
        }
    }

    pub(super) fn link(&self) -> Option<LinkStatus> {
        self.link
    }

    /// Returns the state of the link. A link that has not reported yet is pending.
    pub(super) fn contact(&self) -> Contact {
        self.link.unwrap_or_default().contact
    }

    /// Records the status of the link; `None` if the link has stopped. If the peer has announced
    /// its shutdown, the peer counts as down at once.
    pub(super) fn set_link(&mut self, link: Option<LinkStatus>) {
        let before = self.contact();
        self.link = link;
        let contact = self.contact();
        if before.is_heard() && !contact.is_heard() {
            // Discard the peer's liveness report. Otherwise the stale report would count as
            // evidence again after a reconnection, until a new report arrives.
            self.report = None;
        }
        if contact.is_heard() {
            self.indirect_evidence = IndirectEvidence::Unheard;
        } else if contact == Contact::Left && before != Contact::Left && !self.is_stranger() {
            self.indirect_evidence = IndirectEvidence::Outdated;
            self.go_down();
        }
    }

    pub(super) fn set_report(&mut self, report: Arc<LivenessReport>) {
        // A report proves that a link exists, even if the link's first status is still to come.
        self.link.get_or_insert_default();
        self.zone.clone_from(&report.zone);
        self.report = Some(report);
    }

    /// Returns the peer's liveness report, if the link to the peer works. Only then does the report
    /// count as evidence about other nodes.
    pub(super) fn valid_report(&self) -> Option<Arc<LivenessReport>> {
        self.report.clone().filter(|_| self.contact().is_heard())
    }

    /// Records what other nodes report about this peer. `is_heard` is true if any of them receives
    /// messages from the peer. `is_down` returns true if any of them considers the peer down.
    ///
    /// A report that the peer is down ends the grace period that began at start-up. Such a report
    /// does not end the grace period of a peer that an operator has added, because the operator
    /// acted in spite of such reports.
    pub(super) fn set_indirect_evidence(&mut self, is_heard: bool, is_down: impl FnOnce() -> bool) {
        self.indirect_evidence = match self.indirect_evidence {
            IndirectEvidence::Outdated => IndirectEvidence::Outdated,
            _ if is_heard => IndirectEvidence::Heard,
            _ => IndirectEvidence::Unheard,
        };
        if matches!(self.liveness, Liveness::Configured { .. }) && is_down() {
            self.end_grace();
        }
    }

    /// True if a heartbeat with this content has already been merged: the last accepted heartbeat
    /// had this generation and the same `Arc` as `state`.
    pub(super) fn has_merged(&self, generation: Generation, state: &Arc<ClusterState>) -> bool {
        let merged = self.merged.as_ref();
        merged.is_some_and(|merged| merged.0 == generation && Arc::ptr_eq(&merged.1, state))
    }

    /// Records the generation and the membership state of an accepted heartbeat.
    pub(super) fn set_merged(&mut self, generation: Generation, state: Arc<ClusterState>) {
        self.merged = Some((generation, state));
    }

    /// Returns the generation of the last accepted heartbeat since the peer last went down.
    pub(super) fn heartbeat_generation(&self) -> Option<Generation> {
        self.merged.as_ref().map(|(generation, _)| *generation)
    }

    /// Returns the active shard map in the last accepted heartbeat since the peer last went down.
    pub(super) fn active_map(&self) -> Option<MapId> {
        self.merged
            .as_ref()
            .map(|(_, state)| state.active_map().id())
    }

    /// Updates the peer's liveness. The peer is up while this node receives the peer's messages, or
    /// another node reports receiving them. When that evidence ends, the peer is suspected for
    /// `suspicion_ms`.
    pub(super) fn update(&mut self, now: Millis, suspicion_ms: u64) {
        if self.contact().is_heard() || self.indirect_evidence == IndirectEvidence::Heard {
            self.liveness = Liveness::Up;
        } else if self.liveness == Liveness::Up {
            let until = now + suspicion_ms;
            self.liveness = Liveness::Suspected { until };
        }
        self.down_since = (!self.is_up()).then(|| self.down_since.unwrap_or(now));
    }

    /// Returns the time at which the peer's grace period or suspicion timeout ends, if either is
    /// running.
    pub(super) fn deadline(&self) -> Option<Millis> {
        match self.liveness {
            Liveness::Configured { until }
            | Liveness::Added { until }
            | Liveness::Suspected { until } => Some(until),
            Liveness::Stranger | Liveness::Down | Liveness::Up => None,
        }
    }

    /// Marks the peer as down if its grace period or suspicion timeout has ended, and no other node
    /// reports receiving messages from the peer.
    pub(super) fn expire(&mut self, now: Millis) {
        if self.deadline().is_some_and(|until| until <= now)
            && self.indirect_evidence != IndirectEvidence::Heard
        {
            self.go_down();
        }
    }

    /// If the peer is suspected of having failed, moves the time at which it counts as down to
    /// `end`.
    pub(super) fn prolong_suspicion(&mut self, end: Millis) {
        if let Liveness::Suspected { until } = &mut self.liveness {
            *until = end;
        }
    }

    fn go_down(&mut self) {
        self.liveness = Liveness::Down;
        self.merged = None;
    }

    /// Returns the start of the peer's downtime; `None` if the peer is up or within its grace
    /// period.
    pub(super) fn down_since(&self) -> Option<Millis> {
        self.down_since.filter(|_| !self.is_awaited())
    }

    /// True if the peer is in the grace period that began at start-up, and an attempt to connect to
    /// the peer has failed.
    pub(super) fn is_unreached(&self) -> bool {
        matches!(self.liveness, Liveness::Configured { .. }) && self.contact() == Contact::Absent
    }

    /// Returns the start of the peer's downtime, like [`Self::down_since`]. Here, a peer also
    /// counts as down during the grace period after start-up, if an attempt to connect to the peer
    /// has failed.
    pub(super) fn unreached_since(&self) -> Option<Millis> {
        self.down_since
            .filter(|_| self.is_unreached() || !self.is_awaited())
    }

    pub(super) fn is_up(&self) -> bool {
        matches!(self.liveness, Liveness::Up | Liveness::Suspected { .. })
    }

    /// True if the peer was up at some time, and is not up now.
    pub(super) fn is_lost(&self) -> bool {
        self.was_up && !self.is_up()
    }

    fn is_awaited(&self) -> bool {
        matches!(
            self.liveness,
            Liveness::Configured { .. } | Liveness::Added { .. }
        )
    }

    /// True if the peer is up or within its grace period.
    pub(super) fn is_up_or_awaited(&self) -> bool {
        self.is_up() || self.is_awaited()
    }

    /// Returns the peer's status. `removed` is true if an operator has removed it from the view.
    pub(super) fn status(&self, removed: bool) -> PeerStatus {
        match (removed, self.is_up(), self.is_awaited()) {
            (true, _, _) => PeerStatus::Removed,
            (false, true, _) => PeerStatus::Up,
            (false, false, true) => PeerStatus::Awaited,
            (false, false, false) => PeerStatus::Down,
        }
    }

    /// Returns a log event if the peer has changed its status or restarted since the last call.
    pub(super) fn take_event(
        &mut self,
        address: Address,
        removed: bool,
    ) -> Option<MembershipEvent> {
        let status = self.status(removed);
        let generation = self.heartbeat_generation();
        let (before, generation_before) = std::mem::replace(&mut self.logged, (status, generation));
        let has_restarted = generation_before.is_some() && generation_before < generation;
        let was_up = self.was_up;
        self.was_up |= self.is_up();
        match (before, status) {
            (PeerStatus::Up, PeerStatus::Up) if has_restarted => {
                Some(MembershipEvent::Restarted(address))
            }
            (before, after) if before == after => None,
            (_, PeerStatus::Removed) => Some(MembershipEvent::Removed(address)),
            (PeerStatus::Removed, _) => Some(MembershipEvent::Readmitted(address)),
            (_, PeerStatus::Up) if was_up => Some(MembershipEvent::Returned(address)),
            (_, PeerStatus::Up) => Some(MembershipEvent::Joined(address)),
            (_, PeerStatus::Awaited) => Some(MembershipEvent::Added(address)),
            (PeerStatus::Awaited, PeerStatus::Down) => Some(MembershipEvent::GraceEnded(address)),
            (_, PeerStatus::Down) => Some(MembershipEvent::Lost(address)),
        }
    }
}
