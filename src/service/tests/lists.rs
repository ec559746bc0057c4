//! Tests of list requests, which merge the keys of this node's shard with those of the other shard.

use super::*;
use crate::core::store::{ListQuery, ListResult};
use crate::core::testing::write_after;
use crate::core::wire::forward::ListPage;
use crate::messages::causality::ClientRefusal;
use crate::service::ServiceError;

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

fn local_page(names: &[&str]) -> ClientOutcome {
    ClientOutcome::Listed(ListResult {
        keys: keys(names),
        values: values(names),
        after: None,
        observed: observed(1),
    })
}

pub(super) fn remote_page(names: &[&str]) -> ForwardResponse {
    ForwardResponse::Listed(ListPage {
        keys: keys(names),
        values: values(names),
        metadata: observed(2),
        ..ListPage::default()
    })
}

pub(super) async fn list(node: &Fixture, wait_ms: Option<u64>) -> Result<ListPage, ServiceError> {
    let query = ListQuery {
        prefix: String::new(),
        after: String::new(),
        limit: 3,
        values: true,
    };
    node.router
        .list(&query, &Metadata::default(), wait_ms)
        .await
}

#[actix_rt::test]
async fn a_list_merges_the_keys_values_and_metadata_of_all_shards() {
    let node = Fixture::new();
    node.actors().outcomes.push_back(local_page(&["b", "d"]));
    node.peers_will([Ok(remote_page(&["a", "c"]))]);
    let page = list(&node, None).await.unwrap();
    let expected = ["a", "b", "c"];
    assert_eq!(
        (page.keys, page.values),
        (keys(&expected), values(&expected))
    );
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
        Err(ServiceError::UnmetDependencies { .. })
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
        list(&node, Some(1_000)).await.unwrap().keys,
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
    assert_eq!(page.unwrap().keys, keys(&["a", "b"]));
}
