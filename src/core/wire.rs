//! What replicas say to each other, and its bytes.
//!
//! A message is one byte of protocol version and then its fields in postcard's format. A version or
//! a form that is not understood changes nothing at the receiver; the sender sees a refusal.

pub mod envelope;

use std::sync::Arc;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::core::causality::clock::{Clock, Watermark};
use crate::core::causality::range_state::RangeState;
use crate::core::causality::vector_clock::{StableId, VectorClock};
use crate::core::causality::write::Write;
use crate::core::id::Address;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::{WriteId, Writer};
use crate::core::membership::cluster::{ClusterState, NodeIdentity};
use crate::core::sharding::slots::SlotSet;

pub use forward::{
    ForwardRequest, ForwardResponse, ForwardedOperation, KvsAnswer, KvsMethod, KvsRequest,
    ListPage, ListRequest,
};

mod forward;

/// Protocol spoken here.
pub const PROTOCOL: u8 = 4;

/// Bytes that are no message of this protocol; nothing was applied.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum WireError {
    /// Empty, or of another protocol version.
    #[error("protocol version {} is not understood, only {PROTOCOL}", .0.map_or("(none)".to_owned(), |v| v.to_string()))]
    Version(Option<u8>),
    /// Not the fields that this message has.
    #[error("malformed: {0}")]
    Malformed(String),
    /// Well-formed, but it contradicts itself.
    #[error("inconsistent: {0}")]
    Inconsistent(&'static str),
    /// Another replica has been given the address of this one.
    #[error(
        "it says that it comes from {0}, which is this replica; give each an address of its own"
    )]
    FromOwnAddress(Address),
}

/// The bytes of a message.
///
/// # Panics
/// Never for the messages of this module: they are plain data of known lengths.
pub fn encode<M: Serialize>(message: &M) -> Vec<u8> {
    postcard::to_io(message, vec![PROTOCOL]).expect("plain data of known lengths always encodes")
}

/// The message in these bytes.
///
/// # Errors
/// [`WireError`] says why they are none.
pub fn decode<M: DeserializeOwned>(bytes: &[u8]) -> Result<M, WireError> {
    match bytes.split_first() {
        Some((&PROTOCOL, fields)) => {
            let (message, rest) = postcard::take_from_bytes(fields)
                .map_err(|e| WireError::Malformed(e.to_string()))?;
            if rest.is_empty() {
                Ok(message)
            } else {
                Err(WireError::Malformed("bytes left over".to_owned()))
            }
        }
        other => Err(WireError::Version(other.map(|(version, _)| *version))),
    }
}

/// What a replica does for clients.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum ServingStatus {
    /// Not yet caught up: answers no client, takes no pushes, is no source of joins.
    Starting,
    /// Answers.
    Serving,
    /// An operator took it out of the view: answers no client, takes no writes.
    Removed,
    /// On its way out: answers no client.
    Stopping,
}

/// Probe of a link, and all that a node says about itself and the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Heartbeat {
    /// Who speaks.
    pub from: NodeIdentity,
    /// The cluster as it knows it.
    pub cluster: Arc<ClusterState>,
    /// What it has.
    pub report: Arc<ProgressReport>,
    /// The sender's own wall clock, even while a majority overrules it.
    pub raw_wall_ms: u64,
    /// The sender's latest digest, if it has one.
    pub digest: Option<Digest>,
}

/// What a [`Digest`] was computed for. Replicas must agree on the values of equal scopes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct DigestScope {
    /// A hash of the replica's slots and their vector clocks.
    pub clocks: u64,
    /// Values that expire before this time are omitted: replicas remove them at different moments.
    pub expiring_before: Timestamp,
}

/// A hash of a replica's values.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Digest {
    /// What it was computed for.
    pub scope: DigestScope,
    /// The sum of the hashes of each key and its write ID.
    pub hash: u64,
}

/// What a node has, and what it promises.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProgressReport {
    /// What it does for clients.
    pub status: ServingStatus,
    /// The wall time that it goes by.
    pub wall_ms: u64,
    /// "I shall neither write nor take by a push anything stamped up to there."
    pub closed_timestamp: Timestamp,
    /// It has everything up to there, of all slots that it keeps.
    pub watermark: Watermark,
    /// What it has of each slot that it holds.
    pub range_states: Vec<RangeState>,
    /// Whether it has what is its by the newest map that it knows.
    pub ready: bool,
}

/// Answer to a [`Heartbeat`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeartbeatResponse {
    /// The life that answers.
    pub from: NodeIdentity,
    /// The cluster as it knows it, if that is not what the sender knows.
    pub cluster: Option<Arc<ClusterState>>,
}

/// Writes of one stream, one after the other.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WriteBatch {
    /// Whose.
    pub writer: Writer,
    /// The stamp of the stream's write before the first one; zero if there is none.
    pub after: Timestamp,
    /// At least one.
    pub writes: Vec<Write>,
}

impl WriteBatch {
    /// Checks that the writes are of that stream, in ascending order.
    ///
    /// # Errors
    /// [`WireError::Inconsistent`]; nothing of the batch is to be used.
    pub fn validate(self) -> Result<Self, WireError> {
        let own = self.writes.iter().all(|w| w.id().writer == self.writer);
        let timestamps = self.writes.iter().map(|w| w.id().timestamp);
        let ascending = [self.after]
            .into_iter()
            .chain(timestamps)
            .is_sorted_by(|a, b| a < b);
        if own && ascending && !self.writes.is_empty() {
            Ok(self)
        } else {
            Err(WireError::Inconsistent(
                "a batch of foreign or unsorted writes",
            ))
        }
    }
}

