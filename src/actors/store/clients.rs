//! Serves the requests for one key that `Causality` has admitted: reads, checks and writes.

use actix::{Context, Handler};

use super::Store;
use crate::core::gate::ClientOutcome;
use crate::core::store::EvictionTrigger;
use crate::messages::mailbox::Mail;
use crate::messages::store::{
    ApplyLocalWrite, CheckWrite, ReadContributors, ReadKey, WriteChecked,
};

impl Handler<Mail<ApplyLocalWrite>> for Store {
    type Result = ();

    fn handle(&mut self, mail: Mail<ApplyLocalWrite>, ctx: &mut Context<Self>) {
        let (message, guard) = mail.open_with_guard();
        let ApplyLocalWrite {
            write,
            outcome,
            reserved_bytes,
            continues_span,
            reply,
        } = message;
        if !continues_span {
            self.count_until_persisted(guard);
        }
        let result = self.versions.apply_local(write, outcome, reply.now());
        self.room.release(reserved_bytes);
        self.report_sizes();
        self.jobs
            .review_eviction(&self.versions, EvictionTrigger::ClientWrite);
        self.respond_when_persisted(reply, result.into());
        self.serve_feeds();
        self.end_message(ctx);
    }
}

impl Handler<Mail<ReadKey>> for Store {
    type Result = ();

    fn handle(&mut self, mail: Mail<ReadKey>, ctx: &mut Context<Self>) {
        let ReadKey {
            key,
            query,
            now,
            reply,
        } = mail.open();
        let store = &self.versions;
        reply.send(match query {
            Some(query) => store
                .query_key(&key, query, now)
                .map_or_else(ClientOutcome::Unfinished, Into::into),
            None => store
                .read_key(&key, now)
                .map_or_else(ClientOutcome::Refused, Into::into),
        });
        self.end_message(ctx);
    }
}

impl Handler<Mail<CheckWrite>> for Store {
    type Result = ();

    fn handle(&mut self, mail: Mail<CheckWrite>, ctx: &mut Context<Self>) {
        let CheckWrite(check) = mail.open();
        let pending = &check.pending;
        self.versions.prepare_for(&pending.write);
        let verdict = self
            .versions
            .check_write(&pending.write, check.context, pending.reply.now());
        self.parts
            .write_checked
            .tell(WriteChecked { check, verdict });
        self.end_message(ctx);
    }
}

impl Handler<Mail<ReadContributors>> for Store {
    type Result = ();

    fn handle(&mut self, mail: Mail<ReadContributors>, _: &mut Context<Self>) {
        let ReadContributors { key, reply } = mail.open();
        let _ = reply.send(self.versions.contributors(&key));
    }
}
