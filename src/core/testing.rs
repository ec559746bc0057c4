//! Fixtures for the tests of the core.
//!
//! `tests/properties/` includes this file too, so it may use only the library's public items.

use std::collections::VecDeque;
use std::sync::Arc;

use crate::core::Millis;
use crate::core::clock::wall_time::{TimeSupport, WallTime};
use crate::core::crdt::{Detail, PatchContext, PatchQuery};
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::{Generation, Member, ShardRange, WriteId, Writer};
use crate::core::membership::cluster::ClusterState;
use crate::core::membership::liveness::{Contact, LinkStatus};
use crate::core::replica::delivery::buffer::BufferLimits;
use crate::core::replica::{Clocks, Replica, ReplicaConfig, ReplicaEvent, Replies};
use crate::core::request::{Change, ClientWrite, WriteOptions};
use crate::core::sharding::map::ShardMap;
use crate::core::store::Store;
use crate::core::wire::{Heartbeat, ServingStatus, WriteBatch};
use crate::core::write::patch::{Patch, PatchError};
use crate::core::write::{Content, Dependencies, Value, Version, Write};

/// A replica configuration with very short timeouts. It can buffer four writes that wait for their
/// dependencies.
pub(crate) const CONFIG: ReplicaConfig = ReplicaConfig {
    margin_ms: 0,
    bootstrap_ms: 10,
    pending_max_ms: 10,
    silence_ms: 10,
    handoff_hold_ms: 10,
    max_drift_ms: 60_000,
    clock_page_entries: 2,
    buffer: BufferLimits {
        writes: 4,
        bytes: 1 << 20,
    },
};

/// The channels of a test that takes each answer from its effect.
#[derive(Debug)]
pub(crate) struct NoReplies;

impl Replies for NoReplies {
    type Push = ();
    type Repair = ();
    type Level = ();
    type Export = ();
    type Summary = ();
}

/// Clocks that stand still during an event.
#[derive(Debug, Clone, Copy)]
pub(crate) struct FixedClocks {
    pub(crate) now: Millis,
    pub(crate) wall_ms: u64,
}

impl FixedClocks {
    /// Returns clocks that both show `now`.
    pub(crate) fn at(now: Millis) -> Self {
        Self { now, wall_ms: now }
    }
}

impl Clocks for FixedClocks {
    fn now(&self) -> Millis {
        self.now
    }

    fn raw_wall_ms(&self) -> u64 {
        self.wall_ms
    }
}

/// Returns the wall time `ms`, marked as confirmed by a majority of the members.
pub(crate) fn wall(ms: u64) -> WallTime {
    WallTime {
        ms,
        raw_ms: ms,
        support: TimeSupport::Majority,
    }
}

/// Returns test member `n`, at `10.0.0.n:8090`.
pub(crate) fn member(n: u16) -> Member {
    Member::new(format!("10.0.0.{n}:8090").parse().unwrap())
}

/// Returns the writer of test member `n` in an unsharded cluster.
pub(crate) fn writer(n: u16) -> Writer {
    Writer {
        range: ShardRange::ALL,
        member: member(n),
        generation: Generation::new(1_000 + u64::from(n), 0),
    }
}

/// Returns the ID of a write that test member `n` made at millisecond `ms`.
pub(crate) fn write_id(n: u16, ms: u64) -> WriteId {
    WriteId {
        timestamp: Timestamp::from_ms(ms),
        writer: writer(n),
    }
}

/// Returns a write of key `k{ms}` by test member `n` at millisecond `ms`, with these dependencies.
pub(crate) fn write_after(n: u16, ms: u64, deps: &[WriteId]) -> Write {
    let clock = deps.iter().map(|id| (id.writer, id.timestamp)).collect();
    let deps = Dependencies {
        base: Timestamp::ZERO,
        clock,
    };
    Write {
        key: Key::new(&format!("k{ms}")).unwrap(),
        version: Arc::new(Version {
            id: write_id(n, ms),
            deps: Arc::new(deps),
            content: Content::Value(Value::new(&format!("\"{n}:{ms}\"")).unwrap()),
        }),
    }
}

/// Returns a write by test member `n` at millisecond `ms` that is too large for a frame.
pub(crate) fn large_write(n: u16, ms: u64) -> Write {
    let mut write = write_after(n, ms, &[]);
    let value = Value::new(&"1".repeat(crate::core::wire::link::PUSH_MAX_BYTES)).unwrap();
    Arc::make_mut(&mut write.version).content = Content::Value(value);
    write
}

/// Returns the newly started replica of test member `n`, in a cluster whose other members are
/// `others`.
pub(crate) fn replica(n: u16, others: &[u16]) -> Replica {
    replica_with(CONFIG, n, others)
}

/// Like [`replica`], with another configuration.
pub(crate) fn replica_with(config: ReplicaConfig, n: u16, others: &[u16]) -> Replica {
    let members: Vec<Member> = others.iter().copied().map(member).collect();
    let mut cluster = ClusterState::new(
        member(n),
        writer(n).generation,
        &members,
        ShardMap::unsharded(),
    );
    for other in others {
        cluster.record_generation(member(*other), writer(*other).generation);
    }
    Replica::new(
        member(n),
        writer(n).generation,
        Arc::new(cluster),
        config,
        0,
    )
}

