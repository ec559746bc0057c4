//! The write-ahead log, stored as numbered segment files.
//!
//! Later records override earlier ones. Each checkpoint holds new changes, plus complete copies of
//! a few slots. The log deletes a segment once later segments hold a complete copy of every slot.
//! Each segment starts with the number of the oldest segment still needed, so recovery can detect a
//! missing segment.
//!
//! A record's header holds a magic number, the record's length, a synced offset and a hash. The
//! synced offset says how many bytes of the segment were synced before the record was written. The
//! hash covers that offset and the record.
//!
//! After a power failure, any part of the unsynced data may be missing, even if later parts exist.
//! Recovery therefore treats a wrong hash as corruption only if it knows that the record was
//! synced. Otherwise the log ends before that record.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::progress::Progress;
use super::record::Record;
use crate::core::sharding::placement::{SLOTS, Slot};
use crate::core::sharding::slots::SlotSet;

const MAGIC: [u8; 4] = *b"cst1";
/// The size of a record's header: magic number (4 bytes), length (4), synced offset (8), hash (8).
const HEADER_BYTES: usize = 24;
/// The lower and upper limit of a segment's target size. Within these limits, the target is one
/// sixteenth of the size of the whole log.
const SEGMENT_BYTES: (u64, u64) = (1 << 20, 64 << 20);
/// A segment's target size grows by this many bytes for each ended writer in the vector clock's
/// stable part. Every segment repeats the clock entries of these writers, at about 27 bytes each.
/// The larger target keeps those entries a small share of the segment.
const BYTES_PER_STABLE_ENTRY: u64 = 256;
const EXTENSION: &str = "log";

/// A write-ahead log that is open for appending.
#[derive(Debug)]
pub(super) struct Log {
    directory: PathBuf,
    file: File,
    /// The number and size in bytes of each segment, oldest first. The last one is being written.
    segments: Vec<(u64, u64)>,
    /// The number of bytes of the last segment that have been synced.
    synced: u64,
    /// For each slot, the number of the latest segment that holds a complete copy of it.
    rewritten_in: Vec<u64>,
    /// The largest number of clock entries for ended writers that any record of the last segment
    /// holds.
    stable_entries: u64,
    /// The encoding buffer, reused between records.
    buffer: Vec<u8>,
}

/// The reason why a log cannot be opened.
#[derive(Debug)]
pub(super) enum LogError {
    /// An operation on this path failed.
    Io(PathBuf, io::Error),
    /// A segment is corrupt. Holds its path and the byte offset of the damage.
    Corrupt(PathBuf, u64),
    /// Recovery needs the segment at this path, but the file does not exist.
    Missing(PathBuf),
}

impl Log {
    /// Replays the log in `directory`, cuts off any incompletely written records at its end, and
    /// starts a new segment. An empty directory yields an empty log.
    ///
    /// Calls `replay` with each record in order, and with a set of slots. `replay` can skip the
    /// record's changes to those slots, because later records hold complete copies of them.
    pub(super) fn open(
        directory: &Path,
        mut replay: impl FnMut(Record, &Arc<SlotSet>),
    ) -> Result<Self, LogError> {
        let mut numbers = segment_numbers(directory).map_err(io_error_at(directory))?;
        numbers.sort_unstable();
        let sizes = numbers
            .iter()
            .map(|it| fs::metadata(segment_path(directory, *it)));
        let total = sizes.flatten().map(|it| it.len()).sum();
        let mut superseded_stack = superseded_slots(directory, &numbers, total)?;
        let mut progress = Progress::start("replaying", total);
        let mut superseded = Arc::default();
        let first = numbers.first().copied().unwrap_or(1);
        let mut rewritten_in = vec![first; usize::from(SLOTS)];
        let (mut segments, mut needed) = (Vec::new(), 0..0);
        for number in &numbers {
            let path = segment_path(directory, *number);
            let bytes = fs::read(&path).map_err(io_error_at(&path))?;
            let mut read = 0;
            while let Some(DecodedRecord { record, length, .. }) = decode_record(&bytes[read..]) {
                if let Some(complete) = record.complete_slots() {
                    mark_rewritten(&mut rewritten_in, complete, *number);
                    superseded = superseded_stack.pop().unwrap_or_default();
                }
                // Only the last segment's range counts: earlier ranges may name deleted segments.
                if let Record::SegmentStart { first } = record {
                    needed = first..*number;
                }
                replay(record, &superseded);
                progress.advance(length);
                read += length;
            }
            if read == 0 && Some(number) != numbers.last() {
                return Err(LogError::Corrupt(path, 0));
            }
            if read < bytes.len() {
                if Some(number) != numbers.last() || was_synced(&bytes, read) {
                    return Err(LogError::Corrupt(path, read as u64));
                }
                let lost = bytes.len() - read;
                log::warn!(
                    "{}: discarding the last {lost} bytes, which were incompletely written",
                    path.display()
                );
            }
            if Some(number) == numbers.last() {
                // The previous process may not have synced this segment, and this run builds on it.
                truncate_and_sync(&path, read as u64).map_err(io_error_at(&path))?;
            }
            segments.push((*number, read as u64));
        }
        if let Some(missing) = needed.find(|it| numbers.binary_search(it).is_err()) {
            return Err(LogError::Missing(segment_path(directory, missing)));
        }
        // The previous process may have died while it created a segment or deleted old ones.
        segments.pop_if(|(_, bytes)| *bytes == 0);
        let next = segments.last().map_or(first, |(last, _)| last + 1);
        let first = first.max(needed.start);
        let (file, bytes) =
            create_segment(directory, next, first).map_err(io_error_at(directory))?;
        segments.push((next, bytes));
        Ok(Self {
            directory: directory.to_owned(),
            file,
            segments,
            synced: bytes,
            rewritten_in,
            stable_entries: 0,
            buffer: Vec::new(),
        })
    }

