use super::*;

fn limits(bytes: usize) -> StoreLimits {
    StoreLimits {
        bytes: bytes as u64,
        tombstones: 1_000,
    }
}

#[test]
fn tombstones_get_a_third_of_the_free_bytes_and_at_least_a_sixteenth_of_the_limit() {
    let mut store = Store::default();
    let tombstone = weight(&delete(1, 1, 1));
    let value = weight(&put(2, 1, 2));
    store.apply_all(vec![delete(1, 1, 1), put(2, 1, 2)]);
    assert!(store.usage().is_crowded(limits(value + 3 * tombstone)));
    assert!(!store.usage().is_crowded(limits(value + 3 * tombstone + 3)));
    store.apply_all((3..30).map(|key| put(key, 1, key)).collect());
    assert!(store.usage().is_crowded(limits(16 * tombstone)));
    assert!(!store.usage().is_crowded(limits(17 * tombstone)));
}

#[test]
fn retained_deletes_get_half_of_the_bytes_of_the_budget() {
    let mut store = Store::default();
    store.apply_all((1..10).map(|key| delete(key, 1, key)).collect());
    let limits = limits(12 * weight(&delete(1, 1, 1)));
    let mut collect = |upto| {
        store
            .collect_garbage(&bounds(upto, DeleteRetention::MemberAway), limits)
            .tombstones
    };
    assert_eq!(
        collect(Timestamp::from_ms(3)),
        3,
        "never beyond the horizon"
    );
    assert_eq!(collect(Timestamp::MAX), 4);
    assert!(current_id(&store, 8).is_some() && current_id(&store, 9).is_some());
}

#[test]
fn no_delete_is_dropped_while_the_writes_of_a_returning_member_spread() {
    let mut store = Store::default();
    store.apply_all((1..10).map(|key| delete(key, 1, key)).collect());
    let limits = limits(8 * weight(&delete(1, 1, 1)));
    let mut collect = |retention| store.collect_garbage(&bounds(Timestamp::MAX, retention), limits);
    assert_eq!(collect(DeleteRetention::AwaitingWatermark).tombstones, 0);
    assert_eq!(collect(DeleteRetention::Unneeded).tombstones, 9);
}

#[test]
fn the_sizes_stay_exact_through_every_kind_of_change() {
    let owned = SlotSet::between(0, SLOTS / 2);
    let changes: [fn(&mut Store); 6] = [
        |store| {
            for key in 20..60 {
                let mut write = write_after(1, key, &[write_id(2, 1)]);
                if key % 2 == 0 {
                    Arc::make_mut(&mut write.version).content = Content::Tombstone;
                }
                store.apply(write);
            }
        },
        |store| store.expire(Timestamp::MAX),
        |store| {
            store.prune_dependencies(
                Timestamp::from_ms(2_000),
                &[(member(2), Timestamp::MAX)].into_iter().collect(),
            );
        },
        |store| store.apply_all((50..70).map(|key| put(key, 1, 100 + key)).collect()),
        |store| drop(store.release(&SlotSet::between(SLOTS / 4, SLOTS / 4 * 3))),
        |store| assert!(store.collect_tombstones(Timestamp::MAX) > 0),
    ];
    let mut store = Store::default();
    store.apply_all(
        (1..30)
            .map(|key| expiring(key, key / 2 + 1, 100 + key))
            .collect(),
    );
    store.keyspace.set_owned_slots(&owned);
    for change in changes {
        change(&mut store);
        let bytes = |counts: &dyn Fn(&Write) -> bool| -> u64 {
            store
                .writes()
                .filter(counts)
                .map(|mut it| {
                    // Here only pruning leaves an empty clock, and pruned dependencies are free.
                    if it.version.deps.clock.is_empty() {
                        Arc::make_mut(&mut it.version).deps = Arc::default();
                    }
                    weight(&it) as u64
                })
                .sum()
        };
        assert_eq!(
            store.usage().owned_bytes(),
            bytes(&|it| owned.contains(slot_of(&it.key)))
        );
        assert_eq!(
            store.usage().tombstone_bytes(),
            bytes(&|it| it.version.content.value().is_none())
        );
    }
}

#[test]
fn a_limit_is_reported_once_when_it_is_reached_and_once_when_it_is_left() {
    let mut reporter = LimitReporter::default();
    let states = [(1, false), (0, false), (0, false), (1, false)];
    let full = states.map(|(free, disk)| reporter.report_full(FreeBytes::of(free), disk));
    let crowded = [false, true, true, false].map(|it| reporter.report_crowded(it));
    assert_eq!([full, crowded], [[None, Some(true), None, Some(false)]; 2]);
    let disk = [false, true, true, false].map(|it| reporter.report_full(FreeBytes::of(0), it));
    assert_eq!(disk, [Some(true), Some(true), None, Some(true)]);
}
