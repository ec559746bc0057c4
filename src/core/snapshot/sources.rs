//! Chooses the owners to ask for a shard's part after the first round.

use crate::core::id::Address;
use crate::core::sharding::routing::Topology;
use crate::core::wire::forward::PartQuery;

/// An owner to ask for a shard's part before the request spends its full wait for dependencies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PartSource {
    /// This owner, which may be this node. It waits only briefly, for writes that are on their way.
    Owner(Address),
    /// Any other owner that can answer without waiting.
    OtherOwner,
}

/// Returns the attempts to make, in order, before the request waits at whichever owner takes it.
///
/// The owner that sent the earlier part comes first, because only its journal has the changes since
/// then. A node that owns the shard would do the full wait itself, so it tries the other owners
/// before that.
pub fn preferred_sources(
    query: &PartQuery,
    topology: &Topology,
) -> impl Iterator<Item = PartSource> + use<> {
    let earlier = query
        .resume
        .as_ref()
        .map(|it| it.position.writer.member.address());
    let own = topology
        .owns(query.shard_range.shard())
        .then_some(topology.own_address);
    let first = earlier.or(own).map(PartSource::Owner);
    first.into_iter().chain(own.map(|_| PartSource::OtherOwner))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::core::id::ShardId;
    use crate::core::id::writer::ShardRange;
    use crate::core::sharding::map::ShardMap;
    use crate::core::store::{Resume, Selection, Store};
    use crate::core::testing::{member, writer};

    /// Returns the sources of node 1, which owns shard 0 of two. The earlier part, if there is one,
    /// came from the node `earlier`.
    fn sources(shard: u32, earlier: Option<u16>) -> Vec<PartSource> {
        let topology = Topology {
            own_address: member(1).address(),
            map: ShardMap::initial((1..=4).map(member), 2).unwrap(),
            view: Vec::new(),
            unreachable: Vec::new(),
            round_trips_ms: BTreeMap::new(),
            versions: BTreeMap::new(),
            zones: BTreeMap::new(),
            sites: BTreeMap::new(),
            down_since: BTreeMap::new(),
        };
        let mut store = Store::default();
        store.journal_mut().keep_running();
        let position = earlier.and_then(|n| store.journal_mut().position(writer(n)));
        let query = PartQuery {
            shard_range: ShardRange::new(ShardId(shard), 2).unwrap(),
            selection: Selection::of_keys(&[], 0),
            is_repeated: true,
            resume: position.map(|position| Resume {
                position,
                end: None,
            }),
        };
        preferred_sources(&query, &topology).collect()
    }

    #[test]
    fn the_owner_with_the_journal_comes_first_and_an_owner_tries_the_others_before_it_waits() {
        let owner = |n| PartSource::Owner(member(n).address());
        assert_eq!(sources(1, None), []);
        assert_eq!(sources(1, Some(4)), [owner(4)]);
        assert_eq!(sources(0, None), [owner(1), PartSource::OtherOwner]);
        assert_eq!(sources(0, Some(3)), [owner(3), PartSource::OtherOwner]);
    }
}
