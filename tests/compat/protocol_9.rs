//! Pins the bytes and the shapes of peer protocol 9.
//!
//! The protocol only appends variants to the enums of protocol 8, and a flag to the heartbeat. Its
//! files hold the messages that use those.

use std::sync::Arc;

use causet::core::compat;
use causet::core::request::{ClientWrite, Expire, WriteOptions};
use causet::core::wire::forward::frozen::{FrozenOutcome, FrozenReceipt};
use causet::core::wire::forward::{
    ForwardResponse, ForwardedOperation, KvsOperation, KvsRequest, LossReport, RunResponse,
    WriteConcern, WriteRun,
};
use causet::core::wire::link::VersionRange;
use causet::core::wire::{self, ForwardRequest, Heartbeat, Level, ServingStatus};
use causet::core::write::cell::{Cell, CellChange, CellContent, CellName};
use causet::core::write::incarnation::{Basis, Incarnation, IncarnationTag};
use causet::core::write::patch::Patch;
use causet::core::write::{Content, Version, Write};
use serde::de::DeserializeOwned;

use crate::fixture::Fixtures;
use crate::samples::{self, at, forwarding, key, link, metadata, value, write_id};
use crate::shape::Shape;

const FIXTURES: Fixtures = Fixtures { version: 9 };
const PREVIOUS: Fixtures = Fixtures { version: 8 };

/// The variants that later protocols have appended.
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
    "ForwardedOperation::Examine",
    "ForwardResponse::Examined",
    "ForwardedOperation::ShrinkCache",
    "ForwardResponse::Shrinking",
    "OwnerError::Evicting",
    "OwnerError::LongSpan",
];

fn writes_with_options() -> Vec<ClientWrite> {
    let with = |write, options| ClientWrite { options, ..write };
    let increment = Patch::Increment {
        amount: -7,
        id: Some("order-9".into()),
    };
    let none = WriteOptions::default();
    let bound = WriteOptions {
        if_exists: true,
        waived_upto: at(130),
        ..none
    };
    let expiring = WriteOptions {
        expire: Some(Expire::After(60_009)),
        ..none
    };
    let forced = WriteOptions {
        force: true,
        ..none
    };
    vec![
        ClientWrite::touch(key(), Expire::Never),
        ClientWrite {
            ttl_ms: Some(60_008),
            ..with(ClientWrite::patch(key(), increment), bound)
        },
        with(
            ClientWrite::patch(key(), Patch::Fields(vec![("a".into(), Some(value()))])),
            expiring,
        ),
        with(
            ClientWrite::patch(key(), Patch::Members(vec![("b".into(), true)])),
            expiring,
        ),
        with(ClientWrite::delete(key()), forced),
        with(ClientWrite::put(key(), value()), forced),
    ]
}

fn requests() -> Vec<ForwardRequest> {
    let single = |write| KvsRequest::new(KvsOperation::Write(write), metadata());
    let singles = writes_with_options().into_iter().map(single);
    let run = WriteRun {
        shard_range: samples::shard_range(),
        writes: writes_with_options().into(),
        is_ordered: true,
        metadata: metadata(),
        waived: [(samples::writer(2), at(110))].into_iter().collect(),
        wait: None,
        write_concern: WriteConcern::LOCAL,
    };
    let operations = singles.map(ForwardedOperation::Kvs);
    let operations = operations.chain([ForwardedOperation::WriteRun(run)]);
    operations.map(forwarding::request).collect()
}

fn run_response(receipt: FrozenReceipt) -> ForwardResponse {
    ForwardResponse::Run(RunResponse {
        receipts: vec![Some(receipt.into())],
        metadata: metadata(),
        replicas: None,
        lost: LossReport::default(),
    })
}

/// Returns the responses that report the remaining time of a patched key.
fn expiring_responses() -> [ForwardResponse; 2] {
    let outcome = FrozenOutcome::PatchedExpiring {
        is_created: true,
        ttl_ms: 59_009,
    };
    let receipt = FrozenReceipt::PatchedExpiring {
        id: write_id(131),
        token: 9_000_000_009,
        is_created: true,
        counter: Some(-9),
        ttl_ms: 59_008,
    };
    [
        ForwardResponse::Kvs(forwarding::response(outcome)),
        run_response(receipt),
    ]
}

