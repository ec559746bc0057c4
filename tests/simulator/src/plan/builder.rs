//! Generates a plan from a seed: several kinds of faults at random times, and requests in waves.
//!
//! Some tests rerun seeds that once found bugs. Changing the order or number of random draws would
//! change the plan of every seed, so new features must use a separate random generator.

use std::collections::BTreeSet;

use rand::rngs::ChaCha8Rng;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{RngExt, SeedableRng};

use super::{
    Action, CLIENTS, ClusterConfig, FAR_FUTURE_MS, Fault, FaultKind, MetadataSource, Plan,
    PlannedRequest, TTL_MAX_MS, Timed,
};
use crate::network::NetworkConditions;

/// The length of the phase with faults, in milliseconds.
const FAULT_PHASE_MS: u64 = 60_000;
/// The minimum number of requests in a plan.
const OPERATIONS: usize = 500;
/// How many kinds of faults a plan draws from `FaultKind::BASE`.
const KINDS: std::ops::RangeInclusive<usize> = 4..=7;

/// Generates the plan for an unsharded cluster.
pub(super) fn plan(seed: u64) -> Plan {
    base_builder(seed).plan
}

/// Generates the plan for an unsharded cluster, and adds faults that test restarts, tombstone
/// collection and giving up on absent members.
pub(super) fn plan_with_lifecycle_faults(seed: u64) -> Plan {
    let mut builder = base_builder(seed);
    builder.add_lifecycle_faults();
    builder.sort();
    builder.plan
}

fn base_builder(seed: u64) -> PlanBuilder {
    let mut builder = PlanBuilder::new(seed);
    builder.add_base_faults();
    builder.add_requests();
    builder
}

/// A plan under construction, and the random generator that extends it.
pub(super) struct PlanBuilder {
    pub(super) rng: ChaCha8Rng,
    pub(super) plan: Plan,
    /// The time and node of each request burst that `add_requests` has yet to generate.
    bursts: Vec<(u64, usize)>,
}

impl PlanBuilder {
    fn new(seed: u64) -> Self {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let nodes = rng.random_range(3..=7);
        let starts_ms = (0..nodes).map(|_| rng.random_range(0..100)).collect();
        let skews_ms = (0..nodes).map(|_| rng.random_range(-50..50)).collect();
        Self::with_cluster(rng, seed, ClusterConfig::new(nodes, starts_ms, skews_ms))
    }

    pub(super) fn with_cluster(rng: ChaCha8Rng, seed: u64, cluster: ClusterConfig) -> Self {
        let plan = Plan {
            seed,
            kinds: BTreeSet::new(),
            cluster,
            network: NetworkConditions::RELIABLE,
            faults_end_ms: FAULT_PHASE_MS,
            faults: Vec::new(),
            operations: Vec::new(),
            patch_requests: Vec::new(),
            string_requests: Vec::new(),
            watchers: Vec::new(),
        };
        Self::extending(rng, plan)
    }

    /// Creates a builder that adds to an existing plan.
    pub(super) fn extending(rng: ChaCha8Rng, plan: Plan) -> Self {
        let bursts = Vec::new();
        Self { rng, plan, bursts }
    }

    pub(super) fn random_node(&mut self) -> usize {
        let nodes = usize::from(self.plan.cluster.nodes);
        self.rng.random_range(0..nodes)
    }

    pub(super) fn random_pair(&mut self) -> (usize, usize) {
        let nodes = usize::from(self.plan.cluster.nodes);
        let one = self.random_node();
        let other = (one + self.rng.random_range(1..nodes)) % nodes;
        (one, other)
    }

    /// Returns a random time that leaves at least `ms` until the faults end.
    pub(super) fn random_start_ms(&mut self, ms: u64) -> u64 {
        self.rng.random_range(1_000..FAULT_PHASE_MS - ms)
    }

    pub(super) fn schedule(&mut self, at_ms: u64, event: Fault) {
        self.plan.faults.push(Timed { at_ms, event });
    }

