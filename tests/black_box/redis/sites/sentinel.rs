//! SENTINEL and ROLE, in the forms that the client libraries read.

use super::{home_first, restart_home};
use crate::support::redis::{self, Client, Reply};
use crate::support::{Replica, TIMEOUT, ports};

fn address_of(node: &Replica) -> String {
    let address = redis::endpoint(node).address;
    format!("[{} {}]", address.ip(), address.port())
}

/// Returns the name, the address and the flags of each instance, from their positions in Redis.
fn instances(reply: &Reply) -> Vec<String> {
    let describe = |it: &[Reply]| {
        assert_eq!(
            [0, 2, 4, 8].map(|at| it[at].to_string()),
            ["name", "ip", "port", "flags"]
        );
        format!("{} [{} {}] {}", it[1], it[3], it[5], it[9])
    };
    reply
        .items()
        .iter()
        .map(Reply::items)
        .map(describe)
        .collect()
}

#[test]
fn every_node_names_the_present_home_as_the_master_of_any_service() {
    let mut cluster = redis::site(2, &[]);
    for (protocol, map) in [(2, b'*'), (3, b'%')] {
        restart_home(&mut cluster);
        let [home, other] = home_first(&cluster).map(|it| &cluster[it]);
        let address = address_of(home);
        for (node, peer) in [(home, other), (other, home)] {
            let mut client = Client::of(node);
            client.run_all([format!("HELLO {protocol}")]);
            client.expect_all(&[
                ("sentinel get-master-addr-by-name any", &address),
                ("SENTINEL REPLICAS any", "[]"),
                ("SENTINEL SLAVES any", "[]"),
                ("ROLE", "[master 0 []]"),
                ("SENTINEL", "-ERR"),
                ("SENTINEL MASTER", "-ERR"),
                ("SENTINEL FAILOVER any", "-UNSUPPORTED"),
            ]);
            let masters = client.call("SENTINEL MASTERS");
            assert_eq!(
                instances(&masters),
                ["east", "mymaster"].map(|it| format!("{it} {address} master"))
            );
            assert!(masters.to_string().contains("num-other-sentinels 1"));
            let first = Reply::Aggregate(map, masters.items()[0].items().to_vec());
            assert_eq!(client.call("SENTINEL MASTER east"), first);
            let name = redis::endpoint(peer).address;
            assert_eq!(
                instances(&client.call("SENTINEL SENTINELS any")),
                [format!("{name} {} sentinel", address_of(peer))]
            );
        }
    }
}

#[test]
fn nodes_are_named_by_the_addresses_that_they_announce() {
    let nodes =
        ["localhost", "[::1]:7000"].map(|it| redis::site_node("east", &[("redis-announce", it)]));
    let cluster = redis::site_of(nodes);
    let port = redis::endpoint(&cluster[0]).address.port();
    let announced = [&format!("[localhost {port}]"), "[::1 7000]"];
    let home = announced[redis::await_home(&cluster)];
    for (node, name) in ["[::1]:7000", &format!("localhost:{port}")]
        .iter()
        .enumerate()
    {
        let mut client = Client::of(&cluster[node]);
        client.expect("SENTINEL GET-MASTER-ADDR-BY-NAME east", home);
        assert_eq!(
            instances(&client.call("SENTINEL SENTINELS east")),
            [format!("{name} {} sentinel", announced[1 - node])]
        );
    }
}

#[test]
fn info_shows_a_sentinel_only_to_a_nameless_client_that_has_listed_the_masters() {
    let cluster = redis::site(1, &[]);
    for (greeting, mode) in [
        ("PING", "standalone"),
        ("SENTINEL MASTERS", "sentinel"),
        ("CLIENT SETNAME app;SENTINEL MASTERS", "standalone"),
    ] {
        let mut client = Client::of(&cluster[0]);
        client.run_all(greeting.split(';'));
        let info = client.call("INFO server").to_string();
        assert!(info.contains(&format!("redis_mode:{mode}")), "{greeting}");
    }
}

#[test]
fn the_sentinels_own_port_is_nothing_else_and_tells_patterns_of_a_new_home() {
    let sentinels = [(); 2].map(|()| ports::take());
    let mut cluster = redis::site_of(
        sentinels.map(|it| redis::site_node("east", &[("redis-sentinel-port", &it.to_string())])),
    );
    let [home, other] = home_first(&cluster);
    let [mut client, mut subscriber] =
        [(); 2].map(|()| Client::open(&ports::loopback(sentinels[other]).into(), TIMEOUT).unwrap());
    assert!(
        client
            .call("HELLO 3 SETNAME app")
            .to_string()
            .contains("mode sentinel")
    );
    assert!(
        client
            .call("INFO")
            .to_string()
            .contains("redis_mode:sentinel")
    );
    client.expect_all(&[
        (
            "SENTINEL GET-MASTER-ADDR-BY-NAME east",
            &address_of(&cluster[home]),
        ),
        ("ROLE", "[sentinel [east mymaster]]"),
        ("GET k", "-ERR"),
    ]);
    let fellows = instances(&client.call("SENTINEL SENTINELS east"));
    assert!(
        fellows[0].ends_with(&format!(" {}] sentinel", sentinels[home])),
        "{fellows:?}"
    );

    subscriber.run_all(["PSUBSCRIBE *"]);
    Client::of(&cluster[other]).expect("PUBLISH news hello", "0");
    cluster[home].stop();
    let message = subscriber.receive().unwrap().to_string();
    assert!(
        message.starts_with("[pmessage * +switch-master ")
            && message.ends_with(&address_of(&cluster[other])[1..]),
        "{message}"
    );
}
