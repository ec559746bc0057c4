//! A script that takes seconds stays whole, and the site's other writes wait for it.

use std::time::Duration;

use super::held_script::{HeldScript, ScriptInSpan, foreign_names};
use super::{clients, counted, home_first};
use crate::support::redis::{self, Client, await_home_among};
use crate::support::waiting::sleep;
use crate::support::{Cluster, Metadata, Replica, TIMEOUT, slots, timeouts, until};

/// A span is long after this time.
const LONG: Duration = Duration::from_millis(400);

const ENDLESS_WRITER: &str = "while true do redis.call('INCR', KEYS[1]) end";

fn link_breaks(cluster: &Cluster) -> f64 {
    let breaks = |node: &Replica| node.metrics().sum(&["causet_link_breaks_total"]);
    cluster.iter().map(breaks).sum()
}

/// Waits until a node runs commands, and connects to it.
fn successor(node: &Replica) -> Client {
    until(TIMEOUT, "the node takes over", || {
        let reply = Client::of(node).try_call(&["SETNX", "probe", "1"]);
        reply.is_ok_and(|it| it.code().is_none())
    });
    Client::of(node)
}

fn add_jobs(client: &mut Client, count: usize) {
    let members = |chunk: usize| {
        let numbers = (chunk * 1_000..count).take(1_000);
        numbers
            .map(|it| format!(" {it} job{it}"))
            .collect::<Vec<_>>()
            .concat()
    };
    client.run_all((0..count.div_ceil(1_000)).map(|it| format!("ZADD due{}", members(it))));
}

