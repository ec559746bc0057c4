//! Raises the level, and makes a rise known to the disk, the links and the operator.

use actix::{Context, Handler};

use super::Causality;
use crate::core::id::Address;
use crate::core::id::writer::Member;
use crate::core::wire::{Level, ServingStatus};
use crate::messages::causality::RaiseLevel;
use crate::messages::mailbox::Mail;

impl Causality {
    /// Raises the level to at least `level`, or returns the members that block that.
    pub(super) fn raise_level(&mut self, level: Level) -> Result<(), Vec<Address>> {
        let raised = self.replica.raise_level(level);
        self.report_level();
        raised.map_err(|blockers| blockers.into_iter().map(Member::address).collect())
    }

    /// Raises the level to that of the settings, if the members allow it by now. A node that is
    /// still starting may not know all of them.
    pub(super) fn reach_configured_level(&mut self) {
        if self.status() == ServingStatus::Serving {
            let _ = self.raise_level(self.parts.config.level);
        }
    }

    /// Call this after any step that may have raised the level.
    pub(super) fn report_level(&mut self) {
        let level = self.replica.level();
        if std::mem::replace(&mut self.reported.level, level) != level {
            let number = level.number();
            log::info!("the cluster is at level {number}; nodes without PATCH cannot join it");
            self.parts.metrics.level.set(number.into());
            self.schedule_persist();
            if self.replica.announced_level() == level {
                self.send_heartbeat();
            }
        }
    }

    /// Tells the links and the waiting operators if the data directory has reached a higher level.
    pub(super) fn announce_persisted_level(&mut self, level: Level) {
        if level > self.replica.announced_level() {
            self.replica.mark_level_persisted(level);
            self.send_heartbeat();
            self.answer_waiters();
        }
    }
}

impl Handler<Mail<RaiseLevel>> for Causality {
    type Result = ();

    fn handle(&mut self, mail: Mail<RaiseLevel>, _: &mut Context<Self>) {
        let RaiseLevel { level, reply } = mail.open();
        let before = self.replica.level();
        let _ = reply.send(self.raise_level(level).map(|()| before));
    }
}
