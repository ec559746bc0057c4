//! What can be wrong with a data directory, with the way out.

use std::path::{Path, PathBuf};

/// A data directory that cannot be used, or not any more.
#[derive(Debug, thiserror::Error)]
pub enum DiskError {
    /// The system refuses something.
    #[error("cannot {action} {}: {error}; it has to be on a disk with room, where this user may read and write", path.display())]
    Io {
        /// Which.
        path: PathBuf,
        /// What was to be done, such as "read".
        action: &'static str,
        /// Why not.
        error: std::io::Error,
    },
    /// There is something else in it.
    #[error(
        "{} is no data directory of causet, since it has {found:?} in it; give an empty one, or one that does not exist", path.display()
    )]
    NotDataDirectory {
        /// Which.
        path: PathBuf,
        /// The first thing found.
        found: String,
    },
    /// A later version has written it.
    #[error(
        "{} was written by a later version (format {found}, and this one reads {supported}); run that version, or empty the directory while another replica of the shard is up", path.display()
    )]
    NewerFormat {
        /// Which.
        path: PathBuf,
        /// Its format.
        found: String,
        /// The latest format that is understood here.
        supported: u32,
    },
    /// It has the name of another cluster than this replica's.
    #[error(
        "{} belongs to the cluster {found:?}, and this replica to {}; give it its own directory or an empty one, or set CAUSET_CLUSTER_NAME to that name", path.display(),
        configured.as_ref().map_or_else(|| "one without a name".to_owned(), |name| format!("{name:?}"))
    )]
    WrongCluster {
        /// Which.
        path: PathBuf,
        /// The name in it.
        found: String,
        /// The name in the settings.
        configured: Option<String>,
    },
    /// Another process works with it.
    #[error("{} is in use by another process; give each replica a directory of its own", path.display())]
    InUse {
        /// Which.
        path: PathBuf,
    },
    /// What is there makes no sense.
    #[error(
        "{} is damaged: {problem}. If other replicas of the shard are whole, move this directory aside and start again: this one then fetches everything from them", path.display()
    )]
    Corrupt {
        /// Which.
        path: PathBuf,
        /// What.
        problem: String,
    },
    /// Something could not be saved.
    #[error(
        "cannot save in {}: {error}. All that was acknowledged before is there; mend that and start again", path.display()
    )]
    WriteFailed {
        /// Which.
        path: PathBuf,
        /// Why.
        error: std::io::Error,
    },
}

pub(super) fn system(path: &Path, what: &'static str, error: std::io::Error) -> DiskError {
    DiskError::Io {
        path: path.to_owned(),
        action: what,
        error,
    }
}
