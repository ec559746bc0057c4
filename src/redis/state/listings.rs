//! The sets and sorted sets that a connection or a script has just listed (ADR 59).
//!
//! A cache invalidates a tag by listing its set, deleting the entries, and deleting the set. That
//! last DEL must spare the members which another site has added meanwhile.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::Instant;

use crate::core::id::Key;
use crate::core::sharding::placement::key_hash;

/// A client's listing is remembered until it has listed at least this number of further keys.
const KEYS_MAX: usize = 512;
/// Listings last at least this long, and then as long as the client keeps deleting.
const LIFETIME: Duration = Duration::from_secs(5);

/// The keys that a client has recently listed, as two generations of hashes. The older generation
/// is dropped when the newer one is full or old.
#[derive(Debug)]
pub(crate) struct Listings {
    newer: BTreeSet<u64>,
    older: BTreeSet<u64>,
    /// The start of the newer generation, or the latest deletion.
    since: Instant,
}

impl Listings {
    pub(crate) fn new(now: Instant) -> Self {
        Self {
            newer: BTreeSet::new(),
            older: BTreeSet::new(),
            since: now,
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.newer.is_empty() && self.older.is_empty()
    }

    pub(crate) fn record_listing(&mut self, keys: &[Key], now: Instant) {
        self.advance(now);
        for key in keys {
            if self.newer.len() == KEYS_MAX {
                self.older = std::mem::take(&mut self.newer);
            }
            self.newer.insert(key_hash(key.as_bytes()));
        }
    }

    /// Forgets that `key` was listed, because a client that adds to a key is not invalidating it.
    pub(crate) fn record_addition(&mut self, key: &Key) {
        let hash = key_hash(key.as_bytes());
        self.newer.remove(&hash);
        self.older.remove(&hash);
    }

    /// Returns the indexes of the `keys` that were listed. They stay listed, because a repeated DEL
    /// must spare the same members.
    pub(crate) fn record_deletion(&mut self, keys: &[Key], now: Instant) -> Box<[usize]> {
        self.advance(now);
        self.since = now;
        (0..keys.len()).filter(|it| self.has(&keys[*it])).collect()
    }

    fn has(&self, key: &Key) -> bool {
        let hash = key_hash(key.as_bytes());
        self.newer.contains(&hash) || self.older.contains(&hash)
    }

    fn advance(&mut self, now: Instant) {
        if now >= self.since + 2 * LIFETIME {
            *self = Self::new(now);
        } else if now >= self.since + LIFETIME {
            self.older = std::mem::take(&mut self.newer);
            self.since = now;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_listing_ends_with_an_addition_or_a_pause() {
        let keys = ["a", "b", "c", "d", "e"].map(|it| Key::new(it).unwrap());
        let start = Instant::now();
        let mut listings = Listings::new(start);
        listings.record_listing(&keys[1..], start);
        listings.record_addition(&keys[1]);
        assert_eq!(*listings.record_deletion(&keys[..3], start), [2]);
        for step in 1..10 {
            assert!(
                listings
                    .record_deletion(&keys[..2], start + LIFETIME / 2 * step)
                    .is_empty()
            );
        }
        assert_eq!(
            *listings.record_deletion(&keys[..4], start + LIFETIME * 5),
            [2, 3]
        );
        assert!(
            listings
                .record_deletion(&keys, start + LIFETIME * 7)
                .is_empty()
        );
    }
}
