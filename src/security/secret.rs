//! The cluster secrets.

use super::file::{FileError, TextFile};

/// The entries of a secret file. A node presents the first, and accepts all.
#[derive(Debug)]
pub struct SecretList {
    accepts_plain: bool,
}

impl SecretList {
    /// Returns the list of a node without a secret file: only `none`.
    pub fn plain() -> Self {
        Self {
            accepts_plain: true,
        }
    }

    /// Returns a list of one new secret, which no other node has.
    pub fn unshared() -> Self {
        Self {
            accepts_plain: false,
        }
    }

    /// Parses a secret file. The entry `none` is an error unless `allows_none` is set.
    ///
    /// # Errors
    /// [`FileError`] if the file has no entry or an invalid one.
    pub fn parse(file: &TextFile, _allows_none: bool) -> Result<Self, FileError> {
        Err(file.source().error("this build does not support secrets"))
    }

    /// True if the list has the entry `none`, so that peers need not authenticate.
    pub fn accepts_plain(&self) -> bool {
        self.accepts_plain
    }
}
