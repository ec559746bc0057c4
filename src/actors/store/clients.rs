//! Serves the clients' requests that `Causality` has admitted: reads, checks and writes.

use actix::{Context, Handler};

use super::Store;
use crate::core::gate::{AppliedRun, ClientOutcome, WriteCheck};
use crate::core::store::EvictionTrigger;
use crate::messages::causality::ClientChannel;
use crate::messages::mailbox::Mail;
use crate::messages::store::{
    ApplyLocalWrites, CheckWrites, ReadContributors, ReadKey, WritesChecked,
};

impl Store {
    fn check_writes(&mut self, check: WriteCheck<ClientChannel>) {
        let verdicts = check.verdicts(&mut self.versions);
        let checked = WritesChecked { check, verdicts };
        self.parts.writes_checked.tell(checked);
    }
}

impl Handler<Mail<ApplyLocalWrites>> for Store {
    type Result = ();

    fn handle(&mut self, mail: Mail<ApplyLocalWrites>, ctx: &mut Context<Self>) {
        let (message, mut guard) = mail.open_with_guard();
        let commit = message.commit;
        if !message.continues_span {
            guard.widen(commit.writes.len());
            self.count_until_persisted(guard);
        }
        self.room.release(commit.reserved_bytes());
        let applied = commit.apply(&mut self.versions);
        self.report_sizes();
        self.jobs
            .review_eviction(&self.versions, EvictionTrigger::ClientWrite);
        match applied {
            AppliedRun::Unfinished(check) => self.check_writes(check),
            AppliedRun::Finished(reply, outcome) => self.respond_when_persisted(reply, outcome),
        }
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

impl Handler<Mail<CheckWrites>> for Store {
    type Result = ();

    fn handle(&mut self, mail: Mail<CheckWrites>, ctx: &mut Context<Self>) {
        self.check_writes(mail.open().0);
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
