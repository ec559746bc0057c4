//! Uses of the Redis port that succeed, but work otherwise than with one Redis.

use super::queues;
use crate::support::redis::{self, Client};
use crate::support::{Cluster, Replica, TIMEOUT, eventually};

const ROLES: (&str, &str) = ("redis-db", "1=cache,2=queue:east,3=queue:west,4=global");

fn two_sites() -> Cluster {
    queues::two_sites(&[ROLES, ("redis-global-site", "east")])
}

fn warnings(node: &Replica) -> String {
    node.fetch("/status").json()["warnings"].to_string()
}

#[track_caller]
fn await_warnings(node: &Replica, holds: impl Fn(&str) -> bool) {
    eventually(TIMEOUT, "the warnings are as expected", || {
        let warnings = warnings(node);
        holds(&warnings).ok_or(warnings)
    });
}

/// Runs `writes` at both sites, and then `collection` at east. Returns east's hazards.
fn collect(cluster: &Cluster, database: u8, writes: &[&str], collection: &[&str]) -> String {
    let client = |node| Client::of(&cluster[node]).select(database);
    for node in [0, 1] {
        client(node).run_all(writes);
        cluster.await_convergence(TIMEOUT);
    }
    client(0).run_all(collection);
    let metrics = cluster[0].fetch("/metrics");
    let lines = metrics.text().lines();
    lines
        .filter(|it| it.starts_with("causet_redis_hazard"))
        .collect()
}

#[test]
fn trimming_a_batch_with_elements_of_another_site_causes_a_warning_without_the_key() {
    let cases: [&[&str]; 4] = [
        &["LRANGE k 0 1", "MULTI", "LTRIM k 2 -1", "EXEC"],
        &["LRANGE k 0 99", "MULTI", "LTRIM k 8 -1", "EXEC"],
        &["MULTI", "LRANGE k 0 99", "LTRIM k 100 -1", "EXEC"],
        &["LRANGE k -2 -1", "MULTI", "LTRIM k 0 -3", "EXEC"],
    ];
    for collection in cases {
        let cluster = two_sites();
        let hazards = collect(&cluster, 0, &["RPUSH k a b c d"], collection);
        assert!(hazards.contains("LTRIM"), "{collection:?}");
        assert!(!hazards.contains("redis/0/k"), "{hazards}");
        await_warnings(&cluster[1], |it| {
            it.contains("LTRIM") && it.contains("database 0")
        });
    }
}

#[test]
fn sessions_counters_windows_feeds_and_keys_with_one_home_cause_no_warning() {
    let cluster = two_sites();
    let cases: [(u8, &[&str], &[&str]); 9] = [
        (0, &["HSET session user ann"], &["RENAME session new"]),
        (0, &["SET page text"], &["RENAME page new"]),
        (0, &["INCR hits"], &["GET hits", "DEL hits"]),
        (0, &["ZADD window 1 a"], &["ZREMRANGEBYSCORE window 0 1"]),
        (
            0,
            &["LPUSH feed a b c"],
            &["LRANGE feed 0 3", "LTRIM feed 0 3"],
        ),
        (
            0,
            &["RPUSH log a b c"],
            &["LRANGE log -4 -1", "LTRIM log -4 -1"],
        ),
        (
            0,
            &["RPUSH recent a b c"],
            &["LRANGE recent 0 -1", "MULTI", "LTRIM recent 1 -1", "EXEC"],
        ),
        (0, &[], &["INCR own", "RENAME own old"]),
        (
            2,
            &["INCR n", "RPUSH k a"],
            &["RENAME n old", "LRANGE k 0 0", "LTRIM k 1 -1"],
        ),
    ];
    for (database, writes, collection) in cases {
        assert_eq!(
            collect(&cluster, database, writes, collection),
            "",
            "{collection:?}"
        );
    }
}

#[test]
fn a_refused_pop_names_the_queue_database_of_its_site_and_the_status_shows_all_roles() {
    let cluster = two_sites();
    for (node, queue) in [(0, 2), (1, 3)] {
        for database in [0, 1] {
            let reply = Client::of(&cluster[node])
                .select(database)
                .call("BRPOP celery 1");
            assert!(
                reply
                    .to_string()
                    .contains(&format!("use database {queue},")),
                "{reply}"
            );
        }
    }
    let status = cluster[0].cli(&["status"]).stdout;
    let roles = "Redis databases: 1=cache, 2=queue:east, 3=queue:west, 4=global\n";
    assert!(status.contains(roles), "{status}");
}

#[test]
fn without_a_queue_database_a_refused_pop_advises_a_flag_that_serves_it() {
    for (settings, number) in [(&[][..], 2), (&[("redis-global", "redis/2/global:")], 3)] {
        let site = queues::two_sites(settings);
        let advice = Client::of(&site[0]).call("LPOP celery").to_string();
        let mut words = advice.split(' ').skip_while(|it| *it != "--redis-db");
        let role = ("redis-db", words.nth(1).expect(&advice));
        let site = queues::two_sites(&[settings, &[role]].concat());
        Client::of(&site[0])
            .select(number)
            .expect("LPOP celery", "nil");
    }
}

#[test]
fn the_probes_of_a_correct_client_are_no_failed_commands_in_the_console() {
    let site = redis::site(1, &[]);
    let mut client = Client::of(&site[0]);
    let unknown_script = format!("EVALSHA {} 0", "0".repeat(40));
    for command in [
        "CLIENT MAINT_NOTIFICATIONS ON",
        &unknown_script,
        "SELECT 99",
    ] {
        assert!(client.call(command).code().is_some(), "{command}");
    }
    client.expect("PING", "PONG");
    let report = site[0].fetch("/redis").json();
    let commands = report["redis"]["commands"].as_object().unwrap().iter();
    let failed = commands.filter(|it| it.1["errors"] != serde_json::json!({}));
    assert_eq!(failed.map(|it| it.0).collect::<Vec<_>>(), ["SELECT"]);
    assert!(
        client
            .call("INFO errorstats")
            .to_string()
            .contains("errorstat_ERR:count=2")
    );
}
