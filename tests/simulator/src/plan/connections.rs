//! Adds faults that affect single connections to a plan.

use rand::rngs::ChaCha8Rng;
use rand::{RngExt, SeedableRng};

use super::builder::PlanBuilder;
use super::{Fault, FaultKind, Plan};

/// Adds each of [`FaultKind::CONNECTION`] to three plans in ten. Uses a separate random generator,
/// so the rest of the plan stays the same.
pub(super) fn with_connection_faults(plan: Plan) -> Plan {
    let mut builder = PlanBuilder::extending(ChaCha8Rng::seed_from_u64(plan.seed ^ 0x7C9), plan);
    for kind in FaultKind::CONNECTION {
        if builder.rng.random_bool(0.3) {
            builder.plan.kinds.insert(kind);
            for _ in 0..builder.rng.random_range(1..=6) {
                builder.add_connection_fault(kind);
            }
        }
    }
    builder.sort();
    builder.plan
}

impl PlanBuilder {
    /// Hits one connection of a node, or all of them, while that node takes requests.
    fn add_connection_fault(&mut self, kind: FaultKind) {
        let fault = match kind {
            FaultKind::HalfOpen => Fault::BlackHole,
            _ => Fault::ResetConnection,
        };
        let (node, other) = self.random_pair();
        let at = self.random_start_ms(4_000);
        let hits_all = self.rng.random_bool(0.3);
        for peer in 0..usize::from(self.plan.cluster.nodes) {
            if peer == other || hits_all && peer != node {
                self.schedule(at, fault(node, peer));
            }
        }
        self.requests_at(node, at - 5, at + 5);
        self.requests_at(node, at, at + 1_000);
    }
}
