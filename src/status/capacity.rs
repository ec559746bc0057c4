//! Estimates from the members' reports whether their data fits into a planned shard map.
//!
//! The estimate assumes that the bytes of a shard are spread evenly over its slots. Each node must
//! meet two conditions:
//!
//! 1. The node's new shard, not counting evictable keys, fits within the node's store limit.
//! 2. The node's old and new shard fit into its memory together, because the node holds both during
//!    the reshard.
//!
//! During the reshard, a node can evict only keys of its old shard. Before a reshard to fewer
//! shards, the old owners therefore evict cache keys, so that less data is copied.

use std::collections::BTreeMap;

use super::gauges::Gauges;
use crate::core::accounting::memory::MemoryPressure;
use crate::core::id::Address;
use crate::core::id::writer::{Member, ShardRange};
use crate::core::sharding::map::ShardMap;
use crate::core::sharding::slots::SlotSet;
use crate::core::store::CacheShare;
use crate::prose::format_bytes;

/// The error for a planned shard map that would give a node more data than the node has room for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "{node} would hold about {}, and {limit_name} is {}",
    format_bytes(*.needed_bytes),
    format_bytes(*.limit_bytes)
)]
pub struct Shortfall {
    /// The node that would exceed its limit by the most.
    pub node: Address,
    /// The estimated size of the node's keys under the planned map.
    pub needed_bytes: u64,
    /// The node's limit, which `needed_bytes` would reach or exceed.
    pub limit_bytes: u64,
    /// A phrase that names the limit in the error message.
    pub limit_name: &'static str,
}

/// Returns the node whose store would overflow the most after a change from `active` to `planned`,
/// or `None` if the data fits. A shard for which no owner has reported counts as empty. A node that
/// has not reported is assumed to have the smallest reported limit.
pub(crate) fn shortfall(
    active: &ShardMap,
    planned: &ShardMap,
    reports: &BTreeMap<Address, Gauges>,
) -> Option<Shortfall> {
    let sizes = shard_sizes(active, reports, Gauges::lasting_bytes);
    let smallest_limit = reports.values().filter_map(|it| it.store_limit).min()?;
    let loads = planned.nodes().map(|member| {
        let node = member.address();
        let slots = planned.slots_of(member);
        let shares = sizes
            .iter()
            .map(|(range, bytes)| share(*bytes, *range, &slots));
        let limit = reports.get(&node).and_then(|it| it.store_limit);
        Shortfall {
            node,
            needed_bytes: shares.fold(0, u64::saturating_add),
            limit_bytes: limit.unwrap_or(smallest_limit),
            limit_name: "its store-max-bytes",
        }
    });
    worst(loads)
}

/// Returns the node whose memory would overflow the most during a reshard from `active` to
/// `planned`, or `None` if the data fits. During the reshard, each node holds both its old and its
/// new slots.
pub(crate) fn copy_shortfall(
    active: &ShardMap,
    planned: &ShardMap,
    reports: &BTreeMap<Address, Gauges>,
    cache_share: Option<CacheShare>,
) -> Option<Shortfall> {
    let sizes = shard_sizes(active, reports, |it| {
        let limit = cache_share.zip(it.store_limit);
        let shrunk = limit.map_or(u64::MAX, |(share, limit)| share.of(limit));
        Some(it.owned_bytes?.min(shrunk).max(it.lasting_bytes()?))
    });
    worst(planned.nodes().filter_map(|member| {
        let gauges = reports.get(&member.address())?;
        let gained = planned
            .slots_of(member)
            .difference(&active.slots_of(member));
        let shares = sizes
            .iter()
            .map(|(range, bytes)| share(*bytes, *range, &gained));
        let copied = Some(shares.fold(0, u64::saturating_add)).filter(|it| *it > 0)?;
        Some(Shortfall {
            node: member.address(),
            needed_bytes: copied.saturating_add(gauges.lasting_bytes()?),
            // Allow only 4/5 of the memory, because keys may take 25% more than their accounted
            // size.
            limit_bytes: MemoryPressure::Evict.mark(gauges.memory_limit?) / 5 * 4,
            limit_name: "its memory for the old and the new shard together",
        })
    }))
}

/// True if any node holds evictable keys.
pub(crate) fn has_cache(reports: &BTreeMap<Address, Gauges>) -> bool {
    reports
        .values()
        .any(|it| it.lasting_bytes() < it.owned_bytes)
}

