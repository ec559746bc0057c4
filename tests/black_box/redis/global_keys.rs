//! Which keys are global, which region serves them, and that none of them is evicted.

use super::queues::two_sites;
use crate::support::redis::{self, Client, incompressible};
use crate::support::{Cluster, timeouts};

const WORD: (&str, &str) = ("redis-global-word", "global");

#[test]
fn a_key_with_the_word_as_any_part_goes_to_the_global_region_unless_it_is_in_a_queue() {
    let settings = [
        WORD,
        ("redis-global-site", "east"),
        ("redis-db", "1=cache,3=queue:west"),
    ];
    let cluster = two_sites(&settings);
    let relays = || {
        let metrics = cluster[1].metrics();
        metrics.value(r#"causet_redis_relays_total{outcome="answered"}"#)
    };
    for (database, name, is_global) in [
        (0, "global:x", true),
        (0, ":1:global:x", true),
        (1, "app:1:global:x", true),
        (0, "globally:x", false),
        (3, "bull:global:x", false),
    ] {
        let [mut east, mut west] = [0, 1].map(|it| Client::of(&cluster[it]).select(database));
        let lock = format!("SET {name} holder NX EX 900");
        let before = relays();
        west.expect(&lock, "OK");
        assert_eq!(relays() > before, is_global, "{name}");
        if is_global {
            east.expect(&lock, "nil");
        }
    }
}

#[test]
fn the_global_keys_stay_in_their_region_if_their_home_restarts_or_fails() {
    timeouts::detect_silence();
    let settings = [WORD, ("redis-global-site", "east")];
    let nodes = ["west", "east", "east"].map(|it| redis::site_node(it, &settings));
    let mut cluster = Cluster::spawn(nodes.into());
    cluster.await_connected();
    let first = redis::await_home_among(&cluster, &[0, 1, 2], "global");
    assert_ne!(first, 0);
    Client::of(&cluster[first]).expect("SET global:lock a NX", "OK");
    let second = 3 - first;
    redis::await_voters(&cluster[first], 3);
    cluster[first].stop();
    cluster[first].rejoin();
    cluster[first].await_ready();
    assert_eq!(
        redis::await_home_among(&cluster, &[0, 1, 2], "global"),
        second
    );
    redis::await_voters(&cluster[second], 3);
    cluster[second].kill();
    assert_eq!(
        redis::await_home_among(&cluster, &[0, first], "global"),
        first
    );
    Client::of(&cluster[0]).expect("SET global:lock b NX", "nil");
}

#[test]
fn a_full_store_evicts_no_global_key() {
    for (role, global) in [
        ("0=sessions", ("redis-global", "redis/0/global:")),
        ("0=sessions", WORD),
        ("0=cache", WORD),
    ] {
        let settings = [
            ("redis-db", role),
            global,
            ("store-max-bytes", "1000000"),
            ("body-max-bytes", "100000"),
        ];
        let cluster = redis::site(1, &settings);
        let mut client = Client::of(&cluster[0]);
        let locks = (0..20).map(|it| format!("SET global:{it} holder NX EX 900"));
        client.run_all(locks.clone());
        let value = incompressible(2_000);
        // These pages replace the whole cache many times.
        for first in (0..8_000).step_by(100) {
            let pages = first..first + 100;
            client.run_all(pages.map(|it| format!("SET page:{it} {value} EX 900")));
        }
        client.expect("EXISTS page:0", "0");
        locks.for_each(|it| client.expect(&it, "nil"));
    }
}
