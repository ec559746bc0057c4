//! To `Causality`, the ordering point.

use std::sync::Arc;

use tokio::sync::watch;

use super::mailbox::Reply;
use super::store::Probe;
use crate::core::causality::metadata::Metadata;
use crate::core::causality::range_state::RangeState;
use crate::core::causality::write::{Past, Value, Version};
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::{Generation, Group, Name, Stream};
use crate::core::id::{Address, Key, ShardId};
use crate::core::replication::replica::{Admitted, Standing, Subject, Unready};
use crate::core::sharding::map::MapId;
use crate::core::sharding::slots::Slots;
use crate::core::store::{Listed, Snapshot, Summary, Wanted};
use crate::core::wire::{
    Batch, Digest, Heartbeat, JoinAnswer, JoinRequest, PushAnswer, Report, Status,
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
    to: Reply<Answer>,
    admitted: Admitted,
    shard: Option<ShardId>,
}

/// What a client is answered by.
#[derive(Debug)]
pub struct Answer {
    /// What became of its request.
    pub outcome: Outcome,
    /// What the replica knew when it admitted the request.
    pub admitted: Admitted,
    /// The shard of the key by the map that the replica went by; `None` without shards.
    pub shard: Option<ShardId>,
}

impl ClientReply {
    /// A reply to whoever has the other end.
    pub fn new(to: Reply<Answer>) -> Self {
        Self {
            to,
            admitted: Admitted::default(),
            shard: None,
        }
    }

    /// The request was admitted by a replica that knows this, and keeps this shard.
    pub fn admit(&mut self, admitted: Admitted, shard: Option<ShardId>) {
        self.admitted = admitted;
        self.shard = shard;
    }

    /// Returns the time at which the request is evaluated.
    pub fn now(&self) -> Timestamp {
        self.admitted.now
    }

    /// Answers. A client that has gone by now misses its answer; what was done stays.
    pub fn send(self, outcome: Outcome) {
        let _ = self.to.send(Answer {
            outcome,
            admitted: self.admitted,
            shard: self.shard,
        });
    }

    /// Whether the client has gone.
    pub fn is_closed(&self) -> bool {
        self.to.is_closed()
    }
}

impl Answer {
    /// The client's new metadata, after the one that it `sent`.
    #[must_use]
    pub fn metadata(&self, sent: Metadata) -> Metadata {
        let seen = self.outcome.seen().map(AsRef::as_ref);
        let mut sent = sent;
        if let Outcome::Listed(page) = &self.outcome {
            sent.merge(&page.seen);
        }
        self.admitted.settle(sent, seen)
    }
}

/// What a client asks for.
#[derive(Debug, Clone)]
pub enum Operation {
    /// Write, or delete.
    Change(Change),
    /// Read.
    Get {
        /// Where.
        key: Key,
    },
    /// Name the keys that this replica keeps.
    List {
        /// Which.
        wanted: Wanted,
        /// Of which shard the client's node takes it to be a member.
        of: Group,
    },
    /// Nothing but the check of the metadata: for a request that will be refused for another reason,
    /// which the contract reports only after this one.
    Check,
}

/// A client's write.
#[derive(Debug, Clone)]
pub struct Change {
    /// Where.
    pub key: Key,
    /// What is to be there; nothing by a DELETE.
    pub value: Option<Value>,
    /// How long, in milliseconds, if not for ever.
    pub ttl_ms: Option<u64>,
    /// What the key has to have still, by [`reading`](crate::core::causality::metadata::reading), if that matters.
    pub unchanged: Option<u64>,
}

