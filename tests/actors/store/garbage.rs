//! Tests how the store expires values, discards tombstones, and drops slots after their new owners
//! have copied them.

use causet::core::roles::{Assignments, RegionSettings};
use causet::core::store::DeleteRetention;
use causet::messages::lifecycle::RegionsConfigured;
use causet::messages::store::{CollectGarbage, ReleaseSlots};

use super::Outcome::{Absent, Found};
use super::{Fixture, Setup, collect_upto, put_bytes, slots_of};
use crate::builders::{at, delete, put, put_expiring};
use crate::support::{in_virtual_time, pass};

#[test]
fn tombstones_are_collected_up_to_the_gc_horizon_and_free_their_space() {
    in_virtual_time(async {
        let store = Fixture::start(Setup {
            bytes_max: put_bytes(),
            ..Setup::default()
        });
        store.apply([delete("a", 2), delete("b", 3)]);
        store.actor.tell(collect_upto(2));
        assert_eq!(store.read("a").await, Absent(None));
        assert_eq!(store.read("b").await, Absent(Some(3)));
        assert_eq!(store.metrics.tombstones_collected.get(), 1);
        assert_eq!(store.metrics.tombstones.get(), 1);
        store.actor.tell(collect_upto(9));
        assert_eq!(store.store_full_reports().await, [true, false]);
        assert_eq!(store.metrics.store_bytes.get(), 0);
    });
}

#[test]
fn crossing_the_tombstone_limit_is_reported_once_in_each_direction() {
    in_virtual_time(async {
        let store = Fixture::start(Setup {
            tombstones_max: 2,
            ..Setup::default()
        });
        let reports = async || -> Vec<bool> {
            pass(1).await;
            let received = store.tombstone_limit.borrow();
            received.iter().map(|it| it.full).collect()
        };
        store.apply([delete("a", 1), delete("a", 2)]);
        assert!(reports().await.is_empty(), "one key has one tombstone");
        store.apply([delete("b", 3)]);
        assert_eq!(reports().await, [true]);
        store.apply([delete("c", 4)]);
        store.actor.tell(collect_upto(3));
        assert_eq!(reports().await, [true, false]);
    });
}

#[test]
fn an_expired_value_becomes_a_tombstone_that_stays_until_the_horizon_passes_its_deadline() {
    in_virtual_time(async {
        let store = Fixture::new();
        store.apply([put_expiring("a", 1, 10), put_expiring("b", 2, 11)]);
        store.actor.tell(CollectGarbage {
            expire_upto: at(10),
            ..collect_upto(9)
        });
        assert_eq!(store.read("a").await, Absent(Some(1)));
        assert_eq!(store.read("b").await, Found(2));
        assert_eq!(store.metrics.tombstones.get(), 1);
        store.actor.tell(collect_upto(10));
        assert_eq!(store.read("a").await, Absent(None));
    });
}

#[test]
fn garbage_collection_counts_the_keys_of_handoff_copies_and_keeps_them() {
    in_virtual_time(async {
        let store = Fixture::new();
        store.apply([put("a", 1), put("b", 2), put("c", 3)]);
        store.actor.tell(CollectGarbage {
            handoff_copies: slots_of(&["a", "b"]),
            ..collect_upto(9)
        });
        assert_eq!(store.list_all().await, ["a", "b", "c"]);
        assert_eq!(store.metrics.handoff_keys.get(), 2);
    });
}

#[test]
fn releasing_slots_removes_their_values_and_tombstones_and_frees_their_space() {
    in_virtual_time(async {
        let store = Fixture::start(Setup {
            bytes_max: 2 * put_bytes(),
            ..Setup::default()
        });
        store.apply([put("a", 1), delete("b", 2), put("c", 3)]);
        let slots = slots_of(&["a", "b"]);
        store.actor.tell(ReleaseSlots { slots });
        assert_eq!(store.read("a").await, Absent(None));
        assert_eq!(store.read("b").await, Absent(None));
        assert_eq!(store.list_all().await, ["c"]);
        assert_eq!(store.store_full_reports().await, [true, false]);
    });
}

