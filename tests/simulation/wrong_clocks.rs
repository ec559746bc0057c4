//! One of three nodes has a clock that is wrong by a day. No key expires early, and keys written
//! later expire after their TTL.

use std::time::Duration;

use causet::core::wire::forward::KvsMethod;
use tokio::time::sleep;

use crate::cluster::{Cluster, request_with, run};
use crate::keys::{ReadResult, all_keys, expect_reads, overwrite, settle, with_keys_on};

const DAY_MS: i64 = 86_400_000;
const ALL: &[usize] = &[0, 1, 2];

/// Writes the value 1 with a TTL of `seconds`, and returns the writing client's metadata.
async fn put_for(cluster: &Cluster, at: usize, key: &str, seconds: u64) -> String {
    let value = format!(r#"1,"ttl":{seconds}"#);
    let put = request_with(KvsMethod::Put, key, Some(&value), "null");
    let (status, body) = cluster.send(at, put).await;
    assert!(matches!(status, 200 | 201), "{body}");
    body["causal-metadata"].to_string()
}

/// Returns a cluster of three replicas. It holds the test keys, which expire in an hour.
async fn with_expiring_keys() -> Cluster {
    let (cluster, _) = with_keys_on(3, None).await;
    for key in all_keys() {
        put_for(&cluster, 0, &key, 3_600).await;
    }
    settle().await;
    cluster
}

fn overruled_seconds(cluster: &Cluster, at: usize) -> i64 {
    let metrics = cluster.nodes[at].handle().metrics_text();
    let mut lines = metrics.lines();
    let sample = lines.find_map(|it| it.strip_prefix("causet_clock_overruled_seconds "));
    sample.unwrap().parse().unwrap()
}

/// Asserts that the preloaded keys have not expired for any of `clients`. Also asserts that a new
/// key expires after its TTL.
async fn expect_right_expiry(cluster: &Cluster, clients: &[String]) {
    expect_reads(cluster, ALL, &all_keys(), clients, ReadResult::Value(1)).await;
    let brief = ["brief".to_owned()];
    for &at in ALL {
        let writer = [put_for(cluster, at, &brief[0], 5).await];
        sleep(Duration::from_secs(4)).await;
        expect_reads(cluster, ALL, &brief, &writer, ReadResult::Value(1)).await;
        sleep(Duration::from_secs(2)).await;
        expect_reads(cluster, ALL, &brief, &writer, ReadResult::Absent).await;
    }
}

async fn write_at(cluster: &Cluster, at: usize) -> [String; 2] {
    let writer = overwrite(cluster, at, &["other".to_owned()]).await;
    ["null".to_owned(), writer]
}

#[test]
fn a_clock_that_jumps_is_overruled_until_it_is_corrected() {
    for by_ms in [DAY_MS, -DAY_MS] {
        run(async move {
            let cluster = with_expiring_keys().await;
            cluster.clocks[2].jump(by_ms);
            let clients = write_at(&cluster, 2).await;
            settle().await;
            expect_right_expiry(&cluster, &clients).await;
            assert!(overruled_seconds(&cluster, 2).abs_diff(by_ms / 1_000) <= 1);
            assert_eq!(overruled_seconds(&cluster, 0), 0);

            cluster.clocks[2].jump(-by_ms);
            settle().await;
            expect_right_expiry(&cluster, &clients).await;
            assert_eq!(overruled_seconds(&cluster, 2), 0);
            settle().await;
            assert_eq!(cluster.digest(0).await.summary.tombstones, 0);
        });
    }
}

#[test]
fn a_node_that_starts_with_a_wrong_clock_is_overruled() {
    run(async {
        let mut cluster = with_expiring_keys().await;
        cluster.crash(2);
        cluster.clocks[2].jump(DAY_MS);
        cluster.restart(2);
        settle().await;
        let clients = write_at(&cluster, 2).await;
        settle().await;
        expect_right_expiry(&cluster, &clients).await;
    });
}

/// An isolated node has no peers to compare clocks with, so it trusts its wrong clock and dates its
/// writes a day ahead.
#[test]
fn an_isolated_node_with_a_wrong_clock_removes_no_value_and_hides_none_elsewhere() {
    run(async {
        let cluster = with_expiring_keys().await;
        cluster.isolate(2);
        settle().await;
        cluster.clocks[2].jump(DAY_MS);
        let clients = write_at(&cluster, 2).await;
        settle().await;
        cluster.network.heal();
        settle().await;
        expect_right_expiry(&cluster, &clients).await;
    });
}
