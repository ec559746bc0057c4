//! Records which evictable keys were used recently, so that eviction can spare them. Two records
//! are kept, both indexed by key hash:
//!
//! - A reference bit tells whether a key was used since the CLOCK eviction last examined the key.
//! - A decaying read count marks the *hot* keys, which some owner has read recently. The bit alone
//!   would not protect these keys, because eviction can examine a key twice between two reads.
//!
//! Both records are stored outside the slots, so a read modifies nothing that a snapshot may share.
//! A hash collision only makes the choice of victims less exact.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use super::cache_locks::CacheLocks;
use crate::core::store::layout::table::KeyHash;

/// The table has one CLOCK reference bit for this many bytes of the store's limit. A key takes at
/// least 104 bytes, so fewer than a third of the bits are in use.
const STORE_BYTES_PER_BIT: u64 = 32;
/// Limits the table of bits to 128 MiB.
const WORDS_MAX: u64 = 1 << 24;

/// At each tick, a replica tells the other owners the hashes of at most this many recently read
/// keys. Frequently read keys are the likeliest to be included.
pub const SHARED_READS_MAX: usize = 1_000;
/// Limits the number of keys with a read count. Above this limit, all counts are halved at once,
/// and the keys that reach zero are dropped.
const HOT_KEYS_MAX: usize = 8_192;
/// The cap on a key's read count. A key that is not read again thus reaches zero after four
/// halvings.
const HEAT_MAX: u8 = 15;

/// The reference bits of the CLOCK eviction, and a decaying read count (*heat*) for each hot key.
#[derive(Debug)]
pub(crate) struct RecentUse {
    bits: RefCell<Vec<u64>>,
    /// The keys that clients have read here since the last tick.
    reads: RefCell<BTreeSet<u32>>,
    /// The read counts by key hash. A key gains one for each tick in which an owner has read it.
    heat: RefCell<BTreeMap<u32, u8>>,
    pub(crate) cache_locks: RefCell<CacheLocks>,
}

impl RecentUse {
    /// Returns an empty record, sized for a store whose limit is `store_bytes`.
    pub(crate) fn new(store_bytes: u64) -> Self {
        let words = (store_bytes / STORE_BYTES_PER_BIT / 64).clamp(64, WORDS_MAX);
        Self {
            bits: RefCell::new(vec![0; words.try_into().unwrap_or(1)]),
            reads: RefCell::default(),
            heat: RefCell::default(),
            cache_locks: RefCell::new(CacheLocks::new(store_bytes)),
        }
    }

    pub(crate) fn note_write(&self, hash: KeyHash) {
        self.set(hash.short());
    }

    pub(crate) fn note_read(&self, hash: KeyHash) {
        self.set(hash.short());
        let mut reads = self.reads.borrow_mut();
        if reads.len() + self.cache_locks.borrow().per_tick() < SHARED_READS_MAX {
            reads.insert(hash.short());
        }
    }

    /// Removes and returns the hashes of the keys that were read since the last call. The caller
    /// sends the hashes to the other owners.
    pub(crate) fn take_reads(&self) -> Vec<u32> {
        Vec::from_iter(self.reads.take())
    }

    /// Raises the read counts of the keys that one owner has read during one tick.
    pub(crate) fn add_reads(&self, hashes: &[u32]) {
        for hash in hashes {
            self.set(*hash);
            let mut hot = self.heat.borrow_mut();
            let heat = hot.entry(*hash).or_default();
            *heat = HEAT_MAX.min(*heat + 1);
        }
        while self.heat.borrow().len() > HOT_KEYS_MAX {
            self.cool();
        }
    }

    /// Halves the read counts of all keys, and drops the counts that reach zero.
    pub(crate) fn cool(&self) {
        self.reads.borrow_mut().clear();
        self.heat.borrow_mut().retain(|_, heat| {
            *heat /= 2;
            *heat > 0
        });
    }

    pub(crate) fn is_hot(&self, hash: KeyHash) -> bool {
        self.heat.borrow().contains_key(&hash.short())
            || self.reads.borrow().contains(&hash.short())
    }

    fn set(&self, hash: u32) {
        let mut words = self.bits.borrow_mut();
        let (index, mask) = place(hash, words.len());
        words[index] |= mask;
    }

    /// Clears the CLOCK reference bits of all keys.
    pub(crate) fn clear_bits(&self) {
        self.bits.replace_with(|words| vec![0; words.len()]);
    }

    /// Clears a key's CLOCK reference bit. Returns true if the bit was set.
    pub(crate) fn take(&self, hash: KeyHash) -> bool {
        let mut words = self.bits.borrow_mut();
        let (index, mask) = place(hash.short(), words.len());
        let was_set = words[index] & mask != 0;
        words[index] &= !mask;
        was_set
    }
}

fn place(hash: u32, words: usize) -> (usize, u64) {
    let bit = hash as usize;
    (bit / 64 % words, 1 << (bit % 64))
}
