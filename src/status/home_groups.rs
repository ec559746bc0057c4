//! Groups nodes by the Redis home that they should share. A home is the one node that runs the
//! Redis commands of a site, or those on the global keys.

use std::collections::BTreeMap;
use std::fmt;

use super::gauges::Gauges;
use crate::core::id::Address;

/// The set of Redis commands for which one node, called the home, is responsible: either the
/// commands of one site, or the commands on the global keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum HomeScope<'a> {
    Site(&'a str),
    Global,
}

impl fmt::Display for HomeScope<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Site(name) => write!(f, "site {name}"),
            Self::Global => f.write_str("the global keys"),
        }
    }
}

/// The nodes that should all send their Redis commands to the same node, their home.
#[derive(Debug, Default)]
pub(crate) struct HomeGroup {
    pub(super) nodes: Vec<Address>,
    /// Maps each chosen home to the nodes that have chosen it. Empty while no node has chosen one.
    pub(crate) homes: BTreeMap<Address, Vec<Address>>,
}

impl HomeGroup {
    fn add(&mut self, node: Address, home: Option<Address>) {
        self.nodes.push(node);
        if let Some(home) = home {
            self.homes.entry(home).or_default().push(node);
        }
    }

    pub(super) fn is_split(&self) -> bool {
        self.homes.len() > 1
    }
}

pub(super) fn groups_of<'a>(
    nodes: impl Iterator<Item = (Address, &'a Gauges)>,
) -> BTreeMap<HomeScope<'a>, HomeGroup> {
    let mut groups: BTreeMap<_, HomeGroup> = BTreeMap::new();
    for (node, gauges) in nodes {
        if let Some(site) = &gauges.redis_site {
            let group = groups.entry(HomeScope::Site(site)).or_default();
            group.add(node, gauges.redis_home);
        }
        if gauges.has_global_keys() {
            let group = groups.entry(HomeScope::Global).or_default();
            group.add(node, gauges.redis_global_home);
        }
    }
    groups
}
