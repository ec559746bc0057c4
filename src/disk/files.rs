//! Creates files and directories that only their owner can read.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt};
use std::path::Path;

/// Returns options that open a file for writing. A new file gets mode 600, and an existing one
/// keeps its mode.
pub(super) fn writable() -> OpenOptions {
    let mut options = OpenOptions::new();
    options.write(true).mode(0o600);
    options
}

/// Replaces the file `name` in `directory` atomically, and syncs it. The file keeps its mode.
pub(super) fn replace(directory: &Path, name: &str, contents: &[u8]) -> io::Result<()> {
    let target = directory.join(name);
    let temporary = target.with_extension("new");
    let mut file = writable().create(true).truncate(true).open(&temporary)?;
    if let Ok(replaced) = fs::metadata(&target) {
        // A failure is ignored, because some file systems do not support permissions.
        let _ = file.set_permissions(replaced.permissions());
    }
    file.write_all(contents)?;
    file.sync_all()?;
    fs::rename(&temporary, target)?;
    File::open(directory)?.sync_all()
}

/// Creates a directory and its missing ancestors with mode 700.
pub(super) fn create_directory(path: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(path)
}

/// Syncs a directory's ancestors on the same file system, so that the directory survives a power
/// failure. An earlier process may have created any ancestor and died before syncing it.
pub(super) fn sync_ancestors(path: &Path) -> io::Result<()> {
    let mut child = fs::metadata(path)?;
    let mut path = path.to_owned();
    loop {
        path.push("..");
        let parent = match File::open(&path) {
            // A directory that this user cannot read was not created by causet, so neither it nor
            // its ancestors need a sync.
            Err(error) if error.kind() == ErrorKind::PermissionDenied => return Ok(()),
            parent => parent?,
        };
        let metadata = parent.metadata()?;
        if metadata.dev() != child.dev() || metadata.ino() == child.ino() {
            return Ok(());
        }
        match parent.sync_all() {
            Err(error) if error.kind() == ErrorKind::ReadOnlyFilesystem => return Ok(()),
            synced => synced?,
        }
        child = metadata;
    }
}

/// True if an operation failed for lack of blocks or inodes, on the file system or in a quota.
pub(super) fn is_out_of_space(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded
    )
}
