//! Tracks the room that the log has on its file system, and holds some of that room in reserve.
//!
//! Two limits keep a filling disk usable. The *margin* is free space that the log leaves alone as
//! long as it can: clients' values may not use it. The *reserve* is a file of allocated blocks,
//! which other programs cannot take. When a write fails for lack of space, the reserve shrinks
//! until the write fits, so deletes and compaction go on even on a disk with no free block.
//!
//! The reserve also reveals the limits that `statvfs` does not report. If the reserve cannot grow
//! to its target size, a quota or the inodes are exhausted. The file has no name, so it appears in
//! no backup and vanishes with the process.

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};

use rustix::fs::FallocateFlags;
use rustix::process::Resource;

use super::files::is_out_of_space;
use crate::core::replica::durability::persistence::DiskRoom;

/// The free space that clients' values may not use. On a small file system the margin is a quarter
/// of the file system instead.
const MARGIN_BYTES: u64 = 64 << 20;
/// The base size of the reserve, the preallocated file that is freed when the disk is full. This
/// size is enough for a few values of the default maximum size. A sixteenth of the log's size is
/// added, because compaction must copy about that much before it can delete a segment. The reserve
/// never exceeds an eighth of the file system.
const RESERVE_BYTES: u64 = 24 << 20;
/// The reserve file grows and shrinks in steps of this size. The steps are small, so that another
/// program that is filling the disk can take little of the freed space.
const STEP_BYTES: u64 = 256 << 10;

/// The sizes that a file system reports.
#[derive(Debug, Clone, Copy)]
struct Sizes {
    total: u64,
    free: u64,
}

impl Sizes {
    /// The sizes of a file system that reports none. Only a failed write shows that such a file
    /// system is full.
    const UNKNOWN: Self = Self {
        total: u64::MAX,
        free: u64::MAX,
    };

    fn of(directory: &Path) -> Self {
        match rustix::fs::statvfs(directory) {
            Ok(stats) if stats.f_blocks > 0 && stats.f_frsize > 0 => Self {
                total: stats.f_blocks.saturating_mul(stats.f_frsize),
                free: stats.f_bavail.saturating_mul(stats.f_frsize),
            },
            _ => Self::UNKNOWN,
        }
    }
}

/// Returns the free bytes that clients' values must leave on the file system of `directory`.
pub fn margin_bytes(directory: &Path) -> u64 {
    let mut space = Space::new(directory);
    space.sizes = Sizes::of(directory);
    space.margin()
}

/// Extends a file of `length` bytes by one step of allocated blocks.
fn allocate_step(mut file: &File, length: u64) -> io::Result<()> {
    if cfg!(target_vendor = "apple") {
        // Write zeros, because on Apple systems `fallocate` would allocate the whole new length in
        // addition to the blocks that the file already has.
        file.seek(SeekFrom::Start(length))?;
        io::copy(&mut io::repeat(0).take(STEP_BYTES), &mut file)?;
    } else {
        rustix::fs::fallocate(file, FallocateFlags::empty(), length, STEP_BYTES)?;
    }
    Ok(())
}

/// Tracks the free space on a data directory's file system. Owns the reserve, a preallocated file
/// that shrinks when the disk is full.
#[derive(Debug)]
pub(super) struct Space {
    directory: PathBuf,
    sizes: Sizes,
    reserve: Option<File>,
    /// The current size of the preallocated reserve file, in bytes.
    reserved: u64,
    /// The size that the reserve file should have, in bytes.
    target: u64,
    /// True if the reserve's file could not be created for lack of an inode.
    lacks_inode: bool,
}

impl Space {
    /// Returns a tracker without a reserve file. The first [`Self::measure`] creates that file.
    pub(super) fn new(directory: &Path) -> Self {
        Self {
            directory: directory.to_owned(),
            sizes: Sizes::UNKNOWN,
            reserve: None,
            reserved: 0,
            target: 0,
            lacks_inode: false,
        }
    }

    /// Measures the free space, and adjusts the reserve to a log of `log_bytes`.
    pub(super) fn measure(&mut self, log_bytes: u64) {
        self.sizes = Sizes::of(&self.directory);
        // Keep the reserve within `RLIMIT_FSIZE`. A larger file would end the process with a
        // signal.
        let file_max = rustix::process::getrlimit(Resource::Fsize).current;
        let target = (RESERVE_BYTES + log_bytes / 16).min(self.sizes.total / 8);
        self.target = target.min(file_max.unwrap_or(u64::MAX)) / STEP_BYTES * STEP_BYTES;
        if self.reserved > self.target {
            self.shrink_to(self.target);
            self.sizes = Sizes::of(&self.directory);
        }
        self.lacks_inode = self.create_reserve().is_err_and(|it| is_out_of_space(&it));
        // If the reserve file cannot grow for lack of space, count the disk as full. Any other
        // error means that the file system cannot preallocate. The log then works without a
        // reserve, and relies on its margin of free space.
        if self.grow_reserve().is_err_and(|it| is_out_of_space(&it)) {
            self.sizes.free = 0;
        }
    }

