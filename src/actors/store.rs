//! `Store`: the actor that holds the current version of each key.
//!
//! It applies writes and repair pages, serves reads, lists and repair requests, and collects
//! garbage. It makes no causal decisions: `Causality` sends it only writes that may be applied and
//! reads that may be served, in order. Replies go directly to the client or peer.
//!
//! If the node has a data directory, `Store` also persists the changes, and holds back the
//! responses to writes until they are on disk; see the `persistence` module. The `watching` module
//! tells the feeds of watches about the changes.

mod clients;
mod persistence;
mod watching;

use std::rc::Rc;

use actix::{Actor, ActorContext, ActorFutureExt, AsyncContext, Context, Handler, WrapFuture};
use tokio::sync::oneshot;

use self::persistence::AwaitingPersist;
use self::watching::Watching;
use crate::core::gate::ClientOutcome;
use crate::core::id::timestamp::Timestamp;
use crate::core::store::{
    Collection, DeleteRetention, PageLimits, Store as VersionStore, StoreLimits,
};
use crate::core::watch::{FeedLimits, Feeds};
use crate::core::wire::{Digest, RepairResponse};
use crate::disk::Disk;
use crate::messages::causality::{
    DigestComputed, Persisted, StoreLimitCrossed, TombstoneLimitCrossed,
};
use crate::messages::lifecycle::Halt;
use crate::messages::mailbox::{Edge, Mail};
use crate::messages::store::{
    ApplyPage, ApplyWrites, CollectGarbage, ComputeDigest, ReadPage, ReadPart, ReadSnapshot,
    ReadSummary, ReleaseSlots, WriteChecked,
};
use crate::metrics::{Metrics, as_gauge};

/// With more keys than this, the store indexes or frees them on a separate thread, so that the work
/// does not block the actors.
const INLINE_KEYS_MAX: u64 = 1_000;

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
    /// The limits of the feeds for watches.
    pub feed_limits: FeedLimits,
    /// The IDs of feeds and their readers count up from this. It must be far from the IDs of the
    /// node's earlier runs.
    pub first_feed_id: u64,
    /// To `Causality`: the result of the check of a write.
    pub write_checked: Edge<WriteChecked>,
    /// To `Causality`: the store or its disk has become full, or has space again.
    pub store_full: Edge<StoreLimitCrossed>,
    /// To `Causality`: the tombstones have used up their budget, or are within it again.
    pub tombstones_full: Edge<TombstoneLimitCrossed>,
    /// To `Causality`: a checkpoint has been persisted.
    pub persisted: Edge<Persisted>,
    /// To `Causality`: the hash of the stored values that [`ComputeDigest`] requested.
    pub digest_computed: Edge<DigestComputed>,
    /// The node's metrics.
    pub metrics: Metrics,
}

/// The actor that holds the current version of each key and persists changes to them.
#[derive(Debug)]
pub struct Store {
    versions: VersionStore,
    /// True if `Causality` was last told that the store is full.
    full: bool,
    /// True if `Causality` was last told that the tombstone limit is reached.
    tombstones_full: bool,
    awaiting_persist: AwaitingPersist,
    watching: Watching,
    parts: StoreParts,
}

impl Store {
    /// Creates the actor with the versions in `parts`.
    pub fn new(mut parts: StoreParts) -> Self {
        let versions = std::mem::take(&mut parts.versions);
        Self {
            versions,
            awaiting_persist: AwaitingPersist::default(),
            watching: Watching::new(Feeds::new(parts.feed_limits, parts.first_feed_id)),
            full: false,
            tombstones_full: false,
            parts,
        }
    }

    /// Builds the sorted key index that serves list requests. Uses a separate thread if there are
    /// many keys.
    fn rebuild_index(&mut self, ctx: &mut Context<Self>) {
        let (build, snapshot) = self.versions.begin_index();
        if snapshot.keys() <= INLINE_KEYS_MAX {
            self.versions.install_index(build, snapshot.build_index());
            return;
        }
        let (sender, receiver) = oneshot::channel();
        std::thread::spawn(move || sender.send(snapshot.build_index()));
        let install = receiver
            .into_actor(self)
            .map(move |index, store: &mut Self, _| {
                if let Ok(index) = index {
                    let obsolete = store.versions.install_index(build, index);
                    std::thread::spawn(move || drop(obsolete));
                }
            });
        ctx.spawn(install);
    }

