//! The version that a conditional write expects a key to have.

use std::fmt;
use std::sync::Arc;

use serde_json::value::RawValue;

/// Identifies the state of a key when a session read or wrote it.
///
/// A version is opaque. It converts to and from text, so it can be passed on, for example to a
/// browser.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Version(Arc<str>);

impl Version {
    /// Returns the version of a key that does not exist. Pass it to `if_unchanged` to write only if
    /// the key is absent.
    pub fn absent() -> Self {
        Self("null".into())
    }

    pub(crate) fn new(metadata: &RawValue) -> Self {
        Self(metadata.get().into())
    }

    pub(crate) fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}
