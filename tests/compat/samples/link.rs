//! The frames of a link, and the cluster states and heartbeats in them.

use std::sync::Arc;

use causet::core::membership::cluster::{ClusterState, ForgetDecision, RemovalMark};
use causet::core::membership::liveness::LivenessReport;
use causet::core::sharding::map::ShardMap;
use causet::core::wire::forward::ForwardedOperation;
use causet::core::wire::link::{
    Acknowledgement, ClusterTable, ForwardFrame, Frame, HeartbeatFrame, Hello, LinkRequest,
    VersionRange,
};
use causet::core::wire::{
    ArrivingWrites, Digest, DigestScope, Heartbeat, ProgressReport, PushRefusal, PushResponse,
    ServingStatus,
};

use crate::fixture;
use crate::samples::{
    self, WALL_MS, address, at, envelope_identity, forwarding, generation, member, writer,
};
use crate::variants::{every_variant, every_variant_before};

/// Returns a hello and its refusal, between nodes that offer `versions`.
pub(crate) fn hello_and_refusal(versions: VersionRange) -> [Hello; 2] {
    let request = Hello::new(&envelope_identity(0), generation(0), address(3));
    let refusal = request.refusal(&envelope_identity(2));
    [request, refusal].map(|hello| Hello { versions, ..hello })
}

/// Returns the state of a cluster in a reshard, with two forgotten members.
pub(crate) fn table() -> ClusterTable {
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
        samples::first_map(),
        samples::resharded_map(),
    )))
}

pub(crate) fn unsharded_table(own: u8) -> ClusterTable {
    let state = ClusterState::new(
        member(own),
        generation(own),
        &[member(3)],
        ShardMap::unsharded(),
    );
    ClusterTable::new(Arc::new(state))
}

pub(crate) fn heartbeat(status: ServingStatus) -> Heartbeat {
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

/// Returns a frame for each request for one key, and for each response, of [`forwarding`].
fn forward_frames() -> impl Iterator<Item = ForwardFrame> {
    let ids = || 5_000_000_000..;
    let requests = ids().zip(forwarding::kvs_requests().chain(forwarding::more_kvs_requests()));
    let requests = requests.map(|(id, request)| {
        let map = samples::resharded_map().id();
        ForwardFrame::Request(
            id,
            Box::new(LinkRequest {
                map,
                operation: ForwardedOperation::Kvs(request),
            }),
        )
    });
    let responses = forwarding::responses().into_iter().map(Box::new).map(Some);
    let response_ids = ids().take(1).chain(ids().skip(3));
    let responses = response_ids.zip(responses.chain([None]));
    requests.chain(responses.map(|(id, response)| ForwardFrame::Response(id, response)))
}

pub(crate) fn frames() -> Vec<Frame> {
    let arriving = ArrivingWrites {
        first: samples::write_id(10),
        previous_timestamp: at(9),
    };
    let beat = |echo_us, queued| HeartbeatFrame {
        sent_at_us: 5_000_000,
        echo_us,
        stride: 4,
        queued,
        // A heartbeat at level 1, which this build does not encode.
        progress: fixture::messages("progress-lower-levels").remove(0).into(),
    };
    let frames = [
        Frame::Table(table().bytes().clone()),
        Frame::Heartbeat(beat(None, None)),
        Frame::Heartbeat(beat(Some(4_000_000), Some(arriving))),
        Frame::Liveness(Arc::default()),
        Frame::Liveness(Arc::new(LivenessReport {
            zone: Some("eu-west-1a".parse().unwrap()),
            regions: None,
            heard: [member(1), member(3)].into(),
            down: [member(2)].into(),
        })),
        Frame::LargeWrite(arriving),
        Frame::AcknowledgementRequest,
        Frame::Goodbye,
    ];
    let acknowledgements = acknowledgements().map(Frame::Acknowledgement);
    let all = frames.into_iter().chain(acknowledgements);
    every_variant_before(
        all.chain(forward_frames().map(Frame::Forward)),
        &[
            "DetachedPush",
            "Reads",
            "Push",
            "Relay",
            "SpanMarks",
            "Regions",
        ],
    )
    .collect()
}

pub(crate) fn cluster_states() -> Vec<Arc<ClusterState>> {
    let tables = [table(), unsharded_table(0)];
    tables.iter().map(|it| it.cluster().clone()).collect()
}

pub(crate) fn heartbeats() -> Vec<Heartbeat> {
    use ServingStatus::{Removed, Serving, Starting, Stopping};
    let statuses = every_variant([Starting, Serving, Removed, Stopping]);
    statuses.map(heartbeat).collect()
}
