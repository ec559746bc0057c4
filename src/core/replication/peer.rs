//! What one end does with its link to one peer: when it pushes, what it gives up, and which late answers it still uses.
//!
//! It stands on [`Link`] (may data flow?) and [`Outbox`] (what waits?). Invariants:
//! - a batch leaves only over a steady link, to a peer that was not removed;
//! - nothing waits for a peer that cannot be reached: an outage, a new life, a removal or a push that failed
//!   gives up all that waits and the batch in flight, and from there on the peer needs a join;
//! - the answer to a batch that was given up is never taken for that of a later one.
//!
//! Absent on purpose: retries, which joins make needless; the calls themselves, which the actor makes.

use crate::core::Millis;
use crate::core::causality::buffer::PushedWrite;
use crate::core::id::Address;
use crate::core::id::writer::Generation;
use crate::core::replication::link::{Link, LinkChange, LinkRules, LinkState};
use crate::core::replication::outbox::{Outbox, OutboxLimits};
use crate::core::wire::{PushRefusal, PushResponse, WriteBatch};

/// One peer, as seen over the link to it.
#[derive(Debug)]
pub struct PeerChannel {
    address: Address,
    link: Link,
    outbox: Outbox,
    removed: bool,
    push_epoch: PushEpoch,
    /// What the link was when it was last looked at.
    last_state: LinkState,
}

/// Tells a batch in flight from those that were given up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PushEpoch(u64);

/// How the link has turned since it was last looked at.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LinkTransition {
    /// In no way that matters.
    None,
    /// It broke; what waited was given up. Connections are to be closed.
    Broke,
    /// It has settled.
    Settled,
}

/// What became of a write that was to be pushed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PublishOutcome {
    /// It waits.
    Queued,
    /// It was not kept: the peer cannot be pushed to and will need a join anyway.
    Skipped,
    /// The outbox was full; all that waited is dropped, this write included.
    Overflow,
}

/// What the end of a push means.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PushOutcome {
    /// The batch was given up before; nothing has changed.
    Stale,
    /// The peer has it. Its answer kept the link alive.
    Admitted(LinkChange),
    /// It failed, and all that waited was given up.
    Failed,
}

impl PeerChannel {
    /// A peer that has not answered yet.
    pub fn new(address: Address, link: LinkRules, outbox: OutboxLimits) -> Self {
        Self {
            address,
            link: Link::new(link),
            outbox: Outbox::new(outbox),
            removed: false,
            push_epoch: PushEpoch(0),
            last_state: LinkState::Broken,
        }
    }

    /// Its address.
    pub fn address(&self) -> Address {
        self.address
    }

    /// Writes waiting for it or in flight.
    pub fn backlog(&self) -> usize {
        self.outbox.len()
    }

    // --- link ---

    /// See [`Link::answers`].
    pub fn is_reachable(&self, now: Millis) -> bool {
        self.link.is_reachable(now)
    }

    /// What the link to it may be used for.
    pub fn link_state(&self, now: Millis) -> LinkState {
        self.link.state(now)
    }

    /// Whether a join may be asked for over the link.
    pub fn may_repair(&self, now: Millis) -> bool {
        self.link.may_repair(now)
    }

    /// Whether the answer to a join that was asked for then may be used now.
    pub fn may_use_response(&self, asked: Millis, now: Millis) -> bool {
        !self.link.had_long_outage_since(asked, now)
    }

    /// Acts on a link that has turned since this was last called.
    pub fn poll_transition(&mut self, now: Millis) -> LinkTransition {
        let standing = self.link_state(now);
        match (std::mem::replace(&mut self.last_state, standing), standing) {
            (LinkState::Steady | LinkState::Settling, LinkState::Broken) => {
                self.drop_backlog();
                LinkTransition::Broke
            }
            (LinkState::Settling, LinkState::Steady) => LinkTransition::Settled,
            _ => LinkTransition::None,
        }
    }

    /// The peer has answered a heartbeat in this life; `None` if that is over.
    pub fn record_heartbeat_response(
        &mut self,
        generation: Generation,
        now: Millis,
    ) -> Option<LinkChange> {
        (generation >= self.link.peer_generation()).then(|| self.record_response(generation, now))
    }

    fn record_response(&mut self, generation: Generation, now: Millis) -> LinkChange {
        let change = self.link.record_response(now, generation);
        if matches!(change, LinkChange::Recovered(_)) {
            self.drop_backlog();
        }
        change
    }

    /// A heartbeat of the peer itself came in, which proves nothing about the way to it. True if its life was not met before: what waited was for
    /// the one before it. It should be called back, since only its answers make the link steady.
    pub fn record_inbound_heartbeat(&mut self, generation: Generation) -> bool {
        let is_new = self.link.record_generation(generation);
        if is_new {
            self.drop_backlog();
        }
        is_new
    }

    /// An operator has taken the peer out of the view, or put it back.
    pub fn set_removed(&mut self, removed: bool) {
        self.removed = removed;
        if removed {
            self.drop_backlog();
        }
    }

    // --- pushes ---

    /// A write was made here.
    pub fn publish(&mut self, pushed: PushedWrite, now: Millis) -> PublishOutcome {
        if self.removed || self.link_state(now) != LinkState::Steady {
            PublishOutcome::Skipped
        } else if self.outbox.push(pushed).is_ok() {
            PublishOutcome::Queued
        } else {
            PublishOutcome::Overflow
        }
    }

    /// What is to be sent now, if anything waits, may be sent, and no other batch is in flight.
    pub fn next_push(&mut self, now: Millis) -> Option<(PushEpoch, WriteBatch)> {
        let may_push = !self.removed && self.link_state(now) == LinkState::Steady;
        let batch = may_push.then(|| self.outbox.next_batch())??;
        Some((self.push_epoch, batch))
    }

    /// A push was answered, or failed (`None`).
    pub fn finish_push(
        &mut self,
        flight: PushEpoch,
        answer: Option<PushResponse>,
        now: Millis,
    ) -> PushOutcome {
        if flight != self.push_epoch {
            return PushOutcome::Stale;
        }
        match answer {
            Some(PushResponse::Admitted(_)) => {
                self.outbox.acknowledge();
                PushOutcome::Admitted(self.record_response(self.link.peer_generation(), now))
            }
            Some(PushResponse::Refused(_)) | None => {
                self.drop_backlog();
                PushOutcome::Failed
            }
        }
    }

    /// Why a batch of the peer is not taken now, if so. It may have lain in the kernel's queues during a cut.
    pub fn batch_refusal(&self, now: Millis) -> Option<PushRefusal> {
        if self.removed {
            Some(PushRefusal::NotServing)
        } else {
            (self.link_state(now) != LinkState::Steady).then_some(PushRefusal::Unsteady)
        }
    }

    /// Gives up what waits and what is in flight: from here on the peer needs a join.
    fn drop_backlog(&mut self) {
        self.push_epoch.0 += 1;
        self.outbox.clear();
    }
}

#[cfg(test)]
mod tests;
