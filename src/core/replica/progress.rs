//! The progress of replication.

pub(super) mod digests;
pub(super) mod garbage;
pub(super) mod retention;
pub(super) mod stable_clocks;
pub(super) mod watermarks;
