//! Causal consistency for clients that move between replicas, and convergence (contract §2).

use std::thread;

use crate::support::contents::assert_lists;
use crate::support::{
    Cluster, Connection, Metadata, Replica, TIMEOUT, eventually, requests, until,
};

/// The number of repetitions in tests that look for a race.
const ROUNDS: usize = 50;

#[test]
fn a_client_reads_its_own_writes_at_every_replica() {
    let cluster = Cluster::start(3);
    let mut metadata = Metadata::none();
    for round in 0..ROUNDS {
        let value = round.to_string();
        metadata = cluster[round % 3].write_after("k", &value, &metadata);
        let found = cluster[(round + 1) % 3]
            .get_waiting("k", &metadata)
            .expect_status(200);
        assert_eq!(found.member("value").unwrap(), value);
        metadata = found.metadata();
    }
}

#[test]
fn a_client_never_reads_backwards() {
    let cluster = Cluster::start(2);
    let mut written = Metadata::none();
    let mut seen: (usize, Metadata) = (0, Metadata::none());
    for round in 0..ROUNDS {
        written = cluster[0].put("k", &round.to_string(), &written).metadata();
        let response = cluster[(round + 1) % 2].get_waiting("k", &seen.1);
        // The other replica may not have the key yet, in the first round only.
        if round == 0 && response.status == 404 {
            continue;
        }
        let found = response.expect_status(200);
        let value = found.member("value").unwrap().parse().unwrap();
        assert!(value >= seen.0, "{value} after {seen:?}");
        seen = (value, found.metadata());
    }
}

#[test]
fn a_client_that_sees_a_reply_also_sees_the_question() {
    let cluster = Cluster::start(3);
    for round in 0..ROUNDS {
        let question = format!("q{round}");
        let reply = format!("a{round}");
        let target = cluster[0].create(&question, "\"?\"");
        let read = cluster[1]
            .get_waiting(&question, &target)
            .expect_status(200)
            .metadata();
        cluster[1].put(&reply, "\"!\"", &read).expect_status(201);
        // The question and the reply reach the third replica over different links. The reader
        // starts without metadata.
        let found = eventually(TIMEOUT, "the reply arrives", || {
            cluster[2].get(&reply, &Metadata::none()).check_status(200)
        });
        cluster[2]
            .get(&question, &found.metadata())
            .expect_result(200, "found");
        cluster[2]
            .get(&question, &Metadata::none())
            .expect_result(200, "found");
    }
}

#[test]
fn a_write_wins_over_the_value_that_its_client_had_read() {
    let cluster = Cluster::start(2);
    for round in 0..ROUNDS {
        let key = format!("k{round}");
        let first = cluster[0].create(&key, "1");
        let second = cluster[1].write_after(&key, "2", &first);
        let found = cluster[0].get_waiting(&key, &second).expect_status(200);
        assert_eq!(found.member("value").unwrap(), "2");
    }
    cluster.await_convergence(TIMEOUT);
}

#[test]
fn a_delete_at_another_replica_is_not_undone_by_the_deleted_write() {
    let cluster = Cluster::start(2);
    for round in 0..ROUNDS {
        let key = format!("k{round}");
        let put = cluster[0].create(&key, "1");
        cluster[1].get_waiting(&key, &put).expect_status(200);
        let deleted = cluster[1]
            .delete(&key, &put)
            .expect_result(200, "deleted")
            .metadata();
        let response = cluster[0].get_waiting(&key, &deleted);
        let metadata = response.expect_error(404, "Key does not exist").metadata();
        assert!(metadata.covers(&deleted), "{metadata:?} {deleted:?}");
    }
    cluster.await_convergence(TIMEOUT);
    for round in 0..ROUNDS {
        let key = format!("k{round}");
        cluster[1].get(&key, &Metadata::none()).expect_status(404);
    }
}

#[test]
fn the_metadata_of_a_404_carries_the_delete_to_another_replica() {
    let cluster = Cluster::start(2);
    let put = cluster[0].create("k", "1");
    cluster[1].get_waiting("k", &put).expect_status(200);
    cluster[0].delete("k", &put).expect_status(200);
    let absent = cluster[0]
        .get("k", &Metadata::none())
        .expect_status(404)
        .metadata();
    cluster[1]
        .get_waiting("k", &absent)
        .expect_error(404, "Key does not exist");
}

#[test]
fn concurrent_writes_to_one_key_converge() {
    let cluster = Cluster::start(3);
    for round in 0..ROUNDS {
        let key = format!("k{round}");
        thread::scope(|scope| {
            for (i, replica) in cluster.iter().enumerate() {
                let key = &key;
                scope.spawn(move || {
                    let status = replica.put(key, &i.to_string(), &Metadata::none()).status;
                    assert!([200, 201].contains(&status));
                });
            }
        });
    }
    cluster.await_convergence(TIMEOUT);
    for round in 0..ROUNDS {
        let read = |replica: &Replica| {
            let found = replica
                .get(&format!("k{round}"), &Metadata::none())
                .expect_status(200);
            found.member("value").unwrap()
        };
        let values: Vec<String> = cluster.iter().map(read).collect();
        assert!(values.iter().all(|value| *value == values[0]), "{values:?}");
        assert!(["0", "1", "2"].contains(&values[0].as_str()), "{values:?}");
    }
}

