//! Decides when to push writes to one peer, when to drop them, and which late responses to use.
//!
//! A [`PeerChannel`] combines a [`Link`] with an [`Outbox`]. Its invariants:
//!
//! - A batch is sent only over a steady link, to a peer that is not removed.
//! - Writes do not accumulate for an unreachable peer. An outage, a heartbeat from a new
//!   generation, a removal or a failed push drops the *backlog*: the queued writes and the batch in
//!   flight. The peer then fetches those writes by a repair.
//! - The response to a dropped batch is never mistaken for the response to a later one.
//!
//! Repairs make retries unnecessary. The network calls are made by the `PeerLink` actor.

use crate::core::Millis;
use crate::core::causality::buffer::PushedWrite;
use crate::core::id::Address;
use crate::core::id::writer::Generation;
use crate::core::replication::link::{Link, LinkChange, LinkRules, LinkState};
use crate::core::replication::outbox::{Outbox, OutboxLimits};
use crate::core::wire::{PushRefusal, PushResponse, WriteBatch};

/// The replication state for one peer: the link to it and the writes to push to it.
#[derive(Debug)]
pub struct PeerChannel {
    address: Address,
    link: Link,
    outbox: Outbox,
    removed: bool,
    push_epoch: PushEpoch,
    /// The link's state at the last call of [`PeerChannel::poll_transition`].
    last_state: LinkState,
}

/// Counts how often the queued and in-flight writes for a peer were dropped. Each push remembers
/// the count, so the channel can recognize a response to a batch that it has dropped since.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PushEpoch(u64);

/// The change of a link's state since it was last polled.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LinkTransition {
    /// No change requires action.
    None,
    /// The peer has stopped responding, and its queued and in-flight writes were dropped. The
    /// caller must close the connections to the peer.
    Broke,
    /// The wait after an outage is over, and the link may carry writes again.
    Settled,
}

/// The result of trying to queue a write for a peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PublishOutcome {
    /// The write is in the outbox.
    Queued,
    /// The write was not queued. An operator has removed the peer, or the link is down or still
    /// recovering from an outage.
    Skipped,
    /// The outbox was full. All queued writes were dropped, including this one.
    Overflow,
}

/// The result of a completed push.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PushOutcome {
    /// The batch had already been dropped; nothing was changed.
    Stale,
    /// The peer has accepted the batch. The field says how its response changed the link's state.
    Admitted(LinkChange),
    /// The push failed or was refused, and the peer's queued and in-flight writes were dropped.
    Failed,
}

impl PeerChannel {
    /// Returns the channel to a peer that has not responded yet.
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

    /// Returns the peer's address.
    pub fn address(&self) -> Address {
        self.address
    }

    /// Returns the number of writes that are queued or in flight.
    pub fn backlog(&self) -> usize {
        self.outbox.len()
    }

    /// True if the peer has responded recently; see [`Link::is_reachable`].
    pub fn is_reachable(&self, now: Millis) -> bool {
        self.link.is_reachable(now)
    }

    /// Returns whether the peer is reachable, if that is known; see [`Link::reachability`].
    pub fn reachability(&self, now: Millis) -> Option<bool> {
        self.link.reachability(now)
    }

    /// Returns the state of the link at `now`.
    pub fn link_state(&self, now: Millis) -> LinkState {
        self.link.state(now)
    }

    /// True if a repair request may be sent to the peer.
    pub fn may_repair(&self, now: Millis) -> bool {
        self.link.may_repair(now)
    }

    /// True if the caller may still use the response to a repair request that it sent at `sent_at`.
    /// A long outage of the link since that time makes the response unusable.
    pub fn may_use_response(&self, sent_at: Millis, now: Millis) -> bool {
        !self.link.had_long_outage_since(sent_at, now)
    }

    /// Returns the change of the link's state since the last call. If the link has broken, drops
    /// the queued and in-flight writes.
    pub fn poll_transition(&mut self, now: Millis) -> LinkTransition {
        let state = self.link_state(now);
        match (std::mem::replace(&mut self.last_state, state), state) {
            (LinkState::Steady | LinkState::Settling, LinkState::Broken) => {
                self.drop_backlog();
                LinkTransition::Broke
            }
            (LinkState::Settling, LinkState::Steady) => LinkTransition::Settled,
            _ => LinkTransition::None,
        }
    }

    /// Records the peer's response to a heartbeat. Returns `None`, and ignores the response, if it
    /// comes from an earlier generation (run) of the peer.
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

    /// Records a heartbeat from the peer. This does not keep the link alive, because it does not
    /// prove that this node can reach the peer.
    ///
    /// Returns true if the peer has a new generation (run). In that case, the channel drops its
    /// queued and in-flight writes. The caller should then send a heartbeat at once, because the
    /// link carries no writes until the peer responds.
    pub fn record_inbound_heartbeat(&mut self, generation: Generation) -> bool {
        let is_new = self.link.record_generation(generation);
        if is_new {
            self.drop_backlog();
        }
        is_new
    }

    /// Records whether an operator has removed the peer from the view. A removal drops the queued
    /// and in-flight writes.
    pub fn set_removed(&mut self, removed: bool) {
        self.removed = removed;
        if removed {
            self.drop_backlog();
        }
    }

    /// Queues a local write for the peer. Skips the write if an operator has removed the peer, or
    /// if the link is down or still recovering from an outage.
    pub fn publish(&mut self, pushed: PushedWrite, now: Millis) -> PublishOutcome {
        if self.removed || self.link_state(now) != LinkState::Steady {
            PublishOutcome::Skipped
        } else if self.outbox.push(pushed).is_ok() {
            PublishOutcome::Queued
        } else {
            PublishOutcome::Overflow
        }
    }

    /// Returns the next batch to send, with the epoch to pass to [`PeerChannel::finish_push`].
    /// Returns `None` if nothing is queued, a batch is in flight, or pushes are not allowed now.
    pub fn next_push(&mut self, now: Millis) -> Option<(PushEpoch, WriteBatch)> {
        let may_push = !self.removed && self.link_state(now) == LinkState::Steady;
        let batch = may_push.then(|| self.outbox.next_batch())??;
        Some((self.push_epoch, batch))
    }

    /// Records the end of a push. `response` is `None` if the call failed.
    pub fn finish_push(
        &mut self,
        epoch: PushEpoch,
        response: Option<PushResponse>,
        now: Millis,
    ) -> PushOutcome {
        if epoch != self.push_epoch {
            return PushOutcome::Stale;
        }
        match response {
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

    /// Returns why this node must refuse a batch of writes from the peer, or `None` if it may
    /// accept the batch. A batch that arrives during or shortly after an outage may be old, because
    /// the kernel may have held it during a partition.
    pub fn batch_refusal(&self, now: Millis) -> Option<PushRefusal> {
        if self.removed {
            Some(PushRefusal::NotServing)
        } else {
            (self.link_state(now) != LinkState::Steady).then_some(PushRefusal::Unsteady)
        }
    }

    /// Drops the queued writes and abandons the batch in flight. The peer must fetch these writes
    /// by a repair.
    fn drop_backlog(&mut self) {
        self.push_epoch.0 += 1;
        self.outbox.clear();
    }
}

#[cfg(test)]
mod tests;
