//! The bytes that keys, values and cells count against the store limit (protocol §8).
//!
//! Each figure is the average memory of its structure, including the spare room of the tables that
//! hold it. `tests/memory` compares them with a counting allocator. The slots' own tables, up to 6
//! MiB, are left out. A small patched key counts at its packed size even while it is unpacked for
//! use.

use super::stored_deps::INLINE_ENTRIES;
use crate::core::id::Key;
use crate::core::id::text::INLINE_BYTES;
use crate::core::write::{Value, Version};

/// A record, its place in the slot's hash table, and its entry in the key index.
pub(crate) const RECORD: usize = 88;
/// A record's cleanup mark: the time at which it expires or can be collected.
pub(crate) const MARK: usize = 10;
/// The entry for a version's dependencies, until they are pruned.
const DEPENDENCIES: usize = 128;
/// The extra allocation for dependencies that have too many entries to be stored inline.
const SHARED_DEPENDENCIES: usize = 48;
/// The allocation of a clock in a key with cells, without its entries.
pub(crate) const CLOCK: usize = 32;
pub(crate) const CLOCK_ENTRY: usize = 48;
/// The version and the first TTL override of a key with cells, and its entry in the slot.
pub(crate) const KEY_CELLS: usize = 256;
/// Each TTL override beyond a key's first. It counts twice, because the second override also moves
/// the first to the heap.
pub(crate) const TTL_OVERRIDE: usize = 2 * 96;
/// The sums of a key with cells other than TTL overrides, and the entry of such a key in the key
/// index.
pub(crate) const PARTS: usize = 448;
/// A packed key without its cells, and its entries in the slot and in the key index.
pub(crate) const PACKED_KEY: usize = 208;
/// The version and the first TTL override of a packed key, if it has either.
pub(crate) const PACKED_INCARNATIONS: usize = 160;
/// A packed cell, without its name and value.
pub(crate) const PACKED_CELL: usize = 14;
/// The name of a packed total.
pub(crate) const PACKED_TOTAL: usize = 18;
/// The further bytes of a packed share: its author, its first write and its amount.
pub(crate) const PACKED_SHARE: usize = 28;
/// A key with only a string, and its entries in the slot and in the key index.
pub(crate) const LONE_STRING: usize = 176;
/// The TTL override of a key with only a string, unless the string's latest SET wrote it.
pub(crate) const SEPARATE_TOUCH: usize = 32;
/// An expiry bucket: the sums over the cells that expire together.
pub(crate) const BUCKET: usize = 128;
/// A cell's entry in its key.
pub(crate) const CELL_ENTRY: usize = 48;
/// A member's entry in the order of its sorted set.
pub(crate) const RANK: usize = 40;
/// The allocation of a [`Cell`](crate::core::write::cell::Cell), or of a template.
pub(crate) const CELL: usize = 208;

/// Returns the memory of a shared text with this many bytes.
pub(crate) fn allocation(bytes: usize) -> usize {
    (size_of::<usize>() + bytes).next_multiple_of(16)
}

/// Returns the memory that a key takes beyond its record.
pub(crate) fn text(bytes: usize) -> usize {
    if bytes <= INLINE_BYTES {
        0
    } else {
        allocation(bytes)
    }
}

/// Returns the weight of a record, apart from its cleanup mark and its dependencies.
pub(crate) fn record(key: &Key, value: Option<&Value>) -> usize {
    RECORD + text(key.as_bytes().len()) + value.map_or(0, |it| allocation(it.size()))
}

/// Returns the weight of unpruned dependencies whose clock has this many entries.
pub(crate) fn dependencies(entries: usize) -> usize {
    if entries <= INLINE_ENTRIES {
        DEPENDENCIES
    } else {
        DEPENDENCIES + SHARED_DEPENDENCIES + entries * CLOCK_ENTRY
    }
}

/// Returns the bytes that a store counts for a value or a tombstone which it has just applied.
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

/// Returns the most bytes that a tombstone adds to a store that has no record of its key.
pub(crate) fn tombstone_max(key: &Key) -> usize {
    record(key, None) + MARK + DEPENDENCIES + SHARED_DEPENDENCIES
}

/// Estimates the memory of a collection that patches write, from the size of its JSON.
pub fn collection_weight(parts: usize, text_bytes: usize, is_sorted: bool) -> usize {
    let beyond_entry = match text_bytes / parts.max(1) {
        // A short text lies within its entry, and a long value keeps a cell of its own.
        0..=24 => 0,
        bytes @ 25..=512 => allocation(bytes),
        bytes => allocation(bytes) + CELL,
    };
    KEY_CELLS + PARTS + parts * (CELL_ENTRY + beyond_entry + usize::from(is_sorted) * RANK)
}
