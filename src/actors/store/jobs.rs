//! Runs the store's background jobs between its messages (protocol §24).
//!
//! The rules are in [`Jobs`](crate::core::store::Jobs). This module holds the timer, and the
//! requests that wait for a count of the keys. A job runs in short steps. Between two steps, the
//! thread serves its sockets and the other actors.

use actix::{ActorFutureExt, AsyncContext, Context, Handler, WrapFuture};

use super::Store;
use crate::core::store::{CollectionResult, DeleteRetention, Job, JobEffect, KeyCensus};
use crate::core::wire::Digest;
use crate::messages::causality::{DigestComputed, DigestReport, EvictKeys};
use crate::messages::lifecycle::MemoryMeasured;
use crate::messages::mailbox::{DepthGuard, Mail, Reply};
use crate::messages::peers::ShareReads;
use crate::messages::store::{
    CollectGarbage, ComputeDigest, Examine, ReadSummary, ReadsShared, ShrinkCache,
};
use crate::messages::turn;
use crate::messages::write_tap::TapEvent;
use crate::metrics::as_gauge;

/// A [`ReadSummary`] request whose keys are still being counted. Until the request is answered, it
/// counts towards the limit of the store's mailbox.
#[derive(Debug)]
pub(super) struct PendingCount {
    census: KeyCensus,
    report: DigestReport,
    reply: Reply<DigestReport>,
    _depth: DepthGuard,
}

impl Store {
    /// Schedules the next step of the background jobs. If the messages since the last step have
    /// used up the work budget, that step is overdue. The store then yields the thread, and runs
    /// the step before it handles any further message. Call this function at the end of each
    /// handler that works on keys.
    pub(super) fn end_message(&mut self, ctx: &mut Context<Self>) {
        if self.jobs.is_step_overdue(self.versions.meter()) {
            let others_served = turn::pause(0).into_actor(self);
            ctx.wait(others_served.map(|(), store, ctx| store.step(ctx)));
        } else {
            self.schedule_step(ctx);
        }
    }

    /// Runs one step of the background jobs: continues the pending jobs in turn, until the work
    /// budget is spent or all jobs have ended.
    pub(super) fn step(&mut self, ctx: &mut Context<Self>) {
        self.begin_step();
        while let Some(job) = self.jobs.next_turn(self.versions.meter()) {
            turn::begin_step(job.name());
            self.run(job);
        }
        if let Some(erased) = self.versions.take_erased() {
            std::thread::spawn(move || drop(erased));
        }
        let pending = as_gauge(self.jobs.pending_count());
        self.parts.metrics.jobs_pending.set(pending);
        // This call also reports a full disk. No other code would do so while a batch of changes is
        // waiting for disk space.
        self.report_sizes();
        self.schedule_step(ctx);
    }

    /// Resets the work budget, which limits the store's operations until the next step.
    pub(super) fn begin_step(&self) {
        self.jobs.begin_step(self.versions.meter());
    }

    fn schedule_step(&mut self, ctx: &mut Context<Self>) {
        if let Some(pause_ms) = self.jobs.schedule_step() {
            let others_served = turn::pause(pause_ms).into_actor(self);
            ctx.spawn(others_served.map(|(), store, ctx| {
                store.jobs.note_pause_ended();
                store.step(ctx);
            }));
        }
    }

    fn run(&mut self, job: Job) {
        let removable_upto = self.watching.feeds.removable_upto();
        match self.jobs.run(job, &mut self.versions, removable_upto) {
            Some(JobEffect::ReportCollection(collection, retention)) => {
                self.report_collection(collection, retention);
            }
            Some(JobEffect::Evict(keys)) => self.parts.evict_keys.tell(EvictKeys { keys }),
            Some(JobEffect::CountKeys) => self.count_keys(),
            Some(JobEffect::UpdateFeeds) => self.update_feeds(),
            None => {}
        }
    }

    fn report_collection(&mut self, collection: CollectionResult, retention: DeleteRetention) {
        if let Some(tap) = &self.parts.tap {
            let deletes = self.versions.recent_deletes().newest_first();
            for (key, ended) in deletes.take(collection.tombstones) {
                tap.record(TapEvent::Collected(key, ended));
            }
        }
        let metrics = &self.parts.metrics;
        metrics
            .tombstones_collected
            .inc_by(collection.tombstones as u64);
        let kept_bytes = self.versions.usage().kept_bytes();
        metrics.expired_kept_bytes.set(as_gauge(kept_bytes));
        let before = self.dropped;
        self.set_dropped(before.after(collection, retention));
        if collection.has_dropped_expired && !before.expired {
            log::warn!(
                "dropping the oldest expired keys for lack of room; keys that were touched at a \
                 member that is away may end when it returns"
            );
        }
        if collection.has_dropped_deletes && !before.deletes {
            log::warn!(
                "dropping the oldest deletes for lack of room; keys that were written at a member \
                 that is away may return with it"
            );
        }
    }

