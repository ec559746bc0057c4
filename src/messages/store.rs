//! To `Store`, which holds the winners. All from `Causality`, over one kind of edge, in order: so
//! what the clock covers is in the store, or before the read in its mailbox.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::causality::{Change, ClientReply, DigestReport};
use super::mailbox::Reply;
use crate::core::causality::clock::Watermark;
use crate::core::causality::metadata::Metadata;
use crate::core::causality::write::Write;
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::{Group, Stream};
use crate::core::replication::replica::Memory;
use crate::core::sharding::slots::Slots;
use crate::core::store::{Asked, Snapshot, Wanted};
use crate::core::wire::{DigestScope, JoinAnswer, Page, PushAnswer};

/// Apply writes of peers.
#[derive(Debug)]
pub struct ApplyWrites {
    /// In this order.
    pub writes: Vec<Write>,
}

/// Answer a peer once all that was told before is saved, if it is to be.
#[derive(Debug)]
pub struct Acknowledge {
    /// How.
    pub answer: PushAnswer,
    /// The peer's.
    pub reply: Reply<PushAnswer>,
}

/// Take over what another replica has.
#[derive(Debug)]
pub struct TakePage {
    /// It.
    pub page: Page,
}

/// Apply a write that was just made here, and answer its client.
#[derive(Debug)]
pub struct ApplyOwn {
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
pub struct Probe {
    /// It.
    pub change: Change,
    /// What the client has observed; was found to be met.
    pub metadata: Metadata,
    /// The time by which it is told what has expired.
    pub now: Timestamp,
    /// Of the key, when this was sent.
    pub turn: (u32, u32),
    /// The client's.
    pub reply: ClientReply,
}

/// Answer a list.
#[derive(Debug)]
pub struct ReadList {
    /// Which keys.
    pub wanted: Wanted,
    /// Of which shard.
    pub of: Group,
    /// The time by which the client is told what has expired.
    pub now: Timestamp,
    /// Everybody has everything up to there.
    pub stable: Arc<Watermark>,
    /// The client's.
    pub reply: ClientReply,
}

/// Answer a peer's request for what it lacks.
#[derive(Debug)]
pub struct ReadPage {
    /// What is here at this point of the mailbox, and what the peer has.
    pub asked: Vec<Asked>,
    /// The merge mark to pass on, or zero.
    pub merge_mark: Timestamp,
    /// The peer's.
    pub reply: Reply<JoinAnswer>,
}

/// Give out all that is here at this point of the mailbox.
#[derive(Debug)]
pub struct ReadAll {
    /// Of these slots.
    pub slots: Slots,
    /// Values that have expired by this time are left out.
    pub now: Timestamp,
    /// Gets it.
    pub reply: Reply<Snapshot>,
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
pub struct Collect {
    /// Values whose deadline is at most this time are removed.
    pub expire: Timestamp,
    /// The writers whose collected tombstones have to be remembered.
    pub recent_writers: BTreeSet<Stream>,
    /// Those stamped at or below.
    pub upto: Timestamp,
    /// Slots that are held for others, whose keys are counted.
    pub handoff_copies: Slots,
}

/// Let go of slots that others keep, and have.
#[derive(Debug)]
pub struct Release {
    /// Which.
    pub slots: Slots,
}

/// Compute a digest of the values, and send it to `Causality` as `DigestComputed`.
#[derive(Debug)]
pub struct ComputeDigest {
    /// The replica's clocks at this point of the mailbox, and the values to omit.
    pub scope: DigestScope,
    /// The slots to include.
    pub slots: Slots,
}

/// Save all that was told before this, together with what the replica knows at this point.
#[derive(Debug)]
pub struct Save {
    /// That.
    pub memory: Memory,
    /// Whether it has to outlive a power cut before it is answered.
    pub sync: bool,
}
