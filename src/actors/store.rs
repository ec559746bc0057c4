//! `Store`: holds the winners, answers reads and what other replicas lack, and has all saved where that is asked for.

mod saving;

use std::rc::Rc;
use std::sync::Arc;

use actix::{Actor, ActorContext, ActorFutureExt, AsyncContext, Context, Handler, WrapFuture};
use tokio::sync::oneshot;

use self::saving::Unsaved;

use crate::core::causality::metadata::read_token;
use crate::core::causality::write::Version;
use crate::core::id::timestamp::Timestamp;
use crate::core::store::{ApplyOutcome, PageLimits, Store as Winners};
use crate::core::wire::{Digest, RepairResponse};
use crate::disk::Disk;
use crate::messages::causality::{
    ClientOutcome, ClientRefusal, ConditionConfirmed, DigestComputed, Persisted, StoreLimitCrossed,
    TombstoneLimitCrossed,
};
use crate::messages::lifecycle::Halt;
use crate::messages::mailbox::{Edge, Mail};
use crate::messages::store::{
    ApplyLocalWrite, ApplyPage, ApplyWrites, CheckCondition, CollectGarbage, ComputeDigest,
    ReadKey, ReadList, ReadPage, ReadSnapshot, ReadSummary, ReleaseSlots,
};
use crate::metrics::{Metrics, as_gauge};

/// What concerns more keys than these is done by a thread of its own, so that nobody waits for it.
const INLINE_KEYS_MAX: u64 = 1_000;

/// What a [`Store`] is made of.
#[derive(Debug)]
pub struct StoreParts {
    /// What is there at the start.
    pub versions: Winners,
    /// Where it is saved, if it is.
    pub disk: Option<Rc<dyn Disk>>,
    /// How much goes into one answer to a join.
    pub page_limits: PageLimits,
    /// Bytes from which the store counts as full.
    pub bytes_max: u64,
    /// Tombstones from which members that are down are forgotten.
    pub tombstones_max: u64,
    /// To `Causality`: a write whose condition holds.
    pub condition_met: Edge<ConditionConfirmed>,
    /// To `Causality`: full, or not any more.
    pub store_full: Edge<StoreLimitCrossed>,
    /// To `Causality`: as many tombstones as are kept, or fewer again.
    pub tombstones_full: Edge<TombstoneLimitCrossed>,
    /// To `Causality`: what it had saved is.
    pub persisted: Edge<Persisted>,
    /// To `Causality`: the digest that it asked for.
    pub digest_computed: Edge<DigestComputed>,
    /// Where it counts.
    pub metrics: Metrics,
}

/// The actor; see the module.
#[derive(Debug)]
pub struct Store {
    winners: Winners,
    full: bool,
    /// Whether there is hardly room left on the disk.
    disk_full: bool,
    crowded: bool,
    unsaved: Unsaved,
    parts: StoreParts,
}

impl Store {
    /// A store that has what is there.
    pub fn new(mut parts: StoreParts) -> Self {
        let winners = std::mem::take(&mut parts.versions);
        Self {
            winners,
            unsaved: Unsaved::default(),
            full: false,
            disk_full: false,
            crowded: false,
            parts,
        }
    }

    /// Has the index of keys made, elsewhere if there are many.
    fn make_index(&mut self, ctx: &mut Context<Self>) {
        let (number, keys) = self.winners.begin_index();
        if keys.keys() <= INLINE_KEYS_MAX {
            self.winners.install_index(number, keys.build_index());
            return;
        }
        let (made, index) = oneshot::channel();
        std::thread::spawn(move || made.send(keys.build_index()));
        let index = index
            .into_actor(self)
            .map(move |index, store: &mut Self, _| {
                if let Ok(index) = index {
                    let before = store.winners.install_index(number, index);
                    std::thread::spawn(move || drop(before));
                }
            });
        ctx.spawn(index);
    }

    fn report_sizes(&mut self) {
        let summary = self.winners.summary();
        self.parts.metrics.set_store(summary);
        let full = self.disk_full || summary.bytes >= self.parts.bytes_max;
        if full != self.full {
            self.full = full;
            self.parts.store_full.tell(StoreLimitCrossed { full });
        }
        let crowded = summary.tombstones >= self.parts.tombstones_max;
        if crowded != self.crowded {
            self.crowded = crowded;
            self.parts
                .tombstones_full
                .tell(TombstoneLimitCrossed { full: crowded });
        }
    }
}

impl Actor for Store {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Context<Self>) {
        self.report_sizes();
        self.make_index(ctx);
    }
}

impl Handler<Mail<ApplyWrites>> for Store {
    type Result = ();

    fn handle(&mut self, mail: Mail<ApplyWrites>, _: &mut Context<Self>) {
        for write in self.open(mail).writes {
            self.winners.apply(write);
        }
        self.report_sizes();
    }
}

impl Handler<Mail<ApplyPage>> for Store {
    type Result = ();

    fn handle(&mut self, mail: Mail<ApplyPage>, _: &mut Context<Self>) {
        let page = self.open(mail).page;
        self.winners.apply_page(page);
        self.report_sizes();
    }
}

impl Handler<Mail<ApplyLocalWrite>> for Store {
    type Result = ();

