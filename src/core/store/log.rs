//! The store's side of the write-ahead log.

pub(super) mod changes;
pub(super) mod replay;
