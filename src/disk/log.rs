//! Appends to the write-ahead log, which is stored as numbered segment files.
//!
//! Later records override earlier ones. Each checkpoint holds new changes, plus complete copies of
//! a few slots. The log deletes a segment once later segments hold a complete copy of every slot.
//!
//! An open file accepts writes and syncs even after it has been deleted. A record therefore counts
//! as written only once [`Log::commit`] has seen that the directory still holds the whole log.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::io::Errno;
use tokio::time::Instant;

use super::error::WriteError;
use super::files::is_out_of_space;
use super::log_end::LogEnd;
use super::record::Record;
use super::scan::{ScannedLog, mark_rewritten};
use super::segment::{OpenSegment, Segment};
use super::space::Space;
use super::{format_file, frame};
use crate::core::sharding::placement::{SLOTS, Slot};
use crate::core::store::{LogUsage, SegmentUsage};

/// The lower and upper limit of a segment's target size. Within these limits, the target is one
/// sixteenth of the size of the whole log.
const SEGMENT_BYTES: (u64, u64) = (1 << 20, 64 << 20);
/// A segment's target size grows by this many bytes for each ended writer in the vector clock's
/// stable part. Every segment repeats the clock entries of these writers, at about 27 bytes each.
/// The larger target keeps those entries a small share of the segment.
const BYTES_PER_STABLE_ENTRY: u64 = 256;
/// A process starts a segment of its own only while the log has fewer segments than this. Otherwise
/// it continues the last one, so that a crash loop does not fill the directory with small files.
const SEGMENTS_PER_RUN_MAX: usize = 8;
/// Every commit checks the current segment. A commit also checks the older segments and the free
/// space if it syncs, if its record is large, or if this time has passed since the last such check.
const CHECK_EVERY: Duration = Duration::from_millis(10);
const LARGE_RECORD_BYTES: u64 = 64 << 10;

/// A write-ahead log that is open for appending.
#[derive(Debug)]
pub(super) struct Log {
    directory: PathBuf,
    /// The open directory, so that syncing it needs no new file descriptor.
    directory_file: File,
    /// The `log-end` file; `None` while the disk has no room to create it.
    end_file: Option<File>,
    /// The segments before the current one, oldest first.
    finished: Vec<Segment>,
    current: OpenSegment,
    /// For each slot, the number of the latest segment that holds a complete copy of it.
    rewritten_in: Vec<u64>,
    /// The largest number of clock entries for ended writers that any record of this run holds.
    stable_entries: u64,
    space: Space,
    checked_at: Instant,
    /// The encoding buffer, reused between records.
    buffer: Vec<u8>,
}

impl Log {
    /// Continues a log after its scan. Makes its last records durable, because this run builds on
    /// them, and cuts off any incomplete ones.
    pub(super) fn resume(scanned: ScannedLog) -> io::Result<Self> {
        let (directory, mut finished) = (scanned.directory, scanned.segments);
        scanned.abandoned.map(fs::remove_file).transpose()?;
        let is_new = finished.is_empty();
        let current = match finished.pop() {
            Some(last) => {
                last.rewrite_tail(&scanned.unsynced_tail)?;
                OpenSegment::open(last)?
            }
            None => OpenSegment::create(&directory, 1, 1)?,
        };
        let mut log = Self {
            directory_file: File::open(&directory)?,
            end_file: None,
            finished,
            current,
            rewritten_in: scanned.rewritten_in,
            stable_entries: 0,
            space: Space::new(&directory),
            checked_at: Instant::now(),
            buffer: Vec::new(),
            directory,
        };
        log.publish_current()?;
        let needed = log.finished.len() - log.obsolete_count() + 1;
        if !is_new && needed < SEGMENTS_PER_RUN_MAX {
            log.rotate()?;
        }
        Ok(log)
    }

    /// Returns the slot that log compaction has not rewritten for the longest time. Compaction
    /// resumes at this slot.
    pub(super) fn oldest_slot(&self) -> Slot {
        let oldest = self.oldest_needed();
        let is_oldest = |slot: Slot| self.rewritten_in[usize::from(slot % SLOTS)] == oldest;
        // The oldest slots may wrap around from the last slot to the first.
        let starts_run = |slot: &Slot| is_oldest(*slot) && !is_oldest(slot + SLOTS - 1);
        (0..SLOTS).find(starts_run).unwrap_or(0)
    }

