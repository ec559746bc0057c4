//! A client's request on its way through the gate, and its response.

use std::sync::Arc;

use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::ShardRange;
use crate::core::id::{Key, ShardId};
use crate::core::metadata::Metadata;
use crate::core::replica::{Admission, AdmitError, RequestScope};
use crate::core::request::{ClientRefusal, ClientWrite, KeyOutcome, KeyQuery, KeyResult};
use crate::core::snapshot::PartContents;
use crate::core::store::LongQuery;
use crate::core::watch::{Cursor, FeedId, ResetReason, WatchQuery};
use crate::core::wire::forward::{PartQuery, Wait};
use crate::core::write::Version;

/// The channel on which a client gets its response. The gate only passes the channel on, and asks
/// it whether the client still waits.
pub trait ReplyChannel {
    /// True if the client has disconnected or has stopped waiting. The client may have written
    /// again since, so its request must not be carried out any more.
    fn is_closed(&self) -> bool;
}

/// A client's request, which gets one response unless its client has gone.
#[derive(Debug)]
pub struct GateRequest<C> {
    /// The operation that the client requests.
    pub operation: Operation,
    /// The client's causal metadata: the writes that the request depends on.
    pub metadata: Metadata,
    /// How long the request may wait for missing dependencies. `None` selects the server's default.
    pub wait: Option<Wait>,
    /// Receives the response.
    pub reply: ReplyTo<C>,
}

/// The request to open a [group](crate::core::redis::span): a Redis transaction, script or command
/// of several writes.
#[derive(Debug, Clone, Default)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent facts")]
pub struct GroupRequest {
    /// The writes that the group depends on.
    pub metadata: Metadata,
    /// True if the transaction's writes should be stored and replicated atomically. False if they
    /// are made one by one.
    pub wants_span: bool,
    /// True if this script, or this client's previous transaction, last held its atomic write batch
    /// (span) open for a long time. After any such long span, the node has a cooldown period in
    /// which it refuses to start another span for a request with this flag (protocol §29).
    pub was_long: bool,
    /// False for a transaction or script that only reads.
    pub may_write: bool,
    /// True if the transaction or script may write evictable keys.
    pub writes_cache: bool,
    /// The number of commands that are queued for the keys of this transaction or script. Those
    /// commands run one by one, but their writes can go to disk in a single checkpoint (group
    /// commit).
    pub followers: usize,
}

/// A request's channel, together with the parts of its response that the gate has decided.
#[derive(Debug)]
pub struct ReplyTo<C> {
    /// The channel on which the client gets its response.
    pub channel: C,
    /// The result of the dependency check; the default until the request has passed it.
    pub admitted: Admission,
    /// The shard that the replica owned when the request passed the dependency check, if the
    /// cluster has shards.
    pub shard: Option<ShardId>,
    /// The results of the writes of a run that the store has applied so far.
    pub earlier: Vec<KeyResult>,
}

impl<C> ReplyTo<C> {
    /// Wraps the channel of a request whose dependencies have not been checked yet.
    pub fn over(channel: C) -> Self {
        Self {
            channel,
            admitted: Admission::default(),
            shard: None,
            earlier: Vec::new(),
        }
    }

    /// Returns the time of the request, which decides whether a value counts as expired.
    pub fn now(&self) -> Timestamp {
        self.admitted.now
    }
}

/// An operation that a client can request.
#[derive(Debug, Clone)]
pub enum Operation {
    /// Puts, patches or deletes keys, in order, as a *run*. The run must not be empty. The response
    /// has the results of its first writes: those that were made, and then at most one that was
    /// not. Only a run without any result gets a refusal.
    Write(Vec<ClientWrite>),
    /// Reads a key.
    Get {
        /// The key to read.
        key: Key,
    },
    /// Runs a Redis query on a key, and returns the query's result instead of the key's value.
    Query(Key, Arc<KeyQuery>),
    /// Reads this shard's part of a snapshot. If the replica does not own the shard range that the
    /// query names, the request is refused with [`ClientRefusal::Moved`].
    ReadPart(Box<PartQuery>),
    /// Opens a feed of the changes in this replica's shard. The request's metadata must include the
    /// dependencies of the cursor.
    OpenFeed(Box<FeedStart>),
    /// Checks the request's causal dependencies and does nothing else. The service sends this for
    /// an invalid request, because the HTTP API must report unmet dependencies first.
    CheckDependencies,
}

/// The keys that a new feed follows, and the position at which the feed starts.
#[derive(Debug, Clone)]
pub struct FeedStart {
    /// The keys to follow.
    pub query: WatchQuery,
    /// The cursor from which the watch resumes.
    pub cursor: Cursor,
    /// The shard range that the caller expects this replica to own. If the replica owns another
    /// range, the request is refused with [`ClientRefusal::Moved`].
    pub shard_range: ShardRange,
}

impl From<ClientWrite> for Operation {
    fn from(write: ClientWrite) -> Self {
        Self::Write(vec![write])
    }
}

