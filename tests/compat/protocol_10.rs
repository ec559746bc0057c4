//! Pins the bytes and the shapes of peer protocol 10.
//!
//! The protocol appends variants to frames, repairs and forwarded requests, and changes the
//! response with a large write. Its files hold the messages that use those.

use std::sync::Arc;

use bytes::Bytes;
use causet::core::accounting::usage::{KeySize, UsageFigures, UsageTally};
use causet::core::crdt::PatchedForm;
use causet::core::store::{Examination, Examined, Fragment, FragmentQuery, PageRest};
use causet::core::wire::detached::{DetachedBatch, DetachedWrite};
use causet::core::wire::forward::{ExamineRequest, ForwardResponse, ForwardedOperation, Wait};
use causet::core::wire::link::{Frame, VersionRange};
use causet::core::wire::{
    ForwardRequest, Level, RepairQuery, RepairRequest, RepairResponse, RequestedRange, large_write,
};
use causet::core::write::cell::{CellName, ValueType};
use causet::core::write::incarnation::Incarnation;
use causet::core::write::patch::Patch;
use causet::core::write::plan::PatchPlan;
use causet::core::write::{Content, Value, Write};
use serde::de::DeserializeOwned;

use crate::fixture::Fixtures;
use crate::protocol_9::write_with_incarnations;
use crate::samples::{self, at, calls, forwarding, key, link, value, write_id};
use crate::shape::Shape;

const FIXTURES: Fixtures = Fixtures { version: 10 };

/// The variants that later protocols add.
const APPENDED: &[&str] = &[
    "CellName::String",
    "CellName::Rewrite",
    "CellName::FieldOf",
    "CellName::InitialOf",
    "Change::Save",
    "KeyOrder::BySlot",
    "Change::Edit",
    "Change::Copy",
    "FrozenOperation::Query",
    "FrozenOutcome::Edited",
    "FrozenReceipt::Edited",
    "FrozenReceipt::Judged",
    "FrozenOutcome::Added",
    "CellName::Share",
    "CellName::Element",
    "Patch::Elements",
    "ValueType::Elements",
    "CellContent::Share",
    "Selection::Queries",
    "ForwardedOperation::ShrinkCache",
    "ForwardResponse::Shrinking",
    "OwnerError::Evicting",
    "OwnerError::LongSpan",
    "Examination::Databases",
    "Examined::Databases",
    "RepairQuery::PagedCells",
];

/// Returns a PUT and a patch with a large value each.
fn large_writes() -> [Write; 2] {
    let large = Value::new(&format!("[{}0]", "1234,".repeat(410))).unwrap();
    let fields = Patch::Fields(vec![
        ("a".into(), Some(value())),
        ("b".into(), Some(large.clone())),
    ]);
    let changes = PatchPlan::default().changes(Some(&fields), write_id(133));
    [Content::Value(large), Content::Patch(changes)].map(|content| {
        let mut write = write_with_incarnations();
        Arc::make_mut(&mut write.version).content = content;
        write
    })
}

#[test]
fn the_hello_keeps_its_bytes_at_each_level() {
    let offered = |level| VersionRange {
        latest: FIXTURES.version,
        ..VersionRange::SUPPORTED.at(level)
    };
    let hellos = [Level::Plain, Level::Mergeable, Level::Incarnations].map(offered);
    FIXTURES.assert_hellos(hellos.map(link::hello_and_refusal).as_flattened());
}

#[test]
fn the_new_frames_keep_their_bytes() {
    let writes = large_writes()
        .into_iter()
        .chain([write_with_incarnations()]);
    let batch = DetachedBatch {
        writer: samples::writer(2),
        previous_timestamp: at(140),
        writes: writes.map(|it| DetachedWrite::of(&it, None)).collect(),
    };
    FIXTURES.assert_frames(&[
        Frame::DetachedPush(batch),
        Frame::Reads([7, u32::MAX].into()),
    ]);
}

#[test]
fn large_writes_keep_their_bytes() {
    let [put, patch] = large_writes();
    FIXTURES.assert_write_responses(&[Some(put), Some(patch), None]);
}