    /// Adds a random selection of [`FaultKind::BASE`].
    pub(super) fn add_base_faults(&mut self) {
        let mut kinds = FaultKind::BASE.to_vec();
        kinds.shuffle(&mut self.rng);
        kinds.truncate(self.rng.random_range(KINDS));
        for kind in kinds {
            self.add(kind);
        }
    }

    pub(super) fn add(&mut self, kind: FaultKind) {
        self.plan.kinds.insert(kind);
        let times = self.rng.random_range(1..=4);
        match kind {
            FaultKind::Loss => self.plan.network.loss_permille = self.rng.random_range(5..100),
            FaultKind::Duplication => {
                self.plan.network.duplicate_permille = self.rng.random_range(5..200);
            }
            FaultKind::Reordering => {
                self.plan.network.straggler_permille = self.rng.random_range(5..200);
                self.plan.network.delay_max_us = self.rng.random_range(2_000..20_000);
            }
            FaultKind::Skew => {
                for skew in &mut self.plan.cluster.skews_ms {
                    *skew = self.rng.random_range(-20_000..20_000);
                }
            }
            FaultKind::LateStart => {
                for start in self.plan.cluster.starts_ms.iter_mut().skip(1) {
                    *start = self.rng.random_range(0..15_000);
                }
            }
            FaultKind::Burst => self.add_bursts(),
            FaultKind::LongAbsence => {
                self.plan.cluster.forget_after_ms = Some(self.rng.random_range(3_000..9_000));
                self.add_long_absence();
            }
            FaultKind::TombstonesMax => {
                self.plan.cluster.tombstones_max = Some(self.rng.random_range(2..8));
                self.add_tombstone_overflow();
            }
            _ => (0..times).for_each(|_| self.add_once(kind)),
        }
    }

    fn add_bursts(&mut self) {
        self.plan.cluster.small_limits = true;
        for _ in 0..self.rng.random_range(2..6) {
            let at_ms = self.random_start_ms(2_000);
            let node = self.random_node();
            self.bursts.push((at_ms, node));
        }
    }

    fn add_once(&mut self, kind: FaultKind) {
        match kind {
            FaultKind::OneWayPartition => {
                let (from, to) = self.random_pair();
                let at = self.random_start_ms(12_000);
                self.schedule(at, Fault::BlockLink(from, to));
                let end = at + self.rng.random_range(200..12_000);
                self.schedule(end, Fault::UnblockLink(from, to));
            }
            FaultKind::Partition => {
                let at = self.random_start_ms(15_000);
                self.partition_randomly(at);
                let end = at + self.rng.random_range(300..15_000);
                self.schedule(end, Fault::Heal);
            }
            FaultKind::Flapping => self.add_flapping(),
            FaultKind::Crash => {
                let node = self.random_node();
                let at = self.random_start_ms(16_000);
                self.crash_at(node, at);
            }
            FaultKind::OverlappingCrashes => {
                let (one, other) = self.random_pair();
                let at = self.random_start_ms(16_000);
                self.crash_at(one, at);
                let later = at + self.rng.random_range(0..2_000);
                self.crash_at(other, later);
            }
            FaultKind::Pause => {
                let node = self.random_node();
                let at = self.random_start_ms(8_000);
                let ms = self.rng.random_range(200..8_000);
                self.schedule(at, Fault::Pause(node, ms));
            }
            FaultKind::SlowNode => {
                let node = self.random_node();
                let at = self.random_start_ms(15_000);
                let ms = self.rng.random_range(20..400);
                self.schedule(at, Fault::SlowDown(node, ms));
            }
            FaultKind::ClockJump => {
                let node = self.random_node();
                let at = self.random_start_ms(0);
                let by = self.rng.random_range(-60_000..40_000);
                self.schedule(at, Fault::ClockJump(node, by));
            }
            FaultKind::Operator => self.add_removal(),
            FaultKind::GracefulStop => {
                let node = self.random_node();
                let at = self.random_start_ms(14_000);
                self.schedule(at, Fault::Stop(node));
                let back = at + self.rng.random_range(2_000..14_000);
                self.schedule(back, Fault::Start(node));
            }
            FaultKind::InterruptedRepair => self.add_interrupted_repair(),
            FaultKind::LastCopy => self.add_last_copy(),
            FaultKind::Forget => self.add_forgetting(),
            FaultKind::IsolatedRestart => self.add_isolated_restart(),
            FaultKind::ManyRestarts => self.add_many_restarts(),
            FaultKind::Deletes => self.add_deletes(),
            FaultKind::Reshard => self.add_shard_fault(kind),
            _ if FaultKind::SHARDING.contains(&kind) => self.add_shard_fault(kind),
            _ => unreachable!("{kind:?} is added once for the whole plan"),
        }
    }

