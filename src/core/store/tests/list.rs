//! Listing keys, and building the index for it.

use super::*;

fn query(prefix: &str, after: &str, limit: usize) -> ListQuery {
    ListQuery {
        prefix: prefix.to_owned(),
        after: after.to_owned(),
        limit,
        values: true,
    }
}

fn read(store: &Store, selection: &Selection, range: ShardRange) -> Option<Versions> {
    let now = Timestamp::ZERO;
    let stable = &Watermark::default();
    let reader = PartReader {
        selection,
        range,
        now,
        stable,
    };
    reader.read(store).ok()
}

fn list(store: &Store, query: &ListQuery) -> Option<Versions> {
    read(
        store,
        &Selection::Page(query.clone(), KeyOrder::Ascending),
        ShardRange::ALL,
    )
}

fn keys(page: &Versions) -> Vec<&str> {
    page.entries.iter().map(|it| it.key.as_str()).collect()
}

fn indexed(keys: impl IntoIterator<Item = u64>) -> Store {
    let mut store = store_with(keys.into_iter().map(|key| put(key, 1, key)));
    build_index(&mut store);
    store
}

#[test]
fn pages_follow_byte_order_within_the_prefix() {
    let store = indexed([2, 11, 1, 100, 10]);
    let first = list(&store, &query("k1", "", 3)).unwrap();
    assert_eq!(keys(&first), ["k1", "k10", "k100"]);
    assert_eq!(first.entries[1].value.as_ref().unwrap().json(), "\"1:10\"");
    let second = list(&store, &query("k1", first.end.unwrap().as_str(), 3)).unwrap();
    assert_eq!(keys(&second), ["k11"]);
    assert_eq!(second.end, None);
}

#[test]
fn keys_are_listed_only_after_the_index_has_the_changes_from_its_build() {
    let mut store = store_with([put(1, 1, 1), delete(4, 1, 2)]);
    let snapshot = store.begin_index();
    store.apply_all(vec![put(2, 1, 3), put(3, 1, 4)]);
    store.collect_tombstones(Timestamp::MAX);
    store.meter().begin_step(1);
    store.install_index(snapshot.build_index());
    assert_eq!(list(&store, &query("", "", 9)), None);
    store.meter().begin_step(100);
    store.keyspace.maintain_index();
    let page = list(&store, &query("", "", 9)).unwrap();
    assert_eq!(keys(&page), ["k1", "k2", "k3"]);
}

#[test]
fn the_index_agrees_with_a_btree_while_it_grows_and_shrinks_and_slots_are_released() {
    let mut store = indexed(300..450);
    let mut expected: BTreeSet<Key> = store.writes().map(|it| it.key).collect();
    for step in 0..3_000 {
        let write = put(step * 37 % 601, 1, 1_000 + step);
        if step / 700 % 2 == 0 {
            expected.insert(write.key.clone());
            store.apply(write);
        } else {
            expected.remove(&write.key);
            store.keyspace.remove(&write.key, None);
        }
        if step % 500 == 499 {
            let released = SlotSet::between(0, SLOTS / 4 * 3);
            expected.retain(|key| !released.contains(slot_of(key)));
            drop(store.release(&released));
        }
        store.meter().begin_step(1);
        store.keyspace.maintain_index();
        let after = put(step * 11 % 601, 1, 1).key;
        let found = store.keys_after("", after.as_str()).take(70);
        assert!(
            found.eq(expected.iter().filter(|it| **it > after).take(70)),
            "step {step}"
        );
    }
    assert!(store.keys_after("", "").eq(&expected));
}

#[test]
fn a_list_contains_only_the_keys_of_its_shard_range() {
    let store = indexed(1..=20);
    let range = ShardRange::new(crate::core::id::ShardId(1), 2).unwrap();
    let all = query("", "", 99);
    let mut expected = list(&store, &all).unwrap().entries;
    expected.retain(|it| range.contains(slot_of(&it.key)));
    assert!((1..20).contains(&expected.len()));
    let page = read(&store, &Selection::Page(all, KeyOrder::Ascending), range);
    assert_eq!(page.unwrap().entries, expected);
}

#[test]
fn a_reversed_list_is_the_ordinary_one_backwards_from_any_key() {
    let mut store = indexed(1..=300);
    for (ms, text) in (400..).zip([
        "k\u{10ffff}",
        "k\u{10ffff}1",
        "k\u{d7ff}",
        "k\u{e000}",
        "l",
        "j",
    ]) {
        let key = Key::new(text).unwrap();
        store.apply(Write {
            key,
            ..put(0, 1, ms)
        });
    }
    for prefix in ["", "k", "k1", "k29", "k\u{10ffff}", "k\u{d7ff}", "none"] {
        let all = list(&store, &query(prefix, "", 999)).unwrap();
        for before in ["", "a", "k1", "k150", "k2!", "z"] {
            let reversed = Selection::Page(query(prefix, before, 999), KeyOrder::Descending);
            let mut expected = keys(&all);
            expected.retain(|key| before.is_empty() || *key < before);
            expected.reverse();
            let page = read(&store, &reversed, ShardRange::ALL).unwrap();
            assert_eq!(keys(&page), expected, "{prefix:?} before {before:?}");
        }
    }
}

#[test]
fn single_keys_need_no_index_and_their_values_have_a_limit() {
    let store = store_with([put(1, 1, 1), put(2, 1, 2)]);
    let names = ["k2", "none", "k1", "k2"].map(|it| Key::new(it).unwrap());
    let within = |bytes| read(&store, &Selection::of_keys(&names, bytes), ShardRange::ALL);
    assert_eq!(keys(&within(10).unwrap()), ["k1", "k2"]);
    assert_eq!(within(9), None);
}

#[test]
fn the_pages_of_a_list_by_slot_have_each_key_of_the_prefix_once() {
    let mut store = store_with((1..=5_000).map(|it| put(it, 1, it)));
    build_index(&mut store);
    let mut listed = Vec::new();
    let mut after = Some(String::new());
    while let Some(start) = after {
        let reader = PartReader {
            selection: &Selection::Page(query("k1", &start, 7), KeyOrder::BySlot),
            range: write_id(1, 1).writer.range,
            now: Timestamp::ZERO,
            stable: &Watermark::default(),
        };
        let page = reader.read(&store).unwrap();
        listed.extend(page.entries.into_iter().map(|it| it.key));
        after = page.end.map(|it| it.as_str().to_owned());
    }
    assert!(listed.is_sorted_by(|one, other| {
        KeyOrder::BySlot
            .compare(one.as_bytes(), other.as_bytes())
            .is_lt()
    }));
    listed.sort();
    assert!(store.keys_after("k1", "").eq(&listed));
}