    /// Returns the slot that log compaction has not rewritten for the longest time. Compaction
    /// resumes at this slot.
    pub(super) fn oldest_slot(&self) -> Slot {
        let slots = (0..SLOTS).zip(&self.rewritten_in);
        slots.min_by_key(|(_, since)| **since).map_or(0, |it| it.0)
    }

    /// Returns the number of the segment that the next record is appended to.
    pub(super) fn current_segment(&self) -> Option<u64> {
        self.segments.last().map(|(number, _)| *number)
    }

    /// Appends a record, syncs it if `sync` is true, and returns its size in bytes.
    pub(super) fn write(&mut self, record: &Record, sync: bool) -> io::Result<u64> {
        let buffer = encode_frame(record, self.synced, std::mem::take(&mut self.buffer))?;
        self.file.write_all(&buffer)?;
        let written = buffer.len() as u64;
        self.buffer = buffer;
        if let Some((number, bytes)) = self.segments.last_mut() {
            *bytes += written;
            if let Some(complete) = record.complete_slots() {
                mark_rewritten(&mut self.rewritten_in, complete, *number);
            }
        }
        self.stable_entries = self.stable_entries.max(record.stable_entries() as u64);
        if sync {
            self.sync()?;
        }
        self.rotate_if_full()?;
        Ok(written)
    }

    /// Syncs all appended records, so that they survive a power failure.
    pub(super) fn sync(&mut self) -> io::Result<()> {
        self.file.sync_data()?;
        self.synced = self.segments.last().map_or(0, |(_, bytes)| *bytes);
        Ok(())
    }

    /// If the current segment has reached its target size, starts a new one and deletes the
    /// segments that are no longer needed.
    fn rotate_if_full(&mut self) -> io::Result<()> {
        let total: u64 = self.segments.iter().map(|(_, bytes)| bytes).sum();
        let (min, max) = SEGMENT_BYTES;
        let Some((number, bytes)) = self.segments.last().copied() else {
            return Ok(());
        };
        if bytes < (total / 16).clamp(min, max) + self.stable_entries * BYTES_PER_STABLE_ENTRY {
            return Ok(());
        }
        self.sync()?;
        let oldest = self.rewritten_in.iter().min().copied().unwrap_or(0);
        let (file, bytes) = create_segment(&self.directory, number + 1, oldest)?;
        (self.file, self.synced, self.stable_entries) = (file, bytes, 0);
        self.segments.push((number + 1, bytes));
        while let Some((number, _)) = self.segments.first().copied().filter(|it| it.0 < oldest) {
            fs::remove_file(segment_path(&self.directory, number))?;
            self.segments.remove(0);
        }
        Ok(())
    }
}

