//! Clients that want several replicas to have what they write.

use actix::{Context, Handler};

use super::Causality;
use crate::core::id::writer::Member;
use crate::messages::causality::{AwaitCopies, Copied};
use crate::messages::mailbox::Mail;

impl Causality {
    /// Tells them how many have it by now.
    pub(super) fn mind_copies(&mut self) {
        let replica = &self.replica;
        self.copies_awaited.retain(|awaited| {
            let (have, all) = replica.copies(&awaited.key, &awaited.name);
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
        self.copies_awaited.push(mail.open());
        self.mind_copies();
    }
}

impl Handler<Mail<Copied>> for Causality {
    type Result = ();

    fn handle(&mut self, mail: Mail<Copied>, _: &mut Context<Self>) {
        let Copied { by, stream, upto } = mail.open();
        self.replica.note_copy(Member::at(by), stream, upto);
        if !self.copies_awaited.is_empty() {
            self.mind_copies();
        }
    }
}
