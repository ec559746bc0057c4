//! Checks that the decoder of peer messages accepts or rejects any bytes without a panic. Encoding
//! and decoding again must not change a message.
//!
//! The first byte of the input selects the message type.

#![no_main]

use std::fmt::Debug;

use causet::core::id::writer::Generation;
use causet::core::metadata::Metadata;
use causet::core::wire::envelope::{EnvelopeIdentity, OpenedPacket, Rejection};
use causet::core::wire::{
    self, ForwardRequest, ForwardResponse, Heartbeat, PushResponse, RepairRequest, RepairResponse,
    WriteBatch, WriteRequest,
};
use causet::core::write::Write;
use libfuzzer_sys::fuzz_target;
use serde::Serialize;
use serde::de::DeserializeOwned;

fn round_trip<M>(bytes: &[u8]) -> Option<M>
where
    M: Serialize + DeserializeOwned + PartialEq + Debug,
{
    let message = wire::decode::<M>(bytes).ok()?;
    let again = wire::encode(&message);
    assert_eq!(wire::decode::<M>(&again).as_ref(), Ok(&message));
    Some(message)
}

fn check_batch(bytes: &[u8]) {
    let Some(batch) = round_trip::<WriteBatch>(bytes) else {
        return;
    };
    batch.writes.iter().for_each(check_write);
    let _ = batch.validate();
}

/// Builds the metadata that a client would get by reading `write`. Checks that printing and parsing
/// this metadata does not change it.
fn check_write(write: &Write) {
    let mut metadata = Metadata::default();
    metadata.observe(&write.version);
    // Peers are trusted to use a known generation, and a timestamp above the write's dependencies.
    let clock = &metadata.deps.clock;
    let has_generations = clock
        .iter()
        .all(|it| it.0.generation != Generation::UNKNOWN);
    if has_generations && write.id().timestamp > write.version.deps.clock.highest() {
        assert_eq!(Metadata::from_json(&metadata.to_json()), Ok(metadata));
    }
}

/// Opens `bytes` as a packet from a peer. If the receiver rejects the packet, checks that the peer
/// could decode the rejection.
fn check_envelope(bytes: &[u8]) {
    let address = "10.0.0.1:8090".parse().expect("an address");
    if let Ok(OpenedPacket::Rejected(rejection)) =
        EnvelopeIdentity::new(Some("prod"), address).open(bytes)
    {
        assert_eq!(Rejection::decode(&rejection.encode()), Ok(rejection));
    }
}

fuzz_target!(|input: &[u8]| {
    let Some((kind, bytes)) = input.split_first() else {
        return;
    };
    match kind % 10 {
        0 => drop(round_trip::<Heartbeat>(bytes)),
        1 => drop(round_trip::<WriteRequest>(bytes)),
        2 => check_batch(bytes),
        3 => drop(round_trip::<PushResponse>(bytes)),
        4 => drop(round_trip::<RepairRequest>(bytes)),
        5 => drop(round_trip::<RepairResponse>(bytes)),
        6 => round_trip::<Write>(bytes).iter().for_each(check_write),
        7 => drop(round_trip::<ForwardRequest>(bytes)),
        8 => drop(round_trip::<ForwardResponse>(bytes)),
        _ => check_envelope(bytes),
    }
});
