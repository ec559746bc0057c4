//! The sets and sorted sets that a connection or a script has just listed (ADR 59).
//!
//! A cache invalidates a tag by listing its set, deleting the entries, and deleting the set. That
//! last DEL must spare the members which another site has added meanwhile.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::Instant;

use crate::core::id::Key;
use crate::core::sharding::placement::key_hash;

/// A key whose members a client has read is remembered until the client has read at least this many
/// further keys.
const KEYS_MAX: usize = 512;
/// A key whose members a client has read is remembered for at least this long. Each DEL by that
/// client extends the time.
const LIFETIME: Duration = Duration::from_secs(5);

/// The sets whose members a client has recently read, as by SMEMBERS. Their key hashes are kept in
/// two generations, and the older is dropped when the newer is full or old.
#[derive(Debug)]
pub(crate) struct Listings {
    newer: BTreeSet<u64>,
    older: BTreeSet<u64>,
    /// The time from which the newer generation's age counts: that generation's start, or the
    /// client's latest DEL.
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

    /// Forgets that the client has read the members of `key`. A client that adds to a set is not
    /// invalidating the set, so the client's next DEL of the set is an ordinary DEL.
    pub(crate) fn record_addition(&mut self, key: &Key) {
        let hash = key_hash(key.as_bytes());
        self.newer.remove(&hash);
        self.older.remove(&hash);
    }

    /// Records a DEL of `keys`, and returns the indexes of the keys whose members the client has
    /// just read. The keys are not forgotten, because a repeated DEL must also spare the members
    /// that the client has not seen.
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
