//! The status names each refused command that can harm an application, and the manual names all.

use super::differential::start_redis;
use super::sites::home_first;
use crate::support::redis::{self, Client};
use crate::support::{Replica, TIMEOUT, eventually};

/// Waits until the status lists exactly these `commands` as refused.
#[track_caller]
pub(super) fn await_refused(node: &Replica, commands: &str) {
    let warning = format!("has refused commands in the last hour ({commands})");
    eventually(TIMEOUT, &warning, || {
        let status = node.fetch("/status").json().to_string();
        status.contains(&warning).ok_or(status)
    });
}

#[test]
fn the_status_names_the_calls_that_were_refused_within_a_script() {
    let cluster = redis::site(2, &[]);
    let [_, relaying] = home_first(&cluster).map(|it| &cluster[it]);
    let mut client = Client::of(relaying);
    for (source, code, listed) in [
        ("redis.pcall('JSON.GET', 'k')", None, "JSON.GET"),
        (
            "redis.call('SET', 'k', 1) redis.pcall('PFADD', 'h', 'a')",
            Some("INDOUBT"),
            "EVAL, JSON.GET and PFADD",
        ),
        (
            "redis.pcall('OBJECT', 'IDLETIME', 'k')",
            Some("UNSUPPORTED"),
            "EVAL, JSON.GET, OBJECT and PFADD",
        ),
    ] {
        assert_eq!(client.eval(source, "0").code(), code, "{source}");
        await_refused(relaying, listed);
    }
}

#[test]
fn the_status_names_a_script_that_a_limit_has_ended_after_a_write() {
    let cluster = redis::site(1, &[]);
    let reply =
        Client::of(&cluster[0]).eval("redis.call('SET', 'k', 1) string.rep('x', 1e12)", "0");
    assert_eq!(reply.code(), Some("INDOUBT"));
    await_refused(&cluster[0], "EVAL");
}

#[test]
fn the_status_names_a_probe_only_if_it_has_spoiled_a_transaction() {
    let node = redis::node(&[]).start();
    Client::of(&node).expect_all(&[
        ("LATENCY LATEST", "-UNSUPPORTED"),
        ("PUBSUB SHARDNUMSUB room", "-UNSUPPORTED"),
        ("MULTI", "OK"),
        ("OBJECT ENCODING k", "-UNSUPPORTED"),
        ("EXEC", "-EXECABORT"),
    ]);
    await_refused(&node, "OBJECT and PUBSUB SHARDNUMSUB");
    Client::of(&node).pipeline(["MULTI", "CLIENT NO-EVICT ON", "EXEC"]);
    await_refused(&node, "CLIENT NO-EVICT, OBJECT and PUBSUB SHARDNUMSUB");
}

/// A unit test keeps the manual's list equal to the table.
#[test]
fn the_table_has_every_command_of_redis() {
    let Some((_server, mut reference)) = start_redis() else {
        return;
    };
    let page = include_str!("../../../docs/reference/redis.md").replace('\\', "");
    let list = page
        .split("\n\n")
        .find(|it| it.starts_with("| group |"))
        .unwrap();
    // Subcommands stand in parentheses.
    let outside = list.split(['(', ')']).step_by(2);
    let listed: Vec<_> = outside.flat_map(|it| it.split([' ', ','])).collect();
    let commands = reference.call("COMMAND");
    assert!(commands.items().len() > 200);
    for command in commands.items() {
        let name = command.items()[0].to_string().to_uppercase();
        assert!(listed.contains(&name.as_str()), "{name}");
    }
}
