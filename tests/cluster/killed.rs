//! A node is killed, or falls silent, while others need it: for their keys that are dealt anew, or to answer what they are asked.

use std::time::Duration;

use causet::core::causality::metadata::Metadata;
use causet::core::id::Key;
use causet::core::id::writer::Member;
use causet::core::sharding::map::ShardMap;
use causet::core::wire::KvsMethod;
use causet::messages::view::MapOutcome;
use tokio::time::{Instant, sleep};

use crate::keys::{KEYS, deal_at, restart, with_keys, with_keys_at};
use crate::simulation::{Cluster, run, until};

/// The node that is asked to deal the keys anew.
const ASKED: usize = 0;
/// To how many shards keys are dealt, one time after the other.
type Counts = &'static [usize];

/// Each of them at each of these times after the request, so at every stage of a reshard.
#[test]
fn whoever_is_killed_while_keys_are_dealt_anew_asking_again_completes_it_and_no_key_is_gone() {
    for (before, after) in [(2, 3), (3, 2)] {
        for victim in 0..6 {
            let mut unanswered = 0;
            for killed_after_ms in [0, 1, 2, 3, 5, 10, 30, 100, 300, 1_000] {
                let case =
                    format!("{before} to {after}, node {victim} killed after {killed_after_ms} ms");
                unanswered += run(async move {
                    let (mut cluster, seen) = with_keys(before).await;
                    let gateway = cluster.nodes[ASKED].handle().clone();
                    let asked = actix_rt::spawn(async move { gateway.reshard(after).await });
                    sleep(Duration::from_millis(killed_after_ms)).await;
                    let unanswered = !asked.is_finished();
                    cluster.crash(victim);
                    sleep(Duration::from_secs(2)).await;
                    cluster.restart(victim);
                    let again = (victim + 1) % 6;
                    let full = async || cluster.views_are_full().await;
                    until(10_000, "all see all again", full).await;
                    let answer = cluster.nodes[again].handle().reshard(after).await;
                    assert!(
                        matches!(answer, Some(MapOutcome::Created(_))),
                        "{case}: {answer:?}"
                    );
                    for (at, n) in (0..6).flat_map(|at| (0..KEYS).map(move |n| (at, n))) {
                        let key = format!("key{n}");
                        let (status, _) = cluster.ask_for(at, KvsMethod::Get, &key, &seen).await;
                        assert_eq!(status, 200, "{case}: {key} at node {at}");
                    }
                    let maps = cluster.nodes.iter();
                    let mut counts = maps.map(|node| node.handle().topology().map.shard_count());
                    assert!(
                        counts.all(|count| usize::try_from(count) == Ok(after)),
                        "{case}"
                    );
                    usize::from(unanswered)
                });
            }
            assert!(
                unanswered > 3,
                "node {victim} was killed in the middle of it"
            );
        }
    }
}

#[test]
fn a_reshard_is_answered_though_a_node_is_lost_meanwhile() {
    let mut unanswered = 0;
    for lost_after_ms in [0, 1, 3, 10, 30, 100] {
        unanswered += run(async move {
            let (mut cluster, seen) = with_keys(3).await;
            let gateway = cluster.nodes[ASKED].handle().clone();
            let asked = actix_rt::spawn(async move { gateway.reshard(2).await });
            sleep(Duration::from_millis(lost_after_ms)).await;
            let unanswered = !asked.is_finished();
            let lost = 5;
            cluster.crash(lost);
            let answer = asked.await.unwrap();
            let case = format!("lost after {lost_after_ms} ms");
            assert!(
                matches!(answer, Some(MapOutcome::Created(_))),
                "{case}: {answer:?}"
            );
            for (at, n) in (0..lost).flat_map(|at| (0..KEYS).map(move |n| (at, n))) {
                let key = format!("key{n}");
                let (status, _) = cluster.ask_for(at, KvsMethod::Get, &key, &seen).await;
                assert_eq!(status, 200, "{case}: {key} at node {at}");
            }
            usize::from(unanswered)
        });
    }
    assert!(unanswered > 3, "it was lost in the middle of it");
}

#[test]
fn no_client_waits_twice_because_a_member_has_fallen_silent() {
    run(async {
        let (cluster, seen) = with_keys(2).await;
        let map = cluster.nodes[ASKED].handle().topology().map.clone();
        let own = map.shard_of_node(cluster.addresses[ASKED]);
        let silent = (0..6).find(|at| map.shard_of_node(cluster.addresses[*at]) != own);
        cluster.cut_off(silent.unwrap());
        let mut waits = 0;
        for n in (0..KEYS).cycle().take(20 * KEYS) {
            let began = Instant::now();
            let key = format!("key{n}");
            let (status, _) = cluster.ask_for(ASKED, KvsMethod::Get, &key, &seen).await;
            assert_eq!(status, 200);
            waits += usize::from(began.elapsed() > Duration::from_millis(100));
        }
        assert_eq!(waits, 1, "who asked it first had to wait");
    });
}

