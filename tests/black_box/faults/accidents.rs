//! No node destroys data by itself after an ordinary accident with disks, partitions or clocks
//! (protocol §8 and §15).
//!
//! Each test stages one accident with real processes, waits until the cluster has settled, and
//! compares its complete contents with the acknowledged writes.

use std::ops::Range;
use std::time::Duration;

use serde_json::{Value, json};

use crate::support::contents::{Contents, assert_lists, assert_serves, await_settled};
use crate::support::fake_clock::FakeClock;
use crate::support::files::{TempDir, path_in, temp_dir};
use crate::support::outages::await_cut;
use crate::support::shards::shard_of_node;
use crate::support::waiting::now;
use crate::support::{
    Cluster, Metadata, Replica, ReplicaBuilder, Request, TIMEOUT, always, eventually, timeouts,
    tools, until,
};

const HOUR_SECONDS: f64 = 3_600.0;
const DAY_SECONDS: i64 = 86_400;

/// How long a test leaves a replica's clock wrong before correcting it.
const JUMP: Duration = Duration::from_secs(2);

/// A client that records its acknowledged writes.
struct Session {
    metadata: Metadata,
    contents: Contents,
}

impl Session {
    fn new() -> Self {
        Self {
            metadata: Metadata::none(),
            contents: Contents::new(),
        }
    }

    /// Creates `key`, with a TTL in seconds if one is given.
    #[track_caller]
    fn create(&mut self, replica: &Replica, key: &str, ttl: Option<f64>) {
        let value = json!(format!("value of {key}"));
        self.metadata = create(
            replica,
            key,
            &json!({"value": value, "ttl": ttl}),
            &self.metadata,
        );
        self.contents.insert(key.to_owned(), value);
    }

    /// Creates the keys that [`keys`] returns for `prefix` and `numbers`.
    #[track_caller]
    fn create_all(&mut self, replica: &Replica, prefix: &str, numbers: Range<usize>) {
        for key in keys(prefix, numbers) {
            self.create(replica, &key, None);
        }
    }

    /// Asserts that every node returns exactly this client's writes, and reports none as lost.
    #[track_caller]
    fn assert_served_by(&self, cluster: &Cluster) {
        for replica in cluster.iter() {
            assert_serves(replica, &self.contents, &self.metadata);
        }
    }
}

fn keys(prefix: &str, numbers: Range<usize>) -> Vec<String> {
    numbers.map(|n| format!("{prefix}-{n}")).collect()
}

/// Sends a PUT that must create `key`, and returns the response's metadata.
#[track_caller]
fn create(replica: &Replica, key: &str, body: &Value, metadata: &Metadata) -> Metadata {
    let request = Request::new("PUT", &format!("/kvs/{key}"))
        .header("Causal-Metadata", metadata.text())
        .waiting()
        .body(body.to_string());
    replica
        .request(&request)
        .expect_result(201, "created")
        .metadata()
}

/// Prepares a node whose data directory is `volume-N` in `dir`, where N is `node`.
pub(crate) fn on_volume(dir: &TempDir, node: usize) -> ReplicaBuilder {
    Replica::builder().settings(&[("data-dir", &volume(dir, node))])
}

pub(crate) fn volume(dir: &TempDir, node: usize) -> String {
    path_in(dir, &format!("volume-{node}"))
}

/// Starts a cluster and waits until all its nodes are connected to each other.
pub(crate) fn start(builders: impl IntoIterator<Item = ReplicaBuilder>) -> Cluster {
    let cluster = Cluster::spawn(builders.into_iter().collect());
    cluster.await_connected();
    cluster
}

/// Waits until the nodes have forgotten `count` members, which means that they no longer wait for
/// them. Also waits until the nodes have discarded the tombstones that they kept for those members.
#[track_caller]
fn await_forgotten(nodes: &[&Replica], count: u32) {
    eventually(4 * TIMEOUT, "the absent members are forgotten", || {
        let sum = |word: &str| -> f64 {
            let samples = nodes.iter().map(|node| node.metrics().sum(&[word]));
            samples.sum()
        };
        let forgotten = sum("causet_members_forgotten_total");
        let tombstones: f64 = nodes.iter().map(|it| it.gauge("causet_tombstones")).sum();
        let done = forgotten > f64::from(count) - 0.5 && tombstones < 0.5;
        done.ok_or((forgotten, tombstones))
    });
}

