//! Garbage collection, expiry and eviction.

pub(super) mod eviction;
pub(super) mod examination;
pub(super) mod expiry;
pub(super) mod footprint;
pub(super) mod late_writes;
pub(super) mod limits;
pub(super) mod presumed_expiry;
pub(super) mod pruning;
pub(super) mod retained_tombstones;
pub(super) mod tombstones;
