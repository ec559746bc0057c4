//! Each node is one causal client, across shards, connections and outages.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use causet::checker::{self, Absence, Action, History, Operation, Outcome};
use rand::rngs::ChaCha8Rng;
use rand::{RngExt, SeedableRng};

use super::name_in;
use crate::support::proxy::Proxy;
use crate::support::redis::{self, Client, DATABASES, Reply, TwoSites};
use crate::support::waiting::SetOnDrop;
use crate::support::{Cluster, Metadata, Replica, TIMEOUT, requests, slots, timeouts, until};

/// The checker takes these strings, and one part of each of these collections, for its keys.
const STRINGS: [&str; 8] = ["k0", "k1", "k2", "k3", "k4", "k5", "k6", "k7"];
const MIXED: [&str; 10] = ["k0", "k1", "k2", "k3", "h0", "h1", "h2", "z0", "z1", "z2"];

/// Returns a command for `key`, whose first letter gives its type. A write's value contains `id`.
fn draw(rng: &mut ChaCha8Rng, key: &str, id: u64, is_write: bool) -> (String, Action) {
    let put = |value| Action::Put { value };
    match (&key[..1], is_write) {
        ("h", true) => (format!("HSET {key} f {id}"), put(id.to_string())),
        ("z", true) => (format!("ZADD {key} {id} m"), put(id.to_string())),
        (_, true) if rng.random_ratio(1, 5) => (format!("DEL {key}"), Action::Delete),
        (_, true) => (format!("SET {key} v{id}"), put(format!("v{id}"))),
        ("h", false) => (format!("HGET {key} f"), Action::Get),
        ("z", false) => (format!("ZSCORE {key} m"), Action::Get),
        (_, false) => (format!("GET {key}"), Action::Get),
    }
}

/// Runs pipelines of `depth` random commands on a pool of connections. Each command depends on the
/// one before.
fn record(node: &Replica, seed: u64, keys: &[&str], depth: usize) -> Vec<Operation> {
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    let mut pool = [Client::of(node), Client::of(node)];
    let first = seed * 1_000;
    let mut operations = Vec::new();
    let mut is_write = false;
    for start in (first..first + 300).step_by(depth) {
        let mut commands = Vec::new();
        let mut requests = Vec::new();
        for id in (start..).take(depth) {
            // Reads and writes come in runs, which the port can combine.
            if id == start || rng.random_ratio(1, 3) {
                is_write = rng.random_ratio(5, 12);
            }
            let key = keys[rng.random_range(0..keys.len())];
            let (command, action) = draw(&mut rng, key, id, is_write);
            commands.push(command);
            requests.push((id, key, action));
        }
        let replies = pool[rng.random_range(0..2)].pipeline(&commands);
        for ((id, key, action), reply) in requests.into_iter().zip(replies) {
            let outcome = match (&action, &reply) {
                _ if reply.code().is_some() => panic!("{commands:?}: {reply:?}"),
                (Action::Get, Reply::Null(_)) => Outcome::Absent(Absence::Unnamed),
                (Action::Get, _) => Outcome::Found {
                    value: reply.to_string(),
                },
                _ => Outcome::Acknowledged { identity: None },
            };
            let parent = (id > first).then(|| id - 1);
            operations.push(Operation::new(id, key, action, outcome).after(parent.as_slice()));
        }
    }
    operations
}

/// Starts two shards whose links have varying delays. In a cut, the port would skip missing causes.
fn distant_shards() -> (Cluster, Proxy) {
    slots::HEAVY.take_slot();
    let settings = [("shard-count", "2"), ("inline-connections", "1")];
    let (cluster, proxy) = Cluster::behind_proxy(redis::in_own_regions(
        (0..4).map(|_| redis::node(&settings)),
    ));
    proxy.delay(Duration::from_millis(4));
    (cluster, proxy)
}

