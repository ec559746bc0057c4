//! Sites and their homes in the settings and in the status.

use std::time::Duration;

use serde_json::{Value, json};

use super::sites::home_first;
use crate::support::redis::{self, Client};
use crate::support::shards::shard_of_node;
use crate::support::{
    Cluster, Process, Replica, ReplicaBuilder, Signal, TIMEOUT, causet, eventually, http, ports,
    timeouts, tools,
};

fn node(site: &str) -> ReplicaBuilder {
    redis::node(&[
        ("redis-site", site),
        ("redis-global", "redis/2/"),
        ("redis-global-site", "east"),
    ])
}

/// Returns the home of an entry of `redis-homes`, if exactly `nodes` agree on one of themselves.
fn agreed_home<'a>(group: &'a Value, nodes: &[String]) -> Option<&'a str> {
    let home = group["homes"][0].as_str()?;
    let listed = group["nodes"].as_array()?;
    let is_agreed = group["homes"] == json!([home])
        && listed.contains(&json!(home))
        && listed.len() == nodes.len()
        && nodes.iter().all(|it| listed.contains(&json!(it)));
    is_agreed.then_some(home)
}

fn await_warning(node: &Replica, start: &str) {
    eventually(TIMEOUT, start, || {
        let text = node.cli(&["status"]).stdout;
        let is_shown = text.contains(&format!("\nwarning: {start}"));
        is_shown.ok_or(text)
    });
}

/// Waits until the JSON and the text of the status at node 2 show the same home for each group.
/// Returns the home of `east`.
fn await_homes(cluster: &Cluster, east: &[usize]) -> String {
    let groups = [
        ("site east", cluster.names_of(east)),
        ("site west", cluster.names_of(&[2])),
        ("the global keys", cluster.names_of(&[east, &[2]].concat())),
    ];
    eventually(TIMEOUT, "the status shows each home", || {
        let shown = cluster[2].fetch("/status").json()["redis-homes"].take();
        let text = cluster[2].cli(&["status"]).stdout;
        let homes = groups.iter().enumerate().map(|(index, (scope, nodes))| {
            agreed_home(&shown[index], nodes)
                .filter(|home| text.contains(&format!("Redis home of {scope}: {home}\n")))
        });
        let homes: Option<Vec<_>> = homes.collect();
        let home = homes.map(|it| it[0].to_owned());
        home.ok_or((shown, text))
    })
}

#[test]
fn the_status_shows_each_home_and_follows_a_handover() {
    let mut cluster = Cluster::spawn(["east", "east", "west"].map(node).into());
    cluster.await_connected();
    let home = usize::from(await_homes(&cluster, &[0, 1]) == cluster[1].name());
    cluster[home].stop();
    assert_eq!(await_homes(&cluster, &[1 - home]), cluster[1 - home].name());
}

#[test]
fn the_status_warns_of_different_global_prefixes() {
    let cluster = Cluster::spawn(vec![node("east"), redis::node(&[("redis-site", "west")])]);
    cluster.await_connected();
    let [east, west] = [0, 1].map(|index| cluster[index].name());
    let warning =
        format!("the nodes have different global prefixes (none at {west}; redis/2/ at {east})");
    await_warning(&cluster[0], &warning);
}

#[test]
fn the_status_warns_of_different_prefixes_for_sessions() {
    let nodes = ["redis-sessions", "evict"].map(|flag| redis::node(&[(flag, "redis/0/")]));
    let cluster = Cluster::spawn(nodes.into());
    cluster.await_connected();
    await_warning(
        &cluster[0],
        "the nodes have different prefixes for sessions",
    );
}

#[test]
fn the_status_warns_of_a_site_that_spans_distant_nodes() {
    let (cluster, proxy) = Cluster::behind_proxy(["east"; 2].map(node));
    proxy.delay(Duration::from_millis(40));
    await_warning(&cluster[0], "site east spans distant nodes");
}

#[test]
fn the_status_warns_of_two_homes_if_two_nodes_without_a_witness_lose_each_other() {
    if tools::require_program("ss", &["--version"]).is_none() {
        return;
    }
    timeouts::detect_silence();
    let (cluster, proxy) = Cluster::behind_proxy(["east"; 2].map(node));
    proxy.isolate(&cluster[0]);
    cluster.await_separation();
    await_warning(&cluster[0], "there are 2 Redis homes for site east");
}

