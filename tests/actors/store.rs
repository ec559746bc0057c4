//! Tests of `Store` alone, with a fake disk. A probe, which only records messages, replaces
//! `Causality`.

mod collections;
mod eviction;
mod garbage;
mod jobs;
mod patches;
mod persistence;
mod reads;
mod repairs;
mod watching;
mod writes;

use std::rc::Rc;
use std::sync::Arc;

use actix::Actor;
use causet::actors::store::{Store, StoreParts};
use causet::core::accounting::meter::JobPace;
use causet::core::accounting::prefixes::KeyPrefixes;
use causet::core::accounting::weights::version_weight;
use causet::core::crdt::PatchContext;
use causet::core::gate::{
    CheckStamp, ClientOutcome, ClientResponse, Commit, CommittedWrite, KeyCheck, PendingRun,
    Sequel, WriteCheck,
};
use causet::core::id::writer::ShardRange;
use causet::core::metadata::Metadata;
use causet::core::request::{ClientWrite, KeyOutcome};
use causet::core::sharding::placement::slot_of;
use causet::core::sharding::slots::SlotSet;
use causet::core::snapshot::AdmittedQuery;
use causet::core::store::{
    DeleteRetention, KeyOrder, ListQuery, PageLimits, Selection, Store as VersionStore, StoreLimits,
};
use causet::core::watch::FeedLimits;
use causet::core::wire::forward::PartQuery;
use causet::core::write::{Dependencies, PushedWrite, Write};
use causet::disk::Disk;
use causet::messages::causality::{
    ClientReply, DigestComputed, EvictKeys, Persisted, StoreLimitCrossed, StoreUsageChanged,
    TombstoneLimitCrossed,
};
use causet::messages::peers::ShareReads;
use causet::messages::store::{
    ApplyLocalWrites, ApplyWrites, CheckWrites, CollectGarbage, ReadKey, ReadPart, WritesChecked,
};
use causet::metrics::Metrics;
use tokio::sync::oneshot;

use crate::builders::{at, key, put, writer};
use crate::support::{Mailbox, Received, pass, probe};

/// The initial state and limits of the actor under test.
struct Setup {
    versions: VersionStore,
    disk: Option<Rc<dyn Disk>>,
    page_bytes: usize,
    bytes_max: u64,
    tombstones_max: u64,
    evictable: KeyPrefixes,
    pace: JobPace,
}

impl Default for Setup {
    fn default() -> Self {
        Self {
            versions: VersionStore::default(),
            disk: None,
            page_bytes: 1 << 20,
            bytes_max: 1 << 30,
            tombstones_max: 1_000,
            evictable: KeyPrefixes::default(),
            pace: JobPace::DEFAULT,
        }
    }
}

/// Returns the message for a run of one write, at the time of `reply`.
fn local_write(
    write: Write,
    outcome: Option<KeyOutcome>,
    reserved_bytes: u64,
    reply: ClientReply,
) -> ApplyLocalWrites {
    let write = CommittedWrite {
        pushed: PushedWrite::alone(write, at(0)),
        outcome,
        reserved_bytes,
        patch: None,
    };
    let commit = Commit {
        writes: vec![write],
        now: reply.now(),
        sent: Metadata::default(),
        sequel: Sequel::Respond(reply, None),
    };
    ApplyLocalWrites {
        commit,
        continues_span: false,
    }
}

/// A running `Store`, with the messages that it has sent to `Causality`.
struct Fixture {
    actor: Mailbox<Store>,
    checked: Received<WritesChecked>,
    store_limit: Received<StoreLimitCrossed>,
    usage: Received<StoreUsageChanged>,
    tombstone_limit: Received<TombstoneLimitCrossed>,
    victims: Received<EvictKeys>,
    reads: Received<ShareReads>,
    persisted: Received<Persisted>,
    digests: Received<DigestComputed>,
    metrics: Metrics,
}