fn worst(loads: impl Iterator<Item = Shortfall>) -> Option<Shortfall> {
    let full = loads.filter(|it| it.needed_bytes >= it.limit_bytes);
    full.max_by_key(|it| it.needed_bytes - it.limit_bytes)
}

/// Returns the size of each shard, as the largest size that any of its owners reports. An owner
/// that reports less may still be copying.
fn shard_sizes(
    map: &ShardMap,
    reports: &BTreeMap<Address, Gauges>,
    size_of: impl Fn(&Gauges) -> Option<u64>,
) -> BTreeMap<ShardRange, u64> {
    let mut sizes = BTreeMap::new();
    for (node, gauges) in reports {
        if let Some((range, bytes)) = map.range_of(Member::new(*node)).zip(size_of(gauges)) {
            let size = sizes.entry(range).or_default();
            *size = bytes.max(*size);
        }
    }
    sizes
}

/// Estimates how many of a shard's `bytes` lie in `slots`, assuming that all slots are equally
/// full.
fn share(bytes: u64, shard: ShardRange, slots: &SlotSet) -> u64 {
    let all = SlotSet::of_range(shard);
    let count = |slots: &SlotSet| slots.len() as u64;
    bytes.saturating_mul(count(&all.intersection(slots))) / count(&all).max(1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::sharding::map::MapOrigin;
    use crate::core::testing::member;

    /// Plans a reshard of six nodes, which own three shards in turn. The first nodes report.
    fn plan(shards: usize, reports: &[String]) -> Option<Shortfall> {
        let nodes = || (1..=6).map(member);
        let active = ShardMap::initial(nodes(), 3).unwrap();
        let origin = MapOrigin {
            author: member(1),
            wall_ms: 1,
        };
        let planned = active.resharded(nodes(), shards, origin).unwrap();
        let reports = reports.iter().map(|text| Gauges::of_text(text));
        let reports = nodes().map(Member::address).zip(reports).collect();
        shortfall(&active, &planned, &reports)
            .or_else(|| copy_shortfall(&active, &planned, &reports, None))
    }

    fn stored(bytes: u64, limit: u64) -> String {
        format!(
            "causet_store_bytes {bytes}\ncauset_store_owned_bytes {bytes}\n\
             causet_limit{{name=\"store-max-bytes\"}} {limit}\n"
        )
    }

    #[test]
    fn each_shard_counts_once_with_its_fullest_owner() {
        let reports = |limit| [100, 200, 0, 100, 50, 300].map(|bytes| stored(bytes, limit));
        assert_eq!(plan(1, &reports(601)), None);
        assert_eq!(plan(1, &reports(600)).unwrap().needed_bytes, 600);
    }

    #[test]
    fn a_large_shard_is_not_hidden_by_the_average() {
        let reports = |sizes: [u64; 3]| sizes.map(|bytes| stored(bytes, 1_000));
        assert_eq!(plan(2, &reports([500, 500, 400])), None);
        assert!(plan(2, &reports([900, 100, 400])).is_some());
    }

    #[test]
    fn each_node_is_held_to_its_own_limit() {
        let reports = [900, 900, 900, 250, 290, 900].map(|limit| stored(100, limit));
        let expected = format!(
            "{} would hold about 300 B, and its store-max-bytes is 250 B",
            member(4)
        );
        assert_eq!(plan(1, &reports).unwrap().to_string(), expected);
    }

    #[test]
    fn evictable_keys_do_not_count() {
        let cache = "causet_store_evictable_bytes 600\ncauset_evictable_prefix{prefix=\"c\"} 1\n";
        assert_eq!(plan(1, &vec![stored(900, 1_000) + cache; 6]), None);
    }

    #[test]
    fn the_old_and_the_new_shard_must_fit_into_the_memory_together() {
        let reports = |memory| {
            vec![
                stored(600, 1_000)
                    + &format!("causet_limit{{name=\"memory-max-bytes\"}} {memory}\n");
                6
            ]
        };
        assert_eq!(plan(2, &reports(2_000)), None);
        assert_eq!(plan(2, &reports(1_500)).unwrap().limit_bytes, 960);
        assert_eq!(plan(3, &reports(700)), None);
    }

    #[test]
    fn copies_for_other_nodes_do_not_count() {
        let report = stored(900, 1_000).replace("owned_bytes 900", "owned_bytes 300");
        assert_eq!(plan(1, &vec![report; 6]), None);
    }
}
