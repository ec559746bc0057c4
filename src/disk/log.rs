//! A log in segments. What is written last counts; a segment goes when all that is in it was written again since. Each begins with the number of
//! the first one that is needed with it, so that none can be missing without a word.
//!
//! A record begins with a mark, its length, up to where its segment was synced before it, and a hash of that and its bytes. When the power goes, any part
//! of what was not synced may be missing, whatever comes after it. So what does not fit its hash is damage only if it had been synced; else it is the
//! end of the log.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::record::Record;
use crate::core::sharding::placement::{SLOTS, Slot};
use crate::core::sharding::slots::SlotSet;

const MARK: [u8; 4] = *b"cst1";
/// Mark, length, synced before, hash.
const HEAD: usize = 24;
/// A segment ends beyond a sixteenth of the whole log, within these bounds.
const SEGMENT_BYTES: (u64, u64) = (1 << 20, 64 << 20);
/// Every segment repeats the stable clock, at about 27 bytes an entry. A segment is longer by this
/// much for each entry, so that the repetition stays a small part of what is written.
const BYTES_PER_STABLE_ENTRY: u64 = 256;
const SUFFIX: &str = "log";

/// An open log.
#[derive(Debug)]
pub(super) struct Log {
    directory: PathBuf,
    file: File,
    /// Number and bytes of each segment, the one that is written last.
    segments: Vec<(u64, u64)>,
    /// So many bytes of the last one outlive a power cut.
    synced: u64,
    /// Of each slot the segment in which all of it was last written.
    whole_since: Vec<u64>,
    /// The size of the largest stable clock in the last segment.
    stable_entries: u64,
    /// Used again and again.
    buffer: Vec<u8>,
}

/// What is wrong with a log.
#[derive(Debug)]
pub(super) enum LogError {
    /// The system refuses something.
    System(PathBuf, io::Error),
    /// This segment is damaged there.
    Damaged(PathBuf, u64),
    /// This segment is not there.
    Missing(PathBuf),
}

impl Log {
    /// Reads a log, or makes one, and is ready to write on.
    ///
    /// With each record come the slots of which nothing in it counts, since all of them was written later.
    pub(super) fn open(
        directory: &Path,
        mut take: impl FnMut(Record, &Arc<SlotSet>),
    ) -> Result<Self, LogError> {
        let mut numbers = numbers(directory).map_err(of(directory))?;
        numbers.sort_unstable();
        let mut later = later(directory, &numbers)?;
        let mut void = Arc::default();
        let first = numbers.first().copied().unwrap_or(1);
        let mut whole_since = vec![first; usize::from(SLOTS)];
        let (mut segments, mut needed) = (Vec::new(), 0..0);
        for number in &numbers {
            let path = segment(directory, *number);
            let bytes = fs::read(&path).map_err(of(&path))?;
            let mut read = 0;
            while let Some(Read { record, length, .. }) = next(&bytes[read..]) {
                if let Some(whole) = record.whole_slots() {
                    note(&mut whole_since, whole, *number);
                    void = later.pop().unwrap_or_default();
                }
                // The last one counts: since those before it were begun others may have gone.
                if let Record::Begun { first } = record {
                    needed = first..*number;
                }
                take(record, &void);
                read += length;
            }
            if read == 0 && Some(number) != numbers.last() {
                return Err(LogError::Damaged(path, 0));
            }
            if read < bytes.len() {
                if Some(number) != numbers.last() || was_synced(&bytes, read) {
                    return Err(LogError::Damaged(path, read as u64));
                }
                let lost = bytes.len() - read;
                log::warn!(
                    "{}: its last {lost} bytes were not written to the disk when the machine ended",
                    path.display()
                );
            }
            if Some(number) == numbers.last() {
                // The process that wrote it may have ended before it was synced, and this one relies on it.
                let file = OpenOptions::new().write(true).open(&path);
                let cut = file.and_then(|file| {
                    file.set_len(read as u64)?;
                    file.sync_all()
                });
                cut.map_err(of(&path))?;
            }
            segments.push((*number, read as u64));
        }
        if let Some(missing) = needed.find(|it| numbers.binary_search(it).is_err()) {
            return Err(LogError::Missing(segment(directory, missing)));
        }
        // A process may have ended while it began a segment, or while it removed old ones.
        segments.pop_if(|(_, bytes)| *bytes == 0);
        let next = segments.last().map_or(first, |(last, _)| last + 1);
        let first = first.max(needed.start);
        let (file, bytes) = begin(directory, next, first).map_err(of(directory))?;
        segments.push((next, bytes));
        Ok(Self {
            directory: directory.to_owned(),
            file,
            segments,
            synced: bytes,
            whole_since,
            stable_entries: 0,
            buffer: Vec::new(),
        })
    }

