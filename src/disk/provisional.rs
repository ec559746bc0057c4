//! Lets the log append to a new segment before the previous segment is synced (ADR 55).
//!
//! Only the last segment of the log may have an unsynced end. A new segment therefore has a
//! *provisional* name until the previous segment is synced. That name includes the length of the
//! previous segment, so that recovery can tell whether the previous segment is complete.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use super::frame::frames;
use super::segment::{Segment, segment_numbers, segment_path};

const INFIX: &str = ".after-";

/// Returns the provisional path of the segment that follows `previous`.
pub(super) fn path_after(previous: &Segment) -> PathBuf {
    let name = format!("{:012}{INFIX}{}", previous.number + 1, previous.bytes);
    previous.path.with_file_name(name)
}

/// Resolves a segment that a crash has left under its provisional name. If the previous segment is
/// complete, renames the provisional file to make it part of the log. Otherwise deletes the
/// provisional file, because a power failure has lost earlier records.
pub(super) fn settle(directory: &Path) -> io::Result<()> {
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        let Some((number, previous_bytes)) = parse(&path) else {
            continue;
        };
        let mut previous = Segment::new(directory, number - 1);
        previous.bytes = previous_bytes;
        if segment_numbers(directory)?.last() == Some(&previous.number) && sync_if_whole(&previous)?
        {
            fs::rename(&path, segment_path(directory, number))?;
        } else {
            log::warn!(
                "dropped {}, whose unsynced writes do not continue the log",
                path.display()
            );
            fs::remove_file(&path)?;
        }
        return File::open(directory)?.sync_all();
    }
    Ok(())
}

fn parse(path: &Path) -> Option<(u64, u64)> {
    let (number, bytes) = path.file_name()?.to_str()?.split_once(INFIX)?;
    Some((
        number.parse().ok().filter(|it| *it > 1)?,
        bytes.parse().ok()?,
    ))
}

/// If the segment's file consists of exactly `segment.bytes` bytes of intact records, syncs the
/// file and returns true. Otherwise returns false.
fn sync_if_whole(segment: &Segment) -> io::Result<bool> {
    let contents = fs::read(&segment.path)?;
    let mut intact = 0;
    let mut synced = 0;
    for frame in frames(&contents) {
        synced = usize::try_from(frame.synced).unwrap_or(0).min(intact);
        intact += frame.length();
    }
    let is_whole = intact == contents.len() && intact as u64 == segment.bytes;
    if is_whole {
        segment.rewrite_tail(&contents[synced..])?;
    }
    Ok(is_whole)
}
