//! Without `Prefer: wait`, a replica waits only for a write that is on its way over a steady link
//! (contract §2).
//!
//! A write that is dated in the future stands in for one on its way: no replica can tell the two
//! apart. The counter of parked requests shows whether a replica has waited.

use std::time::Duration;

use crate::support::metadata::timestamp_in;
use crate::support::requests::{delete, get, put};
use crate::support::shards::{shard_of_node, sharded};
use crate::support::waiting::now;
use crate::support::{Cluster, Metadata, Replica, Request, always};

const UNSATISFIED: &str = "Causal dependencies not satisfied; try again later";

/// After an outage of this length, a link must settle before it carries writes.
const LONG_OUTAGE: Duration = Duration::from_secs(1);

/// The values of `causet_link_state`.
const BROKEN: u32 = 0;
const SETTLING: u32 = 1;

/// Returns the number of times that the cluster's replicas have parked a request.
fn parked(cluster: &Cluster) -> u64 {
    let count = |replica: &Replica| {
        let metrics = replica.fetch("/metrics");
        let mut lines = metrics.text().lines();
        let count = lines.find_map(|line| line.strip_prefix("causet_requests_parked_total "));
        count.unwrap().parse::<u64>().unwrap()
    };
    cluster.iter().map(count).sum()
}

/// Sends a request that must get 503, and returns how often a replica has parked it.
#[track_caller]
fn refuse(cluster: &Cluster, replica: &Replica, request: &Request) -> u64 {
    let before = parked(cluster);
    replica.request(request).expect_error(503, UNSATISFIED);
    parked(cluster) - before
}

fn conditional_put(read: &Metadata) -> Request {
    let body = format!(r#"{{"value":2,"if-unchanged":{}}}"#, read.text());
    Request::new("PUT", "/kvs/k").body(body)
}

/// Returns one request of each kind that checks its dependencies.
fn every_request(metadata: &Metadata) -> [Request; 6] {
    let without_value = format!(r#"{{"causal-metadata":{}}}"#, metadata.text());
    [
        get("k", metadata),
        put("k", "2", metadata),
        delete("k", metadata),
        conditional_put(metadata),
        Request::new("GET", "/kvs").body(without_value.clone()),
        Request::new("PUT", "/kvs/k").body(without_value),
    ]
}

#[test]
fn a_request_waits_for_a_write_from_a_steady_link_unless_its_client_declines() {
    let cluster = Cluster::start(2);
    let later = cluster[0].create("k", "1").with_future_write();
    for request in every_request(&later) {
        assert_eq!(refuse(&cluster, &cluster[1], &request), 1);
        let declining = request.header("Prefer", "wait=0");
        assert_eq!(refuse(&cluster, &cluster[1], &declining), 0);
    }
}

#[test]
fn a_default_wait_of_zero_makes_the_refusal_immediate() {
    let cluster = Cluster::with_settings(2, &[("wait-default-ms", "0")]);
    let later = cluster[0].create("k", "1").with_future_write();
    for request in every_request(&later) {
        assert_eq!(refuse(&cluster, &cluster[1], &request), 0);
    }
}

#[test]
fn no_request_waits_for_a_write_that_no_link_can_bring() {
    let cluster = Cluster::start(2);
    let own = cluster[1].create("k", "1").with_future_write();
    for metadata in [own, Metadata::unsatisfiable()] {
        assert_eq!(refuse(&cluster, &cluster[1], &get("k", &metadata)), 0);
    }
}

#[test]
fn the_refusal_is_immediate_over_a_broken_or_settling_link() {
    // After a long outage, the link settles for the rest of the test.
    let settings = [("settle-ms", "600000"), ("settle-at-most-ms", "600000")];
    let (cluster, proxy) = Cluster::with_proxy_and_settings(2, &settings);
    proxy.partition();
    cluster[1].await_gauge("causet_link_state", BROKEN);
    let missed = get("k", &cluster[0].create("k", "1"));
    always(now(), LONG_OUTAGE, || {
        assert_eq!(refuse(&cluster, &cluster[1], &missed), 0);
    });
    proxy.heal();
    cluster[1].await_gauge("causet_link_state", SETTLING);
    assert_eq!(refuse(&cluster, &cluster[1], &missed), 0);
}

#[test]
fn a_forwarded_request_waits_once_at_the_owner_that_expects_the_write() {
    let cluster = sharded(4, 2);
    // The first owner in address order must not be the writer, because it gets conditional writes.
    let shard = cluster[0].get("k", &Metadata::none()).json()["shard-id"].clone();
    let (mut owners, others): (Vec<&Replica>, Vec<&Replica>) =
        cluster.iter().partition(|it| shard_of_node(it) == shard);
    owners.sort_by_key(|owner| owner.address());
    let written = owners[1].create("k", "1");
    let (range, clock) = written.clocks().pop_first().unwrap();
    let writer = clock.keys().next().unwrap();
    let later = Metadata::in_shard(&range, &[(writer, timestamp_in(30_000))]);
    for request in every_request(&later) {
        assert_eq!(refuse(&cluster, others[0], &request), 1);
        let declining = request.header("Prefer", "wait=0");
        assert_eq!(refuse(&cluster, others[0], &declining), 0);
    }
}

#[test]
fn a_client_that_goes_round_robin_is_never_refused() {
    for cluster in [Cluster::start(3), sharded(4, 2)] {
        let replicas: Vec<&Replica> = cluster.iter().collect();
        let mut replicas = replicas.into_iter().cycle();
        let mut send = |request: Request| replicas.next().unwrap().request(&request);
        let mut metadata = Metadata::none();
        for n in 0..50 {
            let key = format!("key{n}");
            let created = send(put(&key, "1", &metadata)).expect_status(201);
            let found = send(get(&key, &created.metadata())).expect_status(200);
            let deleted = send(delete(&key, &found.metadata())).expect_status(200);
            metadata = deleted.metadata();
        }
    }
}