    fn create_reserve(&mut self) -> io::Result<()> {
        if self.reserve.is_none() {
            self.reserve = Some(tempfile::tempfile_in(&self.directory)?);
        }
        Ok(())
    }

    fn grow_reserve(&mut self) -> io::Result<()> {
        let Some(file) = &self.reserve else {
            return Ok(());
        };
        // The last free blocks stay free, because a sync may need some for metadata.
        while self.reserved < self.target && self.sizes.free > STEP_BYTES + self.margin() / 16 {
            allocate_step(file, self.reserved)
                // A failed allocation may keep some blocks, so truncate the file to free them.
                .inspect_err(|_| drop(file.set_len(self.reserved)))?;
            self.reserved += STEP_BYTES;
            self.sizes.free -= STEP_BYTES;
        }
        Ok(())
    }

    fn shrink_to(&mut self, bytes: u64) {
        let shrunk = self.reserve.as_ref().map(|file| file.set_len(bytes));
        self.reserved = bytes;
        if !matches!(shrunk, Some(Ok(()))) {
            self.release_all();
        }
    }

    /// Shrinks the reserve file by [`STEP_BYTES`] to make room for a write that has failed. Returns
    /// false if the reserve is empty.
    pub(super) fn release_step(&mut self) -> bool {
        let had_blocks = self.reserved > 0;
        if had_blocks {
            self.shrink_to(self.reserved - STEP_BYTES);
        }
        had_blocks
    }

    /// Frees the reserve's blocks and its inode. Returns false if there was no reserve.
    pub(super) fn release_all(&mut self) -> bool {
        self.reserved = 0;
        self.reserve.take().is_some()
    }

    /// Accounts for `bytes` that the log has written since the last measurement.
    pub(super) fn consume(&mut self, bytes: u64) {
        self.sizes.free = self.sizes.free.saturating_sub(bytes);
    }

    fn margin(&self) -> u64 {
        MARGIN_BYTES.min(self.sizes.total / 4)
    }

    /// Returns the bytes that the log can still write while leaving `floor` bytes free.
    fn above(&self, floor: u64) -> u64 {
        let available = self.sizes.free.saturating_add(self.reserved);
        available.saturating_sub(floor)
    }

    /// Returns the bytes available for new values from clients and from peers. Peers' values may
    /// also use most of the free-space margin, because the cluster has already accepted those
    /// values.
    pub(super) fn room(&self) -> DiskRoom {
        let for_clients = self.above(self.target + self.margin());
        DiskRoom {
            for_clients: if self.lacks_inode { 0 } else { for_clients },
            for_peers: self.above(self.target + self.margin() / 8),
        }
    }

    /// Returns the bytes that compaction may write: the free space and the preallocated reserve
    /// file, except an eighth of the reserve's target size, which is kept for deletes.
    pub(super) fn room_for_compaction(&self) -> u64 {
        self.above(self.target / 8)
    }

    /// True if the disk is full or soon will be.
    pub(super) fn is_short(&self) -> bool {
        self.room().for_clients < self.margin() / 2
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    fn space(total: u64, free: u64, reserved: u64) -> Space {
        Space {
            sizes: Sizes { total, free },
            reserved,
            target: reserved,
            ..Space::new(Path::new(""))
        }
    }

    #[test]
    fn clients_run_out_of_room_first_then_peers_then_compaction() {
        let rooms = |free| {
            let space = space(1_000 * MIB, free * MIB, 24 * MIB);
            let room = space.room();
            let compaction = space.room_for_compaction();
            [room.for_clients, room.for_peers, compaction].map(|bytes| bytes / MIB)
        };
        assert_eq!(rooms(100), [36, 92, 121]);
        assert_eq!(rooms(64), [0, 56, 85]);
        assert_eq!(rooms(0), [0, 0, 21]);
    }

    #[test]
    fn the_margin_of_a_small_file_system_is_a_quarter_of_it() {
        let room = space(32 * MIB, 28 * MIB, 4 * MIB).room();
        assert_eq!(room.for_clients, 20 * MIB);
    }
}