    /// The slot that was written as a whole longest ago.
    pub(super) fn oldest(&self) -> Slot {
        let slots = (0..SLOTS).zip(&self.whole_since);
        slots.min_by_key(|(_, since)| **since).map_or(0, |it| it.0)
    }

    /// The segment that the next record goes to.
    pub(super) fn segment(&self) -> Option<u64> {
        self.segments.last().map(|(number, _)| *number)
    }

    /// Writes a record, and returns how many bytes it takes. With `sync` it outlives a power cut after that.
    pub(super) fn write(&mut self, record: &Record, sync: bool) -> io::Result<u64> {
        let buffer = framed(record, self.synced, std::mem::take(&mut self.buffer))?;
        self.file.write_all(&buffer)?;
        let written = buffer.len() as u64;
        self.buffer = buffer;
        if let Some((number, bytes)) = self.segments.last_mut() {
            *bytes += written;
            if let Some(whole) = record.whole_slots() {
                note(&mut self.whole_since, whole, *number);
            }
        }
        self.stable_entries = self.stable_entries.max(record.stable_entries() as u64);
        if sync {
            self.sync()?;
        }
        self.go_on()?;
        Ok(written)
    }

    /// All that was written outlives a power cut from now on.
    pub(super) fn sync(&mut self) -> io::Result<()> {
        self.file.sync_data()?;
        self.synced = self.segments.last().map_or(0, |(_, bytes)| *bytes);
        Ok(())
    }

    /// Begins another segment if this one is long enough, and removes those that nobody needs.
    fn go_on(&mut self) -> io::Result<()> {
        let all: u64 = self.segments.iter().map(|(_, bytes)| bytes).sum();
        let (least, most) = SEGMENT_BYTES;
        let Some((number, bytes)) = self.segments.last().copied() else {
            return Ok(());
        };
        if bytes < (all / 16).clamp(least, most) + self.stable_entries * BYTES_PER_STABLE_ENTRY {
            return Ok(());
        }
        self.sync()?;
        let oldest = self.whole_since.iter().min().copied().unwrap_or(0);
        let (file, bytes) = begin(&self.directory, number + 1, oldest)?;
        (self.file, self.synced, self.stable_entries) = (file, bytes, 0);
        self.segments.push((number + 1, bytes));
        while let Some((number, _)) = self.segments.first().copied().filter(|it| it.0 < oldest) {
            fs::remove_file(segment(&self.directory, number))?;
            self.segments.remove(0);
        }
        Ok(())
    }
}

/// For each save, the last one first, the slots of which all was written after it.
fn later(directory: &Path, numbers: &[u64]) -> Result<Vec<Arc<SlotSet>>, LogError> {
    let mut whole = Vec::new();
    for number in numbers {
        let path = segment(directory, *number);
        let bytes = fs::read(&path).map_err(of(&path))?;
        let mut rest = &bytes[..];
        while let Some(Body { record, length, .. }) = body(rest) {
            whole.extend(Record::whole(record));
            rest = &rest[length..];
        }
    }
    let mut void = Arc::<SlotSet>::default();
    let later = whole.iter().rev().map(|whole: &SlotSet| {
        let now = void.clone();
        if !whole.is_empty() {
            void = Arc::new(void.union(whole));
        }
        now
    });
    Ok(later.collect())
}

