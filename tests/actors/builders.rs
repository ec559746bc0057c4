//! Addresses, writes and peer messages for the tests of `Store`, `View`, `Broadcaster` and
//! `PeerLink`. Node `n` has the address 10.0.0.n:8090, and the actor under test runs on node 1.

use std::sync::Arc;

use causet::core::clock::watermark::Watermark;
use causet::core::id::timestamp::Timestamp;
use causet::core::id::writer::{Generation, Member, ShardRange, WriteId, Writer};
use causet::core::id::{Address, Key};
use causet::core::membership::cluster::NodeIdentity;
use causet::core::metadata::Metadata;
use causet::core::request::ClientWrite;
use causet::core::sharding::map::ShardMap;
use causet::core::wire::forward::{ForwardedOperation, KvsOperation, KvsRequest, Wait};
use causet::core::wire::link::LinkRequest;
use causet::core::wire::{ProgressReport, RepairQuery, RepairRequest, ServingStatus, WriteBatch};
use causet::core::write::{Content, PushedWrite, Value, Version, Write};
use causet::messages::peers::{FetchRepair, OutgoingWrite, PushWrites};

pub(crate) fn address(node: u8) -> Address {
    format!("10.0.0.{node}:8090").parse().unwrap()
}

pub(crate) fn addresses(nodes: &[u8]) -> Vec<Address> {
    nodes.iter().copied().map(address).collect()
}

pub(crate) fn member(node: u8) -> Member {
    Member::new(address(node))
}

/// Returns the generation (the ID of one run) that `node` has before any restart.
pub(crate) fn generation(node: u8) -> Generation {
    Generation::new(1_000 + u64::from(node), 0)
}

/// Returns the identity that `node` has before any restart.
pub(crate) fn identity(node: u8) -> NodeIdentity {
    NodeIdentity {
        member: member(node),
        generation: generation(node),
    }
}

/// Returns the identity of a node after a restart.
pub(crate) fn restarted(node: u8) -> NodeIdentity {
    NodeIdentity {
        member: member(node),
        generation: Generation::new(2_000_000 + u64::from(node), 0),
    }
}

pub(crate) fn writer(node: u8) -> Writer {
    Writer {
        range: ShardRange::ALL,
        member: member(node),
        generation: generation(node),
    }
}

pub(crate) fn at(ms: u64) -> Timestamp {
    Timestamp::from_ms(ms)
}

pub(crate) fn key(name: &str) -> Key {
    Key::new(name).unwrap()
}

/// Returns a value that takes one byte.
pub(crate) fn value() -> Value {
    Value::new("1").unwrap()
}

/// Returns a write without dependencies that `node` made at time `ms`.
pub(crate) fn write_by(node: u8, name: &str, ms: u64, content: Content) -> Write {
    let version = Version {
        id: WriteId {
            timestamp: at(ms),
            writer: writer(node),
        },
        deps: Arc::default(),
        content,
    };
    Write {
        key: key(name),
        version: Arc::new(version),
    }
}

/// Returns node 1's PUT of a key at time `ms`.
pub(crate) fn put(name: &str, ms: u64) -> Write {
    write_by(1, name, ms, Content::Value(value()))
}

/// Returns node 1's PUT, at time `ms`, of a value that expires at `deadline_ms`.
pub(crate) fn put_expiring(name: &str, ms: u64, deadline_ms: u64) -> Write {
    write_by(1, name, ms, Content::Expiring(value(), at(deadline_ms)))
}

/// Returns node 1's DELETE of a key at time `ms`.
pub(crate) fn delete(name: &str, ms: u64) -> Write {
    write_by(1, name, ms, Content::Tombstone)
}

/// Returns the timestamps of the writes in milliseconds, by which the tests identify them.
pub(crate) fn times_of(writes: &[Write]) -> Vec<u64> {
    writes.iter().map(|it| it.id().timestamp.ms()).collect()
}

/// Returns a batch of one write that `node` has pushed.
pub(crate) fn batch_from(node: u8) -> WriteBatch {
    WriteBatch {
        writer: writer(node),
        previous_timestamp: Timestamp::ZERO,
        writes: vec![write_by(node, "k", 1, Content::Value(value()))],
        continued: Vec::new(),
    }
}

/// Returns a request to push the write that node 1 made at time `ms`. Node 1's previous write is at
/// `ms - 1`.
pub(crate) fn push_write(ms: u64, recipients: &[u8]) -> PushWrites {
    push_all([outgoing(ms)], recipients)
}

/// Returns the write that [`push_write`] pushes.
pub(crate) fn outgoing(ms: u64) -> OutgoingWrite {
    OutgoingWrite {
        pushed: PushedWrite {
            previous_timestamp: at(ms - 1),
            write: put("k", ms),
            is_continued: false,
        },
        compression: None,
    }
}

pub(crate) fn push_all(writes: impl Into<Arc<[OutgoingWrite]>>, recipients: &[u8]) -> PushWrites {
    PushWrites {
        writes: writes.into(),
        recipients: Arc::new(addresses(recipients).into_iter().collect()),
    }
}

/// Returns a repair request from node 1 to `peer`. Its request number is always 7.
pub(crate) fn fetch_repair(peer: u8) -> FetchRepair {
    FetchRepair {
        peer: address(peer),
        request: RepairRequest {
            from: identity(1),
            number: 7,
            page_bytes: None,
            query: RepairQuery::PagedCells {
                ranges: Vec::new(),
                full: false,
            },
        },
    }
}

/// Returns the progress report of a node that serves clients and has no data. Tests tell reports
/// apart by `wall_ms`.
pub(crate) fn report(wall_ms: u64) -> Arc<ProgressReport> {
    Arc::new(ProgressReport {
        status: ServingStatus::Serving,
        wall_ms,
        closed_timestamp: Timestamp::ZERO,
        watermark: Watermark::default(),
        range_states: Vec::new(),
        ready: true,
    })
}

/// Returns a forwarded PUT of a string of this length.
pub(crate) fn link_request(length: usize) -> Box<LinkRequest> {
    let value = Value::new(&format!("{:?}", "v".repeat(length))).unwrap();
    let operation = KvsOperation::Write(ClientWrite::put(Key::new("k").unwrap(), value));
    let mut request = KvsRequest::new(operation, Metadata::default());
    request.wait = Some(Wait::NEVER);
    let map = ShardMap::unsharded().id();
    Box::new(LinkRequest {
        map,
        operation: ForwardedOperation::Kvs(request),
    })
}
