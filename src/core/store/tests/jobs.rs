//! The turns of the background jobs, and the events that start them.

use super::*;

const PACE: JobPace = JobPace {
    budget: 100,
    pause_ms: 7,
};
const LIMITS: StoreLimits = StoreLimits {
    bytes: 2_000,
    tombstones: 1_000,
};

fn tick(jobs: &mut Jobs, store: &mut Store, upto_ms: u64) {
    let bounds = GarbageBounds {
        expire_upto: Timestamp::from_ms(upto_ms),
        gc_horizon: Timestamp::from_ms(upto_ms),
        owned_slots: SlotSet::all(),
        ..GarbageBounds::default()
    };
    jobs.tick(store, bounds);
}

/// Runs steps until no job is pending, and returns their effects.
fn finish(jobs: &mut Jobs, store: &mut Store) -> Vec<JobEffect> {
    let mut effects = Vec::new();
    while jobs.pending_count() > 0 {
        jobs.begin_step(store.meter());
        while let Some(job) = jobs.next_turn(store.meter()) {
            effects.extend(jobs.run(job, store, Timestamp::MAX));
        }
    }
    effects
}

#[test]
fn the_job_that_spends_the_budget_ends_the_step_and_goes_last() {
    let mut jobs = Jobs::new(PACE, LIMITS);
    let meter = WorkMeter::default();
    for job in [Job::Expire, Job::Collect, Job::Expire, Job::Prune] {
        jobs.add(job);
    }
    let mut step = |work_per_turn| {
        jobs.begin_step(&meter);
        let turns = std::iter::from_fn(|| jobs.next_turn(&meter));
        let worked = turns.inspect(|_| meter.count_keys(work_per_turn));
        worked.collect::<Vec<_>>()
    };
    assert_eq!(step(50), [Job::Expire, Job::Collect]);
    assert_eq!(step(1), [Job::Prune, Job::Collect]);
    assert_eq!(step(1), []);
}

#[test]
fn a_step_is_overdue_after_messages_have_used_a_quarter_of_a_budget() {
    let mut jobs = Jobs::new(PACE, LIMITS);
    let meter = WorkMeter::default();
    meter.count_keys(25);
    assert!(!jobs.is_step_overdue(&meter));
    meter.count_keys(1);
    assert!(jobs.is_step_overdue(&meter));
    assert_eq!(jobs.next_turn(&meter), None);
    assert!(!jobs.is_step_overdue(&meter));
}

#[test]
fn one_timer_runs_and_only_for_pending_jobs() {
    let mut jobs = Jobs::new(PACE, LIMITS);
    assert_eq!(jobs.schedule_step(), None);
    jobs.add(Job::Prune);
    assert_eq!([(); 2].map(|()| jobs.schedule_step()), [Some(7), None]);
    jobs.note_pause_ended();
    assert_eq!(jobs.schedule_step(), Some(7));
}

#[test]
fn a_page_with_a_write_up_to_the_horizon_keeps_deletes_until_the_next_tick() {
    for (write_ms, kept) in [(10, 1), (11, 0)] {
        let mut jobs = Jobs::new(PACE, LIMITS);
        let mut store = store_with([delete(1, 1, 5)]);
        tick(&mut jobs, &mut store, 10);
        jobs.note_page(&RepairPage {
            writes: vec![put(2, 2, write_ms)],
            ..RepairPage::default()
        });
        finish(&mut jobs, &mut store);
        assert_eq!(store.summary().deletes, kept);
        tick(&mut jobs, &mut store, 10);
        finish(&mut jobs, &mut store);
        assert_eq!(store.summary().deletes, 0);
    }
}

#[test]
fn expiry_waits_for_the_feeds() {
    let mut jobs = Jobs::new(PACE, LIMITS);
    let mut store = store_with([expiring(1, 1, 10), expiring(2, 2, 20)]);
    tick(&mut jobs, &mut store, 30);
    jobs.run(Job::Expire, &mut store, Timestamp::from_ms(19));
    assert_eq!(store.summary().keys, 1);
}

#[test]
fn no_victims_are_chosen_while_earlier_ones_await_their_deletion() {
    let mut jobs = Jobs::new(PACE, LIMITS);
    let mut store = store_with((1..30).map(|key| put(key, 1, key)));
    store.configure(KeyPrefixes::new(["k"]), LIMITS);
    build_index(&mut store);
    for _ in 0..2 {
        jobs.review_eviction(&store, EvictionTrigger::ClientWrite);
        assert!(matches!(
            finish(&mut jobs, &mut store)[..],
            [JobEffect::Evict(_)]
        ));
        jobs.review_eviction(&store, EvictionTrigger::ClientWrite);
        assert_eq!(jobs.pending_count(), 0);
        jobs.add(Job::Evict);
        assert_eq!(finish(&mut jobs, &mut store), []);
        jobs.note_evicted();
    }
}

#[test]
fn a_job_completes_a_digest_that_takes_more_than_one_step() {
    let mut jobs = Jobs::new(PACE, LIMITS);
    let mut store = store_with((1..500).map(|key| expiring(key, key, 600 + key)));
    let all = SlotSet::all();
    let cutoff = Timestamp::from_ms(1_000);
    let expected = store.digest(&all, cutoff);
    assert_eq!(jobs.request_digest(&mut store, &all, cutoff), None);
    finish(&mut jobs, &mut store);
    assert_eq!(
        jobs.request_digest(&mut store, &all, cutoff),
        Some(expected)
    );
}
