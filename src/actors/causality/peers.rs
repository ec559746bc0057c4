//! What peers send, and repair.

use std::collections::BTreeSet;
use std::time::Duration;

use actix::{Context, Handler};

use super::Causality;
use crate::core::causality::write::Write;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::Member;
use crate::core::replication::replica::{Maintenance, RepairOutcome, RepairPlan};
use crate::core::wire::{
    PushRefusal, PushResponse, RepairPage, RepairRefusal, RepairResponse, ServingStatus,
};
use crate::messages::causality::{
    DeliverBatch, DigestReport, ExportSnapshot, PeerReported, ReadDigest, ReadRepair, RepairFetched,
};
use crate::messages::mailbox::Mail;
use crate::messages::peers::FetchRepair;
use crate::messages::store::{
    AcknowledgePush, ApplyPage, ApplyWrites, CollectGarbage, ComputeDigest, ReadPage, ReadSnapshot,
    ReadSummary, ReleaseSlots,
};
use crate::messages::view::{ForgetLongestDown, MapReady};
use crate::metrics::as_gauge;

impl Causality {
    /// Raises floors, and does what is due by that.
    pub(super) fn advance_watermarks(&mut self) {
        let wall = self.wall_time();
        let Maintenance {
            expire_upto: expire,
            recent_writers,
            digest,
            has_merged,
            collect_upto: collect,
            released_slots: release,
            handoff_copies,
            activate_map: in_force,
        } = self.replica.tick(self.now(), wall);
        let edges = &self.parts.edges;
        self.gc_horizon = self.gc_horizon.max(collect);
        edges.collect_garbage.tell(CollectGarbage {
            expire_upto: expire,
            recent_writers,
            gc_horizon: self.gc_horizon,
            handoff_copies,
        });
        if let Some((scope, slots)) = digest {
            edges.compute_digest.tell(ComputeDigest { scope, slots });
        }
        if !release.is_empty() {
            edges.release_slots.tell(ReleaseSlots { slots: release });
        }
        if let Some(id) = in_force {
            edges.map_ready.tell(MapReady { id });
        }
        self.report_merge(has_merged);
        self.report_differences();
        self.report_clock_overruled(wall);
        self.check_tombstone_limit(wall.ms);
        self.update_buffer_gauges();
        self.release_parked();
        self.answer_waiters();
    }

    /// Shows who is waited for, and since when.
    pub(super) fn update_down_gauges(&mut self) {
        let own = self.parts.own;
        let standing = self.replica.member_progress().into_iter();
        let missed = standing.filter(|node| !node.up && node.member != own);
        let missed: BTreeSet<Member> = missed.map(|node| node.member).collect();
        let gauge = &self.parts.metrics.missed_since;
        for back in self.down_members.difference(&missed) {
            let _ = gauge.remove_label_values(&[&back.to_string()]);
        }
        let now = as_gauge(self.parts.wall.now_ms() / 1_000);
        for gone in missed.difference(&self.down_members) {
            gauge.with_label_values(&[&gone.to_string()]).set(now);
        }
        self.down_members = missed;
    }

    /// Who is down must not keep too many tombstones alive.
    fn check_tombstone_limit(&mut self, wall_ms: u64) {
        let behind = wall_ms.saturating_sub(self.gc_horizon.ms());
        let metrics = &self.parts.metrics;
        if self.gc_horizon > Timestamp::ZERO {
            metrics.stable_age.set(as_gauge(behind / 1_000));
        }
        let holder = self.replica.held_back_by();
        if holder != self.gc_blocker {
            if let Some(before) = self.gc_blocker.take() {
                let _ = metrics
                    .held_back_by
                    .remove_label_values(&[&before.to_string()]);
            }
            if let Some(holder) = holder {
                let label = holder.to_string();
                metrics.held_back_by.with_label_values(&[&label]).set(1);
            }
            self.gc_blocker = holder;
        }
        let (now, is_crowded) = (self.now(), self.tombstones_full && holder.is_some());
        metrics.tombstones_at_limit.set(i64::from(is_crowded));
        self.tombstones_blocked_since =
            is_crowded.then(|| self.tombstones_blocked_since.unwrap_or(now));
        if let Some(since) = self.tombstones_blocked_since {
            let crowded_ms = now - since;
            self.parts
                .edges
                .forget_longest_down
                .tell(ForgetLongestDown {
                    over_limit_ms: crowded_ms,
                });
        }
    }

