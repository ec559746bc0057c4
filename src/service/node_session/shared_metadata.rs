//! The state of the node session, the causal session that a node's Redis clients share across
//! threads. Also exchanges that state with the other nodes of a site.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::core::clock::Clock;
use crate::core::id::timestamp::Timestamp;
use crate::core::metadata::Metadata;
use crate::core::metadata::waiver::WriterCaps;
use crate::core::redis::history::ClientHistory;
use crate::core::redis::serving::ServingOwners;
use crate::core::wire::relay::RelayedHistory;
use crate::messages::shared_value::SharedValue;

/// The causal history that a node's Redis clients share, and the owners to which their requests go.
/// Clones refer to the same state.
#[derive(Debug, Clone, Default)]
pub(crate) struct SharedMetadata {
    history: Arc<Mutex<ClientHistory>>,
    /// The serving owners of the home for which the requests are made. `None` at any other node,
    /// whose few requests go to the nearest owners.
    pub(crate) serving: SharedValue<Option<ServingOwners>>,
}

impl SharedMetadata {
    pub(in crate::service) fn lock(&self) -> MutexGuard<'_, ClientHistory> {
        self.history.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the causal history to send to a peer. The site's own writes are named only
    /// `with_writes`, for a peer that acts for this home.
    pub(crate) fn export(&self, with_writes: bool) -> RelayedHistory {
        let history = self.lock();
        RelayedHistory {
            metadata: history.metadata.clone(),
            written: if with_writes {
                history.written.clone()
            } else {
                Clock::default()
            },
        }
    }

    /// Exports the history with its writes, for the next home. This node then forgets which writes
    /// are the site's, because the next home may give some of them up.
    pub(crate) fn bequeath(&self) -> RelayedHistory {
        let mut history = self.lock();
        RelayedHistory {
            metadata: history.metadata.clone(),
            written: std::mem::take(&mut history.written),
        }
    }

    /// Returns the session's metadata, reduced to the writes that the session's own clients have
    /// made.
    pub(crate) fn written(&self) -> Metadata {
        let history = self.lock();
        let mut written = Metadata::default();
        for (writer, timestamp) in history.written.iter() {
            // A write that the metadata has stopped listing is either on all replicas or lost, so
            // the write is omitted.
            let timestamp = timestamp.min(history.metadata.deps.clock.get(&writer));
            if timestamp > Timestamp::ZERO {
                written.timestamp = written.timestamp.max(timestamp);
                Arc::make_mut(&mut written.deps)
                    .clock
                    .raise(writer, timestamp);
            }
        }
        written
    }

    /// Merges a peer's history, so that this node's callers depend on all writes that the peer's
    /// callers depend on.
    pub(crate) fn import(&self, theirs: &RelayedHistory) {
        let mut history = self.lock();
        if history.metadata != theirs.metadata {
            history.metadata.merge(&theirs.metadata);
        }
        history.written.merge(&theirs.written);
    }

    /// Merges the history of `other`, so that this session depends on all writes that `other`
    /// depends on.
    pub(crate) fn follow(&self, other: &Self) {
        self.import(&other.export(false));
    }

    /// Marks the cached replication backlog as outdated, because a link has just come up and may be
    /// holding writes back.
    pub(crate) fn note_new_link(&self) {
        self.lock().outdate_backlog();
    }

    /// Adopts the history and the serving owners of a home that delegates commands to this node.
    pub(crate) fn act_for(&self, home: &RelayedHistory, serving: ServingOwners) {
        self.lock().written = Clock::default();
        self.import(home);
        if self.serving.get().as_ref().as_ref() != Some(&serving) {
            self.serving.set(Some(serving));
        }
    }

    /// Makes all later writes newer than `timestamp`.
    pub(crate) fn raise_timestamp(&self, timestamp: Timestamp) {
        let metadata = &mut self.lock().metadata;
        metadata.timestamp = metadata.timestamp.max(timestamp);
    }

    /// Drops each writer's writes after its timestamp in `caps`.
    pub(crate) fn drop_writes(&self, caps: &WriterCaps) {
        self.lock().drop_writes(caps);
    }

    /// Updates the history with the `response` metadata of commands that were relayed with `sent`.
    pub(crate) fn advance(&self, sent: &Metadata, response: &Metadata) {
        self.lock().metadata.advance(sent, response);
    }

    /// Records the writes of delegated commands as this session's own. If a shard's replication is
    /// far behind, the session may skip missing writes of others, but it always waits for its own
    /// writes.
    pub(crate) fn add_written(&self, written: &Clock) {
        if !written.is_empty() {
            self.lock().written.merge(written);
        }
    }
}