/// Sets the link to member `n`. The link may be silent for ten round trips.
pub(crate) fn connect(replica: &mut Replica, n: u16, contact: Contact, round_trip_ms: u64) {
    let status = LinkStatus {
        contact,
        round_trip_ms,
        silence_ms: 10 * round_trip_ms,
        version: None,
    };
    let event = ReplicaEvent::<NoReplies>::LinkChanged(member(n), Some(status));
    replica.handle(event, &FixedClocks::at(0), &mut VecDeque::new());
}

/// Returns the heartbeat of a serving replica whose wall clock shows `wall_ms`.
pub(crate) fn heartbeat(replica: &Replica, wall_ms: u64) -> Arc<Heartbeat> {
    Arc::new(replica.heartbeat(ServingStatus::Serving, wall(wall_ms)))
}

/// Returns a batch of one writer's writes. `after_ms` is the time of that writer's previous write,
/// or 0 if there is none.
pub(crate) fn batch(after_ms: u64, writes: Vec<Write>) -> WriteBatch {
    WriteBatch {
        writer: writes[0].id().writer,
        previous_timestamp: Timestamp::from_ms(after_ms),
        writes,
        continued: Vec::new(),
    }
}

/// Returns an increment without an ID.
pub(crate) fn increment(amount: i64) -> Patch {
    Patch::Increment { amount, id: None }
}

/// Returns a patch of a set. A name with a leading `-` is removed.
pub(crate) fn members(names: &[&str]) -> Patch {
    let change = |name: &&str| (name.trim_start_matches('-').into(), !name.starts_with('-'));
    Patch::Members(names.iter().map(change).collect())
}

/// Returns a patch that sets fields to JSON texts. An empty text removes the field.
pub(crate) fn fields(pairs: &[(&str, &str)]) -> Patch {
    let value = |json: &str| Value::new(json).filter(|_| !json.is_empty());
    Patch::Fields(
        (pairs
            .iter()
            .map(|(name, json)| ((*name).into(), value(json))))
        .collect(),
    )
}

/// Returns the write that the replica with `store` makes for a patch, under the ID `id`.
pub(crate) fn patch_write(
    store: &Store,
    key: &Key,
    patch: &Patch,
    id: WriteId,
    ttl_ms: Option<u64>,
) -> Result<Write, PatchError> {
    let query = PatchQuery {
        patch: Some(patch),
        ttl_ms,
        options: WriteOptions::default(),
        now: id.timestamp,
        context: PatchContext::of(id.writer),
    };
    let version = Arc::new(Version {
        id,
        deps: Arc::default(),
        content: Content::Patch(store.plan_patch(key, query)?.changes(Some(patch), id)),
    });
    let key = key.clone();
    Ok(Write { key, version })
}

/// Returns the JSON text that a GET at `ms` finds, or an empty text.
pub(crate) fn text_at(store: &Store, key: &Key, ms: u64) -> String {
    let now = Timestamp::from_ms(ms);
    let state = store.read(key, now, Detail::Value);
    let value = state.as_ref().and_then(|it| it.value_at(now));
    value.map_or_else(String::new, |it| it.to_json().json().to_owned())
}

/// Returns the write that a replica at level 3 makes for a patch or a touch whose check runs at
/// `now`, or `None` if the check fails.
pub(crate) fn write_for(
    store: &Store,
    request: &ClientWrite,
    id: WriteId,
    now: Timestamp,
) -> Option<Write> {
    let context = PatchContext {
        has_incarnations: true,
        ..PatchContext::of(id.writer)
    };
    write_in(context, store, request, id, now)
}

/// Like [`write_for`], at level 5, where the request may also be a save.
pub(crate) fn write_with_strings(
    store: &Store,
    request: &ClientWrite,
    id: WriteId,
    now: Timestamp,
) -> Option<Write> {
    let context = PatchContext {
        has_incarnations: true,
        has_strings: true,
        has_shares: true,
        ..PatchContext::of(id.writer)
    };
    write_in(context, store, request, id, now)
}

fn write_in(
    context: PatchContext,
    store: &Store,
    request: &ClientWrite,
    id: WriteId,
    now: Timestamp,
) -> Option<Write> {
    let plan = store.check_write(request, context, now).ok()?;
    let causes = plan
        .patch
        .causes
        .iter()
        .filter(|_| matches!(plan.chosen, Some(Change::Put(_))));
    let deps = Dependencies {
        base: plan.patch.base,
        clock: causes.map(|it| (it.writer, it.timestamp)).collect(),
    };
    let change = plan.chosen.as_ref().unwrap_or(&request.change);
    let patch = change.as_patch().map(Arc::as_ref);
    let version = Arc::new(Version {
        id,
        deps: Arc::new(deps),
        content: match (change.clone(), plan.patch.deadline) {
            (Change::Put(value), Some(deadline)) => Content::Expiring(value, deadline),
            (Change::Put(value), None) => Content::Value(value),
            (Change::Delete, _) => Content::Tombstone,
            _ => Content::Patch(plan.patch.changes(patch, id)),
        },
    });
    let key = request.key.clone();
    Some(Write { key, version })
}
