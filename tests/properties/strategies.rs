//! Generators of random IDs, clocks, metadata and writes. They draw from small sets, so that
//! separately generated values often have the same writers and timestamps.

use std::sync::Arc;

use causet::core::clock::Clock;
use causet::core::id::timestamp::Timestamp;
use causet::core::id::writer::{Generation, Member, ShardRange, WriteId, Writer};
use causet::core::id::{Key, ShardId};
use causet::core::metadata::Metadata;
use causet::core::write::{Content, Dependencies, Value, Version, Write};
use proptest::collection::{btree_map, vec};
use proptest::prelude::*;

/// Returns test member `n`.
pub(crate) fn member(n: u8) -> Member {
    Member::new(format!("10.0.0.{}:8090", n + 1).parse().unwrap())
}

/// Returns test writer `n` for a cluster without shards. Writers `n` and `n + 4` are different
/// generations (runs) of the same member.
pub(crate) fn writer(n: u8) -> Writer {
    Writer {
        range: ShardRange::ALL,
        member: member(n % 4),
        generation: Generation::new(1_000 + u64::from(n), 0),
    }
}

/// Generates members with IPv4 addresses, IPv6 addresses and host names.
pub(crate) fn any_member() -> impl Strategy<Value = Member> {
    let addresses = [
        "10.0.0.1:8090",
        "10.0.0.2:8090",
        "[fe80::1]:9000",
        "alice:8090",
    ];
    let address = proptest::sample::select(addresses.to_vec());
    address.prop_map(|text| Member::new(text.parse().unwrap()))
}

pub(crate) fn any_writer() -> impl Strategy<Value = Writer> {
    let range = (0..2_u32, 1..3_u32);
    (range, any_member(), 1..3_u64).prop_map(|((shard, count), member, start_ms)| Writer {
        range: ShardRange::new(ShardId(shard % count), count).unwrap(),
        member,
        generation: Generation::new(start_ms, 0),
    })
}

/// Generates non-zero timestamps. Most are small, so that they are often equal; the rest are
/// arbitrary but below the maximum.
pub(crate) fn any_timestamp() -> impl Strategy<Value = Timestamp> {
    let number = prop_oneof![3 => 1..5_u64, 1 => 1..Timestamp::MAX.as_u64()];
    number.prop_map(|number| Timestamp::try_from(number).unwrap())
}

pub(crate) fn any_write_id() -> impl Strategy<Value = WriteId> {
    (any_timestamp(), any_writer()).prop_map(|(timestamp, writer)| WriteId { timestamp, writer })
}

pub(crate) fn any_clock() -> impl Strategy<Value = Clock> {
    vec((any_writer(), any_timestamp()), 0..9).prop_map(Clock::from_iter)
}

fn any_deps() -> impl Strategy<Value = Arc<Dependencies>> {
    let base = prop_oneof![Just(Timestamp::ZERO), any_timestamp()];
    (base, any_clock()).prop_map(|(base, clock)| Arc::new(Dependencies { base, clock }))
}

/// Generates metadata that a replica could have issued. Its timestamp is never earlier than any of
/// its dependencies.
pub(crate) fn any_metadata() -> impl Strategy<Value = Metadata> {
    let read_token = prop_oneof![Just(0), 1..1_u64 << 53];
    (any_timestamp(), any_deps(), read_token).prop_map(|(timestamp, deps, read_token)| Metadata {
        timestamp: timestamp.max(deps.latest()),
        deps,
        read_token,
        ..Metadata::default()
    })
}

/// Generates JSON texts that are nested a few levels deep.
pub(crate) fn any_json() -> impl Strategy<Value = String> {
    let leaf = prop_oneof![
        Just(serde_json::Value::Null),
        any::<bool>().prop_map(serde_json::Value::from),
        any::<i64>().prop_map(serde_json::Value::from),
        ".{0,8}".prop_map(serde_json::Value::from),
    ];
    let json = leaf.prop_recursive(3, 12, 4, |inner| {
        prop_oneof![
            vec(inner.clone(), 0..4).prop_map(serde_json::Value::from),
            btree_map(".{0,4}", inner, 0..4).prop_map(|map| map.into_iter().collect()),
        ]
    });
    json.prop_map(|json| json.to_string())
}

fn any_content() -> impl Strategy<Value = Content> {
    let value = || any_json().prop_map(|json| Value::new(&json).unwrap());
    prop_oneof![
        4 => value().prop_map(Content::Value),
        2 => Just(Content::Tombstone),
        1 => (value(), any_timestamp()).prop_map(|(value, end)| Content::Expiring(value, end)),
        1 => any_timestamp().prop_map(Content::Expired),
    ]
}

pub(crate) fn any_write() -> impl Strategy<Value = Write> {
    let version = (any_write_id(), any_deps(), any_content());
    (".{1,50}", version).prop_map(|(key, (id, deps, content))| Write {
        key: Key::new(&key).unwrap(),
        version: Arc::new(Version { id, deps, content }),
    })
}
