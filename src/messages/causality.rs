//! To `Causality`, the ordering point.

use std::sync::Arc;

use tokio::sync::watch;

use super::mailbox::Reply;
use super::store::CheckCondition;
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

/// http → `Causality`: a client's request. Answered exactly once, by whichever actor decides it. If the client has gone before it is its turn,
/// nothing is done.
#[derive(Debug)]
pub struct ClientRequest {
    /// What is asked for.
    pub operation: Operation,
    /// What the client has observed.
    pub metadata: Metadata,
    /// How long the request may be parked when that is not met here, in milliseconds; `None` takes
    /// the server's default, 0 refuses at once.
    pub wait_ms: Option<u64>,
    /// Gets the outcome.
    pub reply: ClientReply,
}

/// Where a client's outcome goes.
#[derive(Debug)]
pub struct ClientReply {
    sender: Reply<ClientResponse>,
    admitted: Admission,
    shard: Option<ShardId>,
}

/// What a client is answered by.
#[derive(Debug)]
pub struct ClientResponse {
    /// What became of its request.
    pub outcome: ClientOutcome,
    /// What the replica knew when it admitted the request.
    pub admitted: Admission,
    /// The shard of the key by the map that the replica went by; `None` without shards.
    pub shard: Option<ShardId>,
}

impl ClientReply {
    /// A reply to whoever has the other end.
    pub fn new(to: Reply<ClientResponse>) -> Self {
        Self {
            sender: to,
            admitted: Admission::default(),
            shard: None,
        }
    }

    /// The request was admitted by a replica that knows this, and keeps this shard.
    pub fn record_admission(&mut self, admitted: Admission, shard: Option<ShardId>) {
        self.admitted = admitted;
        self.shard = shard;
    }

    /// Returns the time at which the request is evaluated.
    pub fn now(&self) -> Timestamp {
        self.admitted.now
    }

    /// Answers. A client that has gone by now misses its answer; what was done stays.
    pub fn send(self, outcome: ClientOutcome) {
        let _ = self.sender.send(ClientResponse {
            outcome,
            admitted: self.admitted,
            shard: self.shard,
        });
    }

    /// Whether the client has gone.
    pub fn is_closed(&self) -> bool {
        self.sender.is_closed()
    }
}

impl ClientResponse {
    /// The client's new metadata, after the one that it `sent`.
    #[must_use]
    pub fn updated_metadata(&self, sent: Metadata) -> Metadata {
        let seen = self.outcome.observed_version().map(AsRef::as_ref);
        let mut sent = sent;
        if let ClientOutcome::Listed(page) = &self.outcome {
            sent.merge(&page.observed);
        }
        self.admitted.response_metadata(sent, seen)
    }
}

/// What a client asks for.
#[derive(Debug, Clone)]
pub enum Operation {
    /// Write, or delete.
    Write(ClientWrite),
    /// Read.
    Get {
        /// Where.
        key: Key,
    },
    /// Name the keys that this replica keeps.
    List {
        /// Which.
        query: ListQuery,
        /// Of which shard the client's node takes it to be a member.
        shard_range: ShardRange,
    },
    /// Nothing but the check of the metadata: for a request that will be refused for another reason,
    /// which the contract reports only after this one.
    CheckDependencies,
}

/// A client's write.
#[derive(Debug, Clone)]
pub struct ClientWrite {
    /// Where.
    pub key: Key,
    /// What is to be there; nothing by a DELETE.
    pub value: Option<Value>,
    /// How long, in milliseconds, if not for ever.
    pub ttl_ms: Option<u64>,
    /// What the key has to have still, by [`reading`](crate::core::causality::metadata::reading), if that matters.
    pub if_unchanged: Option<u64>,
}

impl ClientWrite {
    /// A DELETE, whatever the key has.
    pub fn delete(key: Key) -> Self {
        Self {
            key,
            value: None,
            ttl_ms: None,
            if_unchanged: None,
        }
    }

    /// A PUT, whatever the key has.
    pub fn put(key: Key, value: Value) -> Self {
        Self {
            value: Some(value),
            ..Self::delete(key)
        }
    }
}

