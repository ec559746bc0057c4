//! Handles the messages and the timer of checkpoints, and reports a disk that hangs.

use std::time::Duration;

use actix::{ActorFutureExt, AsyncContext, Context, Handler, WrapFuture};
use tokio::sync::oneshot;

use super::Causality;
use crate::core::Millis;
use crate::core::replica::durability::persistence::{DISK_HUNG_AFTER_MS, SyncPolicy, deferral_for};
use crate::core::replica::{ReplicaCheckpoint, ReplicaEvent};
use crate::messages::causality::{AcknowledgementRequested, PersistTick, Persisted};
use crate::messages::lifecycle::DiskStateChanged;
use crate::messages::mailbox::Mail;
use crate::messages::store::Persist;
use crate::messages::turn;

impl Causality {
    pub(super) fn announce_disk_state(&self, is_hung: bool) {
        if is_hung {
            log::error!(
                "the disk of the data directory hangs: a write or sync has taken {} s; this node \
                 closes its links and refuses writes until the disk responds",
                DISK_HUNG_AFTER_MS / 1_000
            );
        } else {
            log::info!("the disk of the data directory responds again");
        }
        self.parts.metrics.disk_hung.set(i64::from(is_hung));
        for edge in &self.parts.edges.disk_state_changed {
            edge.tell(DiskStateChanged { is_hung });
        }
    }

    pub(super) fn persist(&self, checkpoint: ReplicaCheckpoint, sync: bool) {
        self.parts.edges.persist.tell(Persist {
            checkpoint,
            sync,
            synced: None,
        });
    }

    pub(super) fn persist_then_sync(&self, checkpoint: ReplicaCheckpoint, ctx: &mut Context<Self>) {
        let (reply, synced) = oneshot::channel();
        self.parts.edges.persist.tell(Persist {
            checkpoint,
            sync: false,
            synced: Some(reply),
        });
        ctx.spawn(synced.into_actor(self).map(|result, causality, ctx| {
            let is_durable = result.is_ok();
            causality.pass_to_replica(ReplicaEvent::SyncEnded { is_durable }, ctx);
        }));
    }

    pub(super) fn defer_checkpoint(&mut self, ctx: &mut Context<Self>) {
        let wait_ms = deferral_for(std::mem::take(&mut self.followers));
        let others_served = turn::pause(wait_ms).into_actor(self);
        ctx.spawn(others_served.map(|(), causality, ctx| {
            causality.pass_to_replica(ReplicaEvent::CheckpointTick, ctx);
        }));
    }

    pub(super) fn start_gathering_timer(delay_ms: Millis, ctx: &mut Context<Self>) {
        ctx.run_later(Duration::from_millis(delay_ms), |causality, ctx| {
            causality.pass_to_replica(ReplicaEvent::GatheringEnded, ctx);
        });
    }

    /// Starts a periodic timer if the sync policy has an interval. It ensures that the latest
    /// writes are synced to disk even if no further write arrives.
    pub(super) fn start_sync_timer(&self, ctx: &mut Context<Self>) {
        if let Some(SyncPolicy::Interval(interval_ms) | SyncPolicy::Background(interval_ms)) =
            self.parts.sync
        {
            // Checking four times per interval makes a sync at most a quarter of it late.
            let period = Duration::from_millis((interval_ms / 4).max(1));
            ctx.run_interval(period, |causality, ctx| {
                causality.pass_to_replica(ReplicaEvent::SyncTick, ctx);
            });
        }
    }
}

impl Handler<Mail<Persisted>> for Causality {
    type Result = ();

    fn handle(&mut self, mail: Mail<Persisted>, ctx: &mut Context<Self>) {
        self.pass_to_replica(ReplicaEvent::Persisted(mail.open()), ctx);
    }
}

impl Handler<Mail<PersistTick>> for Causality {
    type Result = ();

    fn handle(&mut self, mail: Mail<PersistTick>, ctx: &mut Context<Self>) {
        let PersistTick = mail.open();
        self.pass_to_replica(ReplicaEvent::CheckpointTick, ctx);
    }
}

impl Handler<Mail<AcknowledgementRequested>> for Causality {
    type Result = ();

    fn handle(&mut self, _: Mail<AcknowledgementRequested>, ctx: &mut Context<Self>) {
        self.pass_to_replica(ReplicaEvent::GatheringEnded, ctx);
    }
}
