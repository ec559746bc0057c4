//! The increments of fields, scores and fractions add up across sites.

use std::thread;

use serde_json::json;

use super::sites::two_sites;
use super::story::{EAST, Story, WEST};
use crate::support::redis::{self, Client};
use crate::support::waiting::pause;
use crate::support::{Metadata, slots};

#[test]
fn the_four_increments_add_up_after_a_cut_and_http_shows_the_sums() {
    let mut story = Story::in_database(0);
    story.sites.cluster[EAST].create("redis%2F0%2Fimported", r#"{"f":"10","g":"x"}"#);
    let increments = "HINCRBY new f 2; HINCRBY imported f 2; HINCRBYFLOAT h f 0.1; ZINCRBY z 2 a; \
    ZADD z INCR 0.25 c; INCRBYFLOAT absent 0.1; INCRBYFLOAT text 0.1; INCRBYFLOAT saved 0.1; \
    INCRBYFLOAT counter 0.5";
    story
        .east("HSET h f 0.1; ZADD z 1 a 4 b; SET text 1.5; SETEX saved 1000 1.5; INCR counter")
        .cut()
        .east(increments)
        .west(increments)
        .heal()
        .expect("HGETALL new", "[f 4]")
        .expect("HLEN new", "1")
        .expect("HGETALL imported", "[f 14 g x]")
        .expect("HLEN imported", "2")
        .expect("HGET h f", "0.3")
        .expect("ZRANGE z 0 -1 WITHSCORES", "[c 0.5 b 4 a 5]")
        .expect("MGET absent text saved counter", "[0.2 1.7 1.7 2]")
        .expect_ttl("saved", 1_000);
    for (key, value) in [
        ("imported", json!({"f": "14", "g": "x"})),
        ("text", json!(1.7)),
    ] {
        let found = story.sites.cluster[WEST].get(&format!("redis%2F0%2F{key}"), &Metadata::none());
        assert_eq!(found.json()["value"], value);
    }
}

#[test]
fn a_reset_removes_the_increments_that_it_has_seen_and_a_logout_all() {
    Story::in_database(0)
        .west("HINCRBY h seen 1; ZINCRBY z 1 a")
        .east("HSET session user ann")
        .cut()
        .east("HSET h seen 100 unseen 100; ZREM z a; DEL session")
        .west("HINCRBY h seen 1; HINCRBY h unseen 1; ZINCRBY z 1 a; HINCRBY session lock 1")
        .heal()
        .expect("HGETALL h", "[seen 101 unseen 101]")
        .expect("ZSCORE z a", "1")
        .expect("EXISTS session", "0");
}

#[test]
fn a_script_that_has_read_the_values_rewrites_the_field_for_a_refund() {
    let scripts = "EVAL redis.call('HINCRBY',KEYS[1],'f',-redis.call('HGET',KEYS[1],'g')) 1 read; \
    EVAL redis.call('HINCRBY',KEYS[1],'f',redis.call('EXISTS',KEYS[1])) 1 blind";
    Story::at(two_sites(), 0)
        .east("HSET read f 10 g 3; HSET blind f 10")
        .cut()
        .east(scripts)
        .west(scripts)
        .heal()
        .expect("HGET read f", "7")
        .expect("HGET blind f", "12");
}

#[test]
fn a_script_that_checks_a_quota_adds_to_it_in_both_sites() {
    let scripts = "EVAL redis.call('HGET',KEYS[1],'f')redis.call('HINCRBY',KEYS[1],'f',1) 1 h; \
    EVAL redis.call('ZSCORE',KEYS[1],'a')redis.call('ZINCRBY',KEYS[1],0.5,'a') 1 z";
    Story::at(two_sites(), 0)
        .east("HSET h f 5; ZADD z 5 a")
        .cut()
        .east(scripts)
        .west(scripts)
        .heal()
        .expect("HGET h f", "7")
        .expect("ZSCORE z a", "6");
}

#[test]
fn a_large_offset_or_count_is_refused_and_changes_nothing() {
    let cluster = redis::site(1, &[]);
    Client::of(&cluster[0]).expect_all(&[
        ("SETBIT k 4294967295 1", "-UNSUPPORTED"),
        ("SETRANGE k 500000000 x", "-UNSUPPORTED"),
        ("BITFIELD k SET u8 #500000000 1", "-UNSUPPORTED"),
        ("EXISTS k", "0"),
        ("HSET h f v", "1"),
        ("HRANDFIELD h -4000000000", "-UNSUPPORTED"),
    ]);
}

#[test]
fn a_copied_sorted_set_that_two_sites_empty_together_still_counts() {
    Story::in_database(0)
        .east("ZADD new 1 a 2 b; RENAME new z")
        .cut()
        .east("ZREM z a")
        .west("ZREM z b")
        .heal()
        .expect("ZCARD z", "0")
        .east("ZINCRBY z 1 c")
        .settle()
        .expect("ZRANGE z 0 -1", "[c]");
}

#[test]
fn a_large_ranking_that_is_stored_in_place_never_lacks_a_member_of_the_result() {
    slots::HEAVY.take_slot();
    let mut story = Story::at(two_sites(), 0);
    let members: Vec<_> = (0..20_000).map(|it| format!("{it} m{it}")).collect();
    story
        .east(&format!("ZADD z {}; EXPIRE z 1000", members.join(" ")))
        .settle();
    let [east, west] = &mut story.clients;
    thread::scope(|scope| {
        let storing = scope.spawn(|| {
            east.expect_all(&[
                ("ZUNIONSTORE z 1 z WEIGHTS 0.5", "20000"),
                ("ZRANGESTORE z z 1000 -1", "19000"),
            ]);
        });
        while !storing.is_finished() {
            assert!(west.call("ZCARD z").number() >= Some(19_000));
            pause();
        }
    });
    story
        .settle()
        .expect("ZCARD z", "19000")
        .expect("ZRANGE z 0 0 WITHSCORES", "[m1000 500]")
        .expect("TTL z", "-1");
}
