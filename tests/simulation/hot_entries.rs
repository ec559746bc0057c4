//! Entries that are read at one replica outlast the evictions of another.

use std::time::Duration;

use causet::core::accounting::prefixes::KeyPrefixes;
use causet::core::metadata::Metadata;
use tokio::time::{sleep, timeout};

use crate::cluster::{Cluster, run};

const STORE_BYTES: usize = 400_000;
const ROUNDS: usize = 40;

/// Writes the store's size four times over, in values of this size.
fn churn(value_bytes: usize) {
    run(async move {
        let mut cluster = Cluster::unstarted(2, 1);
        for at in 0..2 {
            cluster.settings[at].limits.store_max_bytes = STORE_BYTES as u64;
            cluster.settings[at].evict = KeyPrefixes::new(["c/"]);
            cluster.start_next();
        }
        let put = async |key: &str, bytes| {
            let value = "x".repeat(bytes);
            let metadata = &mut Metadata::default();
            let written = timeout(
                Duration::from_secs(10),
                cluster.put(0, key, &value, metadata),
            );
            written.await.expect("the cache makes room");
        };
        let hot: Vec<_> = (0..100).map(|n| format!("c/hot/{n}")).collect();
        for key in &hot {
            put(key, 100).await;
        }
        cluster.until_steady(5_000).await;
        for round in 0..ROUNDS {
            sleep(Duration::from_secs(1)).await;
            for key in &hot {
                assert!(cluster.has(1, key).await, "{key} in round {round}");
            }
            for n in 0..(STORE_BYTES / 10).div_ceil(value_bytes + 100) {
                put(&format!("c/new/{round}/{n}"), value_bytes).await;
            }
        }
        assert!(cluster.samples("causet_evictions_total")[0] > 30);
    });
}

#[test]
fn among_entries_that_are_smaller_than_their_tombstones() {
    churn(1);
}

#[test]
fn among_pages() {
    churn(3_000);
}

#[test]
fn among_entries_that_exceed_the_room_above_the_threshold() {
    churn(STORE_BYTES / 6);
}
