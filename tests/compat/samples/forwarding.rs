//! The requests and responses of the call `forward`.

use causet::core::id::ShardId;
use causet::core::sharding::map::ShardMap;
use causet::core::store::ListQuery;
use causet::core::watch::{Cursor, FeedId, WatchQuery};
use causet::core::wire::forward::frozen::{
    FrozenOperation, FrozenOutcome, FrozenRequest, FrozenResponse,
};
use causet::core::wire::forward::{
    FeedOpening, FeedRequest, ForwardRequest, ForwardResponse, ForwardedOperation, InvalidRequest,
    KvsMethod, KvsRequest, KvsResponse, LossReport, OwnerError, StoredValue, Wait, WriteConcern,
};
use causet::core::write::Value;

use crate::samples::{self, address, at, batches, key, metadata, patches, value};
use crate::variants::{every_variant, every_variant_before};

pub(crate) fn kvs_requests() -> impl Iterator<Item = KvsRequest> {
    let put = |ttl_ms| FrozenOperation::Put {
        key: key(),
        value: value(),
        ttl_ms,
    };
    let mut operations = vec![
        FrozenOperation::Get { key: key() },
        put(None),
        FrozenOperation::Delete { key: key() },
    ];
    let methods = every_variant([KvsMethod::Get, KvsMethod::Put, KvsMethod::Delete]);
    operations.extend(methods.map(|method| FrozenOperation::Invalid {
        key: (method == KvsMethod::Put).then(key),
        method,
        error: InvalidRequest::KeyTooLong,
    }));
    let plain =
        every_variant_before(operations, &["Patch", "WithOptions", "Query"]).map(plain_request);
    let waits = every_variant([Wait::Stated(15_000), Wait::Short(1_000)]);
    let conditional = waits.map(move |wait| FrozenRequest {
        operation: put(Some(60_000)),
        metadata: metadata(),
        expected_token: Some(800),
        wait: Some(wait),
        write_concern: WriteConcern {
            replicas: 200,
            timeout_ms: 2_000,
        },
    });
    plain.chain(conditional.map(KvsRequest::from))
}

/// Returns a request for each patch, and one for each defect.
pub(crate) fn more_kvs_requests() -> impl Iterator<Item = KvsRequest> {
    let patches = patches::patches().map(|patch| FrozenOperation::Patch {
        key: key(),
        ttl_ms: patch.is_increment().then_some(60_003),
        patch,
    });
    let invalid = defects().map(|error| FrozenOperation::Invalid {
        key: Some(key()),
        method: KvsMethod::Put,
        error,
    });
    patches.chain(invalid).map(plain_request)
}

/// Returns a request without a condition or a wait.
fn plain_request(operation: FrozenOperation) -> KvsRequest {
    KvsRequest::from(FrozenRequest {
        operation,
        metadata: metadata(),
        expected_token: None,
        wait: None,
        write_concern: WriteConcern::LOCAL,
    })
}

pub(crate) fn list_query() -> ListQuery {
    ListQuery {
        prefix: "user/".to_owned(),
        after: "user/7".to_owned(),
        limit: 1_000,
        values: true,
    }
}

pub(crate) fn request(operation: ForwardedOperation) -> ForwardRequest {
    ForwardRequest {
        from: address(2),
        map: samples::resharded_map().id(),
        operation,
    }
}

pub(crate) fn operations() -> Vec<ForwardedOperation> {
    let feed = FeedRequest {
        shard_range: samples::shard_range(),
        query: WatchQuery {
            prefix: "user/".to_owned(),
            values: true,
        },
        cursor: Cursor {
            since: at(80),
            sent: samples::sent_writes(),
            witnesses: vec![samples::witnesses()],
        },
        metadata: metadata(),
        wait: Some(Wait::Stated(901)),
    };
    let operations = kvs_requests().map(ForwardedOperation::Kvs).chain([
        ForwardedOperation::KeyCount(ShardId(200)),
        ForwardedOperation::OpenFeed(feed),
    ]);
    let operations = operations
        .chain(more_kvs_requests().map(ForwardedOperation::Kvs))
        .chain(batches::part_requests().map(ForwardedOperation::ReadPart))
        .chain(batches::write_runs().map(ForwardedOperation::WriteRun));
    every_variant_before(operations, &["Examine", "ShrinkCache"]).collect()
}

pub(crate) fn losses() -> LossReport {
    LossReport {
        writes: [(samples::writer(2), (at(90), at(91)))].into(),
        base: Some(at(92)),
    }
}