    fn oldest_needed(&self) -> u64 {
        self.rewritten_in.iter().min().copied().unwrap_or(0)
    }

    /// Returns the number of finished segments that no slot needs.
    fn obsolete_count(&self) -> usize {
        let oldest = self.oldest_needed();
        self.finished.partition_point(|it| it.number < oldest)
    }

    /// Returns the number of the segment that the next record is appended to.
    pub(super) fn current_segment(&self) -> u64 {
        self.current.segment.number
    }

    /// Returns the size of all segments.
    pub(super) fn bytes(&self) -> u64 {
        self.finished.iter().map(|it| it.bytes).sum::<u64>() + self.current.segment.bytes
    }

    pub(super) fn space(&self) -> &Space {
        &self.space
    }

    /// Describes the finished segments, for the store to plan their compaction.
    pub(super) fn usage(&self) -> LogUsage {
        // Deleting a segment does not free its clock entries, because the next one repeats them.
        let repeated = self.stable_entries * BYTES_PER_STABLE_ENTRY / 4;
        let describe = |segment: &Segment| SegmentUsage {
            bytes: segment.bytes.saturating_sub(repeated),
            slots: Vec::new(),
        };
        let mut segments: Vec<SegmentUsage> = self.finished.iter().map(describe).collect();
        for (slot, number) in (0..SLOTS).zip(&self.rewritten_in) {
            if let Ok(index) = self.finished.binary_search_by_key(number, |it| it.number) {
                segments[index].slots.push(slot);
            }
        }
        let room = self.space.room_for_compaction();
        LogUsage { segments, room }
    }

    /// Appends a record, and uses the reserve if the disk is full. The record is not safe until it
    /// has been [committed](Self::commit).
    ///
    /// After an error for lack of space, the log is unchanged and the call may be repeated.
    pub(super) fn append(&mut self, record: &Record) -> io::Result<()> {
        let buffer = std::mem::take(&mut self.buffer);
        self.buffer = frame::encode(record, self.current.synced, buffer)?;
        while let Err(error) = self.current.append(&self.buffer) {
            if !(is_out_of_space(&error) && self.space.release_step()) {
                return Err(error);
            }
        }
        self.space.consume(self.buffer.len() as u64);
        if let Some(complete) = record.complete_slots() {
            let number = self.current_segment();
            mark_rewritten(&mut self.rewritten_in, complete, number);
        }
        self.stable_entries = self.stable_entries.max(record.stable_entries() as u64);
        Ok(())
    }

    /// Runs a step that creates a small file. If the disk is full, the step gets the reserve's
    /// blocks and its inode.
    pub(super) fn with_reserve(
        &mut self,
        mut step: impl FnMut() -> io::Result<()>,
    ) -> io::Result<()> {
        match step() {
            Err(error) if is_out_of_space(&error) && self.space.release_all() => step(),
            result => result,
        }
    }

    /// Syncs the appended records if `sync` is true, and checks that a restart would find them.
    /// Starts a new segment if the current one has reached its target size.
    pub(super) fn commit(&mut self, sync: bool) -> Result<(), WriteError> {
        if sync {
            self.current.sync()?;
        }
        let (min, max) = SEGMENT_BYTES;
        let target = (self.bytes() / 16).clamp(min, max);
        let target = target + self.stable_entries * BYTES_PER_STABLE_ENTRY;
        let bytes = self.current.segment.bytes;
        let is_large = bytes - self.current.committed >= LARGE_RECORD_BYTES;
        let is_due = self.checked_at.elapsed() >= CHECK_EVERY;
        let checks_all = sync || is_large || is_due || bytes >= target;
        if let Err(error) = self.check_files(checks_all) {
            // A later start must notice if the segment has lost committed records.
            let _ = self.current.sync().and_then(|()| self.record_end());
            return Err(error);
        }
        self.current.committed = bytes;
        if bytes >= target {
            self.rotate()?;
        }
        if checks_all || self.space.is_short() {
            self.space.measure(self.bytes());
        }
        Ok(())
    }

