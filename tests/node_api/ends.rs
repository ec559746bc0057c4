//! §2: what is lost is told, what has ended leaves no trace, what was deleted neither.

use serde_json::{Value, json};

use crate::support::metadata::UNSHARDED;
use crate::support::requests::{delete, get, put};
use crate::support::{Cluster, Metadata, Replica, Request, Response, TIMEOUT, eventually, until};

const UNMET: &str = "Causal dependencies not satisfied; try again later";

/// What an answer says to be lost; null if nothing.
fn lost(answer: &Response) -> Value {
    answer.json()["lost"].clone()
}

/// The origins that metadata names.
fn named(v: &Metadata) -> Vec<String> {
    let clocks = v.clocks();
    let entries = clocks.get(UNSHARDED).into_iter().flatten();
    entries.map(|(origin, _)| origin.clone()).collect()
}

fn tombstones(replica: &Replica) -> f64 {
    replica.gauge("causet_tombstones")
}

#[test]
fn what_died_with_its_replica_is_503_until_that_one_is_back_and_then_told_to_be_lost() {
    let (mut cluster, proxy) = Cluster::with_proxy(3);
    let shared = cluster[0]
        .put("k", "1", &Metadata::none())
        .expect_status(201)
        .metadata();
    for i in [1, 2] {
        cluster[i].get_waiting("k", &shared).expect_status(200);
    }
    let (origin, last) = shared.only_entry();
    proxy.partition();
    cluster.await_views(TIMEOUT, &[0], &[0]);
    let unseen = cluster[0].put("k", "2", &shared);
    let unseen = cluster[0]
        .put("gone", "1", &unseen.metadata())
        .expect_status(201)
        .metadata();
    cluster[0].kill();
    proxy.heal();
    cluster.await_views(TIMEOUT, &[1, 2], &[1, 2]);
    for i in [1, 2] {
        for request in [
            get("k", &unseen),
            get("gone", &unseen),
            put("other", "1", &unseen),
            delete("k", &unseen),
        ] {
            let refused = cluster[i].request(&request).expect_error(503, UNMET);
            assert_eq!(
                refused.json()["missing"][UNSHARDED],
                json!({&origin: unseen.timestamp()})
            );
        }
        // Whoever has not seen those writes is not concerned.
        let found = cluster[i].get("k", &shared).expect_result(200, "found");
        assert_eq!(found.member("value").unwrap(), "1");
        assert_eq!(lost(&found), Value::Null);
    }
    cluster[0].restart();
    cluster.await_ready();
    let all_of_it = json!({&origin: [last + 1, unseen.timestamp()]});
    for replica in cluster.iter() {
        let found = eventually(TIMEOUT, "all agree", || {
            replica.get("k", &unseen).check_status(200)
        });
        assert_eq!(found.member("value").unwrap(), "1");
        assert_eq!(lost(&found), all_of_it);
        assert!(!named(&found.metadata()).contains(&origin), "{found:?}");
        let again = replica.get("k", &found.metadata()).expect_status(200);
        assert_eq!(lost(&again), Value::Null, "it is told once");
        let absent = replica.get("gone", &unseen);
        let absent = absent.expect_error(404, "Key does not exist");
        assert_eq!(lost(&absent), all_of_it);
        assert!(!named(&absent.metadata()).contains(&origin), "{absent:?}");
        assert_eq!(
            lost(&replica.get("k", &shared).expect_status(200)),
            Value::Null
        );
        let told = replica.metrics().sum(&["answers_with_lost_writes"]);
        assert!(told > 1.5, "{told}");
    }
    let written = cluster[1]
        .put("k", "3", &unseen)
        .expect_result(200, "replaced");
    assert_eq!(lost(&written), all_of_it);
    // Who reads that has not seen what is lost.
    let read = cluster[1].get("k", &Metadata::none()).expect_status(200);
    assert!(!named(&read.metadata()).contains(&origin), "{read:?}");
    let deleted = cluster[1]
        .delete("k", &unseen)
        .expect_result(200, "deleted");
    assert_eq!(lost(&deleted), all_of_it);
    let absent = cluster[1].delete("k", &unseen).expect_status(404);
    assert_eq!(lost(&absent), all_of_it);
    // What has followed from it is as good as any other write.
    let read = cluster[2]
        .get_waiting("k", &deleted.metadata())
        .expect_status(404);
    assert_eq!(lost(&read), Value::Null);
}

