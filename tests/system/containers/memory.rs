//! Nodes with default limits and full stores survive everything that copies or replaces their data.
//!
//! The containers have 256 MiB. This also runs the slow tests, with another size:
//!
//! ```sh
//! CAUSET_CONTAINER_MEMORY_MIB=1024 cargo test --test system containers::memory:: -- --include-ignored --nocapture
//! ```

use std::ops::Range;
use std::time::Duration;

use serde_json::json;

use super::cluster::{A, B, C, ContainerCluster, await_check};
use super::docker;
use crate::support::metrics::Metrics;
use crate::support::requests::{self, joined, string_of_size};
use crate::support::waiting::{eventually, now, pause};
use crate::support::{Connection, Endpoint, Metadata, Request, http, slots, timeouts};

const CACHE: (&str, &str) = ("CAUSET_EVICT", "cache");
const DISK: (&str, &str) = ("CAUSET_DATA_DIR", "/data");

/// Writes much data to one node.
pub(super) struct Loader(Endpoint);

impl Loader {
    pub(super) fn at(node: impl Into<Endpoint>) -> Self {
        Self(node.into())
    }

    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "the series are counts"
    )]
    fn gauge(&self, series: &str) -> usize {
        let response = http::request(&self.0, &Request::new("GET", "/metrics")).unwrap();
        Metrics::parse(response.text()).value(series).unwrap_or(0.0) as usize
    }

    /// Writes keys until they amount to this share of the store's limit, and returns their number.
    pub(super) fn fill(&self, prefix: &str, value_bytes: usize, percent: usize) -> usize {
        let limit = self.gauge(r#"causet_limit{name="store-max-bytes"}"#);
        let count = limit / 100 * percent / (value_bytes + 128);
        self.put(prefix, 0..count, value_bytes);
        count
    }

    /// Writes the keys in an order that depends on the size of their values. Those that were
    /// allocated together are thus not freed together.
    fn put(&self, prefix: &str, numbers: Range<usize>, value_bytes: usize) {
        let value = string_of_size(value_bytes);
        let mut numbers: Vec<_> = numbers.collect();
        numbers.sort_by_cached_key(|it| {
            xxhash_rust::xxh3::xxh3_64_with_seed(&it.to_le_bytes(), value_bytes as u64)
        });
        for batch in numbers.chunks((500_000 / value_bytes).clamp(1, 1_000)) {
            self.write(&joined(batch.len(), |at| {
                format!(r#"{{"key":"{prefix}{}","value":{value}}}"#, batch[at])
            }));
        }
    }

    /// Adds so many members to one set, and removes them again.
    fn churn(&self, members: usize) {
        for first in (0..members).step_by(4_000) {
            let names = joined(4_000, |at| format!(r#""job-{}""#, first + at));
            for verb in ["add", "remove"] {
                self.write(&format!(r#"{{"key":"queue","{verb}":[{names}]}}"#));
            }
        }
        self.write(r#"{"key":"queue","add":["last"]}"#);
    }

    /// Repeats a batch until it is complete. A node may refuse it while it frees memory.
    fn write(&self, writes: &str) {
        let request = Request::new("POST", "/batch/write")
            .body(format!(r#"{{"ordered":false,"writes":[{writes}]}}"#));
        await_check("the batch is written", || {
            let response = http::request(&self.0, &request).expect("the node is alive");
            let is_complete = response.text().contains(r#""complete":true"#);
            is_complete.ok_or_else(|| format!("{response:?}"))
        });
    }
}

fn start(
    size: usize,
    variables: &[(&str, &str)],
    test: &str,
) -> Option<(ContainerCluster, Loader)> {
    timeouts::detect_silence();
    let cluster = ContainerCluster::start_small(size, variables, test)?;
    let loader = Loader::at(cluster.published(A));
    Some((cluster, loader))
}

fn assert_survival(cluster: &ContainerCluster) {
    let all: Vec<_> = cluster.all().collect();
    cluster.await_convergence();
    cluster.print_peaks(&all);
    cluster.assert_alive(&all);
}

/// Waits until the last replica has the set, and returns the longest PUT at another one meanwhile.
fn await_queue(cluster: &ContainerCluster) -> Duration {
    let [healthy, returning] = [A, C].map(|it| cluster.published(it));
    let mut longest = Duration::ZERO;
    eventually(Duration::from_secs(400), "the member catches up", || {
        pause();
        let started = now();
        http::request(healthy, &requests::put("probe", "1", &Metadata::none()))
            .expect("a healthy node responds");
        longest = longest.max(now() - started);
        match http::request(returning, &requests::get("queue", &Metadata::none())) {
            Ok(read) if read.status == 200 && read.json()["value"] == json!(["last"]) => Ok(()),
            other => Err(format!("{other:?}")),
        }
    });
    longest
}

fn survive_return(variables: &[(&str, &str)], test: &str) {
    let Some((cluster, loader)) = start(3, variables, test) else {
        return;
    };
    loader.fill("cache", 20_000, 100);
    cluster.kill(C);
    loader.churn(480_000);
    cluster.restart(C);
    await_queue(&cluster);
    assert_survival(&cluster);
}

#[test]
fn a_member_returns_after_many_members_have_passed_through_a_set() {
    survive_return(&[CACHE], "return");
}

#[test]
#[ignore = "takes a minute"]
fn a_member_with_a_disk_returns_after_the_same() {
    survive_return(&[CACHE, DISK], "return-disk");
}

#[test]
#[ignore = "takes minutes"]
fn nodes_with_a_thirtieth_of_a_core_repair_a_huge_set() {
    slots::MACHINE.take_all_slots();
    timeouts::use_defaults();
    let Some(cluster) = ContainerCluster::start("slow") else {
        return;
    };
    cluster.kill(C);
    Loader::at(cluster.published(A)).churn(950_000);
    for replica in cluster.all() {
        docker::run(&["update", "--cpus=0.03", &cluster.container(replica)]);
    }
    let started = now();
    cluster.restart(C);
    let longest = await_queue(&cluster);
    println!(
        "caught up in {:?}; the longest PUT took {longest:?}",
        now() - started
    );
    assert_survival(&cluster);
}

#[test]
fn a_stalled_export_ends_while_all_keys_are_replaced() {
    let Some((cluster, loader)) = start(1, &[], "stalled") else {
        return;
    };
    let keys = loader.fill("key", 9_000, 97);
    println!("{} MiB of values", (keys * 9_000) >> 20);
    let request = Request::new("GET", "/internal/v1/export");
    let mut export = Connection::open(&loader.0).unwrap();
    export.send_request(&request).unwrap();
    let head = export.read_head().unwrap().expect_status(200);
    loader.put("key", 0..keys, 8_999);
    assert!(export.read_body(head).is_err(), "the export seems complete");
    let next = http::request(&loader.0, &request).unwrap();
    assert!(next.text().ends_with(&format!("{{\"end\":{keys}}}\n")));
    assert_survival(&cluster);
}

#[test]
fn every_key_of_a_store_that_fills_with_small_objects_stays_active() {
    let Some((cluster, loader)) = start(2, &[DISK], "active") else {
        return;
    };
    let patch_all = |numbers: Range<usize>, round: usize| {
        for first in numbers.step_by(1_000) {
            loader.write(&joined(1_000, |at| {
                let fields = joined(8, |it| format!(r#""field{it}":{round}"#));
                format!(r#"{{"key":"key{}","fields":{{{fields}}}}}"#, first + at)
            }));
        }
    };
    let limit = loader.gauge(r#"causet_limit{name="store-max-bytes"}"#);
    let mut keys = 0;
    while loader.gauge("causet_store_bytes") < limit / 100 * 95 {
        patch_all(keys..keys + 2_000, 0);
        keys += 2_000;
    }
    patch_all(0..keys, 1);
    assert_survival(&cluster);
    assert_eq!(loader.gauge("causet_keys"), keys);
}

#[test]
fn the_values_of_a_full_store_shrink_and_grow() {
    let Some((cluster, loader)) = start(2, &[], "resized") else {
        return;
    };
    let keys = loader.fill("key", 4_200, 96);
    for value_bytes in [3_600, 4_200] {
        loader.put("key", 0..keys, value_bytes);
    }
    assert_survival(&cluster);
    assert_eq!(loader.gauge("causet_keys"), keys);
}

#[test]
#[ignore = "takes a minute"]
fn the_entries_of_a_full_cache_change_their_size() {
    let Some((cluster, loader)) = start(2, &[CACHE, DISK], "entries") else {
        return;
    };
    for value_bytes in [600, 5_000, 70_000, 7_000_000, 1_500] {
        loader.fill(&format!("cache{value_bytes}-"), value_bytes, 110);
        println!(
            "{value_bytes}: {} MiB stored",
            loader.gauge("causet_store_bytes") >> 20
        );
    }
    assert_survival(&cluster);
}

#[test]
#[ignore = "takes a minute"]
fn two_full_caches_become_one_shard_and_two_full_stores_do_not() {
    let Some((cluster, loader)) = start(4, &[CACHE, ("SHARD_COUNT", "2")], "merged") else {
        return;
    };
    let reshard = |count: u8| {
        let request = Request::new("PUT", "/shard/reshard").json(&json!({"shard-count": count}));
        http::request(cluster.published(B), &request).expect("the node responds")
    };
    loader.fill("cache", 20_000, 200);
    reshard(1).expect_status(200);
    reshard(2).expect_status(200);
    loader.fill("key", 20_000, 180);
    reshard(1).expect_status(507);
    assert_survival(&cluster);
}

#[test]
#[ignore = "takes a minute"]
fn two_full_stores_of_large_values_meet_and_restart_and_merge_once_keys_are_deleted() {
    const VALUE_BYTES: usize = 7_000_000;
    let Some((cluster, loader)) = start(2, &[DISK], "united") else {
        return;
    };
    let at = |replica| Loader::at(cluster.published(replica));
    cluster.kill(B);
    let keys = loader.fill("a", VALUE_BYTES, 100);
    cluster.freeze(A);
    cluster.restart(B);
    cluster.await_views(&[B]);
    at(B).fill("b", VALUE_BYTES, 100);
    cluster.thaw(A);
    for replica in [A, B] {
        await_check("the node takes no more values", || {
            let pressure = at(replica).gauge("causet_memory_pressure");
            (pressure == 5).ok_or(pressure.to_string())
        });
        cluster.kill(replica);
        cluster.restart(replica);
        cluster.await_full_views();
    }
    for replica in [A, B] {
        at(replica).write(&joined(keys, |it| {
            format!(r#"{{"key":"a{it}","delete":true,"force":true}}"#)
        }));
    }
    assert_survival(&cluster);
    assert_eq!(at(A).gauge("causet_keys"), keys);
}
