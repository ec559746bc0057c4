//! Members, writes and metadata for the tests. Node `n` has the address 10.0.0.n:8090.

use std::sync::Arc;

use causet::core::clock::Clock;
use causet::core::gate::{ClientOutcome, ClientResponse, Operation};
use causet::core::id::timestamp::Timestamp;
use causet::core::id::writer::{Generation, Member, ShardRange, WriteId, Writer};
use causet::core::id::{Address, Key};
use causet::core::membership::cluster::ClusterState;
use causet::core::metadata::Metadata;
use causet::core::request::{ClientRefusal, ClientWrite};
use causet::core::sharding::map::ShardMap;
use causet::core::store::{KeyOrder, ListQuery, Selection, WritePlan};
use causet::core::wire::forward::PartQuery;
use causet::core::write::{Content, Dependencies, Value, Version, Write};
use causet::messages::store::{ApplyLocalWrites, CheckWrites, WritesChecked};

/// The wall time at which every test starts. It falls on a whole minute. Digests skip values that
/// expire soon, and their cutoff moves once a minute; it must not move during a test.
pub(super) const START_MS: u64 = 1_800_000_000_000;

pub(super) const HOUR_MS: u64 = 3_600_000;

/// Returns the timestamp `ms` milliseconds after the start of the test.
pub(super) fn at(ms: u64) -> Timestamp {
    Timestamp::from_ms(START_MS + ms)
}

pub(super) fn address(n: u8) -> Address {
    format!("10.0.0.{n}:8090").parse().unwrap()
}

pub(super) fn member(n: u8) -> Member {
    Member::new(address(n))
}

pub(super) fn generation(n: u8) -> Generation {
    Generation::new(START_MS - 1_000 + u64::from(n), 0)
}

/// Returns a run ID for a restarted node. It is later than every result of [`generation`].
pub(super) fn later_generation() -> Generation {
    Generation::new(START_MS + 100, 0)
}

/// Returns the writer ID that node `n` puts on its writes in a cluster without shards.
pub(super) fn writer(n: u8) -> Writer {
    Writer {
        range: ShardRange::ALL,
        member: member(n),
        generation: generation(n),
    }
}

/// Returns a cluster state that lists nodes 1 to `size` as members, each with its generation (the
/// ID of its current run).
pub(super) fn cluster(size: u8, map: ShardMap) -> ClusterState {
    let mut cluster = ClusterState::new(member(1), generation(1), &[], map);
    for n in 2..=size {
        cluster.record_generation(member(n), generation(n));
    }
    cluster
}

/// Returns the ID of the write that node `n` made `ms` milliseconds after the start.
pub(super) fn id(n: u8, ms: u64) -> WriteId {
    WriteId {
        timestamp: at(ms),
        writer: writer(n),
    }
}

pub(super) fn clock(ids: &[WriteId]) -> Clock {
    ids.iter().map(|id| (id.writer, id.timestamp)).collect()
}

pub(super) fn deps(ids: &[WriteId]) -> Dependencies {
    Dependencies {
        base: Timestamp::ZERO,
        clock: clock(ids),
    }
}

/// Returns the metadata of a client that has observed these writes.
pub(super) fn metadata(ids: &[WriteId]) -> Metadata {
    Metadata {
        timestamp: clock(ids).highest(),
        deps: Arc::new(deps(ids)),
        ..Metadata::default()
    }
}

pub(super) fn key(text: &str) -> Key {
    Key::new(text).unwrap()
}

pub(super) fn value() -> Value {
    Value::new("\"v\"").unwrap()
}

/// Returns a peer's write of key `k` that depends on `causes`.
pub(super) fn write(id: WriteId, causes: &[WriteId]) -> Write {
    let version = Version {
        id,
        deps: Arc::new(deps(causes)),
        content: Content::Value(value()),
    };
    Write {
        key: key("k"),
        version: Arc::new(version),
    }
}

pub(super) fn ids(writes: &[Write]) -> Vec<WriteId> {
    writes.iter().map(Write::id).collect()
}

pub(super) fn get() -> Operation {
    Operation::Get { key: key("k") }
}

pub(super) fn put() -> Operation {
    Operation::from(ClientWrite::put(key("k"), value()))
}

pub(super) fn delete() -> Operation {
    Operation::from(ClientWrite::delete(key("k")))
}

pub(super) fn list(shard_range: ShardRange) -> Operation {
    let query = ListQuery {
        prefix: "user/".to_owned(),
        after: String::new(),
        limit: 10,
        values: false,
    };
    Operation::ReadPart(Box::new(PartQuery {
        shard_range,
        selection: Selection::Page(query, KeyOrder::Ascending),
        is_repeated: false,
        resume: None,
    }))
}

/// Returns the refusal for a request that depends on these missing writes.
pub(super) fn unmet(missing: &[WriteId]) -> ClientRefusal {
    let missing = deps(missing);
    ClientRefusal::UnmetDependencies {
        missing,
        on_their_way: false,
    }
}

/// Returns the reason for which a request was refused. Panics if it was not.
#[track_caller]
pub(super) fn refusal(response: ClientResponse) -> ClientRefusal {
    match response.outcome {
        ClientOutcome::Refused(refusal) => refusal,
        other => panic!("expected a refusal, got {other:?}"),
    }
}

/// Returns the only element. Panics if there are more or none.
#[track_caller]
pub(super) fn only<T: std::fmt::Debug>(mut items: Vec<T>) -> T {
    assert_eq!(items.len(), 1, "expected exactly one of {items:?}");
    items.remove(0)
}

/// Returns the answer of a store that finds the conditions of all checked writes true.
pub(super) fn approved(CheckWrites(check): CheckWrites) -> WritesChecked {
    let verdicts = vec![Ok(WritePlan::default()); check.keys.len()];
    WritesChecked { check, verdicts }
}

pub(super) fn writes_of(message: &ApplyLocalWrites) -> Vec<Write> {
    let writes = message.commit.writes.iter();
    writes.map(|it| it.pushed.write.clone()).collect()
}
