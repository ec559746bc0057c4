//! Races between touches, patches, resets, expiry and merges, which random histories rarely find.
//!
//! Node 2 is cut off wherever a test leaves it out of a `settle`. Settling takes less than a
//! minute, so the short TTL ends only in a `wait`.

mod resets;
mod shares;
mod story;
mod strings;

use causet::core::id::timestamp::Timestamp;
use causet::core::request::{ClientWrite, Expire, KeyOutcome};
use causet::core::write::Value;
use causet::core::write::patch::Patch;

use self::story::{ALL, Story, key};
use crate::testing::{Format, fields, increment};

const MAJORITY: &[usize] = &[0, 1];
/// Times to live, in seconds.
const SHORT: u64 = 1_000;
const LONG: u64 = 100_000;

fn put(json: &str, ttl_s: impl Into<Option<u64>>) -> ClientWrite {
    ClientWrite {
        ttl_ms: ttl_s.into().map(|it| it * 1_000),
        ..ClientWrite::put(key(), Value::new(json).unwrap())
    }
}

fn patch(patch: Patch, ttl_s: impl Into<Option<u64>>) -> ClientWrite {
    ClientWrite {
        ttl_ms: ttl_s.into().map(|it| it * 1_000),
        ..ClientWrite::patch(key(), patch)
    }
}

fn add(amount: i64) -> ClientWrite {
    patch(increment(amount), None)
}

fn set(name: &str, json: &str) -> ClientWrite {
    patch(fields(&[(name, json)]), None)
}

fn if_exists(mut write: ClientWrite) -> ClientWrite {
    write.options.if_exists = true;
    write
}

fn touch(ttl_s: u64) -> ClientWrite {
    ClientWrite::touch(key(), Expire::After(ttl_s * 1_000))
}

fn delete() -> ClientWrite {
    let mut write = ClientWrite::delete(key());
    write.options.force = true;
    write
}

/// Returns a cluster whose nodes all have these writes of node 0.
fn with(writes: impl IntoIterator<Item = ClientWrite>) -> Story {
    let mut story = Story::new();
    for write in writes {
        story.write(0, write);
    }
    story.settle(ALL);
    story
}

mod totals {
    use super::*;

    #[test]
    fn a_reset_erases_only_a_short_window_of_later_increments() {
        for first in [Format::V3, Format::Current] {
            let mut story = Story::new();
            story.write_in(first, 2, add(1));
            story.settle(ALL);
            story.wait(2);
            story.write(2, add(10));
            story.write(0, delete());
            story.write(2, add(100));
            story.wait(2);
            story.write(2, add(1_000));
            story.wait(2);
            story.write(2, add(10_000));
            story.write(2, add(100_000));
            assert_eq!(story.outcome(), "111000", "{first:?}");
        }
    }

    #[test]
    fn an_increment_that_has_skipped_a_reset_survives_it() {
        let mut story = Story::new();
        story.write(2, add(1));
        story.deliver(2, 0);
        story.write(0, delete());
        let mut skipping = add(10);
        skipping.waive(Timestamp::from_ms(story.now));
        story.write(2, skipping);
        assert_eq!(story.outcome(), "10");
    }

    #[test]
    fn an_hour_of_silence_adds_about_a_hundred_totals_and_an_increment_folds_them() {
        let mut story = Story::new();
        for _ in 0..3_600 {
            story.write(2, add(1));
            story.now += 1_000;
        }
        assert!(
            (80..=130).contains(&story.summary(2).cells),
            "{:?}",
            story.summary(2)
        );
        story.settle(ALL);
        story.write(2, add(1));
        assert_eq!(story.outcome(), "3601");
        assert!(ALL.iter().all(|at| story.summary(*at).cells <= 2));
    }

    #[test]
    fn a_total_that_a_collected_reset_has_erased_does_not_return_with_a_forgotten_node() {
        for (first, second) in [(0, 1), (1, 0)] {
            let mut story = Story::new();
            story.write(2, add(1));
            story.settle(ALL);
            story.forget_last();
            story.write(0, delete());
            story.settle(MAJORITY);
            story.wait(2);
            story.write(2, add(10));
            story.repair(2, second);
            story.repair(first, 2);
            story.write(2, add(100));
            story.repair(second, 2);
            assert_eq!(story.outcome(), "110");
        }
    }

