//! The Python client's watch and mirror, while nodes are killed, frozen, isolated and resharded.

use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use serde_json::json;

use super::mirror_program::Mirror;
use super::python::addresses;
use crate::support::contents::{Contents, assert_lists};
use crate::support::process::{Signal, send_signal};
use crate::support::python::{assert_passes, python};
use crate::support::{Cluster, Metadata, Replica, Request, requests, slots, timeouts, tools};

/// The pause between two rounds of a writer.
const ROUND_PAUSE: Duration = Duration::from_millis(20);

/// Creates, replaces and deletes keys at the nodes in turn, until the sender of `stop` is dropped.
/// Returns the keys that remain, and the metadata of the last write.
///
/// Round `n` creates `m-{n}`. Few keys change again, so later rounds do not hide a missed event.
fn write_rounds(nodes: &[Replica], round: &AtomicU32, stop: &Receiver<()>) -> (Contents, Metadata) {
    let mut contents = Contents::new();
    let mut metadata = Metadata::none();
    let mut nodes = nodes.iter().cycle();
    while stop.recv_timeout(ROUND_PAUSE) == Err(RecvTimeoutError::Timeout) {
        let n = round.fetch_add(1, Ordering::Relaxed);
        let older = (n % 4 == 1).then_some((n / 2, n % 8 == 1));
        for (number, is_put) in [(n, true)].into_iter().chain(older) {
            let key = format!("m-{number}");
            let request = if is_put {
                contents.insert(key.clone(), json!(n));
                requests::put(&key, &n.to_string(), &metadata)
            } else {
                contents.remove(&key);
                requests::delete(&key, &metadata)
            };
            let node = nodes.next().unwrap();
            let response = node.request(&request.header("Prefer", "wait=15"));
            assert!(response.status < 300, "{response:?}");
            metadata = response.metadata();
        }
    }
    (contents, metadata)
}

fn reshard(node: &Replica, shards: usize) {
    let body = json!({ "shard-count": shards }).to_string();
    let request = Request::new("PUT", "/shard/reshard").body(body);
    node.request(&request).expect_result(200, "resharded");
}

#[test]
fn the_watch_tests_against_real_nodes_pass() {
    let Some(mut python) = python() else {
        return;
    };
    let cluster = Cluster::with_settings(4, &[("shard-count", "2")]);
    python.env("NODES", addresses(&cluster).join(","));
    python.args(["-m", "unittest", "tests.real_watch"]);
    assert_passes(python);
}

#[test]
fn a_mirror_equals_the_store_after_its_node_is_killed_and_the_cluster_is_resharded_under_writes() {
    let Some(python) = python() else {
        return;
    };
    slots::HEAVY.take_slot();
    let cluster = Cluster::start(5);
    let mut mirror = Mirror::in_python(python, &cluster);
    let (first, others) = cluster.iter().as_slice().split_first().unwrap();
    let round = &AtomicU32::new(0);
    let (contents, metadata) = thread::scope(|scope| {
        let (running, stop) = mpsc::channel();
        let writer = scope.spawn(move || write_rounds(others, round, &stop));
        // A key with an odd number is never deleted.
        let mut await_progress =
            || mirror.await_key(&format!("m-{}", (round.load(Ordering::Relaxed) + 16) | 1));
        await_progress();
        send_signal(first.pid(), Signal::KILL);
        await_progress();
        let body = json!({"socket-address": first.name(), "forget": true}).to_string();
        let forget = Request::new("DELETE", "/view").body(body);
        others[0].request(&forget).expect_status(200);
        for shards in [2, 1, 2] {
            reshard(&others[0], shards);
            await_progress();
        }
        drop(running);
        writer.join().unwrap()
    });
    assert_lists(&others[0], &contents, &metadata);
    mirror.await_state("the mirror equals the store", |state| {
        state.current && state.contents == contents
    });
    mirror.finish();
}

#[test]
fn a_mirror_leaves_a_frozen_node() {
    let Some(python) = python() else {
        return;
    };
    timeouts::detect_silence();
    let cluster = Cluster::start(2);
    let mut mirror = Mirror::in_python(python, &cluster);
    cluster[0].freeze();
    cluster[1].create("m-later", "1");
    mirror.await_key("m-later");
    mirror.finish();
}

#[test]
fn a_mirror_leaves_an_isolated_node_and_is_current_only_after_the_partition() {
    if tools::require_program("ss", &["--version"]).is_none() {
        return;
    }
    let Some(python) = python() else {
        return;
    };
    timeouts::detect_silence();
    let (cluster, proxy) = Cluster::with_proxy(3);
    let mut mirror = Mirror::in_python(python, &cluster);
    proxy.isolate(&cluster[0]);
    cluster[1].create("m-later", "1");
    mirror.await_key("m-later");
    mirror.await_state("the mirror may be stale", |state| !state.current);
    cluster[0].create("m-isolated", "1");
    proxy.heal();
    mirror.await_state("the mirror has both writes", |state| {
        state.current && state.contents.len() == 2
    });
    mirror.finish();
}
