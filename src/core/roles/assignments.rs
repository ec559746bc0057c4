//! The key prefixes whose Redis commands must run in a specific site. They come from `--redis-home`
//! and from databases with the role `queue`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::KeyHome;
use crate::core::accounting::prefixes::KeyPrefixes;
use crate::core::id::{Key, Zone};

/// The key prefixes whose Redis commands run in one site.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Assignment {
    site: Zone,
    prefixes: KeyPrefixes,
    /// True if the keys are job queues (the role `queue`). During an outage of `site`, another site
    /// serves such keys only after an operator has allowed it.
    is_queue: bool,
}

/// The key prefixes whose Redis commands must run in a specific site. Job queues are listed first,
/// so they take precedence. The default assigns no prefix. Cheap to clone.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Assignments(Arc<[Assignment]>);

impl Assignments {
    /// Assigns each prefix to its site. No key may be under the prefixes of two sites.
    pub fn new(pairs: impl IntoIterator<Item = (Zone, String)>) -> Self {
        Self(by_site(pairs, false).collect())
    }

    /// Returns a copy that also assigns these prefixes as job queues (the role `queue`). If a key
    /// matches both a queue and an ordinary assignment, the queue wins.
    #[must_use]
    pub fn with_queues(&self, pairs: impl IntoIterator<Item = (Zone, String)>) -> Self {
        Self(by_site(pairs, true).chain(self.0.iter().cloned()).collect())
    }

    /// True if no key is assigned.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the number of assignments. [`Assignments::index_of`] returns only smaller numbers.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Returns the index of the assignment that covers `key`.
    pub fn index_of(&self, key: &Key) -> Option<usize> {
        self.0.iter().position(|it| it.prefixes.contains(key))
    }

    /// Returns the site of the assignment at `index`, which comes from [`Assignments::index_of`].
    pub fn site(&self, index: usize) -> &Zone {
        &self.0[index].site
    }

    /// Returns the prefixes of the assignment at `index`.
    pub fn prefixes_at(&self, index: usize) -> &KeyPrefixes {
        &self.0[index].prefixes
    }

    /// True if `keys` have the role `queue`.
    pub fn is_queue(&self, keys: KeyHome) -> bool {
        matches!(keys, KeyHome::Assigned(index) if self.0[index].is_queue)
    }

    /// Returns the prefixes of all sites.
    pub fn prefixes(&self) -> KeyPrefixes {
        KeyPrefixes::new(self.0.iter().flat_map(|it| it.prefixes.iter()))
    }

    /// Iterates over all sites and prefixes, including those of queues.
    pub fn pairs(&self) -> impl Iterator<Item = (&Zone, &str)> {
        self.0.iter().flat_map(Assignment::pairs)
    }

    /// Iterates over the sites and prefixes that have the role `queue`.
    pub fn queues(&self) -> impl Iterator<Item = (&Zone, &str)> {
        let queues = self.0.iter().filter(|it| it.is_queue);
        queues.flat_map(Assignment::pairs)
    }

    /// Iterates over all assignments in the spelling of `--redis-home`, such as `east=redis/2/`.
    pub fn names(&self) -> impl Iterator<Item = String> {
        let names = self.0.iter().flat_map(|it| {
            let prefixes = it.prefixes.names();
            prefixes.map(|prefix| format!("{}={prefix}", it.site))
        });
        names.collect::<BTreeSet<_>>().into_iter()
    }
}

impl Assignment {
    fn pairs(&self) -> impl Iterator<Item = (&Zone, &str)> {
        self.prefixes.iter().map(|it| (&self.site, it))
    }
}

fn by_site(
    pairs: impl IntoIterator<Item = (Zone, String)>,
    is_queue: bool,
) -> impl Iterator<Item = Assignment> {
    let mut sites: BTreeMap<Zone, Vec<String>> = BTreeMap::new();
    for (site, prefix) in pairs {
        sites.entry(site).or_default().push(prefix);
    }
    sites.into_iter().map(move |(site, prefixes)| Assignment {
        site,
        prefixes: KeyPrefixes::new(prefixes),
        is_queue,
    })
}
