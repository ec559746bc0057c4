//! Remembers which keys a transaction or script has read (ADR 71).

use std::collections::BTreeSet;

use crate::core::id::Key;
use crate::core::sharding::placement::key_hash;

/// The keys that a transaction or script has read, by their hashes.
#[derive(Debug, Default)]
pub(crate) struct ReadKeys(BTreeSet<u64>);

impl ReadKeys {
    /// A transaction or script that has read this many keys is assumed to have read every key.
    const KEYS_MAX: usize = 10_000;

    pub(crate) fn contains(&self, key: &Key) -> bool {
        self.0.len() == Self::KEYS_MAX || self.0.contains(&key_hash(key.as_bytes()))
    }

    pub(crate) fn add<'k>(&mut self, keys: impl IntoIterator<Item = &'k Key>) {
        for key in keys.into_iter().take(Self::KEYS_MAX) {
            if self.0.len() < Self::KEYS_MAX {
                self.0.insert(key_hash(key.as_bytes()));
            }
        }
    }
}
