//! Collects small B-trees by insertion, to save compile time.
//!
//! `Iterator::collect` builds a B-tree from a sorted vector, so it compiles a stable sort and a
//! bulk loader for each type of entry. It remains the better choice for a large tree, whose nodes
//! it fills completely.

use std::collections::{BTreeMap, BTreeSet};

pub(crate) trait CollectTree: Iterator + Sized {
    fn collect_set(self) -> BTreeSet<Self::Item>
    where
        Self::Item: Ord,
    {
        let mut set = BTreeSet::new();
        for item in self {
            set.insert(item);
        }
        set
    }

    /// A repeated key gets its last value, as with `collect`.
    fn collect_map<K: Ord, V>(self) -> BTreeMap<K, V>
    where
        Self: Iterator<Item = (K, V)>,
    {
        let mut map = BTreeMap::new();
        for (key, value) in self {
            map.insert(key, value);
        }
        map
    }
}

impl<I: Iterator> CollectTree for I {}
