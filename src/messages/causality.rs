//! The messages that the `Causality` actor receives, and the types of their replies.

use std::sync::Arc;

use tokio::sync::watch;

use super::mailbox::Reply;
use crate::core::causality::metadata::Metadata;
use crate::core::causality::range_state::RangeState;
use crate::core::causality::write::{Dependencies, Value, Version};
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::{Generation, Member, ShardRange, WriteId, Writer};
use crate::core::id::{Address, Key, ShardId};
use crate::core::replication::persistence::DiskRoom;
use crate::core::replication::replica::{
    Admission, AdmitError, CatchUpStatus, MemberProgress, RequestScope,
};
use crate::core::sharding::map::MapId;
use crate::core::sharding::slots::SlotSet;
use crate::core::store::{ListQuery, ListResult, StoreSnapshot, StoreSummary};
use crate::core::watch::{Cursor, FeedId, ResetReason, WatchQuery};
use crate::core::wire::forward::Wait;
use crate::core::wire::{
    Digest, Heartbeat, ProgressReport, PushResponse, RepairRequest, RepairResponse, ServingStatus,
    WriteBatch,
};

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
        }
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

/// A client's PUT or DELETE.
#[derive(Debug, Clone)]
pub struct ClientWrite {
    /// The key to write.
    pub key: Key,
    /// The new value; `None` deletes the key.
    pub value: Option<Value>,
    /// The value's time to live in milliseconds; `None` if it never expires.
    pub ttl_ms: Option<u64>,
    /// Makes the write conditional: the key's current version must still have this hash, its
    /// [`read_token`](crate::core::causality::metadata::read_token). `None` writes unconditionally.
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
    /// Returns the keys that the operation concerns, for use in the dependency check.
    pub fn subject(&self) -> RequestScope<'_> {
        match self {
            Self::Write(ClientWrite { key, .. }) | Self::Get { key } => RequestScope::Key(key),
            Self::List { .. } | Self::OpenFeed(_) => RequestScope::All,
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
    /// A list request returned this page of keys.
    Listed(ListResult),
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
            | Self::Absent(Some(version))
            | Self::Conflict(Some(version)) => Some(version),
            Self::Absent(None)
            | Self::Conflict(None)
            | Self::Listed(_)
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
    /// The replica has not finished its initial copy of the data. A list request also gets this
    /// refusal during a repair. Lists and feeds get it while the store builds its first key index.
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
    /// PUTs.
    StoreFull,
    /// An actor's mailbox is full, the replica has too many feeds, or too many requests are waiting
    /// while the node checks its wall clock against its peers' clocks.
    Overloaded,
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

/// `PeerLink` → `Causality`: delivers a batch of writes that a peer has sent to this node.
///
/// The response [`PushResponse::Admitted`] means that `Causality` has handled every write. It
/// applied the write, buffered it, already had it, or dropped it for a later repair to fetch. A
/// refusal means that `Causality` handled none of the writes.
#[derive(Debug)]
pub struct DeliverBatch {
    /// The writes, in timestamp order. They all come from the same writer.
    pub batch: WriteBatch,
    /// Receives the response for the peer.
    pub reply: Reply<PushResponse>,
}

/// `View` → `Causality`: passes on a heartbeat that came from the current run of a cluster member.
#[derive(Debug)]
pub struct PeerReported {
    /// The heartbeat, with the peer's clocks, watermark and wall time.
    pub heartbeat: Arc<Heartbeat>,
}

/// `PeerLink` → `Causality`: reports the result of a `FetchRepair`, which asked a peer for the
/// writes that this node lacks.
#[derive(Debug)]
pub struct RepairFetched {
    /// The peer that was asked.
    pub from: Address,
    /// This node's generation (run ID) and the request's number, which together identify the
    /// request.
    pub request_id: (Generation, u64),
    /// The peer's response, or a description of the failure. `Ok(None)` means that `PeerLink` did
    /// not send the request, because the peer has not been reachable for long enough.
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
    /// The writer that this node puts in the IDs of its writes: its address, run and shard range.
    /// `None` if the node owns no shard.
    pub writer: Option<Writer>,
    /// The replication progress (vector clock and watermark) of every slot that this node holds.
    /// This includes the slots that a reshard is moving to or from this node.
    pub range_states: Vec<RangeState>,
    /// The slots that this node owns under the active shard map.
    pub owned_slots: SlotSet,
    /// The slots that this node keeps only until their new owners have them.
    pub handoff_slots: SlotSet,
    /// The time at which it became necessary for the owners to merge, that is, to compare all their
    /// data. `None` if no merge is pending.
    pub merge_mark: Option<Timestamp>,
    /// The forgotten members that the cluster still tries to contact. They may have other writes.
    pub probed_members: Vec<Member>,
    /// The key counts, total size and hash of the data that this node owns.
    pub summary: StoreSummary,
}

/// Service → `Causality` → `Store`: requests a snapshot of all keys that this replica owns. If the
/// replica is not serving or is in the middle of a repair, `Causality` drops the reply channel.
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

/// Service → `Causality`: asks whether the node has caught up since its start.
#[derive(Debug)]
pub struct ReadCatchUp {
    /// Receives the status as of the last heartbeat tick.
    pub reply: Reply<CatchUpStatus>,
}

/// `Store` → `Causality`: the store has become full, or has room again.
#[derive(Debug, Clone, Copy)]
pub struct StoreLimitCrossed {
    /// True while the byte limit is reached or the disk is full. PUTs are then refused.
    pub full: bool,
}

/// `Causality` → `Causality`: starts saving a checkpoint to disk. `Causality` first handles the
/// messages that are already in its mailbox, so one checkpoint covers all their writes.
#[derive(Debug, Clone, Copy)]
pub struct PersistTick;

/// `Store` → `Causality`: the response to `ComputeDigest`. It holds the hash of the stored values.
#[derive(Debug, Clone, Copy)]
pub struct DigestComputed(pub Digest);

/// `Store` → `Causality`: the response to `Persist`. `Store` has written the checkpoint to disk.
#[derive(Debug, Clone)]
pub struct Persisted {
    /// The replication progress as of the checkpoint. Heartbeats may now report it to peers.
    pub report: Arc<ProgressReport>,
    /// The room that the disk has for further values.
    pub room: DiskRoom,
    /// True if log compaction needs another checkpoint, even if no data changes.
    pub is_compacting: bool,
}

/// `Store` → `Causality`: the number of tombstones has reached `tombstones-max`, or has fallen
/// below it again.
#[derive(Debug, Clone, Copy)]
pub struct TombstoneLimitCrossed {
    /// True if the number of tombstones is at or above `tombstones-max`.
    pub full: bool,
}

/// Service or node → `Causality`: waits until a condition holds on all members that are up.
#[derive(Debug)]
pub struct AwaitCondition {
    /// The condition to wait for.
    pub condition: ClusterCondition,
    /// Receives a reply once the condition holds. If too many requests are already waiting,
    /// `Causality` drops this channel without a reply.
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

/// Service → `Causality`: subscribes to the number of replicas that have one of this node's writes.
#[derive(Debug)]
pub struct AwaitCopies {
    /// The key that was written. Only replicas that own this key are counted.
    pub key: Key,
    /// The ID of the write.
    pub write_id: WriteId,
    /// The number of copies to wait for, including this node's.
    pub wanted: usize,
    /// Receives the number of replicas that have the write, whenever it changes. `Causality` drops
    /// this sender once `wanted` replicas, or all of the key's owners, have the write.
    pub copies: watch::Sender<usize>,
}

/// A condition that an [`AwaitCondition`] waits for. Members that are down are ignored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClusterCondition {
    /// Every peer has sent a heartbeat since the request arrived.
    AllHeardFrom,
    /// This shard map, or a later one, is active on every member.
    MapActive(MapId),
    /// Every peer has all of the writes that this node has, for the keys that both nodes store.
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
    /// Receives a reply once `Causality` has refused all waiting client requests. The node makes no
    /// writes after that.
    pub reply: Reply<()>,
}
