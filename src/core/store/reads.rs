//! The reads that return more than one value.

mod export_lines;
pub(super) mod journal;
pub(super) mod queries;
pub(super) mod snapshot;
pub(super) mod snapshot_read;
