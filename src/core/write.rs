//! Writes, and the versions that they store under a key.
//!
//! A version is immutable and carries its write ID and dependencies. Of two versions of a key, the
//! one with the larger write ID is current: a key is a last-writer-wins register (protocol §3).
//! A write's timestamp is larger than those of its dependencies, so a write always wins over the
//! versions that its client had seen.
//!
//! A PUT writes a [`value`]. A [`patch`] writes a [`cell`] for each part of the value that it
//! changes. A [`plan`] determines these cells, and each cell belongs to an [`incarnation`] of the
//! key. This folder has only the data types; the rules by which cells merge are in `core::crdt`.
//!
//! Start with [`Write`], [`Version`] and [`Content`]. The other modules define the forms of data:
//!
//! - `cell_name`: the names of cells, and their order.
//! - [`share`] and [`decimal`]: one writer's total for a field, and the fixed-point type of that
//!   total.
//! - [`element`] and [`score`]: the parts of lists, streams and sorted sets.
//! - `string`, [`boxes`] and `label`: Redis strings and names, and their forms in JSON.

pub mod boxes;
pub mod cell;
mod cell_name;
pub mod decimal;
pub mod element;
pub mod incarnation;
pub(crate) mod label;
pub mod patch;
pub mod plan;
pub mod score;
pub mod share;
mod string;
pub mod value;

use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use crate::core::clock::Clock;
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::{ShardRange, WriteId};
use crate::core::sharding::slots::SlotSet;
use crate::core::write::cell::CellChange;
pub use crate::core::write::value::Value;

/// The content of a version: a value, a marker that the key is absent, or changes to the key's
/// cells.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Content {
    /// A value without a deadline, written by a PUT.
    Value(Value),
    /// The result of a DELETE: the key is absent.
    Tombstone,
    /// A value with an expiry deadline. The key reads as absent at and after the deadline.
    Expiring(Value, Timestamp),
    /// The tombstone that replaces an expired value, with the value's deadline. An eviction also
    /// writes this tombstone, with the eviction's own timestamp as the deadline.
    Expired(Timestamp),
    /// Changes to the key's cells, which leave the key's last PUT or DELETE in place. A pushed
    /// write has the changes of one patch. A repair or the log may bundle many patches, under their
    /// largest write ID and their merged dependencies.
    Patch(Arc<[CellChange]>),
    /// The result of reading a key that has cells. It is never stored or sent.
    #[serde(skip)]
    Merged(Arc<Merged>),
}

/// The result of merging a key's version and cells for a read at one time. The enclosing
/// [`Version`] has the key's largest write ID, and depends on all the key's other writes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Merged {
    /// The value, or `None` if the key is absent. JSON `null` stands in for an object or a set
    /// whose content the reader does not need.
    pub value: Option<Value>,
    /// The key's deadline, if the key exists and has a deadline.
    pub deadline: Option<Timestamp>,
    /// The earliest time at which a part of the value expires while other parts stay. `None` if all
    /// parts have the same deadline.
    pub changes_at: Option<Timestamp>,
    /// The latest deadline of a part that has expired; zero if there is none.
    pub expired_upto: Timestamp,
    /// A hash of the key and of the writes that make up the key's value.
    pub fingerprint: u64,
    /// The writes to this key, without their dependencies.
    pub writes: Dependencies,
}

impl Content {
    /// Returns the stored value, even if its deadline has passed. A patch has none.
    pub fn value(&self) -> Option<&Value> {
        match self {
            Self::Value(value) | Self::Expiring(value, _) => Some(value),
            Self::Merged(merged) => merged.value.as_ref(),
            Self::Tombstone | Self::Expired(_) | Self::Patch(_) => None,
        }
    }

    /// Replaces the value, if there is one.
    pub(crate) fn replace_value(&mut self, new: Value) {
        match self {
            Self::Value(value) | Self::Expiring(value, _) => *value = new,
            Self::Merged(merged) => Arc::make_mut(merged).value = Some(new),
            Self::Tombstone | Self::Expired(_) | Self::Patch(_) => {}
        }
    }

    /// Returns the changes of a patch, and `None` for any other content.
    pub fn cell_changes(&self) -> Option<&Arc<[CellChange]>> {
        match self {
            Self::Patch(changes) => Some(changes),
            _ => None,
        }
    }

