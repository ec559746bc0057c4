//! A cache entry that both sites have changed becomes a miss, and no other entry does.

use std::time::Duration;

use super::story::{EAST, Story, WEST};
use crate::support::redis::{self, Client, DATABASES, TwoSites};
use crate::support::waiting::sleep;
use crate::support::{Metadata, TIMEOUT};

/// Writes that are this far apart are no race to refill an entry, at any round trip on loopback.
const APART: Duration = Duration::from_millis(1_500);

/// Makes conflicting and harmless writes at the separated sites, and heals.
fn check_conflicts(mut story: Story, separate: fn(&mut Story) -> &mut Story) {
    story.east("MSET options old deleted old page old same old one old");
    separate(&mut story)
        .east("SET options new; DEL deleted; SETEX page 1000 new; MSET created east")
        .east("SET same new; SET one first; SET one east");
    sleep(APART);
    story
        .west("SET options old+cron; SET deleted old; SETEX page 1000 old; MSET created west")
        .west("SET same new; SET other west")
        .heal()
        .await_absence(EAST, "options deleted page created")
        .await_absence(WEST, "options deleted page created")
        .settle()
        .expect("MGET same one other", "[new east west]")
        .west("SET options refilled")
        .settle()
        .expect("GET options", "refilled");
}

#[test]
fn an_entry_that_both_sites_have_changed_is_a_miss_after_a_repair() {
    check_conflicts(Story::in_database(1), Story::cut);
}

#[test]
fn an_entry_that_both_sites_have_changed_is_a_miss_after_late_pushes() {
    check_conflicts(Story::at(TwoSites::with_settings(&[]), 1), Story::stall);
}

#[test]
fn sites_that_take_turns_evict_nothing() {
    let mut story = Story::at(TwoSites::with_settings(&[]), 1);
    for (turn, site) in [EAST, WEST, EAST, WEST].into_iter().enumerate() {
        // No site reads before its turn, since a read would add the dependency that is under test.
        for last in turn..4 {
            let value = format!("v{turn}");
            story
                .run(
                    site,
                    &format!("SET a{last} {value}; SETEX b{last} 1000 {value}"),
                )
                .run(site, &format!("MSET c{last} {value}; SET n{last} {turn}"))
                .run(
                    site,
                    &format!("SET from{turn}{last} {value}; RENAME from{turn}{last} r{last}"),
                );
        }
        // The pauses fall on both sides of the time after which a version becomes stable.
        story.settle();
        sleep(if turn == 1 { APART } else { APART / 5 });
    }
    for it in 0..4 {
        story.expect(
            &format!("MGET a{it} b{it} c{it} r{it} n{it}"),
            &format!("[v{it} v{it} v{it} v{it} {it}]"),
        );
    }
}

#[test]
fn nodes_that_take_turns_evict_nothing_if_they_forward_or_touch() {
    let cluster = redis::sharded(DATABASES);
    for (turn, node) in cluster.iter().enumerate() {
        let mut client = Client::of(node).select(1);
        for it in 0..8 {
            client.run_all([
                format!("SET a{it} v{turn}"),
                format!("MSET b{it} v{turn} c{it} v{turn}"),
                format!("EXPIRE c{it} 1000"),
            ]);
        }
        cluster.await_convergence(TIMEOUT);
        sleep(APART / 5);
        client.expect("DBSIZE", "24");
    }
}

#[test]
fn an_entry_that_one_site_deletes_and_the_other_then_refills_stays() {
    let mut story = Story::at(TwoSites::with_settings(&[]), 1);
    story
        .east("MSET a old b old; DEL a b; PSETEX c 1 old")
        .settle();
    sleep(APART / 5);
    story.west("SET a new; MSET b new; SET c new");
    story.sites.cluster.await_watermarks();
    story.settle().expect("MGET a b c", "[new new new]");
}

#[test]
fn refills_within_a_round_trip_do_not_evict_each_other() {
    let mut story = Story::at(TwoSites::with_settings(&[]), 1);
    story.sites.proxy.delay(Duration::from_millis(100));
    story.sites.cluster.await_watermarks();
    // A pause of the machine can separate a pair. Without the exemption, no entry would be left.
    for key in 0..20 {
        story
            .east(&format!("SET {key} east"))
            .west(&format!("SET {key} west"));
    }
    story.sites.cluster.await_watermarks();
    let left = story.settle().clients[EAST].call("DBSIZE").number();
    assert!(left > Some(10), "{left:?}");
}

#[test]
fn the_latest_put_still_wins_in_a_cache_outside_the_port() {
    let mut story = Story::at(TwoSites::with_settings(&[("evict", "cache")]), 1);
    story.stall().sites.cluster[EAST].create("cache1", "1");
    sleep(APART);
    story.sites.cluster[WEST].create("cache1", "2");
    story.heal().sites.cluster.await_watermarks();
    for node in story.sites.cluster.iter() {
        assert_eq!(node.get("cache1", &Metadata::none()).json()["value"], 2);
    }
}
