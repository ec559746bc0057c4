//! A subscriber gets each message in order and after its writes, or is closed.

use std::time::Duration;

use super::{SMALL_BUDGETS, clients, counted, home_first, restart_home, two_sites};
use crate::redis::name_in;
use crate::support::redis::{self, Client, await_home_among};
use crate::support::{Cluster, Replica, TIMEOUT, slots, timeouts, until};

/// The largest message with [`SMALL_BUDGETS`].
const MESSAGE_MAX_BYTES: usize = 1 << 20;

fn subscriber(node: &Replica, channel: &str) -> Client {
    let mut client = Client::of(node);
    client.expect(
        &format!("SUBSCRIBE {channel}"),
        &format!("[subscribe {channel} 1]"),
    );
    client
}

fn await_closed(node: &Replica, cause: &str, count: u64) {
    until(TIMEOUT, "the node counts its closed subscribers", || {
        counted(node, &["subscribers_closed_total", cause]) == count
    });
}

#[test]
fn messages_follow_their_writes_and_keep_their_order_across_sites_and_shards() {
    slots::HEAVY.take_slot();
    let nodes = ["east", "east", "west", "west"]
        .map(|it| redis::site_node(it, &[("shard-count", "2"), ("zone", it)]));
    let (cluster, proxy) = Cluster::behind_proxy(nodes);
    let [east, _] = [[0, 1], [2, 3]].map(|it| await_home_among(&cluster, &it, "site"));
    let keys = ["s0", "s1"].map(|it| name_in(&cluster[0], it, "k"));
    let [mut publisher, mut writer] = [east, 1 - east].map(|it| Client::of(&cluster[it]).select(2));
    let page = redis::incompressible(100_000);
    proxy.delay(Duration::from_millis(5));
    for (listening, reading) in [(2, 3), (3, 2), (1 - east, east)] {
        let channel = format!("news{listening}");
        let mut listener = subscriber(&cluster[listening], &channel);
        let mut reader = Client::of(&cluster[reading]).select(2);
        for round in 0..12 {
            let key = &keys[round % 2];
            let version = format!("{listening}:{round:02}");
            let write = format!("SET {key} {version}{page}");
            let publish = format!("PUBLISH {channel} {version}");
            match round % 3 {
                0 => publisher.run_all([&write, &publish]),
                1 => publisher.run_all(["MULTI", &write, &publish, "EXEC"]),
                _ => {
                    writer.run_all([write]);
                    publisher.run_all([publish]);
                }
            }
            listener.expect_next(&format!("[message {channel} {version}]"));
            reader.expect(&format!("GETRANGE {key} 0 3"), &version);
        }
    }

    let listeners = [0, 1, 2, 3].map(|it| subscriber(&cluster[it], "order"));
    writer.run_all((0..50).flat_map(|it| [format!("INCR n{it}"), format!("PUBLISH order {it}")]));
    for mut listener in listeners {
        for number in 0..50 {
            listener.expect_next(&format!("[message order {number}]"));
        }
    }
}

#[test]
fn after_a_cut_only_the_subscribers_that_have_missed_a_message_are_closed() {
    let sites = two_sites();
    let [mut east, mut west] = sites.clients(0);
    let [mut near, mut far] = [0, 1].map(|it| subscriber(&sites.cluster[it], "news"));
    east.expect("PUBLISH news before", "1");
    far.expect_next("[message news before]");
    sites.cut();
    east.run_all(["SET k new", "PUBLISH news during"]);
    far.expect("PING", "[pong ]");

    sites.proxy.heal();
    assert!(far.gets_closed());
    west.expect("GET k", "new");
    await_closed(&sites.cluster[1], "missed", 1);
    sites.heal();
    west.run_all(["PUBLISH news after"]);
    for text in ["before", "during", "after"] {
        near.expect_next(&format!("[message news {text}]"));
    }
}

#[test]
fn a_subscriber_is_closed_if_a_publisher_crashes_and_stays_down() {
    timeouts::detect_silence();
    let mut cluster = redis::site(2, &[]);
    let [home, other] = home_first(&cluster);
    let mut listener = subscriber(&cluster[other], "news");
    Client::of(&cluster[home]).run_all(["PUBLISH news last"]);
    listener.expect_next("[message news last]");
    cluster[home].kill();
    assert!(listener.gets_closed());
    await_closed(&cluster[other], "missed", 1);
}

