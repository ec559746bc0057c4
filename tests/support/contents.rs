//! Assertions on the complete contents of a cluster, as a client sees them.

use std::collections::BTreeMap;

use serde_json::Value;

use super::waiting::{TIMEOUT, eventually, until};
use super::{Cluster, Metadata, Replica, Request};

/// Keys with their values.
pub(crate) type Contents = BTreeMap<String, Value>;

/// Lists all keys and values through `replica`. Fails if a request is refused, or if a response
/// reports a lost write.
fn list(replica: &Replica, metadata: &Metadata) -> Result<Contents, String> {
    let mut contents = Contents::new();
    let mut after = String::new();
    loop {
        let target = format!("/kvs?limit=1000&values=true&after={after}");
        let body = format!(r#"{{"causal-metadata":{}}}"#, metadata.text());
        let request = Request::new("GET", &target).body(body);
        let response = replica.request(&request.waiting());
        if response.status != 200 {
            return Err(format!("the list was refused: {response:?}"));
        }
        let page = response.json();
        if !page["lost"].is_null() {
            return Err(format!("the list reports as lost: {}", page["lost"]));
        }
        let keys: Vec<String> = serde_json::from_value(page["keys"].clone()).expect("keys");
        let values = page["values"].as_array().expect("values").iter().cloned();
        contents.extend(keys.into_iter().zip(values));
        match page["after"].as_str() {
            Some(next) => next.clone_into(&mut after),
            None => return Ok(contents),
        }
    }
}

/// Compares the keys and values that `replica` lists with `expected`. The error summarizes the
/// difference.
fn compare(replica: &Replica, expected: &Contents, metadata: &Metadata) -> Result<(), String> {
    let name = replica.name();
    let found = list(replica, metadata).map_err(|error| format!("{name}: {error}"))?;
    if found == *expected {
        return Ok(());
    }
    let missing = expected.keys().filter(|key| !found.contains_key(*key));
    let unexpected = found.keys().filter(|key| !expected.contains_key(*key));
    let differs = |key: &&String| found.get(*key).is_some_and(|v| *v != expected[*key]);
    Err(format!(
        "{name}: of {} keys, missing: {}; unexpected: {}; wrong value: {}",
        expected.len(),
        summarize(missing),
        summarize(unexpected),
        summarize(expected.keys().filter(differs)),
    ))
}

/// Formats the number of keys and the first three of them, for an error message.
fn summarize<'a>(keys: impl Iterator<Item = &'a String>) -> String {
    let keys: Vec<&str> = keys.map(String::as_str).collect();
    format!("{} [{}]", keys.len(), keys[..keys.len().min(3)].join(" "))
}

/// Asserts that `replica` lists exactly `expected` and reports no lost write.
#[track_caller]
pub(crate) fn assert_lists(replica: &Replica, expected: &Contents, metadata: &Metadata) {
    if let Err(difference) = compare(replica, expected, metadata) {
        panic!("{difference}");
    }
}

/// Asserts the same as [`assert_lists`], and that a GET of each key agrees with the list.
#[track_caller]
pub(crate) fn assert_serves(replica: &Replica, expected: &Contents, metadata: &Metadata) {
    assert_lists(replica, expected, metadata);
    for (key, value) in expected {
        let found = replica.get_waiting(key, metadata).expect_status(200).json();
        assert_eq!(found["value"], *value, "{key} at {}", replica.name());
        assert!(found["lost"].is_null(), "{key}: {found}");
    }
}

/// Asserts that a GET finds none of `keys` and reports no lost write.
#[track_caller]
pub(crate) fn assert_absent(replica: &Replica, keys: &[String], metadata: &Metadata) {
    for key in keys {
        let response = replica.get_waiting(key, metadata);
        let absent = response.expect_error(404, "Key does not exist").json();
        assert!(absent["lost"].is_null(), "{key}: {absent}");
    }
}

/// Waits until the replicas have converged, with exactly `expected` as their contents.
///
/// An early match proves nothing, because a restarted node serves its stored keys before it has
/// heard from any peer. This function therefore compares the contents twice. It first waits until
/// no node is waiting for an earlier write. It compares again when `causet_merge_pending` is 0 on
/// every node.
#[track_caller]
pub(crate) fn await_settled(cluster: &Cluster, expected: &Contents) {
    cluster.await_ready();
    cluster.await_watermarks();
    eventually(2 * TIMEOUT, "every node lists the expected keys", || {
        let mut replicas = cluster.iter();
        replicas.try_for_each(|replica| compare(replica, expected, &Metadata::none()))
    });
    for replica in cluster.iter() {
        until(2 * TIMEOUT, "the merge has settled", || {
            replica.gauge("causet_merge_pending") < 0.5
        });
    }
    cluster.await_convergence(TIMEOUT);
    for replica in cluster.iter() {
        assert_lists(replica, expected, &Metadata::none());
    }
}
