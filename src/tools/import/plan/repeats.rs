//! Finds the entries that a later entry with the same key supersedes.
//!
//! The import writes only the last entry of each key. Writing all entries in order would not
//! guarantee that the last one wins: a node may forward the writes to different replicas, and a
//! retried write may take effect after a later write.
//!
//! The search uses external hash partitioning. Each entry is stored as a pair (128-bit hash of the
//! key, record number), in one of 256 partitions of a temporary file. Each partition is then
//! searched on its own. That takes 24 bytes of disk and less than one byte of memory for each
//! entry.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::io::{self, Read, Seek, SeekFrom, Write};

use fixedbitset::FixedBitSet;
use tempfile::SpooledTempFile;

use crate::tools::import::input::scratch;

const PARTITIONS: usize = 256;
const HASH_BYTES: usize = 16;
const NOTE_BYTES: usize = HASH_BYTES + size_of::<usize>();
/// The (key hash, record number) pairs of a partition are written to the file in blocks of this
/// size.
const BLOCK_BYTES: usize = 128 * NOTE_BYTES;

/// Finds the records whose key occurs again later. It keeps the keys' hashes in a temporary file.
pub(super) struct RepeatFinder {
    /// The hash has a random seed, so no choice of keys makes collisions likely.
    hasher: RandomState,
    partitions: Vec<Partition>,
    file: SpooledTempFile,
}

/// The (key hash, record number) pairs whose hashes have the same first byte.
#[derive(Clone, Default)]
struct Partition {
    block_offsets: Vec<u64>,
    /// The pairs that do not fill a block yet, and are still in memory.
    tail: Vec<u8>,
}

impl RepeatFinder {
    pub(super) fn new() -> Self {
        Self {
            hasher: RandomState::new(),
            partitions: vec![Partition::default(); PARTITIONS],
            file: scratch(),
        }
    }

    /// Notes that record `number` has `key`. The numbers must increase.
    pub(super) fn add(&mut self, key: &str, number: usize) -> io::Result<()> {
        let hash = [0_u8, 1].map(|half| self.hasher.hash_one((half, key)).to_le_bytes());
        let partition = &mut self.partitions[usize::from(hash[0][0])];
        partition.tail.extend(hash.as_flattened());
        partition.tail.extend(number.to_le_bytes());
        if partition.tail.len() == BLOCK_BYTES {
            partition.block_offsets.push(self.file.stream_position()?);
            self.file.write_all(&partition.tail)?;
            partition.tail.clear();
        }
        Ok(())
    }

    /// Returns the numbers of the superseded records.
    pub(super) fn finish(mut self) -> io::Result<FixedBitSet> {
        let mut superseded = FixedBitSet::new();
        let mut block = [0; BLOCK_BYTES];
        for partition in self.partitions {
            let mut latest = HashMap::new();
            for offset in partition.block_offsets {
                self.file.seek(SeekFrom::Start(offset))?;
                self.file.read_exact(&mut block)?;
                superseded.extend(replace_all(&mut latest, &block));
            }
            superseded.extend(replace_all(&mut latest, &partition.tail));
        }
        Ok(superseded)
    }
}

/// Inserts the (key hash, record number) pairs of `notes` into `latest`, and yields the earlier
/// record numbers that these pairs replace.
fn replace_all(
    latest: &mut HashMap<[u8; HASH_BYTES], usize>,
    notes: &[u8],
) -> impl Iterator<Item = usize> {
    notes.as_chunks::<NOTE_BYTES>().0.iter().filter_map(|note| {
        let number = usize::from_le_bytes(*note.last_chunk()?);
        latest.insert(*note.first_chunk()?, number)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_but_the_last_entry_of_each_key_are_superseded() {
        // The larger cases fill several blocks, of all partitions or of one.
        for (keys, entries) in [(3, 3), (3, 5), (1, 1_000), (70_000, 100_000)] {
            let mut finder = RepeatFinder::new();
            for number in 0..entries {
                finder.add(&(number % keys).to_string(), number).unwrap();
            }
            assert!(finder.finish().unwrap().ones().eq(0..entries - keys));
        }
    }
}
