//! Checkpoints, and the decisions about the disk.

pub(super) mod checkpoint;
pub mod persistence;
