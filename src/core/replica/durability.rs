//! Lets a replica with a data directory resume after a restart or a power failure (protocol §14).
//!
//! A *checkpoint* is a record in the write-ahead log: the changed keys, together with the replica's
//! clocks and membership state at that point. One is written at a time, and the changes made
//! meanwhile share the next (group commit). This folder only decides; `crate::disk` does the I/O.
//!
//! Invariant: heartbeats report only persisted progress, so no peer discards data because of state
//! that a crash could undo.
//!
//! Start at `checkpoint`, which builds checkpoints and heartbeats, and restores a replica.
//! [`persistence`] decides when to write and sync a checkpoint, and whether the disk has room.

pub(super) mod checkpoint;
pub mod persistence;
