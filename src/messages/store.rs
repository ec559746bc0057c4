//! To `Store`, which holds the winners. All from `Causality`, over one kind of edge, in order: so
//! what the clock covers is in the store, or before the read in its mailbox.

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

/// Apply writes of peers.
#[derive(Debug)]
pub struct ApplyWrites {
    /// In this order.
    pub writes: Vec<Write>,
}

/// Answer a peer once all that was told before is saved, if it is to be.
#[derive(Debug)]
pub struct AcknowledgePush {
    /// How.
    pub response: PushResponse,
    /// The peer's.
    pub reply: Reply<PushResponse>,
}

/// Take over what another replica has.
#[derive(Debug)]
pub struct ApplyPage {
    /// It.
    pub page: RepairPage,
}

/// Apply a write that was just made here, and answer its client.
#[derive(Debug)]
pub struct ApplyLocalWrite {
    /// The write; its stamp is above everything applied here.
    pub write: Write,
    /// The client's.
    pub reply: ClientReply,
}

/// Answer a GET.
#[derive(Debug)]
pub struct ReadKey {
    /// Where.
    pub key: Key,
    /// The time by which the client is told what has expired.
    pub now: Timestamp,
    /// The client's.
    pub reply: ClientReply,
}

/// A write that depends on what its key has: answer it if that is another thing, else confirm it to `Causality`, which makes it.
/// So a delete of nothing makes no write.
#[derive(Debug)]
pub struct CheckCondition {
    /// It.
    pub change: ClientWrite,
    /// What the client has observed; was found to be met.
    pub metadata: Metadata,
    /// The time by which it is told what has expired.
    pub now: Timestamp,
    /// Of the key, when this was sent.
    pub change_counter: (u32, u32),
    /// The client's.
    pub reply: ClientReply,
}

/// Answer a list.
#[derive(Debug)]
pub struct ReadList {
    /// Which keys.
    pub query: ListQuery,
    /// Of which shard.
    pub shard_range: ShardRange,
    /// The time by which the client is told what has expired.
    pub now: Timestamp,
    /// Everybody has everything up to there.
    pub stable_watermark: Arc<Watermark>,
    /// The client's.
    pub reply: ClientReply,
}

/// Answer a peer's request for what it lacks.
#[derive(Debug)]
pub struct ReadPage {
    /// What is here at this point of the mailbox, and what the peer has.
    pub ranges: Vec<PageQuery>,
    /// The merge mark to pass on, or zero.
    pub merge_mark: Timestamp,
    /// The peer's.
    pub reply: Reply<RepairResponse>,
}

/// Give out all that is here at this point of the mailbox.
#[derive(Debug)]
pub struct ReadSnapshot {
    /// Of these slots.
    pub slots: SlotSet,
    /// Values that have expired by this time are left out.
    pub now: Timestamp,
    /// Gets it.
    pub reply: Reply<StoreSnapshot>,
}

/// Complete a digest report.
#[derive(Debug)]
pub struct ReadSummary {
    /// Without sizes.
    pub report: DigestReport,
    /// Values that have expired by this time are not counted.
    pub now: Timestamp,
    /// Gets the report; see [`ReadDigest`](super::causality::ReadDigest).
    pub reply: Reply<DigestReport>,
}

/// Let go of what has expired, and of tombstones: all members have everything up to this stamp.
#[derive(Debug)]
pub struct CollectGarbage {
    /// Values whose deadline is at most this time are removed.
    pub expire_upto: Timestamp,
    /// The writers whose collected tombstones have to be remembered.
    pub recent_writers: BTreeSet<Writer>,
    /// Those stamped at or below.
    pub gc_horizon: Timestamp,
    /// Slots that are held for others, whose keys are counted.
    pub handoff_copies: SlotSet,
}

/// Let go of slots that others keep, and have.
#[derive(Debug)]
pub struct ReleaseSlots {
    /// Which.
    pub slots: SlotSet,
}

/// Compute a digest of the values, and send it to `Causality` as `DigestComputed`.
#[derive(Debug)]
pub struct ComputeDigest {
    /// The replica's clocks at this point of the mailbox, and the values to omit.
    pub scope: DigestScope,
    /// The slots to include.
    pub slots: SlotSet,
}

/// Save all that was told before this, together with what the replica knows at this point.
#[derive(Debug)]
pub struct Persist {
    /// That.
    pub checkpoint: ReplicaCheckpoint,
    /// Whether it has to outlive a power cut before it is answered.
    pub sync: bool,
}
