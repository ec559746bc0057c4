//! A write survives crashes as long as one replica has it (contract §1 to §3).

use std::thread;

use crate::support::requests::get;
use crate::support::{Cluster, Metadata, Replica, TIMEOUT, eventually, requests, slots, until};

#[test]
fn writes_of_a_crashed_replica_spread_through_the_replicas_that_have_them() {
    let mut cluster = Cluster::start(3);
    cluster[2].freeze();
    let mut metadata = Metadata::none();
    for i in 0..50 {
        metadata = cluster[0]
            .put(&format!("k{i}"), "1", &metadata)
            .expect_status(201)
            .metadata();
    }
    cluster[1].get_waiting("k49", &metadata).expect_status(200);
    cluster[0].kill();
    cluster[2].thaw();
    let found = eventually(TIMEOUT, "the writes arrive", || {
        cluster[2].get("k49", &metadata).check_status(200)
    });
    for i in 0..50 {
        cluster[2]
            .get(&format!("k{i}"), &found.metadata())
            .expect_result(200, "found");
    }
}

#[test]
fn a_replica_that_keeps_crashing_does_not_disturb_the_others() {
    let mut cluster = Cluster::start(3);
    let mut metadata = Metadata::none();
    for round in 0..5 {
        cluster[2].kill();
        for i in 0..40 {
            let key = format!("k{round}-{i}");
            // Each write depends on one at the other replica, so it must wait to avoid a 503.
            let put = requests::put(&key, "1", &metadata).header("Prefer", "wait=15");
            metadata = cluster[i % 2]
                .request(&put)
                .expect_result(201, "created")
                .metadata();
            if i == 20 {
                cluster[2].restart();
            }
        }
        cluster[2].await_ready();
    }
    cluster.await_ready();
    cluster.await_convergence(TIMEOUT);
    cluster[2]
        .get("k4-39", &metadata)
        .expect_result(200, "found");
}

#[test]
fn a_restarted_replica_reuses_no_write_id() {
    let mut cluster = Cluster::start(2);
    let mut seen = Vec::new();
    for round in 0..4 {
        for i in 0..10 {
            let (key, value) = (format!("k{i}"), format!("{round}"));
            let metadata = cluster[1].put(&key, &value, &Metadata::none()).metadata();
            seen.push((key, round, metadata));
        }
        let (key, _, metadata) = seen.last().unwrap();
        cluster[0].get_waiting(key, metadata).expect_status(200);
        cluster[1].kill();
        cluster[1].restart();
        cluster[1].await_ready();
    }
    cluster.await_convergence(TIMEOUT);
    for (key, round, metadata) in &seen {
        for replica in cluster.iter() {
            let found = replica
                .get_waiting(key, metadata)
                .expect_result(200, "found");
            let value: i32 = found.member("value").unwrap().parse().unwrap();
            assert_eq!(value, 3, "{key} of round {round} came back");
        }
    }
}

#[test]
fn newcomers_that_start_together_bootstrap_from_the_replica_that_has_data() {
    let first = Replica::start();
    let metadata = first.create("k", "1");
    let (second, third) = (Replica::builder(), Replica::builder());
    let all = [&second, &third].map(|builder| builder.address().to_string());
    let view = format!("{},{},{}", all[0], all[1], first.name());
    let newcomers = [second.view(view.clone()).spawn(), third.view(view).spawn()];
    for newcomer in &newcomers {
        let served = eventually(TIMEOUT, "the newcomer serves", || {
            let response = newcomer.try_request(&get("k", &Metadata::none()));
            response
                .ok()
                .filter(|response| response.status != 503)
                .ok_or(())
        });
        assert_eq!(served.expect_status(200).member("value").unwrap(), "1");
        newcomer.get("k", &metadata).expect_result(200, "found");
    }
}

/// Writes about 8 MiB in values of many sizes. An empty replica then needs several repair responses
/// to copy the data.
fn fill(replica: &Replica) {
    for i in 0..400 {
        let value = format!("\"{}\"", "x".repeat(i * 100));
        replica.create(&format!("k{i}"), &value);
    }
}

#[test]
fn a_newcomer_bootstraps_several_pages_while_writes_continue() {
    slots::HEAVY.take_slot();
    let first = Replica::start();
    fill(&first);
    let newcomer = thread::scope(|scope| {
        let writer = scope.spawn(|| {
            for i in 0..300 {
                first
                    .put(&format!("k{i}"), &i.to_string(), &Metadata::none())
                    .expect_status(200);
                first.create(&format!("new{i}"), &i.to_string());
            }
        });
        let newcomer = Replica::builder().view(first.name()).start();
        // A ready replica has at least the keys that existed before its start.
        newcomer
            .get("k399", &Metadata::none())
            .expect_result(200, "found");
        writer.join().unwrap();
        newcomer
    });
    until(TIMEOUT, "both replicas converge", || {
        first.data_summary() == newcomer.data_summary()
    });
    for i in 0..300 {
        let found = newcomer
            .get(&format!("new{i}"), &Metadata::none())
            .expect_status(200);
        assert_eq!(found.member("value").unwrap(), i.to_string());
    }
}

#[test]
fn a_value_of_the_largest_size_reaches_the_others() {
    slots::HEAVY.take_slot();
    let cluster = Cluster::start(2);
    let value = format!("\"{}\"", "x".repeat((8 << 20) - 1_000));
    let metadata = cluster[0].create("k", &value);
    let found = cluster[1].get_waiting("k", &metadata).expect_status(200);
    assert!(
        found.member("value") == Some(value),
        "the replicated value differs"
    );
    let metadata = cluster[1]
        .put("after", "1", &metadata)
        .expect_status(201)
        .metadata();
    cluster[0]
        .get_waiting("after", &metadata)
        .expect_status(200);
}

#[test]
fn a_refused_delete_of_a_down_replica_does_not_keep_it_out_of_the_view() {
    let mut cluster = Cluster::start(2);
    let name = cluster[1].name();
    cluster[1].kill();
    cluster.await_views(TIMEOUT, &[0], &[0]);
    let response = cluster[0].change_view("DELETE", &name);
    response.expect_error(404, "View has no such replica");
    cluster[1].restart();
    cluster.await_ready();
}

#[test]
fn buffers_outboxes_and_parked_requests_are_empty_again_after_a_burst() {
    let cluster = Cluster::start(3);
    thread::scope(|scope| {
        for (i, replica) in cluster.iter().enumerate() {
            scope.spawn(move || {
                let mut connection = replica.connect();
                for n in 0..300 {
                    let key = format!("k{}", (n * (i + 1)) % 100);
                    let put = requests::put(&key, &n.to_string(), &Metadata::none());
                    let status = connection.request(&put).unwrap().status;
                    assert!([200, 201].contains(&status));
                }
            });
        }
    });
    cluster.await_convergence(TIMEOUT);
    for replica in cluster.iter() {
        for word in ["buffer", "outbox", "parked"] {
            until(
                TIMEOUT,
                &format!("every gauge of {word} is back at 0"),
                || {
                    let metrics = replica.metrics();
                    metrics.gauges(word).iter().all(|(_, value)| *value < 0.5)
                },
            );
        }
    }
}