#[test]
fn concurrent_puts_and_deletes_converge() {
    let cluster = Cluster::start(2);
    for round in 0..ROUNDS {
        let key = format!("k{round}");
        let put = cluster[0].create(&key, "1");
        cluster[1].get_waiting(&key, &put).expect_status(200);
        thread::scope(|scope| {
            scope.spawn(|| {
                // The status is 201 if the delete arrived first.
                let status = cluster[0].put(&key, "2", &put).status;
                assert!([200, 201].contains(&status));
            });
            scope.spawn(|| {
                let status = cluster[1].delete(&key, &put).status;
                assert_eq!(status, 200);
            });
        });
    }
    cluster.await_convergence(TIMEOUT);
}

#[test]
fn a_client_that_keeps_only_the_newest_metadata_loses_nothing() {
    let cluster = Cluster::start(3);
    let mut metadata = Metadata::none();
    for round in 0..ROUNDS {
        metadata = cluster[round % 3].write_after(&format!("k{round}"), "1", &metadata);
    }
    for replica in cluster.iter() {
        for round in 0..ROUNDS {
            let key = format!("k{round}");
            replica
                .get_waiting(&key, &metadata)
                .expect_result(200, "found");
        }
    }
}

#[test]
fn a_fast_chain_of_writes_across_replicas_succeeds_with_simple_retries() {
    const LENGTH: usize = 300;
    let cluster = Cluster::start(3);
    let mut connections: Vec<Connection> = cluster.iter().map(Replica::connect).collect();
    let mut metadata = Metadata::none();
    for n in 0..LENGTH {
        let request = requests::put(&format!("k{n}"), &n.to_string(), &metadata);
        let response = connections[n % 3].request_with_retries(&request);
        metadata = response.expect_result(201, "created").metadata();
    }
    let expected = (0..LENGTH).map(|n| (format!("k{n}"), n.into())).collect();
    for replica in cluster.iter() {
        assert_lists(replica, &expected, &metadata);
        for word in [
            "parked_requests",
            "causal_buffer",
            "outbox_writes",
            "mailbox_depth",
        ] {
            until(TIMEOUT, &format!("the {word} gauges are 0"), || {
                let metrics = replica.metrics();
                let gauges = metrics.gauges(word);
                !gauges.is_empty() && gauges.iter().all(|(_, value)| *value < 0.5)
            });
        }
    }
}

#[test]
fn a_write_does_not_wait_for_unresponsive_replicas() {
    let cluster = Cluster::start(3);
    cluster[1].freeze();
    cluster[2].freeze();
    let metadata = cluster[0]
        .put("k", "1", &Metadata::none())
        .expect_result(201, "created")
        .metadata();
    let metadata = cluster[0]
        .put("k", "2", &metadata)
        .expect_result(200, "replaced")
        .metadata();
    let metadata = cluster[0]
        .delete("k", &metadata)
        .expect_result(200, "deleted")
        .metadata();
    // The frozen replicas are still in the view, so the writes did not wait for failure detection.
    assert_eq!(cluster[0].view(), cluster.names());
    cluster[1].thaw();
    cluster[2].thaw();
    cluster[1]
        .get_waiting("k", &metadata)
        .expect_error(404, "Key does not exist");
}

#[test]
fn the_last_running_replica_accepts_writes() {
    let mut cluster = Cluster::start(3);
    let metadata = cluster[1].create("before", "1");
    cluster[0]
        .get_waiting("before", &metadata)
        .expect_status(200);
    cluster[1].kill();
    cluster[2].kill();
    let metadata = cluster[0]
        .put("at-once", "1", &metadata)
        .expect_result(201, "created")
        .metadata();
    until(TIMEOUT, "the replica is alone in its view", || {
        cluster[0].view() == cluster.names_of(&[0])
    });
    let metadata = cluster[0]
        .put("alone", "1", &metadata)
        .expect_result(201, "created")
        .metadata();
    cluster[0]
        .get("before", &metadata)
        .expect_result(200, "found");
    cluster[0]
        .delete("alone", &metadata)
        .expect_result(200, "deleted");
}

impl Replica {
    /// Sends a PUT that waits for its dependencies, and returns the response's metadata.
    #[track_caller]
    fn write_after(&self, key: &str, value: &str, metadata: &Metadata) -> Metadata {
        let request = requests::put(key, value, metadata).waiting();
        let response = self.request(&request);
        assert!([200, 201].contains(&response.status), "{response:?}");
        response.metadata()
    }
}
