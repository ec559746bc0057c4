//! The data structures of the store.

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
pub(super) mod table;
