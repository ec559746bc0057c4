//! A node crashes or stops responding while others need it for a reshard or a forwarded request.

use std::time::Duration;

use causet::core::id::Key;
use causet::core::id::writer::Member;
use causet::core::metadata::Metadata;
use causet::core::sharding::map::ShardMap;
use causet::core::wire::forward::KvsMethod;
use causet::service::admin;
use tokio::time::{Instant, sleep};

use crate::cluster::{Cluster, run, until};
use crate::keys::{KEYS, forget, reshard_at, restart, with_keys, with_keys_on};

/// The node that receives the tests' requests.
const ENTRY: usize = 0;
/// The number of shards that each reshard in a sequence asks for.
type ShardCounts = &'static [usize];

#[test]
fn a_reshard_interrupted_by_a_crash_of_its_node_completes_when_repeated_and_loses_no_key() {
    interrupt_reshards(&[(2, 3)], &[ENTRY]);
}

/// Requests a reshard and kills one node after a delay. Repeats this for each victim and several
/// delays, to hit every stage of the reshard.
fn interrupt_reshards(shard_counts: &[(usize, usize)], victims: &[usize]) {
    for &(before, after) in shard_counts {
        for &victim in victims {
            let mut interrupted = 0;
            for killed_after_ms in [0, 1, 2, 3, 5, 10, 30, 100, 300, 1_000] {
                let case =
                    format!("{before} to {after}, node {victim} killed after {killed_after_ms} ms");
                interrupted += run(async move {
                    let (mut cluster, metadata) = with_keys(before).await;
                    let handle = cluster.nodes[ENTRY].handle().clone();
                    let pending =
                        actix_rt::spawn(async move { admin::reshard(&handle, after).await });
                    sleep(Duration::from_millis(killed_after_ms)).await;
                    let interrupted = !pending.is_finished();
                    cluster.crash(victim);
                    sleep(Duration::from_secs(2)).await;
                    cluster.restart(victim);
                    let again = (victim + 1) % 6;
                    let full = async || cluster.views_are_full().await;
                    until(10_000, "full views again", full).await;
                    let outcome = admin::reshard(cluster.nodes[again].handle(), after).await;
                    assert_eq!(outcome, Ok(()), "{case}");
                    for (at, n) in (0..6).flat_map(|at| (0..KEYS).map(move |n| (at, n))) {
                        let key = format!("key{n}");
                        let (status, _) = cluster
                            .send_simple(at, KvsMethod::Get, &key, &metadata)
                            .await;
                        assert_eq!(status, 200, "{case}: {key} at node {at}");
                    }
                    let maps = cluster.nodes.iter();
                    let mut counts = maps.map(|node| node.handle().topology().map.shard_count());
                    assert!(
                        counts.all(|count| usize::try_from(count) == Ok(after)),
                        "{case}"
                    );
                    usize::from(interrupted)
                });
            }
            assert!(
                interrupted > 3,
                "too few crashes of node {victim} interrupted the reshard"
            );
        }
    }
}

#[test]
fn a_reshard_completes_even_if_a_node_crashes_for_good_meanwhile() {
    let mut interrupted = 0;
    for lost_after_ms in [0, 1, 3, 10, 30, 100] {
        interrupted += run(async move {
            let (mut cluster, metadata) = with_keys(3).await;
            let handle = cluster.nodes[ENTRY].handle().clone();
            let pending = actix_rt::spawn(async move { admin::reshard(&handle, 2).await });
            sleep(Duration::from_millis(lost_after_ms)).await;
            let interrupted = !pending.is_finished();
            let lost = 5;
            cluster.crash(lost);
            let outcome = pending.await.unwrap();
            let case = format!("lost after {lost_after_ms} ms");
            assert_eq!(outcome, Ok(()), "{case}");
            for (at, n) in (0..lost).flat_map(|at| (0..KEYS).map(move |n| (at, n))) {
                let key = format!("key{n}");
                let (status, _) = cluster
                    .send_simple(at, KvsMethod::Get, &key, &metadata)
                    .await;
                assert_eq!(status, 200, "{case}: {key} at node {at}");
            }
            usize::from(interrupted)
        });
    }
    assert!(interrupted > 3, "too few crashes interrupted the reshard");
}

