//! The habits of real clients and monitors lead to no wrong result (ADR 44).

use std::collections::BTreeSet;
use std::iter::repeat_n;
use std::thread;
use std::time::Duration;

use super::name_in;
use crate::support::files::{path_in, temp_dir};
use crate::support::redis::{self, Client, DATABASES, Reply, TwoSites};
use crate::support::{Cluster, Request, TIMEOUT, slots, timeouts, until};

#[track_caller]
fn info(client: &mut Client, field: &str) -> String {
    let text = client.call("INFO").to_string();
    let value = text
        .lines()
        .find_map(|it| it.strip_prefix(field)?.strip_prefix(':'));
    value
        .unwrap_or_else(|| panic!("no {field} in {text}"))
        .to_owned()
}

#[test]
fn a_scan_across_a_restart_starts_again_and_ends() {
    let dir = temp_dir();
    let mut node = redis::node(&[("data-dir", &path_in(&dir, "data"))]).start();
    let mut client = Client::of(&node);
    client.fill("k", 50, 1);
    let mut cursor = client.call("SCAN 0").items()[0].to_string();
    node.stop();
    node.restart();
    node.await_ready();
    let mut client = Client::of(&node);
    let mut keys = BTreeSet::new();
    while cursor != "0" {
        let page = client.call(&format!("SCAN {cursor}"));
        cursor = page.items()[0].to_string();
        keys.extend(page.items()[1].items().to_vec());
    }
    assert_eq!(keys.len(), 50);
    client.expect("DBSIZE", "50");
    client.expect("SSCAN absent 17", "[0 []]");
}

#[test]
fn a_scan_that_alternates_between_nodes_ends_with_its_connection() {
    let nodes = [(); 2].map(|()| redis::node(&[]).start());
    let mut clients = nodes.each_ref().map(Client::of);
    for client in &mut clients {
        client.fill("k", 50, 1);
    }
    let scan = |cursor: String, turn: usize| {
        let page = clients[turn % 2].try_call(&["SCAN", &cursor]).ok()?;
        Some(page.items()[0].to_string())
    };
    assert_eq!((0..100).try_fold("0".to_owned(), scan), None);
}

#[test]
fn a_refusal_that_would_shift_the_later_replies_ends_the_connection() {
    let node = redis::node(&[]).start();
    Client::of(&node).expect("ZADD k 1 m", "1");
    let scan = format!("ZSCAN k 0 MATCH {}", "?".repeat(5_000));
    for command in [scan.as_str(), "CLIENT REPLY OFF", "CLIENT REPLY SKIP"] {
        let mut client = Client::of(&node);
        client.expect(command, "-UNSUPPORTED");
        assert!(client.try_call(&["PING"]).is_err(), "{command}");
    }
}

#[test]
fn without_a_shard_a_scan_closes_and_a_pipeline_can_be_repeated() {
    let mut cluster = redis::sharded(&[]);
    let [served, lost] = ["s0", "s1"].map(|shard| name_in(&cluster[0], shard, "k"));
    cluster[1].stop();
    cluster[3].stop();
    let mut client = Client::of(&cluster[0]).select(2);
    let read = format!("GET {lost}");
    let count = format!("INCR {served}");
    let replies = client.pipeline([&read, &count, &format!("GET {served}")]);
    let codes: Vec<_> = replies.iter().map(Reply::code).collect();
    assert_eq!(codes, [Some("TRYAGAIN"), Some("TRYAGAIN"), None]);
    assert_eq!(
        client.pipeline([&count, &read, &count])[2].number(),
        Some(2)
    );
    assert_eq!(info(&mut client, "loading"), "0");
    assert!(client.try_call(&["SCAN", "0"]).is_err());
}

