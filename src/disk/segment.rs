//! The segment files of the write-ahead log: names them, writes them, and checks that they are
//! still intact.

use std::fs::{self, File, Metadata};
use std::io::{self, Write};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use super::files::{self, is_out_of_space};
use super::frame::{self, frames};
use super::record::Record;

/// One file of the log.
#[derive(Debug)]
pub(super) struct Segment {
    pub(super) number: u64,
    pub(super) path: PathBuf,
    /// The size of the segment's complete records.
    pub(super) bytes: u64,
    /// The file's inode and modification time when the file was last known to be intact. The log
    /// does not use this field for the segment that is being written.
    stamp: (u64, i64, i64),
}

impl Segment {
    pub(super) fn new(directory: &Path, number: u64) -> Self {
        Self {
            number,
            path: segment_path(directory, number),
            bytes: 0,
            stamp: (0, 0, 0),
        }
    }

    /// Remembers the inode and modification time in `metadata` as those of the intact file.
    pub(super) fn stamp(&mut self, metadata: &Metadata) {
        self.stamp = stamp_of(metadata);
    }

    /// True if the file at this finished segment's path still holds all of the segment's records.
    ///
    /// A changed inode or modification time alone is no damage: backup tools touch files, and some
    /// network file systems renumber inodes. In that case the records' hashes are checked.
    pub(super) fn is_intact(&mut self) -> io::Result<bool> {
        let metadata = fs::metadata(&self.path)?;
        if metadata.len() != self.bytes {
            return Ok(false);
        }
        if stamp_of(&metadata) != self.stamp {
            let contents = fs::read(&self.path)?;
            let intact: usize = frames(&contents).map(|frame| frame.length()).sum();
            if intact as u64 != self.bytes {
                return Ok(false);
            }
            self.stamp(&metadata);
        }
        Ok(true)
    }

    /// Writes `tail`, a copy of the segment's last record bytes, to the same position again. Then
    /// cuts off anything after the tail, and syncs the file.
    ///
    /// After a failed sync, Linux keeps the unwritten pages in its cache and marks them clean. A
    /// later process can read them and a later sync succeeds, but they never reach the disk unless
    /// they are written again.
    pub(super) fn rewrite_tail(&self, tail: &[u8]) -> io::Result<()> {
        let file = files::writable().open(&self.path)?;
        drop_clean_pages(&file);
        file.write_all_at(tail, self.bytes - tail.len() as u64)?;
        file.set_len(self.bytes)?;
        file.sync_all()
    }
}

/// The segment that is being written.
#[derive(Debug)]
pub(super) struct OpenSegment {
    pub(super) segment: Segment,
    pub(super) file: Arc<File>,
    /// The temporary path of the file until the previous segment is synced. `None` if the file has
    /// its final path.
    provisional_path: Option<PathBuf>,
    /// The metadata of `file` when it was opened, which identifies the file.
    identity: Metadata,
    /// The number of bytes that have been synced.
    synced: Arc<AtomicU64>,
    /// The number of bytes that have been committed.
    pub(super) committed: u64,
}

impl OpenSegment {
    /// Opens a segment whose records are all synced, and creates its file if necessary.
    pub(super) fn open(segment: Segment) -> io::Result<Self> {
        Self::open_at(segment, None)
    }

    fn open_at(segment: Segment, provisional_path: Option<PathBuf>) -> io::Result<Self> {
        let mut options = files::writable();
        let file = options
            .append(true)
            .create(true)
            .open(provisional_path.as_ref().unwrap_or(&segment.path))?;
        Ok(Self {
            identity: file.metadata()?,
            file: file.into(),
            provisional_path,
            synced: Arc::new(segment.bytes.into()),
            committed: segment.bytes,
            segment,
        })
    }

    /// Creates a segment that names `first` as the oldest one still needed. Does not sync the new
    /// segment.
    pub(super) fn create(directory: &Path, number: u64, first: u64) -> io::Result<Self> {
        Self::create_at(Segment::new(directory, number), None, first)
    }

    /// Like [`OpenSegment::create`], but creates the file at `provisional_path` if one is given.
    pub(super) fn create_at(
        segment: Segment,
        provisional_path: Option<PathBuf>,
        first: u64,
    ) -> io::Result<Self> {
        let mut created = Self::open_at(segment, provisional_path)?;
        let start = frame::encode(&Record::SegmentStart { first }, 0, Vec::new())?;
        created.append(&start)?;
        created.committed = created.segment.bytes;
        Ok(created)
    }

    /// Appends all of `bytes`, or nothing if the disk has no room for them.
    pub(super) fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        let written = self.file.write_all(bytes);
        match &written {
            Ok(()) => self.segment.bytes += bytes.len() as u64,
            Err(error) if is_out_of_space(error) => {
                let length = self.file.metadata()?.len().min(self.segment.bytes);
                // Cut off the partial record. If that fails, change the error's kind so that the
                // caller does not mistake the error for a full disk and retry.
                self.file.set_len(length).map_err(io::Error::other)?;
            }
            Err(_) => {}
        }
        written
    }

    /// True if the segment's path still leads to the open file, and that file has all records.
    pub(super) fn is_intact(&mut self) -> io::Result<bool> {
        // Check the provisional path before the final one. The sync thread may rename the file at
        // any time, so checks in the other order could miss the file at both paths.
        let found = match self.provisional_path.as_ref().map(fs::metadata) {
            Some(Err(error)) if error.kind() == io::ErrorKind::NotFound => {
                self.provisional_path = None;
                return self.is_intact();
            }
            Some(found) => found?,
            None => fs::metadata(&self.segment.path)?,
        };
        let open = &self.identity;
        let is_same = (found.dev(), found.ino()) == (open.dev(), open.ino());
        Ok(is_same && found.len() == self.segment.bytes)
    }

    pub(super) fn synced(&self) -> u64 {
        self.synced.load(Ordering::Acquire)
    }

    /// Returns a function that syncs the records so far, on any thread.
    pub(super) fn prepare_sync(&self) -> impl FnOnce() -> io::Result<()> + Send + use<> {
        let file = self.file.clone();
        let synced = self.synced.clone();
        let bytes = self.segment.bytes;
        move || {
            if synced.load(Ordering::Acquire) < bytes {
                file.sync_data()?;
                synced.store(bytes, Ordering::Release);
            }
            Ok(())
        }
    }
}

/// Drops a file's clean pages from the kernel's page cache, before the file is rewritten. A page
/// whose write-back has failed may carry a stale mapping to its disk block, and overwriting the
/// cached page would not correct that mapping.
fn drop_clean_pages(file: &File) {
    #[cfg(target_os = "linux")]
    let _ = rustix::fs::fadvise(file, 0, None, rustix::fs::Advice::DontNeed);
    #[cfg(not(target_os = "linux"))]
    let _ = file;
}

fn stamp_of(metadata: &Metadata) -> (u64, i64, i64) {
    (metadata.ino(), metadata.mtime(), metadata.mtime_nsec())
}

pub(super) fn segment_path(directory: &Path, number: u64) -> PathBuf {
    directory.join(format!("{number:012}.log"))
}

/// Returns the numbers of the segments in a directory, in ascending order.
pub(super) fn segment_numbers(directory: &Path) -> io::Result<Vec<u64>> {
    let mut numbers = Vec::new();
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        let number = path.file_stem().and_then(|it| it.to_str()?.parse().ok());
        numbers.extend(number.filter(|number| segment_path(directory, *number) == path));
    }
    numbers.sort_unstable();
    Ok(numbers)
}
