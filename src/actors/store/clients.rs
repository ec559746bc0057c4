//! Serves the requests for one key that `Causality` has admitted: reads, checks and writes.

use std::sync::Arc;

use actix::{Context, Handler};

use super::Store;
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::metadata::token_at;
use crate::core::store::{ApplyOutcome, Detail, PatchQuery};
use crate::core::write::patch::PatchPlan;
use crate::core::write::{Version, Write};
use crate::messages::causality::{ClientOutcome, ClientReply};
use crate::messages::mailbox::Mail;
use crate::messages::store::{
    ApplyLocalWrite, CheckCondition, CheckPatch, ConditionConfirmed, PatchChecked, ReadKey,
};

impl Store {
    fn read(&self, key: &Key, now: Timestamp, detail: Detail) -> Option<Arc<Version>> {
        self.versions.read(key, now, detail).map(Arc::new)
    }

    /// Returns the conflict if the key does not have the read token `expected`.
    fn conflict(&self, key: &Key, expected: Option<u64>, now: Timestamp) -> Option<ClientOutcome> {
        let expected = expected?;
        let state = self.versions.read(key, now, Detail::Outline);
        let has_changed = token_at(key, state.as_ref(), now) != expected;
        has_changed.then(|| ClientOutcome::Conflict(self.read(key, now, Detail::Value)))
    }

    fn check_patch(&self, check: &mut CheckPatch) -> Result<PatchPlan, ClientOutcome> {
        let now = check.pending.reply.now();
        let pending = &mut *check.pending;
        if let Some(conflict) = self.conflict(&pending.key, pending.if_unchanged, now) {
            return Err(conflict);
        }
        let exists = self.versions.has_value(&pending.key, now);
        (pending.reply).set_creates_key(!exists && !pending.patch.only_removes());
        let query = PatchQuery {
            patch: &pending.patch,
            ttl_ms: pending.ttl_ms,
            now,
            totals: check.totals,
        };
        self.versions
            .plan_patch(&pending.key, query)
            .map_err(|error| {
                ClientOutcome::Rejected(error, self.read(&pending.key, now, Detail::Outline))
            })
    }

    /// Applies a client's write. The outcome depends on whether the key had a value at the time of
    /// the request.
    fn apply_local(&mut self, write: Write, reply: &ClientReply) -> ClientOutcome {
        let now = reply.now();
        if write.is_patch() {
            let state = Arc::new(self.versions.apply_local_patch(write, now));
            let is_created = reply.creates_key();
            return ClientOutcome::Patched { state, is_created };
        }
        let version = write.version.clone();
        let applied = self.versions.apply(write);
        debug_assert!(
            applied != ApplyOutcome::Superseded,
            "a local write is later than every applied write"
        );
        let was_live =
            matches!(applied, ApplyOutcome::Stored { previous_until } if now < previous_until);
        match (version.content.value().is_some(), was_live) {
            (true, true) => ClientOutcome::Replaced(version),
            (true, false) => ClientOutcome::Created(version),
            (false, true) => ClientOutcome::Deleted(version),
            // The value expired between the delete's check and its write.
            (false, false) => ClientOutcome::Absent(Some(version)),
        }
    }
}

impl Handler<Mail<ApplyLocalWrite>> for Store {
    type Result = ();

    fn handle(&mut self, mail: Mail<ApplyLocalWrite>, _: &mut Context<Self>) {
        let ApplyLocalWrite { write, reply } = self.open_mutation(mail);
        let outcome = self.apply_local(write, &reply);
        self.report_sizes();
        self.respond_when_persisted(reply, outcome);
        self.serve_feeds();
    }
}

impl Handler<Mail<ReadKey>> for Store {
    type Result = ();

    fn handle(&mut self, mail: Mail<ReadKey>, _: &mut Context<Self>) {
        let ReadKey { key, now, reply } = mail.open();
        reply.send(match self.read(&key, now, Detail::Value) {
            Some(version) if version.value_at(now).is_some() => ClientOutcome::Found(version),
            absent => ClientOutcome::Absent(absent),
        });
    }
}

impl Handler<Mail<CheckCondition>> for Store {
    type Result = ();

    fn handle(&mut self, mail: Mail<CheckCondition>, _: &mut Context<Self>) {
        let check = mail.open();
        let write = &check.write;
        let now = check.now;
        let absence = || {
            let state = self.read(&write.key, now, Detail::Outline);
            let exists = state.as_ref().is_some_and(|it| it.value_at(now).is_some());
            (!exists).then_some(ClientOutcome::Absent(state))
        };
        let conflict = self.conflict(&write.key, write.if_unchanged, now);
        match conflict.or_else(|| write.value.is_none().then(absence).flatten()) {
            Some(outcome) => check.reply.send(outcome),
            None => (self.parts.condition_confirmed).tell(ConditionConfirmed(check)),
        }
    }
}

impl Handler<Mail<CheckPatch>> for Store {
    type Result = ();

    fn handle(&mut self, mail: Mail<CheckPatch>, _: &mut Context<Self>) {
        let mut check = mail.open();
        let verdict = self.check_patch(&mut check);
        self.parts
            .patch_checked
            .tell(PatchChecked { check, verdict });
    }
}
