//! A write survives crashes as long as one replica has it (contract §1 to §3).

use std::thread;

use crate::support::requests::get;
use crate::support::timeouts::{self, NEVER_MS, QUICK_RECOVERY};
use crate::support::{
    Cluster, Metadata, Replica, TIMEOUT, eventually, http, requests, slots, until,
};

#[test]
fn writes_of_a_crashed_replica_spread_through_the_replicas_that_have_them() {
    timeouts::detect_silence();
    let mut cluster = Cluster::with_settings(3, QUICK_RECOVERY);
    cluster[2].freeze();
    // While the link lasts, the writes would wait in the frozen replica's socket.
    cluster.await_views(TIMEOUT, &[0, 1], &[0, 1]);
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
            metadata = cluster[i % 2]
                .put_waiting(&key, "1", &metadata)
                .expect_result(201, "created")
                .metadata();
            if i == 20 {
                cluster[2].rejoin();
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
            let key = format!("k{i}");
            let value = format!("{round}");
            let metadata = cluster[1].put(&key, &value, &Metadata::none()).metadata();
            seen.push((key, round, metadata));
        }
        let (key, _, metadata) = seen.last().unwrap();
        cluster[0].get_waiting(key, metadata).expect_status(200);
        cluster[1].kill();
        cluster[1].rejoin();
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
    let second = Replica::builder();
    let third = Replica::builder();
    let all = [&second, &third].map(|builder| builder.address().to_string());
    let view = format!("{},{},{}", all[0], all[1], first.name());
    let newcomers = [second, third].map(|builder| builder.view(&view).joining().spawn());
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

#[test]
fn a_newcomer_bootstraps_several_pages_while_writes_continue() {
    const OLD_KEYS: usize = 100;
    let first = Replica::start();
    // These values take about 2.5 MB, and a repair page holds 256 KiB.
    for i in 0..OLD_KEYS {
        first.create(&format!("k{i}"), &format!("\"{}\"", "x".repeat(i * 500)));
    }
    let newcomer = Replica::builder().view(first.name()).joining().spawn();
    let mut written = 0;
    until(TIMEOUT, "the newcomer is ready", || {
        for _ in 0..5 {
            let value = written.to_string();
            first
                .put(&format!("k{}", written % 10), &value, &Metadata::none())
                .expect_status(200);
            first.create(&format!("new{written}"), &value);
            written += 1;
        }
        http::status(newcomer.endpoint(), "/ready") == Some(200)
    });
    // A ready replica has at least the keys that existed before its start.
    for i in 0..OLD_KEYS {
        newcomer
            .get(&format!("k{i}"), &Metadata::none())
            .expect_result(200, "found");
    }
    until(TIMEOUT, "both replicas converge", || {
        first.data_summary() == newcomer.data_summary()
    });
    for i in 0..written {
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
    cluster[1].rejoin();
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
        for gauge in [
            "causet_causal_buffer_writes",
            "causet_causal_buffer_bytes",
            "causet_outbox_writes",
            "causet_parked_requests",
        ] {
            replica.await_gauge(gauge, 0);
        }
    }
}

#[test]
fn a_frozen_replica_is_gone_from_all_views_and_comes_back() {
    timeouts::detect_silence();
    let cluster = Cluster::with_settings(3, QUICK_RECOVERY);
    cluster[2].freeze();
    cluster.await_views(TIMEOUT, &[0, 1], &[0, 1]);
    let metadata = cluster[0].create("k", "1");
    cluster[2].thaw();
    cluster.await_views(TIMEOUT, &[0, 1, 2], &[0, 1, 2]);
    cluster[2].get_waiting("k", &metadata).expect_status(200);
}

#[test]
fn a_replica_restarted_before_its_failure_is_detected_catches_up() {
    let mut cluster = Cluster::with_settings(2, &[("suspicion-ms", NEVER_MS)]);
    let metadata = cluster[1].create("k", "1");
    cluster[0].get_waiting("k", &metadata).expect_status(200);
    for _ in 0..3 {
        cluster[1].kill();
        cluster[1].rejoin();
        cluster.await_connected();
        cluster[1].get("k", &metadata).expect_status(200);
    }
}
