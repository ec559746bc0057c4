//! Raises the level, and makes a rise known to the disk, the links and the operator.

use actix::{Context, Handler};

use super::Causality;
use crate::core::id::writer::Member;
use crate::core::wire::Level;
use crate::messages::causality::RaiseLevel;
use crate::messages::mailbox::Mail;

impl Causality {
    /// Takes the highest level in a new cluster, or that of the settings, if that is due.
    pub(super) fn review_level(&mut self) {
        self.replica.review_level();
        self.report_level();
    }

    /// Call this after any step that may have changed the level.
    pub(super) fn report_level(&mut self) {
        let level = self.replica.level();
        let offered = self.replica.offered_level();
        self.parts.metrics.level.set(offered.number().into());
        if std::mem::replace(&mut self.reported.level, level) != level {
            let number = level.number();
            let release = level.oldest_release();
            log::info!("the cluster is at level {number}; nodes before {release} cannot join it");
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
        let before = self.replica.offered_level();
        let raised = self.replica.raise_level(level);
        self.report_level();
        let addresses = |blockers: Vec<_>| blockers.into_iter().map(Member::address).collect();
        let _ = reply.send(raised.map(|()| before).map_err(addresses));
    }
}
