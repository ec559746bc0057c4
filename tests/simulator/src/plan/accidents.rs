//! Adds accidents to a plan. An accident is a wrong clock, or a fault that brings old data back.
//! The old data comes from a disk, a snapshot, or a node that the cluster had stopped waiting for.

use rand::rngs::ChaCha8Rng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};

use super::builder::PlanBuilder;
use super::{Fault, FaultKind, Plan};

/// Adds one to three accidents (old data that returns, or a wrong clock) to a plan with disks. Uses
/// a separate random generator, so the rest of the plan stays the same.
pub(super) fn with_accidents(plan: Plan) -> Plan {
    let mut builder = PlanBuilder::extending(ChaCha8Rng::seed_from_u64(plan.seed ^ 0xACC1), plan);
    let mut kinds = FaultKind::ACCIDENTS.to_vec();
    kinds.shuffle(&mut builder.rng);
    kinds.truncate(builder.rng.random_range(1..=3));
    for kind in kinds {
        builder.plan.kinds.insert(kind);
        builder.add_accident(kind);
    }
    builder.sort();
    builder.plan
}

impl PlanBuilder {
    fn add_accident(&mut self, kind: FaultKind) {
        let at = self.random_start_ms(30_000);
        let end = at + self.rng.random_range(4_000..18_000);
        self.add_deletes_between(at.saturating_sub(900), end);
        match kind {
            FaultKind::EmptyStart => self.add_empty_start(at, end),
            FaultKind::OldSnapshot => self.add_old_snapshot(at, end),
            FaultKind::ForgottenShard => self.add_forgotten_shard(at, end),
            FaultKind::MutualForgetting => self.add_mutual_forgetting(at, end),
            FaultKind::CrashDuringMerge => self.add_crash_during_merge(at, end),
            _ => self.add_wrong_clock(at, end),
        }
    }

    pub(super) fn all_nodes(&self) -> Vec<usize> {
        (0..usize::from(self.plan.cluster.nodes)).collect()
    }

    fn one_node_or_all(&mut self) -> Vec<usize> {
        if self.rng.random_bool(0.5) {
            vec![self.random_node()]
        } else {
            self.all_nodes()
        }
    }

    /// Schedules `fault` for each of `nodes` in turn, `every_ms` apart. The fault must stop the
    /// node. Each node starts again 50 to 400 ms later.
    fn restart_each(&mut self, nodes: &[usize], at: u64, every_ms: u64, fault: fn(usize) -> Fault) {
        for (turn, node) in (0..).zip(nodes) {
            self.schedule(at + turn * every_ms, fault(*node));
            let down_ms = self.rng.random_range(50..400);
            self.schedule(at + turn * every_ms + down_ms, Fault::Start(*node));
        }
    }

    fn add_empty_start(&mut self, at: u64, end: u64) {
        let nodes = self.one_node_or_all();
        self.restart_each(&nodes, at, 0, Fault::Unmount);
        let every_ms = self.rng.random_range(0..1_300);
        self.restart_each(&nodes, end, every_ms, Fault::Remount);
    }

    fn add_old_snapshot(&mut self, at: u64, end: u64) {
        let nodes = self.one_node_or_all();
        for node in &nodes {
            let later = at + self.rng.random_range(0..3_000);
            self.schedule(later, Fault::Snapshot(*node));
        }
        let every_ms = self.rng.random_range(0..2) * self.rng.random_range(0..1_300);
        self.restart_each(&nodes, end, every_ms, Fault::Restore);
    }

    /// Crashes all owners of one shard and makes the other nodes stop waiting for them. In an
    /// unsharded cluster, it crashes all nodes but one. The crashed nodes restart after `end`.
    fn add_forgotten_shard(&mut self, at: u64, end: u64) {
        let owners: Vec<usize> = match &self.plan.cluster.shards {
            Some(shards) => {
                let shard = self.rng.random_range(0..shards.count);
                shards.members(shard).collect()
            }
            None => self.all_nodes().split_off(1),
        };
        let others = self.all_but(&owners);
        for owner in &owners {
            self.schedule(at, Fault::Crash(*owner));
            let back = end + self.rng.random_range(0..2_000);
            self.schedule(back, Fault::Start(*owner));
        }
        self.forget_all(&others, &owners, at + 1_000, end);
    }

    fn add_mutual_forgetting(&mut self, at: u64, end: u64) {
        let mut side = self.all_nodes();
        side.shuffle(&mut self.rng);
        side.truncate(self.rng.random_range(1..side.len()));
        let others = self.all_but(&side);
        self.isolate(&side, at, end);
        self.forget_all(&side, &others, at + 1_000, end);
        self.forget_all(&others, &side, at + 1_000, end);
    }

    /// Isolates a node until `end` and makes the others stop waiting for it. Then cuts the power of
    /// random nodes while the cluster merges the isolated node's writes.
    fn add_crash_during_merge(&mut self, at: u64, end: u64) {
        let away = [self.random_node()];
        let others = self.all_but(&away);
        self.isolate(&away, at, end);
        self.forget_all(&others, &away, at + 1_000, end);
        for _ in 0..self.rng.random_range(1..=3) {
            let node = self.random_node();
            let later = end + self.rng.random_range(0..6_000);
            self.restart_each(&[node], later, 0, Fault::PowerCut);
        }
    }

    /// Shifts one node's clock at `at` by more than twice the allowed drift, and corrects it at
    /// `end`.
    fn add_wrong_clock(&mut self, at: u64, end: u64) {
        let node = self.random_node();
        let by_ms = self.rng.random_range(130_000..200_000);
        let by_ms = if self.rng.random_bool(0.7) {
            by_ms
        } else {
            -by_ms
        };
        self.schedule(at, Fault::ClockJump(node, by_ms));
        self.requests_at(node, at, at + 600);
        self.schedule(end, Fault::ClockJump(node, -by_ms));
    }

    fn all_but(&self, nodes: &[usize]) -> Vec<usize> {
        let mut others = self.all_nodes();
        others.retain(|node| !nodes.contains(node));
        others
    }

    fn isolate(&mut self, side: &[usize], at: u64, end: u64) {
        let nodes = self.all_nodes().into_iter();
        let groups = nodes.map(|node| u8::from(side.contains(&node))).collect();
        self.schedule(at, Fault::Partition(groups));
        self.schedule(end, Fault::Heal);
    }

    /// Picks one of `deciders` at random. That node stops waiting for all `targets` at `at`, and
    /// adds them to its view again at `end`.
    fn forget_all(&mut self, deciders: &[usize], targets: &[usize], at: u64, end: u64) {
        let decider = deciders[self.rng.random_range(0..deciders.len())];
        for target in targets {
            self.schedule(at, Fault::Forget(decider, *target));
            self.schedule(end, Fault::Add(decider, *target));
        }
    }
}
