//! What peers send, and repair.

use std::collections::BTreeSet;
use std::time::Duration;

use actix::{Context, Handler};

use super::Causality;
use crate::core::causality::write::Write;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::Member;
use crate::core::replication::replica::{Due, RepairOutcome, RepairPlan};
use crate::core::wire::{JoinAnswer, JoinRefusal, Page, PushAnswer, PushRefusal, Status};
use crate::messages::causality::{
    Deliver, DigestReport, Export, JoinEnded, PeerReported, ReadDigest, ReadJoin,
};
use crate::messages::mailbox::Mail;
use crate::messages::peers::FetchJoin;
use crate::messages::store::{
    Acknowledge, ApplyWrites, Collect, ComputeDigest, ReadAll, ReadPage, ReadSummary, Release,
    TakePage,
};
use crate::messages::view::{ForgetLongestDown, MapReady};
use crate::metrics::as_gauge;

impl Causality {
    /// Raises floors, and does what is due by that.
    pub(super) fn progress(&mut self) {
        let wall = self.wall_time();
        let Due {
            expire,
            recent_writers,
            digest,
            has_merged,
            collect,
            release,
            handoff_copies,
            in_force,
        } = self.replica.progress(self.now(), wall);
        let edges = &self.parts.edges;
        self.collected = self.collected.max(collect);
        edges.collect.tell(Collect {
            expire,
            recent_writers,
            upto: self.collected,
            handoff_copies,
        });
        if let Some((scope, slots)) = digest {
            edges.digest.tell(ComputeDigest { scope, slots });
        }
        if !release.is_empty() {
            edges.release.tell(Release { slots: release });
        }
        if let Some(id) = in_force {
            edges.map_ready.tell(MapReady { id });
        }
        self.report_merge(has_merged);
        self.report_differences();
        self.report_overruling(wall);
        self.mind_tombstones(wall.ms);
        self.gauge_buffer();
        self.release_parked();
        self.mind_waiters();
    }

    /// Shows who is waited for, and since when.
    pub(super) fn note_missed(&mut self) {
        let own = self.parts.own;
        let standing = self.replica.standing().into_iter();
        let missed = standing.filter(|node| !node.up && node.member != own);
        let missed: BTreeSet<Member> = missed.map(|node| node.member).collect();
        let gauge = &self.parts.metrics.missed_since;
        for back in self.missed.difference(&missed) {
            let _ = gauge.remove_label_values(&[&back.to_string()]);
        }
        let now = as_gauge(self.parts.wall.now_ms() / 1_000);
        for gone in missed.difference(&self.missed) {
            gauge.with_label_values(&[&gone.to_string()]).set(now);
        }
        self.missed = missed;
    }

    /// Who is down must not keep too many tombstones alive.
    fn mind_tombstones(&mut self, wall_ms: u64) {
        let behind = wall_ms.saturating_sub(self.collected.ms());
        let metrics = &self.parts.metrics;
        if self.collected > Timestamp::ZERO {
            metrics.stable_age.set(as_gauge(behind / 1_000));
        }
        let holder = self.replica.held_back_by();
        if holder != self.holder {
            if let Some(before) = self.holder.take() {
                let _ = metrics
                    .held_back_by
                    .remove_label_values(&[&before.to_string()]);
            }
            if let Some(holder) = holder {
                let label = holder.to_string();
                metrics.held_back_by.with_label_values(&[&label]).set(1);
            }
            self.holder = holder;
        }
        let (now, is_crowded) = (self.now(), self.tombstones_full && holder.is_some());
        metrics.tombstones_crowded.set(i64::from(is_crowded));
        self.crowded_since = is_crowded.then(|| self.crowded_since.unwrap_or(now));
        if let Some(since) = self.crowded_since {
            let crowded_ms = now - since;
            self.parts
                .edges
                .make_room
                .tell(ForgetLongestDown { crowded_ms });
        }
    }

    /// Asks somebody for what is lacking here, if anything is and nobody is being asked.
    pub(super) fn join(&mut self) {
        if self.removed || self.stopping {
            return;
        }
        if let Some((whom, request)) = self.replica.next_join(self.now()) {
            let from = whom.address();
            log::debug!("asking {from} for what is lacking");
            self.parts.edges.fetch.tell(FetchJoin { from, request });
        }
        // Perhaps there is nobody to ask.
        self.mind_joined();
    }

    fn apply(&mut self, writes: Vec<Write>) {
        if !writes.is_empty() {
            self.parts.edges.apply.tell(ApplyWrites { writes });
        }
        self.save();
        // Even without a write the clock may have risen: what is covered may be overwritten already.
        self.release_parked();
        self.gauge_buffer();
    }

    fn gauge_buffer(&self) {
        let (buffer, metrics) = (self.replica.buffer(), &self.parts.metrics);
        metrics.buffer_writes.set(as_gauge(buffer.writes()));
        metrics.buffer_bytes.set(as_gauge(buffer.bytes()));
    }

    fn gauge_clock(&self, peer: Member, wall_ms: u64) {
        let ahead = wall_ms.saturating_sub(self.parts.wall.now_ms());
        let (peer, metrics) = (peer.to_string(), &self.parts.metrics);
        let seconds = metrics.clock_ahead.with_label_values(&[&peer]);
        let millis = metrics.clock_ahead_ms.with_label_values(&[&peer]);
        let ahead_ms = as_gauge(ahead);
        if ahead_ms > millis.get() {
            let limit = as_gauge(self.parts.rules.replica.max_drift_ms);
            if ahead_ms > limit && millis.get() <= limit {
                log::warn!(
                    "the clock of {peer} is {ahead_ms} ms ahead of this one's, beyond the drift allowed"
                );
            }
            millis.set(ahead_ms);
            seconds.set(Duration::from_millis(ahead).as_secs_f64());
        }
    }

