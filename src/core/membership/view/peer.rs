//! What one node believes about one configured member.

use super::MembershipEvent;
use crate::core::Millis;
use crate::core::id::Address;
use crate::core::id::writer::Generation;
use crate::core::membership::swim::Identity;

/// Where a member stands, as far as the view is concerned.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum PeerStatus {
    /// Down, or never seen: not in the view.
    Down,
    /// Not seen up, but given the benefit of the doubt: in the view.
    Awaited,
    /// In the view.
    Up,
    /// Out by an operator's decision, up or not.
    Removed,
}

/// A configured member other than this node.
#[derive(Debug, Clone)]
pub(super) struct PeerRecord {
    /// Its latest life known; `UNKNOWN` until it was met or somebody reported it.
    pub(super) generation: Generation,
    /// SWIM says that it is up.
    pub(super) up: bool,
    /// Since when it is not up; `None` while it is, and before that was first looked at.
    down_since: Option<Millis>,
    /// Until when it is in the view without being up; `None` when that is over.
    awaited_until: Option<Millis>,
    /// The identity that SWIM last reported down: the same news do not end a later grace.
    reported_down: Option<Identity>,
    /// It was up before, so its next coming is a return.
    was_up: bool,
    /// Standing and life when events were last derived.
    reported: (PeerStatus, Generation),
}

impl PeerRecord {
    fn new(awaited_until: Option<Millis>, told: PeerStatus) -> Self {
        Self {
            generation: Generation::UNKNOWN,
            up: false,
            down_since: None,
            awaited_until,
            reported_down: None,
            was_up: false,
            reported: (told, Generation::UNKNOWN),
        }
    }

    /// A member of `VIEW`, in the view from the start.
    pub(super) fn configured(awaited_until: Millis) -> Self {
        Self::new(Some(awaited_until), PeerStatus::Awaited)
    }

    /// One that nobody named: met, heard or reported.
    pub(super) fn discovered() -> Self {
        Self::new(None, PeerStatus::Down)
    }

    /// Keeps it in the view until then, though it is not up.
    pub(super) fn await_until(&mut self, until: Millis) {
        self.awaited_until = Some(until);
    }

    /// Is not impressed by news that it is down in this identity: they are older than the wish to see it.
    pub(super) fn ignore_down_report(&mut self, identity: Identity) {
        self.reported_down = Some(identity);
    }

    /// Ends its grace.
    pub(super) fn end_grace(&mut self) {
        self.awaited_until = None;
    }

    /// Learns of a life of it. A later one shows that it has run, so its time down begins again.
    pub(super) fn record_generation(&mut self, generation: Generation) {
        self.down_since = self.down_since.filter(|_| generation <= self.generation);
        self.generation = self.generation.max(generation);
    }

    /// Takes over what SWIM believes. Being seen ends the grace, and so does the *news* of being down.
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

    /// When its grace ends, if it has one.
    pub(super) fn awaited_until(&self) -> Option<Millis> {
        self.awaited_until
    }

    /// Ends a grace that is over by `now`, and notes since when it is not up.
    pub(super) fn advance(&mut self, now: Millis) {
        self.awaited_until = self.awaited_until.filter(|until| *until > now);
        self.down_since = (!self.up).then(|| self.down_since.unwrap_or(now));
    }

    /// Since when it is down; `None` if it is up, or may still come.
    pub(super) fn down_since(&self) -> Option<Millis> {
        self.down_since.filter(|_| self.awaited_until.is_none())
    }

    /// Whether there is reason to keep it whoever it is.
    pub(super) fn is_up_or_awaited(&self) -> bool {
        self.up || self.awaited_until.is_some()
    }

    /// Where it stands, given whether a removal mark covers it.
    pub(super) fn status(&self, removed: bool) -> PeerStatus {
        match (removed, self.up, self.awaited_until) {
            (true, _, _) => PeerStatus::Removed,
            (false, true, _) => PeerStatus::Up,
            (false, false, Some(_)) => PeerStatus::Awaited,
            (false, false, None) => PeerStatus::Down,
        }
    }

    /// What happened to it since this was last asked.
    pub(super) fn take_event(
        &mut self,
        address: Address,
        removed: bool,
    ) -> Option<MembershipEvent> {
        let now = (self.status(removed), self.generation);
        let (before, generation_before) = std::mem::replace(&mut self.reported, now);
        let was_up = self.was_up;
        self.was_up |= self.up;
        match (before, now.0) {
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
