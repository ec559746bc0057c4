//! The requests and responses of all calls except `forward`.

use causet::core::id::writer::WriteId;
use causet::core::replica::recovery::survey::{AppliedWrites, Members, NodeReport, Survey};
use causet::core::store::{CopiedDeletes, Fragment, FragmentQuery, PageRest};
use causet::core::watch::{
    FeedBatch, FeedCheckpoint, FeedId, FeedPoll, FeedUpdate, KeyChange, KeyState, PollResponse,
    ReaderId,
};
use causet::core::wire::envelope::{EnvelopeIdentity, Rejection};
use causet::core::wire::{
    RepairPage, RepairPart, RepairQuery, RepairRefusal, RepairRequest, RepairResponse,
    RequestedRange, WriteRequest,
};
use causet::core::write::cell::CellName;
use causet::core::write::incarnation::Incarnation;

use crate::samples::{self, address, at, cells, envelope_identity, key, patches, write_id};
use crate::variants::every_variant;

pub(crate) fn rejection() -> Rejection {
    let reached = EnvelopeIdentity::new(Some("staging"), address(2));
    let rejection = Rejection::find(&envelope_identity(0), &address(1).to_string(), &reached);
    rejection.unwrap().unwrap()
}

pub(crate) fn write_requests() -> [WriteRequest; 2] {
    let of_named_host = WriteId {
        timestamp: at(17),
        writer: samples::writer(3),
    };
    [(address(3), write_id(10)), (address(0), of_named_host)]
        .map(|(from, id)| WriteRequest { from, id })
}

pub(crate) fn repair_requests() -> Vec<RepairRequest> {
    let range = RequestedRange {
        slots: samples::slots(),
        clock: samples::vector_clock(),
    };
    let request = |number, page_bytes, query| RepairRequest {
        from: samples::identity(2),
        number,
        page_bytes,
        query,
    };
    let stable_clock = RepairQuery::StableClock {
        id: range.clock.stable().id(),
        skip: 500,
    };
    let names = [
        CellName::Field("a".into()),
        CellName::Member("b".into()),
        CellName::Increment("c".into()),
        CellName::Total(write_id(141)),
        CellName::TtlOverride(Incarnation::begun_by(write_id(142))),
    ];
    let starts = names.map(Some).into_iter().chain([None]);
    let fragments = starts.map(|after| {
        RepairQuery::Fragment(FragmentQuery {
            id: 9_010,
            key: key(),
            after,
        })
    });
    let whole_keys = RepairQuery::WholeKeys(vec![range.clone()], true);
    let cells = RepairQuery::PagedCells {
        ranges: vec![range],
        full: true,
    };
    let in_both_sizes =
        |query: RepairQuery| [None, Some(262_144)].map(|it| request(400, it, query.clone()));
    let mut requests = [stable_clock, whole_keys].map(in_both_sizes).concat();
    requests.extend(fragments.chain([cells]).map(|it| request(410, None, it)));
    requests
}

fn repair_page() -> RepairPage {
    RepairPage {
        parts: vec![RepairPart {
            range_state: samples::range_state(),
            collected: samples::clock(),
            full: true,
        }],
        writes: samples::writes(),
        retained: vec![samples::write_id(9)],
        merge_mark: at(60),
        previous_states: Vec::new(),
        staged: None,
        deletes: CopiedDeletes {
            complete_after: at(61),
            keys: vec![(samples::key(), at(62))],
        },
    }
}

pub(crate) fn repair_responses() -> Vec<RepairResponse> {
    let refusals = every_variant([RepairRefusal::UnknownClock, RepairRefusal::Busy]);
    let mut responses = vec![
        RepairResponse::Page(repair_page()),
        RepairResponse::Clock(samples::clock()),
    ];
    responses.extend(refusals.map(RepairResponse::Refused));
    let rest = PageRest {
        id: 9_010,
        keys: vec![key()],
    };
    let fragment = |write, upto| RepairResponse::Fragment(Some(Fragment { write, upto }));
    responses.extend([
        RepairResponse::Page(RepairPage {
            writes: vec![patches::write_with_cells()],
            ..repair_page()
        }),
        RepairResponse::OpenPage(repair_page(), rest),
        fragment(
            Some(cells::write_with_incarnations()),
            Some(CellName::Member("red".into())),
        ),
        fragment(None, None),
        RepairResponse::Fragment(None),
    ]);
    every_variant(responses).collect()
}

pub(crate) fn feed_polls() -> Vec<FeedPoll> {
    let poll = FeedPoll {
        reader: Some(ReaderId(700)),
        number: 701,
        wanted: vec![FeedId(702), FeedId(703)],
        closed: vec![FeedId(704)],
    };
    vec![poll, FeedPoll::default()]
}

pub(crate) fn poll_responses() -> Vec<PollResponse> {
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
    every_variant(responses).collect()
}

pub(crate) fn export_report() -> NodeReport {
    NodeReport {
        identity: envelope_identity(1),
        members: Members {
            all: [0, 1, 3].map(address).into(),
            up: [0, 1].map(address).into(),
            forgotten: [address(2)].into(),
        },
        owned_slots: samples::slots(),
        writes: AppliedWrites::of(&[samples::range_state()]),
    }
}

pub(crate) fn survey() -> Survey {
    let mut survey = Survey::new(envelope_identity(0), Members::default());
    survey.record(address(1), &export_report());
    survey
}
