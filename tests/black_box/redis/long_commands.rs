//! The long keys and commands that frameworks produce by themselves.

use crate::support::redis::{self, Client, incompressible};
use crate::support::slots;

#[test]
fn long_keys_that_differ_only_at_their_ends_stay_apart() {
    let node = redis::node(&[]).start();
    let mut client = Client::of(&node);
    for start in ["x".repeat(1_016), "€".repeat(9_000)] {
        client.expect(&format!("MSET {start} 0 {start}a 1 {start}b 2"), "OK");
        client.expect(
            &format!("MGET {start} {start}a {start}b {start}c"),
            "[0 1 2 nil]",
        );
    }
}

/// Rails cuts its keys to this length. The short form is a stored format.
#[test]
fn a_listing_gives_a_short_form_that_names_the_same_key() {
    let node = redis::node(&[]).start();
    let mut client = Client::of(&node);
    let key = "x".repeat(1_024);
    let sha256 = "49abd65bbf7f7e40c7055093ed2e3fd75f2f602f2c5fcf955c213e3135eb03f7";
    let short = format!("{}~{sha256}", &key[..942]);
    client.expect(&format!("SET {key} v"), "OK");
    client.expect("KEYS xx*", &format!("[{short}]"));
    client.expect(&format!("DEL {short}"), "1");
    client.expect(&format!("GET {key}"), "nil");
}

#[test]
fn a_lower_limit_for_keys_refuses_the_whole_command() {
    let node = redis::node(&[("key-max-chars", "100")]).start();
    let mut client = Client::of(&node);
    let key = "x".repeat(92);
    client.expect(&format!("SET {key} kept"), "OK");
    client.expect(&format!("DEL {key} {key}x"), "-UNSUPPORTED");
    client.expect(&format!("GET {key}"), "kept");
}

/// Gitea and Keyv clear a cache in this way.
#[test]
fn one_del_takes_over_100_000_keys() {
    slots::HEAVY.take_slot();
    let node = redis::node(&[]).start();
    let mut client = Client::of(&node);
    client.expect("MSET first 1 last 2", "OK");
    client.expect(&format!("DEL first{} last", " k".repeat(100_000)), "2");
}

#[test]
fn a_command_may_exceed_a_body_but_none_of_its_values_may() {
    let cluster = redis::sharded(&[("body-max-bytes", "20000")]);
    let mut client = Client::of(&cluster[0]);
    let value = incompressible(15_000);
    let pairs = ["a", "b", "c", "d"]
        .map(|it| format!("{it} {value}"))
        .join(" ");
    client.expect(&format!("MSET {pairs}"), "OK");
    client.expect(&format!("HSET h {pairs}"), "4");
    for start in ["MSET a new b", "HSET h a new b"] {
        client.expect(&format!("{start} {value}{value}"), "-UNSUPPORTED");
    }
    for read in ["MGET a d", "HMGET h a d"] {
        client.expect(read, &format!("[{value} {value}]"));
    }
}
