//! Clients that want several replicas to have what they write.

use actix::{Context, Handler};

use super::Causality;
use crate::core::id::writer::Member;
use crate::messages::causality::{AwaitCopies, PushAcknowledged};
use crate::messages::mailbox::Mail;

impl Causality {
    /// Tells them how many have it by now.
    pub(super) fn update_copy_waiters(&mut self) {
        let replica = &self.replica;
        self.copy_waiters.retain(|awaited| {
            let (have, all) = replica.count_copies(&awaited.key, &awaited.write_id);
            awaited.copies.send_if_modified(|known| {
                let is_news = *known != have;
                *known = have;
                is_news
            });
            have < awaited.wanted.min(all) && !awaited.copies.is_closed()
        });
    }
}

impl Handler<Mail<AwaitCopies>> for Causality {
    type Result = ();

    fn handle(&mut self, mail: Mail<AwaitCopies>, _: &mut Context<Self>) {
        self.copy_waiters.push(mail.open());
        self.update_copy_waiters();
    }
}

impl Handler<Mail<PushAcknowledged>> for Causality {
    type Result = ();

    fn handle(&mut self, mail: Mail<PushAcknowledged>, _: &mut Context<Self>) {
        let PushAcknowledged {
            peer: by,
            writer: stream,
            upto,
        } = mail.open();
        self.replica.record_push_ack(Member::new(by), stream, upto);
        if !self.copy_waiters.is_empty() {
            self.update_copy_waiters();
        }
    }
}
