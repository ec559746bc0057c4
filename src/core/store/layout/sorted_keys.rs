//! An index of the store's keys in byte order, which takes about twelve bytes per key.
//!
//! The keys are divided into short *runs*. A run holds only the hashes of its keys, in no useful
//! order. A reader looks each hash up in its slot, and sorts the keys that it finds. Adding or
//! removing a key therefore compares it only with the runs' bounds.
//!
//! Invariant: the hash of each key is in the run whose bounds enclose the key. A hash may also
//! stand for several keys, or for none.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use super::slot::SlotData;
use super::table::{KeyHash, Row};
use crate::core::accounting::meter::WorkMeter;
use crate::core::id::Key;

/// A run (the hashes of one range of keys) is split in two once it has this many hashes.
const RUN_LENGTH_MAX: usize = 64;
/// A run with fewer hashes than this is merged into the previous run. The short run's boundary key
/// would otherwise take more memory than the run's hashes.
const RUN_LENGTH_MIN: usize = 8;
/// When a run's vector is full, its capacity grows by this many hashes.
const RUN_GROWTH: usize = 8;

/// Resolves the index's key hashes to keys, by looking them up in the store's slots. The meter
/// counts that work.
#[derive(Debug, Clone, Copy)]
pub(crate) struct KeySource<'a> {
    pub(crate) slots: &'a [Arc<SlotData>],
    pub(crate) meter: &'a WorkMeter,
}

impl<'a> KeySource<'a> {
    /// Returns the keys with these hashes that are `first` or later, and sort before `end`.
    fn keys(self, hashes: &[KeyHash], first: &Key, end: Option<&Key>) -> Vec<&'a Key> {
        self.meter.count_keys(hashes.len());
        let data = |hash: &KeyHash| &*self.slots[usize::from(hash.slot())];
        for hash in hashes {
            data(hash).versions.preload(*hash);
        }
        // The keys are read in a loop of their own, so that the CPU overlaps the cache misses.
        let mut candidates = Vec::with_capacity(hashes.len());
        for hash in hashes {
            let SlotData {
                versions, cells, ..
            } = data(hash);
            candidates.extend(versions.candidates(*hash).map(|row| (hash, row.key())));
            let patched = cells
                .candidates(*hash)
                .filter(|key| versions.find(*hash, key).is_none());
            candidates.extend(patched.map(|key| (hash, key)));
        }
        let found = candidates.into_iter().filter(|(hash, key)| {
            KeyHash::of(key) == **hash && first <= *key && end.is_none_or(|end| *key < end)
        });
        found.map(|(_, key)| key).collect()
    }
}

/// An index of a store's keys in byte order. It divides the keys into short ranges (*runs*), and
/// stores only the key hashes of each range.
#[derive(Debug)]
pub struct SortedKeys {
    /// Maps the lower bound of each key range to the sorted, distinct hashes of its keys. A range
    /// ends at the next bound. The first bound is [`Key::least`].
    runs: BTreeMap<Key, Vec<KeyHash>>,
}

impl SortedKeys {
    /// Returns the index of `keys`, which must be distinct.
    pub(crate) fn of(mut keys: Vec<Key>) -> Self {
        keys.sort_unstable();
        let mut chunks = keys.chunks(RUN_LENGTH_MAX - RUN_GROWTH);
        let first = (Key::least(), run_of(chunks.next().unwrap_or_default()));
        let later = chunks.map(|keys| (keys[0].clone(), run_of(keys)));
        Self {
            runs: std::iter::once(first).chain(later).collect(),
        }
    }

    /// Adds `key` to the index. The key must already be in the slots of `source`.
    pub(crate) fn insert(&mut self, key: &Key, source: KeySource<'_>) {
        let hash = KeyHash::of(key);
        let (bound, run) = self.run_mut(key);
        let Err(at) = run.binary_search(&hash) else {
            return;
        };
        if run.len() == run.capacity() {
            run.reserve_exact(RUN_GROWTH);
        }
        run.insert(at, hash);
        if run.len() >= RUN_LENGTH_MAX {
            let bound = bound.clone();
            self.split(bound, source);
        }
    }

    fn split(&mut self, bound: Key, source: KeySource<'_>) {
        let mut keys = source.keys(&self.runs[&bound], &bound, self.bound_after(&bound));
        if keys.len() >= RUN_LENGTH_MAX / 2 {
            let middle = keys.len() / 2;
            keys.select_nth_unstable(middle);
            self.runs
                .insert(keys[middle].clone(), run_of(keys.drain(middle..)));
        }
        self.runs.insert(bound, run_of(keys));
    }

