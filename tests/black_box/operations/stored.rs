//! A replica opens a data directory of any on-disk format and serves all its keys (protocol §14).
//!
//! `tests/fixtures/directory-1` has the directories of three replicas in format 1, and a client's
//! metadata. The other directories have longer histories; see their READMEs.

use std::fs;
use std::path::Path;
use std::time::UNIX_EPOCH;

use crate::support::contents::{Contents, assert_absent, assert_serves, await_settled};
use crate::support::directories::format_of;
use crate::support::files::{TempDir, path_in, temp_dir};
use crate::support::redis::{self, Client};
use crate::support::{Cluster, Metadata, Replica, ReplicaBuilder, Response, TIMEOUT, ports};

const FORMAT_1: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/directory-1");

const FORMAT_2: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/directory-2");

const FORMAT_3: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/directory-3");

const FORMAT_4: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/directory-4");

const FORMAT_5: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/directory-5");

const FORMAT_6: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/directory-6");
const ELEMENTS: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/tests/fixtures/directory-6-elements"
);
const RESHARDED: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/tests/fixtures/directory-1-resharded"
);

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

fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap() {
        let file = entry.unwrap().path();
        fs::copy(&file, to.join(file.file_name().unwrap())).unwrap();
    }
}

/// Starts the first `count` replicas of a fixture at new addresses, on copies of their directories.
fn start(fixture: &str, dir: &TempDir, count: usize) -> Cluster {
    start_as(Replica::builder, fixture, dir, count)
}

/// Like [`start`], for nodes that `node` prepares.
fn start_as(node: fn() -> ReplicaBuilder, fixture: &str, dir: &TempDir, count: usize) -> Cluster {
    let builder = |n: usize| {
        let name = format!("replica-{n}");
        copy(&Path::new(fixture).join(&name), &dir.path().join(&name));
        node().settings(&[("data-dir", &path_in(dir, &name))])
    };
    let cluster = Cluster::spawn((1..=count).map(builder).collect());
    cluster.await_connected();
    cluster
}

/// Returns the last metadata of the client that wrote a fixture.
fn metadata_of(fixture: &str) -> Metadata {
    let text = fs::read_to_string(Path::new(fixture).join("metadata.json")).unwrap();
    Metadata::raw(text.trim())
}

/// Asserts that every replica serves [`KEYS`] to the client that wrote the fixture, and does not
/// serve the key that this client deleted.
fn assert_has_keys(fixture: &str, cluster: &Cluster) {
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
            assert_eq!(replica.level(), 2);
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
    assert_eq!(cluster[0].level(), 3);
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
            assert_eq!(replica.level(), 3);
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

#[test]
fn format_6_opens_with_its_shares_and_a_returning_replica_restores_no_count() {
    let dir = temp_dir();
    let cluster = start_as(|| redis::node(&[]), FORMAT_6, &dir, 3);
    cluster.await_convergence(TIMEOUT);
    for replica in cluster.iter() {
        assert_eq!(replica.level(), 5);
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
        assert_has_keys(FORMAT_5, &cluster);
        for replica in cluster.iter() {
            assert_eq!(replica.level(), 4);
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

#[test]
fn the_redis_port_leaves_format_4_at_level_3() {
    let dir = temp_dir();
    let cluster = start_as(|| redis::node(&[]), FORMAT_4, &dir, 3);
    let mut client = Client::of(&cluster[0]);
    client.run_all(["SETEX s 900 ada", "SETEX s 900 cart", "HSET h f 1"]);
    client.fill("page", 1, 5_000);
    cluster.await_watermarks();
    assert!(cluster.iter().all(|replica| replica.level() == 3));
    assert_eq!(format_of(&path_in(&dir, "replica-1")), 4);
}

/// Starts the first `count` nodes of [`RESHARDED`] on copies of their directories.
fn start_resharded(dir: &TempDir, count: u8) -> Cluster {
    let builder = |n: u8| {
        let name = format!("node-{n}");
        copy(&Path::new(RESHARDED).join(&name), &dir.path().join(&name));
        let directory = path_in(dir, &name);
        let settings = [("data-dir", directory.as_str()), ("shard-count", "2")];
        ReplicaBuilder::fixed(([127, 0, 40, n], RESHARDED_PORT).into()).settings(&settings)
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
        let read = |name: &str| fs::read_to_string(Path::new(RESHARDED).join(name)).unwrap();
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
    let cluster = start_resharded(&dir, 5);
    let expected = Expected::read();
    // With its metadata the client sees the deletes that node 4 missed, even before a repair.
    expected.assert_served_by(&cluster);
    await_settled(&cluster, &expected.contents);
    expected.assert_served_by(&cluster);
}

mod long {
    use super::*;

    #[test]
    #[ignore = "second tier"]
    fn resharded_directories_open_with_exactly_their_keys_when_the_forgotten_node_returns() {
        let _port = ports::reserve(RESHARDED_PORT);
        let dir = temp_dir();
        let cluster = start_resharded(&dir, 6);
        let expected = Expected::read();
        await_settled(&cluster, &expected.contents);
        expected.assert_served_by(&cluster);
    }
}
