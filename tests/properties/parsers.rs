//! Input from clients and peers is either parsed or rejected, and never makes a replica panic.

use std::fmt::Display;
use std::str::FromStr;
use std::sync::{Arc, LazyLock};

use causet::core::clock::range_state::RangeState;
use causet::core::id::timestamp::Timestamp;
use causet::core::id::writer::{Generation, ShardRange, WriteId};
use causet::core::id::{Address, Key, ShardId};
use causet::core::membership::cluster::ClusterState;
use causet::core::metadata::Metadata;
use causet::core::replica::delivery::buffer::BufferLimits;
use causet::core::replica::{Replica, ReplicaConfig};
use causet::core::sharding::map::ShardMap;
use causet::core::sharding::slots::SlotSet;
use causet::core::store::{PageLimits, PageQuery, Store};
use causet::core::wire::envelope::EnvelopeIdentity;
use causet::core::wire::forward::ForwardedOperation;
use causet::core::wire::{
    self, ForwardRequest, ForwardResponse, Heartbeat, PushResponse, RepairQuery, RepairRequest,
    RepairResponse, WriteBatch,
};
use causet::core::write::{Content, Value, Version, Write};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::Index;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::harness::Node;
use crate::strategies::{any_write, member, writer};
use crate::testing::wall;

const CONFIG: ReplicaConfig = ReplicaConfig {
    margin_ms: 2_000,
    bootstrap_ms: 500,
    pending_max_ms: 500,
    silence_ms: 750,
    handoff_hold_ms: 2_000,
    max_drift_ms: 60_000,
    clock_page_entries: 100,
    buffer: BufferLimits {
        writes: 100,
        bytes: 100_000,
    },
};

/// Valid encoded messages from member 0. The first is a heartbeat and the second a batch.
static MESSAGES: LazyLock<Vec<Vec<u8>>> = LazyLock::new(messages);

/// Returns member `n` of an unsharded cluster of members 0 and 1.
fn node(n: u8) -> Node {
    let own = member(n);
    let generation = Generation::new(1_000, 7 + 2 * u64::from(n));
    let members = [member(0), member(1)];
    let cluster = ClusterState::new(own, generation, &members, ShardMap::unsharded());
    Node::new(Replica::new(own, generation, Arc::new(cluster), CONFIG, 0))
}

fn messages() -> Vec<Vec<u8>> {
    let mut node = node(0);
    node.tick(CONFIG.bootstrap_ms);
    let [mut batch, second] = [1, 2].map(|n| {
        let key = Key::new(&format!("k{n}")).unwrap();
        let value = Content::Value(Value::new("[1,2.50]").unwrap());
        let written = node.at(2_000 + n).write(&key, value, &Metadata::default());
        written.expect("an unsharded replica owns all keys")
    });
    batch.writes.extend(second.writes);
    let request = RepairRequest {
        from: node.replica.identity(),
        number: 1,
        page_bytes: None,
        query: RepairQuery::PagedCells {
            ranges: Vec::new(),
            full: false,
        },
    };
    let heartbeat = node.heartbeat(wall(5_000));
    let map = ShardMap::initial((0..4).map(member), 2).unwrap();
    let forward = ForwardRequest {
        from: member(0).address(),
        map: map.id(),
        operation: ForwardedOperation::KeyCount(ShardId(1)),
    };
    vec![
        wire::encode(&heartbeat),
        wire::encode(&batch),
        wire::encode(&request),
        wire::encode(&repair_response(&batch.writes)),
        wire::encode(&forward),
        wire::encode(&ForwardResponse::OtherMap(map)),
    ]
}

/// Returns a response to a repair request. The response contains `writes`.
fn repair_response(writes: &[Write]) -> RepairResponse {
    let mut store = Store::default();
    let mut range_state = RangeState {
        slots: SlotSet::all(),
        ..RangeState::default()
    };
    for write in writes {
        let id = write.id();
        range_state.coverage.clock.raise(id.writer, id.timestamp);
        store.apply(write.clone());
    }
    let query = PageQuery {
        range_state,
        peer_clock: RangeState::default().coverage.clock,
        full: true,
    };
    RepairResponse::Page(store.read_page(vec![query], PageLimits { bytes: 1 << 20 }))
}

