//! The role `queue` of `--redis-db`, and `causet take-over`.

use std::time::Duration;

use super::blocking::{await_blocked, begin};
use crate::redis::sites::{home_first, two_sites_with};
use crate::support::redis::{self, Client};
use crate::support::{Cluster, Replica, TIMEOUT, eventually, timeouts, until};

pub(super) const ROLES: &[(&str, &str)] = &[("redis-db", "1=cache,2=queue:east,3=queue:west")];

/// Sends inline commands in database 2, and expects these replies and then the connection's end.
#[track_caller]
pub(super) fn expect_close(node: &Replica, commands: &str, owed: &[&str]) {
    let mut client = begin(node, commands);
    for reply in owed {
        client.expect_next(reply);
    }
    assert!(client.gets_closed(), "{commands}");
}

pub(super) fn await_warning(node: &Replica, warning: &str) {
    eventually(TIMEOUT, warning, || {
        let output = node.cli(&["status"]);
        output.stdout.contains(warning).ok_or(output)
    });
}

pub(super) fn take_over(node: &Replica, site: &str) -> crate::support::process::Finished {
    node.cli(&["take-over", site, "--yes"])
}

#[test]
fn a_lost_home_closes_the_connections_of_a_queue_and_gives_others_their_error() {
    timeouts::detect_silence();
    let settings = [
        ("redis-db", "2=queue:east"),
        ("redis-home", "east=redis/3/"),
    ];
    let mut cluster = redis::site(2, &settings);
    let [home, other] = home_first(&cluster);
    let [mut worker, mut assigned] = [2, 3].map(|it| Client::of(&cluster[other]).select(it));
    cluster[home].freeze();
    worker.send("PING\nHSET unacked job 1\nPING\n").unwrap();
    assigned.send("HSET unacked job 1\n").unwrap();
    worker.expect_next("PONG");
    assert!(worker.gets_closed());
    assert_eq!(assigned.receive().unwrap().code(), Some("INDOUBT"));
    cluster[home].kill();

    let node = &cluster[other];
    let closes = r#"causet_redis_outage_closes_total{cause="unanswered"}"#;
    assert_eq!(node.metrics().value(closes), Some(1.0));
    assert!(node.log().contains("closed a Redis connection"));
    Client::of(node).select(2).expect("HSET unacked job 1", "1");
}

#[test]
fn the_loss_of_another_sites_home_also_closes_a_connection_at_a_node_that_is_no_home() {
    timeouts::detect_silence();
    let nodes = ["east", "west", "west"].map(|it| redis::site_node(it, ROLES));
    let cluster = Cluster::spawn(nodes.into());
    cluster.await_connected();
    let node = &cluster[3 - redis::await_home_among(&cluster, &[1, 2], "site")];
    Client::of(node).select(2).expect("BRPOP jobs 0.01", "nil");
    cluster[0].freeze();
    expect_close(node, "MULTI\nINCR id\nEXEC", &["OK", "QUEUED"]);
    let mut waiter = begin(node, "BRPOP jobs 0");
    await_blocked(node, 1);
    cluster[0].thaw();
    Client::of(&cluster[0]).select(2).run_all(["RPUSH jobs a"]);
    waiter.expect_next("[jobs a]");
}

