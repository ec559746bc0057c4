//! The replicas can forget a member, and then no longer wait for it. They do so on request
//! (`"forget": true`), after a long absence, or when they hold too many tombstones (contract §3,
//! protocol §8).

use std::time::Duration;

use super::removal::await_removed;
use crate::support::outages::{LONG_TIMEOUT, forget_decisions};
use crate::support::waiting::now;
use crate::support::{Cluster, Metadata, Replica, Request, TIMEOUT, always, ports, until};

/// A setting that allows only four tombstones. A replica with more stops waiting for a member that
/// is down.
const FEW_TOMBSTONES: (&str, &str) = ("tombstones-max", "4");

/// A replica with too many tombstones forgets a member that is down, but only after 5 s. This
/// duration is longer than that delay.
const PAST_FORGET_DELAY: Duration = Duration::from_secs(6);

/// Starts three replicas, kills the last one, and waits until it has left the views.
fn with_last_replica_down(settings: &[(&str, &str)]) -> Cluster {
    let mut cluster = Cluster::with_settings(3, settings);
    cluster[2].kill();
    cluster.await_views(TIMEOUT, &[0, 1], &[0, 1]);
    cluster
}

#[test]
fn forgetting_a_replica_that_is_down_is_idempotent() {
    let cluster = with_last_replica_down(&[]);
    let name = cluster[2].name();
    for target in [0, 0, 1] {
        cluster[target]
            .forget(&name)
            .expect_result(200, "forgotten");
    }
    let metadata = cluster[0].create("k", "1");
    cluster[1]
        .get_waiting("k", &metadata)
        .expect_result(200, "found");
}

#[test]
fn a_forgotten_replica_that_starts_again_is_in_all_views_and_caught_up() {
    let mut cluster = with_last_replica_down(&[]);
    cluster[0]
        .forget(&cluster[2].name())
        .expect_result(200, "forgotten");
    let metadata = cluster[1].create("meanwhile", "1");
    cluster[2].rejoin();
    cluster.await_ready();
    cluster[2]
        .get_waiting("meanwhile", &metadata)
        .expect_result(200, "found");
    let metadata = cluster[2]
        .put("back", "1", &metadata)
        .expect_status(201)
        .metadata();
    cluster[0].get_waiting("back", &metadata).expect_status(200);
}

#[test]
fn a_live_replica_that_is_forgotten_is_out_of_all_views_and_refuses_clients() {
    let cluster = Cluster::start(3);
    let name = cluster[2].name();
    cluster[0].forget(&name).expect_result(200, "forgotten");
    assert_eq!(cluster[0].view(), cluster.names_of(&[0, 1]));
    cluster.await_views(TIMEOUT, &[0, 1], &[0, 1]);
    await_removed(&cluster[2]);
}

#[test]
fn a_replica_can_be_asked_to_forget_itself() {
    let cluster = Cluster::start(2);
    cluster[1]
        .forget(&cluster[1].name())
        .expect_result(200, "forgotten");
    until(TIMEOUT, "the replica is not ready", || {
        cluster[1].fetch("/ready").status == 503
    });
    cluster.await_views(TIMEOUT, &[0], &[0]);
}

#[test]
fn an_address_that_is_not_known_cannot_be_forgotten() {
    let replica = Replica::start();
    let unused = ports::unused_address();
    replica
        .forget(&unused)
        .expect_error(404, "View has no such replica");
}

#[test]
fn an_added_address_that_never_answered_can_be_forgotten() {
    let replica = Replica::start();
    let unused = ports::unused_address();
    replica
        .change_view("PUT", &unused)
        .expect_result(201, "added");
    replica.forget(&unused).expect_result(200, "forgotten");
    assert_eq!(replica.view(), [replica.name()]);
    replica
        .change_view("PUT", &unused)
        .expect_result(201, "added");
    assert!(replica.view().contains(&unused));
}

