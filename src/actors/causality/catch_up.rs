//! Tells the readiness probe whether the node has caught up since its start.

use actix::{Context, Handler};

use super::Causality;
use crate::messages::causality::ReadCatchUp;
use crate::messages::mailbox::Mail;

impl Handler<Mail<ReadCatchUp>> for Causality {
    type Result = ();

    fn handle(&mut self, mail: Mail<ReadCatchUp>, _: &mut Context<Self>) {
        let _ = mail
            .open()
            .reply
            .send(self.replica.catch_up_status().clone());
    }
}