    fn count_keys(&mut self) {
        while let Some(mut count) = self.counts.pop_front() {
            if count.reply.is_closed() {
                continue;
            }
            let Some(summary) = count.census.advance(&self.versions) else {
                return self.counts.push_front(count);
            };
            count.report.summary = summary;
            let _ = count.reply.send(count.report);
        }
    }

    /// Updates the gauges that need not follow every write, and are refreshed only once per
    /// heartbeat tick.
    fn report_at_tick(&mut self) {
        let metrics = &self.parts.metrics;
        let stats = self.versions.merge_stats();
        let counted = metrics.value_merges.get();
        metrics
            .value_merges
            .inc_by(stats.merges.saturating_sub(counted));
        metrics.merge_cache_bytes.set(as_gauge(stats.cached_bytes));
        metrics
            .cache_conflicts
            .set(as_gauge(self.versions.conflicting_entries()));
        metrics.open_pages.set(as_gauge(self.served_pages.count()));
        self.report_staged_cells();
        if self.versions.usage().owned_summary().entries() != self.reported_entries {
            self.report_usage();
        }
    }
}

impl Handler<Mail<CollectGarbage>> for Store {
    type Result = ();

    fn handle(&mut self, mail: Mail<CollectGarbage>, ctx: &mut Context<Self>) {
        let bounds = mail.open();
        let handoff = self.versions.summary_of(&bounds.handoff_copies);
        self.parts.metrics.handoff_keys.set(as_gauge(handoff.keys));
        let recipients = bounds.co_owners.clone();
        let reads = self.jobs.tick(&mut self.versions, bounds);
        if !reads.is_empty() {
            let hashes = reads.into();
            self.parts
                .share_reads
                .tell(ShareReads { hashes, recipients });
        }
        self.report_at_tick();
        self.step(ctx);
    }
}

impl Handler<Mail<ReadsShared>> for Store {
    type Result = ();

    fn handle(&mut self, mail: Mail<ReadsShared>, ctx: &mut Context<Self>) {
        self.versions.note_shared_reads(&mail.open().hashes);
        self.end_message(ctx);
    }
}

impl Handler<Mail<MemoryMeasured>> for Store {
    type Result = ();

    fn handle(&mut self, mail: Mail<MemoryMeasured>, ctx: &mut Context<Self>) {
        self.jobs.note_memory(&mut self.versions, mail.open().0);
        self.report_sizes();
        self.end_message(ctx);
    }
}

impl Handler<Mail<ShrinkCache>> for Store {
    type Result = ();

    fn handle(&mut self, mail: Mail<ShrinkCache>, ctx: &mut Context<Self>) {
        let ShrinkCache { share, reply } = mail.open();
        let _ = reply.send(self.jobs.shrink_cache(&self.versions, share));
        self.end_message(ctx);
    }
}

impl Handler<Mail<ReadSummary>> for Store {
    type Result = ();

    fn handle(&mut self, mail: Mail<ReadSummary>, ctx: &mut Context<Self>) {
        let (ReadSummary { report, now, reply }, depth) = mail.open_with_guard();
        self.counts.push_back(PendingCount {
            census: KeyCensus::begin(&self.versions, &report.owned_slots, now),
            report,
            reply,
            _depth: depth,
        });
        self.begin_step();
        self.count_keys();
        if !self.counts.is_empty() {
            self.jobs.add(Job::CountKeys);
        }
        self.end_message(ctx);
    }
}

impl Handler<Mail<Examine>> for Store {
    type Result = ();

    fn handle(&mut self, mail: Mail<Examine>, ctx: &mut Context<Self>) {
        let Examine {
            examination,
            range,
            now,
            reply,
        } = mail.open();
        self.begin_step();
        let _ = reply.send(examination.answer(&self.versions, range, now));
        self.end_message(ctx);
    }
}

impl Handler<Mail<ComputeDigest>> for Store {
    type Result = ();

    fn handle(&mut self, mail: Mail<ComputeDigest>, ctx: &mut Context<Self>) {
        let ComputeDigest { scope, slots } = mail.open();
        let cutoff = scope.expiring_before;
        if let Some(hash) = self.jobs.request_digest(&mut self.versions, &slots, cutoff) {
            let digest = Digest { scope, hash };
            self.parts.digest_computed.tell(DigestComputed(digest));
        }
        self.end_message(ctx);
    }
}
