//! Reads the log at startup, and checks that it is complete. Nothing here changes a file.
//!
//! After a power failure, any part of the unsynced data may be missing, even if later parts exist.
//! The scan therefore treats a wrong hash as corruption only if the record is known to have been
//! synced. Otherwise the log ends before that record.
//!
//! Each segment starts with the number of the oldest segment still needed, and [`LogEnd`] names the
//! newest. All segments between the two must exist.

use std::borrow::Cow;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::error::LogError;
use super::frame::{frames, was_synced};
use super::log_end::{self, LogEnd};
use super::progress::Progress;
use super::record::Record;
use super::segment::{Segment, segment_numbers, segment_path};
use crate::core::sharding::placement::SLOTS;
use crate::core::sharding::slots::SlotSet;

/// The state of a log that has been read to its end.
#[derive(Debug)]
pub(super) struct ScannedLog {
    pub(super) directory: PathBuf,
    /// The segments that hold records, oldest first.
    pub(super) segments: Vec<Segment>,
    /// For each slot, the number of the latest segment that holds a complete copy of that slot.
    pub(super) rewritten_in: Vec<u64>,
    /// The bytes at the end of the last segment that may not have been synced. They start at the
    /// synced offset in the last record's header.
    pub(super) unsynced_tail: Vec<u8>,
    /// A file that follows the last segment and was left half-created.
    pub(super) abandoned: Option<PathBuf>,
}

/// Reads the log in `directory`.
///
/// Calls `replay` with each record in order, and with a set of slots. `replay` can skip the
/// record's changes to those slots, because later records hold complete copies of those slots.
pub(super) fn scan(
    directory: &Path,
    mut replay: impl FnMut(Record, &Arc<SlotSet>),
) -> Result<ScannedLog, LogError> {
    let files = SegmentFiles::list(directory)?;
    let mut superseded_stack = files.superseded_slots()?;
    let mut superseded = Arc::default();
    let mut progress = Progress::start("replaying", files.total_bytes);
    let mut scanned = ScannedLog::empty(directory, files.numbers.first().copied().unwrap_or(1));
    let mut oldest_needed = None;
    for &number in &files.numbers {
        let contents = files.read(number)?;
        let mut read = 0;
        let mut synced = 0;
        for frame in frames(&contents) {
            let Some(record) = frame.decode() else { break };
            if let Some(complete) = record.complete_slots() {
                mark_rewritten(&mut scanned.rewritten_in, complete, number);
                superseded = superseded_stack.pop().unwrap_or_default();
            }
            // Keep only the value of the last `SegmentStart`, because earlier ones may name
            // segments that have been deleted since.
            if let Record::SegmentStart { first } = record {
                oldest_needed = Some(first);
            }
            replay(record, &superseded);
            progress.advance(frame.length());
            read += frame.length();
            synced = frame.synced;
        }
        files.check_length(number, &contents, read)?;
        scanned.add(number, read)?;
        if files.is_last(number) {
            let synced = usize::try_from(synced).unwrap_or(read).min(read);
            scanned.unsynced_tail = contents[synced..read].to_vec();
        }
    }
    files.check_none_missing(oldest_needed.zip(scanned.segments.last().map(|it| it.number)))?;
    Ok(scanned)
}

impl ScannedLog {
    fn empty(directory: &Path, first: u64) -> Self {
        Self {
            directory: directory.to_owned(),
            segments: Vec::new(),
            rewritten_in: vec![first; usize::from(SLOTS)],
            unsynced_tail: Vec::new(),
            abandoned: None,
        }
    }

    fn add(&mut self, number: u64, bytes: usize) -> Result<(), LogError> {
        let mut segment = Segment::new(&self.directory, number);
        if bytes == 0 {
            self.abandoned = Some(segment.path);
            return Ok(());
        }
        segment.bytes = bytes as u64;
        segment.stamp(&fs::metadata(&segment.path).map_err(LogError::io(&segment.path))?);
        self.segments.push(segment);
        Ok(())
    }
}

/// Records that segment `number` holds a complete copy of `slots`.
pub(super) fn mark_rewritten(rewritten_in: &mut [u64], slots: &SlotSet, number: u64) {
    for slot in slots.iter() {
        rewritten_in[usize::from(slot)] = number;
    }
}

