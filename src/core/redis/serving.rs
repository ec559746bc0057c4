//! Chooses the *serving owner* of each shard: the one owner to which a home sends all requests for
//! that shard (protocol §27). Two owners could each increment a counter from the same value.
//!
//! The choice is an order of nodes, in which the first owner of a shard serves it. The order thus
//! stays valid through a reshard. A change of the serving owner needs no further step: the home's
//! key locks keep a key's requests apart, and the next owner waits for the site's writes as it
//! does for any dependency.

use crate::core::id::writer::Member;
use crate::core::id::{Address, ShardId};
use crate::core::sharding::map::ShardMap;
use crate::core::sharding::routing::Topology;

/// How suitable a node is as a serving owner. The variants are ordered from best to worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum OwnerRank {
    /// The home itself.
    Home,
    /// A healthy member of the roster.
    Member,
    /// A member of the roster that has a slow disk, or is copying its data again.
    UnfitMember,
    /// A node outside the site.
    Outside,
    /// A node outside the site that is starting, has a slow disk, or whose link is recovering.
    UnfitOutside,
    /// A node that finishes its requests before it stops.
    Stopping,
}

/// The nodes that may serve a home's requests, the best first.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ServingOwners(pub Vec<Address>);

impl ServingOwners {
    /// Returns the serving owner of `shard`, if it has one.
    pub fn of(&self, shard: ShardId, map: &ShardMap) -> Option<Address> {
        let mut nodes = self.0.iter().copied();
        nodes.find(|it| map.is_owner(Member::new(*it), shard))
    }

    /// False if `node` has failed, so that the home must not wait for its responses.
    pub fn contains(&self, node: Address) -> bool {
        self.0.contains(&node)
    }

    /// Drops the nodes that have no rank, and adds the new ones. Nodes of one rank keep their
    /// order, except that a new node goes before those that are clearly farther away.
    pub fn update(&mut self, topology: &Topology, rank: impl Fn(Address) -> Option<OwnerRank>) {
        self.0.retain(|it| rank(*it).is_some());
        for node in topology.view.iter().copied() {
            if rank(node).is_some_and(|it| it != OwnerRank::Stopping) && !self.contains(node) {
                let is_farther = |other: &Address| {
                    let distance = topology.distance_to(*other);
                    rank(*other) >= Some(OwnerRank::Outside)
                        && !distance.is_about(topology.distance_to(node))
                };
                let place = self.0.iter().position(is_farther);
                self.0.insert(place.unwrap_or(self.0.len()), node);
            }
        }
        self.0.sort_by_key(|it| rank(*it));
    }
}

#[cfg(test)]
mod tests {
    mod order;
}
