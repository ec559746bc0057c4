//! The data structures of the store, and the lookups in them.
//!
//! The store keeps millions of small keys in memory, so the layout saves bytes and cache misses.
//! Keys are grouped into 16,384 slots. Each slot is held in an `Arc` and is copied on write, so a
//! snapshot copies only pointers.
//!
//! Invariant: the totals in the ledger match the slots. Only the store's `keyspace` module changes
//! either.
//!
//! Start with `contents`, which holds everything that a reader needs.
//!
//! - `slot` holds one slot's keys: their versions in a `table`, and their cells in `patched_keys`.
//!   A `patched_key` is one key with cells, which is packed while it is small and idle.
//! - `ledger` keeps the counts, the bytes and the queues of slots that are due for cleanup.
//!   `digest` hashes the values, so that replicas can compare them.
//! - `list` and `sorted_keys` are the index of keys in byte order.
//! - `merge_cache` keeps the merged values of large keys, and `activity` records recent use.
//! - `staging` holds the copies of large keys that a repair is still filling.
//! - `estimate` predicts the memory of a key that has not been written yet.

pub(super) mod activity;
pub(super) mod contents;
pub(super) mod digest;
pub(super) mod estimate;
pub(super) mod ledger;
pub(super) mod list;
pub(super) mod merge_cache;
pub(super) mod patched_key;
mod patched_keys;
pub(super) mod slot;
pub(super) mod sorted_keys;
pub(super) mod staging;
pub(super) mod table;
