//! The hello and the frames of a link.

use std::sync::Arc;

use bytes::Bytes;
use causet::core::membership::cluster::{ClusterState, ForgetDecision, RemovalMark};
use causet::core::membership::liveness::LivenessReport;
use causet::core::sharding::map::ShardMap;
use causet::core::wire::link::{
    Acknowledgement, CONFIRMATION, CONTINUATION, ClusterTable, ForwardFrame, Frame, FrameDecoder,
    HeartbeatFrame, Hello, VersionRange,
};
use causet::core::wire::{
    ArrivingWrites, Digest, DigestScope, Heartbeat, Level, ProgressReport, PushRefusal,
    PushResponse, ServingStatus, WriteBatch,
};

use crate::protocol_7::fixture::{assert_pinned, every_variant};
use crate::protocol_7::samples::{
    self, WALL_MS, address, at, envelope_identity, generation, member, writer,
};

/// Returns the state of a cluster in a reshard, with two forgotten members.
fn table() -> ClusterTable {
    let records = (0..4).map(|node| (member(node), (generation(node), node >= 2)));
    let decision = |by_operator| ForgetDecision {
        decided_at: at(40),
        decided_by: member(0),
        by_operator,
    };
    let removal = RemovalMark {
        decided_at: at(41),
        removed: true,
        generation: generation(3),
    };
    ClusterTable::new(Arc::new(ClusterState::from_parts(
        records,
        [(member(2), decision(false)), (member(3), decision(true))].into(),
        [(member(3), removal)].into(),
        (samples::first_map(), samples::resharded_map()),
    )))
}

fn unsharded_table(own: u8) -> ClusterTable {
    let state = ClusterState::new(
        member(own),
        generation(own),
        &[member(3)],
        ShardMap::unsharded(),
    );
    ClusterTable::new(Arc::new(state))
}

fn heartbeat(status: ServingStatus) -> Heartbeat {
    let ready = status == ServingStatus::Serving;
    let scope = DigestScope {
        clocks: 0xfedc_ba98_7654_3210,
        expiring_before: at(50),
    };
    Heartbeat {
        from: samples::identity(0),
        cluster: table().cluster().clone(),
        report: Arc::new(ProgressReport {
            status,
            wall_ms: WALL_MS + 51,
            closed_timestamp: at(52),
            watermark: samples::uniform_watermark(53),
            range_states: vec![samples::range_state()],
            ready,
        }),
        raw_wall_ms: WALL_MS + 54,
        digest: ready.then_some(Digest { scope, hash: 55 }),
        merge_mark: at(56),
        level: Level::Plain,
    }
}

fn acknowledgements() -> impl Iterator<Item = Acknowledgement> {
    use PushRefusal::{NotFetched, NotServing, Overloaded, UnknownSender, Unsteady};
    let refusals = every_variant([Unsteady, NotServing, UnknownSender, Overloaded, NotFetched]);
    let responses = refusals
        .map(PushResponse::Refused)
        .chain([PushResponse::Admitted(at(13))]);
    every_variant(responses).map(|response| Acknowledgement {
        pushes: 300,
        writer: writer(0),
        response,
    })
}

fn frames() -> Vec<Frame> {
    let arriving = ArrivingWrites {
        first: samples::write_id(10),
        previous_timestamp: at(9),
    };
    let beat = |echo_us, queued| HeartbeatFrame {
        sent_at_us: 5_000_000,
        echo_us,
        stride: 4,
        queued,
        progress: table()
            .encode_heartbeat(&heartbeat(ServingStatus::Serving))
            .progress,
    };
    let frames = [
        Frame::Table(table().bytes().clone()),
        Frame::Heartbeat(beat(None, None)),
        Frame::Heartbeat(beat(Some(4_000_000), Some(arriving))),
        Frame::Liveness(Arc::default()),
        Frame::Liveness(Arc::new(LivenessReport {
            zone: Some("eu-west-1a".parse().unwrap()),
            heard: [member(1), member(3)].into(),
            down: [member(2)].into(),
        })),
        Frame::Push(WriteBatch {
            writer: writer(0),
            previous_timestamp: at(9),
            writes: samples::writes(),
        }),
        Frame::LargeWrite(arriving),
        Frame::AcknowledgementRequest,
        Frame::Goodbye,
    ];
    let acknowledgements = acknowledgements().map(Frame::Acknowledgement);
    let of_version_8 = Frame::Forward(ForwardFrame::Response(1, None));
    let all = frames.into_iter().chain(acknowledgements);
    let all = every_variant(all.chain([of_version_8.clone()]));
    all.filter(|frame| *frame != of_version_8).collect()
}

#[test]
fn the_handshake_keeps_its_bytes() {
    let in_version_7 = |hello| Hello {
        versions: VersionRange::OLDEST,
        ..hello
    };
    let request = in_version_7(Hello::new(&envelope_identity(0), generation(0), address(3)));
    let refusal = in_version_7(request.refusal(&envelope_identity(2)));
    let later = Hello {
        versions: VersionRange {
            oldest: 7,
            latest: 9,
        },
        ..request.clone()
    };
    assert_pinned(
        "hello",
        &[request, refusal, later],
        Hello::encode,
        |bytes| {
            let (head, fields) = bytes.split_first_chunk().unwrap();
            assert_eq!(Hello::fields_length(head), Ok(fields.len()));
            Hello::decode(fields).unwrap()
        },
    );
    assert_eq!((CONFIRMATION, CONTINUATION), (1, 2));
}

#[test]
fn every_frame_keeps_its_bytes() {
    let encode = |frame: &Frame| {
        let mut bytes = Vec::new();
        frame.encode(&mut bytes);
        bytes
    };
    assert_pinned("frames", &frames(), encode, |bytes| {
        let mut decoder = FrameDecoder::default();
        decoder.extend(bytes);
        decoder.next_frame().unwrap().unwrap()
    });
}

#[test]
fn the_cluster_state_in_a_table_frame_keeps_its_bytes() {
    let states = [table(), unsharded_table(0)].map(|it| it.cluster().clone());
    let encode = |state: &Arc<ClusterState>| ClusterTable::new(state.clone()).bytes().to_vec();
    assert_pinned("table", &states, encode, |bytes| {
        let table = ClusterTable::decode(Bytes::copy_from_slice(bytes), &unsharded_table(1));
        table.unwrap().cluster().clone()
    });
}

#[test]
fn the_progress_in_a_heartbeat_frame_keeps_its_bytes() {
    use ServingStatus::{Removed, Serving, Starting, Stopping};
    let statuses = every_variant([Starting, Serving, Removed, Stopping]);
    assert_pinned(
        "progress",
        &statuses.map(heartbeat).collect::<Vec<_>>(),
        |heartbeat| table().encode_heartbeat(heartbeat).progress.to_vec(),
        |bytes| table().decode_heartbeat(bytes).unwrap(),
    );
}
