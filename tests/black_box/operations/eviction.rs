//! Stores that are full of evictable keys.

use std::ops::Range;

use serde_json::{Value, json};

use super::earlier_release::earlier;
use crate::support::directories::persistent;
use crate::support::events::Watcher;
use crate::support::files::{path_in, temp_dir};
use crate::support::requests::{batch_get, string_of_size, unordered_batch_write};
use crate::support::timeouts::{QUICK_RECOVERY, detect_silence};
use crate::support::{Cluster, Metadata, Replica, TIMEOUT, eventually, until};

const LIMIT: u32 = 2 << 20;
const SETTINGS: [(&str, &str); 3] = [
    ("store-max-bytes", "2097152"),
    ("body-max-bytes", "262144"),
    ("evict", "cache:"),
];
const PAGE_BYTES: usize = 4 << 10;
/// The number of pages whose values alone fill a store.
const PAGES: usize = LIMIT as usize / PAGE_BYTES;
/// The pages of one request, which fit into the room above the threshold.
const BATCH: usize = 8;

/// Writes these pages, and returns how many the node has taken.
fn cache(node: &Replica, pages: Range<usize>) -> usize {
    let value = "x".repeat(PAGE_BYTES);
    let writes = pages.map(|page| json!({"key": format!("cache:{page}"), "value": value}));
    let response = node.request(&unordered_batch_write(&writes.collect(), &Metadata::none()));
    let body = response.json();
    let results = body["results"].as_array().into_iter().flatten();
    results.filter(|it| it["status"] == 201).count()
}

fn fill(node: &Replica, pages: Range<usize>) {
    for first in pages.step_by(BATCH) {
        cache(node, first..first + BATCH);
    }
}

fn await_threshold(cluster: &Cluster) {
    until(TIMEOUT, "all stores are at most nine tenths full", || {
        let is_below =
            |it: &Replica| it.gauge("causet_store_owned_bytes") <= 0.9 * f64::from(LIMIT) + 1.0;
        cluster.iter().all(is_below)
    });
}

fn status(node: &Replica) -> Value {
    node.fetch("/status").expect_status(200).json()
}

fn logins_survive_a_cache_of_five_times_the_limit(is_cut: bool) {
    detect_silence();
    let (cluster, proxy) =
        Cluster::with_proxy_and_settings(4, &[&SETTINGS, QUICK_RECOVERY].concat());
    let sites = [&cluster[0], &cluster[2]];
    let mut logins = Vec::new();
    let mut log_in = |site: &Replica| {
        logins.push(format!("login:{}", logins.len()));
        site.create(&logins[logins.len() - 1], "1");
    };
    if is_cut {
        proxy.cut_off(&[&cluster[2], &cluster[3]]);
        cluster.await_views(TIMEOUT, &[0, 1], &[0, 1]);
    }
    let mut cached = 0;
    for (round, site) in (0..).zip(sites.iter().cycle()) {
        cached += cache(site, round * BATCH..(round + 1) * BATCH);
        log_in(site);
        assert!(round * BATCH < 50 * PAGES, "only {cached} pages were taken");
        if cached >= 5 * PAGES {
            break;
        }
    }
    proxy.heal();
    // Each site now gets the full cache of the other.
    until(TIMEOUT, "each site has the other's first login", || {
        sites.into_iter().for_each(&mut log_in);
        let has = |site: usize, key| sites[site].get(key, &Metadata::none()).status == 200;
        has(0, "login:1") && has(1, "login:0")
    });
    sites.into_iter().for_each(&mut log_in);
    await_threshold(&cluster);
    cluster.await_convergence(TIMEOUT);
    for replica in cluster.iter() {
        let count = replica.fetch("/kvs?prefix=login:&count=true").json();
        assert_eq!(count["count"], logins.len());
        assert!(replica.gauge("causet_store_evictable_bytes") > 0.0);
    }
    eventually(TIMEOUT, "the cluster is well", || {
        let status = status(sites[0]);
        (status["well"] == true && status["warnings"] == json!([])).ok_or(status)
    });
}

