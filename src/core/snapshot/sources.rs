//! Chooses which owners of a shard to ask in the later rounds of a snapshot read.

use crate::core::id::Address;
use crate::core::sharding::routing::Topology;
use crate::core::wire::forward::PartQuery;

/// An owner that a snapshot read tries first, with little or no waiting. Only if these attempts
/// fail does the read wait the full time for missing dependencies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PartSource {
    /// The owner at this address, which may be this node. The owner waits only briefly, and only
    /// for writes that are on their way to that owner.
    Owner(Address),
    /// Any other owner that can answer without waiting.
    OtherOwner,
}

/// Returns the owners to try for a shard, in order. If none of them can answer, the caller falls
/// back to a request that waits the full time for its dependencies.
///
/// The owner that answered the earlier round comes first, because only that owner's journal has the
/// changes since then. If this node owns the shard, the fallback would wait here, so the other
/// owners are tried before the fallback.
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
            without_port: std::collections::BTreeSet::new(),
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
