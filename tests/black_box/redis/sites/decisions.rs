//! The commands that one node must decide for a site, or for all sites.

use std::thread;

use super::{GLOBAL, clients, home_first, restart_home};
use crate::support::redis::{self, Client, DATABASES};
use crate::support::{Cluster, TIMEOUT, slots, until};

#[test]
fn three_nodes_with_only_a_redis_port_are_one_redis() {
    let cluster = Cluster::spawn((0..3).map(|_| redis::node(&[])).collect());
    cluster.await_connected();
    cluster.iter().for_each(redis::await_service);
    let mut clients = [0, 1, 2].map(|it| Client::of(&cluster[it]));
    for round in 1..=200 {
        let number = round.to_string();
        clients[round % 3].expect(&format!("SET k {number}"), "OK");
        for reader in &mut clients {
            reader.expect("GET k", &number);
        }
    }
    for round in 1..=200 {
        let number = round.to_string();
        let writer = &mut clients[round % 3];
        writer.expect(&format!("SETNX lock{number} first"), "1");
        writer.expect("INCR n", &number);
        for reader in &mut clients {
            reader.expect("GET n", &number);
            reader.expect(&format!("SETNX lock{number} second"), "0");
        }
    }
    for node in cluster.iter() {
        let series = r#"causet_redis_site{site="default"}"#;
        assert_eq!(node.metrics().value(series), Some(1.0));
    }
}

#[test]
fn increments_of_parts_under_a_global_prefix_lose_no_count_between_sites() {
    let nodes = ["east", "east", "west"].map(|it| redis::site_node(it, GLOBAL));
    let cluster = Cluster::spawn(nodes.into());
    cluster.await_connected();
    redis::await_home_among(&cluster, &[0, 1, 2], "global");
    let count = |mut client: Client| {
        for _ in 0..20 {
            client.run_all(["HINCRBY global:h f 1", "ZINCRBY global:z 0.5 m"]);
        }
    };
    thread::scope(|scope| {
        for client in cluster.iter().map(Client::of) {
            scope.spawn(move || count(client));
        }
    });
    for mut client in cluster.iter().map(Client::of) {
        client.expect_all(&[("HGET global:h f", "60"), ("ZSCORE global:z m", "30")]);
    }
}

#[test]
fn a_write_at_any_node_or_an_expiry_fails_the_transaction_that_watches_its_key() {
    let cluster = redis::site(3, &[]);
    let mut clients = clients::<3>(&cluster);
    let transaction = |result| [("MULTI", "OK"), ("SET k mine", "QUEUED"), ("EXEC", result)];
    for (watcher, writer) in [(0, 1), (1, 0), (1, 2)] {
        for (write, result) in [
            ("SET k new", "nil"),
            ("SET other new", "[OK]"),
            ("EXPIRE k 900", "nil"),
            ("DEL k", "nil"),
        ] {
            clients[watcher].expect("WATCH k", "OK");
            clients[writer].run_all([write]);
            clients[watcher].expect_all(&transaction(result));
        }
    }
    let client = &mut clients[1];
    until(TIMEOUT, "the key is watched before it expires", || {
        client.run_all(["UNWATCH", "SET k old PX 300", "WATCH k"]);
        client.call("EXISTS k").number() == Some(1)
    });
    until(TIMEOUT, "the key expires", || {
        client.call("EXISTS k").number() == Some(0)
    });
    client.expect_all(&transaction("nil"));
}

/// Returns true if a transaction runs after its WATCH of `key`, and `meanwhile`.
fn commits(watcher: &mut Client, key: &str, meanwhile: impl FnOnce()) -> bool {
    watcher.expect(&format!("WATCH {key}"), "OK");
    meanwhile();
    let replies = watcher.pipeline(["MULTI", &format!("EXISTS {key}"), "EXEC"]);
    assert!(replies[2].code().is_none(), "{}", replies[2]);
    replies[2].to_string() != "nil"
}

#[test]
fn a_change_that_was_undone_fails_a_transaction_in_any_shard() {
    let cluster = redis::site(4, &[("shard-count", "2")]);
    let [_, mut watcher, mut writer] = clients(&cluster);
    let script = "redis.call('SET',ARGV[1],1)redis.call('DEL',ARGV[1])";
    for number in 0..8 {
        let key = format!("k{number}");
        for (before, change, expected) in [
            ("DEL #", "SET # 1;DEL #", false),
            ("DEL #", "MULTI;SET # 1;DEL #;EXEC", false),
            ("DEL #", &format!("EVAL {script} 1 # #"), false),
            ("DEL #", &format!("EVAL {script} 0 #"), false),
            ("HSET # f 1", "HSET # g 1;HDEL # g", false),
            ("SET # 1", "INCR #;DECR #", false),
            ("DEL #", "MSET # 1 other# 1;DEL # other#", false),
            ("DEL #;SET # 1", "SETNX # 2;GET #;SET other# 1", true),
            ("DEL #;SET other# 1", "DEL #;DEL other#", true),
        ] {
            writer.run_all(before.replace('#', &key).split(';'));
            let change = change.replace('#', &key);
            let meanwhile = || writer.run_all(change.split(';'));
            assert_eq!(commits(&mut watcher, &key, meanwhile), expected, "{change}");
        }
    }
}

#[test]
fn a_transaction_sees_an_undone_write_by_http_and_fails_after_a_change_of_the_home() {
    let mut cluster = redis::site(3, &[]);
    let [home, next, last] = home_first(&cluster);
    let mut watcher = Client::of(&cluster[last]);
    assert!(commits(&mut watcher, "k", || Client::of(&cluster[next])
        .expect("DEL k", "0")));
    assert!(!commits(&mut watcher, "k", || {
        let created = cluster[home].create("redis%2F0%2Fk", "1");
        cluster[home]
            .delete("redis%2F0%2Fk", &created)
            .expect_status(200);
    }));
    assert!(!commits(&mut watcher, "k", || restart_home(&mut cluster)));
    assert!(commits(&mut watcher, "k", || {}));
}

#[test]
fn decisions_work_in_a_site_with_two_shards() {
    let cluster = redis::site(4, &[GLOBAL, &[("shard-count", "2")]].concat());
    let [_, mut client] = clients(&cluster);
    client.expect_all(&[
        ("SET lock a NX EX 900", "OK"),
        ("SET lock b NX EX 900", "nil"),
        ("HSETNX global:h f 1", "1"),
        ("HSETNX global:h f 2", "0"),
        ("EXPIRE global:h 1000", "1"),
        ("WATCH global:h", "OK"),
        ("HINCRBY global:h f 4", "5"),
        ("MULTI", "OK"),
        ("EXEC", "nil"),
        ("ZINCRBY global:z 1 m", "1"),
    ]);
    client.expect_ttl("global:h", 1_000);
}

#[test]
fn locks_in_a_cache_outlast_the_entries_around_them() {
    slots::HEAVY.take_slot();
    let limits = [("store-max-bytes", "400000"), ("body-max-bytes", "50000")];
    let cluster = redis::site(1, &[DATABASES, &limits].concat());
    let mut client = Client::of(&cluster[0]).select(1);
    client.run_all([
        "SET text a NX EX 900",
        "SETNX number 1",
        "SET plain a EX 900",
    ]);
    client.fill("page", 500, 5_000);
    client.expect("MGET text number plain", "[a 1 nil]");
}
