//! The store's side of the write-ahead log (protocol §14). It performs no I/O.
//!
//! The log is a redo log without a separate snapshot file. Each batch of changes also rewrites some
//! slots in full, which makes their older records obsolete.
//!
//! `changes` encodes the batches, and its `compaction` chooses the slots to rewrite. `replay`
//! rebuilds a store from those bytes after a restart.

pub(super) mod changes;
pub(super) mod replay;
