//! A client's request to the `Causality` actor, and the possible responses.

use std::sync::Arc;

use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::ShardRange;
use crate::core::id::{Address, Key, ShardId};
use crate::core::metadata::Metadata;
use crate::core::replica::{Admission, AdmitError, RequestScope};
use crate::core::snapshot::PartContents;
use crate::core::store::ReadError;
use crate::core::watch::{Cursor, FeedId, ResetReason, WatchQuery};
pub use crate::core::wire::forward::ClientWrite;
use crate::core::wire::forward::{PartQuery, Wait};
use crate::core::write::patch::PatchError;
use crate::core::write::{Dependencies, Version};
use crate::messages::mailbox::Reply;

/// Service → `Causality`: a client's request. Either `Causality` or `Store` sends the one response.
/// `Causality` skips the request if the client has already disconnected.
#[derive(Debug)]
pub struct ClientRequest {
    /// The operation that the client requests.
    pub operation: Operation,
    /// The client's causal metadata: the writes that the request depends on.
    pub metadata: Metadata,
    /// The wait for missing dependencies. `None` selects the server's default.
    pub wait: Option<Wait>,
    /// Receives the response.
    pub reply: ClientReply,
}

/// The reply channel of a [`ClientRequest`]. Actors pass it along with the request until one of
/// them responds. It also stores the result of the dependency check, which goes into the response.
#[derive(Debug)]
pub struct ClientReply {
    sender: Reply<ClientResponse>,
    admitted: Admission,
    shard: Option<ShardId>,
    /// If set, a write's response does not wait for the disk, and this channel does.
    persisted: Option<Reply<()>>,
    creates_key: bool,
}

/// The response to a [`ClientRequest`].
#[derive(Debug)]
pub struct ClientResponse {
    /// The result of the operation.
    pub outcome: ClientOutcome,
    /// The result of checking the request's causal dependencies. It has the default value if the
    /// request failed that check or never reached it.
    pub admitted: Admission,
    /// The shard that the replica owned when it found the request's dependencies met. `None` if the
    /// request did not pass that check, or if the cluster has no shards.
    pub shard: Option<ShardId>,
}

impl ClientReply {
    /// Wraps the sending end of a reply channel, for a request whose dependencies have not been
    /// checked yet.
    pub fn new(sender: Reply<ClientResponse>) -> Self {
        Self {
            sender,
            admitted: Admission::default(),
            shard: None,
            persisted: None,
            creates_key: false,
        }
    }

    /// Like [`ClientReply::new`], but a write is answered as soon as it is applied, so that the next
    /// one can share its checkpoint. `persisted` is signalled once the write is on disk.
    pub fn before_persisting(sender: Reply<ClientResponse>, persisted: Reply<()>) -> Self {
        Self {
            persisted: Some(persisted),
            ..Self::new(sender)
        }
    }

    /// Removes the channel that waits for the disk in place of the response, if there is one.
    pub fn take_persisted(&mut self) -> Option<Reply<()>> {
        self.persisted.take()
    }

    /// Stores the result of the dependency check and the replica's shard, to be sent with the
    /// response.
    pub fn record_admission(&mut self, admitted: Admission, shard: Option<ShardId>) {
        self.admitted = admitted;
        self.shard = shard;
    }

    /// Returns the result of the dependency check.
    pub fn admission(&self) -> &Admission {
        &self.admitted
    }

    /// Returns the time of the request, which decides whether a value counts as expired.
    pub fn now(&self) -> Timestamp {
        self.admitted.now
    }

    /// Moves the time of a request that has waited since its admission.
    pub fn set_now(&mut self, now: Timestamp) {
        self.admitted.now = now;
    }

    /// Records whether a patch creates its key. The check decides that, as it decides whether the
    /// `ttl` applies: another replica's patch may arrive before the write.
    pub fn set_creates_key(&mut self, creates_key: bool) {
        self.creates_key = creates_key;
    }

    /// True if the check of a patch has found that it creates its key.
    pub fn creates_key(&self) -> bool {
        self.creates_key
    }

    /// Sends the response. If the client has disconnected, this drops the response but does not
    /// undo the client's write.
    pub fn send(self, outcome: ClientOutcome) {
        let _ = self.sender.send(ClientResponse {
            outcome,
            admitted: self.admitted,
            shard: self.shard,
        });
    }

    /// True if the client has disconnected or has stopped waiting.
    pub fn is_closed(&self) -> bool {
        self.sender.is_closed()
    }
}

impl ClientResponse {
    /// Returns the causal metadata for the response. It starts from `sent`, the request's metadata,
    /// and adds the versions that the client has just read or written. It omits lost writes and the
    /// writes that all members already have.
    #[must_use]
    pub fn updated_metadata(&self, sent: Metadata) -> Metadata {
        let observed = self.outcome.observed_version().map(AsRef::as_ref);
        let mut sent = sent;
        match &self.outcome {
            ClientOutcome::Part(part) => {
                sent.merge(&part.observed);
                sent.raise_base(self.admitted.gc_horizon);
            }
            // The key may be absent by a delete whose tombstone is gone.
            ClientOutcome::Absent(None)
            | ClientOutcome::Conflict(None)
            | ClientOutcome::Rejected(_, None) => {
                sent.raise_base(self.admitted.gc_horizon);
            }
            _ => {}
        }
        self.admitted.response_metadata(sent, observed)
    }
}

