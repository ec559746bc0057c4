//! A cut lasts beyond the budget for tombstones, so that one side forgets the other. The heal ends
//! no login, and brings back no invalidated value.

use std::ops::Range;
use std::time::Duration;

use actix_web::test::TestRequest;
use causet::core::accounting::prefixes::KeyPrefixes;
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::cluster::{Cluster, run};

const TOMBSTONES_MAX: u64 = 100;
const LOGIN_TTL: u64 = 20;
const DAY_MS: i64 = 86_400_000;

async fn start(size: u8, store_max_bytes: u64) -> Cluster {
    let mut cluster = Cluster::unstarted(size, 1);
    for at in 0..size.into() {
        let settings = &mut cluster.settings[at];
        settings.limits.tombstones_max = TOMBSTONES_MAX;
        settings.limits.store_max_bytes = store_max_bytes;
        settings.evict = KeyPrefixes::new(["cache:"]);
        cluster.start_next();
    }
    wait(10).await;
    cluster
}

async fn wait(seconds: u64) {
    sleep(Duration::from_secs(seconds)).await;
}

fn keys(prefix: &str, numbers: Range<u64>) -> Vec<String> {
    numbers.map(|n| format!("{prefix}:{n}")).collect()
}

/// Sends one request for each key, and returns the statuses.
async fn send(
    cluster: &Cluster,
    at: usize,
    method: &str,
    keys: &[String],
    body: &Value,
) -> Vec<u16> {
    let request = |key| {
        let request = TestRequest::with_uri(&format!("/kvs/{key}"));
        request.method(method.parse().unwrap()).set_json(body)
    };
    let responses = cluster
        .send_together(at, keys.iter().map(request).collect())
        .await;
    responses.into_iter().map(|(status, _)| status).collect()
}

async fn write(cluster: &Cluster, at: usize, method: &str, keys: &[String], body: Value) {
    let statuses = send(cluster, at, method, keys, &body).await;
    assert!(
        statuses.iter().all(|it| matches!(it, 200 | 201)),
        "{statuses:?}"
    );
}

async fn expect_everywhere(cluster: &Cluster, keys: &[String], status: u16) {
    for at in 0..cluster.nodes.len() {
        let statuses = send(cluster, at, "GET", keys, &json!({})).await;
        assert_eq!(statuses, vec![status; keys.len()], "at node {at}");
    }
}

/// Fills the budget of node 0 with short-lived keys, until it has forgotten a member and collected.
async fn exhaust_budget(cluster: &Cluster, prefix: &str) {
    let brief = keys(prefix, 1_000..1_000 + 2 * TOMBSTONES_MAX);
    write(cluster, 0, "PUT", &brief, json!({"value": 1, "ttl": 1})).await;
    wait(30).await;
    assert!(has_away_member(cluster));
}

fn has_away_member(cluster: &Cluster) -> bool {
    !cluster.samples("causet_member_away").is_empty()
}

async fn heal(cluster: &Cluster) {
    cluster.network.heal();
    wait(30).await;
    assert!(!has_away_member(cluster));
    assert_eq!(cluster.digest(0).await.summary.tombstones, 0);
}

/// Creates logins of each shape: a PUT, a PUT that was touched, and a patch.
async fn log_in(cluster: &Cluster, count: u64) -> Vec<String> {
    let logins = keys("login", 0..count);
    let (patched, put) = logins.split_at(logins.len() / 3);
    write(
        cluster,
        0,
        "PATCH",
        patched,
        json!({"fields": {"user": 1}, "ttl": LOGIN_TTL}),
    )
    .await;
    write(
        cluster,
        0,
        "PUT",
        put,
        json!({"value": {"user": 1}, "ttl": LOGIN_TTL}),
    )
    .await;
    write(
        cluster,
        0,
        "PATCH",
        &put[patched.len()..],
        json!({"expire": LOGIN_TTL}),
    )
    .await;
    wait(1).await;
    logins
}

#[test]
fn logins_stay_although_an_idle_node_has_seen_them_expire_and_has_forgotten_the_other() {
    run(async {
        let cluster = start(2, 10_000_000).await;
        let logins = log_in(&cluster, 300).await;
        cluster.isolate(0);
        write(&cluster, 1, "PATCH", &logins, json!({"expire": 3_600})).await;
        wait(60).await;
        assert!(has_away_member(&cluster));
        heal(&cluster).await;
        expect_everywhere(&cluster, &logins, 200).await;
    });
}