#[test]
fn a_site_that_is_cut_off_from_a_queue_reads_it_and_adds_to_it_but_takes_nothing() {
    let sites = two_sites_with(ROLES);
    let node = &sites.cluster[1];
    let [mut east, mut west] = sites.clients(2);
    east.run_all(["RPUSH jobs a b", "XADD log 1-0 f v", "INCR id"]);
    sites.cut();
    await_warning(node, "site west cannot reach the queues of east");
    let mut waiter = begin(node, "BLPOP jobs 0");
    for command in [
        "LPOP jobs",
        "LREM jobs 0 a",
        "DEL jobs",
        "EXPIRE jobs 0",
        "EXPIREAT jobs 1",
        "FLUSHDB",
        "FLUSHALL",
        "INCR id",
        "HINCRBY counts f 1",
        "ZADD due INCR 1 m",
        "SET lock 1 NX",
        "XADD log * f w",
        "EVAL return(1) 1 jobs",
    ] {
        expect_close(
            node,
            &format!("LLEN jobs\n{command}\nRPUSH jobs never"),
            &["2"],
        );
    }
    expect_close(
        node,
        "MULTI\nRPUSH jobs never\nINCR id\nEXEC",
        &["OK", "QUEUED", "QUEUED"],
    );
    Client::of(node).expect_all(&[
        ("SET k 1", "OK"),
        ("COPY k k DB 2", "-TRYAGAIN"),
        ("FLUSHALL", "-TRYAGAIN"),
        ("GET k", "1"),
    ]);
    west.expect_all(&[
        ("BLPOP jobs 0.01", "nil"),
        ("XREAD BLOCK 0 STREAMS log 0", "[[log [[1-0 [f v]]]]]"),
        ("MULTI", "OK"),
        ("HSET job:c state queued", "QUEUED"),
        ("EXPIRE job:c 900", "QUEUED"),
        ("SADD queues jobs", "QUEUED"),
        ("ZADD due 1 c", "QUEUED"),
        ("SET result 1", "QUEUED"),
        ("RPUSH jobs c", "QUEUED"),
        ("EXEC", "[1 1 1 1 OK 3]"),
    ]);
    east.expect_all(&[
        ("BLPOP jobs 0", "[jobs a]"),
        ("BLPOP jobs 0", "[jobs b]"),
        ("INCR id", "2"),
    ]);
    sites.heal();
    waiter.expect_next("[jobs c]");
    east.expect("EXISTS jobs", "0");
}

#[test]
fn a_failure_after_a_confirmed_write_of_its_pipeline_is_an_error_reply() {
    timeouts::detect_silence();
    let nodes = ["east", "west", "west"].map(|it| redis::site_node(it, ROLES));
    let mut cluster = Cluster::spawn(nodes.into());
    cluster.await_connected();
    cluster[0].kill();
    await_warning(&cluster[1], "site west cannot reach the queues of east");
    redis::await_home_among(&cluster, &[1, 2], "site");
    for node in [1, 2] {
        let mut client = begin(&cluster[node], "RPUSH jobs a\nINCR id");
        client.expect_next(&node.to_string());
        assert_eq!(client.receive().unwrap().code(), Some("TRYAGAIN"));
        client.send("INCR id\n").unwrap();
        assert!(client.gets_closed(), "the next pipeline has had no effect");
    }
}

#[test]
fn regions_that_each_name_themselves_hand_out_no_job_and_no_lock() {
    let nodes = ["east", "west"].map(|site| {
        let queue = format!("2=queue:{site}");
        let settings = [
            ("redis-db", &*queue),
            ("redis-global-word", "global"),
            ("redis-global-site", site),
        ];
        redis::site_node(site, &settings)
    });
    let cluster = Cluster::spawn(nodes.into());
    cluster.await_connected();
    for node in cluster.iter() {
        Client::of(node).select(2).run_all(["RPUSH jobs a"]);
        for (database, command, setting) in [
            (2, "LPOP jobs", "--redis-db"),
            (2, "BRPOP jobs 1", "--redis-db"),
            (0, "SET global:lock 1 NX", "--redis-global-site"),
        ] {
            let reply = Client::of(node).select(database).call(command).to_string();
            assert!(
                reply.starts_with("-UNSUPPORTED") && reply.contains(setting),
                "{command}: {reply}"
            );
        }
    }
}