impl Change {
    /// A DELETE, whatever the key has.
    pub fn delete(key: Key) -> Self {
        Self {
            key,
            value: None,
            ttl_ms: None,
            unchanged: None,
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
    pub fn subject(&self) -> Subject<'_> {
        match self {
            Self::Change(Change { key, .. }) | Self::Get { key } => Subject::Key(key),
            Self::List { .. } => Subject::All,
            Self::Check => Subject::Any,
        }
    }
}

/// What became of a [`ClientRequest`], with the version that the client has read or made, and so depends on from now on.
#[derive(Debug)]
pub enum Outcome {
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
    Changed(Option<Arc<Version>>),
    /// A page of keys.
    Listed(Listed),
    /// The answer to [`Operation::Check`].
    Met,
    /// Nothing was done.
    Refused(Refusal),
}

impl Outcome {
    /// The version that the client has read or made.
    pub fn seen(&self) -> Option<&Arc<Version>> {
        match self {
            Self::Created(seen)
            | Self::Replaced(seen)
            | Self::Deleted(seen)
            | Self::Found(seen)
            | Self::Absent(Some(seen))
            | Self::Changed(Some(seen)) => Some(seen),
            Self::Absent(None)
            | Self::Changed(None)
            | Self::Listed(_)
            | Self::Met
            | Self::Refused(_) => None,
        }
    }
}

/// Why a request was refused. In every case nothing was written.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Refusal {
    /// This replica has not seen these writes, of which the client has.
    Unmet {
        /// What it lacks.
        missing: Past,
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

impl From<Unready> for Refusal {
    fn from(unready: Unready) -> Self {
        match unready {
            Unready::Moved => Self::Moved,
            Unready::Unmet(missing) => Self::Unmet { missing },
        }
    }
}

/// `PeerLink` → `Causality`: a batch came in over a steady link. After the answer its writes are
/// applied, parked, known or dropped ([`PushAnswer::Admitted`]), or none was taken.
#[derive(Debug)]
pub struct Deliver {
    /// The writes.
    pub batch: Batch,
    /// Gets the answer for the peer.
    pub reply: Reply<PushAnswer>,
}

/// `View` → `Causality`: a heartbeat came in, of a node that is to be heeded.
#[derive(Debug)]
pub struct PeerReported {
    /// It.
    pub heartbeat: Arc<Heartbeat>,
}

/// `PeerLink` → `Causality`: the join that was asked for has ended.
#[derive(Debug)]
pub struct JoinEnded {
    /// From whom.
    pub from: Address,
    /// By which request, of which life.
    pub number: (Generation, u64),
    /// What it has brought, or in words why nothing. None if nobody was asked, since the link to it is not steady yet.
    pub result: Result<Option<JoinAnswer>, String>,
}

/// http → `Causality` → `Store`: a peer asks for what it lacks.
#[derive(Debug)]
pub struct ReadJoin {
    /// The peer's request.
    pub request: JoinRequest,
    /// Gets the answer for the peer.
    pub reply: Reply<JoinAnswer>,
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
    pub stream: Option<Stream>,
    /// What it has, of what it is to keep and of what it keeps no longer, too.
    pub range_states: Vec<RangeState>,
    /// What it keeps.
    pub kept: Slots,
    /// Its merge mark, if a merge is pending.
    pub merge_mark: Option<Timestamp>,
    /// Sizes and fingerprint of the winners there.
    pub summary: Summary,
}

/// http → `Causality` → `Store`: all that this replica keeps. Dropped unanswered while it lacks something.
#[derive(Debug)]
pub struct Export {
    /// Gets it.
    pub reply: Reply<Snapshot>,
}

/// http → `Causality`: what this replica does for clients.
#[derive(Debug)]
pub struct ReadStatus {
    /// Gets the status.
    pub reply: Reply<Status>,
}

/// `Store` → `Causality`: the key has what this write wants it to have, so it is to be made.
#[derive(Debug)]
pub struct Confirmed(pub Probe);

/// `Store` → `Causality`: the store has gone over its byte limit, or is below it again.
#[derive(Debug, Clone, Copy)]
pub struct StoreFilled {
    /// Whether it is over.
    pub full: bool,
}

/// `Causality` → `Causality`: what has changed by now is to be saved.
#[derive(Debug, Clone, Copy)]
pub struct SaveDue;

/// `Store` → `Causality`: the digest that `ComputeDigest` asked for.
#[derive(Debug, Clone, Copy)]
pub struct DigestComputed(pub Digest);

/// `Store` → `Causality`: the save that was asked for is done.
#[derive(Debug, Clone)]
pub struct Saved {
    /// What the replica has and has promised by that.
    pub report: Arc<Report>,
}

/// `Store` → `Causality`: there are as many tombstones as are kept for members that are down, or fewer again.
#[derive(Debug, Clone, Copy)]
pub struct TombstonesFilled {
    /// Whether there are as many.
    pub full: bool,
}

/// http or node → `Causality`: to be told once something is so of all nodes in the view.
#[derive(Debug)]
pub struct Await {
    /// What.
    pub what: Everywhere,
    /// Told then. Dropped where too many wait already.
    pub reply: Reply<()>,
}

/// `PeerLink` → `Causality`: a peer has all of a stream of this node up to there.
#[derive(Debug, Clone, Copy)]
pub struct Copied {
    /// Who.
    pub by: Address,
    /// Which stream.
    pub stream: Stream,
    /// Up to where.
    pub upto: Timestamp,
}

/// http → `Causality`: to be told how many replicas have a write that was made here.
#[derive(Debug)]
pub struct AwaitCopies {
    /// Where.
    pub key: Key,
    /// Which.
    pub name: Name,
    /// How many are enough; then, or when there are no more to come, the other end is dropped.
    pub wanted: usize,
    /// Told each time that there are more.
    pub copies: watch::Sender<usize>,
}

/// What an [`Await`] waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Everywhere {
    /// Each has been heard since now.
    Alive,
    /// This map, or a later one, is in force.
    InForce(MapId),
    /// They have all that this node has written.
    Written,
}

/// http → `Causality`: how far the others are.
#[derive(Debug)]
pub struct ReadStanding {
    /// Gets the report, this node included, sorted by address.
    pub reply: Reply<Vec<Standing>>,
}

/// node → `Causality`: answer no more clients. After the answer all parked requests are answered
/// and no write will be made.
#[derive(Debug)]
pub struct Drain {
    /// Answered when that holds.
    pub reply: Reply<()>,
}
