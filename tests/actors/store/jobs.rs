//! Background jobs, which take turns with the store's messages, and the reports on its room.

use causet::core::accounting::meter::JobPace;
use causet::core::accounting::usage::UsageTally;
use causet::core::id::writer::ShardRange;
use causet::core::sharding::placement::SLOTS;
use causet::core::sharding::slots::SlotSet;
use causet::core::store::{Examination, Examined, RepairPage};
use causet::core::wire::DigestScope;
use causet::messages::store::{ApplyPage, CollectGarbage, ComputeDigest, Examine};

use super::Outcome::{Absent, Found};
use super::{Fixture, Setup, collect_upto, put_bytes};
use crate::builders::{at, delete, put, put_expiring};
use crate::support::{in_virtual_time, pass};

const KEYS: i64 = 200;

/// Returns a store with [`KEYS`] values that expire at 10 ms, and the key `a`. Its jobs handle
/// about eight keys in a step.
async fn with_backlog(pause_ms: u64) -> Fixture {
    let store = Fixture::start(Setup {
        pace: JobPace {
            budget: 8,
            pause_ms,
        },
        ..Setup::default()
    });
    store.apply((0..KEYS).map(|number| put_expiring(&number.to_string(), 1, 10)));
    store.write(put("a", 2)).await;
    store
}

fn expire_all() -> CollectGarbage {
    CollectGarbage {
        expire_upto: at(10),
        ..collect_upto(0)
    }
}

#[test]
fn a_job_lets_a_read_pass_and_goes_on_without_another_tick() {
    in_virtual_time(async {
        let store = with_backlog(0).await;
        store.actor.tell(expire_all());
        assert_eq!(store.read("a").await, Found(2));
        assert!((1..KEYS / 2).contains(&store.metrics.tombstones.get()));
        assert_eq!(store.metrics.jobs_pending.get(), 3);
        pass(1).await;
        assert_eq!(store.metrics.tombstones.get(), KEYS);
        assert_eq!(store.metrics.jobs_pending.get(), 0);
    });
}

#[test]
fn a_stream_of_writes_cannot_outrun_a_job() {
    in_virtual_time(async {
        // The pause is so long that only the writes cause steps.
        let store = with_backlog(60_000).await;
        store.actor.tell(expire_all());
        for ms in 0..KEYS.unsigned_abs() {
            store.apply([put("a", 3 + ms)]);
        }
        store.read("a").await;
        assert_eq!(store.metrics.tombstones.get(), KEYS);
    });
}

#[test]
fn a_summary_counts_a_backlog_of_expired_keys_in_steps() {
    in_virtual_time(async {
        let store = with_backlog(1).await;
        store.actor.tell(expire_all());
        let summary = store.summary(SlotSet::all(), 10).await;
        assert_eq!((summary.keys, summary.tombstones), (1, KEYS.unsigned_abs()));
    });
}

#[test]
fn a_digest_with_a_new_cutoff_is_answered_once_a_job_has_prepared_it() {
    in_virtual_time(async {
        let store = with_backlog(0).await;
        let expected = Fixture::new();
        expected.apply([put("a", 2)]);
        let ask = async |store: &Fixture| {
            let scope = DigestScope {
                clocks: 0,
                expiring_before: at(11),
            };
            let slots = SlotSet::all();
            store.actor.tell(ComputeDigest { scope, slots });
            pass(1).await;
            store.digests.take().pop().map(|it| it.0.hash)
        };
        assert_eq!(ask(&store).await, None);
        assert_eq!(ask(&store).await, Some(ask(&expected).await.unwrap()));
    });
}

#[test]
fn old_deletes_that_a_repair_brings_during_a_collection_wait_for_the_next_tick() {
    in_virtual_time(async {
        let store = with_backlog(1).await;
        store.apply((0..KEYS).map(|number| delete(&number.to_string(), 3)));
        store.actor.tell(collect_upto(9));
        let page = RepairPage {
            writes: vec![delete("old", 4)],
            ..RepairPage::default()
        };
        store.actor.tell(ApplyPage { page });
        pass(1_000).await;
        assert_eq!(store.read("old").await, Absent(Some(4)));
        store.actor.tell(collect_upto(9));
        pass(1_000).await;
        assert_eq!(store.metrics.tombstones.get(), 0);
    });
}

#[test]
fn reservations_are_released_rarely_far_from_the_limit_and_at_once_near_it() {
    in_virtual_time(async {
        let store = Fixture::start(Setup {
            bytes_max: 100 * put_bytes(),
            ..Setup::default()
        });
        let mut report_counts = Vec::new();
        for number in 0..100 {
            store.write(put(&number.to_string(), 1)).await;
            pass(1).await;
            report_counts.push(store.usage.borrow().len());
        }
        assert_eq!(report_counts[3], 1, "only the report at the start");
        assert_eq!(report_counts[99] - report_counts[89], 10);
        let reports = store.usage.take();
        let released: u64 = reports.iter().map(|it| it.room.released_bytes).sum();
        let last = reports.last().unwrap();
        assert_eq!(
            (released, last.room.free_bytes.lasting, last.entries),
            (200 * put_bytes(), 0, 100)
        );
    });
}

#[test]
fn the_usage_is_counted_in_steps_that_add_up_to_the_account() {
    in_virtual_time(async {
        let store = with_backlog(0).await;
        let mut tally = UsageTally::default();
        let mut slots = 0..SLOTS;
        while !slots.is_empty() {
            let examination = Examination::Usage("".into(), slots.clone());
            let answer = store.actor.ask(|reply| Examine {
                examination,
                range: ShardRange::ALL,
                now: at(5),
                reply,
            });
            let Examined::Usage(part, next) = answer.await else {
                panic!("expected a tally");
            };
            assert!(part.total.keys <= 16, "{part:?}");
            tally.merge(*part);
            slots.start = next;
        }
        assert_eq!(tally.total.keys, KEYS.unsigned_abs() + 1);
        assert_eq!(
            tally.total.bytes,
            store.metrics.store_bytes.get().unsigned_abs()
        );
        assert_eq!(tally.total.bytes - tally.total.expiring_bytes, put_bytes());
    });
}
