//! Adds up the results of a batch of simulation runs, and checks that every required event and kind
//! of fault occurred.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use super::homes::linearizable::EventKind;
use super::plan::{FaultKind, Plan};
use super::run::RunReport;
use super::violation::Violation;

/// Events that must occur at least once in every batch of runs. Each name is a key of
/// [`RunReport::counts`]. If an event never occurs, the batch has not tested the code for it.
const BASE_EVENTS: [&str; 14] = [
    "requests_refused reason=\"unmet\"",
    "requests_refused reason=\"starting\"",
    "requests_refused reason=\"removed\"",
    "requests_refused reason=\"overloaded\"",
    "requests_refused reason=\"clock_skew\"",
    "requests_parked",
    "parked requests executed",
    "parked_overflows",
    "writes_parked",
    "writes_dropped",
    "outbox_overflows",
    "repairs result=\"ok\"",
    "relayed_keys",
    "pushes result=\"unsteady\"",
];

/// Events that must also occur if the batch has lifecycle faults. Those faults test restarts, the
/// forgetting of members, and tombstone collection.
const LIFECYCLE_EVENTS: [&str; 6] = [
    "responses that reported lost writes",
    "tombstones_collected",
    "begun_anew",
    "members_forgotten reason=\"age\"",
    "members_forgotten reason=\"room\"",
    "members_forgotten reason=\"operator\"",
];

/// Events that must also occur if the batch has sharded clusters.
const SHARD_EVENTS: [&str; 5] = [
    "forwards outcome=\"answered\"",
    "forwards outcome=\"unanswered\"",
    "forwards outcome=\"unreachable\"",
    "forwards outcome=\"not_serving\"",
    "members added",
];

/// Events that must also occur if the batch has reshards.
const RESHARD_EVENTS: [&str; 1] = ["reshards completed"];

/// Events that must also occur if the batch has disk faults.
const DISK_EVENTS: [&str; 1] = ["requests_refused reason=\"store_full\""];

/// Events that must also occur if the batch has accidents. An accident is a fault that brings back
/// old data or makes a clock wrong.
const ACCIDENT_EVENTS: [&str; 3] = ["merges", "writes that returned", "begun_anew"];

/// Events that must also occur if the batch has outages.
const OUTAGE_EVENTS: [&str; 7] = [
    "status well",
    "status not well",
    "new disks caught up",
    "disks replaced after the checks",
    "refusals for lack of room",
    "lists answered",
    "write concerns answered",
];

/// Events that must also occur if the batch has watchers.
const WATCH_EVENTS: [&str; 6] = [
    "watch resumes",
    "watch resumes with a reset",
    "watch batches cut short",
    "watches lost with their node",
    "watches given up as silent",
    "watch_resets reason=\"slow\"",
];

/// Events that must also occur if the batch has patch clients.
const PATCH_EVENTS: [&str; 8] = [
    "patches acknowledged",
    "conditional patches accepted",
    "patches of the wrong type",
    "writes in batches of patches",
    "snapshots of patched keys",
    "parts expired",
    "parts hidden by another type",
    "increments erased by a concurrent reset",
];

/// Events that must also occur if the batch has string clients.
const STRING_EVENTS: [&str; 9] = [
    "saves that began a life",
    "saves over a string cell",
    "saves over a version",
    "saves that were touches",
    "saves that were PUTs",
    "saves that ended other lives",
    "snapshots of strings",
    "strings in final reads",
    "evictions for a conflict",
];

/// Events that must occur in a batch of sites.
const SITE_EVENTS: [&str; 8] = [
    "members_forgotten reason=\"room\"",
    "merges",
    "evictions",
    "late_evictions",
    "logins extended",
    "contested logouts",
    "cache hits",
    "flagged answers",
];

