//! A replica opens a data directory of any on-disk format and serves all its keys (protocol §14).
//!
//! `tests/fixtures/directory-1` has the directories of three replicas in format 1, and a client's
//! metadata. The other directories have longer histories; see their READMEs.

use std::fs;
use std::time::UNIX_EPOCH;

use serde_json::Value;

use crate::support::contents::{Contents, assert_absent, assert_serves, await_settled};
use crate::support::directories::{copy_of, fixture_path, format_of};
use crate::support::files::{TempDir, path_in, temp_dir};
use crate::support::redis::{self, Client};
use crate::support::{Cluster, Metadata, Replica, ReplicaBuilder, Response, TIMEOUT, ports, until};

const FORMAT_1: &str = "directory-1";
const FORMAT_2: &str = "directory-2";
const FORMAT_3: &str = "directory-3";
const FORMAT_4: &str = "directory-4";
const FORMAT_5: &str = "directory-5";
const FORMAT_6: &str = "directory-6";
const FORMAT_7: &str = "directory-7";
const REPORTS: &str = "directory-5-reports";
const ELEMENTS: &str = "directory-6-elements";
const RESHARDED: &str = "directory-1-resharded";

/// The settings of the site `east`, whose queues are in database 2.
pub(super) const QUEUES: &[(&str, &str)] =
    &[("redis-site", "east"), ("redis-home", "east=redis/2/")];

/// The port of every node in the shard map of [`RESHARDED`]. The nodes have the IP addresses
/// 127.0.40.1 to 127.0.40.6.
const RESHARDED_PORT: u16 = 11_040;

