//! Tracks the writes that one site has made as a *stand-in* for another: on keys that are assigned
//! to the other site, while that site was unreachable (protocol §30).
//!
//! After the partition heals, the returning site must see these writes before it runs a decision (a
//! command that no two sites may run unaware of each other) on its assigned keys. If no site has
//! stood in, no command waits at all.

use parking_lot::Mutex;

use crate::core::clock::Clock;
use crate::core::metadata::Metadata;
use crate::service::{NodeSession, ServiceError, SharedValue};

#[derive(Debug, Default)]
pub(crate) struct StandIns {
    /// The writes that this site has made to another site's assigned keys, while that site was
    /// unreachable. All peers get them, so the record survives a restart of this node.
    pub(crate) made: SharedValue<Clock>,
    /// The writes that other sites have made as stand-ins. These writes stay here until this site's
    /// causal history includes them.
    awaited: Mutex<Clock>,
}

impl StandIns {
    pub(crate) fn record(&self, written: &Clock) {
        // The lock keeps two threads from losing each other's update.
        let _guard = self.awaited.lock();
        let mut made = Clock::clone(&self.made.get());
        if !made.dominates(written) {
            made.merge(written);
            self.made.set(made);
        }
    }

    pub(crate) fn expect(&self, writes: &Clock) {
        self.awaited.lock().merge(writes);
    }

    pub(crate) fn are_awaited(&self) -> bool {
        !self.awaited.lock().is_empty()
    }

    /// Adds the writes in `awaited` to the causal dependencies of all commands that use `store`,
    /// and then forgets them.
    pub(crate) async fn adopt(&self, store: &NodeSession) -> Result<(), ServiceError> {
        let writes = self.awaited.lock().clone();
        store.require(Metadata::of_writes(&writes)).await?;
        (self.awaited.lock()).retain(|writer, timestamp| timestamp > writes.get(writer));
        Ok(())
    }
}
