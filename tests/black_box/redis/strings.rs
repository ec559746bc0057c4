//! Strings: the last save wins, a logout holds, and a session is stored once.

use std::ops::Range;
use std::thread;

use super::old_forms;
use super::story::{EAST, Story, WEST};
use crate::support::directories::copy_of;
use crate::support::files::{TempDir, temp_dir};
use crate::support::outages::{await_cut, stored};
use crate::support::process::run_with_input;
use crate::support::redis::{self, Client, TwoSites, incompressible};
use crate::support::waiting::pause;
use crate::support::{Cluster, TIMEOUT, timeouts, until};

/// The sizes of a store with so many values from [`large`].
const ONE_COPY: Range<u64> = 20_000..24_000;
const TWO_COPIES: Range<u64> = 40_000..48_000;

fn large(start: &str) -> String {
    format!("{start}{}", incompressible(20_000))
}

/// In a cut, a site with two tombstones forgets the other, and collects them. The heal is then a
/// merge by full repairs.
fn forgetful_sites() -> Story {
    timeouts::detect_silence();
    let settings = [("forget-after-ms", "1000"), ("tombstones-max", "1")];
    Story::at(TwoSites::with_settings(&settings), 0)
}

/// Runs `commands` in another cluster, and imports its export.
fn import(story: &Story, commands: &str) {
    let source = redis::node(&[]).start();
    Client::of(&source).run_all(commands.split("; "));
    let export = source.cli(&["export"]).expect_code(0).stdout;
    let command = story.sites.cluster[EAST].cli_command(&["import", "-"]);
    run_with_input(command, &export).expect_code(0);
}

#[test]
fn a_login_survives_one_page_view_at_the_other_site() {
    Story::in_database(0)
        .cut()
        .east("SETEX s 1000 ada")
        .west("SETEX s 1000 guest")
        .east("SETEX s 2000 ada+cart")
        .heal()
        .expect("GET s", "ada+cart")
        .expect_ttl("s", 2_000)
        .west("SETEX s 1000 ada+order")
        .settle()
        .expect("GET s", "ada+order");
}

#[test]
fn any_save_or_touch_puts_its_incarnation_ahead_of_a_visit_to_the_other_site() {
    let mut story = Story::in_database(0);
    story.cut();
    for key in ["a", "b", "c", "d", "e", "idle"] {
        story.east(&format!("SETEX {key} 1000 ada"));
        story.west(&format!("SETEX {key} 9000 guest; SETEX {key} 9000 stray"));
    }
    story
        .east("EXPIRE a 1000; GETEX b EX 1000; SETEX c 1000 ada; SET d new KEEPTTL; PERSIST e")
        .heal()
        .expect("MGET a b c d e idle", "[ada ada ada new ada stray]")
        .expect_ttl("d", 1_000)
        .expect("DBSIZE", "6")
        .west("DEL a b c d e idle")
        .settle()
        .expect("DBSIZE", "0");
}

#[test]
fn a_logout_holds_against_set_and_then_expire() {
    Story::in_database(0)
        .east("SET a ada; EXPIRE a 1000; SETEX b 1000 ada")
        .cut()
        .east("DEL a b")
        .west("SET a cart; EXPIRE a 1000; SET a order; EXPIRE a 1000")
        .west("MULTI; SET b ada; EXPIRE b 1000; EXEC")
        .heal()
        .expect("MGET a b", "[nil nil]");
}

#[test]
fn a_logout_holds_against_mset_and_against_a_rename_onto_the_session() {
    Story::in_database(0)
        .east("SETEX a 1000 ada; SETEX b 1000 ada")
        .cut()
        .east("DEL a b")
        .west("MSET a cart other 1; EXPIRE a 1000; SETEX draft 1000 cart; RENAME draft b")
        .heal()
        .expect("MGET a b other", "[nil nil 1]");
}

#[test]
fn a_logout_holds_against_a_new_integer_and_against_the_rename_of_a_hash() {
    Story::in_database(0)
        .east("SETEX a 1000 ada; SETEX b 1000 1; SETEX c 1000 1; HSET h user ada; EXPIRE h 1000")
        .cut()
        .east("DEL a b c h")
        .west("SETEX a 1000 2; SETEX b 1000 2; MSET c 2; EXPIRE c 1000")
        .west("HSET draft user ada cart 1; EXPIRE draft 1000; RENAME draft h")
        .heal()
        .expect("EXISTS a b c h", "0");
}

