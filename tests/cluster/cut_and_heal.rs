//! Three nodes through a cut and a heal, a crash and a return: what clients see, and the same
//! history from the same seed.

use std::time::Duration;

use causet::core::causality::metadata::Metadata;
use causet::messages::causality::ClientRefusal;

use crate::simulation::{Cluster, run, until};

const A: usize = 0;
const B: usize = 1;
const C: usize = 2;

async fn pause(ms: u64) {
    tokio::time::sleep(Duration::from_millis(ms)).await;
}

/// The story that is told several times; returns the count and the hash of all that passed the network.
async fn story(seed: u64) -> (u64, u64) {
    let cluster = Cluster::start(3, seed);
    let mut alice = Metadata::default();
    cluster.put(A, "lunch", "where?", &mut alice).await;
    until(3_000, "full views", async || cluster.views_are_full().await).await;
    until(100, "the push", async || {
        cluster.get(C, "lunch", &mut alice.clone()).await == Ok(Some("where?".to_owned()))
    })
    .await;

    cluster.cut_off(C);
    pause(1_000).await;
    let before_the_cut = alice.clone();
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
        let old = cluster.get(C, "lunch", &mut before_the_cut.clone()).await;
        assert_eq!(old, Ok(Some("soup".to_owned())));
    }
    until(2_900, "converged", async || cluster.agrees().await).await;

    let at_a = cluster.get(A, "lunch", &mut Metadata::default()).await;
    let at_c = cluster.get(C, "lunch", &mut Metadata::default()).await;
    assert_eq!(at_a, at_c, "concurrent writes have one winner");
    let rain = cluster.get(B, "rain", &mut Metadata::default()).await;
    assert_eq!(rain, Ok(Some("yes".to_owned())));
    cluster.network.history()
}

#[test]
fn the_same_seed_gives_the_same_history_three_times() {
    let first = run(story(7));
    assert!(first.0 > 100, "something happened: {first:?}");
    assert_eq!(run(story(7)), first);
    assert_eq!(run(story(7)), first);
    assert_ne!(run(story(8)), first);
}

#[test]
fn a_crashed_node_returns_with_a_new_life_and_catches_up() {
    run(async {
        let mut cluster = Cluster::start(3, 3);
        let mut seen = Metadata::default();
        cluster.put(C, "a", "1", &mut seen).await;
        cluster.put(C, "b", "2", &mut seen).await;
        until(3_000, "full views", async || cluster.views_are_full().await).await;
        until(3_000, "known", async || cluster.agrees().await).await;
        cluster.crash(C);
        until(5_000, "gone", async || {
            cluster.view(A).await.len() == 2 && cluster.view(B).await.len() == 2
        })
        .await;
        cluster.put(A, "c", "3", &mut seen).await;
        cluster.restart(C);
        until(3_000, "back", async || cluster.views_are_full().await).await;
        until(3_000, "caught up", async || cluster.agrees().await).await;
        for (key, value) in [("a", "1"), ("b", "2"), ("c", "3")] {
            let got = cluster.get(C, key, &mut seen.clone()).await;
            assert_eq!(got, Ok(Some(value.to_owned())), "{key}");
        }
        cluster.put(C, "a", "4", &mut seen).await;
        until(100, "its writes are taken", async || cluster.agrees().await).await;
    });
}

#[test]
fn a_write_that_only_a_third_replica_has_is_relayed_by_it() {
    run(async {
        let mut cluster = Cluster::start(3, 5);
        until(3_000, "full views", async || cluster.views_are_full().await).await;
        // C misses the write of A; A is gone before C is back.
        cluster.cut_off(C);
        pause(1_500).await;
        let mut seen = Metadata::default();
        cluster.put(A, "will", "to B", &mut seen).await;
        until(100, "B has it", async || {
            cluster.get(B, "will", &mut seen.clone()).await == Ok(Some("to B".to_owned()))
        })
        .await;
        cluster.crash(A);
        cluster.network.heal();
        until(5_500, "C has it from B", async || {
            cluster.get(C, "will", &mut seen.clone()).await == Ok(Some("to B".to_owned()))
        })
        .await;
    });
}
