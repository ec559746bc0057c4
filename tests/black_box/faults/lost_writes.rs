//! Replicas report lost writes to clients. They also eventually discard all state about deleted
//! keys and about a node's earlier runs (contract §2, protocol §6 to §8).

use std::time::Duration;

use serde_json::{Value, json};

use crate::operations::removal::await_removed;
use crate::support::directories::lost;
use crate::support::metadata::UNSHARDED;
use crate::support::proxy::Proxy;
use crate::support::requests::{delete, get, put};
use crate::support::timeouts::{self, QUICK_RECOVERY};
use crate::support::waiting::now;
use crate::support::{Cluster, Metadata, Replica, Request, TIMEOUT, always, eventually, until};

const UNSATISFIED: &str = "Causal dependencies not satisfied; try again later";

/// Starts replicas that notice a partition.
fn start_with_proxy(count: usize) -> (Cluster, Proxy) {
    timeouts::detect_silence();
    Cluster::with_proxy_and_settings(count, QUICK_RECOVERY)
}

/// Returns the writer IDs that appear in the metadata. A writer ID identifies one run of a node.
fn writers(metadata: &Metadata) -> Vec<String> {
    let clocks = metadata.clocks();
    let entries = clocks.get(UNSHARDED).into_iter().flatten();
    entries.map(|(writer, _)| writer.clone()).collect()
}

/// Waits until the replica has collected `count` tombstones since its start, and has none left.
#[track_caller]
fn await_collected(replica: &Replica, count: u32) {
    eventually(2 * TIMEOUT, "the tombstones are collected", || {
        let collected = replica.metrics().value("causet_tombstones_collected_total");
        let left = replica.gauge("causet_tombstones");
        let is_done = collected == Some(count.into()) && left < 0.5;
        is_done.ok_or((collected, left))
    });
}

#[test]
fn dependencies_on_lost_writes_are_refused_until_their_replica_restarts_and_then_reported() {
    let (mut cluster, proxy) = start_with_proxy(3);
    let shared = cluster[0].create("k", "1");
    for i in [1, 2] {
        cluster[i].get_waiting("k", &shared).expect_status(200);
    }
    let (writer, last) = shared.only_entry();
    proxy.partition();
    cluster.await_views(TIMEOUT, &[0], &[0]);
    let doomed = cluster[0].put("k", "2", &shared);
    let doomed = cluster[0]
        .put("gone", "1", &doomed.metadata())
        .expect_status(201)
        .metadata();
    cluster[0].kill();
    proxy.heal();
    cluster.await_views(TIMEOUT, &[1, 2], &[1, 2]);
    for i in [1, 2] {
        for request in [
            get("k", &doomed),
            get("gone", &doomed),
            put("other", "1", &doomed),
            delete("k", &doomed),
        ] {
            let refused = cluster[i].request(&request).expect_error(503, UNSATISFIED);
            assert_eq!(
                refused.json()["missing"][UNSHARDED],
                json!({&writer: doomed.timestamp()})
            );
        }
        // A client that has not seen those writes is unaffected.
        let found = cluster[i].get("k", &shared).expect_result(200, "found");
        assert_eq!(found.member("value").unwrap(), "1");
        assert_eq!(lost(&found), Value::Null);
    }
    cluster[0].rejoin();
    cluster.await_ready();
    let lost_range = json!({&writer: [last + 1, doomed.timestamp()]});
    for replica in cluster.iter() {
        let found = eventually(TIMEOUT, "the replica stops refusing", || {
            replica.get("k", &doomed).check_status(200)
        });
        assert_eq!(found.member("value").unwrap(), "1");
        assert_eq!(lost(&found), lost_range);
        assert!(!writers(&found.metadata()).contains(&writer), "{found:?}");
        let again = replica.get("k", &found.metadata()).expect_status(200);
        assert_eq!(lost(&again), Value::Null, "a loss is reported only once");
        let absent = replica.get("gone", &doomed);
        let absent = absent.expect_error(404, "Key does not exist");
        assert_eq!(lost(&absent), lost_range);
        assert!(!writers(&absent.metadata()).contains(&writer), "{absent:?}");
        assert_eq!(
            lost(&replica.get("k", &shared).expect_status(200)),
            Value::Null
        );
        let reports = replica.metrics().sum(&["answers_with_lost_writes"]);
        assert!(reports > 1.5, "{reports}");
    }
    let written = cluster[1]
        .put("k", "3", &doomed)
        .expect_result(200, "replaced");
    assert_eq!(lost(&written), lost_range);
    // A client that reads the new value does not inherit the dependency on the lost writes.
    let read = cluster[1].get("k", &Metadata::none()).expect_status(200);
    assert!(!writers(&read.metadata()).contains(&writer), "{read:?}");
    let deleted = cluster[1]
        .delete("k", &doomed)
        .expect_result(200, "deleted");
    assert_eq!(lost(&deleted), lost_range);
    let absent = cluster[1].delete("k", &doomed).expect_status(404);
    assert_eq!(lost(&absent), lost_range);
    // A write that depends on the lost ones replicates like any other.
    let read = cluster[2]
        .get_waiting("k", &deleted.metadata())
        .expect_status(404);
    assert_eq!(lost(&read), Value::Null);
}

