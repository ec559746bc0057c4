//! Takes clients' patches through their turn: the check by `Store`, and then the write.

use actix::{Context, Handler};

use super::Causality;
use crate::core::clock::wall_time::WallTime;
use crate::core::id::Key;
use crate::core::replica::RequestScope;
use crate::core::wire::Level;
use crate::core::write::Content;
use crate::core::write::patch::PatchPlan;
use crate::messages::causality::ClientRefusal;
use crate::messages::mailbox::Mail;
use crate::messages::store::{CheckPatch, PatchChecked, PendingPatch};
use crate::metrics::as_gauge;

/// The most patches that wait for their turn. Further ones are refused.
const WAITING_MAX: usize = 16_384;

impl Causality {
    /// Begins the turn of an admitted patch, or queues the patch behind the others of its key.
    pub(super) fn start_patch(&mut self, pending: Box<PendingPatch>) {
        if self.turns.waiting() >= WAITING_MAX {
            return self.refuse(pending.reply, ClientRefusal::Overloaded);
        }
        if let Err(blockers) = self.raise_level(Level::Mergeable) {
            return self.refuse(pending.reply, ClientRefusal::LevelBlocked(blockers));
        }
        let key = pending.key.clone();
        let first = self.turns.join(&key, pending);
        self.check_next(&key, first);
    }

    /// Has `Store` check the patch whose turn it is. Passes the turn on while that is impossible.
    fn check_next(&mut self, key: &Key, mut next: Option<Box<PendingPatch>>) {
        while let Some(pending) = next {
            if let Some(totals) = self.replica.open_totals() {
                let write_counter = self.replica.write_counter(key);
                self.parts.edges.check_patch.tell(CheckPatch {
                    pending,
                    totals,
                    write_counter,
                    followers: self.turns.followers(key),
                });
                break;
            }
            self.refuse(pending.reply, ClientRefusal::Moved);
            next = self.turns.pass(key);
        }
        let waiting = as_gauge(self.turns.waiting());
        self.parts.metrics.patches_waiting.set(waiting);
    }

    /// Writes or answers a checked patch and passes the turn on, or repeats an outdated check.
    fn finish_patch(&mut self, PatchChecked { check, verdict }: PatchChecked) {
        let key = check.pending.key.clone();
        let wall = self.wall_time();
        let is_outdated = self.is_outdated(&check);
        let pending = check.pending;
        let mut next = match (verdict, self.patch_refusal(&pending)) {
            // A client that has disconnected may have written again since.
            _ if pending.reply.is_closed() => self.turns.pass(&key),
            (Err(outcome), None) => {
                pending.reply.send(outcome);
                self.turns.pass(&key)
            }
            (_, Some(refusal)) => {
                self.refuse(pending.reply, refusal);
                self.turns.pass(&key)
            }
            (Ok(_), None) if is_outdated => Some(pending),
            (Ok(plan), None) => self.write_patches(*pending, plan, check.followers, wall),
        };
        if let Some(next) = &mut next {
            let now = self.replica.time_for(&next.metadata, wall);
            next.reply.set_now(now);
        }
        self.check_next(&key, next);
    }

    /// True if the key or the writer has changed since the check in a way that concerns the patch.
    /// Other replicas' patches concern only a condition.
    fn is_outdated(&mut self, check: &CheckPatch) -> bool {
        let PendingPatch {
            key, if_unchanged, ..
        } = &*check.pending;
        self.turns.take_outdated(key)
            || self.replica.open_totals() != Some(check.totals)
            || if_unchanged.is_some() && self.replica.write_counter(key) != check.write_counter
    }

    /// Returns a refusal if the node or its shard map has changed since the patch was admitted.
    fn patch_refusal(&self, pending: &PendingPatch) -> Option<ClientRefusal> {
        let admit = || (self.replica).admit(RequestScope::Key(&pending.key), &pending.metadata);
        (self.status_refusal()).or_else(|| admit().err().map(ClientRefusal::from))
    }

    /// Writes a checked patch, and then as many of its `followers` as its plan serves. Returns the
    /// patch whose turn is next.
    fn write_patches(
        &mut self,
        first: PendingPatch,
        mut plan: PatchPlan,
        followers: usize,
        wall: WallTime,
    ) -> Option<Box<PendingPatch>> {
        let key = first.key.clone();
        self.write_patch(first, &mut plan, wall);
        for _ in 0..followers {
            let mut next = self.turns.pass(&key)?;
            let now = self.replica.time_for(&next.metadata, wall);
            if !plan.also_serves(&next.patch, next.if_unchanged, now)
                || next.reply.is_closed()
                || self.patch_refusal(&next).is_some()
            {
                return Some(next);
            }
            next.reply.set_now(now);
            self.write_patch(*next, &mut plan, wall);
        }
        self.turns.pass(&key)
    }

    fn write_patch(&mut self, pending: PendingPatch, plan: &mut PatchPlan, wall: WallTime) {
        let content = |id| {
            #[cfg(feature = "sim")]
            super::write_tap::announce(&pending.patch);
            let changes = pending.patch.changes(plan, id);
            plan.advance(&pending.patch);
            Content::Patch(changes)
        };
        self.commit(
            (pending.key, content),
            &pending.metadata,
            pending.reply,
            wall,
        );
    }
}

impl Handler<Mail<PatchChecked>> for Causality {
    type Result = ();

    fn handle(&mut self, mail: Mail<PatchChecked>, _: &mut Context<Self>) {
        self.finish_patch(mail.open());
        if !self.parking.is_empty() {
            self.release_parked();
        }
    }
}