#[test]
fn expired_keys_from_before_the_cut_stay_until_values_need_their_room() {
    in_virtual_time(async {
        let store = Fixture::start(Setup {
            bytes_max: 1_000,
            ..Setup::default()
        });
        let collect = || {
            store.actor.tell(CollectGarbage {
                expire_upto: at(9),
                delete_retention: DeleteRetention::MemberAway,
                cut: Some(at(3)),
                ..collect_upto(9)
            });
        };
        store.apply([put_expiring("a", 3, 4)]);
        collect();
        assert_eq!(store.read("a").await, Absent(Some(3)));
        assert!(store.metrics.expired_kept_bytes.get() > 0);

        for ms in 10..20 {
            store.apply([put_expiring(&ms.to_string(), ms, 99)]);
        }
        collect();
        assert_eq!(store.read("a").await, Absent(None));
        assert_eq!(store.metrics.expired_kept_bytes.get(), 0);
        assert_eq!(store.metrics.expired_dropped.get(), 1);
    });
}

#[test]
fn while_a_member_is_away_deletes_outlive_expiries_and_the_oldest_go_first() {
    in_virtual_time(async {
        let store = Fixture::start(Setup {
            tombstones_max: 4,
            ..Setup::default()
        });
        let collect = || {
            store.actor.tell(CollectGarbage {
                expire_upto: at(9),
                delete_retention: DeleteRetention::MemberAway,
                ..collect_upto(9)
            });
        };
        store.apply([delete("a", 1), delete("b", 2), put_expiring("c", 3, 4)]);
        collect();
        assert_eq!(store.read("a").await, Absent(Some(1)));
        assert_eq!(store.read("c").await, Absent(None));
        assert_eq!(store.metrics.deletes_dropped.get(), 0);

        store.apply([delete("d", 5)]);
        collect();
        assert_eq!(store.read("a").await, Absent(None));
        assert_eq!(store.read("b").await, Absent(Some(2)));
        assert_eq!(store.metrics.deletes_dropped.get(), 1);

        store.actor.tell(collect_upto(9));
        assert_eq!(store.read("d").await, Absent(None));
        assert_eq!(store.metrics.deletes_dropped.get(), 0);
    });
}

#[test]
fn only_the_slots_of_the_active_map_count_against_the_limit() {
    in_virtual_time(async {
        let store = Fixture::start(Setup {
            bytes_max: 2 * put_bytes(),
            ..Setup::default()
        });
        store.actor.tell(CollectGarbage {
            owned_slots: slots_of(&["a"]),
            ..collect_upto(0)
        });
        store.apply([put("a", 1), put("b", 2), put("c", 3)]);
        assert_eq!(store.store_full_reports().await, [false; 0]);
        store.actor.tell(collect_upto(0));
        assert_eq!(store.store_full_reports().await, [true]);
        assert_eq!(store.metrics.store_full.get(), 1);
    });
}

#[test]
fn the_deletes_in_a_newly_configured_queue_are_dropped_before_older_ones() {
    in_virtual_time(async {
        let store = Fixture::start(Setup {
            tombstones_max: 8,
            ..Setup::default()
        });
        let mut settings = RegionSettings::default();
        settings.roles.assignments =
            Assignments::new([("east".parse().unwrap(), "job".to_owned())]);
        store.actor.tell(RegionsConfigured(settings));
        store.apply([delete("login", 2)]);
        store.apply((3..20).map(|it| delete(&format!("job{it}"), it)));
        store.actor.tell(CollectGarbage {
            delete_retention: DeleteRetention::MemberAway,
            ..collect_upto(30)
        });
        pass(1_000).await;
        assert_eq!(store.read("job3").await, Absent(None));
        assert_eq!(store.read("login").await, Absent(Some(2)));
    });
}
