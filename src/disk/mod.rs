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
use crate::core::replication::replica::Memory;
use crate::core::store::{Changes, Store};

pub use self::directory::{Directory, open};
pub use self::error::DiskError;

/// What is saved at once: all of it, or nothing.
#[derive(Debug)]
pub struct Save {
    /// What has become of keys since the last time.
    pub changes: Changes,
    /// What the replica knows after that.
    pub memory: Memory,
    /// Whether it is to outlive a power cut before it counts as saved.
    pub sync: bool,
}

/// What came of a save.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    /// The operating system has all of it.
    Saved {
        /// Whether there is hardly room for more.
        full: bool,
    },
    /// That cannot be: the replica has to end.
    Failed,
}

/// Saves, one after the other.
pub trait Disk: fmt::Debug {
    /// Resolves once it is known what came of it.
    fn save(&self, save: Save) -> LocalBoxFuture<'static, Outcome>;

    /// Resolves once all that was saved outlives a power cut, or cannot.
    fn finish(&self) -> LocalBoxFuture<'static, ()>;
}

/// What a replica that saves begins with.
#[derive(Debug)]
pub struct Kept {
    /// Where it saves.
    pub disk: Rc<dyn Disk>,
    /// Tells the directory from all others but its copies.
    pub id: String,
    /// The life that it begins: later than all before, and noted already.
    pub generation: Generation,
    /// What it knew; `None` if it is new.
    pub memory: Option<Memory>,
    /// What it had.
    pub winners: Store,
}