#[test]
fn a_logout_holds_against_several_sets_before_the_expire() {
    Story::in_database(0)
        .east("SETEX a 1000 ada")
        .cut()
        .east("DEL a")
        .west("MSET a cart; SET a order; SET draft paid; RENAME draft a; EXPIRE a 1000")
        .heal()
        .expect("EXISTS a", "0");
}

#[test]
fn a_saved_integer_counts_in_both_sites_and_a_renamed_hash_replaces_all_fields() {
    Story::in_database(0)
        .east("SETEX n 1000 ada; SETEX n 1000 10; HSET h old 1 kept 1; EXPIRE h 1000")
        .cut()
        .east("INCR n; HSET draft kept 2 new 2; EXPIRE draft 2000; RENAME draft h")
        .west("INCRBY n 100")
        .heal()
        .expect("GET n", "111")
        .expect("HGETALL h", "[kept 2 new 2]")
        .expect_ttl("h", 2_000)
        .west("SETEX n 1000 5")
        .settle()
        .expect("GET n", "5");
}

#[test]
fn a_logout_holds_against_the_save_of_an_imported_or_renamed_session() {
    let mut story = Story::in_database(0);
    import(&story, "SET text ada; EXPIRE text 1000; SETEX box 1000 ada");
    story
        .east("SETEX old 1000 ada; RENAME old renamed")
        .cut()
        .east("DEL text box renamed")
        .west("SETEX text 1000 cart; SETEX box 1000 cart; SETEX renamed 1000 cart")
        .heal()
        .expect("MGET text box renamed", "[nil nil nil]");
}

#[test]
fn a_delete_ends_the_incarnations_that_began_before_it_and_no_later_one() {
    Story::in_database(0)
        .cut()
        .west("SETEX earlier 1000 ada")
        .east("DEL earlier later")
        .west("SETEX earlier 1000 cart; SETEX later 1000 bob")
        .heal()
        .expect("MGET earlier later", "[nil bob]");
}

#[test]
fn the_latest_write_of_lasting_data_wins_also_with_the_old_bytes() {
    Story::in_database(0)
        .east("SET a old; SET b old; SETEX c 1000 old; PERSIST c")
        .cut()
        .east("DEL a c; SET b changed")
        .west("SET a new; SET b old; SET c new")
        .heal()
        .expect("MGET a b c", "[new old new]");
}

#[test]
fn a_set_over_another_type_replaces_the_key() {
    Story::in_database(0)
        .east("HSET hash f 1; SADD set m; INCR n")
        .cut()
        .east("DEL hash; SADD set other; INCR n")
        .west("SETEX hash 1000 new; SETEX set 1000 new; SETEX n 1000 new")
        .heal()
        .expect("MGET hash set n", "[new new new]")
        .east("PEXPIRE set 1; PEXPIRE n 1")
        .await_absence(WEST, "set n");
}

#[test]
fn the_last_save_wins_with_its_deadline_unless_it_keeps_the_ttl() {
    Story::in_database(0)
        .east("SETEX a 1000 ada; SETEX b 1000 ada; SETEX c 1000 ada")
        .cut()
        .east("SETEX a 9000 east; EXPIRE b 9000; EXPIRE c 9000")
        .west("SETEX a 2000 west; SETEX b 2000 west; SET c west KEEPTTL")
        .heal()
        .expect("MGET a b c", "[west west west]")
        .expect_ttl("a", 2_000)
        .expect_ttl("b", 2_000)
        .expect_ttl("c", 9_000);
}

#[test]
fn a_rewrite_counts_only_beside_its_own_version() {
    Story::in_database(0)
        .east("MSET a old b old")
        .cut()
        .east("MSET a replaced; SETEX b 1000 east")
        .west("SETEX a 1000 west; SETEX b 1000 west")
        .heal()
        .expect("MGET a b", "[replaced west]")
        .expect("TTL a", "-1");
}

#[test]
fn a_changed_session_is_stored_once_however_it_began() {
    let mut story = Story::in_database(0);
    for creation in ["SETEX s 1000", "SET s"] {
        story
            .east(&format!("{creation} {}; EXPIRE s 1000", large("ada")))
            .settle()
            .west(&format!("SETEX s 1000 {}; EXPIRE s 2000", large("cart")))
            .settle()
            .await_bytes(ONE_COPY)
            .expect("GET s", &large("cart"))
            .east("DEL s");
    }
}

