//! Lists, streams, and the job queues that have one home.

mod blocking;
mod full_store;
mod ordinary_keys;
mod regions;
mod roles;
mod shards;
mod takeovers;

use super::sites::clients;
use crate::support::redis::{self, Client, incompressible};
use crate::support::{Cluster, Metadata, TIMEOUT, until};

/// East's queues are in database 2, and west's in database 3.
const HOMES: &[(&str, &str)] = &[("redis-home", "east=redis/2/,west=redis/3/")];

/// Starts one node of east, and one of west.
pub(super) fn two_sites(settings: &[(&str, &str)]) -> Cluster {
    let nodes = ["east", "west"].map(|it| redis::site_node(it, settings));
    let cluster = Cluster::spawn(nodes.into());
    cluster.await_connected();
    cluster
}

#[test]
fn a_pop_needs_a_key_with_one_home_and_its_refusal_names_the_remedy() {
    let settings = [
        ("evict", "redis/1/,redis/2/cache:"),
        ("redis-global", "redis/4/"),
    ];
    let cluster = two_sites(&[HOMES, &settings].concat());
    for (database, key, hint) in [
        (0, "jobs", "use database 2"),
        (1, "jobs", "evictable"),
        (2, "cache:jobs", "evictable"),
    ] {
        let mut client = Client::of(&cluster[0]).select(database);
        client.expect(&format!("RPUSH {key} a"), "1");
        for command in [
            "LPOP #",
            "BLPOP # 1",
            "RPOPLPUSH # other",
            "XADD #:log * f v",
        ] {
            let reply = client.call(&command.replace('#', key)).to_string();
            assert!(
                reply.starts_with("-UNSUPPORTED") && reply.contains(hint),
                "{reply}"
            );
        }
        client.expect(&format!("LLEN {key}"), "1");
    }
    let mut client = Client::of(&cluster[0]).select(2);
    client.expect_all(&[
        ("RPUSH jobs a b", "2"),
        ("COPY jobs jobs DB 3", "-UNSUPPORTED"),
        ("MOVE jobs 4", "-UNSUPPORTED"),
        ("MULTI", "OK"),
        ("LPOP jobs", "QUEUED"),
        ("XREADGROUP GROUP g c STREAMS log >", "-UNSUPPORTED"),
        ("EXEC", "-EXECABORT"),
        ("LPOP jobs", "a"),
    ]);
}

#[test]
fn a_full_store_refuses_a_push_but_serves_pops_moves_and_trims() {
    let small = [("store-max-bytes", "1000000"), ("body-max-bytes", "100000")];
    let cluster = redis::site(1, &[HOMES, &small].concat());
    let mut client = Client::of(&cluster[0]).select(2);
    client.run_all(["XADD log 1-0 f a", "XADD log 2-0 f b"]);
    let job = incompressible(10_000);
    for value in [&job, "x"] {
        until(TIMEOUT, "the store is full", || {
            let pushes = std::iter::repeat_n(format!("RPUSH jobs {value}"), 30);
            client
                .pipeline(pushes)
                .iter()
                .all(|it| it.code() == Some("OOM"))
        });
    }
    client.expect_all(&[
        (format!("XADD log * f {job}").as_str(), "-OOM"),
        ("LMOVE jobs active LEFT RIGHT", &job),
        ("BLMOVE jobs active LEFT RIGHT 1", &job),
        ("XDEL log 2-0", "1"),
        ("XTRIM log MAXLEN 0", "1"),
        (&format!("LREM active 0 {job}"), "2"),
        ("BLPOP jobs 1", &format!("[jobs {job}]")),
    ]);
}

#[test]
fn an_approximate_trim_has_a_limit_and_automatic_ids_rise() {
    let cluster = redis::site(2, HOMES);
    let [_, client] = clients(&cluster);
    let mut client = client.select(2);
    let replies = client.pipeline(["XADD log MAXLEN ~ 20 * f v"; 30]);
    let ids = replies.iter().map(|reply| {
        let id = reply.to_string();
        id.split('-')
            .map(|it| it.parse().unwrap())
            .collect::<Vec<u64>>()
    });
    assert!(ids.is_sorted_by(|one, other| one < other));
    client.expect_all(&[("XTRIM log MAXLEN ~ 0 LIMIT 5", "5"), ("XLEN log", "15")]);
}

#[test]
fn http_shows_both_types_and_changes_neither_by_a_patch_of_another_type() {
    let node = redis::site_node("east", HOMES).start();
    let mut client = Client::of(&node).select(2);
    client.run_all([
        "RPUSH jobs b a b",
        "XADD log 1-1 f v",
        "XADD log 2-0 g w",
        "XDEL log 2-0",
    ]);
    let metadata = Metadata::none();
    for (key, value) in [
        ("redis%2F2%2Fjobs", r#"["b","a","b"]"#),
        (
            "redis%2F2%2Flog",
            r#"{"last-id":"2-0","entries":[["1-1",["f","v"]]]}"#,
        ),
    ] {
        for members in [r#""add":["c"]"#, r#""fields":{"f":1}"#, r#""increment":1"#] {
            node.patch(key, members, &metadata).expect_status(409);
        }
        assert_eq!(node.get(key, &metadata).member("value").unwrap(), value);
    }
    client.run_all(["PEXPIRE jobs 1", "PEXPIRE log 1"]);
    until(TIMEOUT, "both keys expire", || {
        client.call("EXISTS jobs log").number() == Some(0)
    });
    client.expect_all(&[("RPUSH jobs new", "1"), ("XADD log 1-0 f v", "1-0")]);
}
