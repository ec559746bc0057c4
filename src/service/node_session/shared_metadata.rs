//! The state of the node session, the causal session that a node's Redis clients share across
//! threads. Also exchanges that state with the other nodes of a site.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::core::clock::Clock;
use crate::core::id::Scope;
use crate::core::id::timestamp::Timestamp;
use crate::core::metadata::Metadata;
use crate::core::redis::history::ClientHistory;
use crate::core::wire::relay::RelayedHistory;
use crate::service::routing::policy::{LatestOwners, SlowOwners};

/// The causal history that a node's Redis clients share, and hints on which owners to send their
/// requests to. Clones refer to the same state.
#[derive(Debug, Clone, Default)]
pub(crate) struct SharedMetadata {
    history: Arc<Mutex<ClientHistory>>,
    pub(crate) slow_owners: SlowOwners,
    pub(crate) latest_owners: LatestOwners,
}

impl SharedMetadata {
    /// Creates the separate history for commands on global keys. One node runs those commands for
    /// all sites.
    pub(crate) fn for_global_keys() -> Self {
        let shared = Self::default();
        shared.lock().awaits_withheld = true;
        shared
    }

    pub(in crate::service) fn lock(&self) -> MutexGuard<'_, ClientHistory> {
        self.history.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the causal history to send with a relayed command. `decides` is set for a command
    /// that can grant a lock, and names that command's scope. The history then includes the writes
    /// of the earlier such commands in that scope.
    pub(crate) fn export(&self, decides: Option<Scope>) -> RelayedHistory {
        let history = self.lock();
        RelayedHistory {
            metadata: history.metadata.clone(),
            decided: decides.map_or_else(Clock::default, |it| history.decided(it).clone()),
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
    pub(crate) fn import(&self, scope: Scope, theirs: &RelayedHistory) {
        let mut history = self.lock();
        if history.metadata != theirs.metadata {
            history.metadata.merge(&theirs.metadata);
        }
        history.add_decided(scope, theirs.decided.iter());
    }

    /// Merges the history of `other`, so that this session depends on all writes that `other`
    /// depends on.
    pub(crate) fn follow(&self, other: &Self) {
        self.import(Scope::Site, &other.export(None));
    }

    /// Marks the cached replication backlog as outdated, because a link has just come up and may be
    /// holding writes back.
    pub(crate) fn note_new_link(&self) {
        self.lock().outdate_backlog();
    }

    /// Calls `read` with the history while its mutex is held. `read` must take no other lock.
    pub(crate) fn read<T>(&self, read: impl FnOnce(&ClientHistory) -> T) -> T {
        read(&self.lock())
    }

    /// Updates the history with the `response` metadata of commands that were relayed with `sent`.
    /// If the commands can grant a lock (`decides` is set), also records their writes, `written`.
    pub(crate) fn advance(
        &self,
        sent: &Metadata,
        response: &Metadata,
        written: &Clock,
        decides: Option<Scope>,
    ) {
        let mut history = self.lock();
        history.metadata.advance(sent, response);
        if let Some(scope) = decides {
            history.add_decided(scope, written.iter());
        }
    }

    /// Records the writes of relayed commands as this session's own. If a shard's replication is
    /// far behind, the session may skip missing writes of others, but it always waits for its own
    /// writes.
    pub(crate) fn add_written(&self, written: &Clock) {
        if !written.is_empty() {
            self.lock().written.merge(written);
        }
    }
}