#[test]
fn a_crash_of_the_home_in_the_middle_of_a_long_move_loses_no_job() {
    slots::HEAVY.take_slot();
    timeouts::detect_silence();
    let mut cluster = redis::site(2, &[]);
    let [home, other] = home_first(&cluster);
    let mut client = Client::of(&cluster[home]);
    add_jobs(&mut client, 12_000);
    client.expect("WAIT 1 0", "1");
    let _script = ScriptInSpan::start(
        &cluster[home],
        "2 due ready",
        "local jobs = redis.call('ZRANGE', KEYS[1], 0, -1)
        redis.call('ZREMRANGEBYRANK', KEYS[1], 0, #jobs - 1)
        redis.call('SADD', KEYS[2], unpack(jobs, 1, 100))",
        "",
    );
    sleep(LONG);
    cluster[home].kill();
    successor(&cluster[other]).expect_all(&[("ZCARD due", "12000"), ("SCARD ready", "0")]);
}

#[test]
fn a_script_removes_by_rank_what_it_has_read_although_another_site_adds_and_publishes() {
    slots::HEAVY.take_slot();
    let nodes = ["east", "east", "west"].map(|it| redis::site_node(it, &[]));
    let cluster = Cluster::spawn(nodes.into());
    cluster.await_connected();
    let home = await_home_among(&cluster, &[0, 1], "site");
    await_home_among(&cluster, &[2], "site");
    let [mut listener, mut reader] = [(); 2].map(|()| Client::of(&cluster[1 - home]));
    let mut west = Client::of(&cluster[2]);
    reader.run_all(["ZADD due 2 old", "WAIT 2 0"]);
    listener.run_all(["SUBSCRIBE news"]);
    let script = ScriptInSpan::start(
        &cluster[home],
        "1 due",
        "redis.call('SET', 'began', 1) local first = redis.call('ZRANGE', KEYS[1], 0, 0)",
        "redis.call('SET', 'undeclared', 1) redis.call('ZREMRANGEBYRANK', KEYS[1], 0, 0) return first",
    );
    west.run_all(["ZADD due 1 new", "SET cause 1", "PUBLISH news added"]);
    listener.expect_next("[message news added]");
    // These wait for the span, one of them at a key that the script is about to claim.
    reader.send("GET undeclared\r\nGET cause\r\n").unwrap();
    sleep(LONG);
    assert_eq!(script.finish(&cluster[home]).to_string(), "[old]");
    reader.expect_next("1");
    reader.expect_next("1");
    reader.expect("ZRANGE due 0 -1", "[new]");
}

/// Freezes the home between a script's read and its write, and returns the script's reply and the
/// final count. Meanwhile the other node counts to 100.
fn count_across_a_freeze(first_call: &str) -> (String, String) {
    slots::HEAVY.take_slot();
    timeouts::detect_silence();
    let cluster = redis::site(2, timeouts::QUICK_RECOVERY);
    let [home, other] = home_first(&cluster);
    let script = ScriptInSpan::start(
        &cluster[home],
        "2 n other",
        &format!("{first_call} local n = redis.call('GET', KEYS[1]) or 0"),
        "return redis.call('SET', KEYS[1], n + 1)",
    );
    cluster[home].freeze();
    let mut client = successor(&cluster[other]);
    client.run_all((1..=100).map(|it| format!("SET n {it}")));
    sleep(LONG);
    cluster[home].thaw();
    cluster.await_connected();
    let reply = script.finish(&cluster[home]);
    cluster.await_convergence(TIMEOUT);
    let reply = reply.code().map_or(reply.to_string(), str::to_owned);
    (reply, client.call("GET n").to_string())
}

#[test]
fn a_script_that_has_only_read_before_a_freeze_starts_again() {
    assert_eq!(count_across_a_freeze(""), ("OK".into(), "101".into()));
}

#[test]
fn a_script_that_has_written_before_a_freeze_overwrites_no_later_update_and_is_in_doubt() {
    let outcome = count_across_a_freeze("redis.call('SET', KEYS[2], 1)");
    assert_eq!(outcome, ("INDOUBT".into(), "100".into()));
}

#[test]
fn other_writes_wait_for_a_long_script_while_reads_and_links_go_on() {
    slots::HEAVY.take_slot();
    timeouts::detect_silence();
    let cluster = redis::site(2, &[]);
    let nodes = home_first::<2>(&cluster).map(|it| &cluster[it]);
    let home = nodes[0];
    let breaks = link_breaks(&cluster);
    let script = ScriptInSpan::start(home, "1 own", "redis.call('SET', KEYS[1], 1)", "");
    sleep(LONG);
    let writers = nodes.map(|node| {
        Client::of(node).send("SET abandoned 1\r\n").unwrap();
        let mut writer = Client::of(node);
        writer.send("INCR waiting\r\n").unwrap();
        writer
    });
    let refusal = home.put("http", "1", &Metadata::none());
    assert_eq!(refusal.status, 503);
    assert_eq!(refusal.json()["error"], "Overloaded; try again later");
    for node in nodes {
        Client::of(node).expect("GET waiting", "nil");
    }
    script.finish(home);
    for mut writer in writers {
        assert!(writer.receive().unwrap().number().is_some());
    }
    Client::of(home).expect("MGET waiting abandoned", "[2 nil]");
    assert_eq!(home.get("http", &Metadata::none()).status, 404);
    assert!(link_breaks(&cluster) <= breaks);
    assert_eq!(counted(nodes[1], &["commands_total", "INCR"]), 0);
    assert_eq!(
        home_first::<1>(&cluster).map(|it| cluster[it].address()),
        [home.address()]
    );
}

#[test]
fn script_kill_ends_an_endless_writer_and_spares_a_script_that_ends_within_its_span() {
    slots::HEAVY.take_slot();
    let cluster = redis::site(2, &[]);
    let [home] = home_first(&cluster).map(|it| &cluster[it]);
    let [mut endless, mut operator] = clients(&cluster);
    operator.expect("SCRIPT KILL", "-NOTBUSY");
    let honest = ScriptInSpan::start(home, "0", "", "return 'whole'");
    operator.send("SCRIPT KILL\r\n").unwrap();
    assert_eq!(honest.finish(home).to_string(), "whole");
    assert_eq!(operator.receive().unwrap().code(), Some("NOTBUSY"));

    endless
        .send(redis::encode(&["EVAL", ENDLESS_WRITER, "1", "n"]))
        .unwrap();
    until(TIMEOUT, "the script has begun", || {
        counted(home, &["commands_total", "\"INCR\""]) > 0
    });
    operator.expect("SCRIPT KILL", "OK");
    let reply = endless.receive().unwrap();
    assert!(reply.to_string().contains("SCRIPT KILL"), "{reply}");
    assert_eq!(reply.code(), Some("INDOUBT"));
    operator.expect("SET n free", "OK");
}

#[test]
fn script_kill_at_any_node_of_a_site_ends_its_clients_script_on_another_sites_queue() {
    slots::HEAVY.take_slot();
    let roles = [("redis-db", "2=queue:east")];
    let nodes = ["east", "west", "west"].map(|it| redis::site_node(it, &roles));
    let cluster = Cluster::spawn(nodes.into());
    cluster.await_connected();
    let node = &cluster[3 - await_home_among(&cluster, &[1, 2], "site")];
    let mut endless = Client::of(node).select(2);
    endless
        .send(redis::encode(&["EVAL", ENDLESS_WRITER, "1", "n"]))
        .unwrap();
    until(TIMEOUT, "the script has begun", || {
        counted(&cluster[0], &["commands_total", "\"INCR\""]) > 0
    });
    Client::of(node).expect("SCRIPT KILL", "OK");
    let reply = endless.receive().unwrap();
    assert!(reply.to_string().contains("SCRIPT KILL"), "{reply}");
}

#[test]
fn a_write_that_waits_for_the_key_of_a_long_script_is_dropped_if_its_client_has_gone() {
    slots::HEAVY.take_slot();
    let cluster = redis::site(2, &[]);
    let nodes = home_first::<2>(&cluster).map(|it| &cluster[it]);
    let home = nodes[0];
    // The script outlasts its span, after which writes wait only for their keys.
    let script = HeldScript::start(home, "n", "", "");
    until(TIMEOUT, "the span has ended", || {
        home.put("probe", "1", &Metadata::none()).status < 300
    });
    let writers = nodes.map(|node| {
        Client::of(node).send("INCRBY n 100\r\n").unwrap();
        let mut writer = Client::of(node);
        writer.send("INCR n\r\n").unwrap();
        writer
    });
    sleep(4 * LONG);
    script.finish(home);
    for mut writer in writers {
        assert!(writer.receive().unwrap().number().is_some());
    }
    Client::of(home).expect("GET n", "2");
}

#[test]
fn a_write_whose_client_has_gone_is_dropped_also_on_its_way_through_two_homes() {
    slots::HEAVY.take_slot();
    let roles = [("redis-db", "2=queue:east")];
    let nodes = ["east", "west", "west"].map(|it| redis::site_node(it, &roles));
    let cluster = Cluster::spawn(nodes.into());
    cluster.await_connected();
    let node = &cluster[3 - await_home_among(&cluster, &[1, 2], "site")];
    let [mut gone, mut patient] = [(); 2].map(|()| Client::of(node).select(2));
    let mut endless = Client::of(&cluster[0]).select(2);
    let script = redis::encode(&["EVAL", ENDLESS_WRITER, "2", "n", "log"]);
    endless.send(script).unwrap();
    until(TIMEOUT, "the script has begun", || {
        counted(&cluster[0], &["commands_total", "\"INCR\""]) > 0
    });
    gone.send("APPEND log gone\r\n").unwrap();
    drop(gone);
    patient.send("APPEND log kept\r\n").unwrap();
    Client::of(&cluster[0]).expect("SCRIPT KILL", "OK");
    assert!(patient.receive().unwrap().number().is_some());
    patient.expect("GET log", "kept");
}

#[test]
fn a_group_deletes_absent_keys_of_its_sites_queue_without_a_write() {
    let cluster = redis::site(2, &[("redis-home", "east=redis/2/")]);
    let [home] = home_first(&cluster).map(|it| &cluster[it]);
    let writes = || home.metrics().sum(&["causet_writes_accepted_total"]);
    let drain = "return redis.call('DEL', 'job', 'absent') + redis.call('DEL', 'missing')";
    let mut queue = Client::of(home).select(2);
    until(TIMEOUT, "only the existing key gets a write", || {
        queue.expect("SET job 1", "OK");
        let before = writes();
        assert_eq!(queue.eval(drain, "0").number(), Some(1));
        writes() < before + 2.0
    });
    // Another site could have written any other key.
    let before = writes();
    assert_eq!(Client::of(home).eval(drain, "0").number(), Some(0));
    assert!(writes() >= before + 3.0);
}

/// Runs a script of so many writes at the home of a site of `nodes`, and waits until all have them.
pub(crate) fn converge_after_a_script(cluster: &Cluster, writes: usize) {
    let [home] = home_first(cluster).map(|it| &cluster[it]);
    let breaks = link_breaks(cluster);
    let fill = "for at = 1, tonumber(ARGV[1]) do redis.call('SET', ARGV[2] .. at, at) end";
    let mut client = Client::open(&redis::endpoint(home), 10 * TIMEOUT).unwrap();
    let prefix = client.call("DBSIZE").number().unwrap();
    let reply = client.eval(fill, &format!("0 {writes} {prefix}:"));
    assert_eq!(reply.to_string(), "nil");
    cluster.await_convergence(4 * TIMEOUT);
    assert_eq!(
        client.call("DBSIZE").number(),
        Some(prefix + i64::try_from(writes).unwrap())
    );
    assert!(link_breaks(cluster) <= breaks, "a link has broken");
}

/// A home with the queues of 4 GiB has peers with those of 256 MiB and of 4 GiB, and then a small
/// node is the home.
fn nodes_of_different_sizes_converge(writes: usize, small_queue: &str) {
    slots::HEAVY.take_slot();
    timeouts::detect_silence();
    let small = [
        ("outbox-max-bytes", small_queue),
        ("buffer-max-bytes", small_queue),
        ("body-max-bytes", small_queue),
    ];
    let settings: [&[_]; 3] = [&[], &small, &[]];
    let mut cluster = redis::site_of(settings.map(|it| redis::site_node("east", it)));
    for home in [0, 1] {
        super::move_home_to(&mut cluster, home);
        converge_after_a_script(&cluster, writes);
    }
}

#[test]
fn nodes_with_smaller_queues_than_a_span_converge_and_keep_their_links() {
    nodes_of_different_sizes_converge(10_000, "1MiB");
}

mod long {
    use super::*;

    #[test]
    #[ignore = "second tier"]
    fn nodes_of_256_mib_and_4_gib_converge_after_200_000_writes_and_keep_their_links() {
        nodes_of_different_sizes_converge(200_000, "8MiB");
    }

    #[test]
    #[ignore = "second tier"]
    fn writes_for_another_shard_wait_at_its_owner_for_longer_than_a_forward_may_take() {
        slots::HEAVY.take_slot();
        let dir = crate::support::files::temp_dir();
        let cluster = redis::site_of((0..4).map(|index| {
            let path = crate::support::files::path_in(&dir, &index.to_string());
            redis::site_node("east", &[("shard-count", "2"), ("data-dir", &path)])
        }));
        let [home] = home_first(&cluster).map(|it| &cluster[it]);
        let [own, counter] = foreign_names(home);
        let mut script = Client::of(home);
        let mut client = Client::of(home);
        script
            .send(redis::encode(&["EVAL", ENDLESS_WRITER, "1", &own]))
            .unwrap();
        let mut count = 0;
        until(4 * TIMEOUT, "the script goes on in steps", || {
            count += 1;
            client.expect(&format!("INCR {counter}"), &count.to_string());
            let mut replicated = cluster.iter().map(|it| it.metrics());
            replicated
                .any(|it| it.sum(&["causet_writes_delivered_total"]) > f64::from(count) + 10.0)
        });
        client.expect("SCRIPT KILL", "OK");
        assert_eq!(script.receive().unwrap().code(), Some("INDOUBT"));
    }
}
