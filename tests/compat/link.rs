//! The hello and the frames of a link.

use std::sync::Arc;

use bytes::Bytes;
use causet::core::membership::cluster::ClusterState;
use causet::core::metadata::Metadata;
use causet::core::store::{KeyOrder, ListQuery, Selection};
use causet::core::wire::detached::{DetachedBatch, DetachedWrite};
use causet::core::wire::envelope::EnvelopeIdentity;
use causet::core::wire::forward::{ForwardedOperation, PartRequest, Wait};
use causet::core::wire::link::{
    CONFIRMATION, CONTINUATION, ClusterTable, ForwardFrame, Frame, FrameDecoder, Hello,
    LinkRequest, VersionRange,
};
use causet::core::wire::{PREVIOUS_PROTOCOL, ServingStatus, WriteBatch};
use causet::core::write::cell::CellName;
use causet::core::write::patch::Patch;
use causet::core::write::plan::{PatchPlan, PlannedIncarnation};
use causet::core::write::{Content, Version, Write};

use crate::fixture;
use crate::samples::collections::queries;
use crate::samples::{self, at, cells, envelope_identity, key, link, value, write_id};

/// The last byte of a heartbeat at level 5.
const LEVEL_5: u8 = 4;

/// Splits the start of a link into its hello and the bytes after it.
fn split_hello(bytes: &[u8]) -> (Hello, &[u8]) {
    let (head, rest) = bytes.split_first_chunk().unwrap();
    let (fields, rest) = rest.split_at(Hello::fields_length(head).unwrap());
    (Hello::decode(fields).unwrap(), rest)
}

fn decode_frames(bytes: &[u8]) -> Vec<Frame> {
    let mut decoder = FrameDecoder::new(PREVIOUS_PROTOCOL);
    decoder.extend(bytes);
    std::iter::from_fn(|| decoder.next_frame().unwrap()).collect()
}

fn decode_table(bytes: &[u8]) -> ClusterTable {
    ClusterTable::decode(Bytes::copy_from_slice(bytes), &link::unsharded_table(1)).unwrap()
}

#[track_caller]
fn assert_frames(name: &str, frames: &[Frame]) {
    let encode = |frame: &Frame| {
        let mut bytes = Vec::new();
        frame.encode(&mut bytes);
        bytes
    };
    fixture::assert_pinned(name, frames, encode, |it| decode_frames(it).remove(0));
}

#[test]
fn the_handshake_keeps_its_bytes() {
    // The oldest version that release 0.7.0 offers depends on its level.
    let offers = [7, 8, 9, 11, 12].map(|oldest| VersionRange { oldest, latest: 13 });
    let hellos = offers.map(link::hello_and_refusal);
    fixture::assert_pinned("hello", hellos.as_flattened(), Hello::encode, |bytes| {
        let (hello, rest) = split_hello(bytes);
        assert_eq!(rest, [0; 0]);
        hello
    });
    assert_eq!((CONFIRMATION, CONTINUATION), (1, 2));
}

#[test]
fn release_0_7_0_gets_a_link_of_protocol_13_at_each_of_its_levels() {
    for bytes in fixture::messages("hello").iter().step_by(2) {
        let (hello, _) = split_hello(bytes);
        assert_eq!(
            hello.check_request(&envelope_identity(3)),
            Ok(samples::address(0))
        );
        assert_eq!(VersionRange::SUPPORTED.negotiate(hello.versions), Some(13));
    }
}

#[test]
fn release_0_6_0_is_refused_with_the_step_to_take() {
    let [hello, _] = link::hello_and_refusal(VersionRange {
        oldest: 7,
        latest: 12,
    });
    let own = Hello::new(
        &envelope_identity(3),
        samples::generation(3),
        samples::address(0),
    );
    let as_request = hello.check_request(&envelope_identity(3)).unwrap_err();
    let as_answer = hello.check_answer(&own).unwrap_err();
    for error in [as_request, as_answer] {
        assert!(
            error.to_string().contains("upgrade it to 0.7.0 first"),
            "{error}"
        );
    }
}

#[test]
fn frames_keep_their_bytes() {
    assert_frames("frames", &link::frames());
}

