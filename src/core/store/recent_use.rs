//! One bit for each key, which tells whether the key was used since the eviction last passed it.
//!
//! The bits lie in a table of their own, by the hash of the key. A read therefore changes no slot,
//! which a snapshot may share. Keys that share a bit only make the choice of victims less exact.

use std::cell::RefCell;

use crate::core::store::table::KeyHash;

/// A key takes at least 104 bytes of the store, so fewer than a third of the bits are in use.
const STORE_BYTES_PER_BIT: u64 = 32;
/// The table then has 128 MiB.
const WORDS_MAX: u64 = 1 << 24;

#[derive(Debug)]
pub(super) struct RecentUse(RefCell<Vec<u64>>);

impl RecentUse {
    /// Returns a table of unset bits for a store with this limit.
    pub(super) fn new(store_bytes: u64) -> Self {
        let words = (store_bytes / STORE_BYTES_PER_BIT / 64).clamp(64, WORDS_MAX);
        Self(RefCell::new(vec![0; words.try_into().unwrap_or(1)]))
    }

    pub(super) fn set(&self, hash: KeyHash) {
        let mut words = self.0.borrow_mut();
        let (index, mask) = place(hash, words.len());
        words[index] |= mask;
    }

    /// Clears the bit of a key. Returns true if it was set.
    pub(super) fn take(&self, hash: KeyHash) -> bool {
        let mut words = self.0.borrow_mut();
        let (index, mask) = place(hash, words.len());
        let was_set = words[index] & mask != 0;
        words[index] &= !mask;
        was_set
    }
}

fn place(hash: KeyHash, words: usize) -> (usize, u64) {
    let bit = hash.short() as usize;
    (bit / 64 % words, 1 << (bit % 64))
}
