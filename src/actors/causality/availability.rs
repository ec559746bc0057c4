//! Answers the query that precedes a request with `Prefer: available`.

use actix::{Context, Handler};

use super::Causality;
use crate::messages::causality::ReadWaiver;
use crate::messages::mailbox::Mail;

impl Handler<Mail<ReadWaiver>> for Causality {
    type Result = ();

    fn handle(&mut self, mail: Mail<ReadWaiver>, _: &mut Context<Self>) {
        let ReadWaiver { deps, reply } = mail.open();
        let _ = reply.send(self.replica.waiver(&deps.clock, self.now()));
    }
}
