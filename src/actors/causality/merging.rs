//! Logs and counts two events: replicas that hold different values, and merges. In a merge, the
//! replicas of a shard compare all their data because old writes have reappeared.

use super::Causality;
use super::inputs::{ReplicaInput, ReplicaMessage};
use crate::core::replica::ReplicaEvent;
use crate::messages::causality::DigestComputed;
use crate::metrics::as_gauge;

impl Causality {
    /// Reports the state of a merge, in which the replicas of a shard compare all their data. Logs
    /// the start and end of the merge, and updates the gauges for merges and for the vector clock's
    /// size.
    ///
    /// `has_merged` is true if a merge has just completed.
    pub(super) fn report_merge(&self, has_merged: bool) {
        let metrics = &self.parts.metrics;
        let is_pending = self.replica.pending_merge().is_some();
        if is_pending && metrics.merge_pending.get() == 0 {
            log::info!("merging data that has returned; all owners will be compared in full");
        }
        metrics.merge_pending.set(i64::from(is_pending));
        let entries = as_gauge(self.replica.clock_entries());
        metrics.clock_entries.set(entries);
        if has_merged {
            log::info!("the merge is complete");
            metrics.merges.inc();
        }
    }

    /// Reports the peers that have applied the same writes as this node but hold different values.
    /// Logs each peer that newly differs, and updates the gauge that lists the differing peers.
    pub(super) fn report_differences(&mut self) {
        let metrics = &self.parts.metrics;
        let differing = self.replica.differing_peers();
        let gauge = &metrics.replica_differs;
        for peer in differing.difference(&self.reported.differing) {
            log::error!("{peer} has applied the same writes but holds other values; repairing");
            metrics.digest_mismatches.inc();
            gauge.with_label_values(&[&peer.to_string()]).set(1);
        }
        for peer in self.reported.differing.difference(differing) {
            // An error is harmless: it means that the time series was already removed when the peer
            // left the cluster.
            let _ = gauge.remove_label_values(&[&peer.to_string()]);
        }
        self.reported.differing.clone_from(differing);
    }
}

impl ReplicaMessage for DigestComputed {
    fn into_input(self, _: &mut Causality) -> ReplicaInput {
        ReplicaInput::of(ReplicaEvent::DigestComputed(self.0))
    }
}
