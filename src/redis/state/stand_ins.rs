//! The decisions that a home has made as a *stand-in*: on keys that are assigned to another site,
//! while that site was out of reach (protocol §30).
//!
//! After a partition heals, only that site's decisions on its assigned keys wait for these writes.
//! If no home has stood in, no command waits at all.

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
    /// The writes that this site's homes have made as stand-ins for another site.
    made: Mutex<Clock>,
    /// The stand-in writes that other sites have reported, until this site's history includes them.
    awaited: Mutex<Clock>,
}

impl StandIns {
    pub(crate) fn record(&self, written: &Clock) {
        lock(&self.made).merge(written);
    }

    /// Keeps sending `made` to a node of the same site, so that the record survives a restart of
    /// either node.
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

    /// Returns this site's stand-in writes, as the response to a request for a handover.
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

    /// Waits until the callers of `store` depend on the writes that were handed over.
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