/// Returns the keys for which a run of these writes must have its dependencies.
pub(super) fn scope_of<'a>(
    mut writes: impl ExactSizeIterator<Item = &'a ClientWrite>,
) -> RequestScope<'a> {
    match writes.next() {
        Some(write) if writes.len() == 0 => RequestScope::Key(&write.key),
        _ => RequestScope::All,
    }
}

impl Operation {
    /// Returns the keys that the operation concerns, for use in the dependency check.
    pub fn subject(&self) -> RequestScope<'_> {
        match self {
            Self::Write(writes) => scope_of(writes.iter()),
            Self::Get { key } | Self::Query(key, _) => RequestScope::Key(key),
            Self::ReadPart(_) | Self::OpenFeed(_) => RequestScope::All,
            Self::CheckDependencies => RequestScope::Any,
        }
    }
}

/// The result of a [`GateRequest`].
#[derive(Debug)]
pub enum ClientOutcome {
    /// The outcome for one key, and the [state](KeyResult::state) on which the client now depends.
    Key(KeyOutcome, Option<Arc<Version>>),
    /// The query's answer is too large to compute on the store's thread. The caller must finish the
    /// query on another thread.
    Unfinished(Box<LongQuery>),
    /// The store has read this shard's part of a snapshot read.
    Part(Box<PartContents>),
    /// The store has opened this feed.
    FeedOpened(FeedId),
    /// The replica cannot continue from the cursor, and has opened no feed.
    CursorRejected(ResetReason),
    /// The dependencies of an [`Operation::CheckDependencies`] are met.
    DependenciesMet,
    /// The request was refused; nothing was written.
    Refused(ClientRefusal),
}

impl From<KeyResult> for ClientOutcome {
    fn from(result: KeyResult) -> Self {
        Self::Key(result.outcome, result.state)
    }
}

impl ClientOutcome {
    /// Returns the version that the client has read or written, if there is one.
    pub fn observed_version(&self) -> Option<&Arc<Version>> {
        match self {
            Self::Key(_, state) => state.as_ref(),
            _ => None,
        }
    }
}

/// The response to a [`GateRequest`].
#[derive(Debug)]
pub struct ClientResponse {
    /// The result of the operation. For a run, it is that of the last write that has a result.
    pub outcome: ClientOutcome,
    /// The results of a run's earlier writes, all of which were made.
    pub earlier: Vec<KeyResult>,
    /// The result of checking the request's causal dependencies. It has the default value if the
    /// request failed that check or never reached it.
    pub admitted: Admission,
    /// The shard that the replica owned when it found the request's dependencies met. `None` if the
    /// request did not pass that check, or if the cluster has no shards.
    pub shard: Option<ShardId>,
}

impl ClientResponse {
    /// Returns the causal metadata for the response. The result starts from `sent`, the request's
    /// metadata, and adds the versions that the client has just read or written. It omits lost
    /// writes and the writes that all members already have.
    #[must_use]
    pub fn updated_metadata(&self, sent: Metadata) -> Metadata {
        let observed = self.outcome.observed_version().map(AsRef::as_ref);
        let mut sent = sent;
        for version in self.earlier.iter().filter_map(|it| it.state.as_ref()) {
            sent.observe(version);
            sent.timestamp = sent.timestamp.max(version.changed_at(self.admitted.now));
        }
        match &self.outcome {
            ClientOutcome::Part(part) => {
                sent.merge(&part.observed);
                sent.raise_base(self.admitted.gc_horizon);
            }
            // The key may have been deleted, and its tombstone collected. The client therefore
            // depends on all writes up to the GC horizon.
            ClientOutcome::Key(_, None) => {
                sent.raise_base(self.admitted.gc_horizon);
            }
            _ => {}
        }
        self.admitted.response_metadata(sent, observed)
    }
}

impl From<AdmitError> for ClientRefusal {
    fn from(error: AdmitError) -> Self {
        match error {
            AdmitError::NotOwner => Self::Moved,
            AdmitError::Unmet(missing) => Self::UnmetDependencies {
                missing,
                on_their_way: false,
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::wire::forward::PartKind;

    #[test]
    fn an_absence_depends_on_every_delete_whose_tombstone_may_be_gone() {
        let gc_horizon = Timestamp::from_ms(5);
        let empty_part = ClientOutcome::Part(Box::new(PartContents {
            kind: PartKind::Changes,
            entries: Vec::new(),
            observed: Metadata::default(),
        }));
        for outcome in [
            ClientOutcome::Key(KeyOutcome::Absent, None),
            ClientOutcome::Key(KeyOutcome::Conflict, None),
            empty_part,
        ] {
            let response = ClientResponse {
                outcome,
                earlier: Vec::new(),
                admitted: Admission {
                    gc_horizon,
                    ..Admission::default()
                },
                shard: None,
            };
            assert_eq!(
                response.updated_metadata(Metadata::default()).deps.base,
                gc_horizon
            );
        }
    }
}
