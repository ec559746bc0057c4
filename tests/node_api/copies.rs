//! Ours: `Prefer: replicas=N` and `--replicas`, for who wants more than one replica to have a write.

use super::shards::sharded;
use crate::support::requests::{delete, get, put};
use crate::support::{Cluster, Metadata, Replica, Response, TIMEOUT, eventually};

/// How many replicas have it, as the answer says; `None` if it does not.
fn copies(answer: &Response) -> Option<String> {
    answer.member("replicas")
}

/// PUT of 1 with this preference.
#[track_caller]
fn put_preferring(replica: &Replica, key: &str, preference: &str) -> Response {
    replica.request(&put(key, "1", &Metadata::none()).header("Prefer", preference))
}

#[test]
fn a_write_that_two_replicas_are_to_have_is_answered_once_both_have_it() {
    let cluster = Cluster::start(2);
    for n in 0..20 {
        let (one, other) = (&cluster[n % 2], &cluster[1 - n % 2]);
        let key = format!("k{n}");
        let written = put_preferring(one, &key, "replicas=2, wait=15");
        let written = written.expect_result(201, "created");
        assert_eq!(copies(&written).as_deref(), Some("2"));
        // Nobody waits here.
        other
            .get(&key, &written.metadata())
            .expect_result(200, "found");
        let delete = delete(&key, &written.metadata()).header("Prefer", "replicas=2, wait=15");
        let deleted = one.request(&delete).expect_result(200, "deleted");
        assert_eq!(copies(&deleted).as_deref(), Some("2"));
        other.get(&key, &deleted.metadata()).expect_status(404);
    }
}

#[test]
fn two_replicas_are_waited_for_without_a_word_of_how_long() {
    let cluster = Cluster::start(2);
    let written = put_preferring(&cluster[0], "k", "replicas=2");
    assert_eq!(copies(&written.expect_status(201)).as_deref(), Some("2"));
}

#[test]
fn a_write_that_the_other_replica_does_not_get_in_time_is_done_and_says_so() {
    let mut cluster = Cluster::start(2);
    cluster[1].freeze();
    for (key, preference) in [("a", "replicas=2, wait=1"), ("b", "replicas=2")] {
        let written = put_preferring(&cluster[0], key, preference);
        let written = written.expect_result(201, "created");
        assert_eq!(copies(&written).as_deref(), Some("1"), "{preference}");
        cluster[0].get(key, &written.metadata()).expect_status(200);
    }
    cluster[1].kill();
    let written = put_preferring(&cluster[0], "c", "replicas=2, wait=1");
    let written = written.expect_result(201, "created");
    assert_eq!(copies(&written).as_deref(), Some("1"));
    cluster[0].get("c", &written.metadata()).expect_status(200);
    cluster[1].restart();
    eventually(TIMEOUT, "both have what is written", || {
        let written = put_preferring(&cluster[0], "d", "replicas=2, wait=1");
        let is_at_both = copies(&written).as_deref() == Some("2");
        is_at_both.then_some(()).ok_or(written)
    });
}

#[test]
fn more_replicas_than_there_are_is_all_there_are() {
    let alone = Replica::start();
    let written = put_preferring(&alone, "k", "replicas=2, wait=15").expect_status(201);
    assert_eq!(copies(&written).as_deref(), Some("1"));
    let cluster = Cluster::start(2);
    for many in ["3", "1000", "99999999999999999999999"] {
        let preference = format!("replicas={many}, wait=15");
        let written = put_preferring(&cluster[0], many, &preference).expect_status(201);
        assert_eq!(copies(&written).as_deref(), Some("2"), "{many}");
    }
}

#[test]
fn a_preference_that_is_malformed_or_asks_for_no_other_replica_is_ignored() {
    let cluster = Cluster::start(2);
    let preferences = [
        "replicas",
        "replicas=",
        "replicas=two",
        "replicas=-2",
        "replicas=2.5",
        "replicas=0",
        "replicas=1",
        "copies=2",
    ];
    for preference in preferences {
        let written = put_preferring(&cluster[0], "k", preference);
        assert!([200, 201].contains(&written.status), "{written:?}");
        assert_eq!(copies(&written), None, "{preference}");
    }
    let read = get("k", &Metadata::none()).header("Prefer", "replicas=2");
    let read = cluster[0].request(&read).expect_result(200, "found");
    assert_eq!(copies(&read), None, "a read makes no copies");
}

#[test]
fn the_setting_is_for_clients_that_do_not_say_how_many_replicas() {
    let cluster = Cluster::with_settings(2, &[("replicas", "2")]);
    let written = cluster[0]
        .put("k", "1", &Metadata::none())
        .expect_status(201);
    assert_eq!(copies(&written).as_deref(), Some("2"));
    cluster[1].get("k", &written.metadata()).expect_status(200);
    let deleted = cluster[1]
        .delete("k", &written.metadata())
        .expect_status(200);
    assert_eq!(copies(&deleted).as_deref(), Some("2"));
    let written = put_preferring(&cluster[0], "k", "replicas=1").expect_status(201);
    assert_eq!(copies(&written), None);
}

#[test]
fn of_a_sharded_cluster_the_members_of_the_keys_shard_count_whoever_is_asked() {
    let cluster = sharded(4, 2);
    for (n, replica) in cluster.iter().enumerate() {
        for key in 0..30 {
            let key = format!("k{n}-{key}");
            let written = put_preferring(replica, &key, "replicas=4, wait=15");
            let written = written.expect_result(201, "created");
            assert_eq!(copies(&written).as_deref(), Some("2"), "{written:?}");
        }
    }
}