/// Returns `bytes` after the edits in `damage`. An edit is a tuple (position, kind, byte). Its kind
/// selects whether to replace a byte, flip a bit, remove a byte or insert one.
fn damaged(mut bytes: Vec<u8>, damage: &[(Index, u8, u8)]) -> Vec<u8> {
    for (position, kind, byte) in damage {
        if bytes.is_empty() {
            break;
        }
        let index = position.index(bytes.len());
        match kind % 4 {
            0 => bytes[index] = *byte,
            1 => bytes[index] ^= 1 << (byte % 8),
            2 => drop(bytes.remove(index)),
            _ => bytes.insert(index, *byte),
        }
    }
    bytes
}

fn any_damage() -> impl Strategy<Value = Vec<(Index, u8, u8)>> {
    vec(any::<(Index, u8, u8)>(), 1..4)
}

/// If `bytes` decode as an `M`, checks that the message survives encoding and decoding again.
fn check_round_trip<M>(bytes: &[u8]) -> Result<(), TestCaseError>
where
    M: DeserializeOwned + Serialize + PartialEq,
{
    if let Ok(message) = wire::decode::<M>(bytes) {
        let again = wire::decode::<M>(&wire::encode(&message));
        prop_assert!(again.is_ok_and(|again| again == message));
    }
    Ok(())
}

fn check_as_every_message(bytes: &[u8]) -> Result<(), TestCaseError> {
    check_round_trip::<Heartbeat>(bytes)?;
    check_round_trip::<WriteBatch>(bytes)?;
    check_round_trip::<PushResponse>(bytes)?;
    check_round_trip::<RepairRequest>(bytes)?;
    check_round_trip::<RepairResponse>(bytes)?;
    check_round_trip::<ForwardRequest>(bytes)?;
    check_round_trip::<ForwardResponse>(bytes)?;
    if let Ok(batch) = wire::decode::<WriteBatch>(bytes) {
        let _ = batch.validate();
    }
    Ok(())
}

/// If `text` parses as a `T`, checks that the value prints as the same text.
fn check_canonical<T: FromStr + Display>(text: &str) -> Result<(), TestCaseError> {
    if let Ok(id) = text.parse::<T>() {
        prop_assert_eq!(id.to_string(), text);
    }
    Ok(())
}

/// Delivers a peer's messages to a replica and runs the replica's timers. Checks that the replica
/// still accepts a write.
fn check_replica_survives(messages: &[Vec<u8>]) -> Result<(), TestCaseError> {
    let mut node = node(1);
    node.clocks.wall_ms = 5_000;
    for bytes in messages {
        if let Ok(heartbeat) = wire::decode::<Heartbeat>(bytes) {
            node.hear(Arc::new(heartbeat), 10);
        }
        if let Ok(batch) = wire::decode(bytes).and_then(WriteBatch::validate) {
            node.deliver(batch);
        }
    }
    // By the last tick, the node has stopped waiting for the data of its silent peer.
    for now in [300, 600, 5_000, 40_000] {
        node.lose_repairs(now);
        node.tick(now);
    }
    let key = Key::new("k").unwrap();
    let write = node.write(&key, Content::Tombstone, &Metadata::default());
    prop_assert!(write.is_some());
    Ok(())
}

/// Generates numbers that are mostly at the limits of a timestamp or of a `u64`.
fn extreme_number() -> impl Strategy<Value = u64> {
    let limit = Timestamp::MAX.as_u64();
    let limits = vec![0, 1, limit - 1, limit, 1 << 63, u64::MAX - 1, u64::MAX];
    prop_oneof![3 => proptest::sample::select(limits), 1 => any::<u64>()]
}

fn extreme_timestamp() -> impl Strategy<Value = Timestamp> {
    extreme_number().prop_map(|number| Timestamp::try_from(number).unwrap_or(Timestamp::MAX))
}

/// Generates an encoded heartbeat from member 0 with extreme clocks and timestamps.
fn extreme_heartbeat() -> impl Strategy<Value = Vec<u8>> {
    let walls = [extreme_number(), extreme_number()];
    let timestamps = [
        extreme_timestamp(),
        extreme_timestamp(),
        extreme_timestamp(),
    ];
    (walls, timestamps).prop_map(|([raw_wall_ms, wall_ms], [closed, watermark, covered])| {
        let mut heartbeat: Heartbeat = wire::decode(&MESSAGES[0]).unwrap();
        heartbeat.raw_wall_ms = raw_wall_ms;
        let report = Arc::make_mut(&mut heartbeat.report);
        report.wall_ms = wall_ms;
        report.closed_timestamp = closed;
        report.watermark = [(member(0), watermark)].into_iter().collect();
        for state in &mut report.range_states {
            state.coverage.watermark = report.watermark.clone();
            state.coverage.clock.raise(writer(0), covered);
        }
        wire::encode(&heartbeat)
    })
}

