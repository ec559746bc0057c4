//! The messages that the `Causality` actor receives, and the types of their replies.

use std::sync::Arc;

use tokio::sync::watch;

use super::mailbox::Reply;
use crate::core::causality::metadata::Metadata;
use crate::core::causality::range_state::RangeState;
use crate::core::causality::write::{Dependencies, Value, Version};
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::{Generation, ShardRange, WriteId, Writer};
use crate::core::id::{Address, Key, ShardId};
use crate::core::replication::replica::{Admission, AdmitError, MemberProgress, RequestScope};
use crate::core::sharding::map::MapId;
use crate::core::sharding::slots::SlotSet;
use crate::core::store::{ListQuery, ListResult, StoreSnapshot, StoreSummary};
use crate::core::wire::{
    Digest, Heartbeat, ProgressReport, PushResponse, RepairRequest, RepairResponse, ServingStatus,
    WriteBatch,
};

/// Service → `Causality`: a client's request. It is answered once, by `Causality` or by `Store`. If
/// the client has disconnected before the request is handled, nothing is done.
#[derive(Debug)]
pub struct ClientRequest {
    /// The operation that the client requests.
    pub operation: Operation,
    /// The client's causal metadata: the writes that the request depends on.
    pub metadata: Metadata,
    /// How long the request may wait for missing dependencies, in milliseconds. `None` means the
    /// server's default; 0 means that it is refused at once.
    pub wait_ms: Option<u64>,
    /// Receives the response.
    pub reply: ClientReply,
}

/// The reply channel of a [`ClientRequest`]. It travels with the request to the actor that decides
/// the outcome, and carries the result of the dependency check, which the response needs.
#[derive(Debug)]
pub struct ClientReply {
    sender: Reply<ClientResponse>,
    admitted: Admission,
    shard: Option<ShardId>,
}

/// The response to a [`ClientRequest`].
#[derive(Debug)]
pub struct ClientResponse {
    /// The result of the operation.
    pub outcome: ClientOutcome,
    /// The result of the request's dependency check; the default value if it did not pass one.
    pub admitted: Admission,
    /// The replica's shard when the request passed its dependency check; `None` if it did not pass,
    /// or if the cluster has no shards.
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
        }
    }

    /// Stores the result of the dependency check and the replica's shard, to be sent with the
    /// response.
    pub fn record_admission(&mut self, admitted: Admission, shard: Option<ShardId>) {
        self.admitted = admitted;
        self.shard = shard;
    }

    /// Returns the time against which the request checks whether values have expired.
    pub fn now(&self) -> Timestamp {
        self.admitted.now
    }

    /// Sends the response. If the client has disconnected, the response is dropped, but a write
    /// that was made stays.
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
    /// Returns the metadata to give back to the client: the metadata that it `sent`, plus the
    /// versions that it has just read or written, minus the writes that all members have or that
    /// are lost.
    #[must_use]
    pub fn updated_metadata(&self, sent: Metadata) -> Metadata {
        let observed = self.outcome.observed_version().map(AsRef::as_ref);
        let mut sent = sent;
        if let ClientOutcome::Listed(page) = &self.outcome {
            sent.merge(&page.observed);
        }
        self.admitted.response_metadata(sent, observed)
    }
}

/// An operation that a client can request.
#[derive(Debug, Clone)]
pub enum Operation {
    /// Puts or deletes a key.
    Write(ClientWrite),
    /// Reads a key.
    Get {
        /// The key to read.
        key: Key,
    },
    /// Lists a page of the keys in this replica's shard.
    List {
        /// The prefix, start and size of the page.
        query: ListQuery,
        /// The shard range that the caller expects this replica to own. If it owns another one, the
        /// request is refused with [`ClientRefusal::Moved`].
        shard_range: ShardRange,
    },
    /// Only checks that the dependencies are met. It is used for a request that will fail for
    /// another reason, because the HTTP API must report unmet dependencies before that failure.
    CheckDependencies,
}

/// A client's PUT or DELETE.
#[derive(Debug, Clone)]
pub struct ClientWrite {
    /// The key to write.
    pub key: Key,
    /// The new value; `None` deletes the key.
    pub value: Option<Value>,
    /// The value's time to live in milliseconds; `None` if it never expires.
    pub ttl_ms: Option<u64>,
    /// For a conditional write, the [`read_token`](crate::core::causality::metadata::read_token) (a
    /// hash) of the version that the key must still have. `None` writes unconditionally.
    pub if_unchanged: Option<u64>,
}

