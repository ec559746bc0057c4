//! The envelope, and all calls except `forward`.

use bytes::Bytes;
use causet::core::replication::survey::{AppliedWrites, Members, NodeReport, Survey};
use causet::core::store::CopiedDeletes;
use causet::core::watch::{
    FeedBatch, FeedCheckpoint, FeedId, FeedPoll, FeedUpdate, KeyChange, KeyState, PollResponse,
    ReaderId,
};
use causet::core::wire::envelope::{EnvelopeIdentity, OpenedPacket, Rejection};
use causet::core::wire::{
    RepairPage, RepairPart, RepairQuery, RepairRefusal, RepairRequest, RepairResponse,
    RequestedRange, WriteRequest, large_write,
};
use causet::transport::Call;

use crate::protocol_7::fixture::{self, assert_call, assert_json, assert_pinned, every_variant};
use crate::protocol_7::samples::{self, address, at, envelope_identity};

#[test]
fn every_call_has_fixtures_under_the_name_of_its_route() {
    for call in Call::ALL {
        assert!(!fixture::read(&format!("{}-request.hex", call.name())).is_empty());
    }
}

#[test]
fn the_envelope_keeps_its_bytes() {
    let long_name = "ü".repeat(40);
    for (file, cluster) in [
        ("envelope", Some("prod")),
        ("envelope-unnamed", None),
        ("envelope-long-name", Some(long_name.as_str())),
    ] {
        let [sender, receiver] = [2, 3].map(|node| EnvelopeIdentity::new(cluster, address(node)));
        let open = |bytes: &[u8]| match receiver.open(bytes) {
            Ok(OpenedPacket::Accepted(payload)) => payload.to_vec(),
            other => panic!("{other:?}"),
        };
        assert_pinned(file, &[vec![7]], |it| sender.seal(address(3), it), open);
    }
}

#[test]
fn a_rejection_keeps_its_bytes() {
    let reached = EnvelopeIdentity::new(Some("staging"), address(2));
    let rejection = Rejection::find(&envelope_identity(0), &address(1).to_string(), &reached);
    let decode = |bytes: &[u8]| Rejection::decode(bytes).unwrap();
    assert_pinned(
        "rejection",
        &[rejection.unwrap().unwrap()],
        Rejection::encode,
        decode,
    );
}

#[test]
fn the_call_for_a_large_write_keeps_its_bytes() {
    let request = WriteRequest {
        from: address(3),
        id: samples::write_id(10),
    };
    assert_call("write-request", &[request]);
    let responses = samples::writes().into_iter().map(Some).chain([None]);
    assert_pinned(
        "write-response",
        &responses.collect::<Vec<_>>(),
        |write| large_write::encode(7, write.as_ref()).concat(),
        |bytes| large_write::decode(&Bytes::copy_from_slice(bytes)).unwrap(),
    );
}

#[test]
fn repair_requests_keep_their_bytes() {
    let range = RequestedRange {
        slots: samples::slots(),
        clock: samples::vector_clock(),
    };
    let queries = every_variant([
        RepairQuery::StableClock {
            id: range.clock.stable().id(),
            skip: 500,
        },
        RepairQuery::Writes {
            ranges: vec![range],
            full: true,
        },
    ]);
    let requests = queries.flat_map(|query| {
        [None, Some(262_144)].map(|page_bytes| RepairRequest {
            from: samples::identity(2),
            number: 400,
            page_bytes,
            query: query.clone(),
        })
    });
    assert_call("join-request", &requests.collect::<Vec<_>>());
}

#[test]
fn repair_responses_keep_their_bytes() {
    let page = RepairPage {
        parts: vec![RepairPart {
            range_state: samples::range_state(),
            collected: samples::clock(),
            full: true,
        }],
        writes: samples::writes(),
        retained: vec![samples::write_id(9)],
        merge_mark: at(60),
        deletes: CopiedDeletes {
            complete_after: at(61),
            keys: vec![(samples::key(), at(62))],
        },
    };
    let refusals = every_variant([RepairRefusal::UnknownClock, RepairRefusal::Busy]);
    let mut responses = vec![
        RepairResponse::Page(page),
        RepairResponse::Clock(samples::clock()),
    ];
    responses.extend(refusals.map(RepairResponse::Refused));
    assert_call("join-response", every_variant(responses).as_slice());
}

#[test]
fn the_call_for_feeds_keeps_its_bytes() {
    let poll = FeedPoll {
        reader: Some(ReaderId(700)),
        number: 701,
        wanted: vec![FeedId(702), FeedId(703)],
        closed: vec![FeedId(704)],
    };
    assert_call("feeds-request", &[poll, FeedPoll::default()]);

    let states = every_variant([
        KeyState::Present(Some(samples::value())),
        KeyState::Present(None),
        KeyState::Absent,
    ]);
    let change = |state| KeyChange {
        key: samples::key(),
        state,
        metadata: samples::metadata(),
    };
    let batch = FeedBatch {
        changes: states.map(change).collect(),
        sent: samples::sent_writes(),
        checkpoint: Some(FeedCheckpoint {
            horizon: at(70),
            witnesses: samples::witnesses(),
            unreachable: 200,
        }),
    };
    let mut updates = vec![
        FeedUpdate::Batch(batch),
        FeedUpdate::Batch(FeedBatch::default()),
        FeedUpdate::Ended,
    ];
    updates.extend(samples::reset_reasons().map(FeedUpdate::Reset));
    let updates = (702..).map(FeedId).zip(every_variant(updates)).collect();
    let responses = [
        PollResponse::Updates(ReaderId(700), updates),
        PollResponse::UnknownReader,
    ];
    assert_call("feeds-response", every_variant(responses).as_slice());
}

#[test]
fn the_reports_for_an_export_keep_their_bytes() {
    let report = NodeReport {
        identity: envelope_identity(1),
        members: Members {
            all: [0, 1, 3].map(address).into(),
            up: [0, 1].map(address).into(),
            forgotten: [address(2)].into(),
        },
        owned_slots: samples::slots(),
        writes: AppliedWrites::of(&[samples::range_state()]),
    };
    let mut survey = Survey::new(envelope_identity(0), Members::default());
    survey.record(address(1), &report);
    survey.record_outdated(address(3));
    assert_json("survey", &survey);
    assert_json("export-report", &report);
    assert_call("report-request", &[()]);
    assert_call("report-response", &[report]);
}

#[test]
fn the_request_for_a_status_report_keeps_its_bytes() {
    assert_call("inspect-request", &[()]);
}
