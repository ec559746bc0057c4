//! The flags and files of a first trial with Redis clients.

use std::fs;

use crate::support::files::{path_in, temp_dir};
use crate::support::redis::{self, Client};
use crate::support::{Process, Signal, TIMEOUT, causet, ports, run, until};

#[test]
fn a_local_cluster_starts_two_sites_with_queues_and_global_keys() {
    let base = ports::take_range(8).start;
    let first = base + 4;
    let flags = format!(
        "cluster --base-port {base} --redis-port {first} --redis-site east,west \
         --redis-home east=redis/2/,west=redis/3/ --redis-global redis/0/global: \
         --store-max-bytes 64mb"
    );
    let cluster = Process::spawn(causet(&flags.split(' ').collect::<Vec<_>>()));
    cluster.await_stdout_line("Ctrl-C ends the cluster");
    let text = cluster.stdout();
    for (site, port) in [("east", first), ("west", first + 2)] {
        let line = format!("site {site} connect to port {port} and {}", port + 1);
        assert!(text.contains(&line), "{text}");
    }
    let client = |port| Client::open(&ports::loopback(port).into(), TIMEOUT).unwrap();
    for (port, site_start) in (first..).zip([first, first, first + 2, first + 2]) {
        let homes = [site_start, site_start + 1].map(|it| format!("[127.0.0.1 {it}]"));
        let mut client = client(port);
        until(4 * TIMEOUT, "the node's home is in its site", || {
            let reply = client.call("SENTINEL GET-MASTER-ADDR-BY-NAME mymaster");
            homes.contains(&reply.to_string())
        });
    }
    let node = format!("--node=127.0.0.1:{base}");
    until(4 * TIMEOUT, "the cluster is well", || {
        let status = run(causet(&["status", "--json", &node]));
        let status: serde_json::Value = serde_json::from_str(&status.stdout).unwrap();
        status["well"] == true
    });

    let [mut east, mut west] = [first, first + 3].map(client);
    east.expect("SET lunch noodles", "OK");
    until(TIMEOUT, "west has the write", || {
        west.call("GET lunch").to_string() == "noodles"
    });
    until(4 * TIMEOUT, "the global home grants the lock", || {
        east.call("SET global:lock east NX").code().is_none()
    });
    west.expect("SET global:lock west NX", "nil");
    east.select(3).expect("RPUSH jobs one", "1");
    west = west.select(3);
    until(4 * TIMEOUT, "west hands out the job", || {
        west.call("LPOP jobs").to_string() == "one"
    });
    cluster.signal(Signal::TERM);
    cluster.finish().expect_code(0);
}

#[test]
fn a_local_cluster_refuses_more_sites_than_nodes_and_a_bad_size() {
    for (flags, cause) in [
        ("--nodes 2 --redis-site a,b,c", "names 3 sites"),
        ("--redis-site a --redis-site a", "is repeated"),
        (
            "--redis-port 6379 --redis-site a,b --redis-global-site c",
            "is not in --redis-site",
        ),
        ("--store-max-bytes 2gigs", "is not a size"),
    ] {
        let mut command = causet(&["cluster", "--base-port", &ports::take().to_string()]);
        command.args(flags.split(' '));
        let output = run(command).expect_code(2);
        assert!(output.stderr.contains(cause), "{output:?}");
    }
}

#[test]
fn a_prefix_that_matches_no_redis_key_gets_a_warning() {
    let settings = [("evict", "cache:")];
    let mut node = redis::site_node("east", &settings).start();
    node.stop();
    for (flag, prefix) in settings {
        let warning = format!("--{flag} {prefix} matches no key of the Redis port");
        assert!(node.log().contains(&warning), "{}", node.log());
    }
}

#[test]
fn sizes_take_units_in_flags_and_variables() {
    let node = redis::node(&[("store-max-bytes", "2gb")])
        .variables(&[("CAUSET_BODY_MAX_BYTES", "1.5 MiB")])
        .start();
    for (name, bytes) in [("store", 2_147_483_648.0), ("body", 1_572_864.0)] {
        let series = format!(r#"causet_limit{{name="{name}-max-bytes"}}"#);
        assert_eq!(node.metrics().value(&series), Some(bytes));
    }
}

#[test]
fn a_tokens_file_with_cr_line_ends_is_read_and_edited() {
    let dir = temp_dir();
    let path = path_in(&dir, "tokens");
    let token = |arguments: &[&str]| {
        let mut command = causet(&["token", "--tokens-file", &path]);
        command.args(arguments);
        run(command).expect_code(0).stdout
    };
    token(&["add", "first", "--monitor"]);
    token(&["add", "second", "--monitor"]);
    let text = fs::read_to_string(&path).unwrap();
    fs::write(&path, text.replace('\n', "\r")).unwrap();
    token(&["add", "third", "--monitor"]);
    token(&["remove", "first"]);
    let list = token(&["list"]);
    let listed = ["first", "second", "third"].map(|name| list.contains(name));
    assert_eq!(listed, [false, true, true], "{list}");
}
