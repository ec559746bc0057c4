//! The bytes that keys, values and cells count against the store limit (protocol §8).
//!
//! Each figure is the average memory of one structure, including the spare capacity of the tables
//! that hold the structure. `tests/memory` checks the figures against a counting allocator. The
//! slots' own tables, up to 6 MiB, are left out. A small key with cells always counts at its packed
//! (encoded) size, even while it is unpacked for use.

use super::stored_deps::INLINE_ENTRIES;
use crate::core::id::Key;
use crate::core::id::text::INLINE_BYTES;
use crate::core::write::{Value, Version};

/// The bytes of a key's record, including its entries in the slot's hash table and in the key
/// index.
pub(crate) const RECORD: usize = 88;
/// The bytes for storing the time at which a key's record expires or can be garbage-collected.
pub(crate) const MARK: usize = 10;
/// The bytes for a version's dependencies, which are stored until they are pruned.
const DEPENDENCIES: usize = 128;
/// The extra allocation for dependencies that have too many entries to be stored inline.
const SHARED_DEPENDENCIES: usize = 48;
/// The fixed heap bytes of a vector clock in a key that has cells. Each entry of the clock adds
/// `CLOCK_ENTRY` bytes.
pub(crate) const CLOCK: usize = 32;
pub(crate) const CLOCK_ENTRY: usize = 48;
/// The fixed bytes of a key that has cells. They cover the key's version, its first TTL override,
/// and its entry in the slot.
pub(crate) const KEY_CELLS: usize = 256;
/// The bytes of each TTL override beyond a key's first. The size is doubled, because the second
/// override also moves the first to the heap.
pub(crate) const TTL_OVERRIDE: usize = 2 * 96;
/// The extra bytes of a key that has cells other than TTL overrides: the running sums over those
/// cells, and the key's entry in the key index.
pub(crate) const PARTS: usize = 448;
/// The fixed bytes of a packed key (one whose cells are encoded in a single buffer), including its
/// entries in the slot and in the key index.
pub(crate) const PACKED_KEY: usize = 208;
/// The bytes for the version and the first TTL override of a packed key, if the key has either.
pub(crate) const PACKED_INCARNATIONS: usize = 160;
/// The bytes of a cell in a packed key, without the cell's name and value.
pub(crate) const PACKED_CELL: usize = 14;
/// The bytes for the name of a counter's per-writer total in a packed key.
pub(crate) const PACKED_TOTAL: usize = 18;
/// The extra bytes of a share (one writer's total for a field) in a packed key: the share's author,
/// first write and amount.
pub(crate) const PACKED_SHARE: usize = 28;
/// The fixed bytes of a key that has only a Redis string, including its entries in the slot and in
/// the key index.
pub(crate) const LONE_STRING: usize = 176;
/// The bytes for the TTL override of a key that has only a Redis string. These bytes are not
/// counted if the string's latest SET wrote the override.
pub(crate) const SEPARATE_TOUCH: usize = 32;
/// The bytes of an expiry bucket, which holds the sums over the cells that expire together.
pub(crate) const BUCKET: usize = 128;
/// The bytes of a cell's entry in its key's list of cells.
pub(crate) const CELL_ENTRY: usize = 48;
/// The bytes of a member's entry in the score index of its sorted set.
pub(crate) const RANK: usize = 40;
/// The heap bytes of a [`Cell`](crate::core::write::cell::Cell), or of a template (the metadata
/// that similar cells share).
pub(crate) const CELL: usize = 208;

/// Returns the heap memory of a reference-counted string with this many bytes.
pub(crate) fn allocation(bytes: usize) -> usize {
    (size_of::<usize>() + bytes).next_multiple_of(16)
}

/// Returns the heap memory for a key name that is `bytes` long. A short name is stored inline, and
/// takes none.
pub(crate) fn text(bytes: usize) -> usize {
    if bytes <= INLINE_BYTES {
        0
    } else {
        allocation(bytes)
    }
}

/// Returns the bytes that a key's record counts, apart from its cleanup time and its dependencies.
pub(crate) fn record(key: &Key, value: Option<&Value>) -> usize {
    RECORD + text(key.as_bytes().len()) + value.map_or(0, |it| allocation(it.size()))
}

/// Returns the memory of a version's dependencies, if their clock has this many entries.
pub(crate) fn dependencies(entries: usize) -> usize {
    if entries <= INLINE_ENTRIES {
        DEPENDENCIES
    } else {
        DEPENDENCIES + SHARED_DEPENDENCIES + entries * CLOCK_ENTRY
    }
}

/// Returns the bytes that a store counts for a newly applied value or tombstone.
pub fn version_weight(key: &Key, version: &Version) -> usize {
    let deps = &version.deps;
    record(key, version.content.value())
        + version.absent_from().map_or(0, |_| MARK)
        + usize::from(!deps.is_empty()) * dependencies(deps.clock.len())
}

/// Returns the most bytes that a PUT adds to a store, if its dependencies have this many entries.
pub fn put_weight_max(key: &Key, value: &Value, dependency_entries: usize) -> usize {
    record(key, Some(value)) + MARK + dependencies(dependency_entries)
}

/// Returns the most bytes that a tombstone adds to a store that has no record of `key`.
pub(crate) fn tombstone_max(key: &Key) -> usize {
    record(key, None) + MARK + DEPENDENCIES + SHARED_DEPENDENCIES
}

/// Estimates the memory of a collection that is stored as `parts` cells, from the size of its JSON
/// text.
pub fn collection_weight(parts: usize, text_bytes: usize, is_sorted: bool) -> usize {
    let beyond_entry = match text_bytes / parts.max(1) {
        // A short value is stored inline, and a long one needs a whole `Cell` besides its text.
        0..=24 => 0,
        bytes @ 25..=512 => allocation(bytes),
        bytes => allocation(bytes) + CELL,
    };
    KEY_CELLS + PARTS + parts * (CELL_ENTRY + beyond_entry + usize::from(is_sorted) * RANK)
}
