//! Three nodes go through partitions, crashes and recovery. Also checks that the same seed
//! reproduces the same history.

use std::time::Duration;

use causet::core::metadata::Metadata;
use causet::core::request::ClientRefusal;

use crate::cluster::{Cluster, run, until};

const A: usize = 0;
const B: usize = 1;
const C: usize = 2;

async fn pause(ms: u64) {
    tokio::time::sleep(Duration::from_millis(ms)).await;
}

/// Cuts one node off from the others and then reconnects it. Returns the number of network events
/// and their hash.
async fn scenario(seed: u64) -> (u64, u64) {
    let cluster = Cluster::start(3, seed);
    let mut alice = Metadata::default();
    cluster.put(A, "lunch", "where?", &mut alice).await;
    cluster.until_steady(3_000).await;
    until(100, "the push", async || {
        cluster.get(C, "lunch", &mut alice.clone()).await == Ok(Some("where?".to_owned()))
    })
    .await;

    cluster.isolate(C);
    pause(1_000).await;
    let before_the_partition = alice.clone();
    cluster.put(A, "lunch", "noodles", &mut alice).await;
    let mut carol = Metadata::default();
    cluster.put(C, "lunch", "soup", &mut carol).await;
    cluster.put(C, "rain", "yes", &mut carol).await;
    let gone = until(5_000, "gone from the views", async || {
        cluster.view(A).await.len() == 2 && cluster.view(C).await.len() == 1
    });
    gone.await;

    cluster.network.heal();
    until(1_000, "back in the views", async || {
        cluster.views_are_full().await
    })
    .await;
    for waited in [1_000, 1_000] {
        pause(waited).await;
        let refused = cluster.get(C, "lunch", &mut alice.clone()).await;
        assert!(
            matches!(refused, Err(ClientRefusal::UnmetDependencies { .. })),
            "{refused:?}"
        );
        let old = cluster
            .get(C, "lunch", &mut before_the_partition.clone())
            .await;
        assert_eq!(old, Ok(Some("soup".to_owned())));
    }
    until(2_900, "converged", async || cluster.has_converged().await).await;

    let at_a = cluster.get(A, "lunch", &mut Metadata::default()).await;
    let at_c = cluster.get(C, "lunch", &mut Metadata::default()).await;
    assert!(matches!(at_a, Ok(Some(_))), "{at_a:?}");
    assert_eq!(at_a, at_c, "concurrent writes resolve to the same version");
    let rain = cluster.get(B, "rain", &mut Metadata::default()).await;
    assert_eq!(rain, Ok(Some("yes".to_owned())));
    cluster.network.history()
}

#[test]
fn the_same_seed_gives_the_same_history_three_times() {
    let first = run(scenario(7));
    assert!(first.0 > 100, "too few network events: {first:?}");
    assert_eq!(run(scenario(7)), first);
    assert_eq!(run(scenario(7)), first);
    assert_ne!(run(scenario(8)), first);
}

#[test]
fn a_crashed_node_returns_with_a_new_generation_and_catches_up() {
    run(async {
        let mut cluster = Cluster::start(3, 3);
        let mut metadata = Metadata::default();
        cluster.put(C, "a", "1", &mut metadata).await;
        cluster.put(C, "b", "2", &mut metadata).await;
        cluster.until_steady(3_000).await;
        until(3_000, "known", async || cluster.has_converged().await).await;
        cluster.crash(C);
        until(5_000, "gone", async || {
            cluster.view(A).await.len() == 2 && cluster.view(B).await.len() == 2
        })
        .await;
        cluster.put(A, "c", "3", &mut metadata).await;
        cluster.restart(C);
        until(3_000, "back", async || cluster.views_are_full().await).await;
        until(3_000, "caught up", async || cluster.has_converged().await).await;
        for (key, value) in [("a", "1"), ("b", "2"), ("c", "3")] {
            let got = cluster.get(C, key, &mut metadata.clone()).await;
            assert_eq!(got, Ok(Some(value.to_owned())), "{key}");
        }
        cluster.put(C, "a", "4", &mut metadata).await;
        until(100, "its writes are taken", async || {
            cluster.has_converged().await
        })
        .await;
    });
}

#[test]
fn a_write_that_only_a_third_replica_has_is_relayed_by_it() {
    run(async {
        let mut cluster = Cluster::start(3, 5);
        cluster.until_steady(3_000).await;
        // C misses A's write, and A crashes before C is reconnected.
        cluster.isolate(C);
        pause(1_500).await;
        let mut metadata = Metadata::default();
        cluster.put(A, "will", "to B", &mut metadata).await;
        until(100, "B has it", async || {
            cluster.get(B, "will", &mut metadata.clone()).await == Ok(Some("to B".to_owned()))
        })
        .await;
        cluster.crash(A);
        cluster.network.heal();
        until(5_500, "C has it from B", async || {
            cluster.get(C, "will", &mut metadata.clone()).await == Ok(Some("to B".to_owned()))
        })
        .await;
    });
}