    /// Returns the size of the value or the cells, in bytes.
    pub fn bytes(&self) -> usize {
        match self {
            Self::Patch(changes) => changes.iter().map(CellChange::bytes).sum(),
            _ => self.value().map_or(0, Value::size),
        }
    }

    /// True if the write only deletes: a tombstone, or a patch with nothing but tombstones.
    pub fn only_removes(&self) -> bool {
        match self {
            Self::Patch(changes) => {
                let mut cells = changes.iter().filter_map(CellChange::cell);
                cells.all(|cell| cell.is_tombstone())
            }
            _ => self.value().is_none(),
        }
    }
}

/// A set of writes that a client has observed or that a write depends on.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
pub struct Dependencies {
    /// The set implicitly includes every observed write up to this timestamp. Every replica that
    /// owns such a write's key already has the write, so `clock` need not list it.
    pub base: Timestamp,
    /// The timestamp of the last observed write of each writer. Old writes that `base` already
    /// includes are left out.
    pub clock: Clock,
}

impl Dependencies {
    /// True if the set has no write.
    pub fn is_empty(&self) -> bool {
        self.base == Timestamp::ZERO && self.clock.is_empty()
    }

    /// Adds all dependencies of `other`.
    pub fn merge(&mut self, other: &Self) {
        self.base = self.base.max(other.base);
        self.clock.merge(&other.clock);
    }

    /// True if this set includes all dependencies of `other`, ignoring those that cannot be writes
    /// to a key in the shard range `range`.
    pub fn includes_in(&self, other: &Self, range: ShardRange) -> bool {
        let overlaps = |it: ShardRange| {
            it == range || !it.is_sibling_of(range) && SlotSet::of_range(it).intersects_range(range)
        };
        let mut beyond = (other.clock.iter()).filter(|(writer, to)| *to > self.clock.get(writer));
        other.base <= self.base && !beyond.any(|(writer, _)| overlaps(writer.range))
    }

    /// Returns the largest timestamp in `base` and `clock`.
    pub fn latest(&self) -> Timestamp {
        let timestamps = self.clock.iter().map(|(_, timestamp)| timestamp);
        timestamps.fold(self.base, Timestamp::max)
    }
}

/// The state of a key after one write.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Version {
    /// The ID of the write. Of two versions of a key, the one with the larger ID wins. The ID's
    /// timestamp is larger than the timestamp of every dependency.
    pub id: WriteId,
    /// The writes that the client had observed, in all shards, when it made this write.
    pub deps: Arc<Dependencies>,
    /// The value or tombstone that was written.
    pub content: Content,
}

impl Version {
    /// Returns when the key was deleted, or when the key's value expires. Returns `None` for a
    /// value that never expires.
    pub fn absent_from(&self) -> Option<Timestamp> {
        match &self.content {
            Content::Value(_) | Content::Patch(_) => None,
            Content::Tombstone => Some(self.id.timestamp),
            Content::Expiring(_, end) | Content::Expired(end) => Some(*end),
            Content::Merged(merged) if merged.value.is_some() => merged.deadline,
            Content::Merged(merged) => Some(merged.expired_upto.max(self.id.timestamp)),
        }
    }

    /// Returns the milliseconds from `now` to the value's deadline, or `None` without a value or a
    /// deadline.
    pub fn ttl_ms(&self, now: Timestamp) -> Option<u64> {
        let deadline = self.content.value().and(self.absent_from())?;
        Some(deadline.ms().saturating_sub(now.ms()))
    }

    /// Returns the latest of the key's deadlines that has passed at `now`, or zero if none has.
    pub fn expired_upto(&self, now: Timestamp) -> Timestamp {
        match &self.content {
            Content::Expiring(_, deadline) if *deadline <= now => *deadline,
            Content::Expired(deadline) => *deadline,
            Content::Merged(merged) => merged.expired_upto,
            _ => Timestamp::ZERO,
        }
    }

    /// Returns the time of the last write or expiry that a reader at `now` sees.
    pub fn changed_at(&self, now: Timestamp) -> Timestamp {
        self.id.timestamp.max(self.expired_upto(now))
    }

    /// Returns the hash by which `if-unchanged` identifies the state that a reader at `now` sees.
    pub fn read_token(&self, key: &Key, now: Timestamp) -> u64 {
        token_of(match &self.content {
            Content::Merged(merged) => merged.fingerprint,
            _ => fingerprint(key, self.value_at(now).map(|_| self.id)),
        })
    }

