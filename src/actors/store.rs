//! `Store`: the actor that holds the current version of each key.
//!
//! It applies writes and repair pages, serves reads, lists and repair requests, and collects
//! garbage. It makes no causal decisions: `Causality` sends it only writes that may be applied and
//! reads that may be served, in order. Replies go directly to the client or peer.
//!
//! If the node has a data directory, `Store` also persists the changes, and holds back the
//! responses to writes until they are on disk; see the `persistence` module. The `watching` module
//! reports changed keys to clients' watches. Work that takes longer in a larger store runs in
//! steps, as background jobs; see the `jobs` module.

mod clients;
mod jobs;
mod persistence;
mod repairs;
mod watching;

use std::collections::VecDeque;
use std::rc::Rc;
use std::vec;

use actix::{Actor, ActorContext, ActorFutureExt, AsyncContext, Context, Handler, WrapFuture};
use tokio::sync::oneshot;

use self::jobs::PendingCount;
use self::persistence::AwaitingPersist;
use self::watching::Watching;
use crate::core::accounting::meter::JobPace;
use crate::core::accounting::prefixes::KeyPrefixes;
use crate::core::gate::{ClientOutcome, RoomReporter};
use crate::core::replica::DroppedTombstones;
use crate::core::store::{
    EvictionTrigger, Job, Jobs, LimitReporter, PageLimits, ServedPages, Store as VersionStore,
    StoreLimits, StoreSnapshot,
};
use crate::core::watch::{FeedLimits, Feeds};
use crate::core::write::Write;
use crate::disk::Disk;
use crate::messages::causality::{
    DigestComputed, EvictKeys, Persisted, StoreLimitCrossed, StoreUsageChanged,
    TombstoneLimitCrossed,
};
use crate::messages::lifecycle::{Halt, RegionsConfigured};
use crate::messages::mailbox::{Edge, Mail};
use crate::messages::peers::ShareReads;
use crate::messages::store::{
    ApplyEvictions, ApplyWrites, ReadPart, ReadSnapshot, RecordSpans, ReleaseSlots, WritesChecked,
};
use crate::messages::turn;
use crate::messages::write_tap::WriteTap;
use crate::metrics::{Metrics, as_gauge};

/// If the store has more keys, tombstones and cells than this, it builds its index or frees its
/// entries on a separate thread, so that the work does not block the actors.
const INLINE_ENTRIES_MAX: u64 = 1_000;

/// The total [weight](Write::weight) of peers' writes after which the store yields the thread. It
/// corresponds to a few thousand small writes.
const STEP_WEIGHT: usize = 1 << 20;

/// The initial state and limits of a [`Store`], and its channels to the `Causality` actor.
#[derive(Debug)]
pub struct StoreParts {
    /// The versions recovered from disk; empty for a new or in-memory node.
    pub versions: VersionStore,
    /// The disk to persist to, or `None` if the node keeps its data in memory only.
    pub disk: Option<Rc<dyn Disk>>,
    /// The size limit of one repair page.
    pub page_limits: PageLimits,
    /// The limits on bytes and tombstones.
    pub limits: StoreLimits,
    /// The keys that the node may evict to free space.
    pub evictable: KeyPrefixes,
    /// The evictable keys that hold sessions (`--redis-sessions`). Concurrent writes to them merge
    /// by the rules for sessions.
    pub sessions: KeyPrefixes,
    /// The prefixes of the keys whose Redis commands run at one designated site, such as job
    /// queues.
    pub assigned: KeyPrefixes,
    /// How much work a background job does at a time, and how long it then pauses.
    pub pace: JobPace,
    /// The limits on feeds, the streams of changes that serve clients' watches.
    pub feed_limits: FeedLimits,
    /// The first of the consecutive IDs that the store gives to watch feeds, to their readers and
    /// to partly sent repair pages. It must be far from the IDs that the node used before a
    /// restart, so that an old ID does not match a new one.
    pub first_feed_id: u64,
    /// To `Causality`: the result of checking a client's write against the current state of its
    /// key.
    pub writes_checked: Edge<WritesChecked>,
    /// To `Causality`: the store or its disk has become full, or has space again.
    pub store_full: Edge<StoreLimitCrossed>,
    /// To `Causality`: the free space that the store has left for writes.
    pub usage_changed: Edge<StoreUsageChanged>,
    /// To `Causality`: the tombstones have used up their budget, or are within it again.
    pub tombstones_full: Edge<TombstoneLimitCrossed>,
    /// To `Causality`: the keys to evict.
    pub evict_keys: Edge<EvictKeys>,
    /// To `Causality`: a checkpoint has been persisted.
    pub persisted: Edge<Persisted>,
    /// To `Causality`: the requested hash of the stored values.
    pub digest_computed: Edge<DigestComputed>,
    /// To `Broadcaster`: the evictable keys that were read.
    pub share_reads: Edge<ShareReads>,
    /// The node's metrics.
    pub metrics: Metrics,
    /// The simulator's observer of entries that the store removes without a write, as in garbage
    /// collection. `None` outside simulations.
    pub tap: Option<Rc<dyn WriteTap>>,
}

