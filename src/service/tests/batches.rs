//! Tests of batch writes whose keys belong to the other shard, or to both.

use super::*;
use crate::core::testing::write_id;
use crate::core::wire::forward::{ForwardedOperation, RunResponse, WriteConcern, WriteReceipt};
use crate::service::{Batch, RequestContext, ServiceError};

type Results = Vec<Result<WriteReceipt, ServiceError>>;

fn created() -> WriteReceipt {
    WriteReceipt::new(KeyOutcome::Created, Some(write_id(2, 1)))
}

fn ran(receipts: &[Option<WriteReceipt>]) -> ForwardResponse {
    ForwardResponse::Run(RunResponse {
        receipts: receipts.to_vec(),
        metadata: Metadata {
            timestamp: write_id(2, 1).timestamp,
            ..Metadata::default()
        },
        replicas: None,
        lost: LossReport::default(),
    })
}

async fn write(
    node: &Fixture,
    shards: &[ShardId],
    is_ordered: bool,
) -> Result<Results, ServiceError> {
    let batch = Batch {
        writes: (shards.iter().map(|it| ClientWrite::delete(key_in(*it)))).collect(),
        is_ordered,
        write_concern: WriteConcern::LOCAL,
    };
    let served = node
        .router
        .write_batch(&batch, RequestContext::default())
        .await?;
    Ok(served.response.results)
}

#[actix_rt::test]
async fn the_rest_of_a_run_goes_on_with_the_metadata_of_its_start() {
    let node = Fixture::new();
    node.peers_will([ran(&[Some(created()), None]), ran(&[Some(created())])].map(Ok));
    let results = write(&node, &[REMOTE; 2], true).await;
    assert_eq!(results, Ok(vec![Ok(created()); 2]));
    let runs = node
        .peers
        .calls
        .take()
        .into_iter()
        .map(|(_, it)| match it.operation {
            ForwardedOperation::WriteRun(run) => (run.writes.len(), run.metadata.timestamp.ms()),
            other => panic!("{other:?}"),
        });
    assert_eq!(runs.collect::<Vec<_>>(), [(2, 0), (1, 1)]);
}

#[actix_rt::test]
async fn a_run_with_an_unknown_outcome_is_not_repeated_and_ends_an_ordered_batch() {
    let node = Fixture::new();
    node.peers_will([Ok(ForwardResponse::Abandoned)]);
    let results = write(&node, &[REMOTE, REMOTE, LOCAL], true).await;
    assert_eq!(results, Ok(vec![Err(ServiceError::ForwardUnanswered); 2]));
    assert_eq!(node.take_receivers().len(), 1);
    assert!(node.actors().operations.is_empty());
}

#[actix_rt::test]
async fn a_refusal_ends_only_an_ordered_batch_and_is_the_error_if_nothing_was_executed() {
    let node = Fixture::new();
    let full = || ClientOutcome::Refused(ClientRefusal::StoreFull);
    node.actors().outcomes.extend([full(), full()]);
    let refused = write(&node, &[LOCAL, REMOTE], true).await;
    assert_eq!(
        (refused, node.take_receivers()),
        (Err(ServiceError::Refused(ClientRefusal::StoreFull)), vec![])
    );
    node.peers_will([Ok(ran(&[Some(created())]))]);
    let results = write(&node, &[LOCAL, REMOTE], false).await;
    assert_eq!(
        results,
        Ok(vec![
            Err(ServiceError::Refused(ClientRefusal::StoreFull)),
            Ok(created())
        ])
    );
}