    fn handle(&mut self, mail: Mail<ApplyLocalWrite>, _: &mut Context<Self>) {
        let ApplyLocalWrite { write, reply } = self.open(mail);
        let version = write.version.clone();
        let applied = self.winners.apply(write);
        debug_assert!(
            applied != ApplyOutcome::Superseded,
            "stamped above all applied"
        );
        self.report_sizes();
        let outcome = outcome_of(applied, version, reply.now());
        self.answer(reply, outcome);
    }
}

fn outcome_of(applied: ApplyOutcome, version: Arc<Version>, now: Timestamp) -> ClientOutcome {
    let was_live =
        matches!(applied, ApplyOutcome::Stored { previous_until } if now < previous_until);
    match (version.content.value().is_some(), was_live) {
        (true, true) => ClientOutcome::Replaced(version),
        (true, false) => ClientOutcome::Created(version),
        (false, true) => ClientOutcome::Deleted(version),
        // It has expired a moment ago.
        (false, false) => ClientOutcome::Absent(Some(version)),
    }
}

impl Handler<Mail<ReadKey>> for Store {
    type Result = ();

    fn handle(&mut self, mail: Mail<ReadKey>, _: &mut Context<Self>) {
        let ReadKey { key, now, reply } = mail.open();
        reply.send(match self.winners.get(&key) {
            Some(version) if version.value_at(now).is_some() => {
                ClientOutcome::Found(version.clone())
            }
            absent => ClientOutcome::Absent(absent.cloned()),
        });
    }
}

impl Handler<Mail<CheckCondition>> for Store {
    type Result = ();

    fn handle(&mut self, mail: Mail<CheckCondition>, _: &mut Context<Self>) {
        let probe = mail.open();
        let key = &probe.change.key;
        let winner = self.winners.get(key);
        let found = winner.filter(|version| version.value_at(probe.now).is_some());
        let has = || read_token(key, found.map(|version| version.id));
        if probe.change.if_unchanged.is_some_and(|read| read != has()) {
            probe.reply.send(ClientOutcome::Conflict(winner.cloned()));
        } else if probe.change.value.is_none() && found.is_none() {
            probe.reply.send(ClientOutcome::Absent(winner.cloned()));
        } else {
            self.parts.condition_met.tell(ConditionConfirmed(probe));
        }
    }
}

impl Handler<Mail<ReadList>> for Store {
    type Result = ();

    fn handle(&mut self, mail: Mail<ReadList>, _: &mut Context<Self>) {
        let ReadList {
            query: wanted,
            shard_range: of,
            now,
            stable_watermark: stable,
            reply,
        } = mail.open();
        let page = self.winners.list(&wanted, of, now, &stable);
        reply.send(page.map_or(
            ClientOutcome::Refused(ClientRefusal::Starting),
            ClientOutcome::Listed,
        ));
    }
}

impl Handler<Mail<ReadPage>> for Store {
    type Result = ();

    fn handle(&mut self, mail: Mail<ReadPage>, _: &mut Context<Self>) {
        let ReadPage {
            ranges: asked,
            merge_mark,
            reply,
        } = mail.open();
        let mut page = self.winners.read_page(asked, self.parts.page_limits);
        page.merge_mark = merge_mark;
        let _ = reply.send(RepairResponse::Page(page));
    }
}

impl Handler<Mail<ReadSnapshot>> for Store {
    type Result = ();

    fn handle(&mut self, mail: Mail<ReadSnapshot>, _: &mut Context<Self>) {
        let ReadSnapshot { slots, now, reply } = mail.open();
        let _ = reply.send(self.winners.snapshot_of(&slots, now));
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
        report.summary = self.winners.summary_of(&report.owned_slots);
        let hidden = self.winners.hidden_count(&report.owned_slots, now);
        report.summary.keys -= hidden;
        report.summary.tombstones += hidden;
        let _ = reply.send(report);
    }
}

impl Handler<Mail<CollectGarbage>> for Store {
    type Result = ();

    fn handle(&mut self, mail: Mail<CollectGarbage>, _: &mut Context<Self>) {
        let CollectGarbage {
            expire_upto: expire,
            recent_writers,
            gc_horizon: upto,
            handoff_copies,
        } = mail.open();
        let left_over = self
            .winners
            .snapshot_of(&handoff_copies, Timestamp::ZERO)
            .keys();
        self.parts.metrics.handoff_keys.set(as_gauge(left_over));
        let before = self.winners.summary();
        self.winners.expire(expire);
        let collected = self.winners.collect_tombstones(upto) as u64;
        self.winners.retain_collected(&recent_writers);
        self.parts.metrics.tombstones_collected.inc_by(collected);
        if self.winners.summary() != before {
            self.report_sizes();
        }
    }
}

impl Handler<Mail<ReleaseSlots>> for Store {
    type Result = ();

    fn handle(&mut self, mail: Mail<ReleaseSlots>, ctx: &mut Context<Self>) {
        let released = self.winners.release(&mail.open().slots);
        let keys = released.keys();
        log::info!("let go of {keys} keys that others keep");
        if keys > INLINE_KEYS_MAX {
            std::thread::spawn(move || drop(released));
        }
        self.report_sizes();
        self.make_index(ctx);
    }
}

impl Handler<Mail<ComputeDigest>> for Store {
    type Result = ();

    fn handle(&mut self, mail: Mail<ComputeDigest>, _: &mut Context<Self>) {
        let ComputeDigest { scope, slots } = mail.open();
        let hash = self.winners.digest(&slots, scope.expiring_before);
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
