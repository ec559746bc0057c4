//! Reshards that meet lost memory, cuts and wrong clocks: who has seen a write reads it, is refused, or is told that it is lost.
//!
//! Two shards are kept by the nodes 0, 2, 4 and 1, 3, 5. Dealt to three, these are kept by 0, 2 and 1, 3 and 4, 5.

use std::time::Duration;

use causet::core::wire::KvsMethod;
use tokio::time::sleep;

use crate::keys::{
    Told, all_keys, deal_at, expect, keys_of, named_and_settled, overwrite, restart, settle, told,
    with_keys,
};
use crate::simulation::{Cluster, run};

const ALL: &[usize] = &[0, 1, 2, 3, 4, 5];

/// Two shards at rest, and clients that have seen all keys.
async fn two_shards() -> (Cluster, [String; 2]) {
    let (cluster, seen) = with_keys(2).await;
    let clients = named_and_settled(&cluster, seen).await;
    (cluster, clients)
}

/// The same, dealt to three and at rest again.
async fn resharded() -> (Cluster, [String; 2]) {
    let (cluster, clients) = two_shards().await;
    deal_at(&cluster, 0, 3).await;
    settle().await;
    (cluster, clients)
}

/// These nodes lose their memory in the same moment.
async fn restart_together(cluster: &mut Cluster, nodes: &[usize]) {
    for &at in nodes {
        cluster.crash(at);
        cluster.restart(at);
    }
    settle().await;
}

async fn forget(cluster: &Cluster, at: usize, nodes: &[usize]) {
    for &whom in nodes {
        let gateway = cluster.nodes[at].handle();
        gateway.remove(cluster.addresses[whom], true).await.unwrap();
    }
    settle().await;
}

#[test]
fn metadata_holds_after_every_life_that_it_names_and_every_later_one_has_ended() {
    run(async {
        let (mut cluster, clients) = resharded().await;
        for &at in ALL.iter().chain(ALL) {
            restart(&mut cluster, at).await;
        }
        expect(&cluster, ALL, &all_keys(), &clients, Told::Value(1)).await;
    });
}

#[test]
fn forgotten_nodes_bring_back_no_value_that_was_overwritten() {
    run(async {
        let (cluster, _) = with_keys(1).await;
        cluster.split(&[4, 5]);
        settle().await;
        forget(&cluster, 0, &[4, 5]).await;
        let writer = [overwrite(&cluster, 0, &all_keys()).await];
        forget(&cluster, 4, &[0, 1, 2, 3]).await;
        cluster.network.heal();
        settle().await;
        // An operator has removed each of them. The larger side is taken back first.
        for address in &cluster.addresses {
            cluster.nodes[0].handle().add(*address).await.unwrap();
        }
        settle().await;
        expect(&cluster, ALL, &all_keys(), &writer, Told::Value(2)).await;
    });
}

#[test]
fn a_write_that_was_lost_before_a_reshard_is_told_to_be_lost_after_it() {
    run(async {
        let (mut cluster, _) = two_shards().await;
        let keys = keys_of(&cluster, 0);
        cluster.cut_off(0);
        let writer = [overwrite(&cluster, 0, &keys).await];
        restart(&mut cluster, 0).await;
        cluster.network.heal();
        settle().await;
        deal_at(&cluster, 1, 3).await;
        settle().await;
        expect(&cluster, ALL, &keys, &writer, Told::Lost).await;
    });
}

#[test]
fn a_write_whose_only_copy_ends_before_the_new_keepers_have_it_is_told_to_be_lost() {
    run(async {
        let (mut cluster, _) = two_shards().await;
        let keys = keys_of(&cluster, 0);
        cluster.cut_off(0);
        let writer = [overwrite(&cluster, 0, &keys).await];
        deal_at(&cluster, 1, 1).await;
        expect(&cluster, &ALL[1..], &keys, &writer, Told::Refused).await;
        restart(&mut cluster, 0).await;
        cluster.network.heal();
        settle().await;
        expect(&cluster, ALL, &keys, &writer, Told::Lost).await;
    });
}

#[test]
fn what_all_new_keepers_of_a_shard_lose_at_once_is_told_to_be_lost() {
    run(async {
        let (mut cluster, clients) = resharded().await;
        restart_together(&mut cluster, &[4, 5]).await;
        expect(&cluster, ALL, &keys_of(&cluster, 4), &clients, Told::Lost).await;
        expect(
            &cluster,
            ALL,
            &keys_of(&cluster, 0),
            &clients,
            Told::Value(1),
        )
        .await;
    });
}

#[test]
fn clients_of_a_map_that_all_nodes_have_lost_are_told_of_the_loss_and_go_on() {
    run(async {
        let (mut cluster, _) = resharded().await;
        let writer = overwrite(&cluster, 0, &all_keys()).await;
        let clients = named_and_settled(&cluster, writer).await;
        restart_together(&mut cluster, ALL).await;
        expect(&cluster, ALL, &all_keys(), &clients, Told::Lost).await;
        for seen in clients {
            let (_, seen) = cluster.ask_for(0, KvsMethod::Put, "key0", &seen).await;
            assert_eq!(told(&cluster, 0, "key0", &seen).await, Told::Value(1));
        }
    });
}

