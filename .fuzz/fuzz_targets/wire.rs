//! Any bytes are a message between replicas or refused; what is taken survives being passed on.
//!
//! The first byte says as what the rest is read.

#![no_main]

use std::fmt::Debug;

use causet::core::wire::envelope::{NodeIdentity, Opened, Rejection};
use causet::core::causality::metadata::Metadata;
use causet::core::id::writer::Generation;
use causet::core::membership::swim::Datagram;
use causet::core::wire::{
    self, Batch, Forward, ForwardAnswer, Heartbeat, HeartbeatAnswer, JoinAnswer, JoinRequest,
    PushAnswer,
};
use causet::core::causality::write::Write;
use libfuzzer_sys::fuzz_target;
use serde::Serialize;
use serde::de::DeserializeOwned;

fn passes_on<M>(bytes: &[u8]) -> Option<M>
where
    M: Serialize + DeserializeOwned + PartialEq + Debug,
{
    let message = wire::decode::<M>(bytes).ok()?;
    let again = wire::encode(&message);
    assert_eq!(wire::decode::<M>(&again).as_ref(), Ok(&message));
    Some(message)
}

fn check_batch(bytes: &[u8]) {
    let Some(batch) = passes_on::<Batch>(bytes) else {
        return;
    };
    batch.writes.iter().cloned().for_each(check_write);
    let _ = batch.check();
}

/// A client that reads it gets metadata that is taken back.
fn check_write(write: Write) {
    let mut metadata = Metadata::default();
    metadata.observe(&write.version);
    // Peers are trusted to write in a life that has begun, and to stamp a write above its causes.
    let clock = &metadata.past.clock;
    let has_generations = clock.iter().all(|it| it.0.since != Generation::UNKNOWN);
    if has_generations && write.name().timestamp > write.version.past.clock.highest() {
        assert_eq!(Metadata::from_json(&metadata.to_json()), Ok(metadata));
    }
}

/// The sender of a rejected message can read the rejection.
fn check_envelope(bytes: &[u8]) {
    let address = "10.0.0.1:8090".parse().expect("an address");
    if let Ok(Opened::Rejected(rejection)) = NodeIdentity::new(Some("prod"), address).open(bytes) {
        assert_eq!(Rejection::decode(&rejection.encode()), Ok(rejection));
    }
}

fuzz_target!(|input: &[u8]| {
    let Some((kind, bytes)) = input.split_first() else {
        return;
    };
    match kind % 11 {
        0 => drop(passes_on::<Heartbeat>(bytes)),
        1 => drop(passes_on::<HeartbeatAnswer>(bytes)),
        2 => check_batch(bytes),
        3 => drop(passes_on::<PushAnswer>(bytes)),
        4 => drop(passes_on::<JoinRequest>(bytes)),
        5 => drop(passes_on::<JoinAnswer>(bytes)),
        6 => drop(passes_on::<Write>(bytes).map(check_write)),
        7 => drop(passes_on::<Forward>(bytes)),
        8 => drop(passes_on::<ForwardAnswer>(bytes)),
        9 => drop(Datagram::parse(bytes)),
        _ => check_envelope(bytes),
    }
});
