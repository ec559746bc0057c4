//! A sorted set of keys that takes little more memory than the keys themselves.
//!
//! The nodes of a `BTreeSet` stay half empty when keys arrive in order. This set keeps its keys in
//! short sorted vectors that grow in small steps.

use std::collections::BTreeMap;
use std::ops::Bound;

use crate::core::id::Key;

/// A run with this many keys is split before it takes another. The run and its halves each just
/// fit into a size class of the allocator.
const RUN_LENGTH_MAX: usize = 62;
/// A full run grows by room for this many keys.
const RUN_GROWTH: usize = 8;

/// A set of keys in byte order.
#[derive(Debug, Default)]
pub struct SortedKeys {
    /// Each run holds the keys from its bound up to the next run's bound. No run is empty.
    runs: BTreeMap<Key, Vec<Key>>,
}

impl SortedKeys {
    /// Returns the set of `keys`, which must be distinct.
    pub(super) fn of(mut keys: Vec<Key>) -> Self {
        keys.sort_unstable();
        let runs = keys.chunks(RUN_LENGTH_MAX);
        Self {
            runs: runs.map(|run| (run[0].clone(), run.to_vec())).collect(),
        }
    }

    pub(super) fn insert(&mut self, key: Key) {
        let Some((_, run)) = self.runs.range_mut::<Key, _>(..=&key).next_back() else {
            // No key is below this bound, so descending keys do not start one run each.
            self.runs.insert(Key::least(), vec![key]);
            return;
        };
        let Err(at) = run.binary_search(&key) else {
            return;
        };
        if run.len() == RUN_LENGTH_MAX {
            let upper = run.split_off(RUN_LENGTH_MAX / 2);
            // Shrinking in place would not make the allocator take back the other half.
            *run = run.clone();
            self.runs.insert(upper[0].clone(), upper);
            return self.insert(key);
        }
        if run.len() == run.capacity() {
            run.reserve_exact(RUN_GROWTH);
        }
        run.insert(at, key);
    }

    pub(super) fn remove(&mut self, key: &Key) {
        let Some((bound, run)) = self.runs.range_mut::<Key, _>(..=key).next_back() else {
            return;
        };
        if let Ok(at) = run.binary_search(key) {
            run.remove(at);
        }
        if run.is_empty() {
            let bound = bound.clone();
            self.runs.remove(&bound);
        } else if run.len() <= run.capacity() / 4 {
            run.shrink_to_fit();
        }
    }

    /// Iterates in order over the keys that are `first` or sort after it.
    pub(super) fn starting_at<'a>(
        &'a self,
        first: &str,
    ) -> impl Iterator<Item = &'a Key> + use<'a> {
        let mut before = (self.runs).range::<str, _>((Bound::Unbounded, Bound::Included(first)));
        let run = before.next_back().map_or(&[][..], |(_, run)| run);
        let start = run.partition_point(|key| key.as_bytes() < first.as_bytes());
        let later = (self.runs).range::<str, _>((Bound::Excluded(first), Bound::Unbounded));
        run[start..].iter().chain(later.flat_map(|(_, run)| run))
    }

    /// Iterates backwards over the keys that sort before `end`, or over all keys without one.
    pub(super) fn descending_below<'a>(
        &'a self,
        end: Option<&str>,
    ) -> impl Iterator<Item = &'a Key> + use<'a> {
        let upper = end.map_or(Bound::Unbounded, Bound::Excluded);
        let runs = self.runs.range::<str, _>((Bound::Unbounded, upper));
        let mut keys = runs.flat_map(|(_, run)| run).rev().peekable();
        let is_beyond = |key: &&Key| end.is_some_and(|end| key.as_bytes() >= end.as_bytes());
        while keys.next_if(is_beyond).is_some() {}
        keys
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn the_set_agrees_with_a_btree_while_it_grows_and_shrinks() {
        let key = |n: usize| Key::new(&format!("{:03}", n % 601)).unwrap();
        let mut expected: BTreeSet<Key> = (300..450).map(key).collect();
        let mut keys = SortedKeys::of(expected.iter().rev().cloned().collect());
        for step in 0..3_000 {
            let changed = key(step * 37);
            if step / 700 % 2 == 0 {
                keys.insert(changed.clone());
                expected.insert(changed);
            } else {
                keys.remove(&changed);
                expected.remove(&changed);
            }
            let first = key(step * 11);
            let found = keys.starting_at(first.as_str());
            assert!(found.eq(expected.range::<Key, _>(&first..)), "step {step}");
        }
        assert!(keys.starting_at("").eq(&expected));
    }
}
