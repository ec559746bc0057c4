//! Samples of the queries and edits of Redis collections, and of their outcomes.

use std::sync::Arc;

use causet::core::request::{
    ClientWrite, Edit, KeyOutcome, KeyQuery, MemberRange, RangeBound, RedisType, ScoreOptions,
};
use causet::core::wire::forward::{
    ForwardResponse, ForwardedOperation, KvsOperation, KvsRequest, KvsResponse, LossReport,
    RunResponse, WriteReceipt,
};
use causet::core::write::element::StreamId;
use causet::core::write::score::Score;

use crate::samples::{self, key, value, write_id};
use crate::variants::every_variant_before;

pub(crate) const STREAM_ID: StreamId = StreamId {
    ms: 300,
    sequence: 2,
};

fn score() -> Score {
    1.5.try_into().unwrap()
}

pub(crate) fn queries() -> impl Iterator<Item = KeyQuery> {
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

pub(crate) fn operations() -> impl Iterator<Item = ForwardedOperation> {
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
    operations.map(|it| ForwardedOperation::Kvs(KvsRequest::new(it, samples::metadata())))
}

pub(crate) fn responses() -> [ForwardResponse; 2] {
    let outcome = KeyOutcome::Edited(300);
    [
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
    ]
}
