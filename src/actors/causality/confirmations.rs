//! Tells a home when this replica has the writes for which its replies wait (protocol §27).

use std::time::Duration;

use actix::{AsyncContext, Context, Handler};

use super::Causality;
use super::inputs::ReplicaInput;
use crate::core::replica::ReplicaEvent;
use crate::messages::causality::{AwaitWrites, ReadLatestWrites};
use crate::messages::mailbox::Mail;

/// The interval at which awaited writes are fetched if they are stuck. A write from a third node
/// usually reaches two owners within this time of each other.
const FETCH_INTERVAL: Duration = Duration::from_millis(20);

impl Causality {
    /// Answers the requests whose writes have arrived, and drops those that were abandoned.
    pub(super) fn answer_write_waiters(&mut self) {
        let replica = &self.replica;
        let is_over = |it: &mut AwaitWrites| it.reply.is_closed() || replica.has_writes(&it.writes);
        for waiter in self.write_waiters.extract_if(.., is_over) {
            let _ = waiter.reply.send(());
        }
    }

    fn keep_fetch_timer(&mut self, ctx: &mut Context<Self>) {
        if self.write_waiters.is_empty() || std::mem::replace(&mut self.has_fetch_timer, true) {
            return;
        }
        let overdue: Vec<_> = self
            .write_waiters
            .iter()
            .map(|it| it.writes.clock.clone())
            .collect();
        ctx.run_later(FETCH_INTERVAL, move |causality, ctx| {
            causality.has_fetch_timer = false;
            causality.answer_write_waiters();
            let waiters = causality.write_waiters.iter();
            let events: Vec<_> = waiters
                .filter(|it| overdue.contains(&it.writes.clock) && !causality.spans.is_open())
                .map(|it| ReplicaEvent::WritesAwaited(it.writes.clock.clone(), it.holders.clone()))
                .collect();
            for event in events {
                causality.submit(ReplicaInput::of(event), ctx);
            }
            causality.keep_fetch_timer(ctx);
        });
    }
}

impl Handler<Mail<AwaitWrites>> for Causality {
    type Result = ();

    fn handle(&mut self, mail: Mail<AwaitWrites>, ctx: &mut Context<Self>) {
        self.write_waiters.push(mail.open());
        self.answer_write_waiters();
        self.keep_fetch_timer(ctx);
    }
}

impl Handler<Mail<ReadLatestWrites>> for Causality {
    type Result = ();

    fn handle(&mut self, mail: Mail<ReadLatestWrites>, _: &mut Context<Self>) {
        let _ = mail.open().reply.send(self.replica.latest_writes());
    }
}