#[test]
fn keys_survive_a_start_of_all_replicas_without_their_volumes() {
    let dir = temp_dir();
    let mut cluster = start((0..3).map(|node| on_volume(&dir, node)));
    let mut before = Session::new();
    for (node, numbers) in [0..10, 10..20, 20..30].into_iter().enumerate() {
        before.create_all(&cluster[node], "before", numbers);
    }
    cluster.await_convergence(TIMEOUT);
    cluster.stop_all();

    for node in 0..3 {
        cluster[node].restart_with(&[("data-dir", &path_in(&dir, &format!("empty-{node}")))]);
    }
    cluster.await_ready();
    let mut meanwhile = Session::new();
    meanwhile.create_all(&cluster[0], "meanwhile", 0..10);
    cluster.await_watermarks();

    for node in 0..3 {
        cluster[node].stop();
        cluster[node].restart_with(&[("data-dir", &volume(&dir, node))]);
        cluster.await_ready();
        // A rolling restart moves on once the restarted node has caught up.
        eventually(TIMEOUT, "the restarted node has the newest key", || {
            cluster[node]
                .get("meanwhile-9", &meanwhile.metadata)
                .check_status(200)
        });
    }
    before.contents.extend(meanwhile.contents);
    await_settled(&cluster, &before.contents);
    before.assert_served_by(&cluster);

    // Each node runs alone, so its keys can only come from its own volume.
    cluster.stop_all();
    for node in 0..3 {
        cluster[node].restart();
        cluster[node].await_ready();
        assert_lists(&cluster[node], &before.contents, &Metadata::none());
        cluster[node].stop();
    }
}

#[test]
fn keys_survive_when_the_founding_replica_returns_first_with_a_new_disk() {
    let dir = temp_dir();
    let founder = on_volume(&dir, 0);
    let founder_address = founder.address().to_string();
    let mut replicas = vec![founder.view(&founder_address).start()];
    let mut session = Session::new();
    session.create_all(&replicas[0], "alone", 0..20);
    for node in [1, 2] {
        let view: Vec<String> = replicas.iter().map(Replica::name).collect();
        replicas.push(on_volume(&dir, node).view(view.join(",")).joining().start());
    }
    let mut cluster = Cluster::from(replicas);
    cluster.await_ready();
    for node in 0..3 {
        session.create_all(&cluster[node], &format!("through-{node}"), 0..20);
    }
    await_settled(&cluster, &session.contents);
    cluster.stop_all();

    cluster[0].restart_with(&[("data-dir", &path_in(&dir, "new-disk"))]);
    cluster[0].await_ready();
    let mut meanwhile = Session::new();
    meanwhile.create_all(&cluster[0], "meanwhile", 0..5);
    cluster.await_watermarks_of(&[0]);
    for node in [1, 2] {
        cluster[node].restart();
    }

    session.contents.extend(meanwhile.contents);
    await_settled(&cluster, &session.contents);
    session.assert_served_by(&cluster);
}

/// Starts three replicas, the last of which uses `clock`, and writes 30 keys with a one-hour TTL.
fn start_with_expiring_keys(clock: &FakeClock) -> (Cluster, Session) {
    let cluster = start([
        Replica::builder(),
        Replica::builder(),
        clock.attach(Replica::builder()),
    ]);
    let mut session = Session::new();
    for (n, key) in keys("hour", 0..30).iter().enumerate() {
        session.create(&cluster[n % 3], key, Some(HOUR_SECONDS));
    }
    session.create_all(&cluster[0], "permanent", 0..5);
    cluster.await_watermarks();
    (cluster, session)
}

/// Keeps the last replica's clock wrong for [`JUMP`], then corrects it. Meanwhile the other two
/// replicas must list all keys.
#[track_caller]
fn hold_then_correct(clock: &FakeClock, cluster: &Cluster, session: &Session) {
    // The `Date` header shows the raw wall clock, and so proves that libfaketime is in effect.
    let weekday = |node: usize| {
        let response = cluster[node].fetch("/health");
        response.header("date").expect("a Date header")[..3].to_owned()
    };
    until(TIMEOUT, "the clock has jumped", || weekday(2) != weekday(0));
    always(now(), JUMP, || {
        for node in [0, 1] {
            assert_lists(&cluster[node], &session.contents, &session.metadata);
        }
    });
    clock.set_offset(0);
}

/// Asserts that a key with a short TTL, written through any replica, expires on all of them.
#[track_caller]
fn assert_new_keys_expire(cluster: &Cluster) {
    let body = json!({"value": 1, "ttl": 0.5});
    let short = keys("short", 0..3);
    let written =
        [0, 1, 2].map(|node| create(&cluster[node], &short[node], &body, &Metadata::none()));
    for replica in cluster.iter() {
        for (key, metadata) in short.iter().zip(&written) {
            eventually(TIMEOUT, "a key with a short TTL expires", || {
                replica.get_waiting(key, metadata).check_status(404)
            });
        }
    }
}