    /// Asks somebody for what is lacking here, if anything is and nobody is being asked.
    pub(super) fn start_repair(&mut self) {
        if self.removed || self.stopping {
            return;
        }
        if let Some((whom, request)) = self.replica.next_repair(self.now()) {
            let from = whom.address();
            log::debug!("asking {from} for what is lacking");
            self.parts.edges.fetch_repair.tell(FetchRepair {
                peer: from,
                request,
            });
        }
        // Perhaps there is nobody to ask.
        self.report_bootstrap_state();
    }

    fn apply(&mut self, writes: Vec<Write>) {
        if !writes.is_empty() {
            self.parts.edges.apply_writes.tell(ApplyWrites { writes });
        }
        self.schedule_persist();
        // Even without a write the clock may have risen: what is covered may be overwritten already.
        self.release_parked();
        self.update_buffer_gauges();
    }

    fn update_buffer_gauges(&self) {
        let (buffer, metrics) = (self.replica.buffer(), &self.parts.metrics);
        metrics.buffer_writes.set(as_gauge(buffer.writes()));
        metrics.buffer_bytes.set(as_gauge(buffer.bytes()));
    }

    fn update_clock_gauges(&self, peer: Member, wall_ms: u64) {
        let ahead = wall_ms.saturating_sub(self.parts.wall.now_ms());
        let (peer, metrics) = (peer.to_string(), &self.parts.metrics);
        let seconds = metrics.clock_ahead.with_label_values(&[&peer]);
        let millis = metrics.clock_ahead_ms.with_label_values(&[&peer]);
        let ahead_ms = as_gauge(ahead);
        if ahead_ms > millis.get() {
            let limit = as_gauge(self.parts.config.replica.max_drift_ms);
            if ahead_ms > limit && millis.get() <= limit {
                log::warn!(
                    "the clock of {peer} is {ahead_ms} ms ahead of this one's, beyond the drift allowed"
                );
            }
            millis.set(ahead_ms);
            seconds.set(Duration::from_millis(ahead).as_secs_f64());
        }
    }

    fn finish_repair(&mut self, ended: RepairFetched) {
        let RepairFetched {
            from,
            request_id: (asker, number),
            result,
        } = ended;
        if asker != self.generation {
            return;
        }
        let now = self.now();
        let (response, failure) = match result {
            Ok(Some(response)) => (Some(response), "its response came too late".to_owned()),
            Ok(None) => {
                self.replica.receive_repair(number, None, now);
                return;
            }
            Err(failure) => (None, failure),
        };
        let repairs = &self.parts.metrics.repairs;
        match self.replica.receive_repair(number, response, now) {
            RepairOutcome::Discarded => {
                repairs.with_label_values(&["failed"]).inc();
                return log::info!("a repair from {from} failed: {failure}");
            }
            RepairOutcome::ClockFetch => {}
            RepairOutcome::Apply(page, released) => {
                repairs.with_label_values(&["ok"]).inc();
                self.apply_repair_page(Member::new(from), page, released);
            }
        }
        self.start_repair();
    }

    fn apply_repair_page(&mut self, from: Member, page: RepairPage, released: Vec<Write>) {
        let relayed = page.writes.iter();
        let relayed = relayed.filter(|write| write.id().writer.member != from);
        let metrics = &self.parts.metrics;
        metrics.relayed_keys.inc_by(relayed.count() as u64);
        metrics.repaired_keys.inc_by(page.writes.len() as u64);
        self.parts.edges.apply_page.tell(ApplyPage { page });
        self.apply(released);
        self.report_merge(false);
        self.report_bootstrap_state();
    }
}

impl Handler<Mail<DeliverBatch>> for Causality {
    type Result = ();

