//! Decides which of the store's background jobs runs when (protocol §24).
//!
//! Events mark jobs as pending. The pending jobs run in *steps*: one job after another, until the
//! step's work budget is spent. The job that was interrupted goes last in the next step. Incoming
//! messages cannot starve the jobs, because a step is forced once the messages have done a quarter
//! of a budget's work.
//!
//! The caller owns the timer, and performs the [`JobEffect`]s.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use super::Store;
use super::cleanup::eviction::{Eviction, EvictionTrigger};
use super::cleanup::footprint::Footprint;
use super::cleanup::limits::{CacheShare, StoreLimits};
use super::cleanup::presumed_expiry::{PresumedExpiry, PresumedPass};
use super::cleanup::tombstones::{CollectionResult, DeleteRetention};
use super::repair::page::RepairPage;
use crate::core::Millis;
use crate::core::accounting::memory::{MemoryPressure, MemoryUse};
use crate::core::accounting::meter::{JobPace, WorkMeter};
use crate::core::clock::watermark::Watermark;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::Writer;
use crate::core::id::{Address, Key};
use crate::core::sharding::slots::SlotSet;

/// The background work that a write causes later is at most this multiple of the write's own work.
const JOB_WORK_PER_WRITE: u64 = 4;

/// A request to shrink the cache before a reshard expires after this many ticks, in case the
/// reshard never begins.
const SHRINK_TICKS: u32 = 40;

/// A background job of the store. Its work grows with the store, so it runs in bounded steps.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Job {
    Expire,
    Collect,
    Prune,
    PackKeys,
    Evict,
    EvictConflicts,
    MoveDigestCutoff,
    CountKeys,
    UpdateFeeds,
    MaintainIndex,
    CompactLog,
    Defragment,
}

impl Job {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Expire => "the removal of expired values",
            Self::Collect => "the collection of tombstones",
            Self::Prune => "the pruning of dependencies",
            Self::PackKeys => "the packing of small keys",
            Self::Evict => "the choice of keys to evict",
            Self::EvictConflicts => "the eviction of conflicting cache entries",
            Self::MoveDigestCutoff => "the digest",
            Self::CountKeys => "a count of keys",
            Self::UpdateFeeds => "the update of watches",
            Self::MaintainIndex => "the update of the key index",
            Self::CompactLog => "the compaction of the log",
            Self::Defragment => "the defragmentation of memory",
        }
    }
}

/// The limits that the replica sets at each tick for the store's expiry, tombstone collection and
/// pruning of dependencies.
#[derive(Debug, Default)]
pub struct GarbageBounds {
    /// The latest timestamp that the replica has made or seen.
    pub latest: Timestamp,
    /// Values whose deadline is at most this time can be removed.
    pub expire_upto: Timestamp,
    /// A rule that selects further expired values to remove, with deadlines after `expire_upto`. It
    /// is `Some` only while `expire_upto` lags because no majority of the members has confirmed the
    /// time.
    pub presumed_expiry: Option<PresumedExpiry>,
    /// The writers whose latest collected tombstone the store must remember.
    pub recent_writers: BTreeSet<Writer>,
    /// Tombstones at or below this timestamp can be collected. The timestamp never decreases.
    pub gc_horizon: Timestamp,
    /// Whether the tombstones of DELETEs must be kept even at or below `gc_horizon`.
    pub delete_retention: DeleteRetention,
    /// The latest timestamp that an absent member may have received. That member may have extended
    /// the TTL of any older key, so the tombstones of such keys are kept after expiry, like those
    /// of DELETEs. `None` if no absent member can have extended a TTL.
    pub cut: Option<Timestamp>,
    /// True while a member that is down keeps `gc_horizon` from advancing.
    pub is_held_back: bool,
    /// This node's slots in the active shard map. Only they count against the store's limit.
    pub owned_slots: SlotSet,
    /// Stored versions can drop their dependencies at or below this watermark.
    pub stable_watermark: Arc<Watermark>,
    /// The slots that the store must keep until their new owners have them.
    pub handoff_copies: SlotSet,
    /// The numbers of the repair requests in flight. The store drops the partly fetched large keys
    /// of all other requests.
    pub repair_numbers: Vec<u64>,
    /// The shard's other owners. Their evictions must spare the keys that clients read at this
    /// node.
    pub co_owners: Arc<BTreeSet<Address>>,
    /// The longest round trip to the `co_owners`. Concurrent SETs of a cache entry that are closer
    /// in time than this do not count as a conflict.
    pub race_ms: Millis,
    /// Before a reshard to fewer shards, the store must evict until it uses only this fraction of
    /// its limit. `None` if no such reshard is pending.
    pub cache_share: Option<CacheShare>,
}

