//! Handles the messages and the timer that save checkpoints to disk. Also reports a disk that
//! hangs.

use std::time::Duration;

use actix::Context;
use futures::FutureExt;
use tokio::sync::oneshot;

use super::Causality;
use super::inputs::{ReplicaInput, ReplicaMessage};
use crate::core::replica::durability::persistence::{DISK_HUNG_AFTER_MS, SyncPolicy, deferral_for};
use crate::core::replica::{ReplicaCheckpoint, ReplicaEvent};
use crate::messages::causality::{AcknowledgementRequested, PersistTick, Persisted};
use crate::messages::lifecycle::DiskStateChanged;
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
        let ended = synced.map(|result| ReplicaEvent::SyncEnded {
            is_durable: result.is_ok(),
        });
        self.submit_when_ready(ended, ctx);
    }

    pub(super) fn defer_checkpoint(&mut self, ctx: &mut Context<Self>) {
        let wait_ms = deferral_for(std::mem::take(&mut self.followers));
        let others_served = turn::pause(wait_ms);
        self.submit_when_ready(others_served.map(|()| ReplicaEvent::CheckpointTick), ctx);
    }

    /// Starts a periodic timer if the sync policy has an interval. The timer ensures that the
    /// latest writes are synced to disk even if no further write arrives.
    pub(super) fn start_sync_timer(&self, ctx: &mut Context<Self>) {
        if let Some(SyncPolicy::Interval(interval_ms) | SyncPolicy::Background(interval_ms)) =
            self.parts.sync
        {
            // The timer fires four times per interval, so a sync is late by at most a quarter of
            // the interval.
            let period = Duration::from_millis((interval_ms / 4).max(1));
            Self::submit_every(|| ReplicaEvent::SyncTick, period, ctx);
        }
    }
}

impl ReplicaMessage for Persisted {
    fn into_input(self, _: &mut Causality) -> ReplicaInput {
        ReplicaInput::of(ReplicaEvent::Persisted(self))
    }
}

impl ReplicaMessage for PersistTick {
    fn into_input(self, _: &mut Causality) -> ReplicaInput {
        ReplicaInput::of(ReplicaEvent::CheckpointTick)
    }
}

impl ReplicaMessage for AcknowledgementRequested {
    fn into_input(self, _: &mut Causality) -> ReplicaInput {
        ReplicaInput::of(ReplicaEvent::GatheringEnded)
    }
}
