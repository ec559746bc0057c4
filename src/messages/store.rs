//! Messages to `Store`, the actor that holds the current version of each key.
//!
//! `Causality` sends all requests, and they arrive in the order in which they were sent. A read
//! therefore sees every write that the replica's vector clock covered when the read was sent.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::causality::{ClientReply, ClientWrite, DigestReport};
use super::mailbox::Reply;
use crate::core::causality::clock::Watermark;
use crate::core::causality::metadata::Metadata;
use crate::core::causality::write::Write;
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::{ShardRange, Writer};
use crate::core::replication::replica::ReplicaCheckpoint;
use crate::core::sharding::slots::SlotSet;
use crate::core::store::{ListQuery, PageQuery, StoreSnapshot};
use crate::core::wire::{DigestScope, PushResponse, RepairPage, RepairResponse};

/// Applies writes that peers have pushed. A write is ignored if its key already has a version with
/// the same or a larger write ID.
#[derive(Debug)]
pub struct ApplyWrites {
    /// The writes, in the order in which they are applied.
    pub writes: Vec<Write>,
}

/// Sends the response to a peer's push. A store with a disk holds the response back until the next
/// [`Persist`] has completed, so that only persisted writes are acknowledged.
#[derive(Debug)]
pub struct AcknowledgePush {
    /// The response to send.
    pub response: PushResponse,
    /// Delivers the response to the peer.
    pub reply: Reply<PushResponse>,
}

/// Applies one page of a repair. A full repair, which copies whole slots, also removes the keys
/// that the peer has deleted: the peer's vector clock covers their versions, but the peer no longer
/// has them.
#[derive(Debug)]
pub struct ApplyPage {
    /// The page, without the writes that this replica had already applied.
    pub page: RepairPage,
}

/// Applies a write that a client made at this node, and responds to the client. A store with a disk
/// holds the response back until the next [`Persist`] has completed.
#[derive(Debug)]
pub struct ApplyLocalWrite {
    /// The write. Its timestamp is later than that of every write applied at this node.
    pub write: Write,
    /// Delivers the outcome to the client.
    pub reply: ClientReply,
}

/// Looks up the current version of a key for a client's GET.
#[derive(Debug)]
pub struct ReadKey {
    /// The key to look up.
    pub key: Key,
    /// The time of the request. A value that expires at or before this time counts as absent.
    pub now: Timestamp,
    /// Delivers the outcome to the client.
    pub reply: ClientReply,
}

/// Checks a delete or a conditional write against the current version of its key.
///
/// If the condition fails, or a delete finds no value, `Store` responds to the client and no write
/// is made. Otherwise it returns the request to `Causality` as
/// [`ConditionConfirmed`], and `Causality` makes the write.
#[derive(Debug)]
pub struct CheckCondition {
    /// The write that the client requested.
    pub write: ClientWrite,
    /// The client's causal metadata. `Causality` has already checked that its dependencies are met.
    pub metadata: Metadata,
    /// The time of the request. A value that expires at or before this time counts as absent.
    pub now: Timestamp,
    /// A counter that changes whenever the key's slot may have been written, as read when this
    /// message was sent. If it has changed by the time of the confirmation, `Causality` repeats the
    /// check.
    pub write_counter: (u32, u32),
    /// Delivers the outcome to the client.
    pub reply: ClientReply,
}

/// `Store` → `Causality`: the response to a [`CheckCondition`] whose condition holds. `Causality`
/// is to make the write.
#[derive(Debug)]
pub struct ConditionConfirmed(pub CheckCondition);

/// Lists one page of keys for a client. The request is refused while `Store` is still building its
/// first key index.
#[derive(Debug)]
pub struct ReadList {
    /// The prefix, starting point and size of the page.
    pub query: ListQuery,
    /// Only keys in this shard range are listed.
    pub shard_range: ShardRange,
    /// The time of the request. A value that expires at or before this time counts as absent.
    pub now: Timestamp,
    /// The stable watermark. All members have the writes at or below it, so the page's causal
    /// metadata omits them.
    pub stable_watermark: Arc<Watermark>,
    /// Delivers the page to the client.
    pub reply: ClientReply,
}

/// Reads one page of the writes that a peer lacks, in response to its repair request.
#[derive(Debug)]
pub struct ReadPage {
    /// For each set of slots to read: this replica's vector clock and watermark when the message
    /// was sent, and the peer's vector clock.
    pub ranges: Vec<PageQuery>,
    /// The time at which a merge (a full comparison of the owners' data) became necessary, to pass
    /// on to the peer; zero if no merge is pending.
    pub merge_mark: Timestamp,
    /// Delivers the page to the peer.
    pub reply: Reply<RepairResponse>,
}

/// Takes a snapshot of the store for an export. Later writes do not change the snapshot.
#[derive(Debug)]
pub struct ReadSnapshot {
    /// The slots to include.
    pub slots: SlotSet,
    /// Values that expire at or before this time are omitted.
    pub now: Timestamp,
    /// Receives the snapshot.
    pub reply: Reply<StoreSnapshot>,
}

/// Fills in the key counts, size and hash of a [`DigestReport`], over the slots that this node
/// owns.
#[derive(Debug)]
pub struct ReadSummary {
    /// The report, complete except for its `summary`.
    pub report: DigestReport,
    /// Values that expire at or before this time are counted as tombstones.
    pub now: Timestamp,
    /// Receives the completed report; see [`ReadDigest`](super::causality::ReadDigest).
    pub reply: Reply<DigestReport>,
}

/// Replaces expired values by tombstones, and removes the tombstones that no member needs any more.
#[derive(Debug)]
pub struct CollectGarbage {
    /// Values that expire at or before this time become tombstones.
    pub expire_upto: Timestamp,
    /// The writers for which the store keeps a record of the latest collected tombstone. It drops
    /// that record for all other writers.
    pub recent_writers: BTreeSet<Writer>,
    /// Tombstones at or below this timestamp are removed.
    pub gc_horizon: Timestamp,
    /// The slots that this node keeps only until their new owners have them. Their keys are counted
    /// for a gauge.
    pub handoff_copies: SlotSet,
}

/// Removes all keys of slots that this node no longer owns, once their new owners have them.
#[derive(Debug)]
pub struct ReleaseSlots {
    /// The slots to empty.
    pub slots: SlotSet,
}

/// Computes a hash of the stored values and sends it to `Causality` as
/// [`DigestComputed`](super::causality::DigestComputed).
#[derive(Debug)]
pub struct ComputeDigest {
    /// A hash of the replica's vector clocks when the message was sent, and a time: values that
    /// expire before it are left out of the digest.
    pub scope: DigestScope,
    /// The slots to include.
    pub slots: SlotSet,
}

/// Writes all changes since the previous `Persist` to disk, together with a checkpoint.
///
/// On success, `Store` sends the responses that waited for these changes, and then sends
/// [`Persisted`](super::causality::Persisted) to `Causality`. A store without a disk ignores the
/// message.
#[derive(Debug)]
pub struct Persist {
    /// The replica's state after these changes.
    pub checkpoint: ReplicaCheckpoint,
    /// True if the data must be synced to the disk before the responses are sent.
    pub sync: bool,
}
