//! Feeds that start from a cursor.

use super::*;
use crate::core::store::RecentDeletes;

#[test]
fn a_resumed_feed_sends_the_versions_above_since() {
    let mut owner = Owner::new();
    owner.put("old", 5);
    owner.delete("gone", 4);
    owner.put("new", 6);
    owner.delete("deleted", 7);
    assert_eq!(owner.resume(&since(5)), ["-deleted", "new=6"]);
}

/// The clock holds one timestamp for each writer, and a feed sends keys in any order.
#[test]
fn a_resumed_feed_skips_no_key_because_the_cursor_names_a_later_write() {
    let mut owner = Owner::new();
    owner.put("unsent", 6);
    owner.put("sent", 7);
    let mut cursor = since(5);
    cursor.sent.writes.clock.raise(writer(1), at(7));
    assert_eq!(owner.resume(&cursor), ["sent=7", "unsent=6"]);
}

#[test]
fn a_resumed_feed_sends_the_old_values_that_have_expired_since() {
    let mut owner = Owner::new();
    owner.put_until("reported", 1, 5);
    owner.put_until("collected", 2, 6);
    owner.put_until("hidden", 3, 9);
    owner.put_until("alive", 4, 99);
    owner.tick(10, 7);
    assert_eq!(owner.resume(&since(5)), ["-hidden", "-collected"]);
}

#[test]
fn a_replica_with_a_slower_clock_does_not_show_a_value_that_was_reported_as_expired() {
    let mut owner = Owner::new();
    owner.put_until("k", 6, 20);
    owner.tick(10, 0);
    let mut cursor = since(5);
    cursor.sent.expired_upto = at(20);
    assert_eq!(owner.resume(&cursor), ["-k"]);
}

#[test]
fn resuming_exactly_at_the_horizon_or_just_below_it_keeps_every_delete() {
    let mut owner = Owner::new();
    owner.delete("at", 5);
    owner.delete("above", 6);
    owner.tick(10, 5);
    assert_eq!(owner.store.summary().tombstones, 1);
    assert_eq!(owner.resume(&since(5)), ["-above"]);
    assert_eq!(owner.resume(&since(4)), ["-above", "-at"]);
}

#[test]
fn a_cursor_below_a_forgotten_delete_is_reset_and_one_at_it_is_not() {
    let mut owner = Owner::new();
    owner.delete("k", 5);
    owner.tick(10, 8);
    owner.tick(60_009, 50_000);
    assert_eq!(owner.resume(&since(4)), ["-k"]);
    owner.tick(60_010, 50_000);
    assert_eq!(owner.store.recent_deletes().bytes(), 0);
    let refused = Err(OpenError::Reset(ResetReason::Old));
    assert_eq!(owner.open("", &since(4)), refused);
    assert_eq!(owner.resume(&since(5)), NOTHING);
}

#[test]
fn the_record_of_deletes_is_bounded() {
    let mut owner = Owner::new();
    let long = "k".repeat(1_000);
    (1..=9_000).for_each(|ms| owner.delete(&format!("{long}{ms}"), ms));
    (1..=9).for_each(|second| owner.tick(second * 1_000, second * 1_000));
    let deletes = owner.store.recent_deletes();
    assert!(deletes.bytes() <= RecentDeletes::BYTES_MAX);
    assert!(deletes.after(at(1)).is_none());
    assert_eq!(deletes.after(at(8_000)).unwrap().count(), 1_000);
}

#[test]
fn a_tombstone_that_is_collected_ahead_of_the_scan_is_sent_or_resets_the_watch() {
    for is_forgotten in [false, true] {
        let mut owner = Owner::new();
        (1..=5_000).for_each(|ms| owner.put(&format!("k{ms}"), ms));
        owner.delete("last", 6_000);
        let feed = owner.open("", &since(5_000)).unwrap();
        assert_eq!(owner.batch(feed), FeedBatch::default());
        owner.tick(7_000, 6_000);
        if is_forgotten {
            owner.tick(70_000, 6_000);
            assert_eq!(owner.next(feed), Some(FeedUpdate::Reset(ResetReason::Old)));
        } else {
            assert_eq!(owner.drain(feed), ["-last"]);
        }
    }
}

#[test]
fn a_cursor_from_before_a_merge_or_from_a_wrong_clock_is_reset() {
    let mut owner = Owner::new();
    owner.change_progress(|progress| progress.merge_mark = at(7));
    let refused = |reason| Err(OpenError::Reset(reason));
    assert_eq!(owner.open("", &since(6)), refused(ResetReason::Merge));
    assert!(owner.open("", &since(7)).is_ok());
    let mut ahead = since(7);
    ahead.sent.expired_upto = owner.progress.time_limit.next();
    assert_eq!(owner.open("", &ahead), refused(ResetReason::WrongClock));
}