#[test]
fn the_logins_of_an_isolated_replica_and_all_logouts_outlast_the_others_cache_traffic() {
    run(async {
        let cluster = start(3, 10_000_000).await;
        let logins = log_in(&cluster, 22).await;
        cluster.isolate(2);
        write(&cluster, 2, "PATCH", &logins, json!({"expire": 3_600})).await;
        let (active, logged_out) = logins.split_at(20);
        write(&cluster, 0, "DELETE", logged_out, json!({"force": true})).await;
        exhaust_budget(&cluster, "cache").await;
        heal(&cluster).await;
        expect_everywhere(&cluster, active, 200).await;
        expect_everywhere(&cluster, logged_out, 404).await;
    });
}

#[test]
fn keys_from_after_the_cut_are_collected_while_a_member_is_away() {
    run(async {
        let cluster = start(2, 10_000_000).await;
        cluster.isolate(0);
        wait(7).await;
        exhaust_budget(&cluster, "rate").await;
        assert_eq!(cluster.digest(0).await.summary.tombstones, 0);
    });
}

#[test]
fn an_invalidated_cache_entry_does_not_return_after_its_new_value_was_evicted() {
    run(async {
        let cluster = start(2, 100_000).await;
        let page = keys("cache", 0..1);
        cluster.isolate(0);
        write(&cluster, 1, "PUT", &page, json!({"value": "old"})).await;
        wait(1).await;
        write(&cluster, 0, "DELETE", &page, json!({"force": true})).await;
        write(&cluster, 0, "PUT", &page, json!({"value": "new"})).await;
        for other in keys("cache", 1..400) {
            write(
                &cluster,
                0,
                "PUT",
                &[other],
                json!({"value": "x".repeat(1_000)}),
            )
            .await;
            sleep(Duration::from_millis(150)).await;
        }
        assert!(has_away_member(&cluster) && !cluster.has(0, &page[0]).await);
        heal(&cluster).await;
        expect_everywhere(&cluster, &page, 404).await;
    });
}

#[test]
fn a_node_that_has_forgotten_the_other_erases_nothing_by_its_wrong_clock() {
    run(async {
        let cluster = start(2, 10_000_000).await;
        let older = keys("session", 0..50);
        let newer = keys("session", 50..100);
        write(
            &cluster,
            0,
            "PUT",
            &older,
            json!({"value": 1, "ttl": 3_600}),
        )
        .await;
        wait(1).await;
        cluster.isolate(0);
        exhaust_budget(&cluster, "rate").await;
        write(
            &cluster,
            0,
            "PUT",
            &newer,
            json!({"value": 1, "ttl": 3_600}),
        )
        .await;
        cluster.clocks[0].jump(DAY_MS);
        wait(6).await;
        cluster.clocks[0].jump(-DAY_MS);
        heal(&cluster).await;
        expect_everywhere(&cluster, &[older, newer].concat(), 200).await;
    });
}

#[test]
fn either_of_two_regions_keeps_taking_cache_writes_counters_and_logins() {
    for (lost, survivor) in [([0, 1], 2), ([2, 3], 0)] {
        run(async move {
            let mut cluster = start(4, 400_000).await;
            for node in lost {
                cluster.crash(node);
            }
            for second in 0..100 {
                let new = |prefix, count: u64| keys(prefix, count * second..count * (second + 1));
                write(
                    &cluster,
                    survivor,
                    "PUT",
                    &new("cache", 5),
                    json!({"value": "x".repeat(1_000)}),
                )
                .await;
                write(
                    &cluster,
                    survivor,
                    "PATCH",
                    &new("rate", 10),
                    json!({"increment": 1, "ttl": 1}),
                )
                .await;
                write(
                    &cluster,
                    survivor,
                    "PUT",
                    &new("login", 1),
                    json!({"value": 1, "ttl": LOGIN_TTL}),
                )
                .await;
                wait(1).await;
            }
            assert!(has_away_member(&cluster));
        });
    }
}
