//! Each incarnation has its own fields and its own initial value.

use std::time::Duration;

use super::story::{EAST, Story, WEST};
use crate::support::redis::TwoSites;

#[test]
fn a_field_of_a_new_hash_has_a_value_despite_a_distant_write_to_the_old_one() {
    let mut story = Story::at(TwoSites::with_settings(&[]), 0);
    story.sites.proxy.delay(Duration::from_millis(40));
    for key in 0..5 {
        story
            .east(&format!("HSET {key} f old"))
            .settle()
            .east(&format!("DEL {key}; HSET {key} f a g a"))
            .west(&format!("HSET {key} f b"))
            .settle()
            .expect(&format!("HKEYS {key}"), "[f g]");
    }
}

#[test]
fn no_write_to_a_deleted_hash_displaces_a_field_of_the_new_one() {
    Story::in_database(0)
        .east("HSET a f old; HSET b f old h old; HSET from f old; RENAME from c")
        .cut()
        .east("DEL a b c; HSET a f a g a; HSET b f a g a; HSET c f a g a")
        .west("HSET a f b; HDEL b f; HSET c f b")
        .heal()
        .expect("HGETALL a", "[f a g a]")
        .expect("HGETALL b", "[f a g a]")
        .expect("HGETALL c", "[f a g a]");
}

#[test]
fn an_expired_copy_of_a_field_displaces_no_live_one() {
    Story::in_database(0)
        .cut()
        .east("HSET k f east g east")
        .west("HSET k f west; PEXPIRE k 1")
        .await_absence(WEST, "k")
        .heal()
        .expect("HGETALL k", "[f east g east]");
}

#[test]
fn the_latest_copy_of_a_field_shows_and_a_write_ends_the_others() {
    Story::in_database(0)
        .cut()
        .east("HSET k f east g east h east")
        .west("HSET k f west g west h west")
        .east("HSET k h last")
        .heal()
        .expect("HGETALL k", "[f west g west h last]")
        .expect("HLEN k", "3")
        .east("HDEL k f; HSET k g new")
        .settle()
        .expect("HGETALL k", "[g new h last]")
        .west("HDEL k g h")
        .settle()
        .expect("EXISTS k", "0");
}

#[test]
fn a_counter_keeps_its_initial_value_when_that_of_another_incarnation_expires() {
    Story::in_database(2)
        .cut()
        .west("SET earlier 700 NX PX 1")
        .east("SET later 100 NX EX 1000; INCR later; SET earlier 100 NX EX 1000; INCR earlier")
        .east("SETNX idle 100")
        .west("SET later 700 NX PX 1; SET idle 700 NX PX 1")
        .await_absence(WEST, "later earlier idle")
        .heal()
        .expect("MGET later earlier idle", "[101 101 100]");
}

#[test]
fn a_counter_that_begins_again_takes_nothing_from_its_expired_incarnation() {
    Story::in_database(2)
        .east("SET n 100 NX EX 1000; INCR n")
        .cut()
        .east("PEXPIRE n 1")
        .await_absence(EAST, "n")
        .east("SET n 700 NX EX 1000; INCR n")
        .heal()
        .expect("GET n", "701");
}
