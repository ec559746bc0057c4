//! The errors of the service layer.

use crate::core::id::{Address, ShardId};
use crate::core::wire::WireError;
use crate::core::wire::envelope::Rejection;
use crate::core::wire::forward::{InvalidRequest, OwnerError};
use crate::core::write::Dependencies;
use crate::messages::causality::ClientRefusal;
use crate::messages::mailbox::MailboxError;
use crate::status::capacity::Shortfall;

/// The reason why a client's or operator's request failed.
///
/// A failed read or write changed nothing, unless [`ServiceError::may_have_applied`] is true.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ServiceError {
    /// The client's request is malformed.
    #[error("invalid request: {0:?}")]
    Invalid(InvalidRequest),
    /// The replica has not yet applied all writes that the client's metadata names.
    #[error("causal dependencies are not met")]
    UnmetDependencies {
        /// The dependencies that the replica lacks.
        missing: Dependencies,
        /// True if all of them are on their way to the replica over steady links.
        on_their_way: bool,
    },
    /// The replica has not finished its bootstrap (the initial copying of data from its peers).
    #[error("the replica is starting")]
    Starting,
    /// An operator removed this node from the view (the list of live nodes).
    #[error("the node was removed from the view")]
    Removed,
    /// This node is shutting down.
    #[error("the node is shutting down")]
    Stopping,
    /// The replica's process was suspended for so long that the client may have given up.
    #[error("the replica was paused")]
    Paused,
    /// The shard map changed while the request was being routed.
    #[error("the shard map changed")]
    Moved,
    /// The timestamp in a write's metadata is too far ahead of the replica's wall clock.
    #[error("the metadata is {ahead_ms} ms ahead of the wall clock")]
    ClockSkew {
        /// How far the timestamp is ahead of the replica's wall clock, in milliseconds.
        ahead_ms: u64,
    },
    /// The store is over its byte limit and accepts no PUT.
    #[error("the store is full")]
    StoreFull,
    /// This node's disk does not complete its work, so the node accepts no write.
    #[error("the disk hangs")]
    DiskHung,
    /// An actor's mailbox is full, or too many requests are already waiting.
    #[error("overloaded")]
    Overloaded,
    /// The values of a batch read exceed this number of bytes.
    #[error("the values exceed {0} bytes")]
    ValuesTooLarge(usize),
    /// A batch read has used up its rounds.
    #[error("the keys change too quickly for a snapshot")]
    NoSnapshot,
    /// These owners run a release that lacks the operation, and no other owner can execute it.
    #[error("some owners must be upgraded")]
    OutdatedOwners(Vec<Address>),
    /// The level cannot rise, because these members are down, away or run an older release.
    #[error("some members must be up and upgraded")]
    LevelBlocked(Vec<Address>),
    /// This node serves as many watches as it may.
    #[error("too many watchers")]
    TooManyWatchers,
    /// No owner of the shard was reachable and serving.
    #[error("no owner of the shard is available")]
    NoOwnerAvailable,
    /// This node forwarded a write to an owner of the key and got no result. The owner may have
    /// applied the write.
    #[error("a forwarded write got no response")]
    ForwardUnanswered,
    /// An actor stopped before it responded. The request may have been applied.
    #[error("an actor has stopped")]
    ActorStopped,
    /// The active shard map has no shard with the given ID.
    #[error("no such shard")]
    NoSuchShard,
    /// The node that the request names is not in the view (the list of live nodes).
    #[error("the node is not in the view")]
    NotInView,
    /// The view already has the maximum number of members.
    #[error("the view is full")]
    ViewFull,
    /// This node may not tell the cluster to forget (stop waiting for) a member, because the
    /// cluster has already forgotten this node.
    #[error("this node was forgotten")]
    SelfForgotten,
    /// The node to add to a shard already owns a different shard.
    #[error("the node is in another shard")]
    InAnotherShard,
    /// Too few nodes are up for the requested number of shards. Each shard needs at least two.
    #[error("too few nodes for the shard count")]
    TooFewNodes,
    /// No owner of this shard is up, so a reshard could not copy its keys. Nothing was changed.
    #[error("no owner of {0} is up")]
    ShardDown(ShardId),
    /// A reshard to fewer shards would fill a store. Nothing was changed.
    #[error("the data does not fit: {0}")]
    DataDoesNotFit(Box<Shortfall>),
    /// A concurrent reshard to a different number of shards took effect instead of this one.
    #[error("another reshard superseded this one")]
    ReshardSuperseded,
}

impl ServiceError {
    /// True if a write may have been applied despite the error, or may still be applied later.
    /// Retrying such a write can apply it twice.
    pub fn may_have_applied(&self) -> bool {
        matches!(self, Self::ForwardUnanswered | Self::ActorStopped)
    }
}

impl From<MailboxError> for ServiceError {
    fn from(error: MailboxError) -> Self {
        match error {
            MailboxError::Full => Self::Overloaded,
            MailboxError::Stopped => Self::ActorStopped,
        }
    }
}

impl From<ClientRefusal> for ServiceError {
    fn from(refusal: ClientRefusal) -> Self {
        match refusal {
            ClientRefusal::UnmetDependencies {
                missing,
                on_their_way,
            } => Self::UnmetDependencies {
                missing,
                on_their_way,
            },
            ClientRefusal::Starting => Self::Starting,
            ClientRefusal::Removed => Self::Removed,
            ClientRefusal::Stopping => Self::Stopping,
            ClientRefusal::Paused => Self::Paused,
            ClientRefusal::Moved => Self::Moved,
            ClientRefusal::ClockSkew { ahead_ms } => Self::ClockSkew { ahead_ms },
            ClientRefusal::StoreFull => Self::StoreFull,
            ClientRefusal::DiskHung => Self::DiskHung,
            ClientRefusal::Overloaded => Self::Overloaded,
            ClientRefusal::ValuesTooLarge(limit) => Self::ValuesTooLarge(limit),
            ClientRefusal::LevelBlocked(members) => Self::LevelBlocked(members),
        }
    }
}

impl From<OwnerError> for ServiceError {
    fn from(error: OwnerError) -> Self {
        match error {
            OwnerError::Invalid(error) => Self::Invalid(error),
            OwnerError::UnmetDependencies {
                missing,
                on_their_way,
            } => Self::UnmetDependencies {
                missing,
                on_their_way,
            },
            OwnerError::Paused => Self::Paused,
            OwnerError::ClockSkew { ahead_ms } => Self::ClockSkew { ahead_ms },
            OwnerError::StoreFull => Self::StoreFull,
            OwnerError::Overloaded => Self::Overloaded,
            OwnerError::ValuesTooLarge(limit) => Self::ValuesTooLarge(limit),
            OwnerError::LevelBlocked(members) => Self::LevelBlocked(members),
        }
    }
}

/// The reason why this node could not handle a call from a peer.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PeerError {
    /// The bytes are not a valid message of this protocol version. Nothing was applied.
    #[error(transparent)]
    Malformed(#[from] WireError),
    /// The message is addressed to another node or cluster. Nothing was applied.
    #[error("{0}")]
    Rejected(Box<Rejection>),
    /// The actor that handles the message is overloaded or has stopped.
    #[error(transparent)]
    Unavailable(#[from] ServiceError),
}
