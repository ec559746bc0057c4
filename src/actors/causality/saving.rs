//! Has all that has changed saved, together with what this replica knows at that point.

use std::time::Duration;

use actix::{AsyncContext, Context, Handler};

use super::Causality;
use crate::core::replication::persistence::{PersistSchedule, SyncPolicy};
use crate::messages::causality::{PersistTick, Persisted};
use crate::messages::mailbox::Mail;
use crate::messages::store::Persist;

impl Causality {
    /// Something has changed that is to be saved. To be called after the store was told of it.
    pub(super) fn schedule_persist(&mut self) {
        if self
            .persistence
            .as_mut()
            .is_some_and(PersistSchedule::mark_dirty)
        {
            // After all that waits here already, which is saved along with it.
            self.parts.edges.persist_tick.tell(PersistTick);
        }
    }

    /// Others wait for what this replica says of itself, while there is anything that not everybody has.
    pub(super) fn persist_progress(&mut self) {
        if self.replica.is_fully_stable() {
            self.persist_if_due();
        } else {
            self.schedule_persist();
        }
    }

    /// Saves, if it is time.
    pub(super) fn persist_if_due(&mut self) {
        let now = self.now();
        let Some(sync) = self
            .persistence
            .as_mut()
            .and_then(|saving| saving.begin(now))
        else {
            return;
        };
        let wall_ms = self.wall_time().ms;
        let memory = self.replica.checkpoint(self.status(), wall_ms);
        self.parts.edges.persist.tell(Persist {
            checkpoint: memory,
            sync,
        });
    }

    /// What was saved last must not wait for the next change to be synced.
    pub(super) fn start_sync_timer(&self, ctx: &mut Context<Self>) {
        if let Some(SyncPolicy::Interval(every)) = self.parts.sync {
            // So that hardly more than that goes by.
            let every = Duration::from_millis((every / 4).max(1));
            ctx.run_interval(every, |causality, _| causality.persist_if_due());
        }
    }
}

impl Handler<Mail<Persisted>> for Causality {
    type Result = ();

    fn handle(&mut self, mail: Mail<Persisted>, _: &mut Context<Self>) {
        let report = mail.open().report;
        let Some(saving) = &mut self.persistence else {
            return;
        };
        let (is_safe, is_due) = saving.finish();
        if is_safe {
            self.replica.mark_persisted(report);
        }
        if is_due {
            self.schedule_persist();
        }
    }
}

impl Handler<Mail<PersistTick>> for Causality {
    type Result = ();

    fn handle(&mut self, mail: Mail<PersistTick>, _: &mut Context<Self>) {
        let PersistTick = mail.open();
        self.persist_if_due();
    }
}
