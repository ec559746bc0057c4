//! Sums the keys and bytes under a key prefix, grouped by the next segment of the keys' names, as
//! `du` does for directories (ADR 43).
//!
//! The tallies of disjoint slots can be added together. A tally keeps a bounded number of prefixes,
//! and moves the usage of the smallest prefixes into `other`. Each slot is a random sample of the
//! keys, so the usage of a large prefix is rarely moved there.
//!
//! Invariant: `total` is the sum of `prefixes`, `direct` and `other`.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::core::collect::CollectTree;
use crate::core::id::Key;

const SEPARATORS: [char; 2] = ['/', ':'];

/// A tally with more prefixes than this, or with more than `NAMES_MAX_BYTES` in their names, moves
/// the smaller half of its prefixes into `other`.
const PREFIXES_MAX: usize = 2_000;
const NAMES_MAX_BYTES: usize = 256 << 10;

const LARGEST_KEYS: usize = 10;

/// The count and the bytes of a set of keys, as one replica counts them against its store limit.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct UsageFigures {
    /// The number of keys that exist.
    pub keys: u64,
    /// All bytes of the keys. The other byte counts are parts of this figure, and may overlap.
    pub bytes: u64,
    /// The bytes of existing keys with a deadline.
    pub expiring_bytes: u64,
    /// The bytes of evictable keys.
    pub evictable_bytes: u64,
    /// The bytes of deleted or expired keys, fields and members that are not garbage-collected yet.
    pub tombstone_bytes: u64,
}

impl UsageFigures {
    /// Adds the figures of `other`, which covers different keys.
    pub fn add(&mut self, other: Self) {
        self.keys += other.keys;
        self.bytes += other.bytes;
        self.expiring_bytes += other.expiring_bytes;
        self.evictable_bytes += other.evictable_bytes;
        self.tombstone_bytes += other.tombstone_bytes;
    }
}

/// One key and its size.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeySize {
    /// The key.
    pub key: String,
    /// The bytes that the key counts against the store limit.
    pub bytes: u64,
}

/// The storage that the keys under one prefix use in some slots, broken down by longer prefixes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UsageTally {
    /// The usage of all keys under the prefix.
    pub total: UsageFigures,
    /// The usage for each longer prefix, which extends up to and including the next `/` or `:`.
    pub prefixes: BTreeMap<String, UsageFigures>,
    /// The usage of the keys that have no further `/` or `:` after the prefix.
    pub direct: UsageFigures,
    /// The usage under the small prefixes that were dropped from `prefixes` to bound its size.
    pub other: UsageFigures,
    /// The largest keys that exist, the largest first.
    pub largest: Vec<KeySize>,
}

impl UsageTally {
    /// Adds a key that starts with `prefix`.
    pub fn add_key(&mut self, prefix: &str, key: &Key, figures: UsageFigures) {
        let key = key.as_str();
        self.total.add(figures);
        match next_level(prefix, key) {
            None => self.direct.add(figures),
            Some(level) => match self.prefixes.get_mut(level) {
                Some(known) => known.add(figures),
                None => drop(self.prefixes.insert(level.to_owned(), figures)),
            },
        }
        if figures.keys > 0 {
            self.rank(key, figures.bytes);
        }
    }

    /// Adds the tally of other slots.
    pub fn merge(&mut self, other: Self) {
        self.total.add(other.total);
        self.direct.add(other.direct);
        self.other.add(other.other);
        for (prefix, figures) in other.prefixes {
            self.prefixes.entry(prefix).or_default().add(figures);
        }
        for size in other.largest {
            self.rank(&size.key, size.bytes);
        }
        while self.prefixes.len() > PREFIXES_MAX
            || self.prefixes.keys().map(String::len).sum::<usize>() > NAMES_MAX_BYTES
        {
            self.keep_largest(self.prefixes.len() / 2);
        }
    }

    /// Keeps the `count` largest prefixes, and adds the figures of the rest to `other`.
    pub fn keep_largest(&mut self, count: usize) {
        let mut ranked = by_size(std::mem::take(&mut self.prefixes));
        for (_, figures) in ranked.drain(count.min(ranked.len())..) {
            self.other.add(figures);
        }
        self.prefixes = ranked.into_iter().collect_map();
    }

