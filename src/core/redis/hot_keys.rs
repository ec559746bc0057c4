//! Finds the most used keys in a stream of commands, in bounded memory.
//!
//! This is the summary of Misra and Gries (1982). A count is too low by at most the number of all
//! uses divided by [`COUNTED_MAX`], and a key with more uses than that is never missed.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::core::id::Key;

/// The most keys that have a count at once.
pub const COUNTED_MAX: usize = 2_000;

/// The longest time for which a node counts.
pub const SAMPLE_MAX_MS: u64 = 60_000;

/// The most keys in a report.
pub const REPORTED_MAX: usize = 200;

/// The uses of keys so far.
#[derive(Debug, Default)]
pub struct KeyTally {
    uses: u64,
    counts: BTreeMap<Key, u64>,
}

/// The result of a [`KeyTally`].
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HotKeys {
    /// The uses of all keys.
    pub uses: u64,
    /// The most used keys with their counts, in descending order.
    pub keys: Vec<(String, u64)>,
    /// The number of counted keys that the reader may not see.
    pub hidden: usize,
}

impl KeyTally {
    /// Counts one use of `key`.
    pub fn add(&mut self, key: &Key) {
        self.uses += 1;
        if let Some(count) = self.counts.get_mut(key) {
            *count += 1;
        } else if self.counts.len() < COUNTED_MAX {
            self.counts.insert(key.clone(), 1);
        } else {
            self.counts.retain(|_, count| {
                *count -= 1;
                *count > 0
            });
        }
    }

    /// Returns the most used keys among those that pass `may_see`.
    pub fn report(&self, may_see: impl Fn(&str) -> bool) -> HotKeys {
        let visible = self.counts.iter().filter(|it| may_see(it.0.as_str()));
        let mut keys: Vec<_> = visible
            .map(|(key, count)| (key.as_str().to_owned(), *count))
            .collect();
        let hidden = self.counts.len() - keys.len();
        keys.sort_by_key(|it| std::cmp::Reverse(it.1));
        keys.truncate(REPORTED_MAX);
        HotKeys {
            uses: self.uses,
            keys,
            hidden,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hot_key_stands_out_among_many_that_are_used_once() {
        let mut tally = KeyTally::default();
        for number in 0..50_000 {
            let name = if number % 100 == 0 { 0 } else { number };
            tally.add(&Key::new(&format!("k{name}")).unwrap());
        }
        assert!(tally.counts.len() <= COUNTED_MAX);
        let (key, count) = &tally.report(|_| true).keys[0];
        assert!(key == "k0" && (475..=500).contains(count), "{key}: {count}");
        let report = tally.report(|it| it != "k0");
        assert_eq!((report.uses, report.hidden), (50_000, 1));
        assert!(report.keys.iter().all(|it| it.0 != "k0"));
    }
}