#[test]
fn a_take_over_drains_a_lost_site_outlasts_a_restart_and_ends_when_the_site_is_back() {
    timeouts::detect_silence();
    let nodes = ["east", "west", "west"].map(|it| redis::site_node(it, ROLES));
    let mut cluster = Cluster::spawn(nodes.into());
    cluster.await_connected();
    Client::of(&cluster[0])
        .select(2)
        .run_all(["RPUSH jobs a b c d"]);
    cluster.await_convergence(TIMEOUT);
    for (node, site, reason) in [
        (1, "east", "east is within reach"),
        (1, "west", "belongs to west"),
        (
            1,
            "north",
            "no database of this node has the role queue:north",
        ),
    ] {
        let stderr = take_over(&cluster[node], site).expect_code(1).stderr;
        assert!(stderr.contains(reason), "{stderr}");
    }
    cluster[1].cli(&["take-over", "east"]).expect_code(2);

    cluster[0].kill();
    await_warning(&cluster[2], "run causet take-over east");
    let mut worker = begin(&cluster[2], "BLPOP jobs 0");
    await_blocked(&cluster[2], 1);
    let output = take_over(&cluster[1], "east").expect_code(0);
    assert_eq!(
        output.stdout,
        "west serves the queues of east until east is back\n"
    );
    worker.expect_next("[jobs a]");
    for (node, job) in [(1, "[jobs b]"), (2, "[jobs c]")] {
        cluster[node].stop();
        cluster[node].rejoin();
        cluster[node].await_ready();
        await_warning(
            &cluster[node],
            "site west has taken over the queues of east",
        );
        begin(&cluster[node], "BLPOP jobs 0").expect_next(job);
    }

    cluster[0].rejoin();
    cluster[0].await_ready();
    begin(&cluster[0], "BLPOP jobs 0").expect_next("[jobs d]");
    until(TIMEOUT, "the take-over has ended", || {
        !cluster[1].cli(&["status"]).stdout.contains("taken over")
    });
    cluster[0].kill();
    await_warning(&cluster[1], "site west cannot reach the queues of east");
}

#[test]
fn a_returning_site_repeats_no_count_and_no_removal_of_a_take_over() {
    let sites = two_sites_with(ROLES);
    let [mut east, mut west] = sites.clients(2);
    east.run_all(["SET id 1", "ZADD due 1 a", "HSET held a 1", "SET lock 1"]);
    let commands = [
        ("INCR id", "2", "3"),
        ("ZREM due a", "1", "0"),
        ("HDEL held a", "1", "0"),
        ("DEL lock", "1", "0"),
    ];
    let mut clients = commands.map(|_| Client::of(&sites.cluster[0]).select(2));
    sites.cluster.await_convergence(TIMEOUT);
    sites.cluster[0].freeze();
    await_warning(&sites.cluster[1], "run causet take-over east");
    take_over(&sites.cluster[1], "east").expect_code(0);
    for (client, (command, first, _)) in clients.iter_mut().zip(commands) {
        west.expect(command, first);
        client.send(format!("{command}\n")).unwrap();
    }
    sites.proxy.delay(Duration::from_millis(50));
    sites.cluster[0].thaw();
    for (client, (_, _, second)) in clients.iter_mut().zip(commands) {
        client.expect_next(second);
    }
}

#[test]
fn a_peer_without_the_role_gets_a_warning_and_prevents_a_take_over() {
    let nodes = [ROLES, &[]].map(|it| redis::site_node("west", it));
    let cluster = redis::site_of(nodes);
    await_warning(
        &cluster[0],
        "the nodes give the role queue to different databases",
    );
    let stderr = take_over(&cluster[0], "east").expect_code(1).stderr;
    assert!(stderr.contains(&cluster[1].name()), "{stderr}");
}

#[test]
fn the_status_advises_no_take_over_of_a_misspelled_site() {
    let cluster = redis::site(1, &[("redis-db", "2=queue:esat")]);
    let node = &cluster[0];
    expect_close(node, "LPOP jobs", &[]);
    await_warning(node, "--redis-db names a site that no node has (esat)");
    assert!(!node.cli(&["status"]).stdout.contains("take-over"));
}