#[test]
fn a_box_of_format_4_is_freed_by_its_next_save_and_ends_with_a_logout() {
    let mut story = Story::in_database(0);
    let east = &story.sites.cluster[EAST];
    for (name, created, saved) in [
        ("s", large("ada"), large("cart")),
        ("ended", "bob".into(), "cart".into()),
        ("idle", "eve".into(), "cart".into()),
    ] {
        old_forms::create_box(east, name, &created.into(), Some(1_000));
        old_forms::save_box(east, name, &saved.into(), 1_000);
    }
    story
        .cut()
        .east("DEL ended; SETEX idle 1000 order")
        .west("SETEX ended 1000 order; SETEX idle 2000 cart")
        .west(&format!("SETEX s 1000 {}", large("order")))
        .heal()
        .expect("MGET ended idle", "[nil order]")
        .expect("GET s", &large("order"))
        .await_bytes(ONE_COPY);
}

/// Starts two sites whose keys `old-box` and `old-hash` were created in storage format 4.
fn sites_with_stored_keys(dir: &TempDir) -> Story {
    timeouts::detect_silence();
    let nodes = ["replica-1", "replica-2"].map(|name| {
        let data = copy_of("directory-5", name, dir);
        redis::node(timeouts::QUICK_RECOVERY).settings(&[("data-dir", &data)])
    });
    let (cluster, proxy) = Cluster::behind_proxy(redis::in_own_regions(nodes));
    // The directories name two more members, whose unknown sites prevent any election.
    for node in cluster.iter() {
        until(TIMEOUT, "the node has started, and is promoted", || {
            node.cli(&["promote", "--yes"]).code == Some(0)
        });
    }
    Story::at(TwoSites { cluster, proxy }, 0)
}

#[test]
fn a_logout_of_stored_keys_of_format_4_holds_against_later_saves() {
    sites_with_stored_keys(&temp_dir())
        .cut()
        .east("DEL old-box old-hash")
        .west("SETEX old-box 1000 order; HSET old-hash seen now")
        .heal()
        .expect("EXISTS old-box old-hash", "0");
}

#[test]
fn concurrent_changes_of_stored_keys_of_format_4_merge() {
    sites_with_stored_keys(&temp_dir())
        .cut()
        .east("SETEX old-box 1000 order; HDEL old-hash f; INCRBY old-counter 10")
        .west("SETEX old-box 2000 cart; HSET old-hash h west; INCRBY old-counter 20")
        .heal()
        .expect("MGET old-box old-counter", "[order 131]")
        .expect("HGETALL old-hash", "[g old h west]");
}

#[test]
fn a_merge_keeps_the_saves_of_both_sites_and_undoes_no_collected_logout() {
    let mut story = forgetful_sites();
    story
        .east("MSET a old b old c old; SETEX d 1000 old; SETEX e 1000 old")
        .cut()
        .east("DEL c e; SETEX b 1000 east")
        .west("SETEX a 1000 west; SETEX c 1000 west; SETEX d 1000 west; SETEX e 1000 west");
    story.sites.cluster.await_gc_horizon_of(&[EAST]);
    story
        .heal()
        .expect("MGET a b c d e", "[west east nil west nil]");
}

/// The first pushes after the heal can overtake the repair that brings their incarnations.
#[test]
fn sessions_that_began_at_a_forgotten_site_survive_saves_during_the_merge() {
    let saves = |round: u32| (0..50).map(move |it| format!("SET s{it} v{round} XX EX 1000"));
    let mut story = forgetful_sites();
    story.cut().east("DEL x y");
    let Story { sites, clients } = &mut story;
    clients[WEST].run_all((0..50).map(|it| format!("SETEX s{it} 1000 v0")));
    sites.cluster.await_gc_horizon_of(&[EAST]);
    let mut round = 0;
    thread::scope(|scope| {
        let merge = scope.spawn(|| {
            sites.proxy.heal();
            sites.cluster.await_connected();
            sites.cluster.await_watermarks();
        });
        while !merge.is_finished() {
            round += 1;
            clients[WEST].run_all(saves(round));
            pause();
        }
    });
    story.settle();
    for session in 0..50 {
        story.expect(&format!("GET s{session}"), &format!("v{round}"));
    }
}

