//! A client learns of a lost write no later than with its first stale read, and the operator learns
//! of a shard's lost data.
//!
//! With two shards, nodes 0 and 2 own the first, and nodes 1 and 3 the second.

use std::time::Duration;

use actix_web::test::TestRequest;
use causet::core::sharding::placement::{shard_of, slot_of_str};
use serde_json::{Value, json};

use crate::cluster::{Cluster, run, until};

const TOMBSTONES_MAX: u64 = 10;

async fn wait(seconds: u64) {
    tokio::time::sleep(Duration::from_secs(seconds)).await;
}

fn key_in(shard: u32) -> String {
    let mut keys = (0..100).map(|n| format!("key{n}"));
    keys.find(|key| shard_of(slot_of_str(key), 2).0 == shard)
        .unwrap()
}

/// A client that keeps the metadata of its last response.
#[derive(Clone, Default)]
struct User {
    metadata: Value,
    /// The number of responses with `"lost"`.
    reports: usize,
}

impl User {
    /// Sends a request such as `GET /kvs`, and returns the body of its response.
    async fn send(&mut self, cluster: &Cluster, at: usize, line: &str, mut body: Value) -> Value {
        let (method, path) = line.split_once(' ').unwrap();
        body["causal-metadata"] = self.metadata.clone();
        let request = TestRequest::with_uri(path).method(method.parse().unwrap());
        let request = request.insert_header(("Prefer", "available, wait=5"));
        let (status, body) = cluster.send(at, request.set_json(body)).await;
        assert!(matches!(status, 200 | 201 | 404), "{line}: {body}");
        self.metadata = body["causal-metadata"].clone();
        self.reports += usize::from(body.get("lost").is_some());
        body
    }

    async fn get(&mut self, cluster: &Cluster, at: usize, shard: u32) -> Value {
        self.send(
            cluster,
            at,
            &format!("GET /kvs/{}", key_in(shard)),
            json!({}),
        )
        .await
    }

    async fn put(&mut self, cluster: &Cluster, at: usize, shard: u32, value: &str) {
        self.send(
            cluster,
            at,
            &format!("PUT /kvs/{}", key_in(shard)),
            json!({"value": value}),
        )
        .await;
    }

    fn entries(&self) -> usize {
        self.metadata.to_string().matches('@').count()
    }
}

/// Starts two shards, whose keys have the value "old".
async fn start() -> Cluster {
    let mut cluster = Cluster::unstarted(4, 1);
    for at in 0..4 {
        cluster.settings[at].shard_count = Some(2);
        cluster.settings[at].limits.tombstones_max = TOMBSTONES_MAX;
        cluster.start_next();
    }
    wait(3).await;
    for shard in [0, 1] {
        User::default().put(&cluster, 0, shard, "old").await;
    }
    wait(7).await;
    cluster
}

/// Returns a user whose write to the first shard has died with node 0.
async fn lose_write(cluster: &mut Cluster) -> User {
    let mut user = User::default();
    cluster.isolate(0);
    user.put(cluster, 0, 0, "new").await;
    cluster.crash(0);
    wait(3).await;
    cluster.network.heal();
    user
}

/// Makes the half with this node forget the other.
async fn exhaust_budget(cluster: &Cluster, at: usize) {
    for n in 0..4 * TOMBSTONES_MAX {
        let line = format!("DELETE /kvs/gone{n}");
        User::default()
            .send(cluster, at, &line, json!({"force": true}))
            .await;
    }
    wait(20).await;
}

async fn warnings(cluster: &Cluster, at: usize) -> String {
    let (_, status) = cluster.send(at, TestRequest::with_uri("/status")).await;
    status.get("warnings").unwrap().to_string()
}

#[test]
fn a_read_of_another_shard_does_not_hide_a_lost_write() {
    for is_forgotten in [false, true] {
        run(async move {
            let mut cluster = start().await;
            let mut user = lose_write(&mut cluster).await;
            if is_forgotten {
                let handle = cluster.nodes[1].handle();
                handle
                    .remove_member(cluster.addresses[0], true)
                    .await
                    .unwrap();
            } else {
                cluster.restart(0);
            }
            wait(10).await;
            user.get(&cluster, 1, 1).await;
            for _ in 0..2 {
                assert_eq!(user.get(&cluster, 2, 0).await["value"], "old");
                assert_eq!((user.reports, user.entries()), (1, 0));
            }
        });
    }
}

#[test]
fn a_request_to_several_shards_reports_a_loss_once() {
    run(async {
        let mut cluster = start().await;
        let user = lose_write(&mut cluster).await;
        cluster.restart(0);
        wait(10).await;
        let keys = [0, 1].map(key_in);
        let writes = keys.clone().map(|key| json!({"key": key, "value": 1}));
        for (line, body) in [
            ("GET /kvs", json!({})),
            ("GET /kvs?count=true", json!({})),
            ("POST /batch/get", json!({"keys": keys})),
            (
                "POST /batch/write",
                json!({"writes": writes, "ordered": false}),
            ),
        ] {
            let mut user = user.clone();
            for _ in 0..2 {
                user.send(&cluster, 1, line, body.clone()).await;
                assert_eq!(user.reports, 1, "{line}");
            }
        }
    });
}

