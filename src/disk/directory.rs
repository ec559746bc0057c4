//! A data directory that is open, and the thread that writes into it.

use std::fs::{File, TryLockError};
use std::io::{self, Write};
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
use super::{Disk, DiskError, Kept, Outcome, Save};
use crate::core::name::Life;
use crate::core::store::Snapshot;

/// So much is left free, for deletes and for what is written again.
const ROOM_BYTES: u64 = 64 << 20;
/// How often it is looked at what is left.
const LOOK_EVERY_BYTES: u64 = 8 << 20;
/// Written at once.
const LINES_BYTES: usize = 1 << 20;
const LOCK: &str = "lock";

/// What to save; nothing but to sync.
type Order = (Option<Save>, oneshot::Sender<Outcome>);

/// Saves in a thread of its own.
#[derive(Debug)]
pub struct Directory {
    path: PathBuf,
    /// The life that was begun with it.
    life: Life,
    orders: mpsc::Sender<Order>,
}

impl Directory {
    fn order(&self, save: Option<Save>) -> impl Future<Output = Outcome> + 'static {
        let (reply, answer) = oneshot::channel();
        let ordered = self.orders.send((save, reply)).is_ok();
        async move {
            match answer.await {
                Ok(outcome) if ordered => outcome,
                _ => Outcome::Failed,
            }
        }
    }
}

impl Disk for Directory {
    fn save(&self, save: Save) -> LocalBoxFuture<'static, Outcome> {
        Box::pin(self.order(Some(save)))
    }

    fn set_aside(&self, given_up: Snapshot) {
        let file = self.path.join(format!("given-up-{}.jsonl", self.life));
        thread::spawn(move || match write_lines(&file, &given_up) {
            Ok(()) => log::warn!("all of them are in {}", file.display()),
            Err(error) => log::error!("they cannot be written to {}: {error}", file.display()),
        });
    }

    fn finish(&self) -> LocalBoxFuture<'static, ()> {
        let synced = self.order(None);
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
) -> Result<Kept, DiskError> {
    let label = Label::claim(path, cluster, random)?;
    let lock = lock(path)?;
    let mut told = Told::nothing();
    let damaged = |problem| DiskError::Damaged {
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
    let id = label.named(path, cluster)?.id;
    let life = last.succeeding(wall_ms, random);
    log.write(&Record::Life(life), true)
        .map_err(|error| system(path, "write into", error))?;
    winners.note_changes(log.oldest());
    let (orders, received) = mpsc::channel::<Order>();
    let (directory, thread) = (path.to_owned(), thread::Builder::new());
    let started = thread.name("disk".to_owned()).spawn(move || {
        let _lock = lock;
        if let Err(error) = work(&mut log, (&directory, life), &received) {
            let path = directory;
            let _ = failed.send(DiskError::Save { path, error });
        }
    });
    started.map_err(|error| system(path, "start a thread for", error))?;
    Ok(Kept {
        disk: Rc::new(Directory {
            path: path.to_owned(),
            life,
            orders,
        }),
        id,
        life,
        memory,
        winners,
    })
}

fn write_lines(file: &Path, all: &Snapshot) -> io::Result<()> {
    let mut file = File::create(file)?;
    let mut next = 0;
    while let Some((lines, after)) = all.lines(next, LINES_BYTES) {
        file.write_all(lines.as_bytes())?;
        next = after;
    }
    file.sync_all()
}

/// Saves until nobody orders it any more. After a failure nothing is tried again: what the system says then is not to be relied on.
fn work(
    log: &mut Log,
    (path, life): (&Path, Life),
    orders: &mpsc::Receiver<Order>,
) -> io::Result<()> {
    let (mut known, mut segment) = (Known::default(), log.segment());
    let (mut written, mut full) = (0, is_full(path));
    for (save, reply) in orders {
        if let Some(save) = save {
            if log.segment() != segment {
                (known, segment) = (Known::default(), log.segment());
            }
            let sync = save.sync;
            written += log.write(&known.record(save), sync)?;
        } else {
            log.sync()?;
            // Says that all before it was synced, so that damage is told from an end by force.
            log.write(&Record::Life(life), true)?;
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
        let _ = reply.send(Outcome::Saved { full });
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