    /// Adds one to three of [`FaultKind::LIFECYCLE`]. Uses separate random generators, so the rest
    /// of the plan stays the same.
    pub(super) fn add_lifecycle_faults(&mut self) {
        self.rng = ChaCha8Rng::seed_from_u64(self.plan.seed ^ 0x11FE);
        let overflow = FaultKind::TombstonesMax;
        let mut kinds = FaultKind::LIFECYCLE.to_vec();
        kinds.retain(|kind| *kind != overflow);
        kinds.shuffle(&mut self.rng);
        kinds.truncate(self.rng.random_range(1..=2));
        for kind in kinds {
            self.add(kind);
        }
        // This kind has its own generator, so that it does not affect the draws above.
        self.rng = ChaCha8Rng::seed_from_u64(self.plan.seed ^ 0x700F);
        if self.rng.random_bool(0.2) {
            self.add(overflow);
        }
    }

    fn add_long_absence(&mut self) {
        let node = self.random_node();
        let at = self.random_start_ms(30_000);
        let end = at + self.rng.random_range(4_000..30_000);
        self.make_absent(node, at, end);
    }

    /// Crashes or isolates `node` from `at` to `end`. An isolated node still gets client requests.
    fn make_absent(&mut self, node: usize, at: u64, end: u64) {
        if self.rng.random_bool(0.5) {
            self.schedule(at, Fault::Crash(node));
            self.schedule(end, Fault::Start(node));
        } else {
            self.isolate_node(node, at);
            self.requests_at(node, at, end);
            self.schedule(end, Fault::Heal);
        }
    }

    fn add_forgetting(&mut self) {
        let (via, target) = self.random_pair();
        let at = self.random_start_ms(15_000);
        match self.rng.random_range(0..3) {
            0 => {}
            1 => self.isolate_node(target, at - 500),
            _ => self.crash_at(target, at - 300),
        }
        self.requests_at(target, at - 500, at);
        self.schedule(at, Fault::Forget(via, target));
        let back = at + self.rng.random_range(500..14_000);
        self.schedule(back, Fault::Heal);
        let via = self.random_node();
        self.schedule(back, Fault::Add(via, target));
    }

    fn add_isolated_restart(&mut self) {
        let node = self.random_node();
        let at = self.random_start_ms(20_000);
        let by = self.rng.random_range(-30_000..2_000);
        self.isolate_node(node, at);
        self.schedule(at + 100, Fault::Crash(node));
        self.schedule(at + 100, Fault::ClockJump(node, by));
        self.schedule(at + 200, Fault::Start(node));
        let end = at + self.rng.random_range(2_000..20_000);
        self.requests_at(node, at + 800, end);
        self.schedule(end, Fault::Heal);
    }

    fn add_many_restarts(&mut self) {
        let node = self.random_node();
        let mut at = self.random_start_ms(30_000);
        for _ in 0..self.rng.random_range(5..20) {
            self.requests_at(node, at, at + 200);
            at += self.rng.random_range(100..1_500);
            self.schedule(at, Fault::Crash(node));
            self.schedule(at + 20, Fault::Start(node));
        }
    }