#[test]
fn keys_stay_readable_however_often_they_are_dealt_anew_and_all_nodes_restarted_in_turn_while_one_is_down()
 {
    // Nodes, shards at the start, and to how many shards keys are dealt while all are up, and while one is down.
    let cases: [(u8, Option<usize>, Counts, Counts); 9] = [
        (3, None, &[], &[1, 1]),
        (5, Some(2), &[], &[2, 2, 2]),
        (5, Some(2), &[], &[1, 2]),
        (7, Some(2), &[], &[3, 2]),
        (9, Some(4), &[], &[2, 3, 1, 4]),
        (9, Some(1), &[], &[4, 3, 2]),
        (5, Some(2), &[1], &[2, 1]),
        (7, Some(2), &[3], &[3, 2, 3]),
        (7, Some(2), &[2], &[3, 2]),
    ];
    for (size, shards, before, deals) in cases {
        run(async move {
            let (mut cluster, seen) = with_keys_at(size, shards).await;
            for count in before {
                deal(&cluster, *count).await;
                sleep(Duration::from_secs(5)).await;
            }
            let down = usize::from(size) - 1;
            cluster.crash(down);
            sleep(Duration::from_secs(5)).await;
            for (nth, count) in deals.iter().enumerate() {
                let case = format!(
                    "{size} nodes, {shards:?} shards, then {before:?} and {deals:?}, deal {nth}"
                );
                deal(&cluster, *count).await;
                for (at, n) in (0..down).flat_map(|at| (0..KEYS).map(move |n| (at, n))) {
                    let key = format!("key{n}");
                    let mut told = String::new();
                    for seen in [seen.as_str(), "null"] {
                        let (status, named) = cluster.ask_for(at, KvsMethod::Get, &key, seen).await;
                        assert_eq!(status, 200, "{case}: {key} at node {at}, seen {seen}");
                        told = named;
                    }
                    let (status, _) = cluster.ask_for(at, KvsMethod::Get, &key, &told).await;
                    assert_eq!(status, 200, "{case}: {key} at node {at}, seen there");
                }
                let key = format!("new{nth}");
                let (status, _) = cluster.ask_for(ASKED, KvsMethod::Put, &key, &seen).await;
                assert_eq!(status, 201, "{case}");
                for at in 0..down {
                    restart(&mut cluster, at).await;
                }
            }
        });
    }
}

#[test]
fn keys_stay_writable_though_all_who_had_them_are_down_and_all_others_are_restarted_in_turn() {
    run(async {
        let (mut cluster, _) = with_keys(3).await;
        let map = cluster.nodes[ASKED].handle().topology().map.clone();
        let last = map.shards().last().unwrap();
        let is_last = |at: &usize| map.is_owner(Member::new(cluster.addresses[*at]), last);
        let (down, up): (Vec<_>, Vec<_>) = (0..6).partition(is_last);
        let keys = (0..KEYS).map(|n| format!("key{n}"));
        let gone = keys.filter(|key| map.shard_of(&Key::new(key).unwrap()) == last);
        let gone: Vec<_> = gone.collect();
        assert!(!gone.is_empty());
        for at in &down {
            cluster.crash(*at);
        }
        sleep(Duration::from_secs(5)).await;
        for count in [2, 1] {
            deal_at(&cluster, up[0], count).await;
            sleep(Duration::from_secs(5)).await;
            for (at, key) in up
                .iter()
                .flat_map(|at| gone.iter().map(move |key| (*at, key)))
            {
                let (status, _) = cluster.ask_for(at, KvsMethod::Put, key, "null").await;
                let is_taken = matches!(status, 200 | 201);
                assert!(is_taken, "{count} shards: {key} at node {at}: {status}");
            }
            for at in &up {
                restart(&mut cluster, *at).await;
            }
        }
    });
}

#[test]
fn whoever_is_left_alone_as_keys_are_dealt_anew_still_has_the_keys_that_it_kept() {
    run(async {
        let (mut cluster, seen) = with_keys(2).await;
        let down = 5;
        cluster.crash(down);
        sleep(Duration::from_secs(5)).await;
        deal(&cluster, 2).await;
        for at in 0..down {
            restart(&mut cluster, at).await;
        }
        let map = cluster.nodes[ASKED].handle().topology().map.clone();
        let own = map.shard_of_node(cluster.addresses[ASKED]).unwrap();
        let is_peer = |at: &usize| map.is_owner(Member::new(cluster.addresses[*at]), own);
        let (peers, others): (Vec<_>, Vec<_>) = (1..down).partition(is_peer);
        for at in peers {
            cluster.crash(at);
        }
        sleep(Duration::from_secs(5)).await;
        deal(&cluster, 1).await;
        for at in others {
            cluster.crash(at);
        }
        let keys = (0..KEYS).map(|n| format!("key{n}"));
        let kept = keys.filter(|key| map.shard_of(&Key::new(key).unwrap()) == own);
        let kept: Vec<_> = kept.collect();
        assert!(!kept.is_empty());
        for key in kept {
            let (status, _) = cluster.ask_for(ASKED, KvsMethod::Get, &key, &seen).await;
            assert_eq!(status, 200, "{key}");
        }
    });
}

#[test]
fn a_request_that_one_member_refuses_for_its_metadata_is_answered_by_the_member_that_has_it() {
    run(async {
        let cluster = Cluster::start_with_shards(4, Some(2), 7);
        until(3_000, "full views", async || cluster.views_are_full().await).await;
        // These two keep the first shard, and the one that lacks the write is asked first.
        cluster.part(0, 2);
        let mut keys = (0..).map(|n| format!("key{n}"));
        let map: ShardMap = cluster.nodes[2].handle().topology().map.clone();
        let own = map.shard_of_node(cluster.addresses[2]);
        let is_kept = |key: &String| Some(map.shard_of(&Key::new(key).unwrap())) == own;
        let (key, mut seen) = (keys.find(is_kept).unwrap(), Metadata::default());
        cluster.put(2, &key, "written", &mut seen).await;
        let (status, _) = cluster
            .ask_for(1, KvsMethod::Get, &key, &seen.to_json())
            .await;
        assert_eq!((status, cluster.forwards(1, "refused")), (200, 1));
    });
}

async fn deal(cluster: &Cluster, count: usize) {
    deal_at(cluster, ASKED, count).await;
}