#[test]
fn a_home_that_is_cut_off_from_two_nodes_serves_nobody_and_the_status_says_so() {
    if tools::require_program("ss", &["--version"]).is_none() {
        return;
    }
    timeouts::detect_silence();
    let (cluster, proxy) = Cluster::behind_proxy(["east"; 3].map(node));
    let [home, second, third] = home_first(&cluster);
    let isolated = &cluster[home];
    proxy.isolate(isolated);
    redis::await_home_among(&cluster, &[second, third], "site");
    Client::of(&cluster[second]).expect("INCR n", "1");
    http::await_status(isolated.endpoint(), "/ready?linked", 503);
    Client::of(isolated).expect("SENTINEL GET-MASTER-ADDR-BY-NAME east", "nil");
    let reply = Client::of(isolated).try_call(&["INCR", "n"]);
    // A node without a home also closes its connections.
    assert!(
        reply.iter().all(|it| it.code() == Some("TRYAGAIN")),
        "{reply:?}"
    );
    let finding = format!("Redis commands fail at {}", isolated.name());
    eventually(TIMEOUT, &finding, || {
        let text = isolated.cli(&["status"]).stdout;
        text.contains(&finding).ok_or(text)
    });

    proxy.heal();
    redis::await_home(&cluster);
    Client::of(isolated).expect("INCR n", "2");
}

#[test]
fn a_site_without_a_port_gets_a_warning_and_is_ignored() {
    let mut node = Replica::builder()
        .settings(&[("redis-site", "east")])
        .start();
    assert_eq!(node.fetch("/status").json()["redis-homes"], json!([]));
    node.stop();
    let log = node.log();
    let warning = "--redis-site has no effect without --redis-port";
    assert!(log.contains(warning), "{log}");
}

#[test]
fn a_local_cluster_forms_one_site_with_all_its_global_prefixes() {
    let first = ports::take_range(4).start;
    let flags = format!(
        "cluster --nodes 2 --base-port {first} --redis-port {} --redis-site east \
         --redis-global redis/0/a: --redis-global redis/0/b:",
        first + 2
    );
    let cluster = Process::spawn(causet(&flags.split(' ').collect::<Vec<_>>()));
    cluster.await_stdout_line("Ctrl-C ends the cluster");
    for port in [first + 2, first + 3] {
        let mut client = Client::open(&ports::loopback(port).into(), TIMEOUT).unwrap();
        client.expect(&format!("SETNX {port} 1"), "1");
        // A script must declare a global key.
        for (prefix, code) in [
            ("a", Some("UNSUPPORTED")),
            ("b", Some("UNSUPPORTED")),
            ("c", None),
        ] {
            let reply = client.eval(
                "return redis.call('GET', ARGV[1])",
                &format!("0 {prefix}:k"),
            );
            assert_eq!(reply.code(), code);
        }
    }
    cluster.signal(Signal::TERM);
    cluster.finish().expect_code(0);
}

#[test]
fn a_reshard_gives_each_site_the_shard_of_whose_lack_the_status_warns() {
    // The first map alternates between the addresses.
    let nodes = ["east-a", "west-a", "east-b", "west-b"]
        .map(|zone| node(&zone[..4]).settings(&[("zone", zone), ("shard-count", "2")]));
    let cluster = Cluster::spawn(nodes.into());
    cluster.await_connected();
    await_warning(&cluster[0], "site east has no owner of s1");
    cluster[0].cli(&["reshard", "2"]).expect_code(0);
    eventually(TIMEOUT, "each site has both shards", || {
        let shards: Vec<_> = cluster.iter().map(shard_of_node).collect();
        (shards[0] != shards[2] && shards[1] != shards[3]).ok_or(shards)
    });
    assert!(!cluster[0].cli(&["status"]).stdout.contains("has no owner"));
}

#[test]
fn the_status_at_a_peer_warns_before_a_port_refuses_clients() {
    let cluster = redis::site(2, &[("connections-max", "100")]);
    let _clients: Vec<_> = (0..82).map(|_| Client::of(&cluster[1])).collect();
    eventually(TIMEOUT, "the status warns", || {
        let text = cluster[0].fetch("/status").text().to_owned();
        text.contains("and refuses Redis clients beyond")
            .ok_or(text)
    });
}