#[test]
fn where_nobody_has_anything_of_a_life_all_that_is_named_of_it_may_be_lost() {
    let (mut cluster, proxy) = Cluster::with_proxy(2);
    proxy.partition();
    cluster.await_views(TIMEOUT, &[0], &[0]);
    let unseen = cluster[0]
        .put("k", "1", &Metadata::none())
        .expect_status(201)
        .metadata();
    let (origin, _) = unseen.only_entry();
    cluster[0].kill();
    proxy.heal();
    cluster[0].restart();
    cluster.await_ready();
    let by_header = Request::new("GET", "/kvs/k").header("Causal-Metadata", unseen.text());
    for replica in cluster.iter() {
        let absent = eventually(TIMEOUT, "both agree", || {
            replica.request(&by_header).check_status(404)
        });
        assert_eq!(lost(&absent), json!({&origin: [1, unseen.timestamp()]}));
        let header = absent.header("causal-metadata").expect("it was sent one");
        assert!(!header.contains(&origin), "{header}");
    }
}

#[test]
fn what_is_lost_with_the_memory_of_all_is_told_once() {
    let mut cluster = Cluster::start(2);
    let written = cluster[0]
        .put("k", "1", &Metadata::none())
        .expect_status(201)
        .metadata();
    let seen = eventually(TIMEOUT, "nobody is named any more", || {
        let found = cluster[0].get("k", &written).expect_status(200).metadata();
        if named(&found).is_empty() {
            Ok(found)
        } else {
            Err(found)
        }
    });
    for i in [0, 1] {
        cluster[i].kill();
    }
    for i in [0, 1] {
        cluster[i].restart();
    }
    cluster.await_ready();
    for replica in cluster.iter() {
        let absent = replica.get_waiting("k", &seen).expect_status(404);
        assert!(!lost(&absent).is_null(), "{absent:?}");
        let mut known = absent.metadata();
        until(TIMEOUT, "it is told no more", || {
            let again = replica.get_waiting("k", &known).expect_status(404);
            known = again.metadata();
            lost(&again).is_null()
        });
    }
    let other = cluster[0].put("other", "1", &seen).expect_status(201);
    let read = cluster[0]
        .get("other", &Metadata::none())
        .expect_status(200)
        .metadata();
    assert_eq!(
        lost(&cluster[0].get("k", &read).expect_status(404)),
        Value::Null,
        "{other:?}"
    );
}

#[test]
fn restarts_leave_no_trace_in_metadata() {
    let mut cluster = Cluster::start(2);
    let mut v = Metadata::none();
    for round in 0..6 {
        let i = round % 2;
        v = cluster[i].put("k", &round.to_string(), &v).metadata();
        cluster[1 - i].get_waiting("k", &v).expect_status(200);
        cluster[i].kill();
        cluster[i].restart();
        cluster.await_ready();
    }
    for replica in cluster.iter() {
        let found = eventually(TIMEOUT, "no life but the present ones is named", || {
            let found = replica.get("k", &v).expect_status(200);
            let origins = named(&found.metadata());
            if origins.len() <= 2 {
                Ok(found)
            } else {
                Err(origins)
            }
        });
        assert_eq!(found.member("value").unwrap(), "5");
        assert_eq!(lost(&found), Value::Null, "all of it had reached the other");
        let digest = replica.digest();
        let entries = digest["clock"].as_object().expect("a clock");
        assert!(entries.len() <= 2, "{digest}");
    }
}