/// Work that a background job hands to the caller. The caller performs this work before running the
/// next job.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum JobEffect {
    ReportCollection(CollectionResult, DeleteRetention),
    /// Asks the gate to evict these keys. The caller must call [`Jobs::note_evicted`] once the gate
    /// has responded.
    Evict(Vec<Key>),
    CountKeys,
    UpdateFeeds,
}

/// The scheduler of the store's background jobs: the jobs that may have work left, and their state.
#[derive(Debug)]
pub(crate) struct Jobs {
    pace: JobPace,
    limits: StoreLimits,
    /// The jobs that wait to run, next first.
    pending: VecDeque<Job>,
    /// The job that is running; `None` between steps.
    running: Option<Job>,
    is_step_scheduled: bool,
    /// The total work that the store's meter had counted when the jobs last ran.
    work_at_step: u64,
    /// The limits from the replica's latest tick; `None` before the first tick.
    garbage: Option<GarbageBounds>,
    digest_cutoff: Timestamp,
    presumed_pass: PresumedPass,
    eviction: Eviction,
    /// The fraction of the limit to which a coming reshard has asked the cache to shrink, and the
    /// ticks for which that request still holds.
    requested_share: Option<(CacheShare, u32)>,
    footprint: Footprint,
    /// True from a [`JobEffect::Evict`] until the gate has reported the result.
    awaits_evictions: bool,
}

/// The methods that record an event.
impl Jobs {
    pub(crate) fn new(pace: JobPace, limits: StoreLimits) -> Self {
        Self {
            pace,
            limits,
            pending: VecDeque::new(),
            running: None,
            is_step_scheduled: false,
            work_at_step: 0,
            garbage: None,
            digest_cutoff: Timestamp::ZERO,
            presumed_pass: PresumedPass::default(),
            eviction: Eviction::default(),
            requested_share: None,
            footprint: Footprint::default(),
            awaits_evictions: false,
        }
    }

    pub(crate) fn add(&mut self, job: Job) {
        if !self.pending.contains(&job) {
            self.pending.push_back(job);
        }
    }

    /// Stores the replica's latest limits for garbage collection, and schedules the periodic jobs.
    /// Returns the hashes of the keys that the other owners should spare from eviction.
    pub(crate) fn tick(&mut self, store: &mut Store, bounds: GarbageBounds) -> Vec<u32> {
        store.keyspace.retain_staged(&bounds.repair_numbers);
        self.footprint.tick();
        store.keyspace.set_owned_slots(&bounds.owned_slots);
        let free_bytes = self.limits.bytes.saturating_sub(store.summary().bytes);
        if store.tick_busy_keys(if store.is_memory_short { 0 } else { free_bytes }) {
            self.add(Job::PackKeys);
        }
        store.conflicts.race_ms = Some(bounds.race_ms);
        store.is_collection_held_back = bounds.is_held_back;
        self.eviction
            .note_outage(bounds.is_held_back, bounds.latest);
        if let Some(rule) = bounds.presumed_expiry {
            self.presumed_pass.tick(store.contents(), rule);
        }
        let has_resharded = self
            .garbage
            .as_ref()
            .is_some_and(|it| it.owned_slots != bounds.owned_slots);
        let requested = self.requested_share.filter(|_| !has_resharded);
        self.requested_share =
            requested.and_then(|(share, ticks)| Some((share, ticks.checked_sub(1)?)));
        self.garbage = Some(bounds);
        for job in [Job::Expire, Job::Collect, Job::Prune] {
            self.add(job);
        }
        self.review_eviction(store, EvictionTrigger::Tick);
        self.eviction.tick(store)
    }