/// Generates an encoded batch of one write with an extreme timestamp.
fn extreme_batch() -> impl Strategy<Value = Vec<u8>> {
    (any_write(), extreme_timestamp()).prop_map(|(mut write, timestamp)| {
        Arc::make_mut(&mut write.version).id.timestamp = timestamp;
        wire::encode(&WriteBatch {
            writer: write.id().writer,
            previous_timestamp: Timestamp::ZERO,
            writes: vec![write],
            continued: Vec::new(),
        })
    })
}

proptest! {
    #![proptest_config(crate::seeded())]

    #[test]
    fn arbitrary_bytes_are_decoded_or_rejected(bytes in vec(any::<u8>(), 0..200)) {
        check_as_every_message(&bytes)?;
        check_as_every_message(&[&[wire::CALL_VERSION][..], &bytes].concat())?;
    }

    #[test]
    fn a_damaged_message_is_decoded_or_rejected(which in any::<Index>(), damage in any_damage()) {
        let bytes = which.get(&MESSAGES);
        check_as_every_message(bytes)?;
        check_as_every_message(&damaged(bytes.clone(), &damage))?;
    }

    #[test]
    fn a_damaged_envelope_is_opened_or_rejected(damage in any_damage()) {
        let node = |n| EnvelopeIdentity::new(Some("prod"), member(n).address());
        let packet = node(0).seal(member(1).address(), b"payload");
        let _ = node(1).open(&damaged(packet, &damage));
    }

    #[test]
    fn a_replica_survives_a_damaged_message(which in 0..2_usize, damage in any_damage()) {
        check_replica_survives(&[damaged(MESSAGES[which].clone(), &damage)])?;
    }

    #[test]
    fn a_replica_survives_extreme_numbers_from_a_peer(
        messages in vec(prop_oneof![extreme_heartbeat(), extreme_batch()], 1..4),
    ) {
        check_replica_survives(&messages)?;
    }

    #[test]
    fn an_id_has_only_one_spelling(
        text in ".{0,30}|[0+-]?[0-9a-fA-F]{1,17}|s[0+]?[0-9]{1,3}|[0+]?[0-9]/[0+]?[0-9]{1,2}",
    ) {
        check_canonical::<Generation>(&text)?;
        check_canonical::<ShardId>(&text)?;
        check_canonical::<ShardRange>(&text)?;
    }

    #[test]
    fn a_printed_address_parses_as_the_same_address(
        text in "[0-9a-f:.\\[\\]]{0,40}|[0-9]{1,3}(\\.[0-9]{1,3}){3}:[0-9]{1,5}",
    ) {
        if let Ok(address) = text.parse::<Address>() {
            prop_assert_eq!(address.to_string().parse::<Address>().unwrap(), address);
        }
    }

    #[test]
    fn arbitrary_text_is_parsed_as_metadata_or_rejected(
        text in ".{0,80}|[\\[\\]{}\",:0-9a-z@./ ]{0,80}",
    ) {
        if let Ok(metadata) = Metadata::from_json(&text) {
            prop_assert_eq!(Metadata::from_json(&metadata.to_json()), Ok(metadata));
        }
    }

    #[test]
    fn damaged_metadata_is_parsed_or_rejected(
        entries in vec((0..9_u8, 1..99_u64), 1..5),
        damage in any_damage(),
    ) {
        let mut metadata = Metadata::default();
        for (n, ms) in entries {
            let id = WriteId { timestamp: Timestamp::from_ms(ms), writer: writer(n) };
            metadata.observe(&Version { id, deps: Arc::default(), content: Content::Tombstone });
        }
        let text = damaged(metadata.to_json().into_bytes(), &damage);
        if let Ok(parsed) = Metadata::from_json(&String::from_utf8_lossy(&text)) {
            prop_assert_eq!(Metadata::from_json(&parsed.to_json()), Ok(parsed));
        }
    }

    #[test]
    fn a_key_is_any_text_of_1_character_up_to_the_limit(text in ".{0,60}", limit in 1..60_usize) {
        let fits = (1..=limit).contains(&text.chars().count());
        prop_assert_eq!(Key::within(&text, limit).is_some(), fits);
    }

    #[test]
    fn an_accepted_value_keeps_its_text(text in "[\\[\\]{}\"\\\\,:a1 ]{0,300}") {
        if let Some(value) = Value::new(&text) {
            prop_assert_eq!(value.json(), text);
        }
    }
}
