use std::collections::BTreeMap;

use super::*;
use crate::core::sharding::placement::slot_of_str;

#[test]
fn a_crowded_slot_behaves_like_a_sorted_map_while_it_grows_and_shrinks() {
    // Every other name is too long to be stored inline.
    let names = (0_usize..).map(|n| format!("{n:0width$}", width = n % 2 * 30));
    let names = names.filter(|name| slot_of_str(name) == 0).take(40);
    let keys: Vec<Key> = names.map(|name| Key::new(&name).unwrap()).collect();
    let mut store = Store::default();
    let mut expected = BTreeMap::new();
    for (ms, step) in (2..).zip(0..400) {
        let key = keys[step * 7 % keys.len()].clone();
        if step % 200 >= 120 || step % 11 == 0 {
            store.keyspace.remove(&key, None);
            expected.remove(&key);
        } else {
            let deps = [write_id(2, ms - 1)];
            let version = write_after(1, ms, &deps[..step % 3 % 2]).version;
            expected.insert(key.clone(), version.clone());
            store.apply(Write { key, version });
        }
        let stored = store.writes().map(|it| (it.key, it.version));
        assert!(stored.eq(expected.clone()), "step {step}");
        for key in &keys {
            assert_eq!(store.get(key).as_ref(), expected.get(key));
        }
    }
}

#[test]
fn a_value_that_replaces_one_with_the_same_deadline_still_expires() {
    let mut store = Store::default();
    store.apply_all(vec![expiring(1, 1, 10), expiring(1, 2, 10)]);
    store.expire(Timestamp::from_ms(10));
    assert_eq!(store.summary().keys, 0);
}
