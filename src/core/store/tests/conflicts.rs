//! Cache entries that two sites write concurrently.

use super::*;
use crate::core::request::Expire;
use crate::core::testing::write_for;

fn entry() -> Key {
    Key::new("redis/1/settings").unwrap()
}

/// Returns two replicas with a round trip of 80 ms.
fn sites() -> [Store; 2] {
    [(); 2].map(|()| {
        let mut store = Store::default();
        let limits = StoreLimits {
            bytes: 1 << 20,
            tombstones: 100,
        };
        store.configure(KeyPrefixes::new(["redis/1/"]), limits);
        store.conflicts.race_ms = Some(80);
        store
    })
}

fn set(store: &mut Store, text: &str, id: WriteId) -> Write {
    let request = ClientWrite::save(
        entry(),
        Value::of_string(text.as_bytes(), true),
        Some(Expire::After(60_000)),
    );
    let write = write_for(store, &request, id, id.timestamp).unwrap();
    store.apply(write.clone());
    write
}

fn victims(store: &mut Store) -> Vec<Key> {
    store.conflicts.victims(store.keyspace.contents())
}

#[test]
fn concurrent_pushes_conflict_unless_they_are_equal_or_race() {
    for (text, ms, count) in [("b", 1_200, 1), ("a", 1_200, 0), ("b", 1_100, 0)] {
        let [mut east, mut west] = sites();
        let first = set(&mut east, "a", write_id(1, 1_000));
        east.apply_pushed(vec![set(&mut west, text, write_id(2, ms))]);
        west.apply_pushed(vec![first]);
        assert_eq!(
            [victims(&mut east).len(), victims(&mut west).len()],
            [count; 2],
            "{text} at {ms}"
        );
    }
}

#[test]
fn sites_that_take_turns_have_no_conflict_even_within_one_batch() {
    let [mut east, mut west] = sites();
    west.apply_pushed(vec![set(&mut east, "a", write_id(1, 1_000))]);
    east.apply_pushed(
        [2_000, 3_000]
            .map(|ms| set(&mut west, "b", write_id(2, ms)))
            .into(),
    );
    assert_eq!(victims(&mut east), []);
}

#[test]
fn a_repair_finds_a_conflict_unless_the_peer_has_had_both_versions() {
    for (seen_ms, count) in [(999, 1), (1_000, 0)] {
        let [mut east, mut west] = sites();
        set(&mut east, "a", write_id(1, 1_000));
        set(&mut west, "b", write_id(2, 1_001));
        let mut range_state = RangeState {
            slots: SlotSet::all(),
            ..RangeState::default()
        };
        for id in [write_id(1, seen_ms), write_id(2, 1_001)] {
            range_state.coverage.clock.raise(id.writer, id.timestamp);
        }
        let query = PageQuery {
            range_state,
            peer_clock: VectorClock::default(),
            full: false,
        };
        east.apply_page(west.read_page(vec![query], PageLimits { bytes: 1 << 20 }));
        assert_eq!(victims(&mut east).len(), count);
    }
}

#[test]
fn a_value_that_beats_an_unseen_delete_stays_due_until_it_is_evicted() {
    let [mut east, mut west] = sites();
    let tombstone = |ms| Write {
        key: entry(),
        ..delete(0, 1, ms)
    };
    east.apply(tombstone(1_000));
    east.apply_pushed(
        [1_001, 2_000]
            .map(|ms| set(&mut west, "old", write_id(2, ms)))
            .into(),
    );
    for _ in 0..2 {
        assert_eq!(victims(&mut east), [entry()]);
    }
    east.apply_evictions(vec![tombstone(3_000)]);
    set(&mut east, "new", write_id(1, 3_001));
    assert_eq!(victims(&mut east), []);
}