    /// Returns the value, or `None` if this version is a tombstone or has expired at `now`.
    pub fn value_at(&self, now: Timestamp) -> Option<&Value> {
        let is_present = self
            .absent_from()
            .is_none_or(|absent_from| now < absent_from);
        self.content.value().filter(|_| is_present)
    }
}

/// A decoded [`Version`] that borrows its value from the encoded bytes. The value is not validated
/// yet.
#[derive(Debug, Deserialize)]
pub(crate) struct BorrowedVersion<'a> {
    id: WriteId,
    deps: Dependencies,
    #[serde(borrow)]
    content: BorrowedContent<'a>,
}

/// A [`Content`] that borrows the bytes of its value. It has the same encoding.
#[derive(Debug, Deserialize)]
enum BorrowedContent<'a> {
    Value(&'a [u8]),
    Tombstone,
    Expiring(&'a [u8], Timestamp),
    Expired(Timestamp),
    Patch(Arc<[CellChange]>),
}

impl BorrowedVersion<'_> {
    /// Converts to an owned version. `to_value` turns the borrowed bytes into a value.
    pub(crate) fn try_into_version<E>(
        self,
        to_value: impl FnOnce(&[u8]) -> Result<Value, E>,
    ) -> Result<Version, E> {
        let content = match self.content {
            BorrowedContent::Value(text) => Content::Value(to_value(text)?),
            BorrowedContent::Tombstone => Content::Tombstone,
            BorrowedContent::Expiring(text, end) => Content::Expiring(to_value(text)?, end),
            BorrowedContent::Expired(end) => Content::Expired(end),
            BorrowedContent::Patch(changes) => Content::Patch(changes),
        };
        let id = self.id;
        let deps = self.deps.into();
        Ok(Version { id, deps, content })
    }

    /// Converts to an owned version without validating the value. Use it only for data that this
    /// node has persisted itself.
    pub(crate) fn into_trusted(self) -> Version {
        let trust = |bytes: &[u8]| Ok::<_, !>(Value::trusted_within(&Bytes::new(), bytes));
        let Ok(version) = self.try_into_version(trust);
        version
    }
}

/// A key and its new version. Replicas exchange data in this form. Cheap to clone.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Write {
    /// The key that was written.
    pub key: Key,
    /// The version that the write created.
    pub version: Arc<Version>,
}

impl Write {
    /// The bytes that [`Write::weight`] counts for each entry in the write's dependency clock.
    pub const DEPENDENCY_WEIGHT: usize = 56;
    /// The memory that a cell of a write takes beyond its size in a message.
    pub const CELL_WEIGHT: usize = 192;

    /// Returns the write ID.
    pub fn id(&self) -> WriteId {
        self.version.id
    }

    /// True if this is one original write. False if it bundles cells from other writes, which only
    /// a repair may send.
    pub fn is_single(&self) -> bool {
        let is_own = |it: &CellChange| it.cell().is_some_and(|cell| cell.id == self.id());
        (self.version.content.cell_changes()).is_none_or(|changes| changes.iter().all(is_own))
    }

    /// True if the write changes cells and leaves the key's version in place.
    pub fn is_patch(&self) -> bool {
        matches!(self.version.content, Content::Patch(_))
    }

    /// Estimates the size of the write in a queue and on the wire, in bytes: the key, the value or
    /// the cells, 56 bytes for each dependency, and a fixed overhead.
    pub fn weight(&self) -> usize {
        const FIXED: usize = 192;
        let Version { deps, content, .. } = &*self.version;
        let cells = content.cell_changes().map_or(0, |changes| changes.len());
        FIXED
            + self.key.as_bytes().len()
            + content.bytes()
            + cells * Self::CELL_WEIGHT
            + deps.clock.len() * Self::DEPENDENCY_WEIGHT
    }
}

/// Shortens a fingerprint to 53 bits, which a JSON double holds exactly. The result is never 0.
pub(super) fn token_of(fingerprint: u64) -> u64 {
    (fingerprint >> 11).max(1)
}