fn compact_push() -> Frame {
    let id = write_id(162);
    let plan = PatchPlan {
        deadline: Some(at(60_014)),
        incarnation: PlannedIncarnation::New,
        ended: vec![CellName::String(write_id(161))],
        ..PatchPlan::default()
    };
    let cells = plan.changes(Some(&Patch::Fields(vec![("f".into(), Some(value()))])), id);
    let mut deps = samples::dependencies();
    deps.clock.raise(id.writer, at(161));
    let writes = [Content::Patch(cells), Content::Value(value())].map(|content| Write {
        key: key(),
        version: Arc::new(Version {
            id,
            deps: deps.clone().into(),
            content,
        }),
    });
    Frame::Push(WriteBatch {
        writer: id.writer,
        previous_timestamp: at(161),
        writes: writes.into(),
        continued: Vec::new(),
    })
}

#[test]
fn pushes_keep_their_bytes() {
    let writes = cells::large_writes()
        .into_iter()
        .chain([cells::write_with_incarnations()]);
    let batch = DetachedBatch {
        writer: samples::writer(2),
        previous_timestamp: at(140),
        writes: writes.map(|it| DetachedWrite::of(&it, None)).collect(),
    };
    assert_frames("push-frames", &[Frame::DetachedPush(batch), compact_push()]);
}

#[test]
fn the_frames_of_reads_keep_their_bytes() {
    let read = |selection| {
        let mut request = PartRequest::without_keys(
            samples::shard_range(),
            Metadata::default(),
            Some(Wait::NEVER),
        );
        request.query.selection = selection;
        let request = LinkRequest {
            map: samples::resharded_map().id(),
            operation: ForwardedOperation::ReadPart(request),
        };
        Frame::Forward(ForwardFrame::Request(11, request.into()))
    };
    let list = ListQuery {
        prefix: "redis/0/".into(),
        after: String::new(),
        limit: 1_000,
        values: false,
    };
    assert_frames(
        "read-frames",
        &[
            Frame::Reads([7, u32::MAX].into()),
            read(Selection::Queries([(key(), queries().collect())].into())),
            read(Selection::Page(list, KeyOrder::BySlot)),
        ],
    );
}

#[test]
fn the_cluster_state_in_a_table_frame_keeps_its_bytes() {
    let encode = |state: &Arc<ClusterState>| ClusterTable::new(state.clone()).bytes().to_vec();
    let decode = |bytes: &[u8]| decode_table(bytes).cluster().clone();
    fixture::assert_pinned("table", &link::cluster_states(), encode, decode);
}

#[test]
fn the_progress_in_a_heartbeat_frame_keeps_its_bytes_and_ends_with_level_5() {
    let table = link::table();
    fixture::assert_pinned(
        "progress",
        &link::heartbeats(),
        |heartbeat| table.encode_heartbeat(heartbeat).progress.to_vec(),
        |bytes| table.decode_heartbeat(bytes).unwrap(),
    );
    assert!(
        fixture::messages("progress")
            .iter()
            .all(|it| it.ends_with(&[LEVEL_5]))
    );
}

#[test]
fn the_heartbeats_of_lower_levels_and_of_founding_nodes_are_understood() {
    let lines = fixture::messages("progress-lower-levels");
    // Levels 1 to 4, and then levels 1 and 2 with the flag `is_founding`.
    let trailers: [&[u8]; 6] = [&[], &[1], &[2], &[3], &[0, 1], &[1, 1]];
    assert_eq!(lines, trailers.map(|it| [&lines[0], it].concat()));
    for bytes in &lines {
        let expected = link::heartbeat(ServingStatus::Serving);
        assert_eq!(link::table().decode_heartbeat(bytes), Ok(expected));
    }
}

#[test]
fn the_links_of_running_nodes_are_understood_from_the_hello_to_the_first_heartbeat() {
    let receiver = EnvelopeIdentity::new(None, "127.0.0.1:18593".parse().unwrap());
    let [founding, at_level_5] = &fixture::messages("recorded-links")[..] else {
        panic!("other recordings");
    };
    for (bytes, trailer) in [(founding, &[0, 1][..]), (at_level_5, &[LEVEL_5])] {
        let (hello, rest) = split_hello(bytes);
        let sender = hello.check_request(&receiver).unwrap();
        let frames = decode_frames(rest.strip_prefix(&[CONFIRMATION]).unwrap());
        let [Frame::Table(table), Frame::Heartbeat(frame)] = &frames[..] else {
            panic!("other frames: {frames:?}");
        };
        let table = decode_table(table);
        let heartbeat = table.decode_heartbeat(&frame.progress).unwrap();
        assert_eq!(heartbeat.from.member.address(), sender);
        let fields = frame.progress.strip_suffix(trailer).unwrap();
        assert_eq!(
            table.encode_heartbeat(&heartbeat).progress,
            [fields, &[LEVEL_5]].concat()
        );
    }
}
