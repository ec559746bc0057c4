//! Runs the store's background jobs in steps, which take turns with its messages (protocol §24).
//!
//! A step ends at the budget of the store's meter. The next one follows once the thread has served
//! its sockets and the other actors. A stream of messages cannot starve the jobs: after each
//! quarter of a budget, the store gives up the thread and then makes one step.

use std::collections::VecDeque;
use std::time::Duration;

use actix::{ActorFutureExt, AsyncContext, Context, Handler, WrapFuture};

use super::Store;
use crate::core::id::timestamp::Timestamp;
use crate::core::store::{Collection, DeleteRetention, EvictionTrigger, KeyCensus, RepairPage};
use crate::core::wire::Digest;
use crate::messages::causality::{DigestComputed, DigestReport};
use crate::messages::mailbox::{DepthGuard, Mail, Reply};
use crate::messages::store::{CollectGarbage, ComputeDigest, ReadSummary};
use crate::messages::turn;
use crate::metrics::as_gauge;

/// A write later needs up to this many times its own work from the jobs.
const JOB_WORK_PER_WRITE: u64 = 4;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Job {
    Expire,
    Collect,
    Prune,
    Evict,
    MoveDigestCutoff,
    CountKeys,
    UpdateFeeds,
    MaintainIndex,
    CompactLog,
}

impl Job {
    fn name(self) -> &'static str {
        match self {
            Self::Expire => "the removal of expired values",
            Self::Collect => "the collection of tombstones",
            Self::Prune => "the pruning of dependencies",
            Self::Evict => "the choice of keys to evict",
            Self::MoveDigestCutoff => "the digest",
            Self::CountKeys => "a count of keys",
            Self::UpdateFeeds => "the update of watches",
            Self::MaintainIndex => "the update of the key index",
            Self::CompactLog => "the compaction of the log",
        }
    }
}

/// A [`ReadSummary`] whose keys are being counted. It still takes its room in the mailbox.
#[derive(Debug)]
struct PendingCount {
    census: KeyCensus,
    report: DigestReport,
    reply: Reply<DigestReport>,
    _depth: DepthGuard,
}

/// The jobs that may have work left, and their arguments.
#[derive(Debug, Default)]
pub(super) struct Jobs {
    /// In the order of their next steps.
    pending: VecDeque<Job>,
    is_step_scheduled: bool,
    /// The meter's total at the end of the latest step.
    work_at_step: u64,
    garbage: Option<CollectGarbage>,
    digest_cutoff: Timestamp,
    counts: VecDeque<PendingCount>,
}

impl Jobs {
    pub(super) fn add(&mut self, job: Job) {
        if !self.pending.contains(&job) {
            self.pending.push_back(job);
        }
    }

    /// Keeps all DELETEs until the next tick if `page` has writes below the GC horizon. They may be
    /// those of a returning member, which the present retention does not allow for.
    pub(super) fn note_page(&mut self, page: &RepairPage) {
        if let Some(garbage) = &mut self.garbage
            && (page.writes.iter()).any(|write| write.id().timestamp <= garbage.gc_horizon)
        {
            garbage.delete_retention = DeleteRetention::AwaitingWatermark;
        }
    }
}

impl Store {
    /// Gives up the thread if the messages have used their share. Call it at the end of each
    /// handler that works on keys.
    pub(super) fn end_message(&mut self, ctx: &mut Context<Self>) {
        let work = self.versions.meter().total() - self.jobs.work_at_step;
        if work > self.parts.pace.budget / JOB_WORK_PER_WRITE {
            let others_served = pause(0).into_actor(self);
            ctx.wait(others_served.map(|(), store, ctx| store.step(ctx)));
        } else {
            self.schedule_step(ctx);
        }
    }

    /// Continues the pending jobs in turn, until the budget is spent or all have ended.
    pub(super) fn step(&mut self, ctx: &mut Context<Self>) {
        self.begin_step();
        while let Some(job) = self.jobs.pending.pop_front() {
            turn::begin_step(job.name());
            self.run(job);
            if self.versions.meter().is_spent() {
                self.jobs.add(job);
                break;
            }
        }
        self.jobs.work_at_step = self.versions.meter().total();
        let pending = as_gauge(self.jobs.pending.len());
        self.parts.metrics.jobs_pending.set(pending);
        // This also reports a disk that has filled up while a batch waits for room.
        self.report_sizes();
        self.schedule_step(ctx);
    }

    /// Gives the budgeted calls of the store that follow a new budget.
    pub(super) fn begin_step(&self) {
        self.versions.meter().begin_step(self.parts.pace.budget);
    }

    fn schedule_step(&mut self, ctx: &mut Context<Self>) {
        if !self.jobs.pending.is_empty() && !self.jobs.is_step_scheduled {
            self.jobs.is_step_scheduled = true;
            let others_served = pause(self.parts.pace.pause_ms).into_actor(self);
            ctx.spawn(others_served.map(|(), store, ctx| {
                store.jobs.is_step_scheduled = false;
                store.step(ctx);
            }));
        }
    }

