//! Tests that combine reshards with crashes, partitions and wrong clocks. If a client has seen a
//! write, a node must return that write, refuse the read, or report the write as lost.
//!
//! With two shards, the owners are nodes {0, 2, 4} and {1, 3, 5}. After a reshard to three, they
//! are {0, 2}, {1, 3} and {4, 5}.

use std::time::Duration;

use causet::core::id::ShardId;
use causet::core::wire::forward::KvsMethod;
use causet::service::{ServiceError, admin};
use tokio::time::sleep;

use crate::cluster::{Cluster, run};
use crate::keys::{
    ReadResult, all_keys, expect_reads, forget, keys_of, metadata_forms, overwrite, read_key,
    reshard_at, restart, settle, with_keys,
};

const ALL: &[usize] = &[0, 1, 2, 3, 4, 5];

/// Returns a cluster of two shards that has finished replicating, and the metadata of clients that
/// have seen all keys.
async fn two_shards() -> (Cluster, [String; 2]) {
    let (cluster, metadata) = with_keys(2).await;
    let clients = metadata_forms(&cluster, metadata).await;
    (cluster, clients)
}

/// Like [`two_shards`], but the cluster has then completed a reshard to three shards.
async fn resharded() -> (Cluster, [String; 2]) {
    let (cluster, clients) = two_shards().await;
    reshard_at(&cluster, 0, 3).await;
    settle().await;
    (cluster, clients)
}

/// Crashes and restarts these nodes at the same instant, so that they all lose their memory.
async fn restart_together(cluster: &mut Cluster, nodes: &[usize]) {
    for &at in nodes {
        cluster.crash(at);
        cluster.restart(at);
    }
    settle().await;
}

#[test]
fn metadata_stays_satisfiable_after_every_node_has_restarted_twice() {
    run(async {
        let (mut cluster, clients) = resharded().await;
        for &at in ALL.iter().chain(ALL) {
            restart(&mut cluster, at).await;
        }
        expect_reads(&cluster, ALL, &all_keys(), &clients, ReadResult::Value(1)).await;
    });
}

#[test]
fn forgotten_nodes_bring_back_no_value_that_was_overwritten() {
    run(async {
        let (cluster, _) = with_keys(1).await;
        cluster.partition(&[4, 5]);
        settle().await;
        forget(&cluster, 0, &[4, 5]).await;
        let writer = [overwrite(&cluster, 0, &all_keys()).await];
        forget(&cluster, 4, &[0, 1, 2, 3]).await;
        cluster.network.heal();
        settle().await;
        // Forgetting removed every node from some view. Add the larger side back first.
        for address in &cluster.addresses {
            cluster.nodes[0]
                .handle()
                .add_member(*address)
                .await
                .unwrap();
        }
        settle().await;
        expect_reads(&cluster, ALL, &all_keys(), &writer, ReadResult::Value(2)).await;
    });
}

#[test]
fn a_write_lost_before_a_reshard_is_reported_lost_after_it() {
    run(async {
        let (mut cluster, _) = two_shards().await;
        let keys = keys_of(&cluster, 0);
        cluster.isolate(0);
        let writer = [overwrite(&cluster, 0, &keys).await];
        restart(&mut cluster, 0).await;
        cluster.network.heal();
        settle().await;
        reshard_at(&cluster, 1, 3).await;
        settle().await;
        expect_reads(&cluster, ALL, &keys, &writer, ReadResult::Lost).await;
    });
}

#[test]
fn a_write_whose_only_copy_is_destroyed_before_the_handoff_is_reported_lost() {
    run(async {
        let (mut cluster, _) = two_shards().await;
        let keys = keys_of(&cluster, 0);
        cluster.isolate(0);
        let writer = [overwrite(&cluster, 0, &keys).await];
        reshard_at(&cluster, 1, 1).await;
        expect_reads(&cluster, &ALL[1..], &keys, &writer, ReadResult::Refused).await;
        restart(&mut cluster, 0).await;
        cluster.network.heal();
        settle().await;
        expect_reads(&cluster, ALL, &keys, &writer, ReadResult::Lost).await;
    });
}