fn check_histories(keys: &[&str], depth: usize) {
    let (cluster, _proxy) = distant_shards();
    let mut history = History::default();
    thread::scope(|scope| {
        let clients: Vec<_> = (cluster.iter().cycle().zip(0..8))
            .map(|(node, seed)| scope.spawn(move || record(node, seed, keys, depth)))
            .collect();
        for client in clients {
            history.operations.extend(client.join().unwrap());
        }
    });
    let report = checker::check(&history);
    assert!(report.violations.is_empty(), "{:#?}", report.violations);
    assert!(report.counts.puts > 500);
}

#[test]
fn pipelined_histories_across_shards_pass_the_causal_checker() {
    check_histories(&MIXED, 12);
}

#[test]
fn no_reader_sees_a_write_of_a_pipeline_without_the_earlier_ones() {
    let (cluster, _proxy) = distant_shards();
    let shards = ["s1", "s1", "s0", "s1", "s0", "s0", "s1", "s1", "s1", "s0"];
    let forms = [
        ("SET @ #", "GET @"),
        ("HSET @ f #", "HGET @ f"),
        ("ZADD @ # m", "ZSCORE @ m"),
    ];
    let mut writes = Vec::new();
    let mut reads = Vec::new();
    for (index, shard) in shards.iter().enumerate() {
        let key = name_in(&cluster[0], shard, &format!("k{index}-"));
        let (write, read) = forms[index % forms.len()];
        writes.push(write.replace('@', &key));
        reads.insert(0, read.replace('@', &key));
    }
    let is_over = AtomicBool::new(false);
    thread::scope(|scope| {
        let _guard = SetOnDrop(&is_over);
        for node in cluster.iter() {
            scope.spawn(|| {
                let mut reader = Client::of(node).select(2);
                while !is_over.load(Ordering::SeqCst) {
                    let replies = reader.pipeline(&reads);
                    assert!(replies.iter().all(|it| it.code().is_none()), "{replies:?}");
                    assert!(replies.is_sorted_by_key(Reply::number), "{replies:?}");
                }
            });
        }
        let mut client = Client::of(&cluster[0]).select(2);
        for round in 0..40 {
            client.run_all(writes.iter().map(|it| it.replace('#', &round.to_string())));
        }
    });
}

#[test]
fn a_node_skips_a_cause_that_only_a_lost_site_has_and_shows_it_once_that_site_is_back() {
    timeouts::detect_silence();
    let nodes = (0..4)
        .map(|_| redis::node(DATABASES).settings(&[("shard-count", "2"), ("settle-ms", "5000")]));
    let (cluster, proxy) = Cluster::behind_proxy(redis::in_own_regions(nodes));
    let [cause, counter] = ["cause", "counter"].map(|stem| name_in(&cluster[0], "s0", stem));
    let effect = name_in(&cluster[0], "s1", "effect");
    proxy.cut_off(&[&cluster[2]]);
    cluster.await_views(TIMEOUT, &[0, 1, 3], &[0, 1, 3]);
    let written = cluster[2].create(&format!("redis%2F2%2F{cause}"), "1");
    let put = requests::put(&format!("redis%2F2%2F{effect}"), "2", &written);
    cluster[1]
        .request(&put.header("Prefer", "replicas=2, wait=10"))
        .expect_status(201);

    let mut clients = [0, 1].map(|node| Client::of(&cluster[node]).select(2));
    for client in &mut clients {
        client.expect(&format!("GET {effect}"), "2");
        client.expect(&format!("GET {cause}"), "nil");
        client.expect(&format!("MGET {cause} {effect}"), "[nil 2]");
        client.expect(&format!("SETNX {counter} 4"), "1");
        client.expect(&format!("INCR {counter}"), "5");
        client.expect(&format!("DEL {counter} other"), "1");
        client.expect("DBSIZE", "1");
    }
    assert!(
        cluster[0]
            .metrics()
            .sum(&["causet_redis_skipped_writes_total", "missing"])
            > 0.0
    );

    // Until the repair, neither owner has both the cause and the writes of these clients.
    proxy.heal();
    cluster.await_ready();
    for client in &mut clients {
        until(TIMEOUT, "the cause is back", || {
            assert_eq!(client.call(&format!("MGET {cause} {effect}")).code(), None);
            let reply = client.call(&format!("GET {cause}"));
            assert_eq!(reply.code(), None);
            reply.to_string() == "1"
        });
    }
}