    /// Crashes or isolates a node while clients delete many keys. The other nodes may then have to
    /// stop waiting for it, so that they can discard their tombstones.
    fn add_tombstone_overflow(&mut self) {
        let node = self.random_node();
        let at = self.random_start_ms(40_000);
        let end = at + self.rng.random_range(12_000..38_000);
        self.make_absent(node, at, end);
        self.add_deletes_between(at + 1_000, end);
    }

    fn add_deletes(&mut self) {
        let at = self.random_start_ms(6_000);
        self.add_deletes_between(at, at + 4_000);
    }

    pub(super) fn add_deletes_between(&mut self, from_ms: u64, to_ms: u64) {
        for _ in 0..80 {
            let node = self.random_node();
            let at = self.rng.random_range(from_ms..to_ms);
            self.request_at(at, node);
            if let Some(last) = self.plan.operations.last_mut() {
                last.event.key = self.rng.random_range(0..20);
                let delete = self.rng.random_bool(0.6);
                last.event.action = if delete { Action::Delete } else { Action::Put };
            }
        }
    }

    fn isolate_node(&mut self, node: usize, at_ms: u64) {
        let group_of = |n| u8::from(usize::from(n) == node);
        let nodes = self.plan.cluster.nodes;
        self.schedule(at_ms, Fault::Partition((0..nodes).map(group_of).collect()));
    }

    /// Adds 3 to 11 requests to one node, at random times in the interval.
    pub(super) fn requests_at(&mut self, node: usize, from_ms: u64, to_ms: u64) {
        for _ in 0..self.rng.random_range(3..12) {
            let at_ms = self.rng.random_range(from_ms..to_ms);
            self.request_at(at_ms, node);
        }
    }

    pub(super) fn partition_randomly(&mut self, at_ms: u64) {
        let groups = self.rng.random_range(2..=3);
        let nodes = self.plan.cluster.nodes;
        let group_of = (0..nodes).map(|_| self.rng.random_range(0..groups));
        let group_of = group_of.collect();
        self.schedule(at_ms, Fault::Partition(group_of));
    }

    pub(super) fn crash_at(&mut self, node: usize, at: u64) {
        self.schedule(at, Fault::Crash(node));
        let soon = self.rng.random_bool(0.4);
        let down = if soon { 1..300 } else { 300..14_000 };
        let back = at + self.rng.random_range(down);
        self.schedule(back, Fault::Start(node));
    }

    fn add_flapping(&mut self) {
        let (one, other) = self.random_pair();
        let mut at = self.random_start_ms(15_000);
        for _ in 0..self.rng.random_range(4..12) {
            self.schedule(at, Fault::BlockLink(one, other));
            self.schedule(at, Fault::BlockLink(other, one));
            at += self.rng.random_range(100..900);
            self.schedule(at, Fault::UnblockLink(one, other));
            self.schedule(at, Fault::UnblockLink(other, one));
            at += self.rng.random_range(50..400);
        }
    }

    fn add_removal(&mut self) {
        let (via, target) = self.random_pair();
        let at = self.random_start_ms(14_000);
        self.schedule(at, Fault::Remove(via, target));
        let back = at + self.rng.random_range(500..14_000);
        let via = self.random_node();
        self.schedule(back, Fault::Add(via, target));
    }

    fn add_interrupted_repair(&mut self) {
        let node = self.random_node();
        let at = self.random_start_ms(16_000);
        self.crash_at(node, at);
        self.schedule(at, Fault::InterruptNextRepair);
        let end = at + self.rng.random_range(1_000..16_000);
        self.schedule(end, Fault::Heal);
    }

    /// Isolates one node while a second node accepts writes, then crashes the second node as the
    /// partition heals.
    fn add_last_copy(&mut self) {
        let (isolated, writer) = self.random_pair();
        let at = self.random_start_ms(16_000);
        let nodes = self.plan.cluster.nodes;
        let group_of = |n| u8::from(usize::from(n) == isolated);
        self.schedule(at, Fault::Partition((0..nodes).map(group_of).collect()));
        for n in 0..5 {
            self.request_at(at + 1_500 + 10 * n, writer);
        }
        let end = at + 3_000 + self.rng.random_range(0..3_000);
        self.schedule(end, Fault::Crash(writer));
        self.schedule(end, Fault::Heal);
        let back = end + self.rng.random_range(500..9_000);
        self.schedule(back, Fault::Start(writer));
    }

