mod cell_histories;
mod cells;
mod changes;
mod limits;
mod list;
mod pruning;
mod table;

use super::*;
use crate::core::causality::range_state::RangeState;
use crate::core::causality::vector_clock::VectorClock;
use crate::core::causality::watermark::Watermark;
use crate::core::causality::write::{Content, Value};
use crate::core::id::writer::{ShardRange, WriteId};
use crate::core::sharding::placement::{Slot, slot_of};
use crate::core::testing::{member, write_after, write_id};

/// Returns a write to key `k{key}` that member `n` made at `ms`.
fn write(key: u64, n: u16, ms: u64, content: Content) -> Write {
    let mut write = write_after(n, key, &[]);
    let version = Arc::make_mut(&mut write.version);
    (version.id, version.content) = (write_id(n, ms), content);
    write
}

fn put(key: u64, n: u16, ms: u64) -> Write {
    let content = write_after(n, ms, &[]).version.content.clone();
    write(key, n, ms, content)
}

fn delete(key: u64, n: u16, ms: u64) -> Write {
    write(key, n, ms, Content::Tombstone)
}

/// Returns a write that member 1 made at `ms`, with a value that expires at `deadline_ms`.
fn expiring(key: u64, ms: u64, deadline_ms: u64) -> Write {
    let content = Content::Expiring(Value::new("1").unwrap(), Timestamp::from_ms(deadline_ms));
    write(key, 1, ms, content)
}

fn current_id(store: &Store, key: u64) -> Option<WriteId> {
    let key = write_after(1, key, &[]).key;
    store.get(&key).map(|version| version.id)
}

#[test]
fn the_same_writes_in_any_order_produce_the_same_store() {
    let writes = [
        put(1, 1, 5),
        put(1, 2, 5),
        delete(2, 1, 9),
        put(2, 1, 7),
        put(3, 3, 1),
    ];
    let mut stores = [Store::default(), Store::default()];
    for (index, write) in writes.iter().enumerate() {
        stores[0].apply(write.clone());
        stores[1].apply(writes[writes.len() - 1 - index].clone());
        stores[1].apply(write.clone());
    }
    assert_eq!(stores[0].summary(), stores[1].summary());
    assert_eq!(
        (stores[0].summary().keys, stores[0].summary().tombstones),
        (2, 1)
    );
    assert_eq!(current_id(&stores[0], 1), Some(write_id(2, 5)));
    let all = stores[0].summary_of(&SlotSet::all());
    assert_eq!(all, stores[0].summary());
}

#[test]
fn applying_a_write_reports_when_the_previous_value_ended() {
    let mut store = Store::default();
    let stored = |previous_until| ApplyOutcome::Stored { previous_until };
    assert_eq!(store.apply(put(1, 1, 5)), stored(Timestamp::ZERO));
    assert_eq!(store.apply(put(1, 1, 4)), ApplyOutcome::Superseded);
    assert_eq!(store.apply(delete(1, 1, 6)), stored(Timestamp::MAX));
    assert_eq!(store.apply(expiring(1, 7, 20)), stored(Timestamp::ZERO));
    assert_eq!(store.apply(put(1, 1, 8)), stored(Timestamp::from_ms(20)));
}

#[test]
fn tombstones_are_collected_up_to_a_timestamp_and_slots_are_released_entirely() {
    let mut store = Store::default();
    for write in [delete(1, 1, 5), delete(2, 1, 9), put(3, 1, 1)] {
        store.apply(write);
    }
    assert_eq!(store.collect_tombstones(Timestamp::from_ms(5)), 1);
    assert_eq!(
        (current_id(&store, 1), current_id(&store, 2)),
        (None, Some(write_id(1, 9)))
    );
    assert_eq!(store.release(&SlotSet::all()).keys(), 1);
    assert_eq!(store.summary(), StoreSummary::default());
    assert_eq!(store.collect_tombstones(Timestamp::MAX), 0);
}

fn clock(upto: &[WriteId]) -> VectorClock {
    let entries = upto.iter().map(|id| (id.writer, id.timestamp));
    entries.collect::<Clock>().into()
}