impl Fixture {
    /// Starts an empty store without a disk.
    fn new() -> Self {
        Self::start(Setup::default())
    }

    fn start(setup: Setup) -> Self {
        let (writes_checked, checked) = probe();
        let (store_full, store_limit) = probe();
        let (usage_changed, usage) = probe();
        let (tombstones_full, tombstone_limit) = probe();
        let (evict_keys, victims) = probe();
        let (share_reads, reads) = probe();
        let (persisted_edge, persisted) = probe();
        let (digest_computed, digests) = probe();
        let metrics = Metrics::new();
        let parts = StoreParts {
            tap: None,
            versions: setup.versions,
            disk: setup.disk,
            page_limits: PageLimits {
                bytes: setup.page_bytes,
            },
            limits: StoreLimits {
                bytes: setup.bytes_max,
                tombstones: setup.tombstones_max,
            },
            feed_limits: FeedLimits {
                feeds: 4,
                due_keys: 8,
                due_keys_in_all: 12,
            },
            evictable: setup.evictable,
            evict_keys,
            share_reads,
            sessions: KeyPrefixes::default(),
            assigned: KeyPrefixes::default(),
            pace: setup.pace,
            first_feed_id: 0,
            usage_changed,
            writes_checked,
            store_full,
            tombstones_full,
            persisted: persisted_edge,
            digest_computed,
            metrics: metrics.clone(),
        };
        Self {
            actor: Mailbox::of(Store::new(parts).start()),
            checked,
            store_limit,
            usage,
            tombstone_limit,
            victims,
            reads,
            persisted,
            digests,
            metrics,
        }
    }

    /// Sends writes as if a peer had pushed them.
    fn apply(&self, writes: impl IntoIterator<Item = Write>) {
        let writes = writes.into_iter().collect();
        self.actor.tell(ApplyWrites { writes });
    }

    /// Sends a client's write to the store, as `Causality` does after it has checked the
    /// dependencies. The write's timestamp serves as the time of that check.
    fn begin_write(&self, write: Write) -> oneshot::Receiver<ClientResponse> {
        self.actor.request(|sender| {
            let mut reply = ClientReply::new(sender);
            reply.admitted.now = write.id().timestamp;
            local_write(write, None, 2 * put_bytes(), reply)
        })
    }

    /// Has the store check a write at `now_ms`. Returns its answer to `Causality`, and the channel
    /// on which the client waits.
    async fn begin_check(
        &self,
        write: ClientWrite,
        now_ms: u64,
    ) -> (WritesChecked, oneshot::Receiver<ClientResponse>) {
        let response = self.actor.request(|sender| {
            let mut reply = ClientReply::new(sender);
            reply.admitted.now = at(now_ms);
            let metadata = Metadata {
                timestamp: at(42),
                ..Metadata::default()
            };
            CheckWrites(WriteCheck {
                run: Box::new(PendingRun {
                    writes: [write].into(),
                    metadata,
                    wait: None,
                    reply,
                }),
                context: PatchContext::of(writer(1)),
                keys: vec![KeyCheck {
                    stamp: CheckStamp::default(),
                    followers: 3,
                }],
            })
        });
        pass(1).await;
        (self.checked.take().pop().unwrap(), response)
    }

    async fn write(&self, write: Write) -> Outcome {
        Outcome::of(&self.begin_write(write).await.unwrap())
    }

    async fn read(&self, name: &str) -> Outcome {
        self.read_at(name, 0).await
    }

    async fn read_at(&self, name: &str, now_ms: u64) -> Outcome {
        let response = self.actor.ask(|sender| ReadKey {
            query: None,
            key: key(name),
            now: at(now_ms),
            reply: ClientReply::new(sender),
        });
        Outcome::of(&response.await)
    }