    /// Checks that the current segment is still in the directory. With `all`, also checks the other
    /// files that a restart needs.
    fn check_files(&mut self, all: bool) -> Result<(), WriteError> {
        require(&self.current.segment.path, self.current.is_intact())?;
        if all {
            for segment in &mut self.finished {
                let is_intact = segment.is_intact();
                require(&segment.path, is_intact)?;
            }
            let path = self.directory.join(format_file::FILE_NAME);
            require(&path, fs::metadata(&path).map(|it| it.len() > 0))?;
            self.checked_at = Instant::now();
        }
        Ok(())
    }

    /// Records how far the committed records reach. They must have been synced.
    pub(super) fn record_end(&mut self) -> io::Result<()> {
        let end = LogEnd {
            segment: self.current_segment(),
            bytes: self.current.committed,
        };
        match self.end_file.as_ref().map(|file| end.write(file)) {
            // The file then keeps an earlier position, which is still true.
            Some(Err(error)) if is_out_of_space(&error) => Ok(()),
            written => written.unwrap_or(Ok(())),
        }
    }

    /// Deletes the obsolete segments without waiting for the current one to fill, unless they are
    /// too small to be worth the syncs.
    pub(super) fn delete_obsolete(&mut self) -> io::Result<()> {
        let obsolete = self.finished[..self.obsolete_count()].iter();
        if obsolete.map(|it| it.bytes).sum::<u64>() >= SEGMENT_BYTES.0 / 4 {
            self.rotate()?;
            self.space.measure(self.bytes());
        }
        Ok(())
    }

    /// Starts a new segment and deletes the segments that are no longer needed. If no file can be
    /// created at present, the log continues the current segment.
    fn rotate(&mut self) -> io::Result<()> {
        self.current.sync()?;
        let Some(next) = self.create_next(self.oldest_needed())? else {
            return Ok(());
        };
        let mut previous = std::mem::replace(&mut self.current, next);
        previous.segment.stamp(&previous.file.metadata()?);
        self.finished.push(previous.segment);
        self.publish_current()?;
        let mut obsolete = self.finished.drain(..self.obsolete_count());
        obsolete.try_for_each(|segment| remove_if_exists(&segment.path).map(drop))
    }

    /// Creates the next segment. Returns `None` for lack of space, inodes or file descriptors.
    fn create_next(&mut self, first: u64) -> io::Result<Option<OpenSegment>> {
        let next = Segment::new(&self.directory, self.current_segment() + 1);
        let mut has_released = false;
        loop {
            let error = match OpenSegment::create(&self.directory, next.number, first) {
                Err(error) if is_temporary(&error) => error,
                created => return created.map(Some),
            };
            // Only the last file of the log may have an unsynced end.
            if remove_if_exists(&next.path)? {
                self.directory_file.sync_all()?;
            }
            // If some blocks of the reserve do not help, its inode may.
            let may_retry = is_out_of_space(&error)
                && (!has_released && self.space.release_step() || self.space.release_all());
            if !may_retry {
                log::debug!("cannot create {}: {error}", next.path.display());
                return Ok(None);
            }
            has_released = true;
        }
    }

    /// Makes the current segment and its name durable, and then records it as the end of the log.
    fn publish_current(&mut self) -> io::Result<()> {
        self.current.sync()?;
        // The file is opened again, because it may have been deleted.
        match LogEnd::open(&self.directory) {
            Err(error) if is_temporary(&error) => {}
            file => self.end_file = Some(file?),
        }
        self.directory_file.sync_all()?;
        self.record_end()
    }
}

/// Turns the result of checking the file at `path` into an error, unless the file is intact.
fn require(path: &Path, is_intact: io::Result<bool>) -> Result<(), WriteError> {
    match is_intact {
        Ok(true) => Ok(()),
        Ok(false) => Err(WriteError::Changed(path.to_owned())),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            Err(WriteError::Removed(path.to_owned()))
        }
        // The next commit repeats the check.
        Err(error) if is_temporary(&error) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

/// True if an operation failed for lack of space, inodes or file descriptors.
pub(super) fn is_temporary(error: &io::Error) -> bool {
    let errno = Errno::from_io_error(error);
    is_out_of_space(error) || matches!(errno, Some(Errno::MFILE | Errno::NFILE))
}

/// Removes a file, and returns whether it existed.
fn remove_if_exists(path: &Path) -> io::Result<bool> {
    match fs::remove_file(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        removed => removed.map(|()| true),
    }
}

#[cfg(test)]
mod tests;
