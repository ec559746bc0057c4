//! The values that several messages contain. Fields of one type have different values, so that
//! swapping two of them changes the bytes.
//!
//! The fixtures are the encodings of the samples in this module and its children, so a sample must
//! keep its value.

pub(crate) mod batches;
pub(crate) mod calls;
pub(crate) mod cells;
pub(crate) mod collections;
pub(crate) mod examinations;
pub(crate) mod forwarding;
pub(crate) mod link;
pub(crate) mod options;
pub(crate) mod patches;

use std::sync::Arc;

use causet::core::clock::Clock;
use causet::core::clock::losses::HistoryBounds;
use causet::core::clock::range_state::{Coverage, RangeState};
use causet::core::clock::vector_clock::VectorClock;
use causet::core::clock::watermark::Watermark;
use causet::core::id::timestamp::Timestamp;
use causet::core::id::writer::{Generation, Member, ShardRange, WriteId, Writer};
use causet::core::id::{Address, Key, ShardId};
use causet::core::membership::cluster::NodeIdentity;
use causet::core::metadata::Metadata;
use causet::core::sharding::map::{MapOrigin, ShardMap};
use causet::core::sharding::slots::SlotSet;
use causet::core::watch::{ResetReason, SentWrites, Witnesses};
use causet::core::wire::envelope::EnvelopeIdentity;
use causet::core::write::{Content, Dependencies, Value, Version, Write};

use crate::variants::{every_variant, every_variant_before};

pub(crate) const WALL_MS: u64 = 1_798_000_000_000;

/// Returns the address of node 0, 1, 2 or 3. Each kind of host has its own encoding.
pub(crate) fn address(node: u8) -> Address {
    let all = [
        "192.0.2.1:8090",
        "192.0.2.2:8091",
        "[2001:db8::3]:8092",
        "node-3.example:8093",
    ];
    all[usize::from(node)].parse().unwrap()
}

pub(crate) fn member(node: u8) -> Member {
    Member::new(address(node))
}

pub(crate) fn generation(node: u8) -> Generation {
    Generation::new(WALL_MS - 1_000 * u64::from(node), 77)
}

pub(crate) fn identity(node: u8) -> NodeIdentity {
    NodeIdentity {
        member: member(node),
        generation: generation(node),
    }
}

pub(crate) fn envelope_identity(node: u8) -> EnvelopeIdentity {
    EnvelopeIdentity::new(Some("prod"), address(node))
}

pub(crate) fn at(offset_ms: u64) -> Timestamp {
    Timestamp::from_ms(WALL_MS + offset_ms).next()
}

pub(crate) fn shard_range() -> ShardRange {
    ShardRange::new(ShardId(1), 2).unwrap()
}

pub(crate) fn writer(node: u8) -> Writer {
    Writer {
        range: shard_range(),
        member: member(node),
        generation: generation(node),
    }
}

pub(crate) fn write_id(offset_ms: u64) -> WriteId {
    WriteId {
        timestamp: at(offset_ms),
        writer: writer(0),
    }
}

pub(crate) fn key() -> Key {
    Key::new("ü/ key").unwrap()
}

pub(crate) fn value() -> Value {
    Value::new(r#"{"b":1.50,"a":["é",null]}"#).unwrap()
}

pub(crate) fn clock() -> Clock {
    [(writer(1), at(1)), (writer(3), at(2))]
        .into_iter()
        .collect()
}

/// Returns a clock with a recent part and a stable part.
pub(crate) fn vector_clock() -> VectorClock {
    let mut clock = VectorClock::from(clock());
    clock.stabilize(|it, _| *it == writer(1));
    clock
}

pub(crate) fn dependencies() -> Dependencies {
    Dependencies {
        base: at(0),
        clock: clock(),
    }
}

pub(crate) fn metadata() -> Metadata {
    Metadata {
        timestamp: at(3),
        deps: Arc::new(dependencies()),
        read_token: 0x1234_5678_9abc,
        ..Metadata::default()
    }
}

pub(crate) fn writes() -> Vec<Write> {
    let contents = every_variant_before(
        [
            Content::Value(value()),
            Content::Tombstone,
            Content::Expiring(value(), at(60_000)),
            Content::Expired(at(20)),
        ],
        &["Patch"],
    );
    let write = |(content, offset_ms)| Write {
        key: key(),
        version: Arc::new(Version {
            id: write_id(offset_ms),
            deps: Arc::new(dependencies()),
            content,
        }),
    };
    contents.zip(10..).map(write).collect()
}

pub(crate) fn slots() -> SlotSet {
    SlotSet::between(0, 9).union(&SlotSet::between(300, 16_383))
}

/// Returns a watermark that a heartbeat packs into one timestamp.
pub(crate) fn uniform_watermark(offset_ms: u64) -> Watermark {
    (0..4).map(|node| (member(node), at(offset_ms))).collect()
}

pub(crate) fn range_state() -> RangeState {
    RangeState {
        slots: slots(),
        coverage: Coverage {
            watermark: uniform_watermark(30),
            clock: vector_clock(),
        },
        gc_horizon: [(member(0), at(4)), (member(2), at(5))]
            .into_iter()
            .collect(),
        bootstrapped: true,
        history: HistoryBounds {
            origin: at(6),
            untracked_upto: at(7),
        },
    }
}

/// Returns the map that nodes derive from `VIEW` and `SHARD_COUNT`.
pub(crate) fn first_map() -> ShardMap {
    ShardMap::initial((0..4).map(member), 2).unwrap()
}

pub(crate) fn resharded_map() -> ShardMap {
    let origin = MapOrigin {
        author: member(1),
        wall_ms: WALL_MS,
    };
    first_map()
        .resharded((0..4).map(member), 1, origin)
        .unwrap()
}

pub(crate) fn sent_writes() -> SentWrites {
    SentWrites {
        writes: dependencies(),
        expired_upto: at(8),
    }
}

pub(crate) fn witnesses() -> Witnesses {
    [generation(0).into(), generation(1).into()]
}

pub(crate) fn reset_reasons() -> impl Iterator<Item = ResetReason> {
    use ResetReason::{Lost, Merge, Old, OtherHistory, Slow, WrongClock};
    every_variant([Old, Lost, OtherHistory, Merge, WrongClock, Slow])
}