#[test]
fn a_touch_restores_the_latest_bytes_of_a_string_that_has_expired_at_the_other_site() {
    Story::in_database(0)
        .east("SETEX a 1000 ada; SETEX b 1000 ada; SET c ada")
        .cut()
        .west("PEXPIRE a 1; PSETEX b 1 cart; PSETEX c 1 cart")
        .await_absence(WEST, "a b c")
        .east("EXPIRE a 1000; SETEX b 1000 ada; EXPIRE c 1000")
        .heal()
        .expect("MGET a b c", "[ada cart cart]");
}

#[test]
fn a_touch_sends_no_value_and_a_save_sends_only_the_new_one() {
    let mut story = Story::at(TwoSites::with_settings(&[]), 0);
    story
        .east(&format!("SETEX s 1000 {}", large("old-bytes")))
        .settle();
    story.sites.proxy.record();
    story
        .east(&format!(
            "EXPIRE s 2000; SETEX s 3000 {}",
            large("old-bytes")
        ))
        .east(&format!("SETEX s 4000 {}", large("new-bytes")))
        .settle();
    let traffic = story.sites.proxy.take_recording().concat();
    let traffic = String::from_utf8_lossy(&traffic);
    assert!(traffic.contains("new-bytes") && !traffic.contains("old-bytes"));
}

#[test]
fn a_put_competes_with_a_later_incarnation_by_its_touches() {
    Story::in_database(0)
        .cut()
        .east("MSET touched put idle put")
        .west("SETEX touched 1000 guest; SETEX idle 1000 guest")
        .east("EXPIRE touched 2000")
        .heal()
        .expect("MGET touched idle", "[put guest]");
}

#[test]
fn an_expired_leader_hides_the_other_incarnations_and_is_collected_with_them() {
    Story::in_database(0)
        .cut()
        .east(&format!("SETEX a 1000 {0}; SET b {0}", large("east")))
        .west("PSETEX a 1 west; PSETEX b 1 west")
        .await_absence(WEST, "a b")
        .heal()
        .expect("MGET a b", "[nil nil]")
        .await_bytes(0..1)
        .expect("MGET a b", "[nil nil]");
}

#[test]
fn an_expired_incarnation_that_does_not_lead_is_collected_alone() {
    Story::in_database(0)
        .cut()
        .east("SETEX s 1000 ada")
        .west(&format!("PSETEX s 1 {}", large("guest")))
        .east(&format!("SETEX s 1000 {}", large("cart")))
        .heal()
        .await_bytes(ONE_COPY)
        .expect("GET s", &large("cart"));
}

#[test]
fn new_bytes_end_the_other_incarnation_and_a_touch_does_not() {
    Story::in_database(0)
        .cut()
        .east(&format!("SETEX s 1000 {}", large("east")))
        .west(&format!("SETEX s 1000 {}", large("west")))
        .heal()
        .east(&format!("EXPIRE s 2000; SETEX s 3000 {}", large("west")))
        .settle()
        .await_bytes(TWO_COPIES)
        .east(&format!("SETEX s 1000 {}", large("new")))
        .settle()
        .await_bytes(ONE_COPY)
        .expect("GET s", &large("new"));
}

#[test]
fn a_save_spares_the_expired_incarnation_that_the_other_site_keeps_alive() {
    Story::in_database(0)
        .east("SETEX s 1000 ada")
        .cut()
        .west("PEXPIRE s 1")
        .await_absence(WEST, "s")
        .west("SETEX s 1000 guest; SETEX s 1000 stray")
        .east("EXPIRE s 1000")
        .heal()
        .expect("GET s", "ada");
}

#[test]
fn a_site_that_forgets_the_other_keeps_an_expired_key_whose_oldest_incarnation_precedes_the_cut() {
    timeouts::detect_silence();
    let limits = [("store-max-bytes", "300000"), ("body-max-bytes", "50000")];
    let mut story = Story::at(TwoSites::with_settings(&limits), 0);
    story.east("SETEX s 1000 ada").cut();
    await_cut(&story.sites.cluster, &[WEST]);
    story
        .west("PEXPIRE s 1")
        .await_absence(WEST, "s")
        .west("PSETEX s 1 guest")
        .await_absence(WEST, "s");
    // Expired strings stay whole, so these exceed the budget for tombstones.
    for filler in 0..8 {
        story.west(&format!("PSETEX filler{filler} 1 {}", large("")));
    }
    until(
        4 * TIMEOUT,
        "the west has forgotten the east, and collected",
        || stored(&story.sites.cluster[WEST], "bytes") < ONE_COPY.start,
    );
    story.east("EXPIRE s 1000").heal().expect("GET s", "ada");
}
