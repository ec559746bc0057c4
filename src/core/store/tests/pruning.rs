use super::*;
use crate::core::metadata::Metadata;
use crate::core::replica::Admission;
use crate::core::write::Dependencies;

/// Returns a watermark with these times for members 1 and 2.
fn stable(ms: [u64; 2]) -> Watermark {
    let entries = [1, 2].map(member).into_iter();
    entries.zip(ms.map(Timestamp::from_ms)).collect()
}

fn dependent(ms: u64) -> Write {
    write_after(1, ms, &[write_id(2, ms - 1)])
}

fn store_of(writes: &[Write]) -> Store {
    let mut store = Store::default();
    store.apply_all(writes.to_vec());
    store
}

#[test]
fn stable_dependencies_become_a_base_and_the_response_stays_the_same() {
    let write = dependent(10);
    let stable = stable([2_000, 3_000]);
    let mut store = store_of(std::slice::from_ref(&write));
    store.prune_dependencies(Timestamp::from_ms(2_000), &stable);
    let pruned = store.get(&write.key).unwrap();
    let expected = Dependencies {
        base: Timestamp::from_ms(3_000),
        clock: Clock::default(),
    };
    assert_eq!(*pruned.deps, expected);
    let admission = Admission {
        shared: Arc::new(stable.clone()),
        stable: Arc::new(stable),
        ..Admission::default()
    };
    let response = |version| admission.response_metadata(Metadata::default(), Some(version));
    assert_eq!(response(&pruned), response(&write.version));
    let mut copy = store_of(&store.writes().collect::<Vec<_>>());
    copy.prune_dependencies(Timestamp::from_ms(2_000), &admission.stable);
    assert_eq!(store.summary(), copy.summary());
    assert_eq!(store.summary().hash, store_of(&[write]).summary().hash);
}

#[test]
fn a_version_keeps_its_dependencies_unless_it_and_all_of_them_are_stable() {
    let mut high_base = dependent(30);
    Arc::make_mut(&mut Arc::make_mut(&mut high_base.version).deps).base = Timestamp::from_ms(3_001);
    let unknown_member = write_after(1, 20, &[write_id(2, 5), write_id(3, 5)]);
    let writes = [dependent(2_001), unknown_member, high_base, put(1, 1, 1)];
    let mut store = store_of(&writes);
    store.prune_dependencies(Timestamp::from_ms(2_000), &stable([2_000, 3_000]));
    for write in writes {
        assert_eq!(store.get(&write.key), Some(write.version));
    }
}

#[test]
fn a_write_over_a_pruned_version_has_its_own_dependencies() {
    let old = dependent(10);
    let mut new = dependent(2_500);
    new.key = old.key.clone();
    let mut store = store_of(&[old]);
    store.prune_dependencies(Timestamp::from_ms(2_000), &stable([2_000; 2]));
    store.apply(new.clone());
    assert_eq!(store.get(&new.key).as_ref(), Some(&new.version));
    assert_eq!(store.summary(), store_of(&[new]).summary());
}