    #[test]
    fn a_reset_that_only_one_replica_has_collected_erases_a_late_total_everywhere() {
        let mut story = with([add(1)]);
        story.forget_last();
        story.write(2, add(10));
        story.write(0, delete());
        story.repair(1, 0);
        story.nodes[0]
            .store
            .collect_tombstones(Timestamp::from_ms(story.now));
        story.repair(2, 1);
        story.repair(0, 2);
        story.write(2, add(100));
        assert_eq!(story.outcome(), "100");
    }

    #[test]
    fn a_writer_that_loses_state_counts_no_increment_twice_and_loses_none() {
        let mut story = with([add(1)]);
        let old = story.disk(0);
        story.write(0, add(10));
        story.settle(ALL);
        story.restart(0, &old);
        story.write(0, add(100));
        story.restart(0, &story.disk(0));
        story.write(0, add(1_000));
        assert_eq!(story.outcome(), "1111");
    }

    #[test]
    fn increments_that_race_with_a_delete_create_the_key_again() {
        let mut story = with([add(1)]);
        story.write(0, delete());
        story.repair(1, 0);
        story.write(2, add(10));
        story.write(2, add(100));
        story.repair(2, 0);
        story.repair(0, 2);
        assert_eq!(story.outcome(), "110");
    }
}

mod touches {
    use super::*;