#[test]
fn only_the_first_forwarded_request_waits_for_a_silent_member() {
    run(async {
        let (cluster, metadata) = with_keys(2).await;
        let map = cluster.nodes[ENTRY].handle().topology().map.clone();
        let own = map.shard_of_node(cluster.addresses[ENTRY]);
        let silent = (0..6).find(|at| map.shard_of_node(cluster.addresses[*at]) != own);
        cluster.isolate(silent.unwrap());
        let mut waits = 0;
        for n in (0..KEYS).cycle().take(20 * KEYS) {
            let started = Instant::now();
            let key = format!("key{n}");
            let (status, _) = cluster
                .send_simple(ENTRY, KvsMethod::Get, &key, &metadata)
                .await;
            assert_eq!(status, 200);
            waits += usize::from(started.elapsed() > Duration::from_millis(100));
        }
        assert_eq!(waits, 1, "only the first request to the silent node waits");
    });
}

/// The nodes, the initial shards, the reshards with all nodes up, and those with one node down.
type ReshardCase = (u8, Option<usize>, ShardCounts, ShardCounts);

#[test]
fn keys_stay_readable_through_two_reshards_and_rolling_restarts_while_one_node_is_down() {
    reshard_and_restart_with_one_node_down(&[(5, Some(2), &[], &[1, 2])]);
}

fn reshard_and_restart_with_one_node_down(cases: &[ReshardCase]) {
    for &(size, shards, before, while_down) in cases {
        run(async move {
            let (mut cluster, metadata) = with_keys_on(size, shards).await;
            for count in before {
                reshard(&cluster, *count).await;
                sleep(Duration::from_secs(5)).await;
            }
            let down = usize::from(size) - 1;
            cluster.crash(down);
            sleep(Duration::from_secs(5)).await;
            for (nth, count) in while_down.iter().enumerate() {
                let case = format!(
                    "{size} nodes, {shards:?} shards, then {before:?} and {while_down:?}, step {nth}"
                );
                reshard(&cluster, *count).await;
                for (at, n) in (0..down).flat_map(|at| (0..KEYS).map(move |n| (at, n))) {
                    let key = format!("key{n}");
                    let mut returned = String::new();
                    for metadata in [metadata.as_str(), "null"] {
                        let (status, received) = cluster
                            .send_simple(at, KvsMethod::Get, &key, metadata)
                            .await;
                        assert_eq!(status, 200, "{case}: {key} at node {at}, with {metadata}");
                        returned = received;
                    }
                    let (status, _) = cluster
                        .send_simple(at, KvsMethod::Get, &key, &returned)
                        .await;
                    assert_eq!(
                        status, 200,
                        "{case}: {key} at node {at}, with its own metadata"
                    );
                }
                let key = format!("new{nth}");
                let (status, _) = cluster
                    .send_simple(ENTRY, KvsMethod::Put, &key, &metadata)
                    .await;
                assert_eq!(status, 201, "{case}");
                for at in 0..down {
                    restart(&mut cluster, at).await;
                }
            }
        });
    }
}

#[test]
fn keys_stay_writable_when_their_old_owners_are_forgotten_and_all_others_restart_in_turn() {
    run(async {
        let (mut cluster, _) = with_keys(3).await;
        let map = cluster.nodes[ENTRY].handle().topology().map.clone();
        let last = map.shards().last().unwrap();
        let is_last = |at: &usize| map.is_owner(Member::new(cluster.addresses[*at]), last);
        let (down, up): (Vec<_>, Vec<_>) = (0..6).partition(is_last);
        let keys = (0..KEYS).map(|n| format!("key{n}"));
        let gone = keys.filter(|key| map.shard_of(&Key::new(key).unwrap()) == last);
        let gone: Vec<_> = gone.collect();
        assert_ne!(gone, [""; 0]);
        for at in &down {
            cluster.crash(*at);
        }
        sleep(Duration::from_secs(5)).await;
        forget(&cluster, up[0], &down).await;
        for count in [2, 1] {
            reshard_at(&cluster, up[0], count).await;
            sleep(Duration::from_secs(5)).await;
            for (at, key) in up
                .iter()
                .flat_map(|at| gone.iter().map(move |key| (*at, key)))
            {
                let (status, _) = cluster.send_simple(at, KvsMethod::Put, key, "null").await;
                let is_accepted = matches!(status, 200 | 201);
                assert!(is_accepted, "{count} shards: {key} at node {at}: {status}");
            }
            for at in &up {
                restart(&mut cluster, *at).await;
            }
        }
    });
}