    fn joined(&mut self, ended: JoinEnded) {
        let JoinEnded {
            from,
            number: (asker, number),
            result,
        } = ended;
        if asker != self.generation {
            return;
        }
        let now = self.now();
        let (response, failure) = match result {
            Ok(Some(response)) => (Some(response), "its response came too late".to_owned()),
            Ok(None) => {
                self.replica.joined(number, None, now);
                return;
            }
            Err(failure) => (None, failure),
        };
        let repairs = &self.parts.metrics.repairs;
        match self.replica.joined(number, response, now) {
            RepairOutcome::Void => {
                repairs.with_label_values(&["failed"]).inc();
                return log::info!("a repair from {from} failed: {failure}");
            }
            RepairOutcome::ClockFetch => {}
            RepairOutcome::Apply(page, released) => {
                repairs.with_label_values(&["ok"]).inc();
                self.install(Member::at(from), page, released);
            }
        }
        self.join();
    }

    fn install(&mut self, from: Member, page: Page, released: Vec<Write>) {
        let relayed = page.writes.iter();
        let relayed = relayed.filter(|write| write.name().stream.member != from);
        let metrics = &self.parts.metrics;
        metrics.relayed_keys.inc_by(relayed.count() as u64);
        metrics.repaired_keys.inc_by(page.writes.len() as u64);
        self.parts.edges.take.tell(TakePage { page });
        self.apply(released);
        self.report_merge(false);
        self.mind_joined();
    }
}

impl Handler<Mail<Deliver>> for Causality {
    type Result = ();

    fn handle(&mut self, mail: Mail<Deliver>, _: &mut Context<Self>) {
        let Deliver { batch, reply } = mail.open();
        let refusal = match self.status() {
            Status::Removed | Status::Stopping => Some(PushRefusal::NotServing),
            Status::Starting | Status::Serving => self.overload().map(|_| PushRefusal::Overloaded),
        };
        if let Some(refusal) = refusal {
            let _ = reply.send(PushAnswer::Refused(refusal));
            return;
        }
        let stream = batch.stream;
        let delivery = self.replica.deliver(batch);
        let metrics = &self.parts.metrics;
        metrics.writes_parked.inc_by(delivery.waiting as u64);
        metrics.writes_dropped.inc_by(delivery.dropped as u64);
        metrics.writes_delivered.inc_by(delivery.ready.len() as u64);
        self.apply(delivery.ready);
        let answer = PushAnswer::Admitted(self.replica.has_of(stream));
        let acknowledge = Acknowledge { answer, reply };
        self.parts.edges.acknowledge.tell(acknowledge);
    }
}

impl Handler<Mail<PeerReported>> for Causality {
    type Result = ();

    fn handle(&mut self, mail: Mail<PeerReported>, ctx: &mut Context<Self>) {
        let heartbeat = mail.open().heartbeat;
        self.gauge_clock(heartbeat.from.member, heartbeat.raw_wall_ms);
        self.replica.hear(heartbeat, self.now());
        if !self.awaiting_time.is_empty() {
            self.mind_deadlines(ctx);
        }
        if !self.copies_awaited.is_empty() {
            self.mind_copies();
        }
        self.join();
        self.mind_waiters();
    }
}

impl Handler<Mail<JoinEnded>> for Causality {
    type Result = ();

    fn handle(&mut self, mail: Mail<JoinEnded>, _: &mut Context<Self>) {
        self.joined(mail.open());
    }
}

impl Handler<Mail<ReadJoin>> for Causality {
    type Result = ();

    fn handle(&mut self, mail: Mail<ReadJoin>, _: &mut Context<Self>) {
        let ReadJoin { request, reply } = mail.open();
        if !self.parts.edges.page.has_room() {
            return drop(reply.send(JoinAnswer::Refused(JoinRefusal::Busy)));
        }
        match self.replica.asked(request, self.now()) {
            RepairPlan::ReadPage(asked) => self.parts.edges.page.tell(ReadPage {
                asked,
                merge_mark: self.replica.pending_merge().unwrap_or_default(),
                reply,
            }),
            RepairPlan::Respond(response) => drop(reply.send(response)),
        }
    }
}

impl Handler<Mail<Export>> for Causality {
    type Result = ();

    fn handle(&mut self, mail: Mail<Export>, _: &mut Context<Self>) {
        let Export { reply } = mail.open();
        // During a join effects may be here before their causes are.
        if self.closed().is_none() && !self.replica.is_joining() {
            let (slots, now) = (self.replica.kept(), self.expiry_time());
            self.parts
                .edges
                .read_all
                .tell(ReadAll { slots, now, reply });
        }
    }
}

impl Handler<Mail<ReadDigest>> for Causality {
    type Result = ();

    fn handle(&mut self, mail: Mail<ReadDigest>, _: &mut Context<Self>) {
        let report = DigestReport {
            stream: self.replica.stream(),
            range_states: self.replica.held().cloned().collect(),
            kept: self.replica.kept(),
            merge_mark: self.replica.pending_merge(),
            summary: crate::core::store::Summary::default(),
        };
        let (reply, now) = (mail.open().reply, self.expiry_time());
        self.parts
            .edges
            .summary
            .tell(ReadSummary { report, now, reply });
    }
}
