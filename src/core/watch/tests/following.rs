//! The first listing, and the changes that follow it.

use super::*;
use crate::core::clock::Clock;
use crate::core::clock::range_state::RangeState;
use crate::core::metadata::read_token;
use crate::core::request::{ClientWrite, Expire};
use crate::core::sharding::placement::slot_of;
use crate::core::sharding::slots::SlotSet;
use crate::core::store::{RepairPage, RepairPart};
use crate::core::testing::{write_for, write_id};

#[test]
fn a_listing_has_the_existing_keys_of_the_prefix_and_names_the_deletes_that_it_omits() {
    let mut owner = Owner::new();
    for (name, ms) in [("a/2", 2), ("a/1", 3), ("a", 4), ("b/1", 5)] {
        owner.put(name, ms);
    }
    owner.put_until("a/3", 6, 8);
    owner.delete("a/4", 7);
    owner.tick(9, 0);
    let feed = owner.open("a/", &Cursor::default()).unwrap();
    let batch = owner.batch(feed);
    assert_eq!(describe(&batch), ["a/1=3", "a/2=2"]);
    assert_eq!(batch.sent.writes.clock.get(&writer(1)), at(7));
    assert_eq!(batch.sent.expired_upto, at(8));
}

#[test]
fn a_long_listing_comes_in_pages_and_misses_no_change_behind_its_position() {
    let mut owner = Owner::new();
    (1..=3_000).for_each(|n| owner.put(&format!("k{n:04}"), n));
    let feed = owner.open("", &Cursor::default()).unwrap();
    let first = owner.batch(feed);
    assert!(first.changes.len() < 1_500 && first.checkpoint.is_none());
    owner.put("k0001", 4_000);
    owner.delete("k0002", 4_001);
    let rest = owner.drain(feed);
    assert_eq!(rest[..2], ["k0001=4000", "-k0002"]);
    assert_eq!(first.changes.len() + rest.len(), 3_002);
}

#[test]
fn every_write_makes_its_key_due_once_and_only_its_latest_state_is_sent() {
    let mut owner = Owner::new();
    let feed = owner.follow("é");
    owner.put("é2", 1);
    owner.put("é1", 2);
    owner.put("é2", 3);
    owner.put("e", 4);
    owner.put("€", 5);
    owner.delete("é1", 6);
    assert_eq!(owner.drain(feed), ["é2=3", "-é1"]);
    owner.put("é2", 2);
    assert_eq!(owner.drain(feed), NOTHING, "a superseded write");
}

/// Returns the full page of a peer that has applied all writes up to 5 ms, and has only `writes`.
fn full_repair(writes: Vec<Write>) -> RepairPage {
    let mut range_state = RangeState {
        slots: SlotSet::all(),
        ..RangeState::default()
    };
    range_state.coverage.clock.raise(writer(1), at(5));
    RepairPage {
        parts: vec![RepairPart {
            range_state,
            collected: Clock::default(),
            full: true,
        }],
        writes,
        ..RepairPage::default()
    }
}

#[test]
fn a_repair_makes_the_keys_due_that_it_writes_or_removes() {
    let mut owner = Owner::new();
    owner.put("removed", 1);
    let feed = owner.follow("");
    let added = write("added", 5, Content::Value(number(5)));
    owner.store.apply_page(full_repair(vec![added]));
    owner.note_changes();
    assert_eq!(owner.drain(feed), ["-removed", "added=5"]);
}

#[test]
fn a_tombstone_that_a_full_repair_removes_counts_as_collected_at_the_peer_s_horizon() {
    let mut owner = Owner::new();
    owner.delete("k", 4);
    let mut page = full_repair(Vec::new());
    page.parts[0].range_state.gc_horizon.raise(member(1), at(5));
    owner.store.apply_page(page);
    let feed = owner.open("", &since(3)).unwrap();
    assert_eq!(owner.batch(feed).changes, []);
    let batch = owner.batch(feed);
    assert_eq!(describe(&batch), ["-k"]);
    assert_eq!(batch.changes[0].metadata.deps.base, at(5));
}

#[test]
fn an_expiry_is_sent_once_as_soon_as_the_value_is_hidden() {
    let mut owner = Owner::new();
    owner.put_until("k", 1, 10);
    let feed = owner.follow("");
    owner.tick(9, 0);
    assert_eq!(owner.drain(feed), NOTHING);
    owner.tick(10, 0);
    let batch = owner.batch(feed);
    assert_eq!(describe(&batch), ["-k"]);
    assert_eq!(batch.changes[0].metadata.timestamp, at(10));
    owner.tick(20, 15);
    assert_eq!(owner.drain(feed), NOTHING);
}

#[test]
fn a_touch_sends_an_event_only_if_it_restores_an_expired_key() {
    let mut owner = Owner::new();
    owner.put_until("k", 1, 10);
    let feed = owner.follow("");
    let request = ClientWrite::touch(Key::new("k").unwrap(), Expire::After(20));
    let [timely, late] =
        [2, 9].map(|ms| write_for(&owner.store, &request, write_id(2, ms), at(ms)).unwrap());
    owner.apply(timely);
    owner.tick(21, 0);
    assert_eq!(owner.drain(feed), NOTHING);
    owner.tick(22, 0);
    assert_eq!(owner.drain(feed), ["-k"]);
    owner.apply(late);
    assert_eq!(owner.drain(feed), ["k=1"]);
}