    /// Records a measurement of the process's memory, and starts to defragment if that is needed.
    pub(crate) fn note_memory(&mut self, store: &mut Store, memory: MemoryUse) {
        store.is_memory_short = memory.pressure >= MemoryPressure::RefuseGrowth;
        let bytes = store.summary().bytes + store.busy_key_bytes();
        if self.footprint.measure(memory, bytes) {
            self.add(Job::Defragment);
        }
    }

    /// Starts to evict down to the fraction `share` of the store's limit. Returns the bytes that
    /// still have to be evicted.
    pub(crate) fn shrink_cache(&mut self, store: &Store, share: CacheShare) -> u64 {
        self.requested_share = Some((share, SHRINK_TICKS));
        self.review_eviction(store, EvictionTrigger::ClientWrite);
        let usage = store.usage();
        let excess = usage
            .owned_bytes()
            .saturating_sub(self.shared_limits().bytes);
        excess.min(usage.reclaimable_bytes())
    }

    /// Returns the store's limits, reduced if a reshard to fewer shards is requested or pending.
    fn shared_limits(&self) -> StoreLimits {
        let pending = self.garbage.as_ref().and_then(|it| it.cache_share);
        let share = pending.or(self.requested_share.map(|(share, _)| share));
        StoreLimits {
            bytes: share.map_or(self.limits.bytes, |it| it.of(self.limits.bytes)),
            ..self.limits
        }
    }

    fn eviction_limits(&self, store: &Store) -> StoreLimits {
        let limits = self.shared_limits();
        self.footprint.bytes_max().map_or(limits, |bytes| {
            let copies = store.contents().ledger.exempt_summary.bytes;
            limits.evicting_above(bytes.saturating_sub(copies))
        })
    }

    /// Keeps the tombstones of all DELETEs until the next tick if `page` has writes below the GC
    /// horizon. Those writes may come from a member that has returned since the last tick.
    pub(crate) fn note_page(&mut self, page: &RepairPage) {
        let times = page.writes.iter().map(|write| write.id().timestamp);
        let mut times = times.chain(page.staged.map(|it| it.oldest));
        if let Some(garbage) = &mut self.garbage
            && times.any(|it| it <= garbage.gc_horizon)
        {
            garbage.delete_retention = DeleteRetention::AwaitingWatermark;
        }
    }

    /// Schedules the eviction jobs if the store needs them after the event `trigger`.
    pub(crate) fn review_eviction(&mut self, store: &Store, trigger: EvictionTrigger) {
        let limits = self.eviction_limits(store);
        self.eviction.spare_bytes = self.limits.bytes - self.shared_limits().bytes;
        if store.conflicting_entries() > 0 && !self.awaits_evictions {
            self.add(Job::EvictConflicts);
        }
        if self.eviction.review(store, trigger, limits) && !self.awaits_evictions {
            self.add(Job::Evict);
        }
    }

    /// Records that the gate has deleted, or refused to delete, the keys last chosen for eviction.
    pub(crate) fn note_evicted(&mut self) {
        self.awaits_evictions = false;
    }

    /// Schedules log compaction if compaction is still behind, now that a batch of changes has been
    /// taken.
    pub(crate) fn note_batch(&mut self, store: &Store) {
        if store.keyspace.has_compaction_backlog() {
            self.add(Job::CompactLog);
        }
    }

    /// Returns the digest of `slots`. Returns `None` if updating the slots' hashes for `cutoff`
    /// takes more than one step; a job then completes the update.
    pub(crate) fn request_digest(
        &mut self,
        store: &mut Store,
        slots: &SlotSet,
        cutoff: Timestamp,
    ) -> Option<u64> {
        self.digest_cutoff = cutoff;
        self.begin_step(store.meter());
        if store.keyspace.move_digest_cutoff(cutoff) {
            return Some(store.digest(slots, cutoff));
        }
        self.add(Job::MoveDigestCutoff);
        None
    }
}