/// Events that must occur in a batch of homes. A task is counted only if no fault could excuse it.
const HOME_EVENTS: [&str; 22] = [
    "start: site claims",
    "start: global claims",
    "rolling restart: site locks granted",
    "rolling restart: site locks refused",
    "rolling restart: site numbers",
    "rolling restart: site own writes read",
    "rolling restart: site transactions aborted",
    "rolling restart: global locks granted",
    "rolling restart: global transactions committed",
    "reshard: site locks granted",
    "reshard: global locks granted",
    "cut: site locks granted",
    "cut: excused TRYAGAIN",
    "crash: excused INDOUBT",
    "pause: excused INDOUBT",
    "broken link: site locks granted",
    "broken link: measured waits",
    "lone node: measured waits",
    "cut: measured waits",
    "hung disk: site numbers",
    "recovered: global locks granted",
    "redis_relays outcome=\"refused\"",
];

/// The totals of many runs.
#[derive(Debug, Clone, Default, Serialize)]
pub struct BatchSummary {
    /// The number of runs.
    pub seeds: u64,
    /// The number of watching clients in all runs.
    pub watchers: usize,
    /// The number of requests of patch clients in all runs.
    pub patch_requests: usize,
    /// The number of requests of string clients in all runs.
    pub string_requests: usize,
    /// The total virtual time, in milliseconds.
    pub simulated_ms: u64,
    /// The number of occurrences of each event, by name.
    pub counts: BTreeMap<String, u64>,
    /// For each kind of fault, the number of runs whose plan included that kind.
    pub kinds: BTreeMap<String, u64>,
    /// The violations of each failed run, by seed.
    pub failures: BTreeMap<u64, Vec<Violation>>,
    /// By seed, the hash of what clients and disks have seen, and that of the network's events.
    #[serde(skip)]
    pub hashes: BTreeMap<u64, (u64, u64)>,
}

impl BatchSummary {
    /// Adds the result of one run.
    pub fn add(&mut self, plan: &Plan, report: RunReport) {
        self.watchers += plan.watchers.len();
        self.patch_requests += plan.patch_requests.len();
        self.string_requests += plan.string_requests.len();
        for kind in &plan.kinds {
            *self.kinds.entry(format!("{kind:?}")).or_default() += 1;
        }
        self.add_report(plan.seed, report);
    }

    /// Adds the result of a run without a [`Plan`], such as that of a site.
    pub fn add_report(&mut self, seed: u64, report: RunReport) {
        self.seeds += 1;
        self.hashes
            .insert(seed, (report.transcript, report.events.1));
        self.simulated_ms += report.simulated_ms;
        for (name, value) in report.counts {
            *self.counts.entry(name).or_default() += value;
        }
        if !report.violations.is_empty() {
            self.failures.insert(seed, report.violations);
        }
    }

    /// Adds the totals of another batch.
    pub fn merge(&mut self, other: Self) {
        self.seeds += other.seeds;
        self.watchers += other.watchers;
        self.patch_requests += other.patch_requests;
        self.string_requests += other.string_requests;
        self.simulated_ms += other.simulated_ms;
        for (name, value) in other.counts {
            *self.counts.entry(name).or_default() += value;
        }
        for (name, value) in other.kinds {
            *self.kinds.entry(name).or_default() += value;
        }
        self.failures.extend(other.failures);
        self.hashes.extend(other.hashes);
    }

    /// Like [`Self::coverage_gaps`], for a batch of sites.
    pub fn site_coverage_gaps(&self) -> Vec<String> {
        self.gaps_among(&SITE_EVENTS)
    }

    /// Like [`Self::coverage_gaps`], for a batch of homes.
    pub fn home_coverage_gaps(&self) -> Vec<String> {
        self.gaps_among(&HOME_EVENTS)
    }

    /// Like [`BatchSummary::home_coverage_gaps`], for runs with groups.
    pub fn group_coverage_gaps(&self) -> Vec<String> {
        self.gaps_among(&[
            "crash: groups judged",
            "pause: groups judged",
            "cut: groups judged",
            "reshard: groups written",
            "rolling restart: groups written",
            "full store: groups refused",
            "full store: groups written",
            "audit: groups judged",
        ])
    }

