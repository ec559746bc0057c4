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

fn list(store: &Store, query: &ListQuery) -> Option<ListResult> {
    store.list(
        query,
        ShardRange::ALL,
        Timestamp::ZERO,
        &Watermark::default(),
    )
}

fn keys(page: &ListResult) -> Vec<&str> {
    page.keys.iter().map(Key::as_str).collect()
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
    assert_eq!(first.values[1].json(), "\"1:10\"");
    let second = list(&store, &query("k1", first.after.unwrap().as_str(), 3)).unwrap();
    assert_eq!(keys(&second), ["k11"]);
    assert_eq!(second.after, None);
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
    let mut expected = list(&store, &all).unwrap().keys;
    expected.retain(|key| range.contains(slot_of(key)));
    assert!((1..20).contains(&expected.len()));
    let page = store.list(&all, range, Timestamp::ZERO, &Watermark::default());
    assert_eq!(page.unwrap().keys, expected);
}