const KEYS: [(&str, &str); 4] = [
    ("plain", "2"),
    ("text", r#""two\nlines, \"quotes\" and ümlauts""#),
    ("nested", r#"{"a":[1,2.50,{"b":null}],"c":"d"}"#),
    ("%C3%BC%2F%20key", "true"),
];

/// The keys of [`FORMAT_3`] that have patches, with their merged values.
const PATCHED_KEYS: [(&str, &str); 10] = [
    ("counter", "1350"),
    ("orders", "12"),
    ("based", "99"),
    (
        "profile",
        r#"{"kept":1.50,"changed":2,"added":{"x":[2.50]}}"#,
    ),
    ("tags", r#"["added","kept","ü"]"#),
    ("cart", r#"{"apples":1}"#),
    ("members", r#"["ann"]"#),
    ("ttl-counter", "3"),
    ("ttl-object", r#"{"a":1}"#),
    ("ttl-set", r#"["a"]"#),
];

/// The deadline of the keys of [`FORMAT_3`] that expire, in seconds since the epoch.
const FORMAT_3_DEADLINE: f64 = 4_798_514_421.0;

/// The keys of [`FORMAT_4`] that have TTL overrides, with their values and whether they expire.
const TOUCHED_KEYS: [(&str, &str, bool); 6] = [
    ("old-object", r#"{"a":1,"b":2}"#, true),
    ("old-counter", "6", false),
    ("session", r#"{"n":1.50,"theme":"dark"}"#, true),
    ("kept", r#"{"user":"ann","n":1.50}"#, false),
    ("visits", "3141", true),
    ("members", r#"["ann"]"#, true),
];

/// The deadline of the keys of [`FORMAT_4`] and [`FORMAT_5`] that expire.
const FORMAT_4_DEADLINE: f64 = 4_794_518_013.0;

/// Asserts that a response has this deadline, or none. An hour is ample for a test's own duration.
fn assert_deadline(found: &Response, expected: Option<f64>) {
    let now = UNIX_EPOCH.elapsed().unwrap().as_secs_f64();
    let deadline = found.json()["ttl"].as_f64().map(|ttl| now + ttl);
    assert_eq!(deadline.is_some(), expected.is_some(), "{found:?}");
    let error = deadline.unwrap_or_default() - expected.unwrap_or_default();
    assert!(error.abs() < 3_600.0, "{found:?}");
}

/// Starts the first `count` replicas of a fixture at new addresses, on copies of their directories.
fn start(fixture: &str, dir: &TempDir, count: usize) -> Cluster {
    start_as(Replica::builder, fixture, dir, count)
}

/// Like [`start`], for nodes that `node` prepares.
pub(super) fn start_as(
    node: impl Fn() -> ReplicaBuilder,
    fixture: &str,
    dir: &TempDir,
    count: usize,
) -> Cluster {
    let builder = |n: usize| {
        let data = copy_of(fixture, &format!("replica-{n}"), dir);
        node().settings(&[("data-dir", &data)])
    };
    let cluster = Cluster::spawn((1..=count).map(builder).collect());
    cluster.await_connected();
    cluster
}

/// Returns the last metadata of the client that wrote a fixture.
fn metadata_of(fixture: &str) -> Metadata {
    let text = fs::read_to_string(fixture_path(fixture).join("metadata.json")).unwrap();
    Metadata::raw(text.trim())
}

/// Asserts that every replica serves [`KEYS`] to the client that wrote the fixture, and does not
/// serve the key that this client deleted.
pub(super) fn assert_has_keys(fixture: &str, cluster: &Cluster) {
    let metadata = metadata_of(fixture);
    for replica in cluster.iter() {
        for (key, value) in KEYS {
            let found = replica
                .get_waiting(key, &metadata)
                .expect_result(200, "found");
            assert_eq!(found.member("value").unwrap(), value, "{key}");
        }
        let gone = replica.get_waiting("gone", &metadata);
        gone.expect_error(404, "Key does not exist");
    }
}

#[test]
fn format_1_opens_with_its_keys_and_accepts_the_metadata_of_its_client() {
    let dir = temp_dir();
    let cluster = start(FORMAT_1, &dir, 3);
    assert_has_keys(FORMAT_1, &cluster);
    cluster.await_convergence(TIMEOUT);
}

#[test]
fn format_2_opens_with_its_keys_and_a_returning_replica_restores_no_deleted_key() {
    for count in [3, 4] {
        let dir = temp_dir();
        let cluster = start(FORMAT_2, &dir, count);
        cluster.await_convergence(TIMEOUT);
        assert_has_keys(FORMAT_2, &cluster);
    }
}

#[test]
fn format_3_opens_with_its_merged_values_and_a_returning_replica_restores_nothing() {
    for count in [3, 4] {
        let dir = temp_dir();
        let cluster = start(FORMAT_3, &dir, count);
        let metadata = metadata_of(FORMAT_3);
        cluster.await_convergence(TIMEOUT);
        assert_has_keys(FORMAT_3, &cluster);
        for replica in cluster.iter() {
            for (key, value) in PATCHED_KEYS {
                let found = replica.get_waiting(key, &metadata).expect_status(200);
                assert_eq!(found.member("value").unwrap(), value, "{key}");
                assert_deadline(&found, key.starts_with("ttl-").then_some(FORMAT_3_DEADLINE));
            }
        }
        for (key, members, sum) in [
            ("orders", r#""increment":5,"id":"order-1""#, 12),
            ("counter", r#""increment":1"#, 1351),
        ] {
            assert_eq!(
                cluster[0].patch(key, members, &metadata).json()["value"],
                sum
            );
        }
    }
}

#[test]
fn the_cells_of_format_3_can_be_touched() {
    let dir = temp_dir();
    let cluster = start(FORMAT_3, &dir, 3);
    cluster.await_convergence(TIMEOUT);
    for (key, value) in PATCHED_KEYS {
        let touched = cluster[0].patch(key, r#""expire":null"#, &metadata_of(FORMAT_3));
        let metadata = touched.expect_result(200, "updated").metadata();
        let found = cluster[1].get_waiting(key, &metadata).expect_status(200);
        assert_eq!(found.member("value").unwrap(), value, "{key}");
        assert_deadline(&found, None);
    }
}

#[test]
fn format_4_opens_with_its_deadlines_and_a_returning_replica_restores_nothing() {
    for count in [3, 4] {
        let dir = temp_dir();
        let cluster = start(FORMAT_4, &dir, count);
        let metadata = metadata_of(FORMAT_4);
        cluster.await_convergence(TIMEOUT);
        assert_has_keys(FORMAT_4, &cluster);
        for replica in cluster.iter() {
            for (key, value, expires) in TOUCHED_KEYS {
                let found = replica.get_waiting(key, &metadata).expect_status(200);
                assert_eq!(found.member("value").unwrap(), value, "{key}");
                assert_deadline(&found, expires.then_some(FORMAT_4_DEADLINE));
            }
            for key in ["logout", "shortened", "expired", "never"] {
                replica.get_waiting(key, &metadata).expect_status(404);
            }
        }
        let repeated = cluster[0].patch("visits", r#""increment":7,"id":"order-1""#, &metadata);
        assert_eq!(repeated.json()["value"], 3141);
    }
}

/// Asserts that `replica` has the keys that the Redis port has written to [`FORMAT_5`].
fn assert_has_redis_keys(replica: &Replica) {
    let page = b"<p>page</p>".repeat(400);
    let strings: [(&str, &[u8], bool); 13] = [
        ("old-box", b"cart", true),
        ("old-saved", b"order", true),
        ("old-counter", b"101", false),
        ("created", b"ada", true),
        ("saved", b"cart", true),
        ("kept", b"ada", false),
        ("rewritten", b"second", true),
        ("contested", b"west", true),
        ("lasting", b"text", false),
        ("counter", b"101", true),
        ("page", &page, true),
        ("pickle", &[b"\x80", &page[..]].concat(), false),
        ("binary", &(0..=u8::MAX).collect::<Vec<_>>(), true),
    ];
    let mut client = Client::of(replica);
    for (key, bytes, expires) in strings {
        assert_eq!(client.call(&format!("GET {key}")).bytes(), bytes, "{key}");
        let found = replica.get_waiting(&format!("redis%2F0%2F{key}"), &Metadata::none());
        assert_deadline(
            &found.expect_status(200),
            expires.then_some(FORMAT_4_DEADLINE),
        );
    }
    client.expect("HGETALL old-hash", "[f new g old]");
    client.expect("HGETALL both", "[f west g east]");
    client.expect("HKEYS hash", "[f g]");
    assert_eq!(client.call("HGET hash g").bytes(), b"\xff");
    client.expect("MGET logout expired", "[nil nil]");
    client.expect("DBSIZE", "16");
}

/// Without the stored regions, the two absent members would count as nodes of east, which could
/// then elect no home.
#[test]
fn format_7_opens_with_its_keys_and_the_regions_of_its_absent_members() {
    let dir = temp_dir();
    let cluster = start_as(|| redis::site_node("east", &[]), FORMAT_7, &dir, 1);
    redis::await_home(&cluster);
    Client::of(&cluster[0]).expect_all(&[
        ("GET session", "ann"),
        ("HGETALL hash", "[f v]"),
        ("INCR count", "8"),
    ]);
}

#[test]
fn format_6_opens_with_its_shares_and_a_returning_replica_restores_no_count() {
    let dir = temp_dir();
    let cluster = start_as(|| redis::node(&[]), FORMAT_6, &dir, 3);
    cluster.await_convergence(TIMEOUT);
    redis::await_home(&cluster);
    for replica in cluster.iter() {
        Client::of(replica).expect_all(&[
            ("HGETALL hash", "[based 106 fraction 0.3 plain 6 reset 7]"),
            ("ZRANGE scores 0 -1 WITHSCORES", "[b 2 a 4.5]"),
            ("MGET number saved", "[0.75 11.25]"),
            ("SMEMBERS tag", "[new]"),
        ]);
    }
    Client::of(&cluster[0]).expect("HINCRBY hash plain 1", "7");
}

#[test]
fn format_6_opens_with_its_lists_and_streams_and_a_returning_replica_restores_no_job() {
    let dir = temp_dir();
    let node = || redis::site_node("east", &[("redis-home", "east=redis/0/")]);
    let cluster = start_as(node, ELEMENTS, &dir, 2);
    cluster.await_convergence(TIMEOUT);
    redis::await_home(&cluster);
    let mut client = Client::of(&cluster[1]);
    client.expect_all(&[
        ("LRANGE jobs 0 -1", "[head b between changed]"),
        ("STRLEN jobs", "-WRONGTYPE"),
        ("XRANGE log - +", "[[1-1 [f a]]]"),
        ("XADD log 2-* f c", "2-3"),
        ("RPUSH jobs tail", "5"),
        ("RPOP jobs 2", "[tail changed]"),
    ]);
    client.expect("LPOP long", &"x".repeat(5_000));
}

#[test]
fn format_5_opens_with_its_strings_and_a_returning_replica_restores_nothing() {
    for count in [3, 4] {
        let dir = temp_dir();
        let cluster = start_as(|| redis::node(&[]), FORMAT_5, &dir, count);
        cluster.await_convergence(TIMEOUT);
        redis::await_home(&cluster);
        assert_has_keys(FORMAT_5, &cluster);
        for replica in cluster.iter() {
            assert_has_redis_keys(replica);
        }
        Client::of(&cluster[0]).run_all([
            "SETEX contested 900 a",
            "SETEX rewritten 900 b",
            "INCR counter",
            "HDEL both f",
        ]);
        cluster.await_convergence(TIMEOUT);
        let mut client = Client::of(&cluster[1]);
        client.expect("MGET contested rewritten counter", "[a b 102]");
        client.expect("HKEYS both", "[g]");
    }
}

/// Returns all keys that a node lists, with their values.
fn listed(node: &Replica) -> Contents {
    let page = node
        .fetch("/kvs?values=true&limit=1000")
        .expect_status(200)
        .json();
    let keys: Vec<String> = serde_json::from_value(page["keys"].clone()).unwrap();
    let values: Vec<Value> = serde_json::from_value(page["values"].clone()).unwrap();
    keys.into_iter().zip(values).collect()
}

/// Asserts that the nodes of a fixture with `keys` keys serve HINCRBYFLOAT and a job queue, and
/// have these and the fixture's keys after a restart. The nodes have the settings [`QUEUES`].
fn assert_serves_redis_through_a_restart(mut cluster: Cluster, keys: usize) {
    let nodes = cluster.iter().len();
    let client = |node: &Replica| Client::of(node).select(2);
    redis::await_home(&cluster);
    for (index, node) in cluster.iter().enumerate() {
        Client::of(node).expect("HINCRBYFLOAT sums f 1.5", &sum_of(index + 1));
        client(node).expect_all(&[
            (
                format!("RPUSH queue taken{index} left{index}").as_str(),
                (index + 2).to_string().as_str(),
            ),
            ("LMOVE queue queue RIGHT LEFT", &format!("left{index}")),
            ("BRPOP queue 1", &format!("[queue taken{index}]")),
        ]);
    }
    cluster.await_convergence(TIMEOUT);
    let contents = listed(&cluster[0]);
    assert_eq!(contents.len(), keys + 2, "{:?}", contents.keys());

    cluster.stop_all();
    (0..nodes).for_each(|node| cluster[node].restart());
    cluster.await_connected();
    await_settled(&cluster, &contents);
    redis::await_home(&cluster);
    for (index, node) in cluster.iter().enumerate() {
        Client::of(node).expect("HINCRBYFLOAT sums f 1.5", &sum_of(nodes + index + 1));
        client(node).expect("BRPOP queue 1", &format!("[queue left{index}]"));
    }
    client(&cluster[0]).expect("EXISTS queue", "0");
}

/// Returns the reply to so many increments of 1.5.
fn sum_of(increments: usize) -> String {
    (1.5 * f64::from(u8::try_from(increments).unwrap())).to_string()
}

fn check_with_queues(fixture: &str, nodes: usize, keys: usize) {
    let dir = temp_dir();
    let cluster = start_as(|| redis::node(QUEUES), fixture, &dir, nodes);
    for node in 1..=nodes {
        until(TIMEOUT, "the directory has format 7", || {
            format_of(&path_in(&dir, &format!("replica-{node}"))) == 7
        });
    }
    assert_serves_redis_through_a_restart(cluster, keys);
}

#[test]
fn format_1_serves_fractions_and_queues_with_no_further_step() {
    check_with_queues(FORMAT_1, 3, KEYS.len());
}

#[test]
fn format_2_serves_fractions_and_queues_with_no_further_step() {
    check_with_queues(FORMAT_2, 4, KEYS.len());
}

#[test]
fn format_3_serves_fractions_and_queues_with_no_further_step() {
    check_with_queues(FORMAT_3, 4, KEYS.len() + PATCHED_KEYS.len());
}

#[test]
fn format_4_serves_fractions_and_queues_with_no_further_step() {
    check_with_queues(FORMAT_4, 4, KEYS.len() + TOUCHED_KEYS.len());
}

#[test]
fn format_5_serves_fractions_and_queues_with_no_further_step() {
    check_with_queues(FORMAT_5, 4, KEYS.len() + 16);
    check_with_queues(REPORTS, 1, 0);
}

#[test]
fn format_6_serves_fractions_and_queues_with_no_further_step() {
    check_with_queues(FORMAT_6, 3, 5);
    check_with_queues(ELEMENTS, 2, 3);
}

/// Starts the first `count` nodes of [`RESHARDED`] on copies of their directories.
fn start_resharded(dir: &TempDir, count: u8, settings: &[(&str, &str)]) -> Cluster {
    let builder = |n: u8| {
        let data = copy_of(RESHARDED, &format!("node-{n}"), dir);
        ReplicaBuilder::fixed(([127, 0, 40, n], RESHARDED_PORT).into())
            .settings(&[("data-dir", &data), ("shard-count", "2")])
            .settings(settings)
    };
    let cluster = Cluster::spawn((1..=count).map(builder).collect());
    cluster.await_connected();
    cluster
}

/// The state of the client that wrote the fixture [`RESHARDED`]: the existing keys, the deleted
/// keys and its last metadata.
struct Expected {
    contents: Contents,
    deleted: Vec<String>,
    metadata: Metadata,
}

impl Expected {
    fn read() -> Self {
        let read = |name: &str| fs::read_to_string(fixture_path(RESHARDED).join(name)).unwrap();
        let all: Contents = serde_json::from_str(&read("expected.json")).unwrap();
        let (deleted, contents): (Contents, Contents) =
            all.into_iter().partition(|(_, value)| value.is_null());
        Self {
            contents,
            deleted: deleted.into_keys().collect(),
            metadata: Metadata::raw(read("metadata.json").trim()),
        }
    }

    #[track_caller]
    fn assert_served_by(&self, cluster: &Cluster) {
        for replica in cluster.iter() {
            assert_serves(replica, &self.contents, &self.metadata);
            assert_absent(replica, &self.deleted, &self.metadata);
            for key in self.contents.keys().filter(|key| key.starts_with("ttl-")) {
                let found = replica.get_waiting(key, &self.metadata).json();
                assert!(found["ttl"].is_number(), "{key} has lost its TTL: {found}");
            }
        }
    }
}

#[test]
fn resharded_directories_open_with_exactly_their_keys_without_the_forgotten_node() {
    let _port = ports::reserve(RESHARDED_PORT);
    let dir = temp_dir();
    let cluster = start_resharded(&dir, 5, &[]);
    let expected = Expected::read();
    // With its metadata the client sees the deletes that node 4 missed, even before a repair.
    expected.assert_served_by(&cluster);
    await_settled(&cluster, &expected.contents);
    expected.assert_served_by(&cluster);
}

#[test]
fn resharded_directories_serve_fractions_and_queues_with_no_further_step() {
    let _ports = [RESHARDED_PORT, RESHARDED_PORT + 1].map(ports::reserve);
    let dir = temp_dir();
    let redis_port = (RESHARDED_PORT + 1).to_string();
    let settings = [QUEUES, &[("redis-port", &redis_port)]].concat();
    let cluster = start_resharded(&dir, 5, &settings);
    assert_serves_redis_through_a_restart(cluster, Expected::read().contents.len());
}

mod long {
    use super::*;

    #[test]
    #[ignore = "second tier"]
    fn resharded_directories_open_with_exactly_their_keys_when_the_forgotten_node_returns() {
        let _port = ports::reserve(RESHARDED_PORT);
        let dir = temp_dir();
        let cluster = start_resharded(&dir, 6, &[]);
        let expected = Expected::read();
        await_settled(&cluster, &expected.contents);
        expected.assert_served_by(&cluster);
    }
}
