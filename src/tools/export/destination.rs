//! Opens the file or stream that an export is written to, and makes a finished export durable.

use std::fs::{self, File, Metadata};
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use tempfile::NamedTempFile;

/// The number of symbolic links that Linux follows in one path.
const LINKS_MAX: usize = 40;

/// The stream or file that an export is written to. If this value is dropped without a commit, an
/// existing regular file keeps its old content.
#[derive(Debug)]
pub(super) enum Destination {
    /// Standard output, a pipe or a device. Its reader gets each byte as it is written.
    Stream(File),
    /// A temporary file with mode 600, which a commit renames to `path`.
    Replacement { file: NamedTempFile, path: PathBuf },
}

impl Destination {
    /// Returns standard output. `io::Stdout` itself would buffer lines and hide some errors.
    pub(super) fn stdout() -> io::Result<Self> {
        duplicate(io::stdout()).map(Self::Stream)
    }

    /// Prepares to write to `path`. Blocks if `path` is a named pipe without a reader.
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        if path == "-" {
            return Self::stdout();
        }
        match fs::metadata(path) {
            // A path such as `/dev/stdout` may lead to the regular file to which standard output is
            // redirected. That file is written through standard output instead of being replaced.
            Ok(existing) if is_same_file(&existing, io::stdout()) => Self::stdout(),
            Ok(existing) if !existing.is_file() => {
                File::options().write(true).open(path).map(Self::Stream)
            }
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            Ok(_) | Err(_) => Self::replacement(follow_links(path)),
        }
    }

    fn replacement(path: PathBuf) -> io::Result<Self> {
        if path.as_os_str().as_encoded_bytes().ends_with(b"/") {
            return Err(io::ErrorKind::IsADirectory.into());
        }
        let mut builder = tempfile::Builder::new();
        builder.prefix(".causet-export-").suffix(".tmp");
        let file = builder.tempfile_in(directory_of(&path))?;
        Ok(Self::Replacement { file, path })
    }

    /// True if standard error goes to the same place as the export, for example if both go to a
    /// terminal or the shell has applied `2>&1`.
    pub(super) fn is_shared_with_stderr(&self) -> bool {
        let metadata = self.file().metadata();
        metadata.is_ok_and(|own| is_same_file(&own, io::stderr()))
    }

    pub(super) fn write(&self, bytes: &[u8]) -> io::Result<()> {
        self.file().write_all(bytes)
    }

    /// Makes the export durable. Syncs a regular file, which also reveals the write errors that a
    /// file system defers, and then renames a temporary file to its final path.
    pub(super) fn commit(self) -> io::Result<()> {
        if self.file().metadata()?.is_file() {
            self.file().sync_all()?;
        }
        let Self::Replacement { file, path } = self else {
            return Ok(());
        };
        file.persist(&path)?;
        match File::open(directory_of(&path)) {
            // A directory that may be written but not read cannot be synced.
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Ok(()),
            directory => directory?.sync_all(),
        }
    }

    fn file(&self) -> &File {
        match self {
            Self::Stream(file) => file,
            Self::Replacement { file, .. } => file.as_file(),
        }
    }
}

fn duplicate(stream: impl AsFd) -> io::Result<File> {
    stream.as_fd().try_clone_to_owned().map(File::from)
}

fn is_same_file(file: &Metadata, stream: impl AsFd) -> bool {
    let other = duplicate(stream).and_then(|other| other.metadata());
    other.is_ok_and(|other| (other.dev(), other.ino()) == (file.dev(), file.ino()))
}

/// Returns the file that `path` leads to, even if that file does not exist yet. A rename to `path`
/// itself would replace a symbolic link.
fn follow_links(path: &Path) -> PathBuf {
    let mut path = path.to_owned();
    for _ in 0..LINKS_MAX {
        let Ok(target) = fs::read_link(&path) else {
            break;
        };
        path = directory_of(&path).join(target);
    }
    path
}

fn directory_of(path: &Path) -> &Path {
    let parent = path.parent().filter(|it| !it.as_os_str().is_empty());
    parent.unwrap_or(Path::new("."))
}
