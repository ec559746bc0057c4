use super::*;
use crate::core::causality::clock::Watermark;
use crate::core::causality::range_state::RangeState;
use crate::core::causality::vector_clock::VectorClock;
use crate::core::causality::write::{Content, Value};
use crate::core::id::writer::{ShardRange, WriteId};
use crate::core::testing::{member, write_after, write_id};
use crate::core::wire::RepairPage;

/// The write of key `k{key}` by the `n`-th member in that millisecond.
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

/// A write of the first member whose value has a deadline.
fn expiring(key: u64, ms: u64, end_ms: u64) -> Write {
    let content = Content::Expiring(Value::new("1").unwrap(), Timestamp::from_ms(end_ms));
    write(key, 1, ms, content)
}

fn held(store: &Store, key: u64) -> Option<WriteId> {
    let key = write_after(1, key, &[]).key;
    store.get(&key).map(|version| version.id)
}

#[test]
fn whatever_the_order_the_same_writes_make_the_same_store() {
    let writes = [
        put(1, 1, 5),
        put(1, 2, 5),
        delete(2, 1, 9),
        put(2, 1, 7),
        put(3, 3, 1),
    ];
    let mut stores = [Store::default(), Store::default()];
    for (at, write) in writes.iter().enumerate() {
        stores[0].apply(write.clone());
        stores[1].apply(writes[writes.len() - 1 - at].clone());
        stores[1].apply(write.clone());
    }
    assert_eq!(stores[0].summary(), stores[1].summary());
    assert_eq!(
        (stores[0].summary().keys, stores[0].summary().tombstones),
        (2, 1)
    );
    assert_eq!(held(&stores[0], 1), Some(write_id(2, 5)));
    let all = stores[0].summary_of(&SlotSet::all());
    assert_eq!(all, stores[0].summary());
}

#[test]
fn what_was_there_before_is_said() {
    let mut store = Store::default();
    let won = |previous_until| ApplyOutcome::Stored { previous_until };
    assert_eq!(store.apply(put(1, 1, 5)), won(Timestamp::ZERO));
    assert_eq!(store.apply(put(1, 1, 4)), ApplyOutcome::Superseded);
    assert_eq!(store.apply(delete(1, 1, 6)), won(Timestamp::MAX));
    assert_eq!(store.apply(expiring(1, 7, 20)), won(Timestamp::ZERO));
    assert_eq!(store.apply(put(1, 1, 8)), won(Timestamp::from_ms(20)));
}

#[test]
fn tombstones_go_up_to_a_stamp_and_slots_as_a_whole() {
    let mut store = Store::default();
    for write in [delete(1, 1, 5), delete(2, 1, 9), put(3, 1, 1)] {
        store.apply(write);
    }
    assert_eq!(store.collect_tombstones(Timestamp::from_ms(5)), 1);
    assert_eq!(
        (held(&store, 1), held(&store, 2)),
        (None, Some(write_id(1, 9)))
    );
    assert_eq!(store.release(&SlotSet::all()).keys(), 1);
    assert_eq!(store.summary(), StoreSummary::default());
    assert_eq!(store.collect_tombstones(Timestamp::MAX), 0);
}

fn clock(upto: &[WriteId]) -> VectorClock {
    let entries = upto.iter().map(|name| (name.writer, name.timestamp));
    entries.collect::<Clock>().into()
}

/// Reads all pages for an asker with the clock `had`, from a store whose clock covers the first
/// member up to 100 ms, and whose watermark has passed everything.
fn pages(store: &Store, had: &VectorClock, bytes: usize) -> Vec<RepairPage> {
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
        let asked = PageQuery {
            range_state,
            peer_clock: had.clone(),
            full: false,
        };
        let page = store.read_page(vec![asked], PageLimits { bytes });
        for part in &page.parts {
            rest = rest.difference(&part.range_state.slots);
        }
        pages.push(page);
    }
    pages
}

#[test]
fn page_by_page_another_one_gets_all_that_it_lacks() {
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
fn who_has_most_gets_what_is_new_alone() {
    let mut store = Store::default();
    for key in 1..=50 {
        store.apply(put(key, 1, key));
    }
    let pages = pages(&store, &clock(&[write_id(1, 48)]), 1 << 20);
    let names: Vec<WriteId> = pages
        .iter()
        .flat_map(|page| &page.writes)
        .map(Write::id)
        .collect();
    assert_eq!(names.len(), 2, "{names:?}");
}

#[test]
fn what_was_deleted_and_collected_elsewhere_is_thrown_away() {
    let (mut store, mut behind) = (Store::default(), Store::default());
    behind.apply(put(1, 1, 5));
    behind.apply(put(2, 2, 6));
    behind.apply(put(4, 1, 4));
    for write in [put(4, 1, 4), put(3, 1, 7), delete(1, 1, 8)] {
        store.apply(write);
    }
    store.collect_tombstones(Timestamp::from_ms(50));
    let is_full = |had| pages(&store, &clock(&[had]), 1 << 20)[0].parts[0].full;
    assert!(is_full(write_id(1, 7)) && !is_full(write_id(1, 8)));
    for page in pages(&store, &clock(&[write_id(1, 5)]), 1 << 20) {
        assert_eq!(
            page.retained,
            [write_id(1, 4)],
            "its value is not sent again"
        );
        behind.apply_page(page);
    }
    assert_eq!(held(&behind, 4), Some(write_id(1, 4)));
    assert_eq!(behind.collected, store.collected);
    assert_eq!(held(&behind, 1), None);
    assert_eq!(
        held(&behind, 2),
        Some(write_id(2, 6)),
        "only the peer's watermark has passed it"
    );
    assert_eq!(held(&behind, 3), Some(write_id(1, 7)));
}

#[test]
fn a_list_is_the_same_whether_everybody_has_all_that_is_there_or_not() {
    let mut store = Store::default();
    let (number, keys) = store.begin_index();
    for write in [put(1, 1, 5), put(2, 1, 6), delete(2, 2, 7), put(3, 2, 8)] {
        store.apply(write);
    }
    store.install_index(number, keys.build_index());
    store.apply(expiring(4, 9, 20));
    store.apply(expiring(5, 9, 40));
    let wanted = ListQuery {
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
        let page = store.list(&wanted, ShardRange::ALL, Timestamp::from_ms(30), &stable);
        let page = page.unwrap();
        let keys: Vec<&str> = page.keys.iter().map(Key::as_str).collect();
        assert_eq!(keys, ["k1", "k3", "k5"], "{stable:?}");
        // A later request is told the same by all nodes: k4 has gone at 20.
        assert_eq!(page.observed.timestamp, Timestamp::from_ms(20));
        let names = [write_id(1, 5), write_id(2, 7), write_id(2, 8)];
        for name in names
            .iter()
            .filter(|name| name.timestamp > stable.highest())
        {
            assert!(page.observed.deps.clock.get(&name.writer) >= name.timestamp);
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