#[test]
fn keys_whose_new_owners_all_crash_at_once_are_reported_lost() {
    run(async {
        let (mut cluster, clients) = resharded().await;
        restart_together(&mut cluster, &[4, 5]).await;
        expect_reads(
            &cluster,
            ALL,
            &keys_of(&cluster, 4),
            &clients,
            ReadResult::Lost,
        )
        .await;
        expect_reads(
            &cluster,
            ALL,
            &keys_of(&cluster, 0),
            &clients,
            ReadResult::Value(1),
        )
        .await;
    });
}

#[test]
fn after_all_nodes_lose_the_shard_map_clients_get_a_loss_report_and_can_continue() {
    run(async {
        let (mut cluster, _) = resharded().await;
        let writer = overwrite(&cluster, 0, &all_keys()).await;
        let clients = metadata_forms(&cluster, writer).await;
        restart_together(&mut cluster, ALL).await;
        expect_reads(&cluster, ALL, &all_keys(), &clients, ReadResult::Lost).await;
        for metadata in clients {
            let (_, metadata) = cluster
                .send_simple(0, KvsMethod::Put, "key0", &metadata)
                .await;
            assert_eq!(
                read_key(&cluster, 0, "key0", &metadata).await,
                ReadResult::Value(1)
            );
        }
    });
}

#[test]
fn a_reshard_without_the_owners_of_a_shard_is_refused_until_one_owner_returns() {
    run(async {
        let (mut cluster, clients) = two_shards().await;
        let keys = keys_of(&cluster, 1);
        cluster.partition(&[1, 3, 5]);
        settle().await;
        let outcome = admin::reshard(cluster.nodes[0].handle(), 1).await;
        assert_eq!(outcome, Err(ServiceError::ShardDown(ShardId(1))));
        expect_reads(&cluster, &[0, 2, 4], &keys, &clients, ReadResult::Refused).await;
        cluster.crash(3);
        cluster.crash(5);
        cluster.network.heal();
        settle().await;
        reshard_at(&cluster, 0, 1).await;
        expect_reads(
            &cluster,
            &[0, 1, 2, 4],
            &keys,
            &clients,
            ReadResult::Value(1),
        )
        .await;
    });
}

#[test]
fn the_only_reachable_owner_serves_the_writes_made_since_it_lost_its_memory() {
    run(async {
        let (mut cluster, clients) = resharded().await;
        let keys = keys_of(&cluster, 4);
        cluster.isolate(5);
        restart(&mut cluster, 4).await;
        expect_reads(&cluster, &ALL[..5], &keys, &clients, ReadResult::Refused).await;
        let writer = [overwrite(&cluster, 4, &keys).await];
        expect_reads(&cluster, &ALL[..5], &keys, &writer, ReadResult::Value(2)).await;
        cluster.network.heal();
        settle().await;
        expect_reads(&cluster, ALL, &keys, &clients, ReadResult::Value(2)).await;
    });
}

#[test]
fn the_loss_of_a_shard_is_reported_once_no_other_node_is_awaited() {
    run(async {
        let (mut cluster, clients) = resharded().await;
        let keys = keys_of(&cluster, 4);
        cluster.crash(0);
        restart_together(&mut cluster, &[4, 5]).await;
        expect_reads(&cluster, &ALL[1..], &keys, &clients, ReadResult::Refused).await;
        forget(&cluster, 1, &[0]).await;
        expect_reads(&cluster, &ALL[1..], &keys, &clients, ReadResult::Lost).await;
    });
}