    fn rank(&mut self, key: &str, bytes: u64) {
        let place = self
            .largest
            .partition_point(|it| (Reverse(it.bytes), it.key.as_str()) < (Reverse(bytes), key));
        if place < LARGEST_KEYS {
            self.largest.insert(
                place,
                KeySize {
                    key: key.to_owned(),
                    bytes,
                },
            );
            self.largest.truncate(LARGEST_KEYS);
        }
    }
}

fn by_size(prefixes: BTreeMap<String, UsageFigures>) -> Vec<(String, UsageFigures)> {
    let mut ranked = Vec::from_iter(prefixes);
    ranked.sort_by_key(|(_, figures)| Reverse(figures.bytes));
    ranked
}

/// Returns the start of `key` up to and including the next separator after `prefix`. Separators
/// right after `prefix` are skipped, so `app` and `app/` give the same results.
fn next_level<'a>(prefix: &str, key: &'a str) -> Option<&'a str> {
    let rest = key.strip_prefix(prefix)?.trim_start_matches(SEPARATORS);
    Some(&key[..=key.len() - rest.len() + rest.find(SEPARATORS)?])
}

/// The JSON form of a [`UsageTally`].
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct UsageReport {
    pub(crate) total: UsageFigures,
    /// The longer prefixes, in descending order of bytes.
    pub(crate) prefixes: Vec<PrefixUsage>,
    pub(crate) direct: UsageFigures,
    pub(crate) other: UsageFigures,
    pub(crate) largest_keys: Vec<KeySize>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct PrefixUsage {
    pub(crate) prefix: String,
    #[serde(flatten)]
    pub(crate) figures: UsageFigures,
}

impl UsageReport {
    /// The number of equal parts into which a client can split its request for the usage, so that
    /// the client can show progress.
    pub(crate) const PARTS: u16 = 32;
}

impl From<UsageTally> for UsageReport {
    fn from(tally: UsageTally) -> Self {
        let ranked = by_size(tally.prefixes).into_iter();
        Self {
            total: tally.total,
            prefixes: ranked
                .map(|(prefix, figures)| PrefixUsage { prefix, figures })
                .collect(),
            direct: tally.direct,
            other: tally.other,
            largest_keys: tally.largest,
        }
    }
}

impl From<UsageReport> for UsageTally {
    fn from(report: UsageReport) -> Self {
        Self {
            total: report.total,
            prefixes: report
                .prefixes
                .into_iter()
                .map(|it| (it.prefix, it.figures))
                .collect_map(),
            direct: report.direct,
            other: report.other,
            largest: report.largest_keys,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_level_ends_at_the_next_separator_after_a_name() {
        for (prefix, key, level) in [
            ("", "a/b:c", Some("a/")),
            ("a", "a/é:c", Some("a/é:")),
            ("a/", "a/:1:c", Some("a/:1:")),
            ("a", "ab/", Some("ab/")),
            ("a/", "a/b", None),
            ("a", "a", None),
        ] {
            assert_eq!(next_level(prefix, key), level);
        }
    }

    #[test]
    fn endless_prefixes_are_folded_without_losing_bytes_or_the_large_ones() {
        let mut all = UsageTally::default();
        for slot in 0..50 {
            let mut part = UsageTally::default();
            for number in 0..200 {
                let key = if number < 5 {
                    format!("big/{slot}-{number}")
                } else {
                    format!("{slot}-{number}:name")
                };
                let figures = UsageFigures {
                    keys: 1,
                    bytes: 10,
                    ..UsageFigures::default()
                };
                part.add_key("", &Key::new(&key).unwrap(), figures);
            }
            all.merge(part);
        }
        assert!(all.prefixes.len() <= PREFIXES_MAX && all.largest.len() == LARGEST_KEYS);
        all.keep_largest(1);
        assert_eq!(
            [all.prefixes["big/"].bytes, all.other.bytes, all.total.bytes],
            [2_500, 97_500, 100_000]
        );
    }
}
