//! Checks the frame decoder of links: on any frames in any pieces, and on damaged bytes.

use std::sync::Arc;

use causet::core::id::timestamp::Timestamp;
use causet::core::wire::link::{
    Acknowledgement, FRAME_MAX_BYTES, Frame, FrameDecoder, HeartbeatFrame,
};
use causet::core::wire::{ArrivingWrites, PushResponse, WireError, WriteBatch};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::Index;

use crate::strategies::{any_timestamp, any_write, any_write_id, any_writer};

fn any_arriving() -> impl Strategy<Value = ArrivingWrites> {
    (any_write_id(), any_timestamp()).prop_map(|(first, previous_timestamp)| ArrivingWrites {
        first,
        previous_timestamp,
    })
}

fn any_frame() -> impl Strategy<Value = Frame> {
    let bytes = || vec(any::<u8>(), 0..40);
    let heartbeat = (
        any::<(u64, Option<u64>, u8)>(),
        proptest::option::of(any_arriving()),
        bytes(),
    );
    let heartbeat = heartbeat.prop_map(|((sent_at_us, echo_us, stride), queued, progress)| {
        Frame::Heartbeat(HeartbeatFrame {
            sent_at_us,
            echo_us,
            stride,
            queued,
            progress: progress.into(),
        })
    });
    let push = (any_writer(), vec(any_write(), 0..3)).prop_map(|(writer, mut writes)| {
        // A push names its writer once, for all of its writes.
        for write in &mut writes {
            Arc::make_mut(&mut write.version).id.writer = writer;
        }
        Frame::Push(WriteBatch {
            writer,
            previous_timestamp: Timestamp::ZERO,
            writes,
            continued: Vec::new(),
        })
    });
    let acknowledgement = (any::<usize>(), any_write_id()).prop_map(|(pushes, id)| {
        Frame::Acknowledgement(Acknowledgement {
            pushes,
            writer: id.writer,
            response: PushResponse::Admitted(id.timestamp),
        })
    });
    prop_oneof![
        heartbeat,
        push,
        acknowledgement,
        bytes().prop_map(|bytes| Frame::Table(bytes.into())),
        any_arriving().prop_map(Frame::LargeWrite),
        Just(Frame::AcknowledgementRequest),
        Just(Frame::Goodbye),
    ]
}

fn encode(frames: &[Frame]) -> Vec<u8> {
    let mut bytes = Vec::new();
    for frame in frames {
        frame.encode(&mut bytes);
    }
    bytes
}

/// Decodes `bytes`, which arrive `piece` at a time. Returns the frames before the first error.
fn decode(bytes: &[u8], piece: usize) -> (Vec<Frame>, Option<WireError>) {
    let mut decoder = FrameDecoder::default();
    let mut frames = Vec::new();
    for piece in bytes.chunks(piece) {
        decoder.extend(piece);
        loop {
            match decoder.next_frame() {
                Ok(Some(frame)) => frames.push(frame),
                Ok(None) => break,
                Err(error) => return (frames, Some(error)),
            }
        }
    }
    (frames, None)
}

proptest! {
    #![proptest_config(crate::seeded())]

    #[test]
    fn frames_arrive_unchanged_in_pieces_of_any_size(
        frames in vec(any_frame(), 0..6),
        piece in 1_usize..200,
    ) {
        prop_assert_eq!(decode(&encode(&frames), piece), (frames, None));
    }

    #[test]
    fn a_stream_that_is_cut_short_yields_only_complete_frames(
        frames in vec(any_frame(), 1..6),
        cut: Index,
    ) {
        let bytes = encode(&frames);
        let (decoded, error) = decode(&bytes[..cut.index(bytes.len())], 7);
        prop_assert!(error.is_none() && decoded.len() < frames.len());
        prop_assert!(frames.starts_with(&decoded));
    }

    #[test]
    fn damage_spares_the_earlier_frames_and_the_pieces_make_no_difference(
        intact in vec(any_frame(), 0..3),
        damaged in any_frame(),
        (at, byte) in any::<(Index, u8)>(),
    ) {
        let mut tail = encode(&[damaged]);
        *at.get_mut(&mut tail) = byte;
        let bytes = [encode(&intact), tail].concat();
        let whole = decode(&bytes, bytes.len());
        prop_assert!(whole.0.starts_with(&intact));
        prop_assert_eq!(decode(&bytes, 1), whole);
    }

    #[test]
    fn a_length_above_the_limit_is_refused_before_its_bytes_arrive(length: u32) {
        let is_too_long = length as usize > FRAME_MAX_BYTES;
        let (_, error) = decode(&length.to_be_bytes(), 4);
        prop_assert_eq!(error.is_some(), is_too_long || length == 0);
    }
}
