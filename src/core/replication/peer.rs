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
use crate::core::causality::buffer::Pushed;
use crate::core::id::Address;
use crate::core::id::writer::Generation;
use crate::core::replication::link::{Change, Link, LinkRules, Standing};
use crate::core::replication::outbox::{Outbox, OutboxLimits};
use crate::core::wire::{Batch, PushAnswer, PushRefusal};

/// One peer, as seen over the link to it.
#[derive(Debug)]
pub struct Peer {
    address: Address,
    link: Link,
    outbox: Outbox,
    removed: bool,
    flight: Flight,
    /// What the link was when it was last looked at.
    was: Standing,
}

/// Tells a batch in flight from those that were given up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Flight(u64);

/// How the link has turned since it was last looked at.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Turn {
    /// In no way that matters.
    None,
    /// It broke; what waited was given up. Connections are to be closed.
    Broke,
    /// It has settled.
    Steadied,
}

/// What became of a write that was to be pushed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Published {
    /// It waits.
    Waiting,
    /// It was not kept: the peer cannot be pushed to and will need a join anyway.
    Skipped,
    /// The outbox was full; all that waited is dropped, this write included.
    Overflow,
}

/// What the end of a push means.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ended {
    /// The batch was given up before; nothing has changed.
    Late,
    /// The peer has it. Its answer kept the link alive.
    Admitted(Change),
    /// It failed, and all that waited was given up.
    GivenUp,
}

impl Peer {
    /// A peer that has not answered yet.
    pub fn new(address: Address, link: LinkRules, outbox: OutboxLimits) -> Self {
        Self {
            address,
            link: Link::new(link),
            outbox: Outbox::new(outbox),
            removed: false,
            flight: Flight(0),
            was: Standing::Broken,
        }
    }

    /// Its address.
    pub fn address(&self) -> Address {
        self.address
    }

    /// Writes waiting for it or in flight.
    pub fn waiting(&self) -> usize {
        self.outbox.len()
    }

    // --- link ---

    /// See [`Link::answers`].
    pub fn answers(&self, now: Millis) -> bool {
        self.link.answers(now)
    }

    /// What the link to it may be used for.
    pub fn standing(&self, now: Millis) -> Standing {
        self.link.standing(now)
    }

    /// Whether a join may be asked for over the link.
    pub fn may_join(&self, now: Millis) -> bool {
        self.link.may_join(now)
    }

    /// Whether the answer to a join that was asked for then may be used now.
    pub fn may_use(&self, asked: Millis, now: Millis) -> bool {
        !self.link.was_out_since(asked, now)
    }

    /// Acts on a link that has turned since this was last called.
    pub fn look(&mut self, now: Millis) -> Turn {
        let standing = self.standing(now);
        match (std::mem::replace(&mut self.was, standing), standing) {
            (Standing::Steady | Standing::Settling, Standing::Broken) => {
                self.give_up();
                Turn::Broke
            }
            (Standing::Settling, Standing::Steady) => Turn::Steadied,
            _ => Turn::None,
        }
    }

    /// The peer has answered a heartbeat in this life; `None` if that is over.
    pub fn answered(&mut self, generation: Generation, now: Millis) -> Option<Change> {
        (generation >= self.link.peer_generation()).then(|| self.heard(generation, now))
    }

    fn heard(&mut self, generation: Generation, now: Millis) -> Change {
        let change = self.link.answered(now, generation);
        if matches!(change, Change::Answering(_)) {
            self.give_up();
        }
        change
    }

    /// A heartbeat of the peer itself came in, which proves nothing about the way to it. True if its life was not met before: what waited was for
    /// the one before it. It should be called back, since only its answers make the link steady.
    pub fn called(&mut self, generation: Generation) -> bool {
        let is_new = self.link.met(generation);
        if is_new {
            self.give_up();
        }
        is_new
    }

    /// An operator has taken the peer out of the view, or put it back.
    pub fn set_removed(&mut self, removed: bool) {
        self.removed = removed;
        if removed {
            self.give_up();
        }
    }

    // --- pushes ---

    /// A write was made here.
    pub fn publish(&mut self, pushed: Pushed, now: Millis) -> Published {
        if self.removed || self.standing(now) != Standing::Steady {
            Published::Skipped
        } else if self.outbox.push(pushed).is_ok() {
            Published::Waiting
        } else {
            Published::Overflow
        }
    }

    /// What is to be sent now, if anything waits, may be sent, and no other batch is in flight.
    pub fn next_push(&mut self, now: Millis) -> Option<(Flight, Batch)> {
        let may_push = !self.removed && self.standing(now) == Standing::Steady;
        let batch = may_push.then(|| self.outbox.next_batch())??;
        Some((self.flight, batch))
    }

    /// A push was answered, or failed (`None`).
    pub fn push_answered(
        &mut self,
        flight: Flight,
        answer: Option<PushAnswer>,
        now: Millis,
    ) -> Ended {
        if flight != self.flight {
            return Ended::Late;
        }
        match answer {
            Some(PushAnswer::Admitted(_)) => {
                self.outbox.answered();
                Ended::Admitted(self.heard(self.link.peer_generation(), now))
            }
            Some(PushAnswer::Refused(_)) | None => {
                self.give_up();
                Ended::GivenUp
            }
        }
    }

    /// Why a batch of the peer is not taken now, if so. It may have lain in the kernel's queues during a cut.
    pub fn refuses_batch(&self, now: Millis) -> Option<PushRefusal> {
        if self.removed {
            Some(PushRefusal::NotServing)
        } else {
            (self.standing(now) != Standing::Steady).then_some(PushRefusal::Unsteady)
        }
    }

    /// Gives up what waits and what is in flight: from here on the peer needs a join.
    fn give_up(&mut self) {
        self.flight.0 += 1;
        self.outbox.clear();
    }
}

#[cfg(test)]
mod tests;
