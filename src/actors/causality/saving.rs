//! Has all that has changed saved, together with what this replica knows at that point.

use std::time::Duration;

use actix::{AsyncContext, Context, Handler};

use super::Causality;
use crate::core::replication::persistence::{Saving, Sync};
use crate::messages::causality::{SaveDue, Saved};
use crate::messages::mailbox::Mail;
use crate::messages::store::Save;

impl Causality {
    /// Something has changed that is to be saved. To be called after the store was told of it.
    pub(super) fn save(&mut self) {
        if self.saving.as_mut().is_some_and(Saving::touch) {
            // After all that waits here already, which is saved along with it.
            self.parts.edges.save_due.tell(SaveDue);
        }
    }

    /// Others wait for what this replica says of itself, while there is anything that not everybody has.
    pub(super) fn save_progress(&mut self) {
        if self.replica.is_settled() {
            self.begin_save();
        } else {
            self.save();
        }
    }

    /// Saves, if it is time.
    pub(super) fn begin_save(&mut self) {
        let now = self.now();
        let Some(sync) = self.saving.as_mut().and_then(|saving| saving.begin(now)) else {
            return;
        };
        let wall_ms = self.wall_time().ms;
        let memory = self.replica.memory(self.status(), wall_ms);
        self.parts.edges.save.tell(Save { memory, sync });
    }

    /// What was saved last must not wait for the next change to be synced.
    pub(super) fn mind_saving(&self, ctx: &mut Context<Self>) {
        if let Some(Sync::Interval(every)) = self.parts.sync {
            // So that hardly more than that goes by.
            let every = Duration::from_millis((every / 4).max(1));
            ctx.run_interval(every, |causality, _| causality.begin_save());
        }
    }
}

impl Handler<Mail<Saved>> for Causality {
    type Result = ();

    fn handle(&mut self, mail: Mail<Saved>, _: &mut Context<Self>) {
        let report = mail.open().report;
        let Some(saving) = &mut self.saving else {
            return;
        };
        let (is_safe, is_due) = saving.end();
        if is_safe {
            self.replica.has_saved(report);
        }
        if is_due {
            self.save();
        }
    }
}

impl Handler<Mail<SaveDue>> for Causality {
    type Result = ();

    fn handle(&mut self, mail: Mail<SaveDue>, _: &mut Context<Self>) {
        let SaveDue = mail.open();
        self.begin_save();
    }
}
