//! Finds the key prefixes given to an export or import that match no key, and so may be misspelt.

use std::collections::BTreeSet;

use super::progress::KeyCounter;

/// The user's prefixes that have not matched any key so far.
#[derive(Debug)]
pub(crate) struct UnusedPrefixes(BTreeSet<String>);

impl UnusedPrefixes {
    pub(crate) fn new<'a>(prefixes: impl IntoIterator<Item = &'a String>) -> Self {
        Self(prefixes.into_iter().cloned().collect())
    }

    pub(crate) fn note_key(&mut self, key: &str) {
        self.0.retain(|prefix| !key.starts_with(prefix));
    }

    pub(crate) fn contains(&self, prefix: &str) -> bool {
        self.0.contains(prefix)
    }

    /// Prints a warning on standard error for each prefix that has matched no key.
    pub(crate) fn warn(&self) {
        for prefix in &self.0 {
            KeyCounter::overwrite(&format!(
                "warning: no key starts with {prefix:?}; a prefix has no wildcards, and each needs \
                 its own flag"
            ));
        }
    }
}