/// For each checkpoint, returns the slots of which a later checkpoint holds a complete copy. Replay
/// can skip these slots. The result starts with the last checkpoint.
fn superseded_slots(
    directory: &Path,
    numbers: &[u64],
    total_bytes: u64,
) -> Result<Vec<Arc<SlotSet>>, LogError> {
    let mut progress = Progress::start("checking", total_bytes);
    let mut complete = Vec::new();
    for number in numbers {
        let path = segment_path(directory, *number);
        let bytes = fs::read(&path).map_err(io_error_at(&path))?;
        let mut rest = &bytes[..];
        while let Some(Frame { record, length, .. }) = parse_frame(rest) {
            complete.extend(Record::decode_complete_slots(record));
            progress.advance(length);
            rest = &rest[length..];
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

fn truncate_and_sync(path: &Path, length: u64) -> io::Result<()> {
    let file = OpenOptions::new().write(true).open(path)?;
    file.set_len(length)?;
    file.sync_all()
}

/// Records that segment `number` holds a complete copy of `slots`.
fn mark_rewritten(rewritten_in: &mut [u64], slots: &SlotSet, number: u64) {
    for slot in slots.iter() {
        rewritten_in[usize::from(slot)] = number;
    }
}

fn io_error_at(path: &Path) -> impl Fn(io::Error) -> LogError + '_ {
    |error| LogError::Io(path.to_owned(), error)
}

fn segment_path(directory: &Path, number: u64) -> PathBuf {
    directory.join(format!("{number:012}.{EXTENSION}"))
}

/// True if the directory contains at least one segment.
pub(super) fn has_segments(directory: &Path) -> io::Result<bool> {
    Ok(!segment_numbers(directory)?.is_empty())
}

fn segment_numbers(directory: &Path) -> io::Result<Vec<u64>> {
    let mut numbers = Vec::new();
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        if path.extension().is_some_and(|suffix| suffix == EXTENSION) {
            let stem = path.file_stem().and_then(|stem| stem.to_str());
            numbers.extend(stem.and_then(|stem| stem.parse::<u64>().ok()));
        }
    }
    Ok(numbers)
}

/// Creates and syncs segment `number`, recording `first` as the oldest segment still needed.
/// Returns the file and its size in bytes.
fn create_segment(directory: &Path, number: u64, first: u64) -> io::Result<(File, u64)> {
    let path = segment_path(directory, number);
    let mut file = OpenOptions::new().append(true).create(true).open(path)?;
    let start = encode_frame(&Record::SegmentStart { first }, 0, Vec::new())?;
    file.write_all(&start)?;
    file.sync_all()?;
    File::open(directory)?.sync_all()?;
    Ok((file, start.len() as u64))
}

/// Encodes a record with its header, reusing the allocation of `buffer`.
fn encode_frame(record: &Record, synced: u64, mut buffer: Vec<u8>) -> io::Result<Vec<u8>> {
    buffer.clear();
    buffer.extend(MAGIC);
    buffer.extend([0; HEADER_BYTES - MAGIC.len()]);
    let mut buffer = postcard::to_io(record, buffer).map_err(io::Error::other)?;
    let length = u32::try_from(buffer.len() - HEADER_BYTES).map_err(io::Error::other)?;
    buffer[4..8].copy_from_slice(&length.to_le_bytes());
    buffer[8..16].copy_from_slice(&synced.to_le_bytes());
    let hash = xxh3_64_with_seed(&buffer[HEADER_BYTES..], synced);
    buffer[16..HEADER_BYTES].copy_from_slice(&hash.to_le_bytes());
    Ok(buffer)
}

/// A record that was read from a segment.
struct DecodedRecord {
    record: Record,
    /// The record's size in bytes, including its header.
    length: usize,
    /// The number of bytes of the segment that had been synced when the record was written.
    synced: u64,
}

/// Decodes the record at the start of `bytes`. Returns `None` if it is incomplete or corrupt.
fn decode_record(bytes: &[u8]) -> Option<DecodedRecord> {
    let frame = parse_frame(bytes)?;
    Some(DecodedRecord {
        record: postcard::from_bytes(frame.record).ok()?,
        length: frame.length,
        synced: frame.synced,
    })
}

/// A record that has passed its hash check but is not decoded yet. Decoding it gives a
/// [`DecodedRecord`].
struct Frame<'a> {
    record: &'a [u8],
    length: usize,
    synced: u64,
}

/// Parses the header at the start of `bytes`. Returns `None` if the record is incomplete or fails
/// its hash.
fn parse_frame(bytes: &[u8]) -> Option<Frame<'_>> {
    let header = bytes.strip_prefix(&MAGIC)?;
    let (length, header) = header.split_first_chunk()?;
    let (synced, header) = header.split_first_chunk()?;
    let (hash, rest) = header.split_first_chunk()?;
    let length = usize::try_from(u32::from_le_bytes(*length)).ok()?;
    let (record, synced) = (rest.get(..length)?, u64::from_le_bytes(*synced));
    let is_intact = xxh3_64_with_seed(record, synced) == u64::from_le_bytes(*hash);
    is_intact.then_some(Frame {
        record,
        length: HEADER_BYTES + length,
        synced,
    })
}

/// True if the header of a later record shows that the segment was synced beyond `offset`.
fn was_synced(segment: &[u8], offset: usize) -> bool {
    let rest = &segment[offset + 1..];
    let candidates = rest.windows(MAGIC.len()).enumerate();
    let mut candidates = candidates.filter(|(_, window)| *window == MAGIC);
    candidates
        .any(|(at, _)| decode_record(&rest[at..]).is_some_and(|later| later.synced > offset as u64))
}

#[cfg(test)]
mod tests;
