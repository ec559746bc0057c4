//! Pops of keys without a role: served in a cluster of one region, and refused with several.

use super::blocking::await_blocked;
use super::two_sites;
use crate::redis::sites::home_first;
use crate::support::redis::{self, Client};
use crate::support::{Cluster, ReplicaBuilder, TIMEOUT, timeouts, until};

#[test]
fn one_region_pops_lists_and_writes_streams_in_every_database_that_is_not_evictable() {
    let cluster = redis::site(2, &[("redis-db", "1=cache")]);
    let [home, other] = home_first(&cluster).map(|it| &cluster[it]);
    for (node, database) in [(home, 0), (other, 7)] {
        let mut waiter = Client::of(other).select(database);
        waiter.send("BLPOP jobs 0\n").unwrap();
        await_blocked(other, 1);
        let mut client = Client::of(node).select(database);
        client.expect("RPUSH jobs a b c d e", "5");
        waiter.expect_next("[jobs a]");
        client.expect_all(&[
            ("LPOP jobs", "b"),
            ("LMOVE jobs active LEFT LEFT", "c"),
            ("LTRIM jobs 1 -1", "OK"),
            ("LRANGE jobs 0 -1", "[e]"),
            ("XADD log 1-0 f v", "1-0"),
            ("ZADD due 1 a", "1"),
            ("ZPOPMIN due", "[a 1]"),
        ]);
    }
    Client::of(home)
        .select(1)
        .expect_all(&[("LPOP jobs", "-UNSUPPORTED"), ("ZPOPMIN due", "[]")]);
}

#[test]
fn a_pop_fails_while_a_member_has_never_reported_its_region() {
    timeouts::detect_silence();
    let nodes = [(); 3].map(|()| redis::site_node("east", &[]));
    let absent = nodes[2].address().to_string();
    let view = nodes
        .each_ref()
        .map(|it| it.address().to_string())
        .join(",");
    let [first, second, third] = nodes.map(|it| it.settings(&[("view", &view)]));
    let running = [first, second].map(ReplicaBuilder::start);
    until(3 * TIMEOUT, "two of three nodes elect a home", || {
        running[0].metrics().value("causet_redis_has_home") == Some(1.0)
    });
    let mut client = Client::of(&running[0]);
    client.expect("RPUSH jobs a", "1");
    let reply = client.call("LPOP jobs").to_string();
    assert!(
        reply.starts_with("-TRYAGAIN") && reply.contains(&absent),
        "{reply}"
    );
    let _third = third.start();
    until(TIMEOUT, "the pop is served", || {
        client.call("LPOP jobs").to_string() == "a"
    });
}

#[test]
fn once_a_pop_has_blocked_in_a_database_its_connections_close_in_an_outage_at_every_node() {
    timeouts::detect_silence();
    let cluster = redis::site(2, &[]);
    let [home, other] = home_first(&cluster);
    Client::of(&cluster[home]).expect("BRPOP jobs 0.05", "nil");
    let [mut worker, mut web] = [0, 5].map(|it| Client::of(&cluster[other]).select(it));
    worker.expect("HSET unacked job 1", "1");
    cluster[home].freeze();
    for client in [&mut worker, &mut web] {
        client.send("HDEL unacked job\n").unwrap();
    }
    assert!(worker.gets_closed());
    assert_eq!(web.receive().unwrap().code(), Some("INDOUBT"));
}

fn filled_in_two_sites() -> (Cluster, Client) {
    let cluster = two_sites(&[("redis-db", "2=queue:east")]);
    let mut client = Client::of(&cluster[0]);
    for database in ["SELECT 2", "SELECT 0"] {
        client.run_all([database, "ZADD due 1 a 2 b 3 c", "RPUSH log a b c d e f"]);
    }
    (cluster, client)
}

#[test]
fn several_regions_refuse_to_pop_members_or_batches_of_an_ordinary_key_and_name_the_cure() {
    let (_cluster, mut client) = filled_in_two_sites();
    let commands = [
        ("ZPOPMIN due", "use database 2"),
        ("ZPOPMAX due 1", "use database 2"),
        ("ZMPOP 1 due MIN", "use database 2"),
        ("LTRIM log 2 -1", "in one MULTI"),
        ("LTRIM log 0 -2", "in one MULTI"),
    ];
    for (command, cure) in commands {
        let reply = client.call(command).to_string();
        assert!(
            reply.starts_with("-UNSUPPORTED") && reply.contains(cure),
            "{command}: {reply}"
        );
    }
    client.expect_all(&[
        ("MULTI", "OK"),
        ("ZPOPMIN due", "-UNSUPPORTED"),
        ("EXEC", "-EXECABORT"),
        ("ZCARD due", "3"),
        ("LLEN log", "6"),
        ("SELECT 2", "OK"),
    ]);
    client.run_all(commands.map(|it| it.0));
    client.expect_all(&[("ZCARD due", "0"), ("LRANGE log 0 -1", "[c d e]")]);
}

#[test]
fn several_regions_serve_capped_lists_and_the_pops_within_scripts() {
    let (_cluster, mut client) = filled_in_two_sites();
    client.run_all(["LTRIM log 0 -1", "LTRIM log 0 4", "LTRIM log -4 -1"]);
    client.run_all(["MULTI", "LRANGE log 0 0", "LTRIM log 1 -1", "EXEC"]);
    let script = "redis.call('LTRIM', KEYS[1], 1, -1) return redis.call('ZPOPMIN', KEYS[2])";
    assert_eq!(client.eval(script, "2 log due").to_string(), "[a 1]");
    client.expect_all(&[
        ("LRANGE log 0 -1", "[d e]"),
        ("SADD tags a", "1"),
        ("SPOP tags", "a"),
    ]);
}
