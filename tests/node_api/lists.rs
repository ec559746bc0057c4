//! §2: which keys there are.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::shards::sharded;
use crate::support::{Cluster, Metadata, Replica, Request, Response, TIMEOUT, eventually};

/// A list by this query.
#[track_caller]
fn list(replica: &Replica, query: &str, v: &Metadata) -> Response {
    let body = format!(r#"{{"causal-metadata":{}}}"#, v.text());
    let request = Request::new("GET", &format!("/kvs?{query}")).body(body);
    replica.request(&request.header("Prefer", "wait=15"))
}

/// All keys of all pages, with their values.
#[track_caller]
fn all(replicas: &[&Replica], query: &str, mut v: Metadata) -> Vec<(String, Value)> {
    let (mut found, mut after) = (Vec::new(), String::new());
    for replica in replicas.iter().cycle() {
        let query = format!("{query}&values=true&after={after}");
        let page = list(replica, &query, &v).expect_result(200, "listed");
        v = page.metadata();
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
fn keys_come_sorted_by_their_bytes_page_by_page_with_prefix_and_values() {
    let replica = Replica::start();
    let mut v = Metadata::none();
    for (key, value) in [
        ("b", "2"),
        ("%C3%A9", "3"),
        ("a%2F2", "{}"),
        ("a%2F10", "1"),
        ("Z", "0"),
    ] {
        v = replica.put(key, value, &v).expect_status(201).metadata();
    }
    v = replica.put("gone", "1", &v).expect_status(201).metadata();
    v = replica.delete("gone", &v).expect_status(200).metadata();
    let page = list(&replica, "", &v).expect_result(200, "listed").json();
    assert_eq!(page["keys"], json!(["Z", "a/10", "a/2", "b", "é"]));
    assert_eq!((&page["after"], page.get("values")), (&Value::Null, None));
    let page = list(&replica, "limit=2&values=true", &v).json();
    assert_eq!(page["keys"], json!(["Z", "a/10"]));
    assert_eq!(
        (&page["values"], &page["after"]),
        (&json!([0, 1]), &json!("a/10"))
    );
    let page = list(&replica, "prefix=a/&after=a%2F10", &v).json();
    assert_eq!(
        (&page["keys"], &page["after"]),
        (&json!(["a/2"]), &Value::Null)
    );
}

#[test]
fn a_query_that_cannot_be_is_told_what_is_wrong_with_it() {
    let replica = Replica::start();
    for (query, told) in [
        ("limit=0", "limit"),
        ("limt=3", "limt"),
        ("values=maybe", "values"),
    ] {
        let answer = replica.fetch(&format!("/kvs?{query}"));
        let answer = answer.expect_error(400, "Query is malformed").json();
        assert!(
            answer["detail"].as_str().unwrap().contains(told),
            "{answer}"
        );
    }
    let unmet = list_at_once(&replica, &Metadata::unsatisfiable());
    unmet.expect_error(503, "Causal dependencies not satisfied; try again later");
}

#[track_caller]
fn list_at_once(replica: &Replica, v: &Metadata) -> Response {
    let body = format!(r#"{{"causal-metadata":{}}}"#, v.text());
    replica.request(&Request::new("GET", "/kvs").body(body))
}

#[test]
fn a_list_at_any_node_has_the_keys_of_all_shards_that_its_client_has_written_also_after_a_reshard()
{
    let cluster = sharded(4, 2);
    let nodes: Vec<&Replica> = cluster.iter().collect();
    let mut v = Metadata::none();
    let mut written = BTreeMap::new();
    for n in 0..60 {
        let key = format!("key{n:02}");
        let put = crate::support::requests::put(&key, &n.to_string(), &v);
        v = nodes[n % 4]
            .request(&put.header("Prefer", "wait=15"))
            .expect_status(201)
            .metadata();
        written.insert(key, json!(n));
    }
    let written: Vec<_> = written.into_iter().collect();
    assert_eq!(all(&nodes, "limit=7", v.clone()), written);
    let reshard = Request::new("PUT", "/shard/reshard").body(r#"{"shard-count":1}"#);
    nodes[1].request(&reshard).expect_status(200);
    assert_eq!(all(&nodes, "prefix=key&limit=25", v), written);
}

#[test]
fn what_a_list_has_shown_is_not_taken_back_at_another_replica() {
    let (cluster, proxy) = Cluster::with_proxy(2);
    let v = cluster[0]
        .put("old", "1", &Metadata::none())
        .expect_status(201)
        .metadata();
    eventually(TIMEOUT, "it is there", || {
        cluster[1].get("old", &v).check_status(200)
    });
    proxy.partition();
    cluster[0]
        .put("new", "2", &Metadata::none())
        .expect_status(201);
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
