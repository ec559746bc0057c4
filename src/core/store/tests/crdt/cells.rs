//! The rules for the cells of one key, `k1`.

use super::*;
use crate::core::request::ClientWrite;
use crate::core::testing::{Format, fields, increment, members, patch_write, text_at};
use crate::core::write::patch::{KEY_BYTES_MAX, Patch, PatchError};

fn key() -> Key {
    Key::new("k1").unwrap()
}

fn at(ms: u64) -> Timestamp {
    Timestamp::from_ms(ms)
}

fn version(json: &str, n: u16, ms: u64) -> Write {
    write(1, n, ms, Content::Value(Value::new(json).unwrap()))
}

fn holding(json: &str) -> Store {
    store_with([version(json, 1, 1)])
}

fn with_id(amount: i64, id: &str) -> Patch {
    let id = Some(id.into());
    Patch::Increment { amount, id }
}

impl Store {
    /// Makes and applies a patch as member `n` at `ms`.
    fn try_patch(
        &mut self,
        patch: &Patch,
        n: u16,
        ms: u64,
        ttl_ms: Option<u64>,
    ) -> Result<Write, PatchError> {
        let write = patch_write(self, &key(), patch, write_id(n, ms), ttl_ms)?;
        self.apply(write.clone());
        Ok(write)
    }

    fn patch(&mut self, patch: &Patch, n: u16, ms: u64) -> Write {
        self.try_patch(patch, n, ms, None).unwrap()
    }

    fn room_for(&self, patch: &Patch) -> usize {
        let write = ClientWrite::patch(key(), patch.clone());
        let plan = self.check_write(&write, PatchContext::of(write_id(1, 1).writer), at(0));
        plan.unwrap().added_bytes
    }

    fn text(&self) -> String {
        text_at(self, &key(), 0)
    }

    fn state(&self, ms: u64) -> Version {
        self.read(&key(), at(ms), Detail::Value).unwrap()
    }

    fn token(&self) -> u64 {
        self.state(0).read_token(&key(), at(0))
    }
}

/// Returns a write that a replica without other writes makes.
fn apart(patch: &Patch, n: u16, ms: u64) -> Write {
    Store::default().patch(patch, n, ms)
}

#[test]
fn of_two_cells_with_one_name_the_later_wins_in_either_order() {
    let earlier = apart(&fields(&[("a", "1"), ("b", "1")]), 1, 5);
    let later = apart(&fields(&[("a", "2.50"), ("b", ""), ("c", "3")]), 2, 6);
    for writes in [[&earlier, &later], [&later, &earlier]] {
        assert_eq!(
            store_with(writes.map(Write::clone)).text(),
            r#"{"a":2.50,"c":3}"#
        );
    }
}

