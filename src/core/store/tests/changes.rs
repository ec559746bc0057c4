//! Recording changes for the write-ahead log, and replaying them.

use super::*;
use crate::core::testing::{increment, patch_write, write_after};

fn recording(from: Slot) -> Store {
    let mut store = Store::default();
    store.start_change_log(from);
    store
}

fn replayed(batches: &[StoreChanges], includes: impl Fn(Slot) -> bool) -> StoreReplay {
    let mut replay = StoreReplay::default();
    for changes in batches {
        replay
            .apply(&changes.clone().take_bytes(), &includes)
            .unwrap();
    }
    replay
}

#[test]
fn replay_reproduces_writes_collections_and_releases() {
    let mut store = recording(0);
    for write in [
        put(1, 1, 5),
        delete(2, 1, 6),
        expiring(3, 7, 20),
        put(4, 1, 8),
    ] {
        store.apply(write);
    }
    let first = store.take_changes();
    store.apply(delete(5, 1, 9));
    store.collect_tombstones(Timestamp::from_ms(6));
    store.release(&[slot_of(&put(4, 1, 8).key)].into_iter().collect());
    let second = store.take_changes();
    assert_eq!(second.collected, store.contents().collected);
    let copy = replayed(&[first, second], |_| true).finish();
    assert!(copy.writes().eq(store.writes()));
    assert_eq!((copy.summary().keys, copy.summary().tombstones), (2, 1));
}

#[test]
fn a_full_rewrite_cycle_makes_earlier_records_obsolete() {
    let mut store = store_with((1..=20).map(|key| put(key, 1, key)));
    store.start_change_log(SLOTS - 5);
    let mut batches = Vec::new();
    let mut rewritten = SlotSet::empty();
    while rewritten != SlotSet::all() {
        assert!(batches.len() < 100, "an idle store completes a cycle");
        let changes = store.take_changes();
        rewritten = rewritten.union(&changes.complete_slots);
        batches.push(changes);
    }
    assert!(batches.len() > 1, "the rewrite is incremental");
    assert!(
        replayed(&batches, |_| true)
            .finish()
            .writes()
            .eq(store.writes())
    );
}

#[test]
fn stores_that_replay_disjoint_slots_combine_into_the_original() {
    let mut store = recording(0);
    for key in 1..=10 {
        store.apply(expiring(key, key, 20));
        store.apply(delete(10 + key, 2, key));
    }
    let batches = [store.take_changes()];
    let [mut even, odd] = [0, 1].map(|parity| replayed(&batches, |slot| slot % 2 == parity));
    assert!(even.store().summary().keys > 0 && odd.store().summary().keys > 0);
    even.absorb(odd);
    let mut even = even.finish();
    assert_eq!(even.summary(), store.summary());
    even.expire(Timestamp::MAX);
    assert_eq!(even.collect_tombstones(Timestamp::MAX), 20);
}

#[test]
fn replay_stops_at_a_truncated_change_and_keeps_the_earlier_ones() {
    let mut store = recording(0);
    store.apply(put(1, 1, 5));
    let mut bytes = store.take_changes().take_bytes();
    bytes.pop();
    let mut copy = StoreReplay::default();
    assert_eq!(copy.apply(&bytes, |_| true), Err(MalformedChanges));
    assert_eq!(current_id(copy.store(), 1), Some(write_id(1, 5)));
}

#[test]
fn a_store_without_a_change_log_reports_no_changes() {
    let mut store = store_with([put(1, 1, 5)]);
    let mut changes = store.take_changes();
    assert!(changes.take_bytes().is_empty() && changes.complete_slots.is_empty());
}

/// Applies an increment that has the dependencies of `model`.
fn count(store: &mut Store, model: &Write) {
    let mut write =
        patch_write(store, &Key::placeholder(), &increment(1), model.id(), None).unwrap();
    Arc::make_mut(&mut write.version).deps = model.version.deps.clone();
    store.apply(write);
}

/// Returns a store whose next batches do not rewrite the slot of the counter.
fn counting() -> Store {
    recording((slot_of(&Key::placeholder()) + 1) % SLOTS)
}

#[test]
fn a_run_of_increments_takes_the_room_of_one_and_keeps_all_dependencies() {
    let mut store = counting();
    let mut batches = [1..2, 2..3, 3..100, 100..200].map(|times| {
        for ms in times {
            let cause = (ms == 150).then(|| write_id(2, 1));
            count(&mut store, &write_after(1, ms, cause.as_slice()));
        }
        store.take_changes()
    });
    assert!(
        replayed(&batches, |_| true)
            .finish()
            .writes()
            .eq(store.writes())
    );
    assert!(batches[2].take_bytes().len() < 2 * batches[1].take_bytes().len());
}

#[test]
fn an_increment_keeps_its_place_before_a_release() {
    let mut store = counting();
    for ms in 1..=6 {
        count(&mut store, &write_after(1, ms, &[]));
        if ms == 3 {
            store.release(&SlotSet::all());
        }
    }
    let copy = replayed(&[store.take_changes()], |_| true).finish();
    assert!(copy.writes().eq(store.writes()));
}

#[test]
fn a_small_store_is_rewritten_once_in_64_mib_of_a_stream_and_promptly_after_it() {
    let value = Value::new(&format!("{:?}", "v".repeat(64 << 10))).unwrap();
    let mut store = recording(0);
    let mut overwrite = |ms: u64| {
        store.apply(write(ms % 16, 1, ms, Content::Value(value.clone())));
        let changes = store.take_changes();
        (changes.complete_slots.len(), changes.log_bytes_max)
    };
    let batches: Vec<_> = (1..=100 + 2_048).map(&mut overwrite).collect();
    let slots: usize = batches[100..].iter().map(|(slots, _)| slots).sum();
    let slots_per_round = usize::from(SLOTS);
    assert!(
        slots.abs_diff(2 * slots_per_round) < slots_per_round / 2,
        "{slots}"
    );
    assert!(batches[100].1 > 64 << 20);

    let idle = [(); 4].map(|()| store.take_changes().log_bytes_max);
    assert!(idle[0] > 64 << 20 && idle[3] < 10 << 20, "{idle:?}");
}
