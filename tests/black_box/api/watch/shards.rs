//! Watches in sharded clusters, where a node merges the feeds of all shards.

use std::ops::Range;
use std::thread::available_parallelism;

use serde_json::json;

use super::{QUERY, delete, distinct_changes};
use crate::api::setup::await_steady_links;
use crate::operations::add_member::start_newcomer;
use crate::operations::reshard_data::reshard;
use crate::support::contents::Contents;
use crate::support::events::{Watcher, changes};
use crate::support::shards::{shard_of_node, sharded, write_chain, write_chain_from};
use crate::support::{Replica, TIMEOUT, eventually, until};

/// Returns the keys that `write_chain_from` writes for these numbers. Any ten span both shards.
fn chain(numbers: Range<usize>) -> Contents {
    numbers.map(|n| (format!("key{n}"), json!(n))).collect()
}

#[test]
fn every_node_serves_a_watch_of_all_shards_even_if_it_is_in_none() {
    let mut cluster = sharded(4, 2);
    let newcomer = start_newcomer(&cluster);
    await_steady_links(&newcomer, 4);
    let mut metadata = write_chain(&cluster, 20);
    cluster.await_gc_horizon();
    let nodes = cluster.iter().chain([&newcomer]);
    let mut watchers: Vec<_> = nodes
        .map(|it| Watcher::synced(&it.endpoint(), QUERY))
        .collect();
    for watcher in &watchers {
        assert_eq!(watcher.position().copy, chain(0..20));
    }
    let position = watchers[0].position();

    metadata = write_chain_from(&cluster, 20..30, metadata);
    for key in chain(0..10).keys() {
        metadata = delete(&cluster[0], key, &metadata);
    }
    watchers.push(position.resume(&newcomer.endpoint()));
    for watcher in &mut watchers {
        let events = watcher.until_copy_is(&chain(10..30));
        assert_eq!(distinct_changes(&events).len(), 20, "{events:?}");
    }

    // The watch at the first node has a feed at one of the other shard's owners.
    let mut watcher = watchers.swap_remove(0);
    let own_shard = shard_of_node(&cluster[0]);
    for node in 0..4 {
        if shard_of_node(&cluster[node]) != own_shard {
            cluster[node].kill();
        }
    }
    watcher.until_end();
    let refusal = Watcher::open(&cluster[0].endpoint(), &watcher.position().request());
    refusal.unwrap_err().expect_status(503);
}

#[test]
fn a_reshard_ends_the_stream_and_the_watch_resumes_without_a_gap_or_a_reset() {
    let cluster = sharded(4, 2);
    let mut metadata = write_chain(&cluster, 30);
    for (turn, shards) in [1, 2].into_iter().enumerate() {
        cluster.await_gc_horizon();
        let mut watcher = Watcher::synced(&cluster[turn].endpoint(), QUERY);
        let before = watcher.position();
        // These tombstones are collected before the keys move.
        let first = 10 * turn;
        for key in chain(first..first + 10).keys() {
            metadata = delete(&cluster[0], key, &metadata);
        }
        cluster.await_gc_horizon();
        reshard(&cluster[0], shards).expect_result(200, "resharded");
        let events = watcher.until_end();
        assert!(events.iter().all(|it| it.name != "reset"), "{events:?}");
        metadata = write_chain_from(&cluster, first + 30..first + 40, metadata);

        let expected = chain(first + 10..first + 40);
        let resume =
            |it: &Replica| [&before, &watcher.position()].map(|at| at.resume(&it.endpoint()));
        for mut resumed in cluster.iter().flat_map(resume).collect::<Vec<_>>() {
            let events = resumed.until_copy_is(&expected);
            assert!(!changes(&events).contains(&"reset".into()), "{events:?}");
            assert!(distinct_changes(&events).len() <= 20, "{events:?}");
        }
    }
}

#[test]
fn many_watchers_of_a_remote_shard_share_a_few_connections() {
    let cluster = sharded(4, 2);
    let own_shard = shard_of_node(&cluster[0]);
    let owners = cluster.iter().filter(|it| shard_of_node(it) != own_shard);
    let owners: Vec<&Replica> = owners.collect();
    let total = |gauge| -> f64 { owners.iter().map(|owner| owner.gauge(gauge)).sum() };
    // Each core has a worker, which needs two polls and one call to open a feed for each owner.
    let cores = u32::try_from(available_parallelism().unwrap().get()).unwrap();
    let allowed = total("causet_connections") + f64::from(2 * 3 * cores + 2);
    let count = (30 * cores).min(600);

    let start = |_| Watcher::start(&cluster[0].endpoint(), QUERY);
    let mut watchers: Vec<_> = (0..count).map(start).collect();
    // A write without dependencies travels on a link, and opens no connection.
    for (key, value) in chain(0..10) {
        cluster[0].create(&key, &value.to_string());
    }
    for watcher in &mut watchers {
        watcher.until_copy_is(&chain(0..10));
    }
    until(TIMEOUT, "the owners count the feeds", || {
        total("causet_watch_feeds") > f64::from(count) - 0.5
    });
    // The test's own connections take a moment to close, and those between nodes stay open.
    eventually(TIMEOUT, &format!("at most {allowed} connections"), || {
        let connections = total("causet_connections");
        (connections <= allowed).ok_or(connections)
    });

    drop(watchers);
    for owner in owners {
        owner.await_gauge("causet_watch_feeds", 0);
    }
}
