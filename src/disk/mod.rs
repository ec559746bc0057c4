//! Where a replica keeps what outlives its process.
//!
//! [`Disk`] is all that the actors know of it, so that a simulation can have disks of its own, and lose what was not synced.

mod directory;
mod error;
mod format1;
mod label;
mod log;
mod reading;
mod record;

use std::fmt;
use std::rc::Rc;

use futures::future::LocalBoxFuture;

use crate::core::id::writer::Generation;
use crate::core::replication::replica::ReplicaCheckpoint;
use crate::core::store::{Store, StoreChanges};

pub use self::directory::{DataDirectory, open};
pub use self::error::DiskError;

/// What is saved at once: all of it, or nothing.
#[derive(Debug)]
pub struct PersistBatch {
    /// What has become of keys since the last time.
    pub changes: StoreChanges,
    /// What the replica knows after that.
    pub checkpoint: ReplicaCheckpoint,
    /// Whether it is to outlive a power cut before it counts as saved.
    pub sync: bool,
}

/// What came of a save.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PersistOutcome {
    /// The operating system has all of it.
    Persisted {
        /// Whether there is hardly room for more.
        disk_full: bool,
    },
    /// That cannot be: the replica has to end.
    Failed,
}

/// Saves, one after the other.
pub trait Disk: fmt::Debug {
    /// Resolves once it is known what came of it.
    fn save(&self, save: PersistBatch) -> LocalBoxFuture<'static, PersistOutcome>;

    /// Resolves once all that was saved outlives a power cut, or cannot.
    fn finish(&self) -> LocalBoxFuture<'static, ()>;
}

/// What a replica that saves begins with.
#[derive(Debug)]
pub struct RecoveredState {
    /// Where it saves.
    pub disk: Rc<dyn Disk>,
    /// Tells the directory from all others but its copies.
    pub directory_id: String,
    /// The life that it begins: later than all before, and noted already.
    pub generation: Generation,
    /// What it knew; `None` if it is new.
    pub checkpoint: Option<ReplicaCheckpoint>,
    /// What it had.
    pub versions: Store,
}
