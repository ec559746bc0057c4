//! The tokens of clients.

use super::file::{FileError, TextFile};

/// The tokens of a tokens file.
#[derive(Debug)]
pub struct Tokens {}

impl Tokens {
    /// Parses a tokens file.
    ///
    /// # Errors
    /// [`FileError`] for the first invalid line.
    pub fn parse(file: &TextFile) -> Result<Self, FileError> {
        Err(file.source().error("this build does not support tokens"))
    }
}
