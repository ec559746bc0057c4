//! The decisions that homes have made for the keys of a site that was out of reach (protocol §30).
//!
//! Only that site's decisions on its assigned keys wait for them. No other command waits at a heal,
//! and none at all if no home has stood in.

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
    /// The writes that the homes of this site have made in place of another site's.
    made: Mutex<Clock>,
    /// The writes that peers have handed over, until the site's history includes them.
    awaited: Mutex<Clock>,
}

impl StandIns {
    pub(crate) fn record(&self, written: &Clock) {
        lock(&self.made).merge(written);
    }

    /// Keeps a node of the same site informed, so that the record outlasts a restart of either.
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

    /// Returns the response to a request for a handover.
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
