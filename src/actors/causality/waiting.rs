//! Who waits for something to be so of all nodes in the view, and how far these are.

use actix::{Context, Handler};

use super::Causality;
use crate::core::Millis;
use crate::messages::causality::{AwaitCondition, ClusterCondition, ReadMemberProgress};
use crate::messages::mailbox::{Mail, Reply};
use crate::metrics::as_gauge;

/// Requests that wait at once; of more, the replies are dropped.
const WAITERS_MAX: usize = 64;

/// What is waited for, and since when.
#[derive(Debug, Default)]
pub(super) struct Waiters(Vec<(ClusterCondition, Millis, Reply<()>)>);

impl Causality {
    /// Tells those who wait for what is so by now.
    pub(super) fn answer_waiters(&mut self) {
        let waiting = std::mem::take(&mut self.waiters.0);
        for (what, since, reply) in waiting {
            let is_so = match what {
                ClusterCondition::AllHeardFrom => {
                    self.replica.all_up(|heard| heard.received_at >= since)
                }
                ClusterCondition::MapActive(map) => self.replica.is_map_active_everywhere(map),
                ClusterCondition::WritesReplicated => self.replica.is_replicated_everywhere(),
            };
            if is_so {
                let _ = reply.send(());
            } else if !reply.is_closed() {
                self.waiters.0.push((what, since, reply));
            }
        }
    }

    pub(super) fn update_map_gauges(&self) {
        let (map, metrics) = (self.replica.cluster().active_map(), &self.parts.metrics);
        metrics.map_epoch.set(as_gauge(map.id().epoch()));
        metrics.shards.set(i64::from(map.shard_count()));
        metrics.shard.reset();
        if let Some(shard) = self.replica.shard() {
            let gauge = metrics.shard.with_label_values(&[&shard.to_string()]);
            gauge.set(1);
        }
    }
}

impl Handler<Mail<AwaitCondition>> for Causality {
    type Result = ();

    fn handle(&mut self, mail: Mail<AwaitCondition>, _: &mut Context<Self>) {
        let AwaitCondition {
            condition: what,
            reply,
        } = mail.open();
        self.waiters.0.retain(|(.., reply)| !reply.is_closed());
        if self.waiters.0.len() < WAITERS_MAX {
            self.waiters.0.push((what, self.now(), reply));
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
