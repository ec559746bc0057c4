//! Counts the replicas that have a write, for clients that wait for more than one copy.

use actix::{Context, Handler};

use super::Causality;
use super::inputs::{ReplicaInput, ReplicaMessage};
use crate::core::id::writer::Member;
use crate::core::replica::ReplicaEvent;
use crate::messages::causality::{AwaitCopies, PushAcknowledged};
use crate::messages::mailbox::Mail;
use crate::messages::peers::ExpeditePushes;

impl Causality {
    /// Tells each waiting request how many replicas have its write. Drops the requests that have
    /// enough copies, or whose caller has stopped waiting.
    pub(super) fn update_copy_waiters(&mut self) {
        let replica = &self.replica;
        self.copy_waiters.retain(|waiter| {
            let mut copies = usize::MAX;
            let mut is_awaited = false;
            for (key, id) in &waiter.writes {
                let (count, owners) = replica.count_copies(key, id);
                copies = copies.min(count);
                is_awaited |= count < waiter.wanted.min(owners);
            }
            waiter.copies.send_if_modified(|reported| {
                let changed = *reported != copies;
                *reported = copies;
                changed
            });
            is_awaited && !waiter.copies.is_closed()
        });
    }
}

impl Handler<Mail<AwaitCopies>> for Causality {
    type Result = ();

    fn handle(&mut self, mail: Mail<AwaitCopies>, _: &mut Context<Self>) {
        self.copy_waiters.push(mail.open());
        self.update_copy_waiters();
        let edges = &self.parts.edges;
        let recipients = self.replica.push_recipients().clone();
        edges.expedite_pushes.tell(ExpeditePushes { recipients });
    }
}

impl ReplicaMessage for PushAcknowledged {
    fn into_input(self, _: &mut Causality) -> ReplicaInput {
        let peer = Member::new(self.peer);
        ReplicaInput::of(ReplicaEvent::PushAcknowledged(peer, self.writer, self.upto))
    }
}