    /// Removes `key` from the index. The key must already be gone from the slots of `source`.
    pub(crate) fn remove(&mut self, key: &Key, source: KeySource<'_>) {
        let hash = KeyHash::of(key);
        let SlotData {
            versions, cells, ..
        } = &*source.slots[usize::from(hash.slot())];
        let (bound, run) = self.run_mut(key);
        // Another key may have the same hash.
        let plain = versions.candidates(hash).map(Row::key);
        let mut others = plain.chain(cells.candidates(hash));
        if others.any(|other| KeyHash::of(other) == hash) {
            return;
        }
        if let Ok(at) = run.binary_search(&hash) {
            run.remove(at);
        }
        if run.len() < RUN_LENGTH_MIN || run.len() + 2 * RUN_GROWTH <= run.capacity() {
            let bound = bound.clone();
            self.shrink(&bound, source);
        }
    }

    /// Frees the unused capacity of the run that starts at `bound`, or merges the run into the
    /// previous one if it is short.
    fn shrink(&mut self, bound: &Key, source: KeySource<'_>) {
        let mut runs = self.runs.range_mut::<Key, _>(..=bound).rev();
        let Some((_, run)) = runs.next() else {
            return;
        };
        let Some((previous_bound, previous)) = runs.next().filter(|_| run.len() < RUN_LENGTH_MIN)
        else {
            // Copy the run, because shrinking it in place would not return the spare memory to the
            // allocator.
            *run = run.clone();
            return;
        };
        previous.reserve_exact(run.len());
        previous.append(run);
        previous.sort_unstable();
        previous.dedup();
        let overfull = (previous.len() >= RUN_LENGTH_MAX).then(|| previous_bound.clone());
        self.runs.remove(bound);
        if let Some(bound) = overfull {
            self.split(bound, source);
        }
    }

    /// In the key range (run) that contains `key`, drops the hashes that belong to empty slots.
    /// Returns the first key of the next range.
    pub(crate) fn sweep(&mut self, key: &Key, source: KeySource<'_>) -> Option<Key> {
        let next = self.bound_after(key).cloned();
        let (bound, run) = self.run_mut(key);
        source.meter.count_keys(1);
        source.meter.count_scan(4 * run.len());
        run.retain(|hash| !source.slots[usize::from(hash.slot())].is_empty());
        let bound = bound.clone();
        self.shrink(&bound, source);
        next
    }

    fn run_mut(&mut self, key: &Key) -> (&Key, &mut Vec<KeyHash>) {
        let run = self.runs.range_mut::<Key, _>(..=key).next_back();
        run.expect("no key is below the first bound")
    }

    fn bound_after(&self, key: &Key) -> Option<&Key> {
        let mut later = (self.runs).range::<Key, _>((Bound::Excluded(key), Bound::Unbounded));
        later.next().map(|(bound, _)| bound)
    }

    fn sorted_run<'a>(&self, bound: &Key, run: &[KeyHash], source: KeySource<'a>) -> Vec<&'a Key> {
        let mut keys = source.keys(run, bound, self.bound_after(bound));
        keys.sort_unstable();
        keys
    }

    /// Iterates in order over the keys that are `first` or sort after it.
    pub(crate) fn starting_at<'a>(
        &'a self,
        first: &'a str,
        source: KeySource<'a>,
    ) -> impl Iterator<Item = &'a Key> {
        let mut before = (self.runs).range::<str, _>((Bound::Unbounded, Bound::Included(first)));
        let later = (self.runs).range::<str, _>((Bound::Excluded(first), Bound::Unbounded));
        let runs = before.next_back().into_iter().chain(later);
        let keys = runs.flat_map(move |(bound, run)| self.sorted_run(bound, run, source));
        keys.skip_while(move |key| key.as_bytes() < first.as_bytes())
    }

    /// Iterates backwards over the keys that sort before `end`, or over all keys if `end` is
    /// `None`.
    pub(super) fn descending_below<'a>(
        &'a self,
        end: Option<String>,
        source: KeySource<'a>,
    ) -> impl Iterator<Item = &'a Key> {
        let upper = end.as_deref().map_or(Bound::Unbounded, Bound::Excluded);
        let runs = self.runs.range::<str, _>((Bound::Unbounded, upper));
        let keys = runs.flat_map(move |(bound, run)| self.sorted_run(bound, run, source));
        let is_beyond = move |key: &&Key| {
            end.as_ref()
                .is_some_and(|end| key.as_bytes() >= end.as_bytes())
        };
        keys.rev().skip_while(is_beyond)
    }
}

fn run_of<'a>(keys: impl IntoIterator<Item = &'a Key>) -> Vec<KeyHash> {
    let keys = keys.into_iter();
    // Allocate the exact size, because `collect` might reuse the larger allocation of its input.
    let mut run = Vec::with_capacity(keys.size_hint().0);
    run.extend(keys.map(KeyHash::of));
    run.sort_unstable();
    run.dedup();
    run
}