    /// An object with a field of its PUT, a removed one, and a patched one.
    fn patched_object() -> Story {
        with([put(r#"{"a":1,"b":2}"#, SHORT), set("b", ""), set("c", "3")])
    }

    #[test]
    fn a_touch_restores_a_removed_value_with_its_removals_and_its_concurrent_patches() {
        let mut story = patched_object();
        story.write(0, set("d", "4"));
        story.write(2, touch(LONG));
        story.wait(SHORT);
        story.settle(MAJORITY);
        assert_eq!((story.text(0), story.summary(0).keys), (String::new(), 0));
        assert_eq!(story.outcome(), r#"{"a":1,"c":3,"d":4}"#);
        story.wait(LONG);
        assert_eq!(story.outcome(), "");
    }

    #[test]
    fn a_late_push_of_a_touch_restores_the_value_as_a_repair_does() {
        let mut story = patched_object();
        story.write(2, touch(LONG));
        story.wait(SHORT);
        story.deliver(2, 0);
        assert_eq!([story.text(0), story.text(1)], [r#"{"a":1,"c":3}"#, ""]);
    }

    #[test]
    fn only_the_last_of_many_touches_needs_to_arrive() {
        let mut story = patched_object();
        for _ in 0..6 {
            story.write(2, touch(SHORT));
            story.wait(SHORT / 2);
            story.settle(MAJORITY);
        }
        assert_eq!(story.outcome(), r#"{"a":1,"c":3}"#);
    }

    #[test]
    fn a_touch_extends_each_of_two_concurrent_creations() {
        let mut story = Story::new();
        story.write(0, patch(increment(1), SHORT));
        story.write(2, patch(increment(10), 2 * SHORT));
        story.settle(ALL);
        story.write(1, touch(3 * SHORT));
        story.wait(2 * SHORT);
        assert_eq!(story.outcome(), "11");
        story.wait(SHORT);
        assert_eq!(story.outcome(), "");
    }

    #[test]
    fn a_touch_extends_a_concurrent_patch_of_a_key_without_a_put() {
        let mut story = with([patch(increment(1), SHORT)]);
        story.write(2, touch(2 * SHORT));
        story.settle(ALL);
        story.write(0, add(10));
        story.write(2, touch(LONG));
        story.wait(2 * SHORT);
        assert_eq!(story.outcome(), "11");
    }

    #[test]
    fn a_touch_undoes_neither_a_delete_nor_a_put() {
        for (reset, expected) in [(delete(), ""), (put("5", SHORT), "5")] {
            let mut story = with([put("0", LONG), add(1)]);
            story.write(0, reset);
            story.repair(1, 0);
            story.write(2, touch(2 * LONG));
            story.repair(2, 0);
            assert_eq!(story.outcome(), expected);
            story.wait(SHORT);
            assert_eq!(story.outcome(), "");
        }
    }

    #[test]
    fn a_later_touch_restores_a_value_whose_deadline_was_shortened() {
        let mut story = with([put("0", LONG), add(1)]);
        story.write(0, touch(SHORT));
        story.repair(1, 0);
        story.wait(2 * SHORT);
        story.write(2, touch(LONG));
        story.repair(2, 0);
        story.settle(MAJORITY);
        assert_eq!(story.text(0), "");
        assert_eq!(story.outcome(), "1");
    }

    #[test]
    fn no_key_is_collected_before_the_touches_that_came_with_a_watermark() {
        let mut story = with([put("1", LONG)]);
        story.write(0, touch(1));
        story.wait(2);
        // Node 2 closes its time beyond that deadline, and then extends the key.
        for _ in 0..3 {
            story.wait(3);
            for (to, from) in [(0, 2), (1, 2), (0, 1), (1, 0)] {
                story.repair(to, from);
            }
            let [first, second, last] = &mut story.nodes;
            last.receive_heartbeat(first, story.now);
            last.receive_heartbeat(second, story.now);
        }
        story.write(2, touch(LONG));
        story.repair(2, 0);
        story.repair(2, 1);
        story.wait(1);
        story.repair(1, 0);
        story.repair(0, 1);
        let [first, _, last] = &mut story.nodes;
        first.receive_heartbeat(last, story.now);
        story.wait(1);
        assert_eq!(story.outcome(), "1");
    }

    #[test]
    fn a_patch_or_a_touch_waits_for_the_version_that_it_has_seen() {
        let mut story = Story::new();
        story.write(0, put(r#"{"a":1}"#, SHORT));
        story.repair(1, 0);
        story.write(1, set("b", "2"));
        story.deliver(1, 2);
        assert_eq!(story.write(2, touch(LONG)), KeyOutcome::Absent);
        story.deliver(0, 2);
        assert_eq!(story.text(2), r#"{"a":1,"b":2}"#);
    }

    #[test]
    fn cells_without_a_tag_are_extended_with_their_key() {
        for first in [put("1", SHORT), patch(increment(1), SHORT)] {
            let mut story = Story::new();
            story.write_in(Format::V3, 0, first);
            story.settle(ALL);
            story.write_in(Format::V3, 1, add(10));
            story.write_in(Format::V3, 2, add(100));
            story.settle(ALL);
            story.write(0, touch(LONG));
            story.write(1, add(1_000));
            story.wait(SHORT);
            story.repair(2, 0);
            story.write(2, add(10_000));
            assert_eq!(story.outcome(), "11111");
            story.wait(LONG);
            assert_eq!(story.outcome(), "");
        }
    }
}

mod puts_and_deletes {
    use super::*;

    #[test]
    fn a_patch_stays_with_a_concurrent_put_that_removes_the_deadline() {
        let mut story = with([put(r#"{"a":1}"#, SHORT)]);
        story.write(0, put(r#"{"a":2}"#, None));
        story.write(2, set("b", "3"));
        story.wait(SHORT);
        assert_eq!(story.outcome(), r#"{"a":2,"b":3}"#);
    }

    #[test]
    fn a_patch_expires_with_a_concurrent_put_that_sets_a_deadline() {
        let mut story = with([put(r#"{"a":1}"#, None)]);
        story.write(0, put(r#"{"a":2}"#, SHORT));
        story.write(2, set("b", "3"));
        assert_eq!(story.outcome(), r#"{"a":2,"b":3}"#);
        story.wait(SHORT);
        assert_eq!(story.outcome(), "");
    }

    #[test]
    fn after_a_concurrent_delete_only_a_patch_without_if_exists_creates_the_key() {
        for first in [put(r#"{"a":1}"#, LONG), set("a", "1")] {
            for (late, expected) in [
                (set("b", "2"), r#"{"b":2}"#),
                (if_exists(set("b", "2")), ""),
            ] {
                let mut story = with([first.clone()]);
                story.write(0, delete());
                story.write(2, late);
                assert_eq!(story.outcome(), expected);
            }
        }
    }

    #[test]
    fn an_if_exists_patch_stays_with_the_patch_that_has_created_the_key_again() {
        let mut story = with([put(r#"{"a":1}"#, LONG), delete()]);
        story.write(0, delete());
        story.write(2, set("b", "2"));
        story.write(2, if_exists(set("c", "3")));
        assert_eq!(story.outcome(), r#"{"b":2,"c":3}"#);
    }

    #[test]
    fn a_forced_delete_wins_over_a_put_that_it_has_not_seen() {
        let mut story = Story::new();
        story.write(0, put("1", None));
        assert_eq!(story.write(2, delete()), KeyOutcome::DeletedAbsent);
        assert_eq!(story.outcome(), "");
    }
}

mod merges {
    use super::*;

    #[test]
    fn a_touch_of_a_collected_key_comes_too_late_at_every_replica() {
        for first in [put("1", SHORT), patch(increment(1), SHORT)] {
            let mut story = with([first]);
            story.forget_last();
            story.write(0, add(10));
            story.write(2, touch(LONG));
            story.wait(SHORT);
            story.settle(MAJORITY);
            assert_eq!(story.summary(0).entries(), 0);
            story.repair(2, 1);
            story.repair(1, 2);
            story.write(1, touch(LONG));
            story.deliver(1, 0);
            assert_eq!(story.outcome(), "");
        }
    }

    #[test]
    fn a_late_touch_brings_back_no_part_of_a_key_with_collected_removals() {
        let mut story = with([
            patch(fields(&[("a", "1"), ("b", "2")]), SHORT),
            set("b", ""),
        ]);
        story.forget_last();
        story.write(0, set("a", ""));
        story.settle(MAJORITY);
        story.write(2, touch(LONG));
        assert_eq!(story.outcome(), "");
    }

    #[test]
    fn the_last_of_many_touches_of_a_forgotten_node_comes_too_late_too() {
        let mut story = with([put("1", SHORT), add(10)]);
        story.forget_last();
        for _ in 0..4 {
            story.write(2, touch(SHORT));
            story.wait(SHORT / 2);
        }
        story.settle(MAJORITY);
        story.write(2, touch(LONG));
        assert_eq!(story.outcome(), "");
    }

    #[test]
    fn a_logout_holds_against_a_forgotten_node() {
        let mut story = with([put("1", LONG), if_exists(add(10))]);
        story.forget_last();
        story.write(0, delete());
        story.write(2, touch(LONG));
        story.write(2, if_exists(add(100)));
        story.settle(MAJORITY);
        story.write(2, touch(LONG));
        story.write(2, if_exists(add(1_000)));
        story.repair(2, 0);
        story.repair(0, 2);
        assert_eq!(story.text(0), "");
        assert_eq!(story.outcome(), "");
    }

    #[test]
    fn a_logout_holds_against_an_old_disk() {
        let mut story = with([put("1", LONG), if_exists(add(10))]);
        let old = story.disk(2);
        story.write(0, delete());
        story.settle(ALL);
        story.restart(2, &old);
        story.write(2, touch(LONG));
        story.write(2, if_exists(add(100)));
        story.deliver(2, 0);
        story.repair(1, 2);
        assert_eq!([story.text(0), story.text(1)], ["", ""]);
        assert_eq!(story.outcome(), "");
    }

    #[test]
    fn a_patch_of_a_forgotten_node_outlasts_a_shortened_incarnation_as_it_does_a_delete() {
        let mut story = with([put("1", LONG), add(10)]);
        story.forget_last();
        story.write(0, touch(SHORT));
        story.wait(2 * SHORT);
        story.settle(MAJORITY);
        story.write(2, add(100));
        assert_eq!(story.outcome(), "100");
    }

    #[test]
    fn a_node_sets_the_merge_mark_if_it_was_forgotten_or_starts_below_a_horizon() {
        let has_mark = |story: &Story| story.nodes[2].replica.pending_merge().is_some();
        let mut story = with([put("1", SHORT)]);
        let old = story.disk(2);
        story.settle(ALL);
        story.restart(2, &story.disk(2));
        story.repair(2, 0);
        assert!(!has_mark(&story), "an ordinary restart needs no merge");
        story.restart(2, &old);
        story.repair(2, 0);
        assert!(has_mark(&story));

        let mut story = with([put("1", SHORT)]);
        story.forget_last();
        story.repair(2, 0);
        assert!(has_mark(&story));
    }
}