#[test]
fn if_no_write_of_a_generation_survives_the_reported_range_starts_at_1() {
    let (mut cluster, proxy) = start_with_proxy(2);
    proxy.partition();
    cluster.await_views(TIMEOUT, &[0], &[0]);
    let doomed = cluster[0].create("k", "1");
    let (writer, _) = doomed.only_entry();
    cluster[0].kill();
    proxy.heal();
    cluster[0].rejoin();
    cluster.await_ready();
    let by_header = Request::new("GET", "/kvs/k").header("Causal-Metadata", doomed.text());
    for replica in cluster.iter() {
        let absent = eventually(TIMEOUT, "the replica stops refusing", || {
            replica.request(&by_header).check_status(404)
        });
        assert_eq!(lost(&absent), json!({&writer: [1, doomed.timestamp()]}));
        let header = absent
            .header("causal-metadata")
            .expect("the request used the header");
        assert!(!header.contains(&writer), "{header}");
    }
}

#[test]
fn a_loss_of_the_memory_of_all_replicas_is_reported_once() {
    let mut cluster = Cluster::start(2);
    let written = cluster[0].create("k", "1");
    let seen = eventually(TIMEOUT, "the metadata names no writer", || {
        let found = cluster[0].get("k", &written).expect_status(200).metadata();
        if writers(&found).is_empty() {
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
        until(TIMEOUT, "the loss is no longer reported", || {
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
    let mut metadata = Metadata::none();
    for round in 0..6 {
        let i = round % 2;
        metadata = cluster[i]
            .put("k", &round.to_string(), &metadata)
            .metadata();
        cluster[1 - i]
            .get_waiting("k", &metadata)
            .expect_status(200);
        cluster[i].kill();
        cluster[i].rejoin();
        cluster.await_ready();
    }
    for replica in cluster.iter() {
        let found = eventually(TIMEOUT, "the metadata names no ended generation", || {
            let found = replica.get("k", &metadata).expect_status(200);
            let writers = writers(&found.metadata());
            if writers.is_empty() {
                Ok(found)
            } else {
                Err(writers)
            }
        });
        assert_eq!(found.member("value").unwrap(), "5");
        assert_eq!(lost(&found), Value::Null, "all writes were replicated");
        until(TIMEOUT, "the clock names no ended generation", || {
            replica.digest()["clock"] == json!({})
        });
    }
}

#[test]
fn tombstones_are_collected_once_all_replicas_have_them() {
    let cluster = Cluster::start(3);
    let mut metadata = Metadata::none();
    for i in 0..50 {
        metadata = cluster[i % 3]
            .put_waiting(&format!("k{i}"), "1", &metadata)
            .expect_status(201)
            .metadata();
    }
    for i in 0..50 {
        metadata = cluster[0]
            .delete_waiting(&format!("k{i}"), &metadata)
            .expect_status(200)
            .metadata();
    }
    for replica in cluster.iter() {
        await_collected(replica, 50);
        replica
            .get("k7", &metadata)
            .expect_error(404, "Key does not exist");
        let state = replica.data_summary();
        assert_eq!(state[2], 0, "{state:?}");
    }
}

#[test]
fn tombstones_are_kept_while_a_member_is_down_and_collected_when_it_returns() {
    /// With all members up, a tombstone is collected within this time.
    const COLLECTION_TIME: Duration = Duration::from_secs(4);
    timeouts::detect_silence();
    let cluster = Cluster::with_settings(3, QUICK_RECOVERY);
    let metadata = cluster[0].create("k", "1");
    cluster[2].get_waiting("k", &metadata).expect_status(200);
    cluster[2].freeze();
    let deleted = cluster[0].delete("k", &metadata).expect_status(200);
    let deleted_at = now();
    let held_back = format!(
        r#"causet_tombstones_held_back_by{{member="{}"}}"#,
        cluster[2].name()
    );
    until(TIMEOUT, "the metrics name the frozen member", || {
        cluster[0].metrics().value(&held_back) == Some(1.0)
    });
    always(deleted_at, COLLECTION_TIME, || {
        assert_eq!(cluster[0].digest()["tombstones"], 1);
    });

    cluster[2].thaw();
    for replica in cluster.iter() {
        await_collected(replica, 1);
        replica
            .get_waiting("k", &deleted.metadata())
            .expect_error(404, "Key does not exist");
    }
}

#[test]
fn a_write_that_only_a_forgotten_replica_has_is_reported_lost_until_it_merges() {
    let (cluster, proxy) = start_with_proxy(2);
    let shared = cluster[1].create("shared", "1");
    until(TIMEOUT, "the write is stable", || {
        let seen = cluster[1]
            .get("shared", &shared)
            .expect_status(200)
            .metadata();
        seen.clocks().is_empty()
    });
    proxy.partition();
    cluster.await_separation();
    let only = cluster[1]
        .put("only", "1", &shared)
        .expect_status(201)
        .metadata();
    let name = cluster[1].name();
    cluster[0].forget(&name).expect_result(200, "forgotten");
    let deleted = cluster[0]
        .delete("shared", &shared)
        .expect_status(200)
        .metadata();
    await_collected(&cluster[0], 1);
    let read = cluster[0].get_waiting("only", &only).expect_status(404);
    assert!(!lost(&read).is_null(), "{read:?}");
    proxy.heal();
    // A replica that an operator forgets is also removed, until it is added again.
    await_removed(&cluster[1]);
    cluster[0]
        .change_view("PUT", &name)
        .expect_result(201, "added");
    cluster[1].await_ready();
    for replica in cluster.iter() {
        let read = eventually(TIMEOUT, "the write has merged", || {
            replica.get("only", &only).check_status(200)
        });
        assert!(lost(&read).is_null(), "{read:?}");
        // The merge does not restore the deleted key.
        replica.get_waiting("shared", &deleted).expect_status(404);
    }
}
