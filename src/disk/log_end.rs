//! The `log-end` file, which records a position up to which the log has been synced.
//!
//! Recovery needs the file to notice that the newest segments are missing. Each segment names the
//! oldest segment that is still needed, but no segment points to a newer one. The position in this
//! file is a lower bound, and is written only after the log has been synced up to that position. A
//! stale or missing file therefore never makes an intact directory look damaged. A release of
//! causet that does not know the file can use the directory between two runs of newer releases.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

use super::files;

pub(super) const FILE_NAME: &str = "log-end";

/// A position up to which the log has been synced. The default stands for a directory whose first
/// segment has not been created yet.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct LogEnd {
    pub(super) segment: u64,
    pub(super) bytes: u64,
}

impl LogEnd {
    /// Reads the position from the `log-end` file. Returns `None` if the file does not exist, or if
    /// its creation was interrupted.
    pub(super) fn read(directory: &Path) -> io::Result<Option<Self>> {
        match fs::read(directory.join(FILE_NAME)) {
            Ok(bytes) => Ok(Self::parse(&String::from_utf8_lossy(&bytes))),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    fn parse(text: &str) -> Option<Self> {
        let (segment, bytes) = text.lines().next()?.split_once(' ')?;
        let segment = segment.parse().ok()?;
        let bytes = bytes.parse().ok()?;
        Some(Self { segment, bytes })
    }

    /// Opens the file for [`LogEnd::write`], and creates it if necessary.
    pub(super) fn open(directory: &Path) -> io::Result<File> {
        let path = directory.join(FILE_NAME);
        files::writable().create(true).open(path)
    }

    /// Overwrites the file in place and syncs it. The line has a fixed length within one sector, so
    /// the write is atomic and needs no further inode.
    pub(super) fn write(self, file: &File) -> io::Result<()> {
        let line = format!("{:012} {:020}\n", self.segment, self.bytes);
        file.write_all_at(line.as_bytes(), 0)?;
        file.sync_data()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_form_is_one_line_of_fixed_length() {
        let directory = tempfile::tempdir().unwrap();
        let stored = "000000000007 00000000000000004096\n";
        let segment = 7;
        let bytes = 4_096;
        let end = LogEnd { segment, bytes };
        end.write(&LogEnd::open(directory.path()).unwrap()).unwrap();
        assert_eq!(
            fs::read_to_string(directory.path().join(FILE_NAME)).unwrap(),
            stored
        );
        assert_eq!(LogEnd::parse(stored), Some(end));
    }
}
