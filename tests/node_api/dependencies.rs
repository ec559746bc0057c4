//! §2: dependencies that a replica does not have yet.

use serde_json::json;

use crate::support::metadata::{UNKNOWN_WRITER, UNSHARDED};
use crate::support::requests::{delete, get, put};
use crate::support::{Cluster, Metadata, Replica, Response, TIMEOUT, eventually};

const UNMET: &str = "Causal dependencies not satisfied; try again later";

/// A 503 with all that belongs to it.
#[track_caller]
fn assert_unmet(answer: Response, writer: &str, v: &Metadata) {
    let answer = answer.expect_error(503, UNMET);
    let seconds: u64 = answer
        .header("retry-after")
        .expect("Retry-After")
        .parse()
        .unwrap();
    assert!(seconds >= 1, "{answer:?}");
    assert_eq!(
        answer.json()["missing"],
        json!({UNSHARDED: {writer: v.timestamp()}})
    );
}

#[test]
fn a_get_with_unmet_dependencies_is_503_and_names_what_is_missing() {
    let replica = Replica::start();
    let v = replica
        .put("k", "1", &Metadata::none())
        .expect_status(201)
        .metadata();
    let (writer, _) = v.only_entry();
    let unmet = v.with_future_write();
    assert_unmet(replica.get("k", &unmet), &writer, &unmet);
    replica.get("k", &v).expect_status(200);
}

#[test]
fn puts_and_deletes_are_refused_exactly_as_gets_are() {
    let replica = Replica::start();
    let v = replica
        .put("k", "1", &Metadata::none())
        .expect_status(201)
        .metadata();
    let (writer, _) = v.only_entry();
    let unmet = v.with_future_write();
    for request in [put("k", "2", &unmet), delete("k", &unmet), get("k", &unmet)] {
        assert_unmet(replica.request(&request), &writer, &unmet);
    }
    let found = replica.get("k", &v).expect_status(200);
    assert_eq!(found.member("value").unwrap(), "1");
    assert!(
        v.covers(&found.metadata()),
        "a refused write left a trace: {found:?}"
    );
}

#[test]
fn metadata_that_names_a_stranger_is_not_satisfied() {
    let replica = Replica::start();
    replica.put("k", "1", &Metadata::none()).expect_status(201);
    let v = Metadata::unsatisfiable();
    for request in [
        get("k", &v),
        put("k", "2", &v),
        delete("k", &v),
        get("absent", &v),
    ] {
        assert_unmet(replica.request(&request), UNKNOWN_WRITER, &v);
    }
}

#[test]
fn only_the_entries_that_it_lacks_are_missing() {
    let replica = Replica::start();
    let v = replica
        .put("k", "1", &Metadata::none())
        .expect_status(201)
        .metadata();
    let both = v.merged_with(&Metadata::unsatisfiable());
    assert_unmet(replica.get("k", &both), UNKNOWN_WRITER, &both);
}

#[test]
fn a_write_that_reached_one_replica_only_is_503_elsewhere_while_that_one_is_down() {
    let mut first = Replica::start();
    let v = first
        .put("k", "1", &Metadata::none())
        .expect_status(201)
        .metadata();
    let (writer, _) = v.only_entry();
    first.kill();
    let second = Replica::builder().view(first.name()).start();
    for key in ["k", "other"] {
        assert_unmet(second.get(key, &v), &writer, &v);
        assert_unmet(second.put(key, "2", &v), &writer, &v);
    }
    second
        .put("k", "2", &Metadata::none())
        .expect_result(201, "created");
}

#[test]
fn a_dependency_is_satisfied_as_soon_as_it_arrives() {
    let cluster = Cluster::start(2);
    let v = cluster[0]
        .put("k", "1", &Metadata::none())
        .expect_status(201)
        .metadata();
    let later = v.with_future_write();
    cluster[1].get("k", &later).expect_error(503, UNMET);
    let seen = Metadata::with_timestamp(later.timestamp());
    cluster[0].put("k", "2", &seen).expect_status(200);
    let found = eventually(TIMEOUT, "the write arrives", || {
        cluster[1].get("k", &later).check_status(200)
    });
    assert_eq!(found.member("value").unwrap(), "2");
}

#[test]
fn an_overwritten_dependency_is_satisfied_by_what_overwrote_it() {
    let cluster = Cluster::start(2);
    let old = cluster[0]
        .put("k", "1", &Metadata::none())
        .expect_status(201)
        .metadata();
    let new = cluster[0].put("k", "2", &old).expect_status(200).metadata();
    cluster[1].get_waiting("k", &new).expect_status(200);
    let found = cluster[1].get("k", &old).expect_status(200);
    assert_eq!(found.member("value").unwrap(), "2");
}
