//! Faults beside a site's home. Each node has a namespace of its own, which clients always reach.

use crate::rigs::haproxy::{self, Haproxy};
use crate::rigs::wan::{Path, Wan};
use crate::support::redis::{Client, await_home, await_home_among};
use crate::support::{Cluster, TIMEOUT, eventually, http, ports, slots, timeouts, until};

/// Starts one node for each of `sites`, which are 70 ms apart.
fn start(sites: &[&str], settings: &[(&str, &str)]) -> Option<(Wan, Cluster)> {
    let nodes = 0..sites.len();
    let path = |one: usize, other: usize| {
        Path::round_trip_ms(if sites[one] == sites[other] { 0 } else { 70 })
    };
    let paths = nodes
        .clone()
        .flat_map(|one| (0..one).map(move |other| (one, other, path(one, other))));
    let wan = Wan::new(&paths.collect::<Vec<_>>())?;
    timeouts::detect_silence();
    let node = |it| {
        wan.redis_node(it)
            .settings(&[("redis-site", sites[it])])
            .settings(settings)
    };
    let cluster = Cluster::spawn(nodes.map(node).collect());
    cluster.await_connected();
    Some((wan, cluster))
}

#[test]
fn the_guides_balancer_leaves_a_lone_node_until_it_has_a_home_again() {
    // The recipe gives a check 250 ms to connect, which a starved relay exceeds.
    slots::MACHINE.take_all_slots();
    let Some((wan, mut cluster)) =
        haproxy::require().and_then(|()| start(&["east", "east", "west"], &[]))
    else {
        return;
    };
    let home = await_home_among(&cluster, &[0, 1], "site");
    let lone = 1 - home;
    let recipe = haproxy::recipe("balance roundrobin", [&cluster[home], &cluster[lone]]);
    let proxy = Haproxy::spawn(&recipe, std::convert::identity);
    let connect = || Client::open(&ports::loopback(6379).into(), TIMEOUT);
    eventually(TIMEOUT, "the proxy listens", connect).expect("SETEX login 900 ann", "OK");
    cluster.await_convergence(TIMEOUT);
    http::await_status(cluster[lone].endpoint(), "/ready?caught-up", 200);

    wan.partition(lone);
    until(TIMEOUT, "the proxy leaves the node", || {
        !proxy.is_up("second")
    });
    cluster[lone].fetch("/ready?caught-up").expect_status(200);
    connect()
        .unwrap()
        .expect_all(&[("SETNX lock a", "1"), ("DEL login", "1")]);
    for _ in 0..10 {
        connect()
            .unwrap()
            .expect_all(&[("SETNX lock b", "0"), ("GET login", "nil")]);
    }

    wan.heal();
    until(TIMEOUT, "the proxy returns to the node", || {
        proxy.is_up("second")
    });
    cluster.await_convergence(TIMEOUT);
    cluster[home].stop();
    until(TIMEOUT, "the proxy leaves the home", || {
        !proxy.is_up("first") && proxy.is_up("second")
    });
    for number in 1..=10 {
        connect().unwrap().expect("INCR n", &number.to_string());
    }
}

#[test]
fn a_site_of_three_is_one_redis_without_the_link_between_its_home_and_a_node() {
    let Some((wan, cluster)) = start(&["east"; 3], &[]) else {
        return;
    };
    let home = await_home(&cluster);
    let [far, middle] = [1, 2].map(|it| (home + it) % 3);
    wan.break_path(home, far);
    until(TIMEOUT, "the detour opens", || {
        cluster[far].metrics().sum(&["causet_redis_detour"]) > 0.0
    });
    for ends in [[home, far], [far, home]] {
        let [mut writer, mut reader] = ends.map(|it| Client::of(&cluster[it]));
        let mut subscriber = Client::of(&cluster[ends[1]]);
        subscriber.run_all([format!("SUBSCRIBE news{}", ends[0])]);
        for round in 0..5 {
            let lock = format!("lock{}:{round}", ends[0]);
            writer.expect(&format!("SETNX {lock} a"), "1");
            reader.expect(&format!("SETNX {lock} b"), "0");
            reader.expect(&format!("GET {lock}"), "a");
            writer.run_all([format!("PUBLISH news{} {round}", ends[0])]);
            subscriber.expect_next(&format!("[message news{} {round}]", ends[0]));
        }
    }
    assert_eq!(await_home_among(&cluster, &[home, middle], "site"), home);
    let status = cluster[middle].cli(&["status"]).stdout;
    assert!(status.contains("only by way of a third node"), "{status}");
}