fn kvs_responses() -> impl Iterator<Item = KvsResponse> {
    let stored = |ttl_ms| StoredValue {
        value: value(),
        ttl_ms,
    };
    let outcomes = every_variant_before(
        [
            FrozenOutcome::Created,
            FrozenOutcome::Replaced,
            FrozenOutcome::Deleted,
            FrozenOutcome::Found(stored(Some(59_000))),
            FrozenOutcome::Absent,
            FrozenOutcome::Conflict(Some(stored(None))),
            FrozenOutcome::Conflict(None),
        ],
        &[
            "Patched",
            "Rejected",
            "DeletedAbsent",
            "PatchedExpiring",
            "Edited",
            "Added",
        ],
    );
    outcomes.map(response).map(|it| KvsResponse {
        shard: Some(ShardId(1)),
        replicas: it.outcome.is_write().then_some(200),
        ..it
    })
}

/// Returns a response without a shard or a number of replicas.
pub(crate) fn response(outcome: FrozenOutcome) -> KvsResponse {
    KvsResponse::from(FrozenResponse {
        outcome,
        metadata: metadata(),
        shard: None,
        replicas: None,
        lost: losses(),
    })
}

fn patch_responses() -> impl Iterator<Item = KvsResponse> {
    let counter = StoredValue {
        value: Value::new("-42").unwrap(),
        ttl_ms: Some(59_001),
    };
    let mut outcomes = vec![
        FrozenOutcome::Patched {
            is_created: false,
            counter: Some(counter),
        },
        FrozenOutcome::Patched {
            is_created: true,
            counter: None,
        },
    ];
    outcomes.extend(patches::ERRORS.map(FrozenOutcome::Rejected));
    outcomes.into_iter().map(response).map(|it| KvsResponse {
        shard: it.outcome.is_write().then_some(ShardId(1)),
        replicas: it.outcome.is_write().then_some(203),
        ..it
    })
}

fn defects() -> impl Iterator<Item = InvalidRequest> {
    let detail = || "detail".to_owned();
    every_variant([
        InvalidRequest::UnreadableBody(detail()),
        InvalidRequest::UnreadablePutBody(detail()),
        InvalidRequest::MalformedMetadata(detail()),
        InvalidRequest::NoValue(detail()),
        InvalidRequest::MalformedTtl(detail()),
        InvalidRequest::MalformedCondition(detail()),
        InvalidRequest::KeyTooLong,
        InvalidRequest::KeyNotUtf8,
    ])
}

fn owner_errors() -> impl Iterator<Item = OwnerError> {
    let errors = defects().map(OwnerError::Invalid).chain([
        OwnerError::UnmetDependencies {
            missing: samples::dependencies(),
            on_their_way: true,
        },
        OwnerError::Paused,
        OwnerError::ClockSkew { ahead_ms: 61_000 },
        OwnerError::StoreFull,
        OwnerError::Overloaded,
    ]);
    every_variant_before(
        errors,
        &["ValuesTooLarge", "LevelBlocked", "Evicting", "LongSpan"],
    )
}

pub(crate) fn responses() -> Vec<ForwardResponse> {
    let mut responses = vec![
        ForwardResponse::KeyCount(1_200),
        ForwardResponse::NotServing,
        ForwardResponse::NotOwner,
        ForwardResponse::OtherMap(ShardMap::unsharded()),
        ForwardResponse::OtherMap(samples::first_map()),
        ForwardResponse::OtherMap(samples::resharded_map()),
        ForwardResponse::Abandoned,
    ];
    let resets = samples::reset_reasons().map(FeedOpening::Reset);
    let openings = resets.chain([FeedOpening::Opened(address(3), FeedId(702))]);
    responses.extend(every_variant(openings).map(ForwardResponse::Feed));
    responses.extend(kvs_responses().map(ForwardResponse::Kvs));
    responses.extend(owner_errors().map(ForwardResponse::Failed));
    responses.extend(patch_responses().map(ForwardResponse::Kvs));
    let errors = [
        OwnerError::ValuesTooLarge(8_000_001),
        OwnerError::LevelBlocked(vec![address(1), address(3)]),
    ];
    responses.extend(errors.map(ForwardResponse::Failed));
    responses.extend(batches::parts().map(Box::new).map(ForwardResponse::Part));
    responses.extend(batches::run_responses().map(ForwardResponse::Run));
    every_variant_before(responses, &["Examined", "Shrinking"]).collect()
}