#[test]
fn keys_that_are_dealt_anew_without_their_keepers_are_refused_until_one_of_these_is_back() {
    run(async {
        let (mut cluster, clients) = two_shards().await;
        let keys = keys_of(&cluster, 1);
        cluster.split(&[1, 3, 5]);
        settle().await;
        deal_at(&cluster, 0, 1).await;
        settle().await;
        expect(&cluster, &[0, 2, 4], &keys, &clients, Told::Refused).await;
        cluster.crash(3);
        cluster.crash(5);
        cluster.network.heal();
        settle().await;
        expect(&cluster, &[0, 1, 2, 4], &keys, &clients, Told::Value(1)).await;
    });
}

#[test]
fn the_last_keeper_that_is_up_serves_what_was_written_since_it_lost_its_memory() {
    run(async {
        let (mut cluster, clients) = resharded().await;
        let keys = keys_of(&cluster, 4);
        cluster.cut_off(5);
        restart(&mut cluster, 4).await;
        expect(&cluster, &ALL[..5], &keys, &clients, Told::Refused).await;
        let writer = [overwrite(&cluster, 4, &keys).await];
        expect(&cluster, &ALL[..5], &keys, &writer, Told::Value(2)).await;
        cluster.network.heal();
        settle().await;
        expect(&cluster, ALL, &keys, &clients, Told::Value(2)).await;
    });
}

#[test]
fn the_loss_of_a_shard_is_told_once_no_other_node_is_waited_for() {
    run(async {
        let (mut cluster, clients) = resharded().await;
        let keys = keys_of(&cluster, 4);
        cluster.crash(0);
        restart_together(&mut cluster, &[4, 5]).await;
        expect(&cluster, &ALL[1..], &keys, &clients, Told::Refused).await;
        forget(&cluster, 1, &[0]).await;
        expect(&cluster, &ALL[1..], &keys, &clients, Told::Lost).await;
    });
}

#[test]
fn keys_whose_keepers_were_all_forgotten_before_a_reshard_are_told_to_be_lost() {
    run(async {
        let (mut cluster, clients) = two_shards().await;
        let keys = keys_of(&cluster, 1);
        for at in [1, 3, 5] {
            cluster.crash(at);
        }
        settle().await;
        forget(&cluster, 0, &[1, 3, 5]).await;
        deal_at(&cluster, 0, 1).await;
        settle().await;
        expect(&cluster, &[0, 2, 4], &keys, &clients, Told::Lost).await;
    });
}

#[test]
fn no_key_reads_as_absent_while_the_map_of_nodes_that_restarted_beyond_a_cut_takes_over() {
    run(async {
        let (mut cluster, clients) = resharded().await;
        cluster.split(&[0, 1]);
        restart_together(&mut cluster, &[0, 1]).await;
        deal_at(&cluster, 0, 1).await;
        cluster.network.heal();
        for at in (0..6).cycle().take(100) {
            for key in all_keys() {
                for seen in &clients {
                    let told = told(&cluster, at, &key, seen).await;
                    assert!(
                        matches!(told, Told::Value(1) | Told::Refused),
                        "{key}: {told:?}"
                    );
                }
            }
            sleep(Duration::from_millis(100)).await;
        }
        assert_eq!(cluster.nodes[5].handle().topology().map.shard_count(), 1);
        expect(&cluster, ALL, &all_keys(), &clients, Told::Value(1)).await;
    });
}

#[test]
fn a_node_that_has_missed_two_reshards_brings_the_keys_that_it_alone_has() {
    run(async {
        let (mut cluster, clients) = resharded().await;
        cluster.crash(5);
        cluster.cut_off(4);
        settle().await;
        deal_at(&cluster, 0, 1).await;
        deal_at(&cluster, 0, 2).await;
        cluster.network.heal();
        settle().await;
        expect(&cluster, &ALL[..5], &all_keys(), &clients, Told::Value(1)).await;
    });
}

#[test]
fn nodes_that_restart_beyond_a_cut_refuse_what_they_lack_though_a_fast_clock_made_the_map() {
    run(async {
        let (mut cluster, clients) = two_shards().await;
        cluster.clocks[0].jump(50_000);
        deal_at(&cluster, 0, 3).await;
        settle().await;
        cluster.split(&[2, 3]);
        restart_together(&mut cluster, &[2, 3]).await;
        expect(&cluster, &[2, 3], &all_keys(), &clients, Told::Refused).await;
        cluster.network.heal();
        settle().await;
        expect(&cluster, ALL, &all_keys(), &clients, Told::Value(1)).await;
    });
}

/// The writer dies at each stage of the reshard, a new keeper is paused meanwhile, and another reshard may follow at once.
#[test]
fn a_write_that_one_survivor_has_reaches_all_new_keepers() {
    for after_ms in [0, 3, 30, 300, 600, 1_000] {
        for next in [None, Some(2)] {
            run(async move {
                let (mut cluster, _) = with_keys(2).await;
                let keys = keys_of(&cluster, 0);
                let gateway = cluster.nodes[1].handle().clone();
                actix_rt::spawn(async move { gateway.reshard(3).await });
                cluster
                    .network
                    .pause(cluster.addresses[5], Duration::from_secs(3));
                sleep(Duration::from_millis(after_ms)).await;
                cluster.part(0, 2);
                cluster.part(0, 5);
                let writer = [overwrite(&cluster, 0, &keys).await];
                sleep(Duration::from_millis(20)).await;
                cluster.crash(0);
                cluster.restart(0);
                if let Some(count) = next {
                    deal_at(&cluster, 1, count).await;
                }
                settle().await;
                cluster.network.heal();
                settle().await;
                expect(&cluster, ALL, &keys, &writer, Told::Value(2)).await;
            });
        }
    }
}
