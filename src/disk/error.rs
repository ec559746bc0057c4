//! Errors of a data directory. Each message tells the operator how to recover.

use std::io;
use std::path::{Path, PathBuf};

/// The reason why a data directory cannot be opened, or can no longer be written.
#[derive(Debug, thiserror::Error)]
pub enum DiskError {
    /// A file system operation failed while the directory was being opened.
    #[error(
        "cannot {action} {}: {error}; check that the disk has free space and that this user may \
         read and write there",
        path.display()
    )]
    Io {
        /// The file or directory of the failed operation.
        path: PathBuf,
        /// The failed operation as a verb, such as "read".
        action: &'static str,
        /// The operating system's error.
        error: io::Error,
    },
    /// The directory holds other files and no causet data. It was not changed.
    #[error(
        "{} is not a causet data directory: it contains {found:?}; use an empty one, or a path \
         that does not exist yet",
        path.display()
    )]
    NotDataDirectory {
        /// The directory.
        path: PathBuf,
        /// The name of the first unexpected entry.
        found: String,
    },
    /// A later version of causet wrote the directory in a newer format. The directory was not
    /// changed.
    #[error(
        "{} was written by a later version (format {found}; this version reads up to format \
         {supported}); run that version, or empty the directory while another replica of the \
         shard is up",
        path.display()
    )]
    NewerFormat {
        /// The data directory.
        path: PathBuf,
        /// The directory's format number.
        found: String,
        /// The newest format that this version can read.
        supported: u32,
    },
    /// The directory belongs to a cluster with another name. The directory was not changed.
    #[error(
        "{} belongs to the cluster {found:?}, and this replica to {}; use this replica's own \
         directory or an empty one, or set CAUSET_CLUSTER_NAME to {found:?}",
        path.display(),
        configured.as_ref().map_or("one without a name".to_owned(), |name| format!("{name:?}"))
    )]
    WrongCluster {
        /// The data directory.
        path: PathBuf,
        /// The cluster name recorded in the directory.
        found: String,
        /// The cluster name in this node's settings, if there is one.
        configured: Option<String>,
    },
    /// Another process holds the directory's lock. The directory was not changed.
    #[error(
        "{} is in use by another process; give each replica a directory of its own",
        path.display()
    )]
    InUse {
        /// The data directory.
        path: PathBuf,
    },
    /// The directory lacks a file that it once had. The directory was not changed.
    #[error(
        "{} is damaged: {missing} is missing. Put the missing files back, or restore a complete \
         copy. Otherwise move this directory aside and restart; this replica will then copy all \
         data from the other replicas of the shard",
        path.display()
    )]
    Incomplete {
        /// The data directory.
        path: PathBuf,
        /// A description of the missing files.
        missing: String,
    },
    /// A file in the directory is corrupt, so no state was recovered.
    #[error(
        "{} is damaged: {problem}. If other replicas of the shard are intact, move this \
         directory aside and restart; this replica will then copy all data from them",
        path.display()
    )]
    Corrupt {
        /// The data directory.
        path: PathBuf,
        /// A description of the damage.
        problem: String,
    },
    /// A write or sync failed while the node was running. Nothing was persisted after the failure.
    #[error(
        "cannot write to {}: {error}. No further write was acknowledged; fix the problem and \
         restart",
        path.display()
    )]
    WriteFailed {
        /// The data directory.
        path: PathBuf,
        /// The operating system's error.
        error: io::Error,
    },
    /// Another program removed or changed a file of the running node. No write was acknowledged
    /// after the node noticed the change.
    #[error(
        "{} was {change} while this replica was running, so it has stopped acknowledging writes. \
         Put the original back and restart, or move the directory aside to copy all data from the \
         other replicas of the shard",
        file.display()
    )]
    FileLost {
        /// The file's path.
        file: PathBuf,
        /// The change as a participle, such as "removed or renamed".
        change: &'static str,
    },
}

/// The reason why a log cannot be read.
#[derive(Debug)]
pub(super) enum LogError {
    /// An operation on this path failed.
    Io(PathBuf, io::Error),
    /// A segment is corrupt or cut short. Holds its path and the byte offset of the damage.
    Corrupt(PathBuf, u64),
    /// Recovery needs the segment at this path, but the file does not exist.
    Missing(PathBuf),
    /// The directory has been in use, but no segment with a record is left.
    NoSegments,
}

impl LogError {
    pub(super) fn io(path: &Path) -> impl Fn(io::Error) -> Self + '_ {
        |error| Self::Io(path.to_owned(), error)
    }

    pub(super) fn in_directory(self, directory: &Path) -> DiskError {
        let path = directory.to_owned();
        let missing = match self {
            Self::Io(file, error) => return io_error(&file, "access", error),
            Self::Corrupt(segment, at) => {
                let problem = format!("{} at byte {at}", segment.display());
                return DiskError::Corrupt { path, problem };
            }
            Self::Missing(segment) => segment.display().to_string(),
            Self::NoSegments => "every segment of its log (*.log)".to_owned(),
        };
        DiskError::Incomplete { path, missing }
    }
}

/// The reason why the log can no longer be appended to.
#[derive(Debug)]
pub(super) enum WriteError {
    Io(io::Error),
    /// A file that a restart needs no longer exists at this path.
    Removed(PathBuf),
    /// A file that a restart needs was replaced, truncated or overwritten.
    Changed(PathBuf),
}

impl From<io::Error> for WriteError {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

impl WriteError {
    pub(super) fn in_directory(self, directory: &Path) -> DiskError {
        let path = directory.to_owned();
        let (file, change) = match self {
            Self::Io(error) => return DiskError::WriteFailed { path, error },
            Self::Removed(file) => (file, "removed or renamed"),
            Self::Changed(file) => (file, "replaced, truncated or overwritten"),
        };
        DiskError::FileLost { file, change }
    }
}

/// Builds a [`DiskError::Io`].
pub(super) fn io_error(path: &Path, action: &'static str, error: io::Error) -> DiskError {
    DiskError::Io {
        path: path.to_owned(),
        action,
        error,
    }
}