/// The methods that choose and run the next job.
impl Jobs {
    pub(crate) fn pending_count(&self) -> usize {
        self.pending.len()
    }

    /// True if the store's messages have done a quarter of a step's work budget since the jobs last
    /// ran. The jobs must then run before the next message, so that they do not starve.
    pub(crate) fn is_step_overdue(&self, meter: &WorkMeter) -> bool {
        meter.total() - self.work_at_step > self.pace.budget / JOB_WORK_PER_WRITE
    }

    /// Returns the delay until the jobs should next run. Returns `None` if no job is pending, or if
    /// a timer is already set.
    pub(crate) fn schedule_step(&mut self) -> Option<Millis> {
        if self.pending.is_empty() || self.is_step_scheduled {
            return None;
        }
        self.is_step_scheduled = true;
        Some(self.pace.pause_ms)
    }

    /// Records that the timer for the delay from [`Jobs::schedule_step`] has fired.
    pub(crate) fn note_pause_ended(&mut self) {
        self.is_step_scheduled = false;
    }

    /// Starts a step: resets the work budget on `meter`.
    pub(crate) fn begin_step(&self, meter: &WorkMeter) {
        meter.begin_step(self.pace.budget);
    }

    /// Returns the next job to run, or `None` if the work budget is spent or no job is pending. A
    /// job that has spent the budget goes to the back of the queue.
    pub(crate) fn next_turn(&mut self, meter: &WorkMeter) -> Option<Job> {
        match self.running.take() {
            Some(unfinished) if meter.is_spent() => self.add(unfinished),
            _ => self.running = self.pending.pop_front(),
        }
        if self.running.is_none() {
            self.work_at_step = meter.total();
        }
        self.running
    }

    /// Runs `job` until it is done or the work budget is spent. Values that expire after
    /// `removable_upto` stay, because the watches have yet to find and report their expiry.
    pub(crate) fn run(
        &mut self,
        job: Job,
        store: &mut Store,
        removable_upto: Timestamp,
    ) -> Option<JobEffect> {
        match job {
            Job::Expire => {
                let bounds = self.garbage.as_ref()?;
                store.expire(bounds.expire_upto.min(removable_upto));
                let mut rule = bounds.presumed_expiry?;
                rule.upto = rule.upto.min(removable_upto);
                self.presumed_pass.run(&mut store.keyspace, rule);
            }
            Job::Collect => return self.collect(store),
            Job::Prune => {
                let bounds = self.garbage.as_ref()?;
                store.prune_dependencies(bounds.gc_horizon, &bounds.stable_watermark);
            }
            Job::PackKeys => store.pack_busy_keys(),
            // The gate has not answered the previous eviction yet.
            Job::Evict | Job::EvictConflicts if self.awaits_evictions => {}
            Job::Evict => {
                let victims = self
                    .eviction
                    .choose_victims(store, self.eviction_limits(store));
                return self.evict(victims);
            }
            Job::EvictConflicts => {
                return self.evict(store.conflicts.victims(store.keyspace.contents()));
            }
            Job::MoveDigestCutoff => _ = store.keyspace.move_digest_cutoff(self.digest_cutoff),
            Job::CountKeys => return Some(JobEffect::CountKeys),
            Job::UpdateFeeds => return Some(JobEffect::UpdateFeeds),
            Job::MaintainIndex => store.keyspace.maintain_index(),
            Job::CompactLog => store.keyspace.compact_log(),
            Job::Defragment => self.footprint.defragment(&mut store.keyspace),
        }
        None
    }

    fn collect(&self, store: &mut Store) -> Option<JobEffect> {
        let bounds = self.garbage.as_ref()?;
        let retention = bounds.delete_retention;
        let collection = store.collect_garbage(bounds, self.limits);
        store.retain_collected(&bounds.recent_writers);
        Some(JobEffect::ReportCollection(collection, retention))
    }

    fn evict(&mut self, keys: Vec<Key>) -> Option<JobEffect> {
        self.awaits_evictions = !keys.is_empty();
        self.awaits_evictions.then_some(JobEffect::Evict(keys))
    }
}
