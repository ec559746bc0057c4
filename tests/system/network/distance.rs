//! Replicas that are far apart, behind slow links, or many, all with default settings (contract §2
//! and §3). [`Wan`] simulates the network.
//!
//! The tests assert outcomes. The times and the CPU cost come from [`measure`].

mod fixtures;
mod measure;

use std::time::Duration;

use self::fixtures::{
    FAR_TIMEOUT, Regions, assert_full_views, assert_links_steady, await_value, bootstrap,
    filled_replica, put_everywhere, start_in, start_many, text_of, total,
};
use crate::rigs::wan::{Path, Wan};
use crate::support::waiting::{now, sleep};
use crate::support::{Cluster, Metadata, Replica, eventually, requests, slots};

/// Writes at every node for five seconds. Asserts that the views stay full, and that every write
/// reaches every other node without a repair.
fn assert_replicates_by_push(cluster: &Cluster) {
    const ROUNDS: u32 = 20;
    for round in 0..ROUNDS {
        for replica in cluster.iter() {
            replica.create(&format!("{}-{round}", replica.address().port()), "1");
        }
        assert_full_views(cluster);
        // The writes span many round trips and heartbeats, any of which could start a repair.
        sleep(Duration::from_millis(250));
    }
    let nodes = u32::try_from(cluster.iter().len()).unwrap();
    for replica in cluster.iter() {
        replica.await_gauge("causet_keys", nodes * ROUNDS);
        let pushed = total(replica, &["causet_writes_delivered_total"]);
        let repaired = total(replica, &["causet_repaired_keys_total"]);
        let expected = u64::from((nodes - 1) * ROUNDS);
        assert_eq!((pushed, repaired), (expected, 0), "at {}", replica.name());
    }
    assert_full_views(cluster);
}

#[test]
fn writes_arrive_by_push_at_a_round_trip_of_340_ms() {
    let Some(wan) = Wan::two_regions(Path::round_trip_ms(340)) else {
        return;
    };
    assert_replicates_by_push(&start_in(&wan, &[0, 0, 1]));
}

#[test]
fn writes_arrive_by_push_at_600_ms_with_jitter_and_loss() {
    let Some(wan) = Wan::two_regions(Path::round_trip_ms(600).with_jitter_and_loss()) else {
        return;
    };
    assert_replicates_by_push(&start_in(&wan, &[0, 1]));
}

/// Writes a large value and then a small one. Asserts that both cross `path`, and that the link
/// never breaks.
fn assert_carries_large_value(path: Path, bytes: usize) {
    let Some(wan) = Wan::two_regions(path) else {
        return;
    };
    let cluster = start_in(&wan, &[0, 1]);
    let breaks = || [0, 1].map(|node| total(&cluster[node], &["causet_link_breaks_total"]));
    let breaks_before = breaks();

    let large = text_of(bytes);
    cluster[0].create("large", &large);
    cluster[0].create("small", "1");
    eventually(FAR_TIMEOUT, "both writes arrive", || {
        // The metrics are expensive to poll, and the counter catches a break between two polls.
        sleep(Duration::from_millis(100));
        assert_links_steady(&cluster);
        let keys = total(&cluster[1], &["causet_keys"]);
        (keys == 2).ok_or(keys)
    });
    await_value(&cluster[1], "large", &large);
    await_value(&cluster[1], "small", "1");
    assert_eq!(breaks(), breaks_before);
}

#[test]
fn a_value_of_7_mb_and_the_write_behind_it_cross_16_mbit_on_a_steady_link() {
    assert_carries_large_value(Path::round_trip_ms(40).megabits_per_second(16), 7_000_000);
}

#[test]
fn a_value_of_1_mb_and_the_write_behind_it_cross_2_mbit_on_a_steady_link() {
    assert_carries_large_value(Path::round_trip_ms(40).megabits_per_second(2), 1_000_000);
}

#[test]
fn a_bootstrap_of_20_mb_at_120_ms_takes_few_repair_requests() {
    slots::HEAVY.take_slot();
    let Some(wan) = Wan::two_regions(Path::round_trip_ms(120)) else {
        return;
    };
    let source = filled_replica(&wan, 2_000);
    let newcomer = bootstrap(&wan, &source);
    assert_eq!(newcomer.digest()["keys"], 2_000);
    assert_eq!(newcomer.digest()["hash"], source.digest()["hash"]);
    // Pages of 256 KiB, as between near nodes, would take at least 77 requests. A distant peer is
    // asked for up to eight pages at once, which start small and grow to 1 MiB.
    let requests = total(&newcomer, &["causet_repairs_total"]);
    assert!(requests <= 64, "{requests} repair requests");
}

#[test]
fn a_round_robin_client_gets_no_503_when_one_node_is_20_ms_away() {
    let Some(wan) = Wan::two_regions(Path::round_trip_ms(20)) else {
        return;
    };
    let cluster = start_in(&wan, &[0, 0, 1]);
    // The client reaches all nodes without delay, so its requests overtake the pushes.
    let mut connections: Vec<_> = cluster.iter().map(Replica::connect).collect();
    let mut metadata = Metadata::none();
    let mut refused = Vec::new();
    for number in 0..300 {
        let request = match number % 2 {
            0 => requests::put("key", &number.to_string(), &metadata),
            _ => requests::get("key", &metadata),
        };
        let response = connections[number % 3].request(&request).unwrap();
        match response.status {
            200 | 201 => metadata = response.metadata(),
            503 => refused.push(number),
            _ => panic!("request {number}: {response:?}"),
        }
    }
    assert!(refused.is_empty(), "{} got 503: {refused:?}", refused.len());
}

#[test]
fn forty_eight_idle_nodes_in_16_shards_keep_full_views_and_take_every_put() {
    slots::MACHINE.take_all_slots();
    let cluster = start_many(48, 16);
    let start = now();
    let mut round = 0;
    while start.elapsed() < Duration::from_secs(5) {
        assert_full_views(&cluster);
        let failures = put_everywhere(&cluster, round);
        assert!(failures.is_empty(), "{failures:#?}");
        round += 1;
        sleep(Duration::from_secs(1));
    }
    assert_full_views(&cluster);
}

#[test]
fn each_of_three_zones_owns_both_shards_and_serves_its_own_clients() {
    let Some(regions) = Regions::start() else {
        return;
    };
    let forwards_served = || {
        [0, 1, 2].map(|region| {
            let calls = ["causet_http_requests_total", r#"route="forward""#];
            let frames = ["causet_link_forwards_received_total"];
            let nodes = regions.nodes(region).into_iter();
            (nodes.map(|it| total(it, &calls) + total(it, &frames))).sum::<u64>()
        })
    };
    for region in 0..3 {
        assert_eq!(regions.shards(region), ["s0", "s1"], "region {region}");
        let before = forwards_served();
        regions.run_client(region, 20);
        let after = forwards_served();
        let served = [0, 1, 2].map(|it| after[it] > before[it]);
        assert_eq!(served, [0, 1, 2].map(|it| it == region), "{after:?}");
    }

    regions.wan.partition(2);
    regions.cluster.await_views(FAR_TIMEOUT, &[4, 5], &[4, 5]);
    regions.run_client(2, 20);
    regions.wan.heal();
    regions.cluster.await_links(FAR_TIMEOUT);
    regions.cluster.await_convergence(FAR_TIMEOUT);
}