#[test]
fn a_cache_that_two_sites_fill_refuses_and_loses_no_login() {
    logins_survive_a_cache_of_five_times_the_limit(false);
}

#[test]
fn keys_that_are_read_stay_and_a_watch_sees_the_others_go_also_after_a_restart() {
    let dir = temp_dir();
    let mut node = persistent(&path_in(&dir, "data"))
        .settings(&SETTINGS)
        .start();
    fill(&node, 0..2 * PAGES);
    node.stop();
    node.restart();
    node.await_ready();
    let hot = ["cache:hot", "cache:warm"];
    for key in hot.into_iter().chain(["cache:cold"]) {
        until(TIMEOUT, "the key has room", || {
            node.put(key, "1", &Metadata::none()).status == 201
        });
    }
    let mut watcher = Watcher::synced(&node.endpoint(), "prefix=cache:cold");
    for first in (2 * PAGES..5 * PAGES).step_by(BATCH) {
        node.get(hot[0], &Metadata::none()).expect_status(200);
        let read = node.request(&batch_get(&hot[1..], &Metadata::none()));
        assert_eq!(read.json()["results"][0]["result"], "found");
        cache(&node, first..first + BATCH);
    }
    watcher.expect("delete cache:cold");
    node.get("cache:cold", &Metadata::none()).expect_status(404);
}

#[test]
fn a_refusal_tells_that_the_key_is_evictable_and_others_still_have_room() {
    let node = Replica::builder().settings(&SETTINGS).start();
    let large = string_of_size(250 << 10);
    // These leave so little room that one such value would need over half of the cache.
    for number in 0..7 {
        node.create(&format!("upload{number}"), &large);
    }
    until(TIMEOUT, "the cache is full", || {
        fill(&node, 0..PAGES / 4);
        let response = node.put("cache:large", &large, &Metadata::none());
        response.json() == json!({"error": "Store is full", "evictable": true})
    });
    node.create("upload", &large);
}

#[test]
fn status_warns_of_different_prefixes_and_a_flag_may_be_repeated() {
    let prefixes = [&[("evict", "b/"), ("evict", "a/")][..], &[("evict", "a/")]];
    let cluster = Cluster::spawn(prefixes.map(|it| Replica::builder().settings(it)).into());
    cluster.await_connected();
    let text = eventually(TIMEOUT, "the cluster is well", || {
        let text = cluster[0].cli(&["status"]).stdout;
        if text.starts_with("well") {
            Ok(text)
        } else {
            Err(text)
        }
    });
    assert!(
        text.contains(&format!("a/ and b/ at {}", cluster[0].name())),
        "{text}"
    );
    assert!(text.contains("EVICTABLE"), "{text}");
}

#[test]
#[ignore = "needs an earlier release; scripts/upgrade-check runs it"]
fn a_node_of_an_earlier_release_follows_the_evictions() {
    let old = Replica::builder().program(&earlier());
    let cluster = Cluster::spawn(vec![Replica::builder().settings(&SETTINGS), old]);
    cluster.await_connected();
    cluster[1].create("cache:first", "1");
    let mut watcher = Watcher::synced(&cluster[1].endpoint(), "prefix=cache:first");
    fill(&cluster[0], 0..3 * PAGES);
    watcher.expect("delete cache:first");
    until(
        TIMEOUT,
        "both have the same keys, and no tombstones",
        || {
            let counts = |name| [0, 1].map(|node| cluster[node].metrics().value(name));
            let [new, old] = counts("causet_keys");
            new == old && counts("causet_tombstones") == [Some(0.0); 2]
        },
    );
}

mod long {
    use super::*;

    #[test]
    #[ignore = "second tier"]
    fn neither_does_one_that_they_fill_during_a_cut() {
        logins_survive_a_cache_of_five_times_the_limit(true);
    }
}
