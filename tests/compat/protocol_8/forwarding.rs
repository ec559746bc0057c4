//! The call `forward`.

use causet::core::id::ShardId;
use causet::core::wire::forward::frozen::{FrozenOperation, FrozenOutcome};
use causet::core::wire::forward::{
    ForwardResponse, ForwardedOperation, KvsMethod, KvsRequest, KvsResponse, OwnerError,
    StoredValue,
};
use causet::core::write::Value;

use super::{FIXTURES, batches, patches};
use crate::samples::{address, forwarding, key};

/// Returns the requests for one key that the samples of protocol 7 lack.
pub(super) fn more_kvs_requests() -> impl Iterator<Item = KvsRequest> {
    let patches = patches::patches().map(|patch| FrozenOperation::Patch {
        key: key(),
        ttl_ms: patch.is_increment().then_some(60_003),
        patch,
    });
    let invalid = forwarding::defects().map(|error| FrozenOperation::Invalid {
        key: Some(key()),
        method: KvsMethod::Put,
        error,
    });
    patches.chain(invalid).map(forwarding::plain_request)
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
    outcomes
        .into_iter()
        .map(forwarding::response)
        .map(|it| KvsResponse {
            shard: it.outcome.is_write().then_some(ShardId(1)),
            replicas: it.outcome.is_write().then_some(203),
            ..it
        })
}

pub(super) fn responses() -> Vec<ForwardResponse> {
    let errors = [
        OwnerError::ValuesTooLarge(8_000_001),
        OwnerError::LevelBlocked(vec![address(1), address(3)]),
    ];
    let mut responses = forwarding::responses();
    responses.extend(patch_responses().map(ForwardResponse::Kvs));
    responses.extend(errors.map(ForwardResponse::Failed));
    responses.extend(batches::parts().map(Box::new).map(ForwardResponse::Part));
    responses.extend(batches::run_responses().map(ForwardResponse::Run));
    responses
}

#[test]
fn every_forwarded_request_keeps_its_bytes() {
    let operations = more_kvs_requests()
        .map(ForwardedOperation::Kvs)
        .chain(batches::part_requests().map(ForwardedOperation::ReadPart))
        .chain(batches::write_runs().map(ForwardedOperation::WriteRun));
    let mut requests = forwarding::requests();
    requests.extend(operations.map(forwarding::request));
    FIXTURES.assert_call("forward-request", &requests);
}

#[test]
fn every_response_to_a_forwarded_request_keeps_its_bytes() {
    FIXTURES.assert_call("forward-response", &responses());
}
