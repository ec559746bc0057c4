//! A full cache refuses no write, and gives up no more than is needed.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use crate::support::redis::{self, Client, DATABASES};
use crate::support::waiting::{SetOnDrop, pause};
use crate::support::{Cluster, ReplicaBuilder, Request, TIMEOUT, slots, until};

fn node(store_bytes: &str) -> ReplicaBuilder {
    redis::node(DATABASES).settings(&[
        ("store-max-bytes", store_bytes),
        ("body-max-bytes", "2000000"),
        ("bodies-max-bytes", "8000000"),
    ])
}

#[test]
fn concurrent_writes_wait_for_the_eviction_and_for_the_budget() {
    slots::HEAVY.take_slot();
    let node = node("20000000").start();
    let page = redis::incompressible(100_000);
    let write = |writer: usize| {
        let mut client = Client::of(&node).select(1);
        for round in 0..4 {
            let [a, b, c, d] = [0, 1, 2, 3].map(|it| format!("{writer}:{round}:{it} {page}"));
            client.expect(&format!("SET {a}"), "OK");
            client.expect(&format!("MSET {b} {c} {d}"), "OK");
        }
    };
    thread::scope(|scope| (0..64).for_each(|writer| drop(scope.spawn(move || write(writer)))));
}

#[test]
fn a_store_that_is_full_of_other_keys_takes_first_deadlines_but_no_cache_entry() {
    let node = node("2000000").start();
    let mut client = Client::of(&node);
    client.run_all(["INCR counter", "SET text x", "HSET hash f 1"]);
    client.fill("filler", 2, 1_500_000);
    client.expect("SET new x", "-OOM");
    for key in ["counter", "text", "hash"] {
        client.expect(&format!("EXPIRE {key} 900"), "1");
    }
    client.select(1).expect("SET page x", "-OOM");
}

#[test]
fn other_keys_displace_only_as_many_tiny_entries_as_they_need() {
    slots::HEAVY.take_slot();
    let node = node("2000000").start();
    let mut cache = Client::of(&node).select(1);
    // An entry is smallest, and its eviction frees least, once its dependencies are dropped.
    let await_size = |bytes: f64| {
        until(TIMEOUT, "the entries have shrunk", || {
            node.gauge("causet_store_bytes") < bytes
        });
    };
    for batch in 0..75 {
        await_size(1_750_000.0);
        cache.fill(&format!("{batch}:"), 200, 1);
    }
    await_size(1_600_000.0);
    let before = cache.call("DBSIZE").number().unwrap();
    Client::of(&node).fill("login", 400, 1_000);
    cache.fill("new", 100, 1);
    until(2 * TIMEOUT, "the store has made room", || {
        node.gauge("causet_store_bytes") <= 1_800_000.0
    });
    let after = cache.call("DBSIZE").number().unwrap();
    assert!(after > before * 3 / 4, "{after} of {before}");
}

mod long {
    use super::*;

    #[test]
    #[ignore = "second tier"]
    fn full_caches_shrink_before_their_shards_unite() {
        slots::HEAVY.take_slot();
        let nodes = (0..12).map(|_| node("2000000").settings(&[("shard-count", "6")]));
        let cluster = Cluster::spawn(redis::in_own_regions(nodes));
        cluster.await_connected();
        let mut sessions = Client::of(&cluster[0]);
        let mut cache = Client::of(&cluster[0]).select(1);
        sessions.fill("login", 100, 100);
        cache.fill("page", 1_000, 10_000);
        let is_over = AtomicBool::new(false);
        thread::scope(|scope| {
            let _guard = SetOnDrop(&is_over);
            scope.spawn(|| {
                while !is_over.load(Ordering::SeqCst) {
                    let bytes = cluster[1].gauge("causet_store_bytes");
                    assert!(bytes < 2_500_000.0, "{bytes}");
                    pause();
                }
            });
            let request = Request::new("PUT", "/shard/reshard").body(r#"{"shard-count":1}"#);
            cluster[0].request(&request).expect_status(200);
        });
        sessions.expect("DBSIZE", "100");
        let pages = cache.call("DBSIZE").number();
        assert!(pages > Some(100), "{pages:?}");
    }
}
