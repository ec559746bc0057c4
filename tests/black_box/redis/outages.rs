//! The only node of a site starts while the other site is gone.

use std::time::Duration;

use crate::support::fake_clock::FakeClock;
use crate::support::files::{path_in, temp_dir};
use crate::support::redis::{self, Client};
use crate::support::waiting::sleep;
use crate::support::{Cluster, Replica, TIMEOUT, requests, timeouts, until};

const SMALL: &[(&str, &str)] = &[("store-max-bytes", "300000"), ("body-max-bytes", "50000")];

/// Asserts that the store frees expired keys of every kind, and so takes more than it could hold.
fn outlast_short_lived_keys(node: &Replica) {
    let mut client = Client::of(node);
    // The node keeps the expired keys of its first second, which the other site may know.
    sleep(Duration::from_secs(2));
    let text = "x".repeat(1_000);
    for round in 0..2 {
        for number in 0..110 {
            let key = format!("{round}:{number}");
            let commands =
                format!("PSETEX s{key} 50 x;MULTI;HSET h{key} f {text};PEXPIRE h{key} 50;EXEC");
            client.run_all(commands.split(';'));
        }
        until(4 * TIMEOUT, "the store has room for another round", || {
            node.gauge("causet_store_bytes") < 50_000.0
        });
    }
}

#[test]
fn a_node_that_starts_empty_frees_its_expired_keys() {
    timeouts::use_defaults();
    let node = || redis::node(SMALL).settings(&[("startup-grace-ms", "1000")]);
    let mut cluster = Cluster::spawn(redis::in_own_regions([node(), node()]));
    cluster.await_connected();
    cluster.stop_all();
    cluster[0].restart();
    cluster[0].await_ready();
    // The node does not know the other's site, and so counts it as a voter of its own.
    redis::await_service(&cluster[0]);
    outlast_short_lived_keys(&cluster[0]);
}

#[test]
fn a_restarted_node_waives_the_writes_of_a_member_that_it_cannot_dial() {
    let mut cluster = Cluster::with_settings(2, &[("startup-grace-ms", timeouts::NEVER_MS)]);
    cluster[0].stop();
    let written = cluster[1].create("k", "1");
    cluster[1].kill();
    cluster[0].restart();
    cluster[0].await_ready();
    let read = requests::get("k", &written).header("Prefer", "available");
    until(TIMEOUT, "the write is waived", || {
        cluster[0].request(&read).status == 404
    });
    assert_eq!(cluster[0].view(), cluster.names());
}

#[test]
fn after_a_pause_of_the_process_only_the_writes_of_clients_that_still_wait_are_made() {
    let node = redis::node(&[]).start();
    let [mut patient, mut gone] = [(); 2].map(|()| Client::of(&node));
    gone.expect("SET abandoned old", "OK");
    node.freeze();
    patient.send("SET awaited new\r\n").unwrap();
    gone.send("SET abandoned new\r\n").unwrap();
    drop(gone);
    sleep(Duration::from_secs(2));
    node.thaw();
    assert_eq!(patient.receive().unwrap().to_string(), "OK");
    node.await_gauge("causet_redis_connections", 1);
    patient.expect("GET abandoned", "old");
}

mod long {
    use super::*;

    /// The node cannot tell a long stop from a clock that is ahead.
    #[test]
    #[ignore = "second tier"]
    fn a_node_that_starts_a_day_later_frees_its_new_keys_and_erases_no_old_one() {
        timeouts::use_defaults();
        let Some(clock) = FakeClock::new() else {
            return;
        };
        let dir = temp_dir();
        let node = |name| {
            redis::node(SMALL).settings(&[
                ("data-dir", &path_in(&dir, name)),
                ("startup-grace-ms", "1000"),
            ])
        };
        let mut cluster =
            Cluster::spawn(redis::in_own_regions([clock.attach(node("a")), node("b")]));
        cluster.await_connected();
        Client::of(&cluster[0]).run_all(["SETEX login 3600 ada", "INCR n", "EXPIRE n 3600"]);
        cluster.await_convergence(TIMEOUT);
        cluster.await_gc_horizon();
        cluster.stop_all();
        clock.set_offset(86_400);
        cluster[0].restart();
        cluster[0].await_ready();
        outlast_short_lived_keys(&cluster[0]);

        cluster[1].restart();
        cluster.await_connected();
        until(TIMEOUT, "the sites have merged", || {
            cluster[0].digest()["clock"] == cluster[1].digest()["clock"]
        });
        clock.set_offset(0);
        for node in cluster.iter() {
            until(TIMEOUT, "the old keys are back", || {
                Client::of(node).call("MGET login n").to_string() == "[ada 1]"
            });
        }
    }
}
