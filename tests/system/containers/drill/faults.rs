//! Tells the Redis clients whether one of the operator's faults can explain a failure.

use std::sync::atomic::{AtomicU64, Ordering::SeqCst};

use causet_simulator::site::Region;

#[derive(Debug, Default)]
pub(super) struct Faults {
    kills: [Epoch; 2],
    /// Odd from any cut or kill until the cluster has settled.
    pub(super) anywhere: Epoch,
}

impl Faults {
    /// Returns the epoch that is odd from a kill in the region until both its nodes have a home.
    /// The same holds from the isolation of a node until the balancer has left it.
    pub(super) fn kills(&self, region: Region) -> &Epoch {
        &self.kills[region as usize]
    }
}

/// A count that is odd during a fault.
#[derive(Debug, Default)]
pub(super) struct Epoch(AtomicU64);

impl Epoch {
    pub(super) fn get(&self) -> u64 {
        self.0.load(SeqCst)
    }

    /// Only the operator's thread calls this.
    pub(super) fn set_faulty(&self, is_faulty: bool) {
        if self.get() % 2 != u64::from(is_faulty) {
            self.0.fetch_add(1, SeqCst);
        }
    }

    /// True if there has been no fault since [`Epoch::get`] returned `epoch`.
    pub(super) fn is_calm_since(&self, epoch: u64) -> bool {
        epoch.is_multiple_of(2) && self.get() == epoch
    }
}
