//! The keys that `--redis-home` assigns to sites.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::core::id::{Key, Zone};
use crate::core::store::KeyPrefixes;

/// Sites in the order of their names, each with its prefixes. The default has none. Cheap to clone.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Assignments(Arc<[(Zone, KeyPrefixes)]>);

impl Assignments {
    /// No key may be under the prefixes of two sites.
    pub fn new(pairs: impl IntoIterator<Item = (Zone, String)>) -> Self {
        let mut by_site: BTreeMap<Zone, Vec<String>> = BTreeMap::new();
        for (site, prefix) in pairs {
            by_site.entry(site).or_default().push(prefix);
        }
        let sites = by_site.into_iter();
        Self(
            sites
                .map(|(site, it)| (site, KeyPrefixes::new(it)))
                .collect(),
        )
    }

    /// True if no key is assigned.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the index of the site to which `key` is assigned.
    pub fn index_of(&self, key: &Key) -> Option<usize> {
        self.0.iter().position(|(_, it)| it.contains(key))
    }

    /// Returns the site with an index from [`Assignments::index_of`].
    pub fn site(&self, index: usize) -> &Zone {
        &self.0[index].0
    }

    /// Returns the prefixes of all sites.
    pub fn prefixes(&self) -> KeyPrefixes {
        KeyPrefixes::new(self.0.iter().flat_map(|(_, it)| it.iter()))
    }

    /// Iterates over the assignments in the spelling of the setting, such as `east=redis/2/`.
    pub fn names(&self) -> impl Iterator<Item = String> {
        let sites = self.0.iter();
        sites.flat_map(|(site, it)| it.names().map(move |prefix| format!("{site}={prefix}")))
    }
}
