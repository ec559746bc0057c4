//! Under `--redis-sessions`, keys are evicted for room, but merge like sessions.

use super::story::{EAST, Story, WEST};
use crate::support::redis::TwoSites;
use crate::support::timeouts;

fn story() -> Story {
    timeouts::detect_silence();
    Story::at(
        TwoSites::with_settings(&[
            ("redis-sessions", "redis/0/"),
            ("store-max-bytes", "4194304"),
            ("body-max-bytes", "262144"),
        ]),
        0,
    )
}

#[test]
fn a_cut_ends_no_login_and_undoes_no_logout_but_evicts_conflicting_fills() {
    story()
        .east("SETEX saved 1000 old; SETEX ended 1000 old")
        .cut()
        .east("SETEX saved 1000 east; DEL ended; SETEX page 1000 east")
        .west("SETEX saved 1000 west; SETEX ended 1000 west; SETEX page 1000 west")
        .heal()
        .await_absence(EAST, "page")
        .await_absence(WEST, "page")
        .settle()
        .expect("MGET saved ended", "[west nil]");
}

#[test]
fn a_full_store_takes_logins_and_spares_the_sessions_of_a_site_that_is_cut_off() {
    let mut story = story();
    story
        .west("SETEX far 1000 new; SETEX far 1000 saved; SETEX entry 1000 once")
        .cut();
    // The store learns of the cut at a tick, several of which this key outlasts.
    story.east("PSETEX tick 1000 v").await_absence(EAST, "tick");
    // These pages have TTL overrides too, and the eviction meets them first.
    let page = "x".repeat(2_000);
    for round in 0..30 {
        let names = (0..50).map(|it| format!("earlier{round}:{it}"));
        story.clients[EAST]
            .run_all(names.flat_map(|it| [1, 2].map(|_| format!("SETEX {it} 1000 {page}"))));
    }
    story.clients[EAST].fill("page", 600, 30_000);
    story.east("SETEX login 1000 new");
    story.clients[EAST].expect("MGET far entry login", "[saved nil new]");
}