#[test]
fn writers_and_readers_are_told_after_both_halves_have_forgotten_each_other() {
    run(async {
        let cluster = start().await;
        cluster.partition(&[0, 1]);
        wait(5).await;
        exhaust_budget(&cluster, 0).await;
        exhaust_budget(&cluster, 2).await;
        let mut users: [User; 3] = Default::default();
        users[0].put(&cluster, 0, 0, "new").await;
        wait(10).await;
        users[1].get(&cluster, 0, 0).await;
        users[2]
            .send(&cluster, 0, "GET /kvs?prefix=key&values=true", json!({}))
            .await;
        for user in &mut users {
            user.get(&cluster, 1, 1).await;
            let mut traveller = user.clone();
            traveller.get(&cluster, 3, 1).await;
            assert_eq!(traveller.get(&cluster, 2, 0).await["value"], "old");
            assert_eq!(traveller.reports, 1);
        }
        cluster.network.heal();
        wait(20).await;
        for user in &mut users {
            assert_eq!(user.get(&cluster, 2, 0).await["value"], "new");
            assert_eq!((user.reports, user.entries()), (0, 0));
        }
        assert!(!warnings(&cluster, 0).await.contains("lost data"));
    });
}

#[test]
fn a_half_that_was_forgotten_serves_the_users_of_the_other_who_prefer_availability() {
    run(async {
        let cluster = start().await;
        cluster.partition(&[0, 1]);
        wait(5).await;
        exhaust_budget(&cluster, 0).await;
        let mut user = User::default();
        user.get(&cluster, 0, 0).await;
        let base = user.metadata["base"].clone();
        let writes = json!({"writes": [{"key": "a", "value": 1}]});
        for (line, body) in [
            ("PUT /kvs/a", json!({"value": 1})),
            ("GET /kvs/a", json!({})),
            ("GET /kvs", json!({})),
            ("POST /batch/write", writes),
        ] {
            let response = user.send(&cluster, 2, line, body).await;
            assert_eq!(response["missing"], json!({"*": {"*": base}}), "{line}");
        }
    });
}

#[test]
fn the_loss_of_a_whole_shard_is_reported_although_another_shard_moves_the_base() {
    run(async {
        let mut cluster = start().await;
        let mut user = User::default();
        user.get(&cluster, 0, 0).await;
        for step in [Cluster::crash, Cluster::restart] {
            step(&mut cluster, 0);
            step(&mut cluster, 2);
        }
        wait(10).await;
        user.get(&cluster, 1, 1).await;
        user.get(&cluster, 3, 1).await;
        let read = user.get(&cluster, 0, 0).await;
        assert!(
            read.get("value").is_none() && read["lost"]["*"].is_array(),
            "{read}"
        );
        assert_eq!((user.reports, user.entries()), (1, 0));
        let warnings = warnings(&cluster, 0).await;
        assert!(
            warnings.contains("shard s0 lost data") && !warnings.contains("s1"),
            "{warnings}"
        );
    });
}

#[test]
fn the_status_tells_when_the_sources_of_an_unfinished_copy_started_empty() {
    run(async {
        let mut cluster = Cluster::steady(3, 0, 1).await;
        let mut metadata = causet::core::metadata::Metadata::default();
        for n in 0..1_000 {
            cluster
                .put(0, &format!("key{n}"), &"x".repeat(2_000), &mut metadata)
                .await;
        }
        wait(1).await;
        cluster.crash(2);
        cluster.network.slow_down_copies(Some(500_000));
        cluster.restart(2);
        until(10_000, "a first page", async || {
            cluster.digest(2).await.summary.keys > 0
        })
        .await;
        assert!(!warnings(&cluster, 0).await.contains("lost data"));
        for step in [Cluster::crash, Cluster::restart] {
            step(&mut cluster, 0);
            step(&mut cluster, 1);
        }
        wait(150).await;
        assert!((1..1_000).contains(&cluster.digest(0).await.summary.keys));
        let warnings = warnings(&cluster, 0).await;
        assert!(warnings.contains("shard s0 lost data 2 min"), "{warnings}");
    });
}

#[test]
fn a_healthy_cluster_drops_the_stable_entries_of_all_shards() {
    run(async {
        let cluster = start().await;
        let mut user = User::default();
        for (at, shard) in [(0, 0), (1, 1), (2, 0), (3, 1)] {
            user.put(&cluster, at, shard, "new").await;
        }
        assert_eq!(user.entries(), 4);
        wait(7).await;
        user.get(&cluster, 1, 1).await;
        assert_eq!(user.entries(), 0);
    });
}

/// A reader of the second shard inherits an entry from each run of node 0, and can confirm none.
fn check_metadata_over(restarts: usize) {
    run(async move {
        let mut cluster = start().await;
        let mut reader = User::default();
        let mut writer = User::default();
        for _ in 0..restarts {
            writer.put(&cluster, 0, 0, "cause").await;
            writer.put(&cluster, 1, 1, "effect").await;
            reader.get(&cluster, 1, 1).await;
            assert!(
                reader.entries() <= 20 && writer.entries() <= 4,
                "{}",
                reader.metadata
            );
            wait(1).await;
            cluster.crash(0);
            cluster.restart(0);
            wait(1).await;
        }
        wait(7).await;
        reader.get(&cluster, 1, 1).await;
        assert_eq!(reader.entries(), 16);
        assert!(!warnings(&cluster, 0).await.contains("lost data"));
        let mut checked = reader.clone();
        checked.get(&cluster, 0, 0).await;
        assert_eq!((checked.reports, checked.entries()), (0, 0));
        for clock in &cluster.clocks {
            clock.jump(10 * 86_400_000);
        }
        wait(10).await;
        reader.get(&cluster, 1, 1).await;
        assert_eq!(reader.entries(), 0);
    });
}

#[test]
fn unconfirmed_entries_are_bounded_in_number_and_age() {
    check_metadata_over(25);
}

mod long {
    #[test]
    #[ignore = "second tier"]
    fn metadata_stays_bounded_over_a_thousand_restarts() {
        super::check_metadata_over(1_000);
    }
}
