//! Handles an operator's request for a level, and reports the level.

use actix::{Context, Handler};

use super::Causality;
use crate::core::replica::ReplicaEvent;
use crate::core::wire::Level;
use crate::messages::causality::RaiseLevel;
use crate::messages::mailbox::Mail;

impl Causality {
    pub(super) fn report_level(&self, level: Level) {
        self.update_level_gauge();
        let number = level.number();
        let release = level.oldest_release();
        log::info!("the cluster is at level {number}; nodes before {release} cannot join it");
    }

    pub(super) fn update_level_gauge(&self) {
        let offered = self.replica.offered_level();
        self.parts.metrics.level.set(offered.number().into());
    }
}

impl Handler<Mail<RaiseLevel>> for Causality {
    type Result = ();

    fn handle(&mut self, mail: Mail<RaiseLevel>, ctx: &mut Context<Self>) {
        let RaiseLevel { level, reply } = mail.open();
        self.pass_to_replica(ReplicaEvent::LevelRequested(level, reply), ctx);
    }
}