#[test]
fn deletes_leave_nothing_once_all_have_them() {
    let cluster = Cluster::start(3);
    let mut v = Metadata::none();
    for i in 0..50 {
        v = cluster[i % 3]
            .request(&put(&format!("k{i}"), "1", &v).header("Prefer", "wait=15"))
            .expect_status(201)
            .metadata();
    }
    for i in 0..50 {
        v = cluster[0]
            .request(&delete(&format!("k{i}"), &v).header("Prefer", "wait=15"))
            .expect_status(200)
            .metadata();
    }
    for replica in cluster.iter() {
        until(TIMEOUT, "no tombstone is left", || {
            tombstones(replica) < 0.5
        });
        replica
            .get("k7", &v)
            .expect_error(404, "Key does not exist");
        let state = replica.data_summary();
        assert_eq!(state[2], 0, "{state:?}");
    }
}

#[test]
fn tombstones_stay_while_a_member_is_down_and_go_when_it_is_back() {
    let cluster = Cluster::start(3);
    let v = cluster[0]
        .put("k", "1", &Metadata::none())
        .expect_status(201)
        .metadata();
    cluster[2].get_waiting("k", &v).expect_status(200);
    // A delete that all have is gone soon; then one that a member misses.
    let first = cluster[0].delete("k", &v).expect_status(200).metadata();
    until(TIMEOUT, "it is gone", || tombstones(&cluster[0]) < 0.5);
    cluster[2].freeze();
    let back = cluster[0]
        .put("k", "2", &first)
        .expect_status(201)
        .metadata();
    let second = cluster[0].delete("k", &back).expect_status(200).metadata();
    let holder = format!("held_back_by{{member=\"{}\"}} 1", cluster[2].name());
    until(TIMEOUT, "the one that holds it back is named", || {
        cluster[0].fetch("/metrics").text().contains(&holder)
    });
    assert!(tombstones(&cluster[0]) > 0.5);
    cluster[2].thaw();
    for replica in cluster.iter() {
        until(TIMEOUT, "no tombstone is left", || {
            tombstones(replica) < 0.5
        });
        replica
            .get_waiting("k", &second)
            .expect_error(404, "Key does not exist");
    }
}

#[test]
fn a_write_that_only_a_forgotten_replica_has_is_reported_lost_until_it_merges() {
    let (cluster, proxy) = Cluster::with_proxy(2);
    let shared = cluster[1]
        .put("shared", "1", &Metadata::none())
        .expect_status(201)
        .metadata();
    until(TIMEOUT, "it knows that both have it", || {
        let seen = cluster[1]
            .get("shared", &shared)
            .expect_status(200)
            .metadata();
        seen.clocks().is_empty()
    });
    proxy.partition();
    cluster.await_views(TIMEOUT, &[0], &[0]);
    cluster.await_views(TIMEOUT, &[1], &[1]);
    let only = cluster[1]
        .put("only", "1", &shared)
        .expect_status(201)
        .metadata();
    let name = cluster[1].name();
    let body = json!({"socket-address": name, "forget": true}).to_string();
    let forget = Request::new("DELETE", "/view").body(body);
    cluster[0].request(&forget).expect_result(200, "forgotten");
    let deleted = cluster[0]
        .delete("shared", &shared)
        .expect_status(200)
        .metadata();
    until(TIMEOUT, "nobody is waited for", || {
        tombstones(&cluster[0]) < 0.5
    });
    let told = cluster[0].get_waiting("only", &only).expect_status(404);
    assert!(!lost(&told).is_null(), "{told:?}");
    proxy.heal();
    // Forgotten by an operator's word, it is removed as well, until one takes it back.
    eventually(TIMEOUT, "it knows that it is out", || {
        cluster[1].get("only", &Metadata::none()).check_status(503)
    })
    .expect_error(503, "Replica was removed from the view");
    cluster[0]
        .change_view("PUT", &name)
        .expect_result(201, "added");
    cluster[1].await_ready();
    for replica in cluster.iter() {
        let told = eventually(TIMEOUT, "the write has merged", || {
            replica.get("only", &only).check_status(200)
        });
        assert!(lost(&told).is_null(), "{told:?}");
        // What was deleted meanwhile does not come back with it.
        replica.get_waiting("shared", &deleted).expect_status(404);
    }
}