    fn collect_garbage(&mut self, due: &CollectGarbage) {
        let versions = &mut self.versions;
        let retention = due.delete_retention;
        let handoff_keys = versions
            .snapshot_of(&due.handoff_copies, Timestamp::ZERO)
            .keys();
        self.parts.metrics.handoff_keys.set(as_gauge(handoff_keys));
        versions.set_owned_slots(&due.owned_slots);
        versions.expire(due.expire_upto);
        let collection = versions.collect_garbage(due.gc_horizon, retention, self.parts.limits);
        versions.prune_dependencies(due.gc_horizon, &due.stable_watermark);
        versions.retain_collected(&due.recent_writers);
        self.report_collection(collection, retention);
        // This also reports a disk that has filled up while a batch waits for room.
        self.report_sizes();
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

    /// Updates the size gauges. Notifies `Causality` if the store has just reached its byte limit
    /// or tombstone limit, or has just fallen below one.
    fn report_sizes(&mut self) {
        let metrics = &self.parts.metrics;
        let versions = &self.versions;
        let store_full = versions.is_full(self.parts.limits);
        let disk_full = self.parts.disk.as_ref().is_some_and(|disk| disk.is_full());
        metrics.set_store(versions.summary());
        metrics.owned_bytes.set(as_gauge(versions.owned_bytes()));
        metrics
            .tombstone_bytes
            .set(as_gauge(versions.tombstone_bytes()));
        metrics.store_full.set(i64::from(store_full));
        metrics.disk_full.set(i64::from(disk_full));
        let full = disk_full || store_full;
        if full != self.full {
            self.full = full;
            self.parts.store_full.tell(StoreLimitCrossed { full });
        }
        let tombstones_full = versions.is_crowded(self.parts.limits);
        if tombstones_full != self.tombstones_full {
            self.tombstones_full = tombstones_full;
            self.parts.tombstones_full.tell(TombstoneLimitCrossed {
                full: tombstones_full,
            });
        }
    }
}

impl Actor for Store {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Context<Self>) {
        self.report_sizes();
        self.rebuild_index(ctx);
    }
}

impl Handler<Mail<ApplyWrites>> for Store {
    type Result = ();

    fn handle(&mut self, mail: Mail<ApplyWrites>, _: &mut Context<Self>) {
        let writes = self.open_mutation(mail).writes;
        self.versions.apply_all(writes);
        self.serve_feeds();
        self.report_sizes();
    }
}

impl Handler<Mail<ApplyPage>> for Store {
    type Result = ();

    fn handle(&mut self, mail: Mail<ApplyPage>, _: &mut Context<Self>) {
        let page = self.open_mutation(mail).page;
        self.watching.feeds.note_merge(page.merge_mark);
        self.versions.apply_page(page);
        self.serve_feeds();
        self.report_sizes();
    }
}

impl Handler<Mail<ReadPart>> for Store {
    type Result = ();

    fn handle(&mut self, mail: Mail<ReadPart>, _: &mut Context<Self>) {
        let ReadPart { read, reply } = mail.open();
        let outcome = match read.run(&mut self.versions, reply.now(), &reply.admitted.stable) {
            Ok(part) => ClientOutcome::Part(Box::new(part)),
            Err(error) => ClientOutcome::Refused(error.into()),
        };
        reply.send(outcome);
    }
}

impl Handler<Mail<ReadPage>> for Store {
    type Result = ();

    fn handle(&mut self, mail: Mail<ReadPage>, _: &mut Context<Self>) {
        let ReadPage {
            ranges,
            merge_mark,
            page_bytes,
            reply,
        } = mail.open();
        let limits = self.parts.page_limits.granting(page_bytes);
        let mut page = self.versions.read_page(ranges, limits);
        page.merge_mark = merge_mark;
        let _ = reply.send(RepairResponse::Page(page));
    }
}

impl Handler<Mail<ReadSnapshot>> for Store {
    type Result = ();

    fn handle(&mut self, mail: Mail<ReadSnapshot>, _: &mut Context<Self>) {
        let read = mail.open();
        let snapshot = self.versions.snapshot_of(&read.slots, read.now);
        let _ = read.reply.send((snapshot, read.coverage));
    }
}

impl Handler<Mail<ReadSummary>> for Store {
    type Result = ();

    fn handle(&mut self, mail: Mail<ReadSummary>, _: &mut Context<Self>) {
        let ReadSummary {
            mut report,
            now,
            reply,
        } = mail.open();
        report.summary = self.versions.summary_of(&report.owned_slots);
        let hidden = self.versions.hidden_count(&report.owned_slots, now);
        report.summary.keys -= hidden;
        report.summary.tombstones += hidden;
        let _ = reply.send(report);
    }
}

impl Handler<Mail<CollectGarbage>> for Store {
    type Result = ();

    fn handle(&mut self, mail: Mail<CollectGarbage>, _: &mut Context<Self>) {
        self.collect_garbage(&mail.open());
    }
}

impl Handler<Mail<ReleaseSlots>> for Store {
    type Result = ();

    fn handle(&mut self, mail: Mail<ReleaseSlots>, ctx: &mut Context<Self>) {
        let released = self.versions.release(&mail.open().slots);
        let keys = released.keys();
        log::info!("dropped {keys} keys that were handed off to their new owners");
        if keys > INLINE_KEYS_MAX {
            std::thread::spawn(move || drop(released));
        }
        self.report_sizes();
        self.rebuild_index(ctx);
    }
}

impl Handler<Mail<ComputeDigest>> for Store {
    type Result = ();

    fn handle(&mut self, mail: Mail<ComputeDigest>, _: &mut Context<Self>) {
        let ComputeDigest { scope, slots } = mail.open();
        let hash = self.versions.digest(&slots, scope.expiring_before);
        let digest = Digest { scope, hash };
        self.parts.digest_computed.tell(DigestComputed(digest));
    }
}

impl Handler<Mail<Halt>> for Store {
    type Result = ();

    fn handle(&mut self, _: Mail<Halt>, ctx: &mut Context<Self>) {
        ctx.terminate();
    }
}