#[test]
fn forget_must_be_a_boolean() {
    let replica = Replica::start();
    let unused = ports::unused_address();
    replica.change_view("PUT", &unused).expect_status(201);
    let send = |forget: &str| {
        let body = format!(r#"{{"socket-address":"{unused}","forget":{forget}}}"#);
        replica.request(&Request::new("DELETE", "/view").body(body))
    };
    for forget in ["null", "\"true\"", "1", "0", "\"\"", "[true]", "{}"] {
        send(forget).expect_error(400, "forget is malformed");
    }
    let body = r#"{"socket-address":"nowhere","forget":1}"#;
    let request = Request::new("DELETE", "/view").body(body);
    let response = replica.request(&request);
    response.expect_error(400, "socket-address is missing or malformed");
    assert!(replica.view().contains(&unused));
    send("false").expect_result(200, "deleted");
    send("false").expect_error(404, "View has no such replica");
    send("true").expect_result(200, "forgotten");
}

#[test]
fn a_replica_that_stays_down_is_forgotten_automatically_and_may_return() {
    let mut cluster = with_last_replica_down(&[("forget-after-ms", "500")]);
    let forgotten = |cluster: &Cluster| {
        let by_age = |replica: &Replica| replica.metrics().sum(&["members_forgotten", "age"]);
        by_age(&cluster[0]) + by_age(&cluster[1])
    };
    until(TIMEOUT, "a running replica forgets the killed one", || {
        forgotten(&cluster) > 0.5
    });
    cluster[2].rejoin();
    cluster.await_ready();
    let metadata = cluster[2].create("back", "1");
    cluster[0].get_waiting("back", &metadata).expect_status(200);
}

/// Creates and deletes six keys. Returns the metadata of the last response.
fn delete_six(replica: &Replica) -> Metadata {
    let mut metadata = Metadata::none();
    for key in ["a", "b", "c", "d", "e", "f"] {
        metadata = replica
            .put(key, "1", &metadata)
            .expect_status(201)
            .metadata();
        metadata = replica
            .delete(key, &metadata)
            .expect_result(200, "deleted")
            .metadata();
    }
    metadata
}

#[test]
fn a_replica_that_sees_a_minority_forgets_no_member_and_still_accepts_deletes() {
    let mut cluster = Cluster::with_settings(3, &[FEW_TOMBSTONES]);
    for i in [0, 1] {
        cluster[i].kill();
    }
    cluster.await_views(TIMEOUT, &[2], &[2]);
    let metadata = delete_six(&cluster[2]);
    cluster[2].await_gauge("causet_tombstones_crowded", 1);
    always(now(), PAST_FORGET_DELAY, || {
        let forgotten = cluster[2].metrics().sum(&["members_forgotten"]);
        assert!(forgotten < 0.5, "{forgotten} are forgotten");
    });
    assert!(
        cluster[2].gauge("causet_tombstones") > 5.5,
        "all tombstones are kept"
    );
    let metadata = cluster[2]
        .put("still", "1", &metadata)
        .expect_status(201)
        .metadata();
    for i in [0, 1] {
        cluster[i].rejoin();
    }
    cluster.await_ready();
    for replica in cluster.iter() {
        replica.get_waiting("still", &metadata).expect_status(200);
        until(TIMEOUT, "the tombstones are collected", || {
            replica.gauge("causet_tombstones") < 0.5
        });
        replica.await_gauge("causet_tombstones_crowded", 0);
    }
}

mod long {
    use super::*;

    #[test]
    #[ignore = "second tier"]
    fn a_down_replica_is_forgotten_when_tombstones_exceed_the_limit() {
        let mut cluster = with_last_replica_down(&[FEW_TOMBSTONES]);
        let metadata = delete_six(&cluster[0]);
        until(LONG_TIMEOUT, "the killed replica is forgotten", || {
            forget_decisions(&cluster, &[0, 1]) > 0.5
        });
        for i in [0, 1] {
            // The newest deletes keep half of the budget while the member is away.
            cluster[i].await_gauge("causet_deletes_dropped", 1);
            cluster[i].await_gauge("causet_tombstones", 2);
        }
        let decided = forget_decisions(&cluster, &[0, 1]);
        assert!(
            (0.5..1.5).contains(&decided),
            "{decided} replicas made the decision"
        );
        cluster[2].rejoin();
        cluster.await_ready();
        for replica in cluster.iter() {
            replica.get_waiting("f", &metadata).expect_status(404);
            replica.await_gauge("causet_tombstones_crowded", 0);
            replica.await_gauge("causet_tombstones", 0);
        }
    }
}