/// Hashes a key together with the ID of the key's current write, if there is one. The hash is the
/// same on every replica and does not depend on how the program was compiled.
pub fn fingerprint(key: &Key, id: Option<WriteId>) -> u64 {
    // Hashing one buffer is several times faster than feeding the parts to a streaming hasher.
    let key = key.as_bytes();
    let length = key.len() + if id.is_some() { 17 } else { 1 };
    let mut on_stack = [0; 128];
    let mut on_heap = Vec::new();
    let input = on_stack.get_mut(..length).unwrap_or_else(|| {
        on_heap.resize(length, 0);
        &mut on_heap
    });
    let (start, end) = input.split_at_mut(key.len());
    start.copy_from_slice(key);
    end[0] = 0xff;
    if let Some(id) = id {
        end[1..9].copy_from_slice(&id.timestamp.as_u64().to_le_bytes());
        end[9..].copy_from_slice(&id.writer.generation.as_u64().to_le_bytes());
    }
    xxh3_64(input)
}

/// A write that a peer has sent. It carries the timestamp of the same writer's previous write, so
/// that the receiver can detect a missing write.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PushedWrite {
    /// The write to apply.
    pub write: Write,
    /// The timestamp of the writer's previous write, or zero if this is the writer's first write.
    pub previous_timestamp: Timestamp,
    /// True if the writer's next write belongs to the same [span](super::redis::span), a run of
    /// writes that replicas apply atomically.
    pub is_continued: bool,
}

impl PushedWrite {
    /// Returns a pushed write that is applied by itself, and not atomically with others.
    pub fn alone(write: Write, previous_timestamp: Timestamp) -> Self {
        Self {
            write,
            previous_timestamp,
            is_continued: false,
        }
    }

    /// True if `next` directly follows this write in the same span (a run of writes that are
    /// applied atomically).
    pub fn is_continued_by(&self, next: &Self) -> bool {
        self.is_continued && next.previous_timestamp == self.write.id().timestamp
    }

    /// Returns the ID of the writer's previous write, if there is one.
    pub fn previous(&self) -> Option<WriteId> {
        let writer = self.write.id().writer;
        (self.previous_timestamp > Timestamp::ZERO).then_some(WriteId {
            timestamp: self.previous_timestamp,
            writer,
        })
    }
}

/// The first and the last write of a [span](super::redis::span), a run of writes that replicas
/// apply atomically.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SpanBounds {
    /// The first write.
    pub first: WriteId,
    /// The timestamp of the last write, which has the same writer.
    pub last: Timestamp,
}

impl SpanBounds {
    /// Returns the bounds of `span`, or `None` if it has fewer than two writes.
    pub fn of(span: &[PushedWrite]) -> Option<Self> {
        let [first, .., last] = span else {
            return None;
        };
        Some(Self {
            first: first.write.id(),
            last: last.write.id().timestamp,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fingerprint_is_the_published_hash_for_keys_of_every_length() {
        let id = crate::core::testing::write_id(1, 5);
        for length in 1..=Key::MAX_CHARS {
            let key = Key::new(&"k".repeat(length)).unwrap();
            let mut hash = xxhash_rust::xxh3::Xxh3::new();
            hash.update(key.as_bytes());
            hash.update(&[0xff]);
            assert_eq!(fingerprint(&key, None), hash.digest());
            hash.update(&id.timestamp.as_u64().to_le_bytes());
            hash.update(&id.writer.generation.as_u64().to_le_bytes());
            assert_eq!(fingerprint(&key, Some(id)), hash.digest());
        }
    }

    #[test]
    fn a_value_is_absent_from_its_deadline_on_and_a_tombstone_always() {
        let mut version = Version::clone(&crate::core::testing::write_after(1, 5, &[]).version);
        let value = Value::new("1").unwrap();
        let deadline = Timestamp::from_ms(20);
        for (content, absent_from_ms, is_visible) in [
            (Content::Value(value.clone()), None, [true, true]),
            (Content::Expiring(value, deadline), Some(20), [true, false]),
            (Content::Expired(deadline), Some(20), [false, false]),
            (Content::Tombstone, Some(5), [false, false]),
        ] {
            version.content = content;
            assert_eq!(version.absent_from().map(Timestamp::ms), absent_from_ms);
            let values = [19, 20].map(|ms| version.value_at(Timestamp::from_ms(ms)));
            assert_eq!(values.map(|value| value.is_some()), is_visible);
        }
    }
}