/// An operation that a client can request.
#[derive(Debug, Clone)]
pub enum Operation {
    /// Puts, patches or deletes a key.
    Write(ClientWrite),
    /// Reads a key.
    Get {
        /// The key to read.
        key: Key,
    },
    /// Reads this replica's part of a snapshot. If the replica owns another shard range than the
    /// query names, the request is refused with [`ClientRefusal::Moved`].
    ReadPart(Box<PartQuery>),
    /// Opens a feed of the changes in this replica's shard. The request's metadata must include the
    /// dependencies of the cursor.
    OpenFeed(Box<FeedStart>),
    /// Checks the request's causal dependencies and does nothing else. The service sends this for
    /// an invalid request, because the HTTP API must report unmet dependencies first.
    CheckDependencies,
}

/// The keys that a new feed follows, and the position at which it starts.
#[derive(Debug, Clone)]
pub struct FeedStart {
    /// The keys to follow.
    pub query: WatchQuery,
    /// The position of the watch.
    pub cursor: Cursor,
    /// The shard range that the caller expects this replica to own. If it owns another one, the
    /// request is refused with [`ClientRefusal::Moved`].
    pub shard_range: ShardRange,
}

impl Operation {
    /// Returns the keys that the operation concerns, for use in the dependency check.
    pub fn subject(&self) -> RequestScope<'_> {
        match self {
            Self::Write(ClientWrite { key, .. }) | Self::Get { key } => RequestScope::Key(key),
            Self::ReadPart(_) | Self::OpenFeed(_) => RequestScope::All,
            Self::CheckDependencies => RequestScope::Any,
        }
    }
}

/// The result of a [`ClientRequest`]. Most variants hold the version that the client has read or
/// written. That version becomes one of the client's causal dependencies.
#[derive(Debug)]
pub enum ClientOutcome {
    /// A PUT created the key.
    Created(Arc<Version>),
    /// A PUT replaced the key's value.
    Replaced(Arc<Version>),
    /// A DELETE removed the key; the version is the new tombstone.
    Deleted(Arc<Version>),
    /// A GET found the key.
    Found(Arc<Version>),
    /// A GET or DELETE found no value. Holds the tombstone or expired version, if one is stored.
    Absent(Option<Arc<Version>>),
    /// A conditional write found that the key has changed since the client read it. Holds the key's
    /// current version, if any. Nothing was written.
    Conflict(Option<Arc<Version>>),
    /// A patch was written.
    Patched {
        /// The key afterwards, under the patch's write ID. It has a value only for a counter.
        state: Arc<Version>,
        /// True if the key did not exist before, and exists afterwards.
        is_created: bool,
    },
    /// The key does not take a patch. Holds the key's state, if any. Nothing was written.
    Rejected(PatchError, Option<Arc<Version>>),
    /// `Store` has read a part of a snapshot.
    Part(Box<PartContents>),
    /// `Store` has opened this feed.
    FeedOpened(FeedId),
    /// The replica cannot continue from the cursor, and has opened no feed.
    CursorRejected(ResetReason),
    /// The dependencies of an [`Operation::CheckDependencies`] are met.
    DependenciesMet,
    /// The request was refused; nothing was written.
    Refused(ClientRefusal),
}

impl ClientOutcome {
    /// Returns the version that the client has read or written, if there is one.
    pub fn observed_version(&self) -> Option<&Arc<Version>> {
        match self {
            Self::Created(version)
            | Self::Replaced(version)
            | Self::Deleted(version)
            | Self::Found(version)
            | Self::Patched { state: version, .. }
            | Self::Rejected(_, Some(version))
            | Self::Absent(Some(version))
            | Self::Conflict(Some(version)) => Some(version),
            Self::Absent(None)
            | Self::Conflict(None)
            | Self::Rejected(_, None)
            | Self::Part(_)
            | Self::FeedOpened(_)
            | Self::CursorRejected(_)
            | Self::DependenciesMet
            | Self::Refused(_) => None,
        }
    }
}

/// Why a request was refused. In every case nothing was written.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ClientRefusal {
    /// The client depends on writes that this replica has not applied.
    UnmetDependencies {
        /// The dependencies that are missing.
        missing: Dependencies,
        /// True if all of them are on their way over steady links.
        on_their_way: bool,
    },
    /// The replica has not finished its initial copy of the data. Lists and feeds also get this
    /// refusal while the store builds its first key index.
    Starting,
    /// An operator has removed this replica from the view (the list of live nodes).
    Removed,
    /// The replica is shutting down.
    Stopping,
    /// The server process was suspended for longer than the client was willing to wait. The client
    /// may have given up and written a newer value, which this write must not overwrite.
    Paused,
    /// The caller has to route the request again. Either this replica does not own the key, or the
    /// shard map changed while the request waited for its dependencies.
    Moved,
    /// A timestamp in the client's metadata is further ahead of the wall clock than `max-drift-ms`
    /// allows.
    ClockSkew {
        /// How far the client's timestamp is ahead of the wall clock, in milliseconds.
        ahead_ms: u64,
    },
    /// The store has reached its byte limit, or its disk is full. This refusal applies only to
    /// writes that add data.
    StoreFull,
    /// The node's disk does not complete its work. This refusal applies only to writes.
    DiskHung,
    /// An actor's mailbox is full, the replica has too many feeds, or too many requests are waiting
    /// while the node checks its wall clock against its peers' clocks.
    Overloaded,
    /// The values of the requested keys exceed this number of bytes.
    ValuesTooLarge(usize),
    /// A patch needs a higher level, and these members have no link in a version that has it.
    LevelBlocked(Vec<Address>),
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

impl From<ReadError> for ClientRefusal {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::NoIndex => Self::Starting,
            ReadError::TooLarge(limit) => Self::ValuesTooLarge(limit),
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
            ClientOutcome::Absent(None),
            ClientOutcome::Conflict(None),
            empty_part,
        ] {
            let response = ClientResponse {
                outcome,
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
