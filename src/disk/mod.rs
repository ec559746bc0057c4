//! Persistent storage: a data directory that holds a write-ahead log.
//!
//! [`open`] recovers a replica's state from a directory and starts the thread that appends to the
//! log. The actors see only the [`Disk`] trait, so the simulator can substitute a disk that loses
//! unsynced data. docs/internals/storage.md describes the files.

mod background;
mod directory;
mod error;
mod files;
mod format1;
mod format_file;
mod frame;
mod log;
mod log_end;
mod loss_record;
mod notes_file;
mod progress;
mod provisional;
mod record;
mod replay_pool;
mod scan;
mod segment;
mod space;
mod writer;

use std::fmt;
use std::rc::Rc;

use futures::future::LocalBoxFuture;

use crate::core::id::writer::Generation;
use crate::core::membership::view::MemberNotes;
use crate::core::redis::home::SiteNotes;
use crate::core::replica::ReplicaCheckpoint;
use crate::core::replica::durability::persistence::DiskRoom;
use crate::core::store::{LogUsage, Store, StoreChanges};

pub use self::directory::{check, open};
pub use self::error::DiskError;
pub use self::format_file::is_volume_entry;
pub use self::space::margin_bytes;
pub use self::writer::DataDirectory;

/// Changes to keys, and a checkpoint of the replica's state. The disk persists the changes and the
/// checkpoint atomically, so recovery finds both or neither.
#[derive(Debug)]
pub struct PersistBatch {
    /// The changes to keys since the previous batch.
    pub changes: StoreChanges,
    /// The replica's state after these changes.
    pub checkpoint: ReplicaCheckpoint,
    /// True if the batch must be synced to the disk before it counts as persisted.
    pub sync: bool,
}

/// The result of persisting a [`PersistBatch`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PersistOutcome {
    /// The batch was written to the operating system, and synced if the batch's `sync` flag was
    /// set.
    Persisted {
        /// The room that the disk has for further values.
        room: DiskRoom,
        /// The sizes of the log's segments. `Some` only if compaction should start at once instead
        /// of waiting for further writes.
        usage: Option<LogUsage>,
    },
    /// The batch could not be persisted, and no later one will be. The node must stop.
    Failed,
}

/// Persists batches in the order in which they are submitted.
pub trait Disk: fmt::Debug {
    /// Submits a batch. The future resolves when the batch is persisted or has failed.
    fn persist(&self, batch: PersistBatch) -> LocalBoxFuture<'static, PersistOutcome>;

    /// Syncs all batches submitted so far, without holding up later ones. The result is false if
    /// the sync has failed, or was deferred because the disk was busy with another sync. The caller
    /// must then ask again.
    fn sync(&self) -> LocalBoxFuture<'static, bool>;

    /// Replaces the notes on the members, before any later batch is persisted. A disk without any
    /// room stores them once it has some.
    fn store_notes(&self, notes: MemberNotes);

    /// Like [`Disk::store_notes`], for the notes on the sites' keys. The future resolves once the
    /// disk has stored them, or has found no room.
    fn store_site_notes(&self, site_notes: SiteNotes) -> LocalBoxFuture<'static, ()>;

    /// True while the disk has no room for clients' values. The result is up to date even before
    /// the first batch is persisted, and while a batch is waiting for free space.
    fn is_full(&self) -> bool;

    /// Syncs all submitted batches before a clean shutdown. The future resolves when the sync has
    /// completed or failed.
    fn finish(&self) -> LocalBoxFuture<'static, ()>;
}

/// The state that a node recovers from its data directory at startup.
///
/// [`open`] returns a `RecoveredState<DataDirectory>`, which can move between threads.
/// [`into_local`](RecoveredState::into_local) converts it for the actors' thread.
#[derive(Debug)]
pub struct RecoveredState<D = Rc<dyn Disk>> {
    /// The disk to which the node persists its further changes.
    pub disk: D,
    /// The directory's random ID. Only copies of the directory have the same ID.
    pub directory_id: String,
    /// The generation that identifies this run of the node. It is later than every other generation
    /// in the log, and has already been written to the log.
    pub generation: Generation,
    /// The replica's last saved state (clocks, members, shard map); `None` if none was saved yet.
    pub checkpoint: Option<ReplicaCheckpoint>,
    /// The last stored notes on the members; the default if there are none.
    pub notes: MemberNotes,
    /// The last stored take-overs and assignments of keys.
    pub site_notes: SiteNotes,
    /// The current version of each key.
    pub versions: Store,
}

impl RecoveredState<DataDirectory> {
    /// Converts the state to the form that the actors of one thread share.
    pub fn into_local(self) -> RecoveredState {
        RecoveredState {
            disk: Rc::new(self.disk),
            directory_id: self.directory_id,
            generation: self.generation,
            checkpoint: self.checkpoint,
            notes: self.notes,
            site_notes: self.site_notes,
            versions: self.versions,
        }
    }
}
