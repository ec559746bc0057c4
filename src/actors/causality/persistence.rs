//! Decides when `Store` writes a checkpoint, whether the disk has room for new values, and whether
//! it hangs. Without a data directory nothing here has any effect.

use std::time::Duration;

use actix::{AsyncContext, Context, Handler};

use super::Causality;
use crate::core::Millis;
use crate::core::replica::persistence::{DISK_HUNG_AFTER_MS, PersistSchedule, SyncPolicy};
use crate::core::write::{Content, Write};
use crate::messages::causality::{AcknowledgementRequested, PersistTick, Persisted};
use crate::messages::lifecycle::DiskStateChanged;
use crate::messages::mailbox::Mail;
use crate::messages::store::Persist;

impl Causality {
    /// Records that the replica has unpersisted changes. Schedules a checkpoint, unless one is
    /// already scheduled or in progress. Call it after sending the change to `Store`.
    pub(super) fn schedule_persist(&mut self) {
        if self
            .persistence
            .as_mut()
            .is_some_and(PersistSchedule::mark_dirty)
        {
            // The tick queues behind the waiting messages, so one checkpoint covers them all.
            self.parts.edges.persist_tick.tell(PersistTick);
        }
    }

    /// Like [`schedule_persist`](Self::schedule_persist), for changes that no client waits for.
    pub(super) fn gather_for_persist(&mut self, ctx: &mut Context<Self>) {
        let now = self.now();
        match self.persistence.as_mut().and_then(|it| it.gather(now)) {
            None => {}
            Some(0) => self.end_gathering(),
            Some(delay_ms) => {
                let delay = Duration::from_millis(delay_ms);
                ctx.run_later(delay, |causality, _| causality.end_gathering());
            }
        }
    }

    fn end_gathering(&mut self) {
        let schedule = self.persistence.as_mut();
        if schedule.is_some_and(PersistSchedule::end_gathering) {
            self.parts.edges.persist_tick.tell(PersistTick);
        }
    }

    /// Persists the replica's clocks and watermarks. The actor calls this at every heartbeat.
    ///
    /// Peers wait for these values, and heartbeats report them only once they are on disk. So while
    /// some member may still lack a write, every call schedules a checkpoint. Otherwise a
    /// checkpoint is written about once a second.
    pub(super) fn persist_progress(&mut self) {
        if self.replica.is_fully_stable() {
            self.persist_if_due();
        } else {
            self.schedule_persist();
        }
    }

    /// Sends a checkpoint to `Store` if the schedule says that one is due.
    pub(super) fn persist_if_due(&mut self) {
        let now = self.now();
        let Some(sync) = self
            .persistence
            .as_mut()
            .and_then(|schedule| schedule.begin(now))
        else {
            return;
        };
        let wall_ms = self.wall_time().ms;
        let checkpoint = self.replica.checkpoint(self.status(), wall_ms);
        self.parts.edges.persist.tell(Persist { checkpoint, sync });
    }

    /// Claims room for a peer's writes. Returns false if the disk has no room for their values.
    pub(super) fn claim_room_for_peer(&mut self, writes: &[Write]) -> bool {
        let Some(schedule) = &mut self.persistence else {
            return true;
        };
        let contents = writes.iter().map(|it| &it.version.content);
        let values = contents.filter(|it| !it.only_removes());
        let deletes = writes.len() - values.clone().count();
        schedule.claim_room_beside_deletes(values.map(Content::bytes), deletes)
    }

    /// True while the next page of a repair must wait for the disk.
    pub(super) fn is_repair_held(&self) -> bool {
        (self.persistence.as_ref()).is_some_and(PersistSchedule::holds_repairs)
    }

    pub(super) fn is_disk_hung(&self) -> bool {
        self.persistence
            .as_ref()
            .is_some_and(PersistSchedule::is_hung)
    }

    /// Takes the node down if its disk has begun to hang. Call it every `period_ms`.
    pub(super) fn check_disk(&mut self, period_ms: Millis) {
        let was_hung = self.is_disk_hung();
        let now = self.now();
        if let Some(schedule) = &mut self.persistence {
            schedule.tick(period_ms, now);
        }
        self.report_disk_state(was_hung);
    }

    fn report_disk_state(&self, was_hung: bool) {
        let is_hung = self.is_disk_hung();
        if is_hung == was_hung {
            return;
        }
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

    fn finish_persist(&mut self, persisted: Persisted) {
        let Some(schedule) = &mut self.persistence else {
            return;
        };
        let was_hung = schedule.is_hung();
        let held_repairs = schedule.holds_repairs();
        schedule.set_room(persisted.room);
        let (is_durable, is_dirty) = schedule.finish();
        self.report_disk_state(was_hung);
        if is_durable {
            self.replica.mark_persisted(persisted.report);
        }
        self.announce_persisted_level(persisted.level);
        if is_dirty || persisted.is_compacting {
            self.schedule_persist();
        }
        if held_repairs {
            self.start_repair();
        }
    }

    /// Starts a periodic timer if the sync policy is `interval`. The timer ensures that the latest
    /// writes are synced to disk even if no further write arrives.
    pub(super) fn start_sync_timer(&self, ctx: &mut Context<Self>) {
        if let Some(SyncPolicy::Interval(interval_ms)) = self.parts.sync {
            // Checking four times per interval makes a sync at most a quarter of it late.
            let period = Duration::from_millis((interval_ms / 4).max(1));
            ctx.run_interval(period, |causality, _| causality.persist_if_due());
        }
    }
}

impl Handler<Mail<Persisted>> for Causality {
    type Result = ();

    fn handle(&mut self, mail: Mail<Persisted>, _: &mut Context<Self>) {
        self.finish_persist(mail.open());
    }
}

impl Handler<Mail<PersistTick>> for Causality {
    type Result = ();

    fn handle(&mut self, mail: Mail<PersistTick>, _: &mut Context<Self>) {
        let PersistTick = mail.open();
        self.persist_if_due();
    }
}

impl Handler<Mail<AcknowledgementRequested>> for Causality {
    type Result = ();

    fn handle(&mut self, _: Mail<AcknowledgementRequested>, _: &mut Context<Self>) {
        self.end_gathering();
    }
}