impl ClientWrite {
    /// Returns an unconditional DELETE.
    pub fn delete(key: Key) -> Self {
        Self {
            key,
            value: None,
            ttl_ms: None,
            if_unchanged: None,
        }
    }

    /// Returns an unconditional PUT of a value that never expires.
    pub fn put(key: Key, value: Value) -> Self {
        Self {
            value: Some(value),
            ..Self::delete(key)
        }
    }
}

impl Operation {
    /// Returns the keys against which the request's dependencies are checked.
    pub fn subject(&self) -> RequestScope<'_> {
        match self {
            Self::Write(ClientWrite { key, .. }) | Self::Get { key } => RequestScope::Key(key),
            Self::List { .. } => RequestScope::All,
            Self::CheckDependencies => RequestScope::Any,
        }
    }
}

/// The result of a [`ClientRequest`]. It holds the version that the client has read or written, on
/// which the client depends from now on.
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
    /// A list returned this page of keys.
    Listed(ListResult),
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
            | Self::Absent(Some(version))
            | Self::Conflict(Some(version)) => Some(version),
            Self::Absent(None)
            | Self::Conflict(None)
            | Self::Listed(_)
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
    },
    /// The replica has not finished its initial copy of the data, or a list request arrived during
    /// a repair.
    Starting,
    /// An operator has removed this replica from the view.
    Removed,
    /// The replica is shutting down.
    Stopping,
    /// The process was suspended for longer than the client waits. The client may have given up and
    /// made later writes, which this write must not overtake.
    Paused,
    /// This replica does not own the key under its shard map, or its active map changed while the
    /// request waited for dependencies. The caller has to route the request again.
    Moved,
    /// A timestamp in the client's metadata is further ahead of the wall clock than `max-drift-ms`
    /// allows.
    ClockSkew {
        /// The timestamp's lead over the wall clock, in milliseconds.
        ahead_ms: u64,
    },
    /// The store has reached its byte limit, or its disk is full. This refusal applies only to
    /// PUTs.
    StoreFull,
    /// A mailbox is full, or too many requests are waiting for the wall time to be confirmed.
    Overloaded,
}

impl From<AdmitError> for ClientRefusal {
    fn from(error: AdmitError) -> Self {
        match error {
            AdmitError::NotOwner => Self::Moved,
            AdmitError::Unmet(missing) => Self::UnmetDependencies { missing },
        }
    }
}

/// `PeerLink` → `Causality`: delivers a batch of writes that a peer has pushed and its link has
/// accepted.
///
/// [`PushResponse::Admitted`] means that each write was applied, buffered, already known, or
/// dropped and left to a repair. After a refusal none of them was processed.
#[derive(Debug)]
pub struct DeliverBatch {
    /// The writes, all of one writer and in timestamp order.
    pub batch: WriteBatch,
    /// Receives the response for the peer.
    pub reply: Reply<PushResponse>,
}

/// `View` → `Causality`: a peer's heartbeat has arrived, and `View` has accepted its sender.
#[derive(Debug)]
pub struct PeerReported {
    /// The heartbeat, with the peer's clocks, watermark and wall time.
    pub heartbeat: Arc<Heartbeat>,
}

/// `PeerLink` → `Causality`: a repair request that `Causality` sent with `FetchRepair` has ended.
#[derive(Debug)]
pub struct RepairFetched {
    /// The peer that was asked.
    pub from: Address,
    /// This node's generation (run ID) and the request's number, which together identify the
    /// request.
    pub request_id: (Generation, u64),
    /// The peer's response, or a description of the failure. `Ok(None)` means that the request was
    /// not sent, because the link to the peer has not yet worked for long enough to carry data.
    pub result: Result<Option<RepairResponse>, String>,
}

/// Service → `Causality` → `Store`: a peer requests the writes that it lacks.
#[derive(Debug)]
pub struct ReadRepair {
    /// The peer's request.
    pub request: RepairRequest,
    /// Receives the response for the peer.
    pub reply: Reply<RepairResponse>,
}

/// Service → `Causality` → `Store`: requests a summary of the replica's data, for tests and tools.
#[derive(Debug)]
pub struct ReadDigest {
    /// Receives the report. Its clocks and its summary describe the same set of writes.
    pub reply: Reply<DigestReport>,
}

