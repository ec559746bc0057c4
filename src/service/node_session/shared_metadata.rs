//! The state that the threads of a node session have in common, and its exchange with the other
//! nodes of a site.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::core::clock::Clock;
use crate::core::id::Scope;
use crate::core::id::timestamp::Timestamp;
use crate::core::metadata::Metadata;
use crate::core::redis::history::ClientHistory;
use crate::core::wire::relay::RelayedHistory;
use crate::service::routing::policy::{LatestOwners, SlowOwners};

/// The causal history of a node session, and its hints for choosing owners. Clones refer to the
/// same state.
#[derive(Debug, Clone, Default)]
pub(crate) struct SharedMetadata {
    history: Arc<Mutex<ClientHistory>>,
    pub(crate) slow_owners: SlowOwners,
    pub(crate) latest_owners: LatestOwners,
}

impl SharedMetadata {
    /// Returns the history of the commands that name global keys.
    pub(crate) fn for_global_keys() -> Self {
        let shared = Self::default();
        shared.lock().awaits_withheld = true;
        shared
    }

    pub(in crate::service) fn lock(&self) -> MutexGuard<'_, ClientHistory> {
        self.history.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the causal history to send to a home. If the command is a decision in the scope
    /// `decides`, the history includes the writes of that scope's earlier decisions.
    pub(crate) fn export(&self, decides: Option<Scope>) -> RelayedHistory {
        let history = self.lock();
        RelayedHistory {
            metadata: history.metadata.clone(),
            decided: decides.map_or_else(Clock::default, |it| history.decided(it).clone()),
        }
    }

    /// Returns the part of the metadata that names the callers' own writes.
    pub(crate) fn written(&self) -> Metadata {
        let history = self.lock();
        let mut written = Metadata::default();
        for (writer, timestamp) in history.written.iter() {
            // A write that the metadata does not list any more is stable or lost, so it is omitted.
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

    /// Records that a link has come up, which may withhold writes.
    pub(crate) fn note_new_link(&self) {
        self.lock().outdate_backlog();
    }

    /// Lends the history to `read`, which must take no other lock.
    pub(crate) fn read<T>(&self, read: impl FnOnce(&ClientHistory) -> T) -> T {
        read(&self.lock())
    }

    /// Adds the metadata with which a home has responded to `sent`, and the commands' writes.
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

    /// Records the writes of relayed commands as this session's own. The session does not skip its
    /// own writes when a shard is far behind.
    pub(crate) fn add_written(&self, written: &Clock) {
        if !written.is_empty() {
            self.lock().written.merge(written);
        }
    }
}
