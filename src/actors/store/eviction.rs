//! Has `Causality` delete the keys that the store chooses for eviction, one batch at a time.

use actix::{Context, Handler};

use super::Store;
use super::jobs::Job;
use crate::core::store::EvictionTrigger;
use crate::messages::causality::EvictKeys;
use crate::messages::mailbox::Mail;
use crate::messages::store::ApplyEvictions;

impl Store {
    /// Starts the job of eviction if the store needs it after this event.
    pub(super) fn review_eviction(&mut self, trigger: EvictionTrigger) {
        if self.versions.review_eviction(trigger, self.parts.limits) && !self.awaits_evictions {
            self.jobs.add(Job::Evict);
        }
    }

    /// Sends the next victims, unless the earlier ones are still on their way.
    pub(super) fn evict(&mut self) {
        if self.awaits_evictions {
            return;
        }
        let keys = self.versions.choose_victims(self.parts.limits);
        if !keys.is_empty() {
            self.awaits_evictions = true;
            self.parts.evict_keys.tell(EvictKeys { keys });
        }
    }
}

impl Handler<Mail<ApplyEvictions>> for Store {
    type Result = ();

    fn handle(&mut self, mail: Mail<ApplyEvictions>, ctx: &mut Context<Self>) {
        let writes = self.open_mutation(mail).writes;
        self.awaits_evictions = false;
        // After a refusal, the next write or tick tries again.
        if !writes.is_empty() {
            self.versions.apply_all(writes);
            self.finish_writes(ctx);
        }
    }
}