/// The response to [`ReadDigest`].
#[derive(Debug, Clone)]
pub struct DigestReport {
    /// The identity (address, run and shard range) in the IDs of this node's writes; `None` if it
    /// owns no shard.
    pub writer: Option<Writer>,
    /// The vector clocks and watermarks of all slots that this node holds, including slots that it
    /// is handing to new owners or copying for a pending shard map.
    pub range_states: Vec<RangeState>,
    /// The slots that this node owns under the active shard map.
    pub owned_slots: SlotSet,
    /// The time at which a merge (a full comparison of the owners' data) became necessary; `None`
    /// if no merge is pending.
    pub merge_mark: Option<Timestamp>,
    /// The counts, size and hash of the current versions in the owned slots.
    pub summary: StoreSummary,
}

/// Service → `Causality` → `Store`: requests a snapshot of all slots that this replica owns. The
/// reply is dropped unanswered while the replica is not serving or is in the middle of a repair.
#[derive(Debug)]
pub struct ExportSnapshot {
    /// Receives the snapshot.
    pub reply: Reply<StoreSnapshot>,
}

/// Service → `Causality`: asks whether the replica is starting, serving, removed or stopping.
#[derive(Debug)]
pub struct ReadStatus {
    /// Receives the status.
    pub reply: Reply<ServingStatus>,
}

/// `Store` → `Causality`: the store has become full, or has room again.
#[derive(Debug, Clone, Copy)]
pub struct StoreLimitCrossed {
    /// True while the byte limit is reached or the disk is full. PUTs are then refused.
    pub full: bool,
}

/// `Causality` → `Causality`: starts a checkpoint. The tick queues behind the messages that are
/// already in the mailbox, so their writes share that checkpoint.
#[derive(Debug, Clone, Copy)]
pub struct PersistTick;

/// `Store` → `Causality`: the hash of the stored values that a `ComputeDigest` requested.
#[derive(Debug, Clone, Copy)]
pub struct DigestComputed(pub Digest);

/// `Store` → `Causality`: the checkpoint that a `Persist` requested has been written.
#[derive(Debug, Clone)]
pub struct Persisted {
    /// The replication progress that the checkpoint records, which heartbeats may now report.
    pub report: Arc<ProgressReport>,
}

/// `Store` → `Causality`: the number of tombstones has reached `tombstones-max`, or has fallen
/// below it again.
#[derive(Debug, Clone, Copy)]
pub struct TombstoneLimitCrossed {
    /// True if the limit is reached.
    pub full: bool,
}

/// Service or node → `Causality`: waits until a condition holds on all members that are up.
#[derive(Debug)]
pub struct AwaitCondition {
    /// The condition to wait for.
    pub condition: ClusterCondition,
    /// Answered once the condition holds. Dropped unanswered if too many requests are waiting.
    pub reply: Reply<()>,
}

/// `PeerLink` → `Causality`: a peer has acknowledged this node's writes up to a timestamp.
#[derive(Debug, Clone, Copy)]
pub struct PushAcknowledged {
    /// The peer that sent the acknowledgement.
    pub peer: Address,
    /// The writer of the acknowledged writes.
    pub writer: Writer,
    /// The peer has applied all of the writer's writes up to and including this timestamp.
    pub upto: Timestamp,
}

/// Service → `Causality`: asks how many replicas have a write that this node made, and for an
/// update whenever that number grows.
#[derive(Debug)]
pub struct AwaitCopies {
    /// The key that was written; its owners are the replicas that count.
    pub key: Key,
    /// The ID of the write.
    pub write_id: WriteId,
    /// The number of copies to wait for, including this node's.
    pub wanted: usize,
    /// Receives the count whenever it changes. It is dropped once `wanted` replicas, or all owners,
    /// have the write.
    pub copies: watch::Sender<usize>,
}

/// A condition that an [`AwaitCondition`] waits for. Members that are down are ignored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClusterCondition {
    /// Every peer has sent a heartbeat since the request arrived.
    AllHeardFrom,
    /// This shard map, or a later one, is active on every member.
    MapActive(MapId),
    /// Every peer has all writes that this node has, in the slots that both hold.
    WritesReplicated,
}

/// Service → `Causality`: asks for each member's liveness, active shard map and readiness.
#[derive(Debug)]
pub struct ReadMemberProgress {
    /// Receives one entry for each member, including this node, sorted by address.
    pub reply: Reply<Vec<MemberProgress>>,
}

/// Node → `Causality`: stops serving, as the first step of a shutdown.
#[derive(Debug)]
pub struct Drain {
    /// Answered once all waiting client requests have been refused. No write is made after that.
    pub reply: Reply<()>,
}