#[test]
fn each_message_of_a_pipeline_gets_its_own_count_or_error() {
    let cluster = redis::site(2, &[]);
    let mut listeners = [0, 1].map(|it| subscriber(&cluster[it], "a"));
    let _third = subscriber(&cluster[1], "b");
    for mut publisher in clients::<2>(&cluster) {
        for middle in [
            ("PUBLISH c 0", "0"),
            ("PUBLISH +sentinel 0", "-UNSUPPORTED"),
            ("PUBLISH a", "-ERR"),
        ] {
            publisher.expect_all(&[
                ("PUBLISH a 1", "2"),
                ("PUBLISH b 0", "1"),
                middle,
                ("PUBLISH a 2", "2"),
            ]);
            for listener in &mut listeners {
                listener.expect_next("[message a 1]");
                listener.expect_next("[message a 2]");
            }
        }
    }
}

#[test]
fn a_subscriber_outlasts_a_planned_restart_of_the_home_and_hears_of_the_switch() {
    let mut cluster = redis::site(2, &[]);
    let [home, other] = home_first(&cluster);
    let mut client = Client::of(&cluster[other]);
    let [mut listener, mut sentinel] =
        ["news", "+switch-master"].map(|it| subscriber(&cluster[other], it));
    client.run_all([
        "SENTINEL GET-MASTER-ADDR-BY-NAME shop",
        "PUBLISH news before",
    ]);
    client.expect("PUBLISH +switch-master x", "-UNSUPPORTED");
    restart_home(&mut cluster);

    let [from, to] = [home, other].map(|it| {
        redis::endpoint(&cluster[it])
            .address
            .to_string()
            .replace(':', " ")
    });
    for service in ["east", "mymaster", "shop"] {
        sentinel.expect_next(&format!("[message +switch-master {service} {from} {to}]"));
    }
    Client::of(&cluster[home]).expect("PUBLISH news after", "1");
    listener.expect_next("[message news before]");
    listener.expect_next("[message news after]");
}

#[test]
fn the_largest_messages_arrive_whole_between_replies_while_a_slow_subscriber_is_closed() {
    let cluster = redis::site(2, SMALL_BUDGETS);
    for node in cluster.iter() {
        let [_, mut publisher] = clients(&cluster);
        let [mut quick, mut slow] = [(); 2].map(|()| subscriber(node, "news"));
        let payload = redis::noise(MESSAGE_MAX_BYTES);
        let mut publish = |payload: &[u8]| {
            publisher
                .try_call(&[&b"PUBLISH"[..], b"news", payload])
                .unwrap()
        };
        let mut sent = 0;
        until(4 * TIMEOUT, "the slow subscriber is closed", || {
            assert_eq!(publish(&payload).code(), None);
            sent += 1;
            let mut replies = [quick.call("PING"), quick.receive().unwrap()];
            replies.sort();
            assert!(replies[0].items()[2].bytes() == payload, "{replies:?}");
            assert_eq!(replies[1].to_string(), "[pong ]");
            counted(node, &["subscribers_closed_total", "slow"]) == 1
        });
        assert!((0..sent).any(|_| slow.gets_closed()));
        assert_eq!(
            publish(&redis::noise(MESSAGE_MAX_BYTES + 1)).code(),
            Some("UNSUPPORTED")
        );
        drop(quick);
        node.await_gauge("causet_redis_subscribers", 0);
        node.await_gauge("causet_redis_site_bytes", 0);
    }
}

#[test]
fn a_subscription_beyond_a_limit_or_in_a_transaction_has_no_effect() {
    let cluster = redis::site(1, SMALL_BUDGETS);
    let mut client = Client::of(&cluster[0]);
    let names = |count: usize| {
        (0..count)
            .map(|it| it.to_string())
            .collect::<Vec<_>>()
            .join(" ")
    };
    for command in [
        format!("SUBSCRIBE 0 {}", "x".repeat(1_025)),
        format!("SUBSCRIBE {}", names(10_000)),
        format!("PSUBSCRIBE {}", names(10_000)),
    ] {
        client.expect(&command, "-UNSUPPORTED");
        client.expect("PUBLISH 0 x", "0");
    }
    client.expect_all(&[
        ("MULTI", "OK"),
        ("SUBSCRIBE 0", "-UNSUPPORTED"),
        ("EXEC", "-EXECABORT"),
    ]);
}