/// Reads all repair pages for a peer with `peer_clock`. The responding replica has member 1's
/// writes up to 100 ms. Its watermark is later than every write.
fn pages(store: &Store, peer_clock: &VectorClock, bytes: usize) -> Vec<RepairPage> {
    let (mut pages, mut rest) = (Vec::new(), SlotSet::all());
    while !rest.is_empty() {
        let mut range_state = RangeState {
            slots: rest.clone(),
            gc_horizon: [1, 2]
                .map(|n| (member(n), Timestamp::MAX))
                .into_iter()
                .collect(),
            ..RangeState::default()
        };
        (range_state.coverage.watermark, range_state.coverage.clock) =
            (range_state.gc_horizon.clone(), clock(&[write_id(1, 100)]));
        let query = PageQuery {
            range_state,
            peer_clock: peer_clock.clone(),
            full: false,
        };
        let page = store.read_page(vec![query], PageLimits { bytes });
        for part in &page.parts {
            rest = rest.difference(&part.range_state.slots);
        }
        pages.push(page);
    }
    pages
}

#[test]
fn applying_all_pages_copies_every_missing_write() {
    let (mut store, mut other) = (Store::default(), Store::default());
    for key in 1..=50 {
        store.apply(put(key, 1, key));
    }
    let pages = pages(&store, &clock(&[]), 1_000);
    assert!(pages.len() > 5, "{}", pages.len());
    for page in pages {
        other.apply_page(page);
    }
    assert_eq!(store.summary(), other.summary());
}

#[test]
fn a_page_contains_only_the_writes_that_the_peer_does_not_cover() {
    let mut store = Store::default();
    for key in 1..=50 {
        store.apply(put(key, 1, key));
    }
    let pages = pages(&store, &clock(&[write_id(1, 48)]), 1 << 20);
    let ids: Vec<WriteId> = pages
        .iter()
        .flat_map(|page| &page.writes)
        .map(Write::id)
        .collect();
    assert_eq!(ids.len(), 2, "{ids:?}");
}

#[test]
fn a_full_repair_removes_a_value_whose_tombstone_the_peer_has_collected() {
    let (mut store, mut behind) = (Store::default(), Store::default());
    behind.apply(put(1, 1, 5));
    behind.apply(put(2, 2, 6));
    behind.apply(put(4, 1, 4));
    for write in [put(4, 1, 4), put(3, 1, 7), delete(1, 1, 8)] {
        store.apply(write);
    }
    store.collect_tombstones(Timestamp::from_ms(50));
    let is_full = |peer_clock| pages(&store, &clock(&[peer_clock]), 1 << 20)[0].parts[0].full;
    assert!(is_full(write_id(1, 7)) && !is_full(write_id(1, 8)));
    for page in pages(&store, &clock(&[write_id(1, 5)]), 1 << 20) {
        assert_eq!(
            page.retained,
            [write_id(1, 4)],
            "its value is not sent again"
        );
        behind.apply_page(page);
    }
    assert_eq!(current_id(&behind, 4), Some(write_id(1, 4)));
    assert_eq!(behind.collected, store.collected);
    assert_eq!(current_id(&behind, 1), None);
    assert_eq!(
        current_id(&behind, 2),
        Some(write_id(2, 6)),
        "only the peer's watermark has passed it"
    );
    assert_eq!(current_id(&behind, 3), Some(write_id(1, 7)));
}

#[test]
fn a_list_returns_the_same_keys_for_any_stable_watermark() {
    let mut store = Store::default();
    let (number, keys) = store.begin_index();
    for write in [put(1, 1, 5), put(2, 1, 6), delete(2, 2, 7), put(3, 2, 8)] {
        store.apply(write);
    }
    store.install_index(number, keys.build_index());
    store.apply(expiring(4, 9, 20));
    store.apply(expiring(5, 9, 40));
    let query = ListQuery {
        prefix: "k".to_owned(),
        after: String::new(),
        limit: 9,
        values: false,
    };
    let watermark = |ms| {
        [
            (member(1), Timestamp::from_ms(ms)),
            (member(2), Timestamp::from_ms(ms)),
        ]
    };
    for stable in [0, 6, 30] {
        let stable: Watermark = watermark(stable).into_iter().collect();
        let page = store.read_part(PartReader {
            selection: &Selection::Page(query.clone(), KeyOrder::Ascending),
            range: ShardRange::ALL,
            now: Timestamp::from_ms(30),
            stable: &stable,
        });
        let page = page.unwrap();
        let existing = page.entries.iter().filter(|it| it.exists);
        let keys: Vec<&str> = existing.map(|it| it.key.as_str()).collect();
        assert_eq!(keys, ["k1", "k3", "k5"], "{stable:?}");
        // k4 expired at 20 ms. The timestamp keeps it hidden from this client on every node.
        assert_eq!(page.observed.timestamp, Timestamp::from_ms(20));
        let ids = [write_id(1, 5), write_id(2, 7), write_id(2, 8)];
        for id in ids.iter().filter(|id| id.timestamp > stable.highest()) {
            assert!(page.observed.deps.clock.get(&id.writer) >= id.timestamp);
        }
    }
    store.expire(Timestamp::from_ms(30));
    store.collect_tombstones(Timestamp::from_ms(30));
    assert_eq!((store.summary().keys, store.summary().tombstones), (3, 0));
}

