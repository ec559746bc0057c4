//! Handles requests that wait for a cluster-wide condition, such as a shard map being active on
//! every member that is up. Also reports each member's replication progress.

use actix::{Context, Handler};

use super::Causality;
use crate::core::Millis;
use crate::messages::causality::{AwaitCondition, ClusterCondition, ReadMemberProgress};
use crate::messages::mailbox::{Mail, Reply};

/// The maximum number of requests that may wait at once. The actor drops further requests without
/// answering them.
const WAITERS_MAX: usize = 64;

/// The waiting requests: each one's condition, arrival time and reply channel.
#[derive(Debug, Default)]
pub(super) struct Waiters(Vec<(ClusterCondition, Millis, Reply<()>)>);

impl Causality {
    /// Answers the waiting requests whose condition now holds, and drops the requests whose caller
    /// has stopped waiting.
    pub(super) fn answer_waiters(&mut self) {
        let waiting = std::mem::take(&mut self.waiters.0);
        for (condition, since, reply) in waiting {
            if self.replica.holds(condition, since) {
                let _ = reply.send(());
            } else if !reply.is_closed() {
                self.waiters.0.push((condition, since, reply));
            }
        }
    }
}

impl Handler<Mail<AwaitCondition>> for Causality {
    type Result = ();

    fn handle(&mut self, mail: Mail<AwaitCondition>, _: &mut Context<Self>) {
        let AwaitCondition { condition, reply } = mail.open();
        self.waiters.0.retain(|(.., reply)| !reply.is_closed());
        if self.waiters.0.len() < WAITERS_MAX {
            self.waiters.0.push((condition, self.now(), reply));
        }
        self.answer_waiters();
    }
}

impl Handler<Mail<ReadMemberProgress>> for Causality {
    type Result = ();

    fn handle(&mut self, mail: Mail<ReadMemberProgress>, _: &mut Context<Self>) {
        let _ = mail.open().reply.send(self.replica.member_progress());
    }
}
