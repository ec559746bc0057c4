//! Adds disks to a plan, together with full disks, power cuts and cluster-wide blackouts.

use rand::rngs::ChaCha8Rng;
use rand::{RngExt, SeedableRng};

use super::builder::PlanBuilder;
use super::{DiskState, Durability, Fault, FaultKind, Plan};

/// Gives the nodes disks, turns about half of the crashes into power cuts, and may add blackouts
/// and a full disk. Uses a separate random generator, so the rest of the plan stays the same.
pub(super) fn on_disks(mut plan: Plan) -> Plan {
    let mut rng = ChaCha8Rng::seed_from_u64(plan.seed ^ 0xD15C);
    let always = rng.random_bool(0.5);
    plan.cluster.disks = Some(if always {
        Durability::Always
    } else {
        Durability::Interval
    });
    plan.kinds.insert(FaultKind::PowerCut);
    for fault in &mut plan.faults {
        if let Fault::Crash(node) = fault.event
            && rng.random_bool(0.5)
        {
            fault.event = Fault::PowerCut(node);
        }
    }
    let blackouts = rng.random_range(0..3);
    let mut builder = PlanBuilder::extending(rng, plan);
    for _ in 0..blackouts {
        builder.add_blackout();
    }
    if builder.rng.random_bool(0.5) {
        builder.add_full_disk();
    }
    builder.sort();
    builder.plan
}

impl PlanBuilder {
    fn add_full_disk(&mut self) {
        self.plan.kinds.insert(FaultKind::FullDisk);
        let node = self.random_node();
        let at = self.random_start_ms(15_000);
        self.schedule(at, Fault::Disk(node, DiskState::Full));
        let later = at + self.rng.random_range(1_000..9_000);
        if self.rng.random_bool(0.5) {
            return self.schedule(later, Fault::Disk(node, DiskState::Healthy));
        }
        let ended = later + self.rng.random_range(1..1_000);
        let back = ended + self.rng.random_range(50..5_000);
        self.schedule(later, Fault::Disk(node, DiskState::Failing));
        self.schedule(ended, Fault::Crash(node));
        self.schedule(back, Fault::Start(node));
    }

    fn add_blackout(&mut self) {
        self.plan.kinds.insert(FaultKind::Blackout);
        let at = self.random_start_ms(10_000);
        for node in 0..usize::from(self.plan.cluster.nodes) {
            let later = at + self.rng.random_range(0..20);
            let power_cut = self.rng.random_bool(0.5);
            let end = if power_cut {
                Fault::PowerCut(node)
            } else {
                Fault::Crash(node)
            };
            self.schedule(later, end);
            let back = later + self.rng.random_range(50..9_000);
            self.schedule(back, Fault::Start(node));
        }
    }
}