/// The files of a log, as the scan finds them.
struct SegmentFiles<'a> {
    directory: &'a Path,
    numbers: Vec<u64>,
    total_bytes: u64,
    end: Option<LogEnd>,
    /// The contents of the last segment. The file is read only once, because two reads could
    /// differ: after a failed sync, the kernel may evict pages that never reached the disk.
    last: Vec<u8>,
}

impl<'a> SegmentFiles<'a> {
    fn list(directory: &'a Path) -> Result<Self, LogError> {
        let numbers = segment_numbers(directory).map_err(LogError::io(directory))?;
        let paths = numbers.iter().map(|it| segment_path(directory, *it));
        let read = |path: PathBuf| fs::read(&path).map_err(LogError::io(&path));
        let end_path = directory.join(log_end::FILE_NAME);
        Ok(Self {
            directory,
            last: paths.clone().next_back().map_or(Ok(Vec::new()), read)?,
            total_bytes: paths.flat_map(fs::metadata).map(|it| it.len()).sum(),
            end: LogEnd::read(directory).map_err(LogError::io(&end_path))?,
            numbers,
        })
    }

    fn is_last(&self, number: u64) -> bool {
        self.numbers.last() == Some(&number)
    }

    fn read(&self, number: u64) -> Result<Cow<'_, [u8]>, LogError> {
        if self.is_last(number) {
            return Ok(Cow::Borrowed(&self.last));
        }
        let path = segment_path(self.directory, number);
        fs::read(&path).map(Cow::Owned).map_err(LogError::io(&path))
    }

    /// For each checkpoint, returns the slots of which a later checkpoint holds a complete copy.
    /// Replay can skip these slots. The result is in reverse order: the last checkpoint comes
    /// first.
    fn superseded_slots(&self) -> Result<Vec<Arc<SlotSet>>, LogError> {
        let mut progress = Progress::start("checking", self.total_bytes);
        let mut complete = Vec::new();
        for &number in &self.numbers {
            for frame in frames(&self.read(number)?) {
                complete.extend(Record::decode_complete_slots(frame.payload));
                progress.advance(frame.length());
            }
        }
        let mut superseded = Arc::<SlotSet>::default();
        let stack = complete.iter().rev().map(|complete: &SlotSet| {
            let by_later_records = superseded.clone();
            if !complete.is_empty() {
                superseded = Arc::new(superseded.union(complete));
            }
            by_later_records
        });
        Ok(stack.collect())
    }

    /// Fails if synced data is missing from a segment whose intact records end at byte `read`. Only
    /// the last segment may have an incomplete, unsynced end.
    fn check_length(&self, number: u64, contents: &[u8], read: usize) -> Result<(), LogError> {
        let path = segment_path(self.directory, number);
        let lacks_synced_data = if self.is_last(number) {
            let ends_early = |end: LogEnd| end.segment == number && end.bytes > read as u64;
            self.end.is_some_and(ends_early) || was_synced(contents, read)
        } else {
            read == 0 || read < contents.len()
        };
        if lacks_synced_data {
            return Err(LogError::Corrupt(path, read as u64));
        }
        if read < contents.len() {
            let path = path.display();
            let lost = contents.len() - read;
            log::warn!("{path}: discarding the last {lost} bytes, which were incompletely written");
        }
        Ok(())
    }

    /// Checks that all needed segments exist. `needed` holds the numbers of the oldest and the
    /// newest needed segment, as the log's records state them, or `None` if no segment holds a
    /// record.
    fn check_none_missing(&self, needed: Option<(u64, u64)>) -> Result<(), LogError> {
        let end = self.end.map(|end| end.segment);
        let (oldest, newest) = match (needed, end) {
            (Some((oldest, newest)), end) => (oldest, newest.max(end.unwrap_or_default())),
            // The creation of the directory was interrupted, before or within its first segment.
            (None, Some(0)) if self.numbers.is_empty() => return Ok(()),
            (None, Some(0) | None) if self.numbers == [1] => return Ok(()),
            (None, _) => return Err(LogError::NoSegments),
        };
        let newest = newest.max(self.numbers.last().copied().unwrap_or_default());
        match (oldest..=newest).find(|it| self.numbers.binary_search(it).is_err()) {
            Some(missing) => Err(LogError::Missing(segment_path(self.directory, missing))),
            None => Ok(()),
        }
    }
}
