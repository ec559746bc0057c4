//! The parts of messages that carry Redis values: strings, answers, copies, shares and elements.

use causet::core::crdt::KeyView;
use causet::core::id::timestamp::Timestamp;
use causet::core::request::{
    Addition, Change, CopyStep, Edit, ElementSearch, KeyOutcome, KeyQuery, MemberRange, Push,
    RedisType,
};
use causet::core::wire::forward::WriteReceipt;
use causet::core::wire::forward::frozen::FrozenOutcome;
use causet::core::wire::{self, large_write};
use causet::core::write::Value;
use causet::core::write::cell::ValueType;
use causet::core::write::decimal::Decimal;
use causet::core::write::element::{ElementKind, ListEnd, imported_label};
use causet::core::write::patch::Patch;
use causet::core::write::plan::{PatchPlan, PlannedIncarnation, PlannedShare};
use causet::core::write::share::{Share, ShareAuthor};

use crate::fixture;
use crate::samples::collections::{STREAM_ID, queries};
use crate::samples::{self, at, value, write_id};
use crate::variants::{every_variant, every_variant_before};

/// Another version of the library may compress to other bytes, so these are only read.
#[test]
fn compressed_strings_and_values_stay_readable() {
    let page = "<p>page</p>".repeat(300);
    let string: Value = wire::decode(&fixture::messages("compressed-string")[0]).unwrap();
    assert!(string.is_compressed() && string.string_bytes().unwrap() == page.as_bytes());
    let message = fixture::messages("compressed-write").remove(0);
    assert!(message.len() < page.len() / 2);
    let write = large_write::decode(&message.into()).unwrap().unwrap();
    assert_eq!(
        write.version.content.value().unwrap().json(),
        format!("\"{page}\"")
    );
}

#[test]
fn answers_keep_their_bytes() {
    let members = Value::new(r#"{"$z:a":"1.5","$z:b":"-inf"}"#).unwrap();
    let view = KeyView::of(&members, at(60_013), at(13));
    fixture::assert_call(
        "answers",
        &queries().map(|it| view.answer(&it)).collect::<Vec<_>>(),
    );
}

#[test]
fn the_steps_of_a_copy_keep_their_bytes() {
    let steps = every_variant_before(
        [
            CopyStep::Begin {
                value: value(),
                total_bytes: 70_000,
            },
            CopyStep::Continue {
                version: at(13),
                patch: Patch::Members(vec![("m".into(), true)]).into(),
            },
        ],
        &["Clear"],
    );
    let changes = steps.map(|it| Change::Copy(it.into()));
    fixture::assert_call("copy-steps", &[changes.collect::<Vec<_>>()]);
}

#[test]
fn the_delete_that_needs_room_keeps_its_bytes() {
    let step = CopyStep::Clear {
        total_bytes: 70_000,
    };
    fixture::assert_call("copy-clear", &[Change::Copy(step.into())]);
}

#[test]
fn the_receipt_of_a_trial_keeps_its_bytes() {
    fixture::assert_call(
        "trial-receipt",
        &[WriteReceipt::new(KeyOutcome::Edited(300), None)],
    );
}

#[test]
fn the_sample_of_any_collection_keeps_its_bytes() {
    fixture::assert_call(
        "part-sample",
        &[KeyQuery::PartSample {
            seed: 11,
            count: 3,
            may_repeat: true,
        }],
    );
}

#[test]
fn the_cells_of_shares_keep_their_bytes() {
    let author = ShareAuthor::new(samples::writer(1), Timestamp::ZERO);
    let changes = |share, ms| {
        let plan = PatchPlan {
            incarnation: PlannedIncarnation::New,
            shares: [share].into(),
            ..PatchPlan::default()
        };
        plan.changes(None, samples::write_id(ms))
    };
    let [field, number] = [Some("f".into()), None]
        .map(|label| changes(PlannedShare::Begin(label, author, (-3).into()), 1));
    let (name, first) = field[0].identity();
    let [continued, ended] = [Decimal::parse(b"0.25"), None].map(|amount| {
        changes(
            PlannedShare::Continue(name.clone(), Share { first, amount }),
            2,
        )
    });
    fixture::assert_call("shares", &[[field, number, continued, ended]]);
}

#[test]
fn additions_and_their_outcome_keep_their_bytes() {
    let addition = Addition {
        kind: RedisType::Hash,
        label: Some("f".into()),
        amount: 7.into(),
        is_integer: true,
    };
    let outcome = postcard::to_vec(&FrozenOutcome::Added(9.into())).unwrap();
    fixture::assert_call(
        "additions",
        &[([Edit::Add(addition), Edit::Empty], outcome)],
    );
}

#[test]
fn the_cells_of_elements_keep_their_bytes() {
    let labels = [
        imported_label(7),
        STREAM_ID.entry_label(9),
        STREAM_ID.mark_label(),
    ];
    let kinds = every_variant([ElementKind::List, ElementKind::Stream]);
    let messages = kinds.map(|kind| {
        let contents = [Some(value()), None, Some(value())];
        let patch = Patch::Elements(kind, labels.iter().cloned().zip(contents).collect());
        let plan = PatchPlan {
            incarnation: PlannedIncarnation::New,
            ..PatchPlan::default()
        };
        let cells = plan.changes(Some(&patch), write_id(1));
        (ValueType::Elements(kind), patch, cells)
    });
    fixture::assert_call("elements", &messages.collect::<Vec<_>>());
}

#[test]
fn the_edits_and_queries_of_elements_keep_their_bytes() {
    let pushes = every_variant([ListEnd::Head, ListEnd::Tail]).map(|end| {
        Edit::Push(Push {
            end,
            values: vec![value()],
            nonce: 300,
            is_move: end == ListEnd::Head,
        })
    });
    let edits = pushes.chain([
        Edit::SetElements(ElementKind::Stream, vec![("label".into(), value())]),
        Edit::RemoveElements(ElementKind::List, MemberRange::Ranks(-3, 7)),
        Edit::Remove(RedisType::List, vec!["a".into()]),
        Edit::Remove(RedisType::Stream, vec!["b".into()]),
    ]);
    let search = ElementSearch {
        value: value(),
        is_reversed: true,
        offset: 2,
        limit: 3,
        length_max: 300,
    };
    let queries = [KeyQuery::Find(search), KeyQuery::GreatestId];
    fixture::assert_call("element-edits", &[(edits.collect::<Vec<_>>(), queries)]);
}
