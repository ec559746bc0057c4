//! Tests of list requests, which merge the keys of this node's shard with those of the other shard.

use super::*;
use crate::core::id::timestamp::Timestamp;
use crate::core::snapshot::{PartContents, Snapshot};
use crate::core::store::{KeyOrder, ListQuery, PartEntry};
use crate::core::testing::write_after;
use crate::core::wire::forward::{Part, PartKind};
use crate::service::{RequestContext, ServiceError};

fn keys(names: &[&str]) -> Vec<Key> {
    names.iter().filter_map(|name| Key::new(name)).collect()
}

/// Returns a test value for each key in `names`. The value is the key's name as a JSON string.
fn values(names: &[&str]) -> Vec<Value> {
    names
        .iter()
        .filter_map(|name| Value::new(&format!("{name:?}")))
        .collect()
}

/// Returns the metadata of a client that has observed one write made at node `n`.
fn observed(n: u16) -> Metadata {
    let mut metadata = Metadata::default();
    metadata.observe(&write_after(n, 5, &[]).version);
    metadata
}

/// Returns a part that has observed the write of node `n`, and covers those of nodes 1 and 2.
fn part(names: &[&str], n: u16) -> Part {
    let mut coverage = Dependencies::clone(&observed(1).deps);
    coverage.merge(&observed(2).deps);
    let pairs = keys(names).into_iter().zip(values(names));
    Part {
        kind: PartKind::Current {
            coverage,
            end: None,
            position: None,
        },
        entries: pairs
            .map(|(key, value)| PartEntry::existing(key, Some(value)))
            .collect(),
        now: Timestamp::ZERO,
        metadata: observed(n),
        lost: LossReport::default(),
    }
}

fn local_page(names: &[&str]) -> ClientOutcome {
    let Part {
        kind,
        entries,
        metadata,
        ..
    } = part(names, 1);
    ClientOutcome::Part(Box::new(PartContents {
        kind,
        entries,
        observed: metadata,
    }))
}

pub(super) fn remote_page(names: &[&str]) -> ForwardResponse {
    ForwardResponse::Part(Box::new(part(names, 2)))
}

async fn read(
    node: &Fixture,
    order: KeyOrder,
    wait_ms: Option<u64>,
) -> Result<Snapshot, ServiceError> {
    let query = ListQuery {
        prefix: String::new(),
        after: String::new(),
        limit: 3,
        values: true,
    };
    let context = RequestContext {
        wait_ms,
        ..RequestContext::default()
    };
    Ok(node.router.list(&query, order, &context).await?.response)
}

pub(super) async fn list(node: &Fixture, wait_ms: Option<u64>) -> Result<Snapshot, ServiceError> {
    read(node, KeyOrder::Ascending, wait_ms).await
}

fn keys_in(page: &Snapshot) -> Vec<Key> {
    page.entries.iter().map(|it| it.key.clone()).collect()
}

#[actix_rt::test]
async fn a_list_merges_the_keys_values_and_metadata_of_all_shards() {
    let node = Fixture::new();
    node.actors().outcomes.push_back(local_page(&["b", "d"]));
    node.peers_will([Ok(remote_page(&["a", "c"]))]);
    let page = list(&node, None).await.unwrap();
    let expected = ["a", "b", "c"];
    assert_eq!(keys_in(&page), keys(&expected));
    let listed = page.entries.iter().filter_map(|it| it.value.clone());
    assert_eq!(listed.collect::<Vec<_>>(), values(&expected));
    assert_eq!(page.after, Key::new("c"));
    assert_eq!(page.metadata.deps.clock.len(), 2);
    assert_eq!(node.take_receivers(), [2]);
}

#[actix_rt::test]
async fn a_list_fails_as_a_whole_if_one_shard_refuses() {
    let node = Fixture::new();
    node.actors().outcomes.push_back(local_page(&["b"]));
    node.peers_will(vec![Ok(unmet()); 3]);
    assert!(matches!(
        list(&node, None).await,
        Err(ServiceError::Refused(
            ClientRefusal::UnmetDependencies { .. }
        ))
    ));
}

#[actix_rt::test]
async fn a_list_retries_a_shard_without_a_serving_owner_only_if_the_client_waits() {
    let node = Fixture::new();
    node.actors()
        .outcomes
        .extend([local_page(&["b"]), local_page(&["b"])]);
    node.peers_will(vec![Ok(ForwardResponse::NotServing); 6]);
    node.peers_will([Ok(remote_page(&["a"]))]);
    assert_eq!(list(&node, None).await, Err(ServiceError::NoOwnerAvailable));
    assert_eq!(
        keys_in(&list(&node, Some(1_000)).await.unwrap()),
        keys(&["a", "b"])
    );
}

#[actix_rt::test]
async fn a_list_starts_again_when_the_shard_count_changes() {
    let node = Fixture::new();
    let moved = ClientOutcome::Refused(ClientRefusal::Moved);
    node.actors()
        .outcomes
        .extend([moved, local_page(&["a", "b"])]);
    node.peers_will([Ok(remote_page(&["stale"]))]);
    let page = with_event(list(&node, None), || node.actors().set_map(next_map(1))).await;
    assert_eq!(keys_in(&page.unwrap()), keys(&["a", "b"]));
}

#[actix_rt::test]
async fn a_cause_that_no_owner_has_leaves_a_list_its_first_round_and_fails_a_batch() {
    let unmet_here = || {
        ClientOutcome::Refused(ClientRefusal::UnmetDependencies {
            missing: Dependencies::default(),
            on_their_way: false,
        })
    };
    let node = Fixture::new();
    let prepare = || {
        node.peers.script.borrow_mut().clear();
        node.actors().outcomes = [local_page(&["b"]), unmet_here(), unmet_here()].into();
        node.peers_will([Ok(ForwardResponse::Part(Box::new(part(&["a"], 3))))]);
        node.peers_will(vec![Ok(unmet()); 9]);
    };
    prepare();
    let page = read(&node, KeyOrder::Ascending, Some(15_000))
        .await
        .unwrap();
    assert_eq!((page.entries.len(), page.is_consistent), (2, false));
    assert!(
        node.take_calls()
            .iter()
            .all(|(_, wait_ms)| *wait_ms <= 1_000)
    );
    prepare();
    let keys = [LOCAL, REMOTE].map(key_in);
    let context = RequestContext::default();
    let error = node.router.snapshot(&keys, &context).await.unwrap_err();
    assert!(matches!(
        error,
        ServiceError::Refused(ClientRefusal::UnmetDependencies { .. })
    ));
}