#[test]
fn a_token_carries_a_users_writes_to_another_node_and_stalls_nobody() {
    let sites = TwoSites::start();
    let [mut east, mut west] = sites.clients(0);
    sites.cut();
    east.expect("SET cart full", "OK");
    let token = east.call("CAUSET.TOKEN");
    west.expect("SETEX session 20 ada", "OK");
    let before = west.call("CAUSET.TOKEN").to_string();
    west.expect(&format!("CAUSET.AWAIT {token} 10"), "-TRYAGAIN");
    west.expect(
        &format!("CAUSET.AWAIT {} 0", Metadata::unsatisfiable().text()),
        "-TRYAGAIN",
    );
    west.expect("CAUSET.AWAIT {broken 0", "-ERR");
    west.expect("CAUSET.TOKEN", &before);
    // An adopted time would expire the session.
    west.expect(
        &format!("CAUSET.AWAIT {} 0", Metadata::ahead().text()),
        "OK",
    );
    west.expect("GET session", "ada");

    west.send(redis::encode(&[
        "CAUSET.AWAIT",
        &token.to_string(),
        "20000",
    ]))
    .unwrap();
    Client::of(&sites.cluster[1]).expect("GET cart", "nil");
    sites.heal();
    assert_eq!(west.receive().unwrap().to_string(), "OK");
    west.expect("GET cart", "full");
}

#[test]
fn the_metadata_forgets_writes_that_all_owners_have() {
    let cluster = redis::sharded(&[]);
    let mut client = Client::of(&cluster[0]);
    client.expect("MSET a 1 b 2 c 3 d 4 e 5", "OK");
    let token = client.call("CAUSET.TOKEN");
    Client::of(&cluster[3]).expect(&format!("CAUSET.AWAIT {token} 10000"), "OK");
    until(TIMEOUT, "the token names no write", || {
        client.expect("GET a", "1");
        client
            .call("CAUSET.TOKEN")
            .to_string()
            .ends_with(r#""clocks":{}}"#)
    });
}

#[test]
fn the_clients_of_one_node_see_no_part_of_each_others_commands() {
    slots::HEAVY.take_slot();
    let cluster = redis::sharded(&[("inline-connections", "2")]);
    let wins: i64 = thread::scope(|scope| {
        let compete = || {
            let mut client = Client::of(&cluster[0]);
            let round = |number| {
                client
                    .send("MULTI\nINCR a\nINCR b\nINCR c\nEXEC\nMGET c b a\n")
                    .unwrap();
                let replies = (0..6)
                    .map(|_| client.receive().unwrap())
                    .collect::<Vec<_>>();
                for counts in replies[4..].iter().map(Reply::items) {
                    assert!(counts.iter().all(|it| *it == counts[0]), "{counts:?}");
                }
                let commands = [format!("SETNX k{number} x"), format!("SADD set {number}")];
                commands
                    .iter()
                    .map(|it| client.call(it).number().unwrap())
                    .sum::<i64>()
            };
            (0..50).map(round).sum::<i64>()
        };
        [(); 4]
            .map(|()| scope.spawn(compete))
            .map(|it| it.join().unwrap())
            .iter()
            .sum()
    });
    assert_eq!(wins, 100);
}

mod long {
    use super::*;

    #[test]
    #[ignore = "second tier"]
    fn histories_across_shards_pass_the_causal_checker() {
        check_histories(&STRINGS, 1);
    }
}
