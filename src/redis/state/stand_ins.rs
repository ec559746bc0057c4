//! Tracks the writes that one site has made as a *stand-in* for another: on keys that are assigned
//! to the other site, while that site was unreachable (protocol §30).
//!
//! After the partition heals, the returning site must see these writes before it runs a decision (a
//! command that no two sites may run unaware of each other) on its assigned keys. If no site has
//! stood in, no command waits at all.

use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

use crate::core::clock::Clock;
use crate::core::metadata::Metadata;
use crate::service::site::SiteHandle;
use crate::service::{NodeSession, ServiceError, SharedValue};

#[derive(Debug, Default)]
pub(crate) struct StandIns {
    /// The writes that this node has made to another site's assigned keys. Its report names them.
    pub(crate) made: SharedValue<Clock>,
    /// The writes of other sites' stand-ins that this node's causal history includes.
    adopted: Mutex<Clock>,
    /// The beginning of the last take-over for which this node has fetched its peers' writes.
    pub(crate) prepared_for_ms: AtomicU64,
    /// The number of moves of keys to this site for which this node has done the same.
    pub(crate) prepared_moves: AtomicU64,
}

impl StandIns {
    pub(crate) fn record(&self, written: &Clock) {
        // The lock keeps two threads from losing each other's update.
        let _guard = self.adopted.lock();
        let mut made = Clock::clone(&self.made.get());
        if !made.dominates(written) {
            made.merge(written);
            self.made.set(made);
        }
    }

    /// Returns the writes that other sites have reported, unless this node has adopted them all.
    pub(crate) fn unadopted(&self, site: &SiteHandle) -> Option<Clock> {
        let reported = &site.view.get().homes.foreign_stand_ins;
        (!self.adopted.lock().dominates(reported)).then(|| reported.clone())
    }

    /// Returns the number of moves of keys to this site, unless this node is prepared for them all.
    pub(crate) fn unprepared_moves(&self, site: &SiteHandle) -> Option<u64> {
        let moves = site.view.get().homes.key_moves;
        (self.prepared_moves.load(Ordering::SeqCst) != moves).then_some(moves)
    }

    /// Adds `writes` to the causal dependencies of all commands that use `store`.
    pub(crate) async fn adopt(
        &self,
        writes: Clock,
        store: &NodeSession,
    ) -> Result<(), ServiceError> {
        store.require(Metadata::of_writes(&writes)).await?;
        self.adopted.lock().merge(&writes);
        Ok(())
    }
}
