//! Many seeds: what they came to together, and whether they were worth running.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use super::plan::{FaultKind, Plan};
use super::run::{RunReport, Violation};

/// What must have happened somewhere in a batch for its silence to mean anything: a name in
/// [`Verdict::counts`], or the beginning of one.
const BASE_EVENTS: [&str; 14] = [
    "requests_refused reason=\"unmet\"",
    "requests_refused reason=\"starting\"",
    "requests_refused reason=\"removed\"",
    "requests_refused reason=\"overloaded\"",
    "requests_refused reason=\"clock_skew\"",
    "requests_parked",
    "requests parked and done",
    "parked_overflows",
    "writes_parked",
    "writes_dropped",
    "outbox_overflows",
    "repairs result=\"ok\"",
    "relayed_keys",
    "pushes result=\"unsteady\"",
];

/// The same for a batch with faults about the life and end of nodes.
const LIFECYCLE_EVENTS: [&str; 6] = [
    "answers that told of lost writes",
    "tombstones_collected",
    "begun_anew",
    "members_forgotten reason=\"age\"",
    "members_forgotten reason=\"room\"",
    "members_forgotten reason=\"operator\"",
];

/// The same for a batch of clusters with shards.
const SHARD_EVENTS: [&str; 5] = [
    "forwards outcome=\"answered\"",
    "forwards outcome=\"unanswered\"",
    "forwards outcome=\"unreachable\"",
    "forwards outcome=\"not_serving\"",
    "members added",
];

/// The same for a batch in which keys are dealt anew.
const RESHARD_EVENTS: [&str; 1] = ["shards dealt anew"];

/// The same for a batch with disks.
const DISK_EVENTS: [&str; 1] = ["requests_refused reason=\"store_full\""];

/// The same for a batch with accidents.
const ACCIDENT_EVENTS: [&str; 3] = ["merges", "writes that returned", "begun_anew"];

/// The sum of many runs.
#[derive(Debug, Clone, Default, Serialize)]
pub struct BatchSummary {
    /// Seeds run.
    pub seeds: u64,
    /// Simulated milliseconds.
    pub simulated_ms: u64,
    /// How often what happened.
    pub counts: BTreeMap<String, u64>,
    /// In how many plans each kind of fault was.
    pub kinds: BTreeMap<String, u64>,
    /// The seeds that broke a promise, and which.
    pub failures: BTreeMap<u64, Vec<Violation>>,
}

impl BatchSummary {
    /// Adds one run.
    pub fn add(&mut self, plan: &Plan, verdict: RunReport) {
        self.seeds += 1;
        self.simulated_ms += verdict.simulated_ms;
        for (name, value) in verdict.counts {
            *self.counts.entry(name).or_default() += value;
        }
        for kind in &plan.kinds {
            *self.kinds.entry(format!("{kind:?}")).or_default() += 1;
        }
        if !verdict.violations.is_empty() {
            self.failures.insert(plan.seed, verdict.violations);
        }
    }

    /// Adds another batch.
    pub fn merge(&mut self, other: Self) {
        self.seeds += other.seeds;
        self.simulated_ms += other.simulated_ms;
        for (name, value) in other.counts {
            *self.counts.entry(name).or_default() += value;
        }
        for (name, value) in other.kinds {
            *self.kinds.entry(name).or_default() += value;
        }
        self.failures.extend(other.failures);
    }

    /// What never happened in the whole batch, though it must: then it has proved less than it seems to.
    pub fn coverage_gaps(&self) -> Vec<String> {
        let count = |name: &str| self.counts.get(name).copied().unwrap_or(0);
        let had = |kind: &FaultKind| self.kinds.contains_key(&format!("{kind:?}"));
        let (ends, shards) = (
            FaultKind::LIFECYCLE.iter().any(had),
            FaultKind::SHARDING.iter().any(had),
        );
        let of_ends = FaultKind::LIFECYCLE.iter().filter(|_| ends);
        let of_shards = FaultKind::SHARDING.iter().filter(|_| shards);
        let disks = FaultKind::DISK.iter().any(had);
        let of_disks = FaultKind::DISK.iter().filter(|_| disks);
        let accidents = FaultKind::ACCIDENTS.iter().any(had);
        let of_accidents = FaultKind::ACCIDENTS.iter().filter(|_| accidents);
        let kinds = FaultKind::BASE
            .iter()
            .chain(of_ends)
            .chain(of_shards)
            .chain(of_disks)
            .chain(of_accidents);
        let kinds: BTreeSet<String> = kinds.map(|kind| format!("{kind:?}")).collect();
        let ends = LIFECYCLE_EVENTS.into_iter().filter(|_| ends);
        let shards = SHARD_EVENTS.into_iter().filter(|_| shards);
        let deals = RESHARD_EVENTS
            .into_iter()
            .filter(|_| had(&FaultKind::Reshard));
        let events = BASE_EVENTS
            .into_iter()
            .chain(ends)
            .chain(shards)
            .chain(deals)
            .chain(DISK_EVENTS.into_iter().filter(|_| disks))
            .chain(ACCIDENT_EVENTS.into_iter().filter(|_| accidents));
        let events = events.filter(|name| count(name) == 0);
        let kinds = kinds
            .into_iter()
            .filter(|kind| !self.kinds.contains_key(kind));
        events.map(str::to_owned).chain(kinds).collect()
    }
}
