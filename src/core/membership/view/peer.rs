//! Tracks the status of one peer, and produces a log event when that status changes.

use super::effect::MembershipEvent;
use crate::core::Millis;
use crate::core::id::Address;
use crate::core::id::writer::Generation;
use crate::core::membership::swim::Identity;

/// A peer's status, which determines whether it is in the view.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum PeerStatus {
    /// The peer is down or was never seen, and is not in the view.
    Down,
    /// The peer is not up, but stays in the view until its grace period ends.
    Awaited,
    /// The peer is up and in the view.
    Up,
    /// An operator has removed the peer from the view. It may be up or down.
    Removed,
}

/// This node's liveness information about one other node.
#[derive(Debug, Clone)]
pub(super) struct PeerRecord {
    /// The peer's latest known generation (run); `UNKNOWN` until the peer is seen or reported.
    pub(super) generation: Generation,
    /// True if SWIM reports the peer up.
    pub(super) up: bool,
    /// When the peer's current downtime began. `None` while the peer is up, and before the first
    /// call of [`PeerRecord::advance`].
    down_since: Option<Millis>,
    /// The end of the peer's grace period, if it has one. Until then, the peer stays in the view
    /// even if it is not up.
    awaited_until: Option<Millis>,
    /// The identity under which SWIM last reported the peer down. If SWIM repeats that report, the
    /// record ignores it, so that old news does not end a new grace period.
    reported_down: Option<Identity>,
    /// True if the peer has ever been up, which distinguishes a return from a first appearance.
    was_up: bool,
    /// The peer's status and generation as of the last `take_event` call.
    reported: (PeerStatus, Generation),
}

impl PeerRecord {
    fn new(awaited_until: Option<Millis>, status: PeerStatus) -> Self {
        Self {
            generation: Generation::UNKNOWN,
            up: false,
            down_since: None,
            awaited_until,
            reported_down: None,
            was_up: false,
            reported: (status, Generation::UNKNOWN),
        }
    }

    /// Returns the record of a node listed in `VIEW`, which starts with a grace period.
    pub(super) fn configured(awaited_until: Millis) -> Self {
        Self::new(Some(awaited_until), PeerStatus::Awaited)
    }

    /// Returns the record of a node that is not listed in `VIEW`, without a grace period.
    pub(super) fn discovered() -> Self {
        Self::new(None, PeerStatus::Down)
    }

    /// Starts a grace period, which keeps the peer in the view until `until` even if it is not up.
    pub(super) fn await_until(&mut self, until: Millis) {
        self.awaited_until = Some(until);
    }

    /// Makes the record ignore SWIM's report that `identity` is down. That report would otherwise
    /// end the grace period, during which the peer stays in the view without responding.
    pub(super) fn ignore_down_report(&mut self, identity: Identity) {
        self.reported_down = Some(identity);
    }

    /// Ends the peer's grace period, so that it is in the view only while it is up.
    pub(super) fn end_grace(&mut self) {
        self.awaited_until = None;
    }

    /// Records a generation (run) of the peer. A new generation proves that the peer has been
    /// running, so it restarts the count of the peer's downtime.
    pub(super) fn record_generation(&mut self, generation: Generation) {
        self.down_since = self.down_since.filter(|_| generation <= self.generation);
        self.generation = self.generation.max(generation);
    }

    /// Records whether SWIM considers the peer up. The grace period ends if the peer is up, or if
    /// this is a new report that it is down.
    pub(super) fn observe(&mut self, identity: Identity, up: bool) {
        self.record_generation(identity.generation);
        self.up = up;
        if up {
            self.awaited_until = None;
            self.reported_down = None;
        } else if self.reported_down != Some(identity) {
            self.awaited_until = None;
            self.reported_down = Some(identity);
        }
    }

    /// Returns the end of the peer's grace period, if it has one.
    pub(super) fn awaited_until(&self) -> Option<Millis> {
        self.awaited_until
    }

    /// Ends the grace period if it has expired by `now`, and records the start of any downtime.
    pub(super) fn advance(&mut self, now: Millis) {
        self.awaited_until = self.awaited_until.filter(|until| *until > now);
        self.down_since = (!self.up).then(|| self.down_since.unwrap_or(now));
    }

    /// Returns the start of the peer's downtime; `None` if it is up or within its grace period.
    pub(super) fn down_since(&self) -> Option<Millis> {
        self.down_since.filter(|_| self.awaited_until.is_none())
    }

    /// True if the peer is up or within its grace period.
    pub(super) fn is_up_or_awaited(&self) -> bool {
        self.up || self.awaited_until.is_some()
    }

    /// Returns the peer's status. `removed` is true if an operator has removed it from the view.
    pub(super) fn status(&self, removed: bool) -> PeerStatus {
        match (removed, self.up, self.awaited_until) {
            (true, _, _) => PeerStatus::Removed,
            (false, true, _) => PeerStatus::Up,
            (false, false, Some(_)) => PeerStatus::Awaited,
            (false, false, None) => PeerStatus::Down,
        }
    }

    /// Returns a log event if the peer's status or generation has changed since the last call.
    pub(super) fn take_event(
        &mut self,
        address: Address,
        removed: bool,
    ) -> Option<MembershipEvent> {
        let current = (self.status(removed), self.generation);
        let (before, generation_before) = std::mem::replace(&mut self.reported, current);
        let was_up = self.was_up;
        self.was_up |= self.up;
        match (before, current.0) {
            (PeerStatus::Up, PeerStatus::Up) if generation_before < self.generation => {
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
