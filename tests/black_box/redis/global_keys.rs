//! Which keys are global, and that none of them is evicted.

use super::queues::two_sites;
use crate::support::redis::{self, Client, incompressible};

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