/// Another compressor may choose other bytes, so only their meaning is pinned.
#[test]
fn compressed_values_stay_readable() {
    let messages = FIXTURES.messages("write-response-compressed").into_iter();
    let writes = messages.map(|it| large_write::decode(&Bytes::from(it)).unwrap());
    assert!(writes.eq(large_writes().map(Some)));
}

#[test]
fn the_requests_for_open_pages_keep_their_bytes() {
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
    let ranges = vec![RequestedRange {
        slots: samples::slots(),
        clock: samples::vector_clock(),
    }];
    let requests = fragments
        .chain([RepairQuery::PagedWrites { ranges, full: true }])
        .map(|query| RepairRequest {
            from: samples::identity(2),
            number: 410,
            page_bytes: None,
            query,
        });
    FIXTURES.assert_call("join-request", &requests.collect::<Vec<_>>());
    assert_shape::<RepairRequest>("join-request", &[8, 10]);
}

#[test]
fn open_pages_and_fragments_keep_their_bytes() {
    let fragment = |write, upto| RepairResponse::Fragment(Some(Fragment { write, upto }));
    FIXTURES.assert_call(
        "join-response",
        &[
            RepairResponse::OpenPage(
                calls::repair_page(),
                PageRest {
                    id: 9_010,
                    keys: vec![key()],
                },
            ),
            fragment(
                Some(write_with_incarnations()),
                Some(CellName::Member("red".into())),
            ),
            fragment(None, None),
            RepairResponse::Fragment(None),
        ],
    );
    assert_shape::<RepairResponse>("join-response", &[8, 10]);
}

#[test]
fn examinations_keep_their_bytes() {
    let questions = [
        Examination::Usage("app/".into(), 128..256),
        Examination::Forms(vec![key()]),
    ];
    let requests = questions.map(|examination| {
        forwarding::request(ForwardedOperation::Examine(ExamineRequest {
            shard_range: samples::shard_range(),
            examination,
            metadata: samples::metadata(),
            wait: Some(Wait::Stated(1_010)),
        }))
    });
    FIXTURES.assert_call("forward-request", &requests);
    assert_shape::<ForwardRequest>("forward-request", &[8, 9, 10]);
}

#[test]
fn the_answers_to_examinations_keep_their_bytes() {
    let figures = |keys| UsageFigures {
        keys,
        bytes: 900,
        expiring_bytes: 800,
        evictable_bytes: 700,
        tombstone_bytes: 600,
    };
    let tally = UsageTally {
        total: figures(6),
        prefixes: [("app/a:".to_owned(), figures(1))].into(),
        direct: figures(2),
        other: figures(3),
        largest: vec![KeySize {
            key: "app/b".to_owned(),
            bytes: 500,
        }],
    };
    let types = [
        ValueType::Other,
        ValueType::Set,
        ValueType::Object,
        ValueType::Counter,
    ];
    let forms = types.map(|value_type| PatchedForm {
        value_type,
        created: Some(at(143)),
        is_touched: true,
        initial: -10,
        restored: Some(40),
    });
    let answers = [
        Examined::Usage(Box::new(tally), 200),
        Examined::Forms(forms.map(|it| (key(), it)).into()),
    ];
    FIXTURES.assert_call("forward-response", &answers.map(ForwardResponse::Examined));
    assert_shape::<ForwardResponse>("forward-response", &[8, 9, 10]);
}

/// Asserts that `M` has the shape in `NAME.shape`, and that the messages of these protocols use
/// every part of it.
#[track_caller]
fn assert_shape<M: DeserializeOwned>(name: &str, versions: &[u8]) {
    let messages = versions
        .iter()
        .flat_map(|&version| Fixtures { version }.messages(name))
        .collect::<Vec<_>>();
    let shape = Shape::without::<M>(messages.iter().map(|it| &it[1..]), APPENDED);
    assert!(shape.gaps.is_empty(), "{name}.hex: {:#?}", shape.gaps);
    let changes = shape.changes_since(&FIXTURES.read(&format!("{name}.shape")));
    assert!(changes.is_empty(), "{name}.shape: {changes:#?}");
}
