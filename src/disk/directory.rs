//! Opens a data directory, and runs the thread that appends to its log.

use std::fs::{File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::mpsc;
use std::thread;

use futures::future::LocalBoxFuture;
use tokio::sync::oneshot;

use super::error::io_error;
use super::format_file::FormatFile;
use super::log::{Log, LogError};
use super::record::{CheckpointEncoder, Record, Recovery};
use super::{Disk, DiskError, PersistBatch, PersistOutcome, RecoveredState};
use crate::core::id::writer::Generation;

/// The disk counts as full when fewer than this many bytes are free. The reserve leaves space for
/// deletes and for log compaction.
const RESERVE_BYTES: u64 = 64 << 20;
/// The writer thread checks the free space each time it has written this many bytes. While the disk
/// is full, it checks after every command.
const SPACE_CHECK_BYTES: u64 = 8 << 20;
const LOCK_FILE: &str = "lock";

/// A request to the writer thread, which executes requests in order.
#[derive(Debug)]
enum Command {
    Persist(PersistBatch),
    Finish,
}

type Reply = oneshot::Sender<PersistOutcome>;

/// A [`Disk`] that appends to the log of a data directory from a dedicated thread.
#[derive(Debug)]
pub struct DataDirectory {
    commands: mpsc::Sender<(Command, oneshot::Sender<PersistOutcome>)>,
}

impl DataDirectory {
    /// Starts the writer thread, which holds `lock` until it exits. If the thread fails, it sends
    /// the error to `failed`.
    pub(super) fn start(
        mut log: Log,
        (path, generation): (PathBuf, Generation),
        lock: File,
        failed: oneshot::Sender<DiskError>,
    ) -> io::Result<Self> {
        let (commands, receiver) = mpsc::channel();
        let thread = thread::Builder::new().name("disk".to_owned());
        thread.spawn(move || {
            let _lock = lock;
            let mut unanswered = None;
            let commands = (&receiver, &mut unanswered);
            if let Err(error) = run_writer(&mut log, (&path, generation), commands) {
                let _ = failed.send(DiskError::WriteFailed { path, error });
            }
        })?;
        Ok(Self { commands })
    }

    fn submit(&self, command: Command) -> impl Future<Output = PersistOutcome> + 'static {
        let (reply, outcome) = oneshot::channel();
        let _ = self.commands.send((command, reply));
        async move { outcome.await.unwrap_or(PersistOutcome::Failed) }
    }
}

impl Disk for DataDirectory {
    fn persist(&self, batch: PersistBatch) -> LocalBoxFuture<'static, PersistOutcome> {
        Box::pin(self.submit(Command::Persist(batch)))
    }

    fn finish(&self) -> LocalBoxFuture<'static, ()> {
        let synced = self.submit(Command::Finish);
        Box::pin(async move {
            synced.await;
        })
    }
}

