//! Tests of the tombstones that stay for a member that is away, and of its late writes.

use super::*;
use crate::core::testing::{increment, text_at, write_for};
use crate::core::write::element::{ElementKind, imported_label};
use crate::core::write::patch::Patch;

const ROOMY: StoreLimits = StoreLimits {
    bytes: 1 << 30,
    tombstones: 4,
};
const CUT_MS: u64 = 100;

fn collect(store: &mut Store, upto_ms: u64, limits: StoreLimits) -> CollectionResult {
    let upto = Timestamp::from_ms(upto_ms);
    let bounds = GarbageBounds {
        cut: Some(Timestamp::from_ms(CUT_MS)),
        ..bounds(upto, DeleteRetention::MemberAway)
    };
    store.expire(upto);
    store.collect_garbage(&bounds, limits)
}

/// Returns a store with the keys 10 to 19, which are from before the cut and expire in this order.
fn with_logins() -> Store {
    let mut store = Store::default();
    store.apply_all((10..20).map(|n| expiring(n, n, 200 + n)).collect());
    store
}

fn counter() -> Key {
    Key::new("counter").unwrap()
}

/// Adds 1 to a counter with a TTL of 50 ms.
fn count(store: &mut Store, id: WriteId) {
    let request = ClientWrite {
        ttl_ms: Some(50),
        ..ClientWrite::patch(counter(), increment(1))
    };
    store.apply(write_for(store, &request, id, id.timestamp).unwrap());
}

#[test]
fn only_the_expired_keys_from_before_the_cut_stay_until_the_member_has_returned() {
    let mut store = with_logins();
    store.apply(expiring(1, CUT_MS + 1, 200));
    assert_eq!(collect(&mut store, 900, ROOMY).tombstones, 1);
    assert_eq!(current_id(&store, 1), None);
    assert_eq!(store.usage().kept_bytes(), store.summary().bytes);
    assert_eq!(store.collect_tombstones(Timestamp::from_ms(900)), 10);
    assert_eq!(store.usage().kept_bytes(), 0);
}

#[test]
fn kept_expired_keys_are_outside_the_budget_and_displace_no_delete() {
    let mut store = with_logins();
    store.apply_all(vec![delete(1, 1, 150), delete(2, 1, 151)]);
    assert_eq!(collect(&mut store, 900, ROOMY).tombstones, 0);
    assert!(!store.usage().is_crowded(ROOMY));
}

#[test]
fn the_deletes_of_assigned_keys_go_before_older_ones() {
    let mut store = Store::default();
    store.declare_assigned(KeyPrefixes::new(["k2"]));
    store.apply(delete(1, 1, 110));
    store.apply_all((20..26).map(|n| delete(n, 1, 100 + n)).collect());
    collect(&mut store, 900, ROOMY);
    assert!(
        (0..30)
            .filter(|n| current_id(&store, *n).is_some())
            .eq([1, 25])
    );
}

#[test]
fn the_tombstones_of_elements_displace_no_delete() {
    let mut store = Store::default();
    store.apply_all(vec![delete(1, 1, 110), delete(2, 1, 111)]);
    for (ms, value) in [(120, Value::new("1")), (121, None)] {
        let elements = (0..9).map(|it| (imported_label(it), value.clone()));
        let patch = Patch::Elements(ElementKind::List, elements.collect());
        let request = ClientWrite::patch(Key::new("redis/2/jobs").unwrap(), patch);
        let id = write_id(1, ms);
        store.apply(write_for(&store, &request, id, id.timestamp).unwrap());
    }
    assert_eq!(store.summary().cells, 9);
    collect(&mut store, 900, ROOMY);
    assert_eq!(store.summary().cells, 0);
    assert!([1, 2].iter().all(|n| current_id(&store, *n).is_some()));
}

#[test]
fn the_oldest_kept_keys_go_while_the_store_is_over_three_quarters_full() {
    let mut store = with_logins();
    assert!(!collect(&mut store, 900, ROOMY).has_dropped_expired);
    let bytes = store.summary().bytes;
    assert!(collect(&mut store, 900, StoreLimits { bytes, ..ROOMY }).has_dropped_expired);
    assert!(
        (10..20)
            .filter(|n| current_id(&store, *n).is_some())
            .eq(13..20)
    );
}

#[test]
fn released_slots_take_their_kept_keys_out_of_the_account() {
    let mut store = with_logins();
    collect(&mut store, 900, ROOMY);
    store.release(&SlotSet::all());
    assert_eq!(store.usage().kept_bytes(), 0);
}

#[test]
fn a_kept_incarnation_does_not_keep_the_later_incarnations_of_its_key() {
    let mut store = Store::default();
    for ms in (CUT_MS..900).step_by(100) {
        count(&mut store, write_id(1, ms));
        collect(&mut store, ms + 60, ROOMY);
        assert_eq!(store.summary().cells, 1);
    }
}

#[test]
fn all_bytes_of_a_dead_patched_key_count_as_tombstones() {
    let mut store = Store::default();
    count(&mut store, write_id(1, 1));
    store.expire(Timestamp::from_ms(900));
    assert_eq!(store.usage().tombstone_bytes(), store.summary().bytes);
}

fn cache() -> Store {
    let mut store = Store::default();
    store.configure(KeyPrefixes::new(["k1", "counter"]), ROOMY);
    store
}

/// Returns the state of a replica that has collected up to `CUT_MS` without any write of member 2.
fn state_without_member_2() -> RangeState {
    let mut state = RangeState {
        slots: SlotSet::all(),
        ..RangeState::default()
    };
    state
        .gc_horizon
        .raise(member(1), Timestamp::from_ms(CUT_MS));
    state
}

#[test]
fn a_late_write_in_a_page_evicts_only_an_evictable_key() {
    let mut store = cache();
    let evicted = store.apply_page(RepairPage {
        writes: vec![put(10, 2, 5), put(11, 2, CUT_MS + 1), put(20, 2, 6)],
        previous_states: vec![state_without_member_2()],
        ..RepairPage::default()
    });
    assert!(evicted.iter().map(|it| it.cause).eq([write_id(2, 5)]));
    assert_eq!(
        [10, 11, 20].map(|n| current_id(&store, n).is_some()),
        [false, true, true]
    );
}

#[test]
fn a_full_page_evicts_the_parts_that_are_late_for_its_sender() {
    let mut store = cache();
    store.apply_all(vec![put(10, 2, 5), put(20, 2, 6)]);
    count(&mut store, write_id(2, CUT_MS));
    count(&mut store, write_id(3, CUT_MS + 1));
    store.apply_page(RepairPage {
        parts: vec![RepairPart {
            range_state: state_without_member_2(),
            collected: Clock::default(),
            full: true,
        }],
        ..RepairPage::default()
    });
    assert_eq!(
        [10, 20].map(|n| current_id(&store, n).is_some()),
        [false, true]
    );
    assert_eq!(text_at(&store, &counter(), CUT_MS + 2), "1");
}