#[test]
fn the_last_node_left_after_a_reshard_still_serves_the_keys_that_it_owned() {
    run(async {
        let (mut cluster, metadata) = with_keys(2).await;
        let down = 5;
        cluster.crash(down);
        sleep(Duration::from_secs(5)).await;
        reshard(&cluster, 2).await;
        for at in 0..down {
            restart(&mut cluster, at).await;
        }
        let map = cluster.nodes[ENTRY].handle().topology().map.clone();
        let own = map.shard_of_node(cluster.addresses[ENTRY]).unwrap();
        let is_peer = |at: &usize| map.is_owner(Member::new(cluster.addresses[*at]), own);
        let (peers, others): (Vec<_>, Vec<_>) = (1..down).partition(is_peer);
        for at in peers {
            cluster.crash(at);
        }
        sleep(Duration::from_secs(5)).await;
        reshard(&cluster, 1).await;
        for at in others {
            cluster.crash(at);
        }
        let keys = (0..KEYS).map(|n| format!("key{n}"));
        let owned = keys.filter(|key| map.shard_of(&Key::new(key).unwrap()) == own);
        let owned: Vec<_> = owned.collect();
        assert_ne!(owned, [""; 0]);
        for key in owned {
            let (status, _) = cluster
                .send_simple(ENTRY, KvsMethod::Get, &key, &metadata)
                .await;
            assert_eq!(status, 200, "{key}");
        }
    });
}

#[test]
fn a_request_that_one_owner_cannot_satisfy_is_served_by_an_owner_that_can() {
    run(async {
        let cluster = Cluster::start_with_shards(4, Some(2), 7);
        cluster.until_steady(3_000).await;
        // Nodes 0 and 2 own the first shard. Node 0 lacks the write and is tried first.
        cluster.block_link(0, 2);
        let mut keys = (0..).map(|n| format!("key{n}"));
        let map: ShardMap = cluster.nodes[2].handle().topology().map.clone();
        let own = map.shard_of_node(cluster.addresses[2]);
        let is_owned = |key: &String| Some(map.shard_of(&Key::new(key).unwrap())) == own;
        let key = keys.find(is_owned).unwrap();
        let mut metadata = Metadata::default();
        cluster.put(2, &key, "written", &mut metadata).await;
        let (status, _) = cluster
            .send_simple(1, KvsMethod::Get, &key, &metadata.to_json())
            .await;
        assert_eq!((status, cluster.forwards(1, "refused")), (200, 1));
    });
}

async fn reshard(cluster: &Cluster, count: usize) {
    reshard_at(cluster, ENTRY, count).await;
}

mod long {
    use super::*;

    #[test]
    #[ignore = "second tier"]
    fn a_reshard_interrupted_by_any_crash_completes_when_repeated_and_loses_no_key() {
        interrupt_reshards(&[(2, 3), (3, 2)], &[0, 1, 2, 3, 4, 5]);
    }

    #[test]
    #[ignore = "second tier"]
    fn keys_stay_readable_through_reshards_and_rolling_restarts_while_one_node_is_down() {
        reshard_and_restart_with_one_node_down(&[
            (3, None, &[], &[1, 1]),
            (5, Some(2), &[], &[2, 2, 2]),
            (5, Some(2), &[], &[1, 2]),
            (7, Some(2), &[], &[3, 2]),
            (9, Some(4), &[], &[2, 3, 1, 4]),
            (9, Some(1), &[], &[4, 3, 2]),
            (5, Some(2), &[1], &[2, 1]),
            (7, Some(2), &[3], &[3, 2, 3]),
            (7, Some(2), &[2], &[3, 2]),
        ]);
    }
}