    pub(super) fn request_at(&mut self, at_ms: u64, node: usize) {
        let event = PlannedRequest {
            client: self.rng.random_range(0..CLIENTS),
            node,
            key: self.random_key(),
            action: self.random_action(),
            metadata: self.random_metadata_source(),
            wait_s: self.random_wait_s(),
            prefers_available: false,
            foreign_read_ahead_ms: None,
            padding_bytes: 0,
            ttl_max_ms: TTL_MAX_MS,
            options: None,
        };
        self.plan.operations.push(Timed { at_ms, event });
    }

    /// Returns a random key number. Half of the calls return key 0, which makes it a hot key.
    fn random_key(&mut self) -> u32 {
        match self.rng.random_range(0..10) {
            0..5 => 0,
            5..8 => self.rng.random_range(1..5),
            _ => self.rng.random_range(5..200),
        }
    }

    fn random_action(&mut self) -> Action {
        let actions = [(Action::Put, 5), (Action::Get, 4), (Action::Delete, 1)];
        let chosen = actions.choose_weighted(&mut self.rng, |(_, weight)| *weight);
        chosen.map_or(Action::Get, |(action, _)| *action)
    }

    fn random_metadata_source(&mut self) -> MetadataSource {
        let other = self.rng.random_range(0..CLIENTS);
        match self.rng.random_range(0..100) {
            0..70 => MetadataSource::Own,
            70..75 => MetadataSource::Fresh,
            75..83 => MetadataSource::Borrowed(other),
            83..93 => MetadataSource::Merged(other),
            _ => MetadataSource::Replayed(self.rng.random_range(0..1_000)),
        }
    }

    fn random_wait_s(&mut self) -> Option<u64> {
        let waits = self.rng.random_bool(0.15);
        waits.then(|| self.rng.random_range(1..8))
    }

    /// In some plans, makes a few clients act as if they had read from a shard with a fast clock.
    /// Uses a separate random generator, so the rest of the plan stays the same.
    fn add_foreign_reads(&mut self) {
        let mut rng = ChaCha8Rng::seed_from_u64(!self.plan.seed);
        if rng.random_bool(0.3) {
            for request in &mut self.plan.operations {
                if rng.random_bool(0.05) {
                    let far = request.event.action == Action::Put && rng.random_bool(0.1);
                    let ahead = if far {
                        FAR_FUTURE_MS..2 * FAR_FUTURE_MS
                    } else {
                        0..20_000
                    };
                    request.event.foreign_read_ahead_ms = Some(rng.random_range(ahead));
                }
            }
        }
    }

    /// Adds the bursts and the regular requests. Requests come in waves, so that many of them
    /// depend on a write that was just made at another node.
    pub(super) fn add_requests(&mut self) {
        for (at_ms, node) in std::mem::take(&mut self.bursts) {
            for n in 0..40 {
                self.request_at(at_ms + n / 20, node);
            }
        }
        while self.plan.operations.len() < OPERATIONS {
            let mut at_ms = self.random_start_ms(2_000) - 900;
            for _ in 0..self.rng.random_range(5..30) {
                let node = self.random_node();
                self.request_at(at_ms, node);
                at_ms += self.rng.random_range(0..40);
            }
        }
        self.sort();
        self.add_foreign_reads();
    }

    /// Drops the faults that are scheduled after the fault phase, and sorts all events by time.
    pub(super) fn sort(&mut self) {
        let quiet_ms = self.plan.faults_end_ms;
        self.plan.faults.retain(|timed| timed.at_ms < quiet_ms);
        self.plan.faults.sort_by_key(|timed| timed.at_ms);
        self.plan.operations.sort_by_key(|timed| timed.at_ms);
    }
}