fn note(whole_since: &mut [u64], released: &SlotSet, number: u64) {
    for slot in released.iter() {
        whole_since[usize::from(slot)] = number;
    }
}

fn of(path: &Path) -> impl Fn(io::Error) -> LogError + '_ {
    |error| LogError::System(path.to_owned(), error)
}

fn segment(directory: &Path, number: u64) -> PathBuf {
    directory.join(format!("{number:012}.{SUFFIX}"))
}

/// Whether there is any segment.
pub(super) fn is_there(directory: &Path) -> io::Result<bool> {
    Ok(!numbers(directory)?.is_empty())
}

fn numbers(directory: &Path) -> io::Result<Vec<u64>> {
    let mut numbers = Vec::new();
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        if path.extension().is_some_and(|suffix| suffix == SUFFIX) {
            let stem = path.file_stem().and_then(|stem| stem.to_str());
            numbers.extend(stem.and_then(|stem| stem.parse::<u64>().ok()));
        }
    }
    Ok(numbers)
}

/// A segment that is there after a power cut, too, and the bytes that it has. It is of use together with all from `first` on.
fn begin(directory: &Path, number: u64, first: u64) -> io::Result<(File, u64)> {
    let path = segment(directory, number);
    let mut file = OpenOptions::new().append(true).create(true).open(path)?;
    let begun = framed(&Record::Begun { first }, 0, Vec::new())?;
    file.write_all(&begun)?;
    file.sync_all()?;
    File::open(directory)?.sync_all()?;
    Ok((file, begun.len() as u64))
}

/// The record with its head, in this buffer.
fn framed(record: &Record, synced: u64, mut buffer: Vec<u8>) -> io::Result<Vec<u8>> {
    buffer.clear();
    buffer.extend(MARK);
    buffer.extend([0; HEAD - MARK.len()]);
    let mut buffer = postcard::to_io(record, buffer).map_err(io::Error::other)?;
    let length = u32::try_from(buffer.len() - HEAD).map_err(io::Error::other)?;
    buffer[4..8].copy_from_slice(&length.to_le_bytes());
    buffer[8..16].copy_from_slice(&synced.to_le_bytes());
    let hash = xxh3_64_with_seed(&buffer[HEAD..], synced);
    buffer[16..HEAD].copy_from_slice(&hash.to_le_bytes());
    Ok(buffer)
}

/// A record in its place.
struct Read {
    record: Record,
    /// How many bytes it takes.
    length: usize,
    /// So many of its segment outlived a power cut when it was written.
    synced: u64,
}

/// The record that these bytes begin with.
fn next(bytes: &[u8]) -> Option<Read> {
    let body = body(bytes)?;
    Some(Read {
        record: postcard::from_bytes(body.record).ok()?,
        length: body.length,
        synced: body.synced,
    })
}

/// The same, not yet read.
struct Body<'a> {
    record: &'a [u8],
    length: usize,
    synced: u64,
}

/// None if it does not fit its hash.
fn body(bytes: &[u8]) -> Option<Body<'_>> {
    let head = bytes.strip_prefix(&MARK)?;
    let (length, head) = head.split_first_chunk()?;
    let (synced, head) = head.split_first_chunk()?;
    let (hash, rest) = head.split_first_chunk()?;
    let length = usize::try_from(u32::from_le_bytes(*length)).ok()?;
    let (record, synced) = (rest.get(..length)?, u64::from_le_bytes(*synced));
    let is_whole = xxh3_64_with_seed(record, synced) == u64::from_le_bytes(*hash);
    is_whole.then_some(Body {
        record,
        length: HEAD + length,
        synced,
    })
}

/// Whether a record that comes later knows that what begins at `place` had reached the disk.
fn was_synced(segment: &[u8], place: usize) -> bool {
    let rest = &segment[place + 1..];
    let marks = rest.windows(MARK.len()).enumerate();
    let mut marks = marks.filter(|(_, window)| *window == MARK);
    marks.any(|(at, _)| next(&rest[at..]).is_some_and(|read| read.synced > place as u64))
}

#[cfg(test)]
mod tests;