    async fn list(&self, query: ListQuery, shard_range: ShardRange, now_ms: u64) -> ClientOutcome {
        let read = Box::new(AdmittedQuery {
            query: PartQuery {
                shard_range,
                selection: Selection::Page(query, KeyOrder::Ascending),
                is_repeated: false,
                resume: None,
            },
            cut: Arc::default(),
            writer: put("k", 1).id().writer,
            coverage: Dependencies::default(),
        });
        let response = self.actor.ask(|sender| {
            let mut reply = ClientReply::new(sender);
            reply.admitted.now = at(now_ms);
            ReadPart { read, reply }
        });
        response.await.outcome
    }

    /// Lists the first 100 keys of the whole store.
    async fn list_all(&self) -> Vec<String> {
        listed_keys(&self.list(query("", 100), ShardRange::ALL, 0).await)
    }

    /// Waits until the actor is idle, and returns the `full` flag of each [`StoreLimitCrossed`].
    async fn store_full_reports(&self) -> Vec<bool> {
        pass(1).await;
        self.store_limit.borrow().iter().map(|it| it.full).collect()
    }
}

/// A [`ClientOutcome`] in which each version is reduced to its timestamp in milliseconds.
#[derive(Debug, PartialEq, Eq)]
enum Outcome {
    Created(u64),
    Replaced(u64),
    Deleted(u64),
    DeletedAbsent(u64),
    Found(u64),
    Absent(Option<u64>),
    Conflict(Option<u64>),
}

impl Outcome {
    fn of(response: &ClientResponse) -> Self {
        let version = response.outcome.observed_version();
        let ms = version.map(|version| version.id.timestamp.ms());
        match &response.outcome {
            ClientOutcome::Key(KeyOutcome::Created, _) => Self::Created(ms.unwrap()),
            ClientOutcome::Key(KeyOutcome::Replaced, _) => Self::Replaced(ms.unwrap()),
            ClientOutcome::Key(KeyOutcome::Deleted, _) => Self::Deleted(ms.unwrap()),
            ClientOutcome::Key(KeyOutcome::DeletedAbsent, _) => Self::DeletedAbsent(ms.unwrap()),
            ClientOutcome::Key(KeyOutcome::Found, _) => Self::Found(ms.unwrap()),
            ClientOutcome::Key(KeyOutcome::Absent, _) => Self::Absent(ms),
            ClientOutcome::Key(KeyOutcome::Conflict, _) => Self::Conflict(ms),
            other => panic!("unexpected {other:?}"),
        }
    }
}

/// Returns the size that the store counts for a PUT of a one-letter key.
fn put_bytes() -> u64 {
    version_weight(&key("k"), &put("k", 1).version) as u64
}

/// Returns the slots of these keys.
fn slots_of(names: &[&str]) -> SlotSet {
    names.iter().map(|name| slot_of(&key(name))).collect()
}

fn query(prefix: &str, limit: usize) -> ListQuery {
    ListQuery {
        prefix: prefix.to_owned(),
        after: String::new(),
        limit,
        values: false,
    }
}

fn listed_keys(outcome: &ClientOutcome) -> Vec<String> {
    let ClientOutcome::Part(page) = outcome else {
        panic!("expected a page, got {outcome:?}");
    };
    let existing = page.entries.iter().filter(|it| it.exists);
    existing.map(|it| it.key.as_str().to_owned()).collect()
}

/// Returns a request to discard the tombstones up to `gc_horizon_ms`. The request does not make any
/// value expire.
fn collect_upto(gc_horizon_ms: u64) -> CollectGarbage {
    CollectGarbage {
        latest: at(0),
        stable_watermark: Arc::default(),
        expire_upto: at(0),
        recent_writers: [writer(1)].into(),
        gc_horizon: at(gc_horizon_ms),
        delete_retention: DeleteRetention::Unneeded,
        cut: None,
        is_held_back: false,
        owned_slots: SlotSet::all(),
        handoff_copies: SlotSet::empty(),
        repair_numbers: Vec::new(),
        co_owners: Arc::default(),
        presumed_expiry: None,
        race_ms: 0,
        cache_share: None,
    }
}
