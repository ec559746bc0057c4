//! Tracks the writes that one site has made as a *stand-in* for another: on keys that are assigned
//! to the other site, while that site was unreachable (protocol §30).
//!
//! After the partition heals, the returning site must see these writes before it runs a decision (a
//! command that can grant a lock) on its assigned keys. No other command waits for the writes. If
//! no site has stood in, no command waits at all.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::sleep;

use crate::core::clock::Clock;
use crate::core::metadata::Metadata;
use crate::core::redis::home::TICK_MS;
use crate::core::wire::relay::{RelayFrame, RelayedHistory};
use crate::service::site::RelayChannel;
use crate::service::{NodeSession, ServiceError};

#[derive(Debug, Default)]
pub(crate) struct StandIns {
    /// The writes that this site has made to another site's assigned keys, while that site was
    /// unreachable.
    made: Mutex<Clock>,
    /// The writes that other sites have made on this site's behalf while this site was unreachable.
    /// These writes stay here until this site's causal history includes them.
    awaited: Mutex<Clock>,
}

impl StandIns {
    pub(crate) fn record(&self, written: &Clock) {
        lock(&self.made).merge(written);
    }

    /// Sends `made` to a node of the same site whenever it changes, so that the record survives a
    /// restart of either node.
    pub(crate) async fn keep_sharing(&self, channel: &RelayChannel) {
        let mut sent = Clock::default();
        loop {
            let made = lock(&self.made).clone();
            if made != sent {
                channel
                    .send([RelayFrame::StandIns(made.clone().into())])
                    .await;
                sent = made;
            }
            sleep(Duration::from_millis(TICK_MS)).await;
        }
    }

    /// Returns the writes that this site has made on behalf of an unreachable site. This node sends
    /// them to that site when the site asks to take its keys back.
    pub(crate) fn export(&self) -> RelayedHistory {
        RelayedHistory {
            decided: lock(&self.made).clone(),
            ..RelayedHistory::default()
        }
    }

    pub(crate) fn import(&self, history: &RelayedHistory) {
        lock(&self.awaited).merge(&history.decided);
    }

    pub(crate) fn are_awaited(&self) -> bool {
        !lock(&self.awaited).is_empty()
    }

    /// Adds the writes in `awaited` to the causal dependencies of all commands that use `store`,
    /// and then forgets them.
    pub(crate) async fn adopt(&self, store: &NodeSession) -> Result<(), ServiceError> {
        let writes = lock(&self.awaited).clone();
        let mut metadata = Metadata {
            timestamp: writes.highest(),
            ..Metadata::default()
        };
        Arc::make_mut(&mut metadata.deps).clock.merge(&writes);
        store.require(metadata).await?;
        lock(&self.awaited).retain(|writer, timestamp| timestamp > writes.get(writer));
        Ok(())
    }
}

fn lock(clock: &Mutex<Clock>) -> MutexGuard<'_, Clock> {
    clock.lock().unwrap_or_else(PoisonError::into_inner)
}
