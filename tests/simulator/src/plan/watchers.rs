//! Adds watching clients to a plan, and deletes for them to see.

use rand::rngs::ChaCha8Rng;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{RngExt, SeedableRng};
use serde::Serialize;

use super::builder::PlanBuilder;
use super::{Action, Plan};

/// The number of watchers in a plan. Each has another habit.
const WATCHERS: usize = 3;
/// The number of deletes that a plan gains.
const DELETES: usize = 12;
/// A value that lives this long can expire after a cursor has passed its write.
const LONG_TTL_MS: u64 = 10_000;
/// The keys are `k0` to `k199`, and half of all requests go to `k0`.
const PREFIXES: [&str; 8] = ["", "", "k", "k", "k0", "k1", "k1", "k2"];

/// A client that keeps a copy of the keys with a prefix.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct PlannedWatcher {
    /// The prefix that the client follows.
    pub prefix: String,
    /// True if the client asks for values.
    pub values: bool,
    /// The time for which the client stops reading after each event.
    pub read_pause_ms: u64,
    /// The periods in which the client watches, in order. It also returns for the final checks.
    pub periods: Vec<WatchPeriod>,
}

/// A period in which a client watches. If its stream ends early, it resumes at the next node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct WatchPeriod {
    /// The start, in milliseconds from the start of the run.
    pub from_ms: u64,
    /// The time at which the client disconnects; `None` if it stays.
    pub until_ms: Option<u64>,
    /// The index of the node that the client tries first.
    pub node: usize,
    /// If set, the client disconnects earlier: it reads this many batches of several changes, and
    /// then half of the next one.
    pub whole_batches: Option<u8>,
}

#[derive(Debug, Clone, Copy)]
enum Habit {
    StaysConnected,
    BreaksOften,
    StaysAway,
    ReadsSlowly,
}

const HABITS: [Habit; 4] = [
    Habit::StaysConnected,
    Habit::BreaksOften,
    Habit::StaysAway,
    Habit::ReadsSlowly,
];

/// Uses a separate random generator, so the rest of the plan stays the same.
pub(super) fn with_watchers(plan: Plan) -> Plan {
    let mut builder = PlanBuilder::extending(ChaCha8Rng::seed_from_u64(plan.seed ^ 0x3A7C), plan);
    let mut habits = HABITS;
    habits.shuffle(&mut builder.rng);
    for habit in &habits[..WATCHERS] {
        builder.add_watcher(*habit);
    }
    if builder.rng.random_bool(0.25) {
        builder.plan.cluster.watch_due_max = Some(builder.rng.random_range(1..8));
    }
    builder.add_deletes_of_written_keys();
    if builder.rng.random_bool(0.3) {
        for request in &mut builder.plan.operations {
            request.event.ttl_max_ms = LONG_TTL_MS;
        }
    }
    builder.sort();
    builder.plan
}

impl PlanBuilder {
    fn add_watcher(&mut self, habit: Habit) {
        let watcher = PlannedWatcher {
            prefix: (*PREFIXES.choose(&mut self.rng).unwrap_or(&"")).to_owned(),
            values: self.rng.random_bool(0.7),
            read_pause_ms: match habit {
                Habit::ReadsSlowly => self.rng.random_range(200..4_000),
                _ => 0,
            },
            periods: self.random_periods(habit),
        };
        self.plan.watchers.push(watcher);
    }

    /// Adds a watcher of the keys with this prefix, and of their values.
    pub(super) fn add_watcher_of(&mut self, prefix: &str) {
        let habit = HABITS[self.rng.random_range(0..HABITS.len())];
        self.add_watcher(habit);
        if let Some(watcher) = self.plan.watchers.last_mut() {
            prefix.clone_into(&mut watcher.prefix);
            watcher.values = true;
        }
    }

    fn random_periods(&mut self, habit: Habit) -> Vec<WatchPeriod> {
        let mut periods = Vec::new();
        let mut from_ms = self.rng.random_range(0..3_000);
        while from_ms < self.plan.faults_end_ms {
            let (stay_ms, away_ms) = match habit {
                Habit::StaysConnected => (None, 0..1),
                Habit::BreaksOften => (Some(50..3_000), 0..1_000),
                Habit::StaysAway => (Some(2_000..8_000), 5_000..70_000),
                Habit::ReadsSlowly => (Some(5_000..30_000), 0..3_000),
            };
            let until_ms = stay_ms.map(|stay_ms| from_ms + self.rng.random_range(stay_ms));
            let cuts_batch = matches!(habit, Habit::BreaksOften) && self.rng.random_bool(0.4);
            periods.push(WatchPeriod {
                from_ms,
                until_ms,
                node: self.random_node(),
                whole_batches: cuts_batch.then(|| self.rng.random_range(0..3)),
            });
            from_ms = until_ms.map_or(u64::MAX, |it| it + self.rng.random_range(away_ms));
        }
        periods
    }

    /// Deletes some keys a while after a PUT. A key that is rarely written keeps that state, so a
    /// delete that a watch has missed still shows at the end.
    fn add_deletes_of_written_keys(&mut self) {
        let mut puts = self.plan.operations.clone();
        puts.retain(|it| it.event.action == Action::Put && it.event.key >= 5);
        puts.shuffle(&mut self.rng);
        for mut request in puts.into_iter().take(DELETES) {
            let end_ms = self.plan.faults_end_ms.max(request.at_ms);
            request.at_ms = self.rng.random_range(request.at_ms..=end_ms);
            request.event.action = Action::Delete;
            request.event.node = self.random_node();
            request.event.foreign_read_ahead_ms = None;
            self.plan.operations.push(request);
        }
    }
}