/// Lets `returning` take a write over HTTP while it is cut off. Asserts that no command at `spared`
/// fails from the heal until it sees that write.
fn assert_heal_spares(wan: &Wan, cluster: &Cluster, spared: usize, returning: usize) {
    wan.partition(returning);
    cluster.await_views(TIMEOUT, &[returning], &[returning]);
    cluster[returning].create("redis%2F0%2Falone", r#""a""#);
    let mut client = Client::of(&cluster[spared]);

    wan.heal();
    until(TIMEOUT, "the write arrives", || {
        client.run_all(["INCR n", "SETNX lock a"]);
        client.call("GET alone").to_string() == "a"
    });
}

/// The link withholds them for longer than a command can wait.
#[test]
fn no_command_waits_for_the_writes_of_a_returning_node() {
    if let Some((wan, cluster)) = start(&["east"; 3], &[("settle-ms", "5000")]) {
        let home = await_home(&cluster);
        assert_heal_spares(&wan, &cluster, home, (home + 1) % 3);
    }
}

#[test]
fn no_command_waits_at_a_heal_for_an_unused_global_prefix() {
    if let Some((wan, cluster)) = start(
        &["east", "east", "west"],
        &[
            ("redis-global", "redis/0/global:"),
            ("redis-global-site", "east"),
        ],
    ) {
        await_home_among(&cluster, &[0, 1, 2], "global");
        let home = await_home_among(&cluster, &[0, 1], "site");
        assert_heal_spares(&wan, &cluster, home, 2);
        let waits = cluster[home]
            .metrics()
            .sum(&["causet_requests_refused_total", "unmet"]);
        assert!(waits < 1.0, "{waits} commands have lacked a write");
    }
}

/// One after another, these commands would wait for their turn longer than the default timeout.
#[test]
fn many_increments_of_a_key_with_a_distant_owner_get_distinct_numbers() {
    let Some((_wan, mut cluster)) = start(
        &["east", "east", "west", "west"],
        &[("shard-count", "2"), ("client-timeout-ms", "10000")],
    ) else {
        return;
    };
    await_home_among(&cluster, &[2, 3], "site");
    let home = await_home_among(&cluster, &[0, 1], "site");
    cluster[1 - home].stop();
    let mut clients: Vec<_> = (0..300).map(|_| Client::of(&cluster[home])).collect();
    for key in 0..6 {
        for client in &mut clients {
            client.send(format!("INCR n{key}\r\n")).unwrap();
        }
        let replies = clients.iter_mut().map(|it| it.receive().unwrap());
        let mut numbers: Vec<_> = replies.map(|it| it.number().ok_or(it).unwrap()).collect();
        numbers.sort_unstable();
        assert_eq!(numbers, (1..=300).collect::<Vec<_>>());
    }
}

#[test]
fn the_return_of_a_link_loses_no_command_or_message_of_its_detour() {
    let Some((wan, cluster)) = start(&["east", "east", "west"], &[]) else {
        return;
    };
    let home = await_home_among(&cluster, &[0, 1], "site");
    let other = &cluster[1 - home];
    let has_detour = || other.metrics().sum(&["causet_redis_detour"]) > 0.0;
    wan.break_path(0, 1);
    until(TIMEOUT, "the detour opens", has_detour);
    let [mut counter, mut subscriber] = [(); 2].map(|()| Client::of(other));
    let mut publisher = Client::of(&cluster[home]);
    counter.expect("SETNX lock a", "1");
    subscriber.run_all(["SUBSCRIBE news"]);
    wan.heal();
    let mut number = 0;
    until(TIMEOUT, "the link is steady", || {
        number += 1;
        publisher
            .send(format!("PUBLISH news {number}\r\n"))
            .unwrap();
        counter.expect("INCR n", &number.to_string());
        subscriber.expect_next(&format!("[message news {number}]"));
        publisher.expect_next("1");
        !has_detour() && other.steady_links() == 2
    });
}
