//! Whatever comes from outside is understood or refused, and never breaks a replica.

use std::sync::Arc;

use causet::core::causality::buffer::BufferLimits;
use causet::core::causality::metadata::Metadata;
use causet::core::causality::write::{Content, Value, Version};
use causet::core::id::timestamp::Timestamp;
use causet::core::id::writer::{Generation, WriteId};
use causet::core::id::{Address, Key};
use causet::core::membership::cluster::ClusterState;
use causet::core::membership::swim::Datagram;
use causet::core::replication::replica::{Replica, ReplicaConfig};
use causet::core::sharding::map::ShardMap;
use causet::core::wire::{
    self, ForwardRequest, ForwardResponse, Heartbeat, HeartbeatResponse, PushResponse, RepairQuery,
    RepairRequest, RepairResponse, ServingStatus, WriteBatch,
};
use proptest::collection::vec;
use proptest::prelude::{Strategy, any, prop_assert, prop_assert_eq, proptest};
use proptest::sample::Index;
use proptest::test_runner::TestCaseError;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::merging::{member, stream};

const RULES: ReplicaConfig = ReplicaConfig {
    margin_ms: 2_000,
    bootstrap_ms: 500,
    silence_ms: 750,
    repair_timeout_ms: 2_000,
    max_drift_ms: 60_000,
    clock_page_entries: 100,
    buffer: BufferLimits {
        writes: 100,
        bytes: 100_000,
    },
};

/// A replica that has made some writes, and what it says.
fn messages() -> Vec<Vec<u8>> {
    let (own, generation) = (member(0), Generation::new(1_000, 7));
    let cluster = ClusterState::new(own, generation, &[own, member(1)], ShardMap::unsharded());
    let mut replica = Replica::new(own, generation, Arc::new(cluster), RULES, 0);
    let write = |replica: &mut Replica, n: u64| {
        let key = Key::new(&format!("k{n}")).unwrap();
        let value = Content::Value(Value::new("[1,2.50]").unwrap());
        let written = replica.write(key, value, &Metadata::default(), 2_000 + n);
        written.expect("it keeps all keys")
    };
    let (first, after) = write(&mut replica, 1);
    let (second, _) = write(&mut replica, 2);
    let batch = WriteBatch {
        writer: first.id().writer,
        after,
        writes: vec![first, second],
    };
    let request = RepairRequest {
        from: replica.identity(),
        number: 1,
        query: RepairQuery::Writes {
            ranges: Vec::new(),
            full: false,
        },
    };
    let wall = replica.wall_time(5_000, 0);
    vec![
        wire::encode(&replica.heartbeat(ServingStatus::Serving, wall)),
        wire::encode(&batch),
        wire::encode(&request),
    ]
}

/// Bytes that were well-formed before a few of them changed, went or were added.
fn damaged(mut bytes: Vec<u8>, damage: &[(Index, u8, u8)]) -> Vec<u8> {
    for (at, what, byte) in damage {
        if bytes.is_empty() {
            break;
        }
        let at = at.index(bytes.len());
        match what % 4 {
            0 => bytes[at] = *byte,
            1 => bytes[at] ^= 1 << (byte % 8),
            2 => drop(bytes.remove(at)),
            _ => bytes.insert(at, *byte),
        }
    }
    bytes
}

fn any_damage() -> impl Strategy<Value = Vec<(Index, u8, u8)>> {
    vec(any::<(Index, u8, u8)>(), 1..4)
}

/// What can be read can be passed on, and means the same then.
fn passes_on<M: DeserializeOwned + Serialize + PartialEq>(
    bytes: &[u8],
) -> Result<(), TestCaseError> {
    if let Ok(message) = wire::decode::<M>(bytes) {
        let again = wire::decode::<M>(&wire::encode(&message));
        prop_assert!(again.is_ok_and(|again| again == message));
    }
    Ok(())
}