    /// Like [`BatchSummary::home_coverage_gaps`], for runs with counts.
    pub fn count_coverage_gaps(&self) -> Vec<String> {
        self.gaps_among(&[
            "cut: increments",
            "cut: resets",
            "lone node: increments",
            "crash: increments",
            "reshard: increments",
            "rolling restart: increments",
            "audit: increments required",
            "members_forgotten reason=\"age\"",
            "members_forgotten reason=\"room\"",
            "merges",
        ])
    }

    /// Like [`BatchSummary::home_coverage_gaps`], for runs with queues.
    pub fn queue_coverage_gaps(&self) -> Vec<String> {
        self.gaps_among(&[
            "cut: jobs",
            "cut: jobs of the other site",
            "lost site: jobs of the other site",
            "frozen site: jobs of the other site",
            "reshard: jobs",
            "rolling restart: jobs",
        ])
    }

    /// Like [`BatchSummary::home_coverage_gaps`], for runs with long groups.
    pub fn long_group_coverage_gaps(&self) -> Vec<String> {
        self.gaps_among(&[
            "calm: Transaction done",
            "calm: Script done",
            "calm: ClaimingScript done",
            "calm: cooldowns judged",
            "calm: groups beyond a span",
            "calm: reads beside a span",
            "calm: writes that waited for a span",
            "crash: hits before the first write",
            "crash: hits after the first write",
            "pause: hits before the first write",
            "pause: hits after the first write",
            "cut: hits before the first write",
            "cut: hits after the first write",
            "lone node: hits before the first write",
            "lone node: hits after the first write",
            "hung disk: hits before the first write",
            "hung disk: hits after the first write",
            "planned stop: hits before the first write",
            "planned stop: hits after the first write",
            "pause: updates that overtook a group",
            "audit: moves required",
            "audit: updates required",
        ])
    }

    /// Returns the kinds of event through which no region was judged for linearizability.
    pub fn linearizable_coverage_gaps(&self) -> Vec<String> {
        let events = EventKind::ALL.map(|it| format!("{it:?}: judged"));
        self.gaps_among(&events.each_ref().map(String::as_str))
    }

    fn gaps_among(&self, events: &[&str]) -> Vec<String> {
        let gaps = events.iter().copied().filter(|name| self.lacks(name));
        gaps.map(str::to_owned).collect()
    }

    fn lacks(&self, event: &str) -> bool {
        self.counts.get(event).is_none_or(|count| *count == 0)
    }

    /// Returns the names of the required events and fault kinds that never occurred in the batch.
    /// The base faults are always required. Any other group of faults, with its events, is required
    /// only if one of its faults occurred.
    pub fn coverage_gaps(&self) -> Vec<String> {
        let occurred = |kind: &FaultKind| self.kinds.contains_key(&format!("{kind:?}"));
        let mut kinds = [&FaultKind::BASE[..], &FaultKind::CONNECTION].concat();
        let mut events = BASE_EVENTS.to_vec();
        let groups: [(&[FaultKind], &[&str]); 7] = [
            (&FaultKind::DISTANCE, &[]),
            (&FaultKind::LIFECYCLE, &LIFECYCLE_EVENTS),
            (&FaultKind::SHARDING, &SHARD_EVENTS),
            (&[FaultKind::Reshard], &RESHARD_EVENTS),
            (&FaultKind::DISK, &DISK_EVENTS),
            (&FaultKind::ACCIDENTS, &ACCIDENT_EVENTS),
            (&FaultKind::OUTAGES, &OUTAGE_EVENTS),
        ];
        for (group_kinds, group_events) in groups {
            if group_kinds.iter().any(occurred) {
                kinds.extend(group_kinds);
                events.extend(group_events);
            }
        }
        if self.watchers > 0 {
            events.extend(WATCH_EVENTS);
        }
        if self.patch_requests > 0 {
            events.extend(PATCH_EVENTS);
        }
        if self.string_requests > 0 {
            events.extend(STRING_EVENTS);
        }
        events.retain(|name| self.lacks(name));
        kinds.retain(|kind| !occurred(kind));
        let kinds: BTreeSet<String> = kinds.iter().map(|kind| format!("{kind:?}")).collect();
        events.into_iter().map(str::to_owned).chain(kinds).collect()
    }
}