#[test]
fn an_expired_value_is_not_counted_or_exported_before_it_is_removed() {
    let mut store = Store::default();
    for write in [put(1, 1, 5), expiring(2, 6, 20), expiring(3, 7, 40)] {
        store.apply(write);
    }
    let snapshot = store.snapshot_of(&SlotSet::all(), Timestamp::from_ms(20));
    assert_eq!((store.summary().keys, snapshot.keys()), (3, 2));
    let lines: String = snapshot.lines(1).collect();
    assert!(lines.contains("k3") && !lines.contains("k2"), "{lines}");
}

#[test]
fn a_digest_omits_only_the_values_that_expire_before_its_time() {
    let store_of = |writes: &[Write]| {
        let mut store = Store::default();
        for write in writes {
            store.apply(write.clone());
        }
        store
    };
    let digest = |store: &Store| store.digest(&SlotSet::all(), Timestamp::from_ms(30));
    let writes = [put(1, 1, 5), expiring(2, 6, 20), expiring(3, 7, 40)];
    let (all, mut swept) = (store_of(&writes), store_of(&writes));
    swept.expire(Timestamp::from_ms(25));
    assert_eq!(digest(&all), digest(&swept));
    assert_ne!(digest(&all), digest(&store_of(&writes[..2])));
    assert_ne!(digest(&all), digest(&store_of(&writes[1..])));
}

fn store_with(writes: impl IntoIterator<Item = Write>) -> Store {
    let mut store = Store::default();
    for write in writes {
        store.apply(write);
    }
    store
}

#[test]
fn an_overwritten_version_leaves_no_trace_in_the_summary_or_the_queues() {
    let mut store = store_with([delete(1, 1, 1), expiring(1, 2, 20), put(1, 1, 3)]);
    assert_eq!(store.summary(), store_with([put(1, 1, 3)]).summary());
    store.expire(Timestamp::MAX);
    assert_eq!(store.collect_tombstones(Timestamp::MAX), 0);
    assert!(store.writes().eq([put(1, 1, 3)]));
}

#[test]
fn the_tombstone_of_an_expired_value_is_kept_until_the_horizon_passes_its_deadline() {
    let mut store = store_with([expiring(1, 5, 20)]);
    store.expire(Timestamp::from_ms(19));
    assert_eq!(store.summary().keys, 1);
    store.expire(Timestamp::from_ms(20));
    assert_eq!(current_id(&store, 1), Some(write_id(1, 5)));
    assert_eq!(store.collect_tombstones(Timestamp::from_ms(19)), 0);
    assert_eq!(store.collect_tombstones(Timestamp::from_ms(20)), 1);
}

#[test]
fn a_snapshot_does_not_see_later_writes() {
    let mut store = store_with([expiring(1, 5, 1_020)]);
    let snapshot = store.snapshot();
    store.apply(delete(1, 1, 6));
    store.apply(put(2, 1, 7));
    let lines: String = snapshot.lines(1).collect();
    assert_eq!(lines, "{\"key\":\"k1\",\"value\":1,\"expires\":1.020}\n");
}

#[test]
fn a_peer_gets_the_page_size_that_it_wants_within_limits() {
    let wanted = [None, Some(0), Some(30), Some(400), Some(usize::MAX)];
    let granted = wanted.map(|bytes| PageLimits { bytes: 100 }.granting(bytes).bytes);
    assert_eq!(granted, [100, 1, 30, 400, 400]);
}
