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

/// The key prefixes whose Redis commands must run in a specific site. Job queues take precedence.
/// The default assigns no prefix. Cheap to clone.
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

    /// Returns the assignments of `next`, under indexes that agree with those of `self`, which
    /// waiting commands still hold. An assignment that has lost a prefix keeps its index, but has
    /// no prefixes any more.
    #[must_use]
    pub fn succeeded_by(&self, next: &Self) -> Self {
        let mut added = next.0.to_vec();
        let successor = |old: &Assignment| {
            let found = added.iter().position(|it| it.includes(old));
            found.map_or_else(|| old.emptied(), |at| added.remove(at))
        };
        let kept: Vec<_> = self.0.iter().map(successor).collect();
        Self(kept.into_iter().chain(added).collect())
    }

    /// True if no key is assigned.
    pub fn is_empty(&self) -> bool {
        self.pairs().next().is_none()
    }

    /// Returns the index of the assignment that covers `key`.
    pub fn index_of(&self, key: &Key) -> Option<usize> {
        let covering = (0..self.0.len()).filter(|it| self.0[*it].prefixes.contains(key));
        covering.max_by_key(|it| self.0[*it].is_queue)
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
    fn includes(&self, old: &Self) -> bool {
        let has = |prefix| self.prefixes.iter().any(|it| it == prefix);
        (&self.site, self.is_queue) == (&old.site, old.is_queue) && old.prefixes.iter().all(has)
    }

    fn emptied(&self) -> Self {
        Self {
            prefixes: KeyPrefixes::default(),
            ..self.clone()
        }
    }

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
