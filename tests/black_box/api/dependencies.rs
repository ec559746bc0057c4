//! Requests whose dependencies the replica does not have yet (contract §2).

use serde_json::json;

use crate::support::metadata::{UNKNOWN_WRITER, UNSHARDED};
use crate::support::requests::{delete, get, put};
use crate::support::{Cluster, Metadata, Replica, Response, TIMEOUT, eventually};

const UNSATISFIED: &str = "Causal dependencies not satisfied; try again later";

/// Asserts a 503 with `Retry-After` that reports one write of `writer` as missing.
#[track_caller]
fn assert_unsatisfied(response: Response, writer: &str, metadata: &Metadata) {
    let response = response.expect_error(503, UNSATISFIED);
    let seconds: u64 = response
        .header("retry-after")
        .expect("Retry-After")
        .parse()
        .unwrap();
    assert!(seconds >= 1, "{response:?}");
    assert_eq!(
        response.json()["missing"],
        json!({UNSHARDED: {writer: metadata.timestamp()}})
    );
}

#[test]
fn a_get_with_unsatisfied_dependencies_gets_503_and_a_list_of_the_missing_writes() {
    let replica = Replica::start();
    let metadata = replica.create("k", "1");
    let (writer, _) = metadata.only_entry();
    let unsatisfied = metadata.with_future_write();
    assert_unsatisfied(replica.get("k", &unsatisfied), &writer, &unsatisfied);
    replica.get("k", &metadata).expect_status(200);
}

#[test]
fn puts_and_deletes_are_refused_exactly_as_gets_are() {
    let replica = Replica::start();
    let metadata = replica.create("k", "1");
    let (writer, _) = metadata.only_entry();
    let unsatisfied = metadata.with_future_write();
    for request in [
        put("k", "2", &unsatisfied),
        delete("k", &unsatisfied),
        get("k", &unsatisfied),
    ] {
        assert_unsatisfied(replica.request(&request), &writer, &unsatisfied);
    }
    let found = replica.get("k", &metadata).expect_status(200);
    assert_eq!(found.member("value").unwrap(), "1");
    assert_eq!(
        found.metadata().timestamp(),
        metadata.timestamp(),
        "a refused write left a trace"
    );
}

#[test]
fn a_dependency_on_an_unknown_writer_is_not_satisfied() {
    let replica = Replica::start();
    replica.create("k", "1");
    let metadata = Metadata::unsatisfiable();
    for request in [
        get("k", &metadata),
        put("k", "2", &metadata),
        delete("k", &metadata),
        get("absent", &metadata),
    ] {
        assert_unsatisfied(replica.request(&request), UNKNOWN_WRITER, &metadata);
    }
}

#[test]
fn only_unsatisfied_entries_are_reported_as_missing() {
    let replica = Replica::start();
    let metadata = replica.create("k", "1");
    let both = metadata.merged_with(&Metadata::unsatisfiable());
    assert_unsatisfied(replica.get("k", &both), UNKNOWN_WRITER, &both);
}

#[test]
fn a_dependency_on_a_write_that_only_a_down_replica_has_is_refused() {
    let mut first = Replica::start();
    let metadata = first.create("k", "1");
    let (writer, _) = metadata.only_entry();
    first.kill();
    let second = Replica::builder().view(first.name()).start();
    for key in ["k", "other"] {
        assert_unsatisfied(second.get(key, &metadata), &writer, &metadata);
        assert_unsatisfied(second.put(key, "2", &metadata), &writer, &metadata);
    }
    second
        .put("k", "2", &Metadata::none())
        .expect_result(201, "created");
}

#[test]
fn a_dependency_is_satisfied_as_soon_as_it_arrives() {
    let cluster = Cluster::start(2);
    let metadata = cluster[0].create("k", "1");
    let later = metadata.with_future_write();
    cluster[1].get("k", &later).expect_error(503, UNSATISFIED);
    let seen = Metadata::with_timestamp(later.timestamp());
    cluster[0].put("k", "2", &seen).expect_status(200);
    let found = eventually(TIMEOUT, "the write arrives", || {
        cluster[1].get("k", &later).check_status(200)
    });
    assert_eq!(found.member("value").unwrap(), "2");
}

#[test]
fn an_overwritten_dependency_is_satisfied_by_the_newer_write() {
    let cluster = Cluster::start(2);
    let old = cluster[0].create("k", "1");
    let new = cluster[0].put("k", "2", &old).expect_status(200).metadata();
    cluster[1].get_waiting("k", &new).expect_status(200);
    let found = cluster[1].get("k", &old).expect_status(200);
    assert_eq!(found.member("value").unwrap(), "2");
}