    fn run(&mut self, job: Job) {
        let versions = &mut self.versions;
        match (job, &self.jobs.garbage) {
            (Job::Expire, Some(due)) => {
                versions.expire(due.expire_upto.min(self.watching.feeds.removable_upto()));
            }
            (Job::Collect, Some(due)) => {
                let retention = due.delete_retention;
                let collection =
                    versions.collect_garbage(due.gc_horizon, retention, self.parts.limits);
                versions.retain_collected(&due.recent_writers);
                self.report_collection(collection, retention);
            }
            (Job::Prune, Some(due)) => {
                versions.prune_dependencies(due.gc_horizon, &due.stable_watermark);
            }
            (Job::Expire | Job::Collect | Job::Prune, None) => {}
            (Job::MoveDigestCutoff, _) => {
                versions.move_digest_cutoff(self.jobs.digest_cutoff);
            }
            (Job::Evict, _) => self.evict(),
            (Job::CountKeys, _) => self.count_keys(),
            (Job::UpdateFeeds, _) => self.update_feeds(),
            (Job::MaintainIndex, _) => versions.maintain_index(),
            (Job::CompactLog, _) => versions.compact_log(),
        }
    }

    fn report_collection(&self, collection: Collection, retention: DeleteRetention) {
        let metrics = &self.parts.metrics;
        metrics
            .tombstones_collected
            .inc_by(collection.tombstones as u64);
        if retention == DeleteRetention::Unneeded {
            metrics.deletes_dropped.set(0);
        } else if collection.has_dropped_deletes && metrics.deletes_dropped.get() == 0 {
            metrics.deletes_dropped.set(1);
            log::warn!(
                "dropping the oldest deletes for lack of room; keys that were written at a member \
                 that is away may return with it"
            );
        }
    }

    fn count_keys(&mut self) {
        while let Some(mut count) = self.jobs.counts.pop_front() {
            if count.reply.is_closed() {
                continue;
            }
            let Some(summary) = count.census.advance(&self.versions) else {
                return self.jobs.counts.push_front(count);
            };
            count.report.summary = summary;
            let _ = count.reply.send(count.report);
        }
    }

    /// Updates the gauges that only a tick needs to.
    fn report_at_tick(&mut self, due: &CollectGarbage) {
        let metrics = &self.parts.metrics;
        let handoff = self.versions.summary_of(&due.handoff_copies);
        metrics.handoff_keys.set(as_gauge(handoff.keys));
        let counted = metrics.value_merges.get();
        metrics
            .value_merges
            .inc_by(self.versions.merges().saturating_sub(counted));
        let cached = self.versions.merge_cache_bytes();
        metrics.merge_cache_bytes.set(as_gauge(cached));
        if self.versions.owned_summary().entries() != self.reported_entries {
            self.report_usage();
        }
    }
}

/// Ends when the thread has polled its sockets, and `ms` have passed. It is a task of its own,
/// because a message to the actor would end a yield within the actor's task early.
async fn pause(ms: u64) {
    let task = actix_rt::spawn(async move {
        if ms == 0 {
            tokio::task::yield_now().await;
        } else {
            tokio::time::sleep(Duration::from_millis(ms)).await;
        }
    });
    // The task fails only if the runtime is ending.
    let _ = task.await;
}

impl Handler<Mail<CollectGarbage>> for Store {
    type Result = ();

    fn handle(&mut self, mail: Mail<CollectGarbage>, ctx: &mut Context<Self>) {
        let due = mail.open();
        self.versions.set_owned_slots(&due.owned_slots);
        self.versions.set_collection_held_back(due.is_held_back);
        self.report_at_tick(&due);
        self.jobs.garbage = Some(due);
        for job in [Job::Expire, Job::Collect, Job::Prune] {
            self.jobs.add(job);
        }
        self.review_eviction(EvictionTrigger::Tick);
        self.step(ctx);
    }
}

impl Handler<Mail<ReadSummary>> for Store {
    type Result = ();

    fn handle(&mut self, mail: Mail<ReadSummary>, ctx: &mut Context<Self>) {
        let (ReadSummary { report, now, reply }, depth) = mail.open_with_guard();
        self.jobs.counts.push_back(PendingCount {
            census: self.versions.begin_census(&report.owned_slots, now),
            report,
            reply,
            _depth: depth,
        });
        self.begin_step();
        self.count_keys();
        if !self.jobs.counts.is_empty() {
            self.jobs.add(Job::CountKeys);
        }
        self.end_message(ctx);
    }
}

impl Handler<Mail<ComputeDigest>> for Store {
    type Result = ();

    fn handle(&mut self, mail: Mail<ComputeDigest>, ctx: &mut Context<Self>) {
        let ComputeDigest { scope, slots } = mail.open();
        self.jobs.digest_cutoff = scope.expiring_before;
        self.begin_step();
        if self.versions.move_digest_cutoff(scope.expiring_before) {
            let hash = self.versions.digest(&slots, scope.expiring_before);
            let digest = Digest { scope, hash };
            self.parts.digest_computed.tell(DigestComputed(digest));
        } else {
            self.jobs.add(Job::MoveDigestCutoff);
        }
        self.end_message(ctx);
    }
}