/// The actor that holds the current version of each key and persists changes to them.
#[derive(Debug)]
pub struct Store {
    versions: VersionStore,
    limits: LimitReporter,
    room: RoomReporter,
    /// The number of entries that the store last reported to `Causality`.
    reported_entries: u64,
    jobs: Jobs,
    counts: VecDeque<PendingCount>,
    awaiting_persist: AwaitingPersist,
    /// The kinds of tombstone that the store has dropped although a long-absent member may still
    /// need such tombstones. These kinds are reported to the operator, and saved in every
    /// checkpoint.
    dropped: DroppedTombstones,
    watching: Watching,
    served_pages: ServedPages,
    parts: StoreParts,
}

impl Store {
    /// Creates the actor with the versions in `parts`.
    pub fn new(mut parts: StoreParts) -> Self {
        let mut versions = std::mem::take(&mut parts.versions);
        versions.declare_sessions(parts.sessions.clone());
        versions.declare_assigned(parts.assigned.clone());
        let cache_bytes = versions.configure(parts.evictable.clone(), parts.limits);
        parts
            .metrics
            .set_limit("merge-cache-max-bytes", cache_bytes);
        Self {
            versions,
            room: RoomReporter::default(),
            reported_entries: 0,
            jobs: Jobs::new(parts.pace, parts.limits),
            counts: VecDeque::new(),
            awaiting_persist: AwaitingPersist::default(),
            dropped: DroppedTombstones::default(),
            watching: Watching::new(Feeds::new(parts.feed_limits, parts.first_feed_id)),
            limits: LimitReporter::default(),
            served_pages: ServedPages::numbered_after(parts.first_feed_id),
            parts,
        }
    }

    /// Builds the sorted key index that serves list requests. Uses a separate thread if there are
    /// many keys.
    fn build_index(&mut self, ctx: &mut Context<Self>) {
        let snapshot = self.versions.begin_index();
        if self.versions.summary().entries() <= INLINE_ENTRIES_MAX {
            return self.versions.install_index(snapshot.build_index());
        }
        let (sender, receiver) = oneshot::channel();
        std::thread::spawn(move || {
            let index = snapshot.build_index();
            drop(snapshot);
            sender.send(index)
        });
        let install = receiver
            .into_actor(self)
            .map(move |index, store: &mut Self, ctx| {
                if let Ok(index) = index {
                    store.begin_step();
                    store.versions.install_index(index);
                    store.jobs.add(Job::MaintainIndex);
                    store.end_message(ctx);
                }
            });
        ctx.spawn(install);
    }

    /// Applies peers' writes. If there are many, the store yields the thread between steps, so that
    /// the links can run. The store handles no other message meanwhile, so no reader sees only a
    /// part of an atomic set of writes.
    fn apply_in_steps(&mut self, writes: Vec<Write>, ctx: &mut Context<Self>) {
        if step_length(&writes) == writes.len() {
            self.versions.apply_pushed(writes);
            self.finish_writes(ctx);
        } else {
            self.apply_next_step(writes.into_iter(), ctx);
        }
    }

    fn apply_next_step(&mut self, mut rest: vec::IntoIter<Write>, ctx: &mut Context<Self>) {
        let length = step_length(rest.as_slice());
        self.versions
            .apply_pushed(rest.by_ref().take(length).collect());
        if rest.len() == 0 {
            return self.finish_writes(ctx);
        }
        let others_served = turn::pause(0).into_actor(self);
        ctx.wait(others_served.map(|(), store, ctx| store.apply_next_step(rest, ctx)));
    }

    /// Does the work that follows writes for which no client waits: updates the watches, reports
    /// the store's size, and checks whether keys must be evicted.
    fn finish_writes(&mut self, ctx: &mut Context<Self>) {
        self.serve_feeds();
        self.report_sizes();
        self.jobs
            .review_eviction(&self.versions, EvictionTrigger::OtherWrites);
        self.end_message(ctx);
    }

    fn report_usage(&mut self) {
        self.reported_entries = self.versions.usage().owned_summary().entries();
        self.parts.usage_changed.tell(StoreUsageChanged {
            room: (self.room).report(self.versions.usage().free_bytes(self.parts.limits)),
            entries: self.reported_entries,
        });
    }