pub(crate) fn write_with_incarnations() -> Write {
    let incarnation = Incarnation::begun_by(write_id(132));
    let cell = |name, content, basis: Option<Basis>| {
        Arc::new(Cell {
            name,
            id: write_id(133),
            deadline: Some(at(60_007)),
            content,
            tag: basis.map(|basis| IncarnationTag { incarnation, basis }),
        })
    };
    let ttl_override = |incarnation, content| {
        CellChange::Set(cell(CellName::TtlOverride(incarnation), content, None))
    };
    let member = |basis| {
        cell(
            CellName::Member("red".into()),
            CellContent::Member,
            Some(basis),
        )
    };
    let total = CellName::Total(write_id(134));
    let changes = [
        ttl_override(incarnation, CellContent::TtlOverride(Some(value()))),
        ttl_override(
            Incarnation::ending_at(Some(at(60_006))),
            CellContent::TtlOverride(None),
        ),
        ttl_override(Incarnation::ending_at(None), CellContent::Expired),
        CellChange::Set(member(Basis::Nothing)),
        CellChange::Set(member(Basis::Patch(Box::new(write_id(135))))),
        CellChange::Continue(cell(total, CellContent::Amount(9), Some(Basis::Version))),
    ];
    Write {
        key: key(),
        version: Arc::new(Version {
            id: write_id(133),
            deps: Arc::new(samples::dependencies()),
            content: Content::Patch(changes.into()),
        }),
    }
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
fn the_progress_keeps_its_bytes_at_level_3_and_at_a_founding_node() {
    let heartbeat = |(level, is_founding)| Heartbeat {
        level,
        is_founding,
        ..link::heartbeat(ServingStatus::Serving)
    };
    let states = [
        (Level::Incarnations, false),
        (Level::Plain, true),
        (Level::Mergeable, true),
    ];
    FIXTURES.assert_progress(&states.map(heartbeat));
}

#[test]
fn ttl_overrides_and_tagged_cells_keep_their_bytes() {
    FIXTURES.assert_write_responses(&[Some(write_with_incarnations())]);
}

#[test]
fn writes_with_options_keep_their_bytes() {
    FIXTURES.assert_call("forward-request", &requests());
}

#[test]
fn the_new_outcomes_keep_their_bytes() {
    let mut responses = Vec::from(expiring_responses());
    responses.push(ForwardResponse::Kvs(forwarding::response(
        FrozenOutcome::DeletedAbsent,
    )));
    responses.push(run_response(FrozenReceipt::DeletedAbsent(write_id(136))));
    FIXTURES.assert_call("forward-response", &responses);
}

#[test]
fn a_response_to_a_node_of_protocol_8_has_none_of_the_new_variants() {
    let older = expiring_responses().map(|it| compat::response_in(PREVIOUS.version, it));
    let mut messages = PREVIOUS.messages("forward-response");
    messages.extend(older.map(|it| wire::encode_in(PREVIOUS.version, &it)));
    let shape = Shape::of::<ForwardResponse>(messages.iter().map(|it| &it[1..]));
    let unused = shape
        .gaps
        .iter()
        .filter(|it| it.ends_with("PatchedExpiring has no sample"));
    assert_eq!(unused.count(), 2, "{:#?}", shape.gaps);
}

/// Asserts that `M` has the shape in `NAME.shape`, and that the messages of both protocols use
/// every part of it.
#[track_caller]
fn assert_shape<M: DeserializeOwned>(name: &str) {
    let messages = [PREVIOUS, FIXTURES].map(|it| it.messages(name)).concat();
    let shape = Shape::without::<M>(messages.iter().map(|it| &it[1..]), APPENDED);
    assert!(shape.gaps.is_empty(), "{name}.hex: {:#?}", shape.gaps);
    let changes = shape.changes_since(&FIXTURES.read(&format!("{name}.shape")));
    assert!(changes.is_empty(), "{name}.shape: {changes:#?}");
}

#[test]
fn the_changed_messages_keep_their_shapes() {
    assert_shape::<Option<Write>>("write-response");
    assert_shape::<ForwardRequest>("forward-request");
    assert_shape::<ForwardResponse>("forward-response");
}