#[test]
fn keys_whose_owners_were_all_forgotten_before_a_reshard_are_reported_lost() {
    run(async {
        let (mut cluster, clients) = two_shards().await;
        let keys = keys_of(&cluster, 1);
        for at in [1, 3, 5] {
            cluster.crash(at);
        }
        settle().await;
        forget(&cluster, 0, &[1, 3, 5]).await;
        reshard_at(&cluster, 0, 1).await;
        settle().await;
        expect_reads(&cluster, &[0, 2, 4], &keys, &clients, ReadResult::Lost).await;
    });
}

#[test]
fn no_key_reads_as_absent_while_a_map_from_partitioned_restarted_nodes_takes_over() {
    run(async {
        let (mut cluster, clients) = resharded().await;
        cluster.partition(&[0, 1]);
        restart_together(&mut cluster, &[0, 1]).await;
        reshard_at(&cluster, 0, 1).await;
        cluster.network.heal();
        for at in (0..6).cycle().take(100) {
            for key in all_keys() {
                for metadata in &clients {
                    let result = read_key(&cluster, at, &key, metadata).await;
                    assert!(
                        matches!(result, ReadResult::Value(1) | ReadResult::Refused),
                        "{key}: {result:?}"
                    );
                }
            }
            sleep(Duration::from_millis(100)).await;
        }
        assert_eq!(cluster.nodes[5].handle().topology().map.shard_count(), 1);
        expect_reads(&cluster, ALL, &all_keys(), &clients, ReadResult::Value(1)).await;
    });
}

#[test]
fn a_node_that_missed_two_reshards_hands_off_the_writes_that_only_it_has() {
    run(async {
        let (cluster, _) = resharded().await;
        let keys = keys_of(&cluster, 4);
        cluster.isolate(4);
        let writer = [overwrite(&cluster, 4, &keys).await];
        settle().await;
        reshard_at(&cluster, 0, 1).await;
        reshard_at(&cluster, 0, 2).await;
        cluster.network.heal();
        settle().await;
        expect_reads(&cluster, ALL, &keys, &writer, ReadResult::Value(2)).await;
    });
}

#[test]
fn partitioned_restarted_nodes_refuse_keys_they_lack_even_if_a_fast_clock_made_the_map() {
    run(async {
        let (mut cluster, clients) = two_shards().await;
        cluster.clocks[0].jump(50_000);
        reshard_at(&cluster, 0, 3).await;
        settle().await;
        cluster.partition(&[2, 3]);
        restart_together(&mut cluster, &[2, 3]).await;
        expect_reads(
            &cluster,
            &[2, 3],
            &all_keys(),
            &clients,
            ReadResult::Refused,
        )
        .await;
        cluster.network.heal();
        settle().await;
        expect_reads(&cluster, ALL, &all_keys(), &clients, ReadResult::Value(1)).await;
    });
}

/// A node accepts writes during a reshard and then crashes, while one new owner is paused. The test
/// repeats this at each stage of the reshard, with and without a second reshard right after the
/// crash.
#[test]
fn a_write_that_one_survivor_has_reaches_all_new_owners() {
    for after_ms in [0, 3, 30, 300, 600, 1_000] {
        for next in [None, Some(2)] {
            run(async move {
                let (mut cluster, _) = with_keys(2).await;
                let keys = keys_of(&cluster, 0);
                let handle = cluster.nodes[1].handle().clone();
                actix_rt::spawn(async move { admin::reshard(&handle, 3).await });
                cluster
                    .network
                    .pause(cluster.addresses[5], Duration::from_secs(3));
                sleep(Duration::from_millis(after_ms)).await;
                cluster.block_link(0, 2);
                cluster.block_link(0, 5);
                let writer = [overwrite(&cluster, 0, &keys).await];
                sleep(Duration::from_millis(20)).await;
                cluster.crash(0);
                cluster.restart(0);
                if let Some(count) = next {
                    reshard_at(&cluster, 1, count).await;
                }
                settle().await;
                cluster.network.heal();
                settle().await;
                expect_reads(&cluster, ALL, &keys, &writer, ReadResult::Value(2)).await;
            });
        }
    }
}