    /// Updates the size gauges. Notifies `Causality` if the store has crossed its byte limit or its
    /// tombstone limit in either direction, or if the store's free space has changed notably.
    fn report_sizes(&mut self) {
        let free_bytes = self.versions.usage().free_bytes(self.parts.limits);
        if self.room.is_due(free_bytes) {
            self.report_usage();
        }
        let metrics = &self.parts.metrics;
        let usage = self.versions.usage();
        let store_full = free_bytes.lasting == 0;
        let disk_full = self.parts.disk.as_ref().is_some_and(|disk| disk.is_full());
        metrics.set_store(self.versions.summary());
        metrics.owned_bytes.set(as_gauge(usage.owned_bytes()));
        metrics
            .evictable_bytes
            .set(as_gauge(usage.reclaimable_bytes()));
        metrics
            .tombstone_bytes
            .set(as_gauge(usage.tombstone_bytes()));
        metrics.store_full.set(i64::from(store_full));
        metrics.disk_full.set(i64::from(disk_full));
        if let Some(full) = self.limits.report_full(free_bytes, disk_full) {
            self.parts
                .store_full
                .tell(StoreLimitCrossed { full, disk_full });
        }
        let is_crowded = usage.is_crowded(self.parts.limits);
        if let Some(full) = self.limits.report_crowded(is_crowded) {
            self.parts
                .tombstones_full
                .tell(TombstoneLimitCrossed { full });
        }
    }
}

/// Returns how many writes from the start of `writes` the store applies before it yields the
/// thread.
fn step_length(writes: &[Write]) -> usize {
    let mut weight = 0;
    let is_last = |write: &Write| {
        weight += write.weight();
        weight >= STEP_WEIGHT
    };
    let last = writes.iter().position(is_last);
    last.map_or(writes.len(), |it| it + 1)
}

impl Actor for Store {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Context<Self>) {
        self.build_index(ctx);
        self.step(ctx);
    }
}

impl Handler<Mail<ApplyWrites>> for Store {
    type Result = ();

    fn handle(&mut self, mail: Mail<ApplyWrites>, ctx: &mut Context<Self>) {
        let writes = self.open_mutation(mail).writes;
        self.apply_in_steps(writes, ctx);
    }
}

impl Handler<Mail<RecordSpans>> for Store {
    type Result = ();

    fn handle(&mut self, mail: Mail<RecordSpans>, _: &mut Context<Self>) {
        self.versions.journal_mut().record_spans(mail.open().0);
    }
}

impl Handler<Mail<ApplyEvictions>> for Store {
    type Result = ();

    fn handle(&mut self, mail: Mail<ApplyEvictions>, ctx: &mut Context<Self>) {
        let writes = self.open_mutation(mail).writes;
        self.jobs.note_evicted();
        // An empty list means that `Causality` could not evict at the moment. The next write or
        // tick tries again.
        if !writes.is_empty() {
            self.versions.apply_evictions(writes);
            self.finish_writes(ctx);
        }
    }
}

impl Handler<Mail<ReadPart>> for Store {
    type Result = ();

    fn handle(&mut self, mail: Mail<ReadPart>, ctx: &mut Context<Self>) {
        let ReadPart { read, reply } = mail.open();
        let outcome = match read.run(&mut self.versions, reply.now(), &reply.admitted.shared) {
            Ok(part) => ClientOutcome::Part(Box::new(part)),
            Err(error) => ClientOutcome::Refused(error.into()),
        };
        reply.send(outcome);
        self.end_message(ctx);
    }
}

impl Handler<Mail<ReadSnapshot>> for Store {
    type Result = ();

    fn handle(&mut self, mail: Mail<ReadSnapshot>, _: &mut Context<Self>) {
        let read = mail.open();
        let snapshot = StoreSnapshot::of(&self.versions, &read.slots, read.now);
        let _ = read.reply.send((snapshot, read.coverage));
    }
}

impl Handler<Mail<ReleaseSlots>> for Store {
    type Result = ();

    fn handle(&mut self, mail: Mail<ReleaseSlots>, ctx: &mut Context<Self>) {
        let released = self.versions.release(&mail.open().slots);
        let summary = released.summary();
        log::info!(
            "dropped {} keys that were handed off to their new owners",
            summary.keys
        );
        if summary.entries() > INLINE_ENTRIES_MAX {
            std::thread::spawn(move || drop(released));
        }
        self.jobs.add(Job::MaintainIndex);
        self.step(ctx);
    }
}

impl Handler<Mail<RegionsConfigured>> for Store {
    type Result = ();

    fn handle(&mut self, mail: Mail<RegionsConfigured>, _: &mut Context<Self>) {
        let RegionsConfigured(settings) = mail.open();
        self.versions
            .declare_assigned(settings.roles.assignments.prefixes());
    }
}

impl Handler<Mail<Halt>> for Store {
    type Result = ();

    fn handle(&mut self, _: Mail<Halt>, ctx: &mut Context<Self>) {
        ctx.terminate();
    }
}