#[test]
fn an_event_carries_the_dependencies_and_the_version_of_its_write_but_the_cursor_only_the_write() {
    let mut owner = Owner::new();
    let feed = owner.follow("");
    let mut effect = write("k", 9, Content::Value(number(9)));
    let deps = &mut Arc::make_mut(&mut effect.version).deps;
    Arc::make_mut(deps).clock.raise(writer(2), at(4));
    owner.apply(effect);
    let batch = owner.batch(feed);
    let metadata = &batch.changes[0].metadata;
    let observed: Vec<_> = metadata.deps.clock.iter().collect();
    assert_eq!(observed, [(writer(1), at(9)), (writer(2), at(4))]);
    let token = read_token(&key("k"), Some(write_id(1, 9)));
    assert_eq!(metadata.read_token, token);
    assert_eq!(batch.sent.writes.clock.len(), 1);
}

#[test]
fn a_due_key_whose_tombstone_was_collected_is_a_delete_that_depends_on_the_horizon() {
    let mut owner = Owner::new();
    owner.put("k", 1);
    let feed = owner.follow("");
    owner.delete("k", 2);
    owner.tick(9, 5);
    let batch = owner.batch(feed);
    assert_eq!(describe(&batch), ["-k"]);
    assert_eq!(batch.changes[0].metadata.deps.base, at(5));
    assert_eq!(batch.sent.writes.base, at(5));
}

#[test]
fn a_feed_sends_only_the_keys_of_its_shard_and_values_only_on_request() {
    let mut owner = Owner::new();
    let mut half = writer(1);
    half.range = "0/2".parse().unwrap();
    owner.change_progress(|progress| progress.writer = Some(half));
    let names = ["a", "b", "c", "d", "e"];
    let own = |name: &&str| half.range.contains(slot_of(&key(name)));
    let own: Vec<_> = names.into_iter().filter(own).collect();
    assert!((1..names.len()).contains(&own.len()));
    let expected: Vec<String> = own.iter().map(|name| format!("{name}=")).collect();
    let put_all = |owner: &mut Owner, first_ms| {
        (names.iter().zip(first_ms..)).for_each(|(name, ms)| owner.put(name, ms));
    };
    put_all(&mut owner, 1);
    let keys_only = WatchQuery::default();
    let start = Cursor::default();
    let feed = owner.feeds.open(keys_only, &start, &owner.store).unwrap();
    assert_eq!(owner.drain(feed), expected);
    put_all(&mut owner, 10);
    assert_eq!(owner.drain(feed), expected);
}

#[test]
fn a_checkpoint_comes_each_second_and_holds_the_horizon_rather_than_the_newest_write() {
    let mut owner = Owner::new();
    let feed = owner.follow("");
    owner.put("k", 8);
    owner.tick(9, 5);
    owner.change_progress(|progress| progress.unreachable = 2);
    assert_eq!(owner.batch(feed).checkpoint, None);
    owner.second();
    let checkpoint = owner.batch(feed).checkpoint.unwrap();
    assert_eq!((checkpoint.horizon, checkpoint.unreachable), (at(5), 2));
    assert_eq!(owner.next(feed), None);
}

#[test]
fn no_checkpoint_is_sent_while_keys_are_due() {
    let mut owner = Owner::new();
    let feed = owner.follow("");
    let large = Value::new(&"1".repeat(300_000)).unwrap();
    owner.apply(write("a", 1, Content::Value(large)));
    owner.put("b", 2);
    owner.tick(9, 5);
    owner.second();
    let first = owner.batch(feed);
    assert_eq!((first.changes.len(), first.checkpoint), (1, None));
    assert!(owner.batch(feed).checkpoint.is_some());
}

#[test]
fn a_feed_with_too_many_due_keys_frees_them_and_resets_its_watch() {
    let mut owner = Owner::new();
    let feed = owner.follow("");
    (1..=5).for_each(|n| owner.put(&format!("k{n}"), n));
    assert_eq!(owner.feeds.longest_backlog(), LIMITS.due_keys);
    (6..=9).for_each(|n| owner.put(&format!("k{n}"), n));
    assert_eq!(owner.feeds.longest_backlog(), 0);
    assert_eq!(owner.next(feed), Some(FeedUpdate::Reset(ResetReason::Slow)));
    assert_eq!(owner.feeds.count(), 0);
}

#[test]
fn a_feed_ends_when_its_replica_stops_serving_or_changes_its_shard() {
    let mut moved = writer(1);
    moved.range = "0/2".parse().unwrap();
    for next in [None, Some(moved)] {
        let mut owner = Owner::new();
        let feed = owner.follow("");
        owner.change_progress(|progress| progress.writer = next);
        assert_eq!(owner.next(feed), Some(FeedUpdate::Ended));
    }
}

#[test]
fn a_new_merge_mark_resets_the_open_feeds_once() {
    let mut owner = Owner::new();
    let feed = owner.follow("");
    owner.feeds.note_merge(at(7));
    let reset = FeedUpdate::Reset(ResetReason::Merge);
    assert_eq!(owner.next(feed), Some(reset));
    let feed = owner.follow("");
    owner.change_progress(|progress| progress.merge_mark = at(7));
    assert_eq!(owner.next(feed), None);
}

#[test]
fn a_small_step_back_in_time_revives_no_value_but_the_correction_of_a_wrong_clock_resets() {
    let mut owner = Owner::new();
    owner.put_until("k", 1, 50);
    owner.tick(60, 0);
    owner.tick(40, 0);
    let feed = owner.open("", &Cursor::default()).unwrap();
    assert_eq!(owner.drain(feed), NOTHING);
    owner.change_progress(|progress| progress.time_limit = at(45));
    let reset = FeedUpdate::Reset(ResetReason::WrongClock);
    assert_eq!(owner.next(feed), Some(reset));
    assert_eq!(owner.resume(&Cursor::default()), ["k=1"]);
}
