//! Predicts the *weight* of a key that has not been written yet: the bytes that it will count
//! against the store's limit.

use crate::core::accounting::weights::{
    BUCKET, CELL, CELL_ENTRY, KEY_CELLS, LONE_STRING, MARK, PACKED_CELL, PACKED_INCARNATIONS,
    PACKED_KEY, PARTS, RANK, RECORD, SEPARATE_TOUCH, allocation, text,
};
use crate::core::crdt::{SMALL_BYTES_MAX, SMALL_CELLS_MAX};
use crate::core::request::RedisType;

/// Estimates the bytes that a Redis key will count against the store's limit. `parts` is its number
/// of fields, members or elements. `bytes` is the size of its string, or of those parts' names and
/// contents.
pub(crate) fn estimated_weight(
    kind: RedisType,
    key_bytes: usize,
    parts: usize,
    bytes: usize,
) -> usize {
    let rank = if kind == RedisType::SortedSet || kind.element_kind().is_some() {
        RANK
    } else {
        0
    };
    let structures = match kind {
        // Include one cell, because the first SET of an imported string adds a cell beside its
        // version.
        RedisType::String => RECORD + MARK + LONE_STRING + SEPARATE_TOUCH,
        _ if parts <= SMALL_CELLS_MAX && bytes <= SMALL_BYTES_MAX => {
            PACKED_KEY + PACKED_INCARNATIONS + parts * PACKED_CELL
        }
        _ => KEY_CELLS + PARTS + BUCKET + CELL + parts * (CELL_ENTRY + allocation(0) + rank),
    };
    structures + text(key_bytes) + bytes
}