fn is_read_or_refused(bytes: &[u8]) -> Result<(), TestCaseError> {
    passes_on::<Heartbeat>(bytes)?;
    passes_on::<HeartbeatResponse>(bytes)?;
    passes_on::<PushResponse>(bytes)?;
    passes_on::<RepairRequest>(bytes)?;
    passes_on::<RepairResponse>(bytes)?;
    let _ = wire::decode::<ForwardRequest>(bytes);
    let _ = wire::decode::<ForwardResponse>(bytes);
    if let Ok(batch) = wire::decode::<WriteBatch>(bytes) {
        let _ = batch.validate();
    }
    Ok(())
}

proptest! {
    #[test]
    fn any_bytes_are_a_message_or_refused(bytes in vec(any::<u8>(), 0..200)) {
        is_read_or_refused(&bytes)?;
        let _ = Datagram::parse(&bytes);
    }

    #[test]
    fn a_damaged_message_is_a_message_or_refused(which in 0..3_usize, damage in any_damage()) {
        is_read_or_refused(&damaged(messages().swap_remove(which), &damage))?;
    }

    /// Whatever numbers a peer sends, a replica goes on.
    #[test]
    fn no_message_breaks_a_replica(which in 0..2_usize, damage in any_damage()) {
        let (own, generation) = (member(1), Generation::new(1_000, 9));
        let cluster = ClusterState::new(own, generation, &[own, member(0)], ShardMap::unsharded());
        let mut replica = Replica::new(own, generation, Arc::new(cluster), RULES, 0);
        let bytes = damaged(messages().swap_remove(which), &damage);
        if let Ok(heartbeat) = wire::decode::<Heartbeat>(&bytes) {
            replica.receive_heartbeat(Arc::new(heartbeat), 10);
        }
        if let Some(batch) = wire::decode::<WriteBatch>(&bytes).ok().and_then(|it| it.validate().ok()) {
            replica.deliver(batch);
        }
        for now in [300, 600, 5_000] {
            replica.next_repair(now);
            let wall = replica.wall_time(5_000 + now, now);
            replica.tick(now, wall);
        }
        let write = replica.write(Key::new("k").unwrap(), Content::Tombstone, &Metadata::default(), 9_000);
        prop_assert!(write.is_some());
    }

    #[test]
    fn an_address_prints_back_to_itself(text in "[0-9a-f:.\\[\\]]{0,40}|[0-9]{1,3}(\\.[0-9]{1,3}){3}:[0-9]{1,5}") {
        if let Ok(address) = text.parse::<Address>() {
            prop_assert_eq!(address.to_string().parse::<Address>().unwrap(), address);
        }
    }

    #[test]
    fn any_text_is_metadata_or_refused(text in ".{0,80}|[\\[\\]{}\",:0-9a-z@./ ]{0,80}") {
        if let Ok(metadata) = Metadata::from_json(&text) {
            prop_assert_eq!(Metadata::from_json(&metadata.to_json()), Ok(metadata));
        }
    }

    #[test]
    fn damaged_metadata_is_metadata_or_refused(entries in vec((0..9_u8, 1..99_u64), 1..5), damage in any_damage()) {
        let mut metadata = Metadata::default();
        for (n, ms) in entries {
            let name = WriteId { timestamp: Timestamp::from_ms(ms), writer: stream(n) };
            metadata.observe(&Version { id: name, deps: Arc::default(), content: Content::Tombstone });
        }
        let text = damaged(metadata.to_json().into_bytes(), &damage);
        if let Ok(read) = Metadata::from_json(&String::from_utf8_lossy(&text)) {
            prop_assert_eq!(Metadata::from_json(&read.to_json()), Ok(read));
        }
    }

    #[test]
    fn a_key_is_any_text_of_1_to_50_characters(text in ".{0,60}") {
        let fits = (1..=50).contains(&text.chars().count());
        prop_assert_eq!(Key::new(&text).is_some(), fits);
    }

    #[test]
    fn any_text_is_a_value_or_too_deep(text in "[\\[\\]{}\"\\\\,:a1 ]{0,300}") {
        let _ = Value::new(&text);
    }
}