    fn handle(&mut self, mail: Mail<DeliverBatch>, _: &mut Context<Self>) {
        let DeliverBatch { batch, reply } = mail.open();
        let refusal = match self.status() {
            ServingStatus::Removed | ServingStatus::Stopping => Some(PushRefusal::NotServing),
            ServingStatus::Starting | ServingStatus::Serving => {
                self.overload_refusal().map(|_| PushRefusal::Overloaded)
            }
        };
        if let Some(refusal) = refusal {
            let _ = reply.send(PushResponse::Refused(refusal));
            return;
        }
        let stream = batch.writer;
        let delivery = self.replica.deliver(batch);
        let metrics = &self.parts.metrics;
        metrics.writes_parked.inc_by(delivery.waiting as u64);
        metrics.writes_dropped.inc_by(delivery.dropped as u64);
        metrics.writes_delivered.inc_by(delivery.ready.len() as u64);
        self.apply(delivery.ready);
        let answer = PushResponse::Admitted(self.replica.applied_upto(stream));
        let acknowledge = AcknowledgePush {
            response: answer,
            reply,
        };
        self.parts.edges.acknowledge_push.tell(acknowledge);
    }
}

impl Handler<Mail<PeerReported>> for Causality {
    type Result = ();

    fn handle(&mut self, mail: Mail<PeerReported>, ctx: &mut Context<Self>) {
        let heartbeat = mail.open().heartbeat;
        self.update_clock_gauges(heartbeat.from.member, heartbeat.raw_wall_ms);
        self.replica.receive_heartbeat(heartbeat, self.now());
        if !self.awaiting_time.is_empty() {
            self.check_deadlines(ctx);
        }
        if !self.copy_waiters.is_empty() {
            self.update_copy_waiters();
        }
        self.start_repair();
        self.answer_waiters();
    }
}

impl Handler<Mail<RepairFetched>> for Causality {
    type Result = ();

    fn handle(&mut self, mail: Mail<RepairFetched>, _: &mut Context<Self>) {
        self.finish_repair(mail.open());
    }
}

impl Handler<Mail<ReadRepair>> for Causality {
    type Result = ();

    fn handle(&mut self, mail: Mail<ReadRepair>, _: &mut Context<Self>) {
        let ReadRepair { request, reply } = mail.open();
        if !self.parts.edges.read_page.has_room() {
            return drop(reply.send(RepairResponse::Refused(RepairRefusal::Busy)));
        }
        match self.replica.plan_repair(request, self.now()) {
            RepairPlan::ReadPage(asked) => self.parts.edges.read_page.tell(ReadPage {
                ranges: asked,
                merge_mark: self.replica.pending_merge().unwrap_or_default(),
                reply,
            }),
            RepairPlan::Respond(response) => drop(reply.send(response)),
        }
    }
}

impl Handler<Mail<ExportSnapshot>> for Causality {
    type Result = ();

    fn handle(&mut self, mail: Mail<ExportSnapshot>, _: &mut Context<Self>) {
        let ExportSnapshot { reply } = mail.open();
        // During a join effects may be here before their causes are.
        if self.status_refusal().is_none() && !self.replica.is_repairing() {
            let (slots, now) = (self.replica.owned_slots(), self.expiry_time());
            self.parts
                .edges
                .read_snapshot
                .tell(ReadSnapshot { slots, now, reply });
        }
    }
}

impl Handler<Mail<ReadDigest>> for Causality {
    type Result = ();

    fn handle(&mut self, mail: Mail<ReadDigest>, _: &mut Context<Self>) {
        let report = DigestReport {
            writer: self.replica.writer(),
            range_states: self.replica.held_states().cloned().collect(),
            owned_slots: self.replica.owned_slots(),
            merge_mark: self.replica.pending_merge(),
            summary: crate::core::store::StoreSummary::default(),
        };
        let (reply, now) = (mail.open().reply, self.expiry_time());
        self.parts
            .edges
            .read_summary
            .tell(ReadSummary { report, now, reply });
    }
}
