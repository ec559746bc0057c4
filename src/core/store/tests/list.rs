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
    store
        .read_part(PartReader {
            selection,
            range,
            now,
            stable,
        })
        .ok()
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
    let (build, snapshot) = store.begin_index();
    store.install_index(build, snapshot.build_index());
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
fn keys_are_listed_only_after_the_latest_index_build_is_installed() {
    let mut store = store_with([put(1, 1, 1)]);
    let (outdated, old_snapshot) = store.begin_index();
    store.apply(put(2, 1, 2));
    let (latest, snapshot) = store.begin_index();
    store.install_index(outdated, old_snapshot.build_index());
    assert_eq!(list(&store, &query("", "", 9)), None);
    store.install_index(latest, snapshot.build_index());
    assert_eq!(
        keys(&list(&store, &query("", "", 9)).unwrap()),
        ["k1", "k2"]
    );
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