#[test]
fn an_unread_pipeline_is_served_within_the_budget_and_refused_beyond_it() {
    slots::HEAVY.take_slot();
    let set = format!("SET k {}", "x".repeat(100_000));
    let small = [
        ("body-max-bytes", "200000"),
        ("bodies-max-bytes", "4000000"),
    ];
    for (settings, rounds) in [(&[][..], 400..401), (&small, 30..200)] {
        let node = redis::node(settings).start();
        let mut client = Client::of(&node);
        let replies = client.pipeline(repeat_n(["INCR n", &set, "GET k"], 400).flatten());
        let served = replies.iter().take_while(|it| it.code().is_none()).count();
        assert!(rounds.contains(&(served / 3)), "{served}");
        assert!(
            replies[served..]
                .iter()
                .all(|it| it.code() == Some("UNSUPPORTED"))
        );
        client.expect("GET n", &served.div_ceil(3).to_string());
        node.await_gauge("causet_response_bytes", 0);
    }
}

#[test]
fn a_slow_pipeline_or_transaction_sends_its_first_results_before_its_end() {
    let nodes = (0..4).map(|_| redis::node(&[("shard-count", "2")]));
    let (cluster, proxy) = Cluster::behind_proxy(redis::in_own_regions(nodes));
    let key = name_in(&cluster[0], "s1", "k");
    proxy.delay(Duration::from_millis(100));
    // Either takes longer than the client's timeout.
    let reads = format!("TTL {key}\n").repeat(1_000);
    let mut client = Client::of(&cluster[0]).select(2);
    client.send(&reads).unwrap();
    assert_eq!(client.receive().unwrap().number(), Some(-2));
    let mut client = Client::of(&cluster[0]).select(2);
    client.run_all(["MULTI"].into_iter().chain(reads.lines()));
    client.send("EXEC\n").unwrap();
    until(TIMEOUT, "results arrive", || client.has_input());
}

#[test]
fn a_planned_stop_answers_whole_pipelines_and_runs_no_other() {
    slots::HEAVY.take_slot();
    let mut cluster = Cluster::spawn(redis::in_own_regions([redis::node(&[]), redis::node(&[])]));
    cluster.await_connected();
    let count = |key: usize| {
        let mut client = Client::of(&cluster[0]);
        let mut answered = 0;
        while client.send(format!("INCR {key}\n").repeat(20)).is_ok()
            && let Ok(first) = client.receive()
        {
            for reply in [first]
                .into_iter()
                .chain((1..20).map(|_| client.receive().unwrap()))
            {
                answered += 1;
                assert_eq!(reply.number(), Some(answered), "{reply:?}");
            }
        }
        answered
    };
    let mut survivor = Client::of(&cluster[1]);
    let counts: Vec<_> = thread::scope(|scope| {
        let clients: Vec<_> = (0..8).map(|key| scope.spawn(move || count(key))).collect();
        until(TIMEOUT, "all clients count", || {
            survivor.call("DBSIZE").number() == Some(8)
        });
        cluster[0].terminate();
        clients.into_iter().map(|it| it.join().unwrap()).collect()
    });
    assert!(cluster[0].await_exit(TIMEOUT).success());
    assert!(!cluster[0].log().contains("ERROR"), "{}", cluster[0].log());
    for (key, count) in counts.iter().enumerate() {
        survivor.expect(&format!("GET {key}"), &count.to_string());
    }
}

#[test]
fn wait_counts_the_live_replicas_of_the_shards_that_the_connection_has_written() {
    timeouts::detect_silence();
    let mut cluster = redis::sharded(&[("replicas", "2")]);
    let [own, other] = ["s0", "s1"].map(|shard| name_in(&cluster[0], shard, "k"));
    let mut both = Client::of(&cluster[0]).select(2);
    both.expect("WAIT 0 0", "1");
    both.expect(&format!("MSET {own} 1 {other} 1"), "OK");
    both.expect("WAIT 1 0", "1");
    cluster[3].kill();
    both.expect("WAIT 1 200", "0");
    assert_eq!(
        both.pipeline(["MULTI", "WAIT 1 0", "EXEC"])[2].to_string(),
        "[0]"
    );
    let mut local = Client::of(&cluster[0]).select(2);
    local.expect(&format!("INCR {own}"), "2");
    local.expect("WAIT 1 0", "1");
    local.expect("WAIT 1 -1", "-ERR timeout is negative");
}

