//! A client cannot tell a node that relays its commands from the home.

use super::{clients, counted, home_first};
use crate::support::redis::{self, Client, Reply, noise};
use crate::support::{Cluster, slots};

#[test]
fn a_pipeline_is_one_message_and_runs_at_the_home() {
    let cluster = redis::site(2, &[]);
    let [home, other] = home_first(&cluster).map(|it| &cluster[it]);
    let mut client = Client::of(other);
    client.expect("SETNX k v", "1");
    let before = counted(other, &["relays_total"]);
    client.run_all(["INCR n", "GET n", "HSET h f v", "EXPIRE h 900"].repeat(5));
    assert_eq!(counted(other, &["relays_total"]), before + 1);
    let increments = [home, other].map(|it| counted(it, &["commands_total", "INCR"]));
    assert_eq!(increments, [5, 0]);
    assert_eq!(counted(home, &["relays_total"]), 0);
}

#[test]
fn a_scan_continues_on_any_connection() {
    let cluster = redis::site(4, &[("shard-count", "2")]);
    let mut clients = clients::<4>(&cluster);
    let names: Vec<_> = (1_000..1_600).map(|it| format!("n{it}")).collect();
    clients[1].expect(&format!("MSET {} v", names.join(" v ")), "OK");
    clients[2].expect(&format!("SADD set {}", names.join(" ")), "600");
    for scan in ["SCAN", "SSCAN set"] {
        let mut found = Vec::new();
        let mut cursor = "0".to_owned();
        let last_page = (0..names.len()).find(|page| {
            let reply = clients[page % 4].call(&format!("{scan} {cursor} MATCH n* COUNT 20"));
            cursor = reply.items()[0].to_string();
            found.extend(reply.items()[1].items().iter().map(Reply::to_string));
            cursor == "0"
        });
        assert!(last_page > Some(0), "{scan}");
        found.sort();
        assert_eq!(found, names, "{scan}");
    }
}

#[test]
fn values_and_replies_of_megabytes_are_relayed() {
    slots::HEAVY.take_slot();
    let cluster = redis::site(2, &[]);
    let [_, other] = home_first(&cluster).map(|it| &cluster[it]);
    let mut client = Client::of(other);
    let value = noise(5_000_000);
    let writes = [b"a", b"b", b"c"].map(|key| redis::encode(&[&b"SET"[..], key, &value]));
    client.send(writes.concat()).unwrap();
    for _ in writes {
        assert_eq!(client.receive().unwrap().to_string(), "OK");
    }
    let value = Reply::Scalar(b'$', value);
    let replies = client.pipeline(["MGET a b c", "INCR n", "GET a", "GETDEL b", "INCR n"]);
    assert_eq!(replies[0].items(), vec![value.clone(); 3]);
    assert_eq!(replies[2..4], vec![value; 2]);
    assert_eq!([1, 4].map(|it| replies[it].number()), [Some(1), Some(2)]);
    assert_eq!(counted(other, &["commands_total", "GET"]), 0);
}

#[test]
fn a_relayed_transaction_leaves_its_database_and_name_with_the_connection() {
    let cluster = redis::site(2, &[]);
    let [mut home, mut other] = clients(&cluster);
    other.run_all([
        "MULTI",
        "SET k zero",
        "SELECT 3",
        "SETNX k three",
        "CLIENT SETNAME app",
    ]);
    other.expect_all(&[
        ("EXEC", "[OK OK 1 OK]"),
        ("GET k", "three"),
        ("CLIENT GETNAME", "app"),
        ("SELECT 0", "OK"),
        ("GET k", "zero"),
    ]);
    home.expect_all(&[("GET k", "zero"), ("SELECT 3", "OK"), ("GET k", "three")]);
}

#[test]
fn a_login_within_a_transaction_aborts_it_at_every_node() {
    let cluster = redis::site(2, &[]);
    for mut client in clients::<2>(&cluster) {
        for login in ["AUTH any", "HELLO 3"] {
            client.expect_all(&[
                ("MULTI", "OK"),
                (login, "-UNSUPPORTED"),
                ("EXEC", "-EXECABORT"),
            ]);
        }
    }
}

#[test]
fn wait_and_tokens_cover_relayed_writes() {
    let nodes = ["east", "east", "west"].map(|it| redis::site_node(it, &[]));
    let (cluster, proxy) = Cluster::behind_proxy(nodes);
    let home = redis::await_home_among(&cluster, &[0, 1], "site");
    let [mut at_home, mut relayed, mut west] =
        [home, 1 - home, 2].map(|it| Client::of(&cluster[it]));
    relayed.expect_all(&[("SET k old", "OK"), ("WAIT 2 0", "2")]);
    west.expect("GET k", "old");

    proxy.isolate(&cluster[2]);
    at_home.expect("SET k new", "OK");
    let token = relayed.call("CAUSET.TOKEN");
    west.expect(&format!("CAUSET.AWAIT {token} 50"), "-TRYAGAIN");
    relayed.expect_all(&[("SET other v", "OK"), ("WAIT 1 0", "1"), ("WAIT 2 50", "1")]);

    proxy.heal();
    west.expect(&format!("CAUSET.AWAIT {token} 15000"), "OK");
    west.expect("GET k", "new");
    relayed.expect("WAIT 2 0", "2");
}

/// Returns how often the worker threads of `node` have gone to sleep.
#[cfg(target_os = "linux")]
fn worker_sleeps(node: &crate::support::Replica) -> u64 {
    let threads = std::fs::read_dir(format!("/proc/{}/task", node.pid())).unwrap();
    let states =
        threads.filter_map(|it| std::fs::read_to_string(it.ok()?.path().join("status")).ok());
    let sleeps = |state: String| {
        let mut lines = state.lines();
        lines.find_map(|it| {
            it.strip_prefix("voluntary_ctxt_switches:")?
                .trim()
                .parse::<u64>()
                .ok()
        })
    };
    states
        .filter(|it| it.starts_with("Name:\tactix-rt"))
        .filter_map(sleeps)
        .sum()
}

#[test]
#[cfg(target_os = "linux")]
fn relayed_commands_run_on_the_workers_if_the_actors_thread_has_no_place() {
    let cluster = redis::site(2, &[("inline-connections", "0")]);
    let [home, other] = home_first(&cluster).map(|it| &cluster[it]);
    let mut client = Client::of(other);
    let before = worker_sleeps(home);
    for count in 1..=1_000 {
        client.expect("INCR n", &count.to_string());
    }
    assert!(worker_sleeps(home) - before > 250);
}
