//! Pins the queries, answers and edits of Redis collections, and the new frames.

use std::sync::Arc;

use causet::core::crdt::KeyView;
use causet::core::metadata::Metadata;
use causet::core::request::{
    Change, ClientWrite, CopyStep, Edit, KeyOutcome, KeyQuery, MemberRange, RangeBound, RedisType,
    ScoreOptions,
};
use causet::core::store::{KeyOrder, ListQuery, Selection};
use causet::core::wire::WriteBatch;
use causet::core::wire::forward::{
    ForwardResponse, ForwardedOperation, KvsOperation, KvsRequest, KvsResponse, LossReport,
    PartRequest, RunResponse, Wait, WriteReceipt,
};
use causet::core::wire::link::{ForwardFrame, Frame, LinkRequest};
use causet::core::write::cell::CellName;
use causet::core::write::patch::Patch;
use causet::core::write::plan::{PatchPlan, PlannedIncarnation};
use causet::core::write::score::Score;
use causet::core::write::{Content, Value, Version, Write};

use super::FIXTURES;
use crate::samples::{self, at, forwarding, key, value, write_id};
use crate::variants::every_variant_before;

fn score() -> Score {
    1.5.try_into().unwrap()
}

fn queries() -> impl Iterator<Item = KeyQuery> {
    let label = || Arc::from("$z:a");
    every_variant_before(
        [
            KeyQuery::Outline,
            KeyQuery::Memory,
            KeyQuery::String,
            KeyQuery::Named {
                labels: vec![label(), "none".into()],
                has_contents: true,
            },
            KeyQuery::Page {
                after: Some(label()),
                limit: 300,
                has_contents: false,
            },
            KeyQuery::Sample {
                seed: 11,
                count: 3,
                may_repeat: true,
            },
            KeyQuery::Rank(label()),
            KeyQuery::Count(MemberRange::Scores(
                RangeBound::Before(score()),
                RangeBound::End,
            )),
            KeyQuery::Count(MemberRange::Labels(
                RangeBound::Start,
                RangeBound::After(label()),
            )),
            KeyQuery::Range {
                range: MemberRange::Ranks(0, -1),
                is_reversed: true,
                offset: 1,
                limit: 2,
            },
        ],
        &["PartSample", "Find", "GreatestId"],
    )
}

#[test]
fn queries_and_edits_keep_their_bytes() {
    let options = ScoreOptions {
        must_exist: Some(true),
        must_rise: Some(false),
        counts_changes: true,
    };
    let kinds = every_variant_before(
        [
            RedisType::String,
            RedisType::Hash,
            RedisType::Set,
            RedisType::SortedSet,
        ],
        &["List", "Stream"],
    );
    let edits = kinds.map(|it| Edit::Remove(it, vec!["a".into()])).chain([
        Edit::SetFields(vec![("f".into(), value())]),
        Edit::AddMembers(vec!["m".into()]),
        Edit::SetScores(vec![("$z:a".into(), score())], options),
        Edit::RemoveRange(MemberRange::Ranks(-3, 7)),
    ]);
    let writes = every_variant_before(
        edits,
        &["Add", "Empty", "Push", "SetElements", "RemoveElements"],
    )
    .map(|it| KvsOperation::Write(ClientWrite::edit(key(), it)));
    let operations = queries()
        .map(|it| KvsOperation::Query(key(), it.into()))
        .chain(writes);
    let requests =
        operations.map(|it| ForwardedOperation::Kvs(KvsRequest::new(it, samples::metadata())));
    FIXTURES.assert_call(
        "collection-request",
        &requests.map(forwarding::request).collect::<Vec<_>>(),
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
    FIXTURES.assert_call("copy-steps", &[changes.collect::<Vec<_>>()]);
}

#[test]
fn answers_keep_their_bytes() {
    let members = Value::new(r#"{"$z:a":"1.5","$z:b":"-inf"}"#).unwrap();
    let view = KeyView::of(&members, at(60_013), at(13));
    FIXTURES.assert_call(
        "answers",
        &queries().map(|it| view.answer(&it)).collect::<Vec<_>>(),
    );
}

#[test]
fn the_outcome_of_an_edit_keeps_its_bytes() {
    let outcome = KeyOutcome::Edited(300);
    let responses = [
        ForwardResponse::Kvs(KvsResponse {
            outcome,
            value: None,
            ttl_ms: None,
            metadata: samples::metadata(),
            shard: None,
            replicas: None,
            lost: LossReport::default(),
        }),
        ForwardResponse::Run(RunResponse {
            receipts: vec![Some(WriteReceipt::new(outcome, Some(write_id(160))))],
            metadata: samples::metadata(),
            replicas: None,
            lost: LossReport::default(),
        }),
    ];
    FIXTURES.assert_call("edit-response", &responses);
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
    Frame::CompactPush(WriteBatch {
        writer: id.writer,
        previous_timestamp: at(161),
        writes: writes.into(),
        continued: Vec::new(),
    })
}

#[test]
fn the_new_frames_keep_their_bytes() {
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
    FIXTURES.assert_frames(&[
        compact_push(),
        read(Selection::Queries([(key(), queries().collect())].into())),
        read(Selection::Page(list, KeyOrder::BySlot)),
    ]);
}
