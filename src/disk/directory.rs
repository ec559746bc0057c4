//! A data directory that is open, and the thread that writes into it.

use std::fs::{File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::mpsc;
use std::thread;

use futures::future::LocalBoxFuture;
use tokio::sync::oneshot;

use super::error::system;
use super::label::Label;
use super::log::{Log, LogError};
use super::record::{Known, Record, Told};
use super::{Disk, DiskError, PersistBatch, PersistOutcome, RecoveredState};
use crate::core::id::writer::Generation;

/// So much is left free, for deletes and for what is written again.
const ROOM_BYTES: u64 = 64 << 20;
/// How often it is looked at what is left.
const LOOK_EVERY_BYTES: u64 = 8 << 20;
const LOCK: &str = "lock";

/// What the thread does, in the order in which it is asked.
#[derive(Debug)]
enum Order {
    Save(PersistBatch),
    Finish,
}

/// Saves in a thread of its own.
#[derive(Debug)]
pub struct DataDirectory {
    orders: mpsc::Sender<(Order, oneshot::Sender<PersistOutcome>)>,
}

impl DataDirectory {
    /// Starts the thread, which holds `lock` for as long as it runs.
    pub(super) fn start(
        mut log: Log,
        (path, generation): (PathBuf, Generation),
        lock: File,
        failed: oneshot::Sender<DiskError>,
    ) -> io::Result<Self> {
        let (orders, received) = mpsc::channel();
        let thread = thread::Builder::new().name("disk".to_owned());
        thread.spawn(move || {
            let _lock = lock;
            if let Err(error) = work(&mut log, (&path, generation), &received) {
                let _ = failed.send(DiskError::WriteFailed { path, error });
            }
        })?;
        Ok(Self { orders })
    }

    fn order(&self, order: Order) -> impl Future<Output = PersistOutcome> + 'static {
        let (reply, answer) = oneshot::channel();
        let _ = self.orders.send((order, reply));
        async move { answer.await.unwrap_or(PersistOutcome::Failed) }
    }
}

impl Disk for DataDirectory {
    fn save(&self, save: PersistBatch) -> LocalBoxFuture<'static, PersistOutcome> {
        Box::pin(self.order(Order::Save(save)))
    }

    fn finish(&self) -> LocalBoxFuture<'static, ()> {
        let synced = self.order(Order::Finish);
        Box::pin(async move {
            synced.await;
        })
    }
}

/// Opens a data directory, makes it if there is none, and begins a life with it. What goes wrong later is sent to `failed`, and nothing is saved
/// after it.
///
/// # Errors
/// [`DiskError`] says why it cannot be used. Nothing was changed then.
pub fn open(
    path: &Path,
    cluster: Option<&str>,
    wall_ms: u64,
    random: u64,
    failed: oneshot::Sender<DiskError>,
) -> Result<RecoveredState, DiskError> {
    let label = Label::claim(path, cluster, random)?;
    let lock = lock(path)?;
    let mut told = Told::nothing();
    let damaged = |problem| DiskError::Corrupt {
        path: path.to_owned(),
        problem,
    };
    let log = Log::open(path, |record, void| told.take(record, void));
    let mut log = log.map_err(|error| match error {
        LogError::System(path, error) => system(&path, "use", error),
        LogError::Damaged(segment, at) => damaged(format!("{} at byte {at}", segment.display())),
        LogError::Missing(segment) => damaged(format!("{} is missing", segment.display())),
    })?;
    let told = told.finish();
    let (last, memory, mut winners) = told.map_err(|error| damaged(error.to_string()))?;
    let id = label.update(path, cluster)?.id;
    let generation = last.successor(wall_ms, random);
    log.write(&Record::Generation(generation), true)
        .map_err(|error| system(path, "write into", error))?;
    winners.start_change_log(log.oldest());
    let started = DataDirectory::start(log, (path.to_owned(), generation), lock, failed);
    let directory = started.map_err(|error| system(path, "start a thread for", error))?;
    Ok(RecoveredState {
        disk: Rc::new(directory),
        directory_id: id,
        generation,
        checkpoint: memory,
        versions: winners,
    })
}

/// Saves until nobody orders it any more. After a failure nothing is tried again: what the system says then is not to be relied on.
fn work(
    log: &mut Log,
    (path, generation): (&Path, Generation),
    orders: &mpsc::Receiver<(Order, oneshot::Sender<PersistOutcome>)>,
) -> io::Result<()> {
    let (mut known, mut segment) = (Known::default(), log.segment());
    let (mut written, mut full) = (0, is_full(path));
    for (order, reply) in orders {
        match order {
            Order::Save(save) => {
                if log.segment() != segment {
                    (known, segment) = (Known::default(), log.segment());
                }
                let sync = save.sync;
                written += log.write(&known.record(save), sync)?;
            }
            Order::Finish => {
                log.sync()?;
                // Says that all before it was synced, so that damage is told from an end by force.
                log.write(&Record::Generation(generation), true)?;
            }
        }
        if written > LOOK_EVERY_BYTES || full {
            let was_full = std::mem::replace(&mut full, is_full(path));
            written = 0;
            if full && !was_full {
                let (path, room) = (path.display(), ROOM_BYTES >> 20);
                log::warn!(
                    "less than {room} MiB are left for {path}: until there are more, PUTs get 507"
                );
            }
        }
        let _ = reply.send(PersistOutcome::Persisted { disk_full: full });
    }
    Ok(())
}

/// Whether so little room is left that only what takes away keys may go on.
fn is_full(path: &Path) -> bool {
    let found = rustix::fs::statvfs(path);
    found.is_ok_and(|found| found.f_bavail.saturating_mul(found.f_frsize) < ROOM_BYTES)
}

/// Held for as long as the process lives, however it ends.
fn lock(path: &Path) -> Result<File, DiskError> {
    let file = path.join(LOCK);
    let lock = File::create(&file).map_err(|error| system(&file, "write", error))?;
    match lock.try_lock() {
        Ok(()) => Ok(lock),
        Err(TryLockError::WouldBlock) => Err(DiskError::InUse {
            path: path.to_owned(),
        }),
        Err(TryLockError::Error(error)) => Err(system(&file, "lock", error)),
    }
}
