//! The journal's record of what the import has done to a key. Comparing the record with the key's
//! current version shows whether a client has changed the key since.
//!
//! A key belongs to the import until a client of causet writes it. This module does no I/O. The
//! records are stored in the cluster, so later releases must still read their encoding.
//! `tests/fixtures/redis-import-1/` has samples.

use serde::Deserialize;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use crate::core::id::timestamp::Timestamp;

/// The time for which a `Claimed` record is valid after it was saved. A write to the claimed key
/// within this time is assumed to be the import's own.
pub(super) const CLAIM_MS: u64 = 30_000;

/// Deadlines that differ by at most this much count as equal. Two readings of the same deadline
/// differ by the time that the requests for these readings took.
const DEADLINE_TOLERANCE_MS: u64 = 1_000;

/// The encoded size of a key's hash with its record. All records have the same size, so that even a
/// full store can replace a `Claimed` record with the result of its write.
pub(super) const ENTRY_BYTES: usize = 33;

/// A 64-bit hash of a key's name, by which the journal identifies the key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct NameHash(u64);

impl NameHash {
    pub(super) fn of(key: &str) -> Self {
        Self(xxh3_64(key.as_bytes()))
    }
}

/// The version of a key in the cluster. A change of the key's TTL alone changes only `stamp`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
pub(super) struct KeyVersion {
    pub(super) stamp: Timestamp,
    pub(super) read: u64,
}

impl KeyVersion {
    fn hash(self) -> u64 {
        xxh3_64_with_seed(&self.read.to_le_bytes(), self.stamp.as_u64())
    }
}

/// The checksum of a key's value, and the key's deadline, as read from the source Redis.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct SourceState {
    checksum: u64,
    /// The Unix time at which the key expires, or `u64::MAX` if it never does.
    deadline_ms: u64,
}

impl SourceState {
    pub(super) fn new(checksum: u64, deadline_ms: Option<u64>) -> Self {
        Self {
            checksum,
            deadline_ms: deadline_ms.unwrap_or(u64::MAX),
        }
    }

    pub(super) fn matches(self, other: Self) -> bool {
        self.checksum == other.checksum
            && self.deadline_ms.abs_diff(other.deadline_ms) <= DEADLINE_TOLERANCE_MS
    }
}

/// The journal's record of what the import last did to a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum CopyRecord {
    /// The import has never written the key, or has deleted it.
    Blank,
    /// The import was about to write the key. `at_ms` is the cluster's time when this record was
    /// saved.
    Claimed { at_ms: u64 },
    Copied {
        state: SourceState,
        version_hash: u64,
    },
}

/// Whether the import or a client last changed a key, judged by the key's version and the journal's
/// record of the key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Ownership {
    /// The key is unchanged since the import copied it. Holds the checksum and deadline that the
    /// source's key had then.
    Intact(SourceState),
    /// The key is absent, or is left from an interrupted write of the import. No client has written
    /// the key.
    Vacant,
    ChangedByClient,
    DeletedByClient,
}

impl CopyRecord {
    pub(super) fn copied(state: SourceState, version: KeyVersion) -> Self {
        Self::Copied {
            state,
            version_hash: version.hash(),
        }
    }

    /// Decides whether the import or a client last changed the key. `found` is the key's version in
    /// the cluster, or `None` if the key is absent.
    pub(super) fn ownership(self, found: Option<KeyVersion>, now_ms: u64) -> Ownership {
        match (self, found) {
            (
                Self::Copied {
                    state,
                    version_hash,
                },
                Some(it),
            ) if it.hash() == version_hash => Ownership::Intact(state),
            (Self::Copied { state, .. }, None)
                if state.deadline_ms > now_ms + DEADLINE_TOLERANCE_MS =>
            {
                Ownership::DeletedByClient
            }
            (Self::Claimed { at_ms }, Some(it)) if it.stamp.ms() <= at_ms + CLAIM_MS => {
                Ownership::Vacant
            }
            (_, Some(_)) => Ownership::ChangedByClient,
            (_, None) => Ownership::Vacant,
        }
    }

    /// Appends the record to `bytes`, as a tag and four little-endian words. The time of a
    /// `Claimed` record is not stored, because it equals the time at which the journal page is
    /// saved.
    pub(super) fn encode(self, name: NameHash, bytes: &mut Vec<u8>) {
        let (tag, words) = match self {
            Self::Blank => (0, [name.0, 0, 0, 0]),
            Self::Claimed { .. } => (1, [name.0, 0, 0, 0]),
            Self::Copied {
                state,
                version_hash,
            } => (2, [name.0, state.checksum, state.deadline_ms, version_hash]),
        };
        bytes.push(tag);
        bytes.extend(words.into_iter().flat_map(u64::to_le_bytes));
    }

    /// Decodes the output of [`Self::encode`]. `saved_ms` is the time at which the record's journal
    /// page was saved.
    pub(super) fn decode(entry: &[u8], saved_ms: u64) -> Option<(NameHash, Self)> {
        let (tag, words) = entry.split_first()?;
        let words: [[u8; 8]; 4] = words.as_chunks().0.try_into().ok()?;
        let [name, checksum, deadline_ms, version_hash] = words.map(u64::from_le_bytes);
        let record = match tag {
            0 => Self::Blank,
            1 => Self::Claimed { at_ms: saved_ms },
            2 => Self::Copied {
                state: SourceState {
                    checksum,
                    deadline_ms,
                },
                version_hash,
            },
            _ => return None,
        };
        Some((NameHash(name), record))
    }
}

#[cfg(test)]
mod tests {
    use super::Ownership::{ChangedByClient, DeletedByClient, Intact, Vacant};
    use super::*;

    fn version(ms: u64, read: u64) -> KeyVersion {
        KeyVersion {
            stamp: Timestamp::from_ms(ms),
            read,
        }
    }

    #[test]
    fn a_key_belongs_to_the_import_until_a_client_writes_it() {
        let state = SourceState::new(7, Some(90_000));
        let copied = CopyRecord::copied(state, version(10, 1));
        let claimed = CopyRecord::Claimed { at_ms: 10 };
        for (record, found, now_ms, expected) in [
            (CopyRecord::Blank, None, 20, Vacant),
            (CopyRecord::Blank, Some(version(10, 1)), 20, ChangedByClient),
            (copied, Some(version(10, 1)), 20, Intact(state)),
            (copied, Some(version(11, 1)), 20, ChangedByClient),
            (copied, Some(version(10, 2)), 20, ChangedByClient),
            (copied, None, 20, DeletedByClient),
            (copied, None, 90_000, Vacant),
            (claimed, None, 90_000, Vacant),
            (claimed, Some(version(10 + CLAIM_MS, 1)), 90_000, Vacant),
            (
                claimed,
                Some(version(11 + CLAIM_MS, 1)),
                90_000,
                ChangedByClient,
            ),
        ] {
            assert_eq!(
                record.ownership(found, now_ms),
                expected,
                "{record:?} {found:?}"
            );
            let mut bytes = Vec::new();
            record.encode(NameHash(5), &mut bytes);
            assert_eq!(bytes.len(), ENTRY_BYTES);
            assert_eq!(CopyRecord::decode(&bytes, 10), Some((NameHash(5), record)));
            assert_eq!(CopyRecord::decode(&bytes[..32], 10), None);
        }
    }
}
