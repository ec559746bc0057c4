//! Errors of a data directory. Each message tells the operator how to recover.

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
        error: std::io::Error,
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
    /// A later version of causet wrote the directory in a newer format. It was not changed.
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
    /// The directory belongs to a cluster with another name. It was not changed.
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
    /// A file in the directory is missing or corrupt, so no state was recovered.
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
    /// A write or sync failed while the node was running. Nothing was persisted after it.
    #[error(
        "cannot write to {}: {error}. All acknowledged writes are stored; fix the problem and \
         restart",
        path.display()
    )]
    WriteFailed {
        /// The data directory.
        path: PathBuf,
        /// The operating system's error.
        error: std::io::Error,
    },
}

/// Builds a [`DiskError::Io`].
pub(super) fn io_error(path: &Path, action: &'static str, error: std::io::Error) -> DiskError {
    DiskError::Io {
        path: path.to_owned(),
        action,
        error,
    }
}
