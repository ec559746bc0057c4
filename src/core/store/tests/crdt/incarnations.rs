//! The rules for the incarnations and TTL overrides of one key, `k1`.
//! `tests/properties/incarnations` has the races between replicas.

use super::*;
use crate::core::request::{ClientWrite, Expire};
use crate::core::testing::{fields, increment, members, text_at, write_for};

fn key() -> Key {
    Key::new("k1").unwrap()
}

fn at(ms: u64) -> Timestamp {
    Timestamp::from_ms(ms)
}

/// Returns a store with a PUT of 1 ms whose value expires at 100 ms.
fn session(json: &str) -> Store {
    let value = Value::new(json).unwrap();
    store_with([write(1, 1, 1, Content::Expiring(value, at(100)))])
}

fn touch(ttl_ms: u64) -> ClientWrite {
    ClientWrite::touch(key(), Expire::After(ttl_ms))
}

/// Makes and applies a write as member 2 at `ms`.
fn make(store: &mut Store, request: &ClientWrite, ms: u64) -> Write {
    let write = write_for(store, request, write_id(2, ms), at(ms)).unwrap();
    store.apply(write.clone());
    write
}

fn texts<const N: usize>(store: &Store, times: [u64; N]) -> [String; N] {
    times.map(|ms| text_at(store, &key(), ms))
}

#[test]
fn a_touch_moves_the_deadline_of_any_value_and_keeps_its_text_and_token() {
    for json in ["\"text\"", r#"{"b": 1,  "a": 2}"#, "7"] {
        let mut store = session(json);
        let token = |store: &Store| {
            let state = store.read(&key(), at(60), Detail::Value).unwrap();
            state.read_token(&key(), at(60))
        };
        let untouched = token(&store);
        make(&mut store, &touch(100), 50);
        assert_eq!(texts(&store, [149, 150]), [json, ""]);
        assert_eq!([149, 150].map(|ms| live_keys(&store, at(ms))), [1, 0]);
        assert_eq!(token(&store), untouched);
        store.expire(at(149));
        assert_eq!(store.collect_tombstones(at(149)), 0);
        make(&mut store, &ClientWrite::touch(key(), Expire::Never), 140);
        store.expire(at(9_000));
        assert_eq!(texts(&store, [9_000]), [json]);
        make(&mut store, &touch(5), 9_001);
        store.expire(at(9_006));
        assert_eq!(store.collect_tombstones(at(9_006)), 2);
        assert_eq!(store.summary(), StoreSummary::default());
    }
}

#[test]
fn a_touch_and_an_if_exists_patch_create_nothing() {
    let mut bound = ClientWrite::patch(key(), increment(1));
    bound.options.if_exists = true;
    for request in [touch(50), bound] {
        assert!(write_for(&Store::default(), &request, write_id(2, 5), at(5)).is_none());
        assert!(write_for(&session("1"), &request, write_id(2, 100), at(100)).is_none());
    }
}

#[test]
fn a_touch_of_a_large_set_takes_as_little_work_as_that_of_a_small_one() {
    let work = |count: usize| {
        let mut store = session("[]");
        for number in 0..count {
            let add = ClientWrite::patch(key(), members(&[&number.to_string()]));
            let write = write_for(&store, &add, write_id(3, 2), at(2)).unwrap();
            store.apply(write);
        }
        let before = store.meter().total();
        make(&mut store, &touch(100), 50);
        assert!(store.contents().has_value(&key(), at(149)));
        store.meter().total() - before
    };
    assert_eq!(work(5_000), work(1));
}

#[test]
fn repairs_and_the_log_carry_the_own_deadline_of_a_touched_version() {
    let mut store = session("1");
    let ttl_override = make(&mut store, &touch(100), 50);
    let version = store.writes().find(|it| !it.is_patch()).unwrap();
    assert_eq!(version.version.absent_from(), Some(at(100)));
    for writes in [[&version, &ttl_override], [&ttl_override, &version]] {
        let copy = store_with(writes.map(Write::clone));
        assert_eq!(texts(&copy, [149, 150]), ["1", ""]);
        assert_eq!(copy.summary(), store.summary());
    }
}

#[test]
fn a_removed_version_hides_its_cells_from_a_slow_clock_too() {
    let mut store = session(r#"{"a":1}"#);
    make(
        &mut store,
        &ClientWrite::patch(key(), fields(&[("b", "2")])),
        10,
    );
    store.expire(at(100));
    assert_eq!(store.summary().tombstones, 2);
    let copy = store_with(store.writes());
    assert_eq!([&store, &copy].map(|it| texts(it, [99])), [[""], [""]]);
}

#[test]
fn a_tombstone_is_collected_together_with_the_cells_that_it_hides() {
    let mut store = Store::default();
    make(
        &mut store,
        &ClientWrite::patch(key(), fields(&[("a", "1")])),
        1,
    );
    let mut bound = ClientWrite::patch(key(), fields(&[("b", "2")]));
    bound.options.if_exists = true;
    make(&mut store, &bound, 9);
    store.apply(delete(1, 1, 5));
    assert_eq!(store.collect_tombstones(at(8)), 0);
    assert_eq!(texts(&store, [9]), [""]);
    assert_eq!(store.collect_tombstones(at(9)), 2);
    assert_eq!(store.summary(), StoreSummary::default());
}

#[test]
fn a_ttl_override_without_a_copy_does_not_extend_the_version() {
    let mut store = session(r#"{"a":1}"#);
    let patch = ClientWrite::patch(key(), fields(&[("b", "2")]));
    let mut without_version = store_with([make(&mut store, &patch, 10)]);
    store.apply(make(&mut without_version, &touch(500), 20));
    assert_eq!(texts(&store, [99, 100]), [r#"{"a":1,"b":2}"#, ""]);
}

#[test]
fn no_part_of_an_incarnation_is_collected_while_another_has_a_later_deadline() {
    let mut origin = Store::default();
    let patch = |name| ClientWrite::patch(key(), fields(&[(name, "1")]));
    let creation = ClientWrite {
        ttl_ms: Some(100),
        ..patch("a")
    };
    let first = make(&mut origin, &creation, 1);
    let ttl_override = make(&mut origin, &touch(200), 10);
    let mut store = store_with([first, make(&mut origin, &patch("b"), 20)]);
    store.expire(at(150));
    assert_eq!(store.collect_tombstones(at(150)), 0);
    store.apply(ttl_override);
    assert_eq!(texts(&store, [150]), [r#"{"a":1,"b":1}"#]);
}

#[test]
fn a_change_is_visible_from_the_earlier_of_the_two_deadlines_of_a_touch() {
    let mut store = session("1");
    store.changed_keys_mut().set_enabled(true);
    make(&mut store, &touch(100), 50);
    make(&mut store, &touch(10), 60);
    make(&mut store, &ClientWrite::patch(key(), increment(1)), 61);
    let changes = std::iter::from_fn(|| store.changed_keys_mut().pop());
    let times: Vec<_> = changes.map(|it| it.visible_from).collect();
    assert_eq!(times, [100, 70, 0].map(at));
}

#[test]
fn a_key_that_is_created_again_is_dated_after_the_deadline_of_its_removed_version() {
    let mut store = session("1");
    store.expire(at(100));
    let context = PatchContext::of(write_id(2, 0).writer);
    let request = ClientWrite::patch(key(), increment(1));
    let plan = store.check_write(&request, context, at(90)).unwrap();
    assert_eq!(plan.patch.after, at(100));
}