impl Operation {
    /// What it is about.
    pub fn subject(&self) -> RequestScope<'_> {
        match self {
            Self::Write(ClientWrite { key, .. }) | Self::Get { key } => RequestScope::Key(key),
            Self::List { .. } => RequestScope::All,
            Self::CheckDependencies => RequestScope::Any,
        }
    }
}

/// What became of a [`ClientRequest`], with the version that the client has read or made, and so depends on from now on.
#[derive(Debug)]
pub enum ClientOutcome {
    /// PUT of a key that did not exist.
    Created(Arc<Version>),
    /// PUT of a key that existed.
    Replaced(Arc<Version>),
    /// DELETE of a key that existed.
    Deleted(Arc<Version>),
    /// GET of a key that exists.
    Found(Arc<Version>),
    /// GET or DELETE of a key that does not exist; with its tombstone, if there is one.
    Absent(Option<Arc<Version>>),
    /// PUT or DELETE of a key that is not as the client has read it; with what it has now. Nothing was done.
    Conflict(Option<Arc<Version>>),
    /// A page of keys.
    Listed(ListResult),
    /// The answer to [`Operation::Check`].
    DependenciesMet,
    /// Nothing was done.
    Refused(ClientRefusal),
}

impl ClientOutcome {
    /// The version that the client has read or made.
    pub fn observed_version(&self) -> Option<&Arc<Version>> {
        match self {
            Self::Created(seen)
            | Self::Replaced(seen)
            | Self::Deleted(seen)
            | Self::Found(seen)
            | Self::Absent(Some(seen))
            | Self::Conflict(Some(seen)) => Some(seen),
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
    /// This replica has not seen these writes, of which the client has.
    UnmetDependencies {
        /// What it lacks.
        missing: Dependencies,
    },
    /// Not caught up yet.
    Starting,
    /// An operator took this replica out of the view.
    Removed,
    /// On its way out.
    Stopping,
    /// It had stood still for longer than the client waits, which may have written anew by now.
    Paused,
    /// The key is not of this replica's shard by the map that it goes by; whoever routed the request goes by another one.
    Moved,
    /// The stamp in a write's metadata is further ahead of the wall clock than allowed.
    ClockSkew {
        /// By how much it is ahead, in milliseconds.
        ahead_ms: u64,
    },
    /// The store is over its byte limit (PUT alone).
    StoreFull,
    /// Too much waits.
    Overloaded,
}

impl From<AdmitError> for ClientRefusal {
    fn from(unready: AdmitError) -> Self {
        match unready {
            AdmitError::NotOwner => Self::Moved,
            AdmitError::Unmet(missing) => Self::UnmetDependencies { missing },
        }
    }
}

/// `PeerLink` → `Causality`: a batch came in over a steady link. After the answer its writes are
/// applied, parked, known or dropped ([`PushAnswer::Admitted`]), or none was taken.
#[derive(Debug)]
pub struct DeliverBatch {
    /// The writes.
    pub batch: WriteBatch,
    /// Gets the answer for the peer.
    pub reply: Reply<PushResponse>,
}

/// `View` → `Causality`: a heartbeat came in, of a node that is to be heeded.
#[derive(Debug)]
pub struct PeerReported {
    /// It.
    pub heartbeat: Arc<Heartbeat>,
}

/// `PeerLink` → `Causality`: the join that was asked for has ended.
#[derive(Debug)]
pub struct RepairFetched {
    /// From whom.
    pub from: Address,
    /// By which request, of which life.
    pub request_id: (Generation, u64),
    /// What it has brought, or in words why nothing. None if nobody was asked, since the link to it is not steady yet.
    pub result: Result<Option<RepairResponse>, String>,
}

/// http → `Causality` → `Store`: a peer asks for what it lacks.
#[derive(Debug)]
pub struct ReadRepair {
    /// The peer's request.
    pub request: RepairRequest,
    /// Gets the answer for the peer.
    pub reply: Reply<RepairResponse>,
}

/// http → `Causality` → `Store`: what this replica has, for tests and tools.
#[derive(Debug)]
pub struct ReadDigest {
    /// Gets the report, of one consistent cut.
    pub reply: Reply<DigestReport>,
}

/// Answer to [`ReadDigest`].
#[derive(Debug, Clone)]
pub struct DigestReport {
    /// In which stream it writes, if it keeps anything.
    pub writer: Option<Writer>,
    /// What it has, of what it is to keep and of what it keeps no longer, too.
    pub range_states: Vec<RangeState>,
    /// What it keeps.
    pub owned_slots: SlotSet,
    /// Its merge mark, if a merge is pending.
    pub merge_mark: Option<Timestamp>,
    /// Sizes and fingerprint of the winners there.
    pub summary: StoreSummary,
}

/// http → `Causality` → `Store`: all that this replica keeps. Dropped unanswered while it lacks something.
#[derive(Debug)]
pub struct ExportSnapshot {
    /// Gets it.
    pub reply: Reply<StoreSnapshot>,
}

/// http → `Causality`: what this replica does for clients.
#[derive(Debug)]
pub struct ReadStatus {
    /// Gets the status.
    pub reply: Reply<ServingStatus>,
}

/// `Store` → `Causality`: the key has what this write wants it to have, so it is to be made.
#[derive(Debug)]
pub struct ConditionConfirmed(pub CheckCondition);

/// `Store` → `Causality`: the store has gone over its byte limit, or is below it again.
#[derive(Debug, Clone, Copy)]
pub struct StoreLimitCrossed {
    /// Whether it is over.
    pub full: bool,
}

/// `Causality` → `Causality`: what has changed by now is to be saved.
#[derive(Debug, Clone, Copy)]
pub struct PersistTick;

/// `Store` → `Causality`: the digest that `ComputeDigest` asked for.
#[derive(Debug, Clone, Copy)]
pub struct DigestComputed(pub Digest);

/// `Store` → `Causality`: the save that was asked for is done.
#[derive(Debug, Clone)]
pub struct Persisted {
    /// What the replica has and has promised by that.
    pub report: Arc<ProgressReport>,
}

/// `Store` → `Causality`: there are as many tombstones as are kept for members that are down, or fewer again.
#[derive(Debug, Clone, Copy)]
pub struct TombstoneLimitCrossed {
    /// Whether there are as many.
    pub full: bool,
}

/// http or node → `Causality`: to be told once something is so of all nodes in the view.
#[derive(Debug)]
pub struct AwaitCondition {
    /// What.
    pub condition: ClusterCondition,
    /// Told then. Dropped where too many wait already.
    pub reply: Reply<()>,
}

/// `PeerLink` → `Causality`: a peer has all of a stream of this node up to there.
#[derive(Debug, Clone, Copy)]
pub struct PushAcknowledged {
    /// Who.
    pub peer: Address,
    /// Which stream.
    pub writer: Writer,
    /// Up to where.
    pub upto: Timestamp,
}

/// http → `Causality`: to be told how many replicas have a write that was made here.
#[derive(Debug)]
pub struct AwaitCopies {
    /// Where.
    pub key: Key,
    /// Which.
    pub write_id: WriteId,
    /// How many are enough; then, or when there are no more to come, the other end is dropped.
    pub wanted: usize,
    /// Told each time that there are more.
    pub copies: watch::Sender<usize>,
}

/// What an [`Await`] waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClusterCondition {
    /// Each has been heard since now.
    AllHeardFrom,
    /// This map, or a later one, is in force.
    MapActive(MapId),
    /// They have all that this node has written.
    WritesReplicated,
}

/// http → `Causality`: how far the others are.
#[derive(Debug)]
pub struct ReadMemberProgress {
    /// Gets the report, this node included, sorted by address.
    pub reply: Reply<Vec<MemberProgress>>,
}

/// node → `Causality`: answer no more clients. After the answer all parked requests are answered
/// and no write will be made.
#[derive(Debug)]
pub struct Drain {
    /// Answered when that holds.
    pub reply: Reply<()>,
}