#[test]
fn a_version_erases_older_cells_and_keeps_later_ones_in_any_order() {
    let old = apart(&members(&["a"]), 1, 4);
    let new = apart(&members(&["c"]), 3, 6);
    let mut writes = [old, version(r#"["b"]"#, 2, 5), new];
    for _ in 0..writes.len() {
        writes.rotate_left(1);
        let store = store_with(writes.clone());
        assert_eq!(
            (store.text(), store.summary().cells),
            (r#"["b","c"]"#.to_owned(), 1)
        );
    }
}

#[test]
fn each_writer_adds_to_a_total_of_its_own() {
    let mut one = holding("100");
    let mut two = holding("100");
    two.apply(one.patch(&increment(1), 1, 2));
    let concurrent = [
        one.patch(&increment(2), 1, 3),
        two.patch(&increment(-40), 2, 4),
    ];
    for store in [&mut one, &mut two] {
        store.apply_all(concurrent.to_vec());
        assert_eq!((store.text(), store.summary().cells), ("63".to_owned(), 2));
    }
}

#[test]
fn increments_with_one_id_count_once_at_any_replicas() {
    let mut store = store_with([apart(&with_id(5, "order-7"), 2, 2)]);
    store.patch(&increment(1), 1, 3);
    store.patch(&with_id(5, "order-7"), 1, 4);
    store.patch(&with_id(10, "order-8"), 1, 5);
    assert_eq!(store.text(), "16");
}

#[test]
fn a_total_without_a_tag_counts_and_expires_beside_the_next_one_of_its_writer() {
    let mut store = Store::default();
    let request = ClientWrite {
        ttl_ms: Some(20),
        ..ClientWrite::patch(key(), increment(1))
    };
    for ms in [10, 11] {
        let write = Format::V3.write_for(&store, &request, write_id(1, ms), at(ms));
        store.apply(write.unwrap());
    }
    assert_eq!((store.text(), store.summary().cells), ("2".to_owned(), 1));
    for ms in [12, 13] {
        store.patch(&increment(10), 1, ms);
    }
    assert_eq!(store.summary().cells, 2);
    assert_eq!([29, 30].map(|ms| text_at(&store, &key(), ms)), ["22", ""]);
}

#[test]
fn a_version_after_the_first_increment_of_a_total_erases_all_of_it() {
    let mut writer = Store::default();
    let [first, last] = [2, 9].map(|ms| writer.patch(&increment(1), 1, ms));
    writer.apply(version("50", 2, 5));
    let other = store_with([first, version("50", 2, 5), last]);
    assert_eq!([writer.text(), other.text()], ["50", "50"]);
}

#[test]
fn an_erased_total_does_not_return_after_the_tombstone_is_collected() {
    let mut writer = Store::default();
    let [first, last] = [2, 9].map(|ms| writer.patch(&increment(1), 1, ms));
    let mut store = store_with([first, delete(1, 2, 5)]);
    store.collect_tombstones(at(6));
    assert_eq!(store.apply(last), ApplyOutcome::Superseded);
    assert_eq!(store.summary(), StoreSummary::default());
}

#[test]
fn the_version_gives_the_type_and_otherwise_counter_object_and_set_do_in_that_order() {
    let mut store = store_with([apart(&members(&["m"]), 1, 9)]);
    store.apply(apart(&fields(&[("f", "1")]), 2, 8));
    assert_eq!(store.text(), r#"{"f":1}"#);
    store.apply(apart(&increment(4), 3, 7));
    assert_eq!(store.text(), "4");
    store.apply(version("[]", 4, 6));
    assert_eq!(store.text(), r#"["m"]"#);
}

#[test]
fn a_patch_of_another_type_is_refused() {
    let patches = [increment(1), fields(&[("a", "1")]), members(&["a"])];
    for (json, taken) in [
        ("-7", Some(0)),
        ("{ }", Some(1)),
        (r#"[ "a" ]"#, Some(2)),
        ("1.0", None),
        ("1e3", None),
        (r#""7""#, None),
        ("null", None),
        (r#"["a",1]"#, None),
        (r#"{"\ud800":1}"#, None),
    ] {
        for (index, patch) in patches.iter().enumerate() {
            let error = holding(json).try_patch(patch, 1, 2, None).err();
            let expected = (taken != Some(index)).then_some(PatchError::WrongType);
            assert_eq!(error, expected, "{patch:?} of {json}");
        }
    }
}

#[test]
fn a_ttl_applies_only_at_creation_and_a_later_total_does_not_revive_an_expired_one() {
    let mut store = Store::default();
    store.try_patch(&increment(1), 1, 10, Some(20)).unwrap();
    store.try_patch(&with_id(2, "x"), 1, 20, Some(99)).unwrap();
    assert_eq!(store.state(29).absent_from(), Some(at(30)));
    assert_eq!([29, 30].map(|ms| text_at(&store, &key(), ms)), ["3", ""]);
    assert_eq!([29, 30].map(|ms| live_keys(&store, at(ms))), [1, 0]);
    store.patch(&increment(5), 1, 31);
    assert_eq!(text_at(&store, &key(), 99), "5");
    store.expire(at(30));
    assert_eq!(store.collect_tombstones(at(30)), 2);
    assert_eq!((store.summary().keys, store.summary().cells), (1, 1));
}

#[test]
fn a_tombstone_stays_while_it_hides_a_part_of_the_version() {
    let mut store = holding(r#"{"z":1, "a":2}"#);
    let untouched = store.token();
    store.patch(&fields(&[("a", ""), ("never", "")]), 1, 2);
    let token = store.token();
    let digest = store.digest(&SlotSet::all(), at(0));
    assert_eq!(store.summary().tombstones, 1);
    assert_eq!(store.collect_tombstones(at(9)), 1);
    assert_eq!(store.text(), r#"{"z":1}"#);
    assert_eq!(
        (store.token(), store.digest(&SlotSet::all(), at(0))),
        (token, digest)
    );
    assert_ne!(token, untouched);
}

#[test]
fn a_removal_that_hides_nothing_changes_neither_the_text_nor_the_token() {
    let mut store = holding(r#"["b", "a", "a"]"#);
    let before = (store.text(), store.token());
    store.patch(&members(&["-c"]), 1, 2);
    assert_eq!((store.text(), store.token()), before);
    store.patch(&members(&["\"é\n"]), 1, 3);
    assert_eq!(store.text(), r#"["\"é\n","a","b"]"#);
}

#[test]
fn fields_keep_the_order_of_the_version_and_new_ones_follow_by_name() {
    let mut store = holding(r#"{"z":1,"m":[ 1 ],"z":2}"#);
    store.patch(&fields(&[("b", "1e2"), ("a", "{}"), ("z", "3")]), 1, 2);
    assert_eq!(store.text(), r#"{"z":3,"m":[ 1 ],"a":{},"b":1e2}"#);
}

#[test]
fn a_key_that_a_patch_has_created_disappears_with_its_last_member() {
    let mut store = Store::default();
    store.patch(&members(&["a", "b"]), 1, 1);
    store.patch(&members(&["-a", "-b"]), 1, 2);
    assert_eq!((store.text(), store.summary().keys), (String::new(), 0));
    assert_eq!(store.collect_tombstones(at(2)), 2);
    assert_eq!(store.summary(), StoreSummary::default());
}

#[test]
fn a_read_observes_all_cells_and_the_causes_of_every_increment() {
    let mut store = Store::default();
    let cause = write_id(7, 1);
    let mut first = patch_write(&store, &key(), &increment(1), write_id(1, 2), None).unwrap();
    Arc::make_mut(&mut first.version).deps = write_after(1, 2, &[cause]).version.deps.clone();
    store.apply(first);
    store.patch(&increment(1), 1, 3);
    store.patch(&increment(1), 2, 4);
    let observed = &store.state(9).deps.clock;
    for id in [cause, write_id(1, 3), write_id(2, 4)] {
        assert_eq!(observed.get(&id.writer), id.timestamp);
    }
}

#[test]
fn a_counter_overflows_only_by_merging_and_may_then_only_move_back() {
    let mut store = store_with([apart(&with_id(i64::MAX, "x"), 1, 1)]);
    let mut attempt = |patch, ms| store.try_patch(&patch, 1, ms, None).err();
    assert_eq!(attempt(increment(1), 2), Some(PatchError::Overflow));
    assert_eq!(attempt(with_id(i64::MAX, "x"), 3), None);
    store.apply(apart(&increment(i64::MAX), 2, 4));
    assert_eq!(store.text(), "18446744073709551614");
    let mut imported = holding(&store.text());
    let error = imported.try_patch(&increment(1), 1, 5, None).err();
    assert_eq!(error, Some(PatchError::Overflow));
    imported.patch(&increment(-4), 1, 6);
    assert_eq!(imported.text(), "18446744073709551610");
}

#[test]
fn a_full_key_takes_only_patches_that_do_not_grow_it() {
    let large = format!("{:?}", "x".repeat(KEY_BYTES_MAX / 2 - 100));
    let mut store = holding(&format!(r#"{{"old":{large}}}"#));
    store.patch(&fields(&[("a", &large)]), 1, 2);
    let grown = store.try_patch(&fields(&[("b", &"1".repeat(99))]), 1, 3, None);
    assert_eq!(grown.err(), Some(PatchError::KeyFull));
    store.patch(&fields(&[("a", &large), ("old", "")]), 1, 4);
    store.patch(&fields(&[("a", ""), ("b", "1")]), 1, 5);
    assert_eq!(store.text(), r#"{"b":1}"#);
}

#[test]
fn only_the_visible_parts_fill_a_key() {
    let name = |number: usize| format!("{number:0100}");
    let names = |numbers: std::ops::Range<usize>, is_added| {
        Patch::Members(numbers.map(|it| (name(it).into(), is_added)).collect())
    };
    let imported: Vec<_> = (0..40_000).map(name).collect();
    let mut store = holding(&serde_json::to_string(&imported).unwrap());
    store.patch(&names(0..40_000, false), 1, 2);
    assert_eq!(store.text(), "[]");
    store.patch(&names(40_000..60_000, true), 1, 3);
    store.patch(&names(40_000..60_000, false), 1, 4);
    store.patch(&members(&["a"]), 1, 5);
    assert_eq!(store.text(), r#"["a"]"#);
    // The tombstones take more than the limit by now.
    store.patch(&names(60_000..80_000, true), 1, 6);
}

#[test]
fn a_repeated_id_keeps_its_first_amount() {
    let mut store = Store::default();
    store.patch(&increment(1_000), 1, 1);
    store.patch(&with_id(-1_000, "reset"), 1, 2);
    store.patch(&increment(3), 1, 3);
    store.patch(&with_id(-3, "reset"), 2, 4);
    assert_eq!(store.text(), "3");
}

#[test]
fn readers_share_one_merge_of_a_large_set_until_it_changes_or_a_part_expires() {
    let names: Vec<String> = (10..30).map(|number| number.to_string()).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    let mut store = Store::default();
    store.patch(&members(&names), 1, 1);
    let expiring = Store::default().try_patch(&members(&["x"]), 2, 2, Some(8));
    store.apply(expiring.unwrap());
    let mut merges = Vec::new();
    let mut read = |store: &Store, ms| {
        let text = text_at(store, &key(), ms);
        merges.push(store.merge_stats().merges);
        text
    };
    let first = read(&store, 3);
    assert_eq!(read(&store, 4), first);
    assert_eq!(read(&store, 10), first.replace(r#","x""#, ""));
    store.patch(&members(&["-10"]), 1, 11);
    assert!(read(&store, 12).starts_with(r#"["11","#));
    assert_eq!(merges, [1, 1, 2, 3]);
    store.apply(delete(1, 1, 13));
    assert_eq!(store.merge_stats().cached_bytes, 0);
}

#[test]
fn only_the_removal_of_something_that_the_key_lacks_needs_room() {
    let mut store = holding(r#"["a"]"#);
    store.patch(&members(&["b"]), 1, 2);
    let room = |names: &[&str]| store.room_for(&members(names));
    assert_eq!(room(&["-a", "-b"]), 0);
    assert!(room(&["-a", "-c"]) > 0 && room(&["b"]) > 0);
}

#[test]
fn no_patch_adds_more_than_it_has_reserved() {
    let long = "x".repeat(300);
    for patch in [
        increment(1),
        with_id(1, &long),
        members(&["a", "-b", &long]),
        fields(&[("a", "1"), (&long, "")]),
    ] {
        let mut store = Store::default();
        let reserved = store.room_for(&patch);
        store.patch(&patch, 1, 1);
        assert!(store.summary().bytes <= reserved as u64, "{patch:?}");
    }
}
