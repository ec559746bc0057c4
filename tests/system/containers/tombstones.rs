//! Replicas discard a tombstone once every member has received it, and not earlier (contract §5).

use std::thread;
use std::time::Duration;

use super::cluster::{A, B, C, ContainerCluster, await_check};
use super::number_from;
use crate::support::metrics::Metrics;
use crate::support::waiting::sleep;
use crate::support::{Connection, Metadata, requests, timeouts};

/// The number of keys that each phase writes and deletes, unless [`KEYS_VARIABLE`] is set.
const KEYS: u32 = 10_000;
const KEYS_VARIABLE: &str = "CAUSET_CONTAINER_DELETES";

const CONNECTIONS_PER_REPLICA: usize = 16;

/// Long enough for the replicas to discard a tombstone that all members have. It is twice the time
/// for which they keep such a tombstone.
const PAST_COLLECTION: Duration = Duration::from_secs(4);

#[test]
fn tombstones_are_collected_once_all_members_have_them_and_kept_while_one_is_partitioned() {
    timeouts::detect_silence();
    let Some(cluster) = ContainerCluster::start("deletes") else {
        return;
    };
    let keys = number_from(KEYS_VARIABLE).unwrap_or(KEYS);

    write_all(&cluster, &[A, B, C], keys, "PUT");
    await_metric(&cluster, &[A, B, C], "causet_keys", keys);
    write_all(&cluster, &[A, B, C], keys, "DELETE");
    await_collected(&cluster, keys);

    write_all(&cluster, &[A, B], keys, "PUT");
    await_metric(&cluster, &[A, B, C], "causet_keys", keys);
    cluster.disconnect(C);
    write_all(&cluster, &[A, B], keys, "DELETE");
    await_metric(&cluster, &[A, B], "causet_tombstones", keys);
    let absent = cluster.address(C);
    let held_back = format!("causet_tombstones_held_back_by{{member=\"{absent}\"}}");
    await_metric(&cluster, &[A, B], &held_back, 1);
    sleep(PAST_COLLECTION);
    for replica in [A, B] {
        check_metric(&cluster, replica, "causet_tombstones", keys).unwrap();
        check_metric(&cluster, replica, &held_back, 1).unwrap();
    }
    cluster.reconnect(C);
    await_collected(&cluster, 2 * keys);
    await_metric(&cluster, &[A, B], &held_back, 0);
    cluster.await_convergence();
}

/// Waits until no replica has a key or a tombstone, and each replica has discarded `total`
/// tombstones.
fn await_collected(cluster: &ContainerCluster, total: u32) {
    let all = [A, B, C];
    await_metric(cluster, &all, "causet_keys", 0);
    await_metric(cluster, &all, "causet_tombstones_collected_total", total);
    await_metric(cluster, &all, "causet_tombstones", 0);
}

#[track_caller]
fn await_metric(cluster: &ContainerCluster, replicas: &[usize], series: &str, expected: u32) {
    await_check(series, || {
        let mut replicas = replicas.iter();
        replicas.try_for_each(|&replica| check_metric(cluster, replica, series, expected))
    });
}

/// Checks the value of a metric series. An absent series counts as 0.
fn check_metric(
    cluster: &ContainerCluster,
    replica: usize,
    series: &str,
    expected: u32,
) -> Result<(), String> {
    let metrics = Metrics::parse(cluster.fetch(replica, "/metrics").text());
    let value = metrics.value(series).unwrap_or(0.0);
    let matches = (value - f64::from(expected)).abs() < 0.5;
    let error = || format!("{series} is {value} at replica {replica}, not {expected}");
    matches.ok_or_else(error)
}

/// Sends a PUT or DELETE of every key, spread over concurrent connections to `replicas`.
fn write_all(cluster: &ContainerCluster, replicas: &[usize], keys: u32, method: &str) {
    let addresses: Vec<_> = replicas.iter().map(|&it| cluster.published(it)).collect();
    let clients = replicas.len() * CONNECTIONS_PER_REPLICA;
    thread::scope(|scope| {
        for (client, address) in addresses.iter().cycle().take(clients).enumerate() {
            let connection = Connection::open(*address).unwrap();
            let keys = (0..keys).skip(client).step_by(clients);
            scope.spawn(move || run_client(connection, keys, method));
        }
    });
}

fn run_client(mut connection: Connection, keys: impl Iterator<Item = u32>, method: &str) {
    let mut metadata = Metadata::none();
    for key in keys.map(|number| format!("key-{number}")) {
        let (request, status) = match method {
            "PUT" => (requests::put(&key, r#""some""#, &metadata), 201),
            _ => (requests::delete(&key, &metadata), 200),
        };
        let response = connection.request(&request.waiting());
        metadata = response.unwrap().expect_status(status).metadata();
    }
}
