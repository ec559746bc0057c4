//! Listing keys with `GET /kvs` (contract §2).

use std::collections::BTreeMap;

use serde_json::{Value, json};

use crate::support::shards::sharded;
use crate::support::{
    Cluster, Metadata, Replica, Request, Response, TIMEOUT, eventually, requests,
};

/// Requests one page of the key list, and lets the replica wait for the request's dependencies.
#[track_caller]
fn list(replica: &Replica, query: &str, metadata: &Metadata) -> Response {
    let body = format!(r#"{{"causal-metadata":{}}}"#, metadata.text());
    let request = Request::new("GET", &format!("/kvs?{query}")).body(body);
    replica.request(&request.waiting())
}

/// Returns the keys and values of all pages, requesting the pages from the replicas in turn.
#[track_caller]
fn list_all(replicas: &[&Replica], query: &str, mut metadata: Metadata) -> Vec<(String, Value)> {
    let mut found = Vec::new();
    let mut after = String::new();
    for replica in replicas.iter().cycle() {
        let query = format!("{query}&values=true&after={after}");
        let page = list(replica, &query, &metadata).expect_result(200, "listed");
        metadata = page.metadata();
        let page = page.json();
        let keys: Vec<String> = serde_json::from_value(page["keys"].clone()).unwrap();
        let values = page["values"].as_array().unwrap().clone();
        assert_eq!(keys.len(), values.len());
        found.extend(keys.into_iter().zip(values));
        match page["after"].as_str() {
            Some(next) => next.clone_into(&mut after),
            None => break,
        }
    }
    found
}

#[test]
fn keys_are_listed_in_byte_order_with_paging_prefix_and_values() {
    let replica = Replica::start();
    let mut metadata = Metadata::none();
    for (key, value) in [
        ("b", "2"),
        ("%C3%A9", "3"),
        ("a%2F2", "{}"),
        ("a%2F10", "1"),
        ("Z", "0"),
    ] {
        metadata = replica
            .put(key, value, &metadata)
            .expect_status(201)
            .metadata();
    }
    metadata = replica
        .put("gone", "1", &metadata)
        .expect_status(201)
        .metadata();
    metadata = replica
        .delete("gone", &metadata)
        .expect_status(200)
        .metadata();
    let page = list(&replica, "", &metadata)
        .expect_result(200, "listed")
        .json();
    assert_eq!(page["keys"], json!(["Z", "a/10", "a/2", "b", "é"]));
    assert_eq!((&page["after"], page.get("values")), (&Value::Null, None));
    let page = list(&replica, "limit=2&values=true", &metadata).json();
    assert_eq!(page["keys"], json!(["Z", "a/10"]));
    assert_eq!(
        (&page["values"], &page["after"]),
        (&json!([0, 1]), &json!("a/10"))
    );
    let page = list(&replica, "prefix=a/&after=a%2F10", &metadata).json();
    assert_eq!(
        (&page["keys"], &page["after"]),
        (&json!(["a/2"]), &Value::Null)
    );
}

#[test]
fn an_invalid_query_is_refused_and_the_detail_names_the_parameter() {
    let replica = Replica::start();
    for (query, parameter) in [
        ("limit=0", "limit"),
        ("limt=3", "limt"),
        ("values=maybe", "values"),
    ] {
        let response = replica.fetch(&format!("/kvs?{query}"));
        let response = response.expect_error(400, "Query is malformed").json();
        assert!(
            response["detail"].as_str().unwrap().contains(parameter),
            "{response}"
        );
    }
    let unsatisfied = list_at_once(&replica, &Metadata::unsatisfiable());
    unsatisfied.expect_error(503, "Causal dependencies not satisfied; try again later");
}

#[track_caller]
fn list_at_once(replica: &Replica, metadata: &Metadata) -> Response {
    let body = format!(r#"{{"causal-metadata":{}}}"#, metadata.text());
    replica.request(&Request::new("GET", "/kvs").body(body))
}

#[test]
fn any_node_lists_the_keys_of_all_shards_before_and_after_a_reshard() {
    let cluster = sharded(4, 2);
    let nodes: Vec<&Replica> = cluster.iter().collect();
    let mut metadata = Metadata::none();
    let mut written = BTreeMap::new();
    for n in 0..60 {
        let key = format!("key{n:02}");
        let put = requests::put(&key, &n.to_string(), &metadata);
        metadata = nodes[n % 4]
            .request(&put.waiting())
            .expect_status(201)
            .metadata();
        written.insert(key, json!(n));
    }
    let written: Vec<_> = written.into_iter().collect();
    assert_eq!(list_all(&nodes, "limit=7", metadata.clone()), written);
    let reshard = Request::new("PUT", "/shard/reshard").body(r#"{"shard-count":1}"#);
    nodes[1].request(&reshard).expect_status(200);
    assert_eq!(list_all(&nodes, "prefix=key&limit=25", metadata), written);
}

#[test]
fn the_metadata_of_a_list_keeps_another_replica_from_showing_older_data() {
    let (cluster, proxy) = Cluster::with_proxy(2);
    let metadata = cluster[0].create("old", "1");
    eventually(TIMEOUT, "the write arrives", || {
        cluster[1].get("old", &metadata).check_status(200)
    });
    proxy.partition();
    cluster[0].create("new", "2");
    let seen = list_at_once(&cluster[0], &Metadata::none());
    assert_eq!(seen.json()["keys"], json!(["new", "old"]));
    let behind = list_at_once(&cluster[1], &seen.metadata());
    behind.expect_error(503, "Causal dependencies not satisfied; try again later");
    cluster[0]
        .delete("old", &Metadata::none())
        .expect_status(200);
    let seen = list_at_once(&cluster[0], &Metadata::none());
    assert_eq!(seen.json()["keys"], json!(["new"]));
    cluster[1].get("old", &seen.metadata()).expect_status(503);
    cluster[1].get("old", &Metadata::none()).expect_status(200);
}
