//! Follows whether the node has caught up since its start, and answers the readiness probe.

use actix::{Context, Handler};

use super::Causality;
use crate::core::replica::CatchUpStatus;
use crate::messages::causality::ReadCatchUp;
use crate::messages::mailbox::Mail;

impl Causality {
    /// Runs at every tick, so that the result does not depend on when a probe asks.
    pub(super) fn update_catch_up(&mut self) {
        if *self.catch_up.status() == CatchUpStatus::CaughtUp {
            return;
        }
        self.catch_up.update(&self.replica, self.now());
        if *self.catch_up.status() == CatchUpStatus::CaughtUp {
            log::info!("caught up with all members within reach");
        }
    }
}

impl Handler<Mail<ReadCatchUp>> for Causality {
    type Result = ();

    fn handle(&mut self, mail: Mail<ReadCatchUp>, _: &mut Context<Self>) {
        let _ = mail.open().reply.send(self.catch_up.status().clone());
    }
}