#[test]
fn a_write_at_a_replica_whose_clock_is_a_day_ahead_expires_no_key_early() {
    let Some(clock) = FakeClock::new() else {
        return;
    };
    let (mut cluster, mut session) = start_with_expiring_keys(&clock);

    clock.set_offset(DAY_SECONDS);
    // Without `Prefer: wait`, since a node may take the jump for a pause and refuse such a write.
    let written = cluster[2].put("during", "1", &session.metadata);
    session.metadata = written.expect_result(201, "created").metadata();
    session.contents.insert("during".to_owned(), json!(1));
    hold_then_correct(&clock, &cluster, &session);

    await_settled(&cluster, &session.contents);
    session.assert_served_by(&cluster);
    assert_new_keys_expire(&cluster);
    // libfaketime removes its shared memory only at a regular exit.
    cluster[2].stop();
}

#[test]
fn replicas_agree_after_one_clock_was_a_day_ahead_without_a_write() {
    let Some(clock) = FakeClock::new() else {
        return;
    };
    let (mut cluster, session) = start_with_expiring_keys(&clock);

    clock.set_offset(DAY_SECONDS);
    hold_then_correct(&clock, &cluster, &session);

    await_settled(&cluster, &session.contents);
    session.assert_served_by(&cluster);
    assert_new_keys_expire(&cluster);
    // libfaketime removes its shared memory only at a regular exit.
    cluster[2].stop();
}

mod long {
    use super::*;

    #[test]
    #[ignore = "second tier"]
    fn a_shard_whose_owners_were_both_forgotten_serves_its_keys_again() {
        timeouts::detect_silence();
        let dir = temp_dir();
        let settings = [("shard-count", "3"), ("tombstones-max", "10")];
        let mut cluster = start((0..6).map(|node| on_volume(&dir, node).settings(&settings)));
        let mut session = Session::new();
        session.create_all(&cluster[0], "key", 0..45);
        // About 30 of these keys fall into each of the other two shards.
        let mut expiring = keys("expiring", 0..90);
        expiring.retain(|key| {
            cluster[0]
                .get(key, &Metadata::none())
                .expect_status(404)
                .json()["shard-id"]
                != "s2"
        });
        cluster.await_watermarks();

        let (owners, others): (Vec<usize>, Vec<usize>) =
            (0..6).partition(|&node| shard_of_node(&cluster[node]) == "s2");
        for &node in &owners {
            cluster[node].stop();
        }
        await_cut(&cluster, &others);
        let running: Vec<&Replica> = others.iter().map(|&node| &cluster[node]).collect();
        for key in &expiring {
            create(
                running[0],
                key,
                &json!({"value": 1, "ttl": 0.1}),
                &Metadata::none(),
            );
        }
        await_forgotten(&running, 2);
        for &node in &owners {
            cluster[node].restart();
        }

        await_settled(&cluster, &session.contents);
        session.assert_served_by(&cluster);
    }

    #[cfg(target_os = "linux")]
    #[test]
    #[ignore = "second tier"]
    fn writes_of_a_partitioned_and_forgotten_replica_merge_and_deleted_keys_stay_deleted() {
        use crate::support::contents::assert_absent;
        use crate::support::timeouts::QUICK_RECOVERY;

        if tools::require_program("ss", &["--version"]).is_none() {
            return;
        }

        timeouts::detect_silence();
        // This budget keeps no delete for the absent replica, so the merge must do without tombstones.
        let settings = [("forget-after-ms", "2000"), ("tombstones-max", "1")];
        let (cluster, proxy) =
            Cluster::with_proxy_and_settings(3, &[&settings, QUICK_RECOVERY].concat());
        let mut majority = Session::new();
        majority.create_all(&cluster[0], "shared", 0..20);
        majority.create_all(&cluster[2], "shared", 20..40);
        cluster.await_watermarks();

        proxy.isolate(&cluster[2]);
        let mut minority = Session::new();
        minority.create_all(&cluster[2], "partitioned", 0..40);
        // Each side of the partition wrote half of these keys.
        let deleted = keys("shared", 10..30);
        for key in &deleted {
            majority.metadata = cluster[0]
                .delete(key, &majority.metadata)
                .expect_status(200)
                .metadata();
            majority.contents.remove(key);
        }
        majority.create_all(&cluster[1], "majority", 0..10);
        await_forgotten(&[&cluster[0], &cluster[1]], 1);
        assert_lists(&cluster[0], &majority.contents, &majority.metadata);
        proxy.heal();

        majority.contents.append(&mut minority.contents);
        await_settled(&cluster, &majority.contents);
        let metadata = majority.metadata.merged_with(&minority.metadata);
        for replica in cluster.iter() {
            assert_serves(replica, &majority.contents, &metadata);
            assert_absent(replica, &deleted, &metadata);
        }
    }
}
