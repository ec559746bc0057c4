//! The text of a cursor, and how the merge of the feeds advances it.

use super::*;

/// Returns a batch that has sent member `n`'s write at `ms`.
fn sent(n: u16, ms: u64) -> FeedBatch {
    let mut batch = FeedBatch::default();
    batch.sent.writes.clock.raise(writer(n), at(ms));
    batch
}

fn checkpoint(n: u16, horizon_ms: u64) -> FeedBatch {
    let checkpoint = FeedCheckpoint {
        horizon: at(horizon_ms),
        witnesses: witnesses(n),
        unreachable: usize::from(n),
    };
    FeedBatch {
        checkpoint: Some(checkpoint),
        ..FeedBatch::default()
    }
}

/// Returns the only event and its cursor.
fn only(updates: &[WatchUpdate]) -> (WatchEvent, Cursor) {
    let [WatchUpdate { event, cursor }] = updates else {
        panic!("expected one update, got {updates:?}");
    };
    (event.clone(), Cursor::decode(cursor, &query("")).unwrap())
}

#[test]
fn since_is_the_least_horizon_of_all_feeds_and_never_decreases() {
    let (mut merge, reset) = WatchMerge::new(query(""), since(5), 2);
    assert_eq!(reset, None);
    assert_eq!(merge.accept(0, checkpoint(1, 30)), []);
    let (event, cursor) = only(&merge.accept(1, checkpoint(2, 20)));
    assert_eq!(event, WatchEvent::Synced { unreachable: 3 });
    assert_eq!(cursor.since, at(20));
    assert_eq!(cursor.witnesses, [witnesses(1), witnesses(2)]);
    assert_eq!(merge.accept(1, checkpoint(2, 0)), []);
    assert_eq!(only(&merge.accept(0, checkpoint(1, 40))).1.since, at(20));
}

#[test]
fn a_sent_write_stays_in_the_cursor_until_the_horizons_of_all_feeds_have_passed_it() {
    let (mut merge, _) = WatchMerge::new(query(""), since(5), 2);
    merge.accept(0, sent(1, 10));
    merge.accept(0, checkpoint(1, 9));
    let (_, cursor) = only(&merge.accept(1, checkpoint(2, 50)));
    let needed = cursor.dependencies().deps;
    assert_eq!((needed.base, needed.clock.get(&writer(1))), (at(9), at(10)));
    merge.accept(0, checkpoint(1, 10));
    let (_, cursor) = only(&merge.accept(1, checkpoint(2, 50)));
    assert!(cursor.sent.writes.clock.is_empty());
}

#[test]
fn the_changes_before_a_checkpoint_carry_the_old_since() {
    let mut owner = Owner::new();
    owner.put("k", 6);
    owner.tick(20, 9);
    let feed = owner.open("", &since(5)).unwrap();
    let (mut merge, _) = WatchMerge::new(query(""), since(5), 1);
    let updates = merge.accept(0, owner.batch(feed));
    assert_eq!(only(&updates[..1]).1.since, at(5));
    assert_eq!(only(&updates[1..]).1.since, at(9));
}

#[test]
fn a_watch_from_the_start_begins_with_a_reset_and_cannot_resume_before_its_listing_ends() {
    let (mut merge, reset) = WatchMerge::new(query(""), Cursor::default(), 1);
    assert_eq!(reset.unwrap().event, WatchEvent::Reset);
    let keep_alive = (WatchEvent::Changes(Vec::new()), Cursor::default());
    assert_eq!(only(&merge.accept(0, sent(1, 10))), keep_alive);
    let (_, cursor) = only(&merge.accept(0, checkpoint(1, 9)));
    assert_eq!(cursor.sent.writes.clock.get(&writer(1)), at(10));
}

#[test]
fn a_cursor_of_another_query_is_the_start() {
    let text = since(5).encode(&query("a"));
    assert_eq!(Cursor::decode(&text, &query("a")), Ok(since(5)));
    let keys_only = WatchQuery {
        values: false,
        ..query("a")
    };
    for other in [query(""), query("ab"), keys_only] {
        assert_eq!(Cursor::decode(&text, &other), Ok(Cursor::default()));
    }
}

#[test]
fn a_cursor_that_was_cut_off_or_changed_is_malformed() {
    let text = since(5).encode(&query(""));
    for index in 0..text.len() {
        let (start, rest) = text.split_at(index);
        let other = if rest.starts_with('A') { 'Q' } else { 'A' };
        for damaged in [start.to_owned(), format!("{start}{other}{}", &rest[1..])] {
            let decoded = Cursor::decode(&damaged, &query(""));
            assert_eq!(decoded, Err(MalformedCursor), "{damaged}");
        }
    }
}

/// Programs store cursors, so a later release must resume this one or answer it with a reset.
#[test]
fn a_cursor_in_the_first_format_is_understood() {
    let text = "AWwWoSiAoL6TiNmiAwAAgJjKk4jZogMCw0QKCAeCCggYOgsIRhkMCF_uAN4";
    let cursor = Cursor::decode(text, &query("u")).unwrap();
    assert!(!cursor.is_start() && cursor.witnesses.len() == 2);
    assert_eq!(cursor.encode(&query("u")), text);
}
