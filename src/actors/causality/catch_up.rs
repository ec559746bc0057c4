//! Tells the readiness probe and the Redis server whether the node, since its start, has fetched
//! the writes that it had missed.

use actix::{Context, Handler};

use super::Causality;
use crate::core::replica::ReplicaHealth;
use crate::messages::causality::{ReadCatchUp, ReadHealth};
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

impl Handler<Mail<ReadHealth>> for Causality {
    type Result = ();

    fn handle(&mut self, mail: Mail<ReadHealth>, _: &mut Context<Self>) {
        let ReadHealth { reply } = mail.open();
        let spans = self.spans.long_spans();
        let _ = reply.send(ReplicaHealth {
            is_in_long_span: spans.is_open(),
            is_cooling: spans.cooldown_us(self.parts.uptime.now_us()) > 0,
            ..self.replica.health(self.now())
        });
    }
}