/// Opens or creates a data directory, and recovers the stored state. Then appends a new generation,
/// which identifies this run of the node, to the log.
///
/// `cluster` is the configured cluster name. `wall_ms` and `random` determine the new generation.
/// `random` also becomes the ID of a new directory. If a later disk write fails, the writer thread
/// sends the error to `failed` and persists nothing more. It does so before it reports the failure
/// to the caller of [`Disk::persist`] or [`Disk::finish`].
///
/// The call blocks while it replays the log, and logs its progress. Any thread may make it, and the
/// process may exit at any point during it.
///
/// # Errors
/// Returns a [`DiskError`] if the directory cannot be used. Its stored data is then unchanged.
pub fn open(
    path: &Path,
    cluster: Option<&str>,
    wall_ms: u64,
    random: u64,
    failed: oneshot::Sender<DiskError>,
) -> Result<RecoveredState<DataDirectory>, DiskError> {
    let format_file = FormatFile::open_or_create(path, cluster, random)?;
    let lock = lock(path)?;
    let mut recovery = Recovery::start();
    let corrupt = |problem| DiskError::Corrupt {
        path: path.to_owned(),
        problem,
    };
    let log = Log::open(path, |record, superseded| {
        recovery.replay(record, superseded);
    });
    let mut log = log.map_err(|error| match error {
        LogError::Io(path, error) => io_error(&path, "access", error),
        LogError::Corrupt(segment, at) => corrupt(format!("{} at byte {at}", segment.display())),
        LogError::Missing(segment) => corrupt(format!("{} is missing", segment.display())),
    })?;
    let recovered = recovery.finish();
    let (last, checkpoint, mut versions) = recovered.map_err(|error| corrupt(error.to_string()))?;
    let directory_id = format_file.update(path, cluster)?.id;
    let generation = last.successor(wall_ms, random);
    log.write(&Record::Generation(generation), true)
        .map_err(|error| io_error(path, "write to", error))?;
    versions.start_change_log(log.oldest_slot());
    let started = DataDirectory::start(log, (path.to_owned(), generation), lock, failed);
    let directory = started.map_err(|error| io_error(path, "start a thread for", error))?;
    Ok(RecoveredState {
        disk: directory,
        directory_id,
        generation,
        checkpoint,
        versions,
    })
}

/// Executes commands until the [`DataDirectory`] is dropped or an operation fails. A failed write
/// or sync is never retried, because a later success would not prove that the earlier data reached
/// the disk.
fn run_writer(
    log: &mut Log,
    (path, generation): (&Path, Generation),
    (commands, unanswered): (&mpsc::Receiver<(Command, Reply)>, &mut Option<Reply>),
) -> io::Result<()> {
    let (mut encoder, mut segment) = (CheckpointEncoder::default(), log.current_segment());
    let (mut written, mut full) = (0, is_full(path));
    for (command, reply) in commands {
        *unanswered = Some(reply);
        match command {
            Command::Persist(batch) => {
                // Older segments get deleted, so a checkpoint must not refer back to them.
                if log.current_segment() != segment {
                    (encoder, segment) = (CheckpointEncoder::default(), log.current_segment());
                }
                let sync = batch.sync;
                written += log.write(&encoder.encode(batch), sync)?;
            }
            Command::Finish => {
                log.sync()?;
                // This record's header states that all earlier records were synced. Recovery can
                // then report corruption in them, and does not mistake it for a torn write.
                log.write(&Record::Generation(generation), true)?;
            }
        }
        if written > SPACE_CHECK_BYTES || full {
            let was_full = std::mem::replace(&mut full, is_full(path));
            written = 0;
            if full && !was_full {
                let (path, reserve) = (path.display(), RESERVE_BYTES >> 20);
                log::warn!(
                    "less than {reserve} MiB free for {path}: PUTs get 507 until space is freed"
                );
            }
        }
        if let Some(reply) = unanswered.take() {
            let _ = reply.send(PersistOutcome::Persisted { disk_full: full });
        }
    }
    Ok(())
}

/// True if the file system has less than [`RESERVE_BYTES`] free; false if that cannot be
/// determined.
fn is_full(path: &Path) -> bool {
    let stats = rustix::fs::statvfs(path);
    stats.is_ok_and(|stats| stats.f_bavail.saturating_mul(stats.f_frsize) < RESERVE_BYTES)
}

/// Takes the directory's exclusive lock. The operating system releases it when the returned file is
/// closed, even after a crash.
fn lock(path: &Path) -> Result<File, DiskError> {
    let file = path.join(LOCK_FILE);
    let lock = File::create(&file).map_err(|error| io_error(&file, "write", error))?;
    match lock.try_lock() {
        Ok(()) => Ok(lock),
        Err(TryLockError::WouldBlock) => Err(DiskError::InUse {
            path: path.to_owned(),
        }),
        Err(TryLockError::Error(error)) => Err(io_error(&file, "lock", error)),
    }
}