#[test]
fn wait_without_a_timeout_lasts_until_the_heal_or_the_end_of_its_client() {
    let sites = TwoSites::start();
    sites.cut();
    let [mut monitor, mut west] = sites.clients(0);
    let [mut patient, impatient] = [(); 2].map(|()| {
        let mut client = Client::of(&sites.cluster[0]);
        client.send("SET k v\nWAIT 1 0\n").unwrap();
        assert_eq!(client.receive().unwrap().to_string(), "OK");
        client
    });
    assert_eq!(info(&mut monitor, "blocked_clients"), "2");
    drop(impatient);
    until(TIMEOUT, "one client waits", || {
        info(&mut monitor, "blocked_clients") == "1"
    });
    sites.heal();
    assert_eq!(patient.receive().unwrap().number(), Some(1));
    west.expect("GET k", "v");
}

#[test]
fn info_has_the_figures_of_the_node() {
    let limits = [("store-max-bytes", "1048576"), ("body-max-bytes", "50000")];
    let node = redis::node(DATABASES).settings(&limits).start();
    let mut client = Client::of(&node);
    let mut cache = Client::of(&node).select(1);
    client.run_all("SETEX a 900 x;SETEX a 900 y;GET a;GET a;GET b;MGET a b;HSET h f 1".split(';'));
    for (field, value) in [
        ("total_commands_processed", "8"),
        ("connected_clients", "2"),
        ("total_connections_received", "2"),
        ("keyspace_hits", "3"),
        ("keyspace_misses", "2"),
        ("maxmemory_human", "1.00M"),
    ] {
        assert_eq!(info(&mut client, field), value, "{field}");
    }
    cache.fill("page", 200, 10_000);
    until(TIMEOUT, "each page is stored or evicted", || {
        let evicted: i64 = info(&mut client, "evicted_keys").parse().unwrap();
        cache.call("DBSIZE").number() == Some(200 - evicted)
    });
    let used: u64 = info(&mut client, "used_memory").parse().unwrap();
    assert!((800_000..1_048_576).contains(&used), "{used}");
}

#[test]
fn the_counts_of_keys_cover_all_shards_and_follow_a_reshard() {
    let cluster = redis::sharded(&[]);
    let mut client = Client::of(&cluster[0]).select(12);
    client.fill("k", 100, 1);
    client.run_all("INCR n;EXPIRE n 900;EXPIRE k1 900;DEL k2;PEXPIRE k3 1;SADD s m".split(';'));
    cluster[0].create("redis%2F012%2Fk", "1");
    for shards in [1, 2] {
        let request = Request::new("PUT", "/shard/reshard");
        cluster[0]
            .request(&request.body(format!(r#"{{"shard-count":{shards}}}"#)))
            .expect_status(200);
        client.expect("DBSIZE", "100");
        until(TIMEOUT, "INFO has the keys", || {
            client.call("INFO keyspace").to_string()
                == "# Keyspace\r\ndb12:keys=100,expires=2,avg_ttl=0\r\n"
        });
    }
}

#[test]
fn the_probes_of_clients_and_monitors_cause_no_warning() {
    let node = redis::node(&[]).start();
    let probes =
        "CLUSTER NODES;LATENCY LATEST;LASTSAVE;CLIENT CAPA x;client no-touch on;MODULE LIST";
    let mut client = Client::of(&node);
    assert!(
        client
            .pipeline(probes.split(';'))
            .iter()
            .all(|it| it.code().is_some())
    );
    assert!(!node.cli(&["status"]).stdout.contains("refused"));
    client.expect("SSUBSCRIBE news", "-UNSUPPORTED");
    assert!(node.cli(&["status"]).stdout.contains("(SSUBSCRIBE)"));
}