/// What became of a [`Batch`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum PushResponse {
    /// Every write was applied, parked until what comes before it arrives, known before, or dropped: then the receiver asks for a join by itself.
    /// It has all of the stream up to there, and has saved that if it saves.
    Admitted(Timestamp),
    /// Nothing was taken; the receiver will ask for a join when it can.
    Refused(PushRefusal),
}

/// Why a [`Batch`] was not taken.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum PushRefusal {
    /// The link has not been steady for long enough.
    Unsteady,
    /// The receiver is stopping or removed.
    NotServing,
    /// The sender is no member that the receiver knows.
    UnknownSender,
    /// Too much waits there.
    Overloaded,
}

impl PushRefusal {
    /// Its name in the metrics.
    pub fn label(self) -> &'static str {
        match self {
            Self::Unsteady => "unsteady",
            Self::NotServing => "not_serving",
            Self::UnknownSender => "unknown",
            Self::Overloaded => "overloaded",
        }
    }
}

/// Asks for what the asker lacks of some slots.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RepairRequest {
    /// Who asks.
    pub from: NodeIdentity,
    /// Numbers the asker's requests: the answer to an earlier one is not used.
    pub number: u64,
    /// What it asks for.
    pub query: RepairQuery,
}

/// What a [`JoinRequest`] asks for.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum RepairQuery {
    /// The writes that the asker's clocks do not cover.
    Writes {
        /// The slots, with the asker's clock for each.
        ranges: Vec<RequestedRange>,
        /// True for a full repair, even if the asker has missed no tombstone.
        full: bool,
    },
    /// A page of the entries of a stable clock part that the peer has named.
    StableClock {
        /// The part.
        id: StableId,
        /// The number of entries that the asker has received so far.
        skip: usize,
    },
}

/// Slots for which an asker has one vector clock.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestedRange {
    /// The slots.
    pub slots: SlotSet,
    /// A lower bound of that clock, with a stable part that the peer knows.
    pub clock: VectorClock,
}

/// The response to a [`JoinRequest`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum RepairResponse {
    /// The first slots of those that were asked for.
    Page(RepairPage),
    /// The next entries of a stable clock part.
    Clock(Clock),
    /// The asker has to try again later.
    Refused(RepairRefusal),
}

/// Why a repair request was refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum RepairRefusal {
    /// The request names a stable clock part that the peer does not have any more.
    UnknownClock,
    /// The peer's mailbox is full.
    Busy,
}

/// What an asker lacks of some slots, read in one step.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct RepairPage {
    /// The peer's range states for these slots.
    pub parts: Vec<RepairPart>,
    /// The current versions that the asker's clock does not cover, tombstones included.
    pub writes: Vec<Write>,
    /// The write IDs of all other current versions in the parts that are whole.
    pub retained: Vec<WriteId>,
    /// The peer's merge mark, or zero if it has none pending.
    pub merge_mark: Timestamp,
}

/// Some slots of a [`Page`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RepairPart {
    /// The peer's range state.
    pub range_state: RangeState,
    /// The latest collected tombstone of each writer in the recent part of its clock.
    pub collected: Clock,
    /// True for a full repair: the page has or names every current version in these slots.
    pub full: bool,
}

impl RepairPart {
    /// True if the peer may have collected a tombstone in `slots` that `clock` does not cover. Any
    /// write in the stable part of the peer's clock may have been one.
    pub fn has_collected_beyond(&self, clock: &VectorClock, slots: &SlotSet) -> bool {
        !clock.covers_entries(&self.collected, slots)
            || !clock.covers_stable(self.range_state.coverage.clock.stable(), slots)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::replication::replica::Replica;
    use crate::core::sharding::map::ShardMap;
    use crate::core::testing::{CONFIG, member, wall, write_after, writer};

    fn heartbeat() -> Heartbeat {
        let generation = writer(1).generation;
        let map = ShardMap::initial((1..=4).map(member), 2).unwrap();
        let cluster = Arc::new(ClusterState::new(member(1), generation, &[member(2)], map));
        Replica::new(member(1), generation, cluster, CONFIG, 0)
            .heartbeat(ServingStatus::Serving, wall(7))
    }

    #[test]
    fn messages_survive_the_way_and_other_versions_are_refused() {
        let sent = heartbeat();
        let mut bytes = encode(&sent);
        assert_eq!(decode::<Heartbeat>(&bytes), Ok(sent));
        bytes.push(0);
        assert!(matches!(
            decode::<Heartbeat>(&bytes),
            Err(WireError::Malformed(_))
        ));
        bytes[0] = 1;
        assert_eq!(
            decode::<Heartbeat>(&bytes),
            Err(WireError::Version(Some(1)))
        );
    }

    #[test]
    fn a_batch_has_writes_of_one_stream_in_order() {
        let batch = |after: u64, writes: &[(u16, u64)]| WriteBatch {
            writer: writer(1),
            after: Timestamp::from_ms(after),
            writes: writes
                .iter()
                .map(|(n, ms)| write_after(*n, *ms, &[]))
                .collect(),
        };
        assert!(batch(1, &[(1, 2), (1, 3)]).validate().is_ok());
        for wrong in [batch(2, &[(1, 2)]), batch(1, &[(1, 3), (1, 2)])] {
            assert!(wrong.validate().is_err());
        }
        assert!(batch(1, &[(2, 2)]).validate().is_err() && batch(1, &[]).validate().is_err());
    }
}
