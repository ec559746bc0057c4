//! Compares reshards with an exhaustive search, and checks large ones by counting.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use rand::rngs::ChaCha8Rng;
use rand::{RngExt, SeedableRng};

use crate::core::id::Zone;
use crate::core::id::writer::Member;
use crate::core::sharding::map::{MapId, MapOrigin, ShardMap};
use crate::core::testing::member;

/// The input of a reshard. Both lists have one entry for each node, in address order.
#[derive(Debug)]
struct Case {
    zones: Vec<Option<Zone>>,
    before: Vec<Option<usize>>,
    shards: usize,
}

fn members(count: usize) -> impl DoubleEndedIterator<Item = Member> + ExactSizeIterator {
    (0..count).map(|index| member(u16::try_from(index + 1).unwrap()))
}

fn zone(name: char) -> Option<Zone> {
    (name != '-').then(|| name.to_string().parse().unwrap())
}

impl Case {
    /// Parses one character for each node: a zone's name and a shard's number, or `-` for none.
    fn parse(zones: &str, before: &str, shards: usize) -> Self {
        let shard = |digit: char| digit.to_digit(10).map(|shard| shard as usize);
        Self {
            zones: zones.chars().map(zone).collect(),
            before: before.chars().map(shard).collect(),
            shards,
        }
    }

    /// Returns a case whose zones differ in size, and whose old map may have any shape.
    fn random(rng: &mut ChaCha8Rng, nodes: usize, zones: usize, shards: usize) -> Self {
        let zone = |_| {
            let limit = rng.random_range(0..zones);
            let number = rng.random_range(0..=limit);
            (number != 1).then(|| format!("z{number}").parse().unwrap())
        };
        let zones = (0..nodes).map(zone).collect();
        let old_shards = rng.random_range(0..=shards + 1);
        let shard = |_| rng.random_range(0..=old_shards).checked_sub(1);
        Self {
            zones,
            before: (0..nodes).map(shard).collect(),
            shards,
        }
    }

    /// Returns each node's shard after the reshard.
    fn reshard(&self) -> Vec<usize> {
        let nodes = || members(self.zones.len());
        let mut owners = vec![Vec::new(); self.before.iter().flatten().max().map_or(0, |s| s + 1)];
        for (node, shard) in nodes().zip(&self.before) {
            if let Some(shard) = shard {
                owners[*shard].push(node);
            }
        }
        let old = ShardMap::new(MapId::default(), owners);
        let origin = MapOrigin {
            author: member(1),
            wall_ms: 9,
        };
        let zoned = || nodes().zip(self.zones.iter().map(Option::as_ref));
        let map = old.resharded_over_zones(zoned(), self.shards, origin);
        let reversed = old.resharded_over_zones(zoned().rev(), self.shards, origin);
        assert_eq!(map, reversed, "the order of the input has no effect");
        let map = map.unwrap();
        assert!(map.shards.iter().all(|owners| owners.is_sorted()));
        assert_eq!(map.nodes().count(), self.zones.len());
        let shard = |node| map.range_of(node).unwrap().shard().0 as usize;
        nodes().map(shard).collect()
    }

    fn is_even(&self, after: &[usize]) -> bool {
        let sizes = after.len() / self.shards..=after.len().div_ceil(self.shards);
        let size = |shard| after.iter().filter(|it| **it == shard).count();
        (0..self.shards).all(|shard| sizes.contains(&size(shard)))
    }

    /// Returns the number of zones of each shard, in ascending order.
    fn spread(&self, after: &[usize]) -> Vec<usize> {
        let mut counts = vec![0; self.shards];
        for (shard, _) in after.iter().zip(&self.zones).collect::<BTreeSet<_>>() {
            counts[*shard] += 1;
        }
        counts.sort_unstable();
        counts
    }

    fn moves(&self, after: &[usize]) -> usize {
        let pairs = self.before.iter().zip(after);
        pairs.filter(|(old, new)| **old != Some(**new)).count()
    }

    /// Returns a value that is larger for a better assignment.
    fn score(&self, after: &[usize]) -> (Vec<usize>, Reverse<usize>) {
        (self.spread(after), Reverse(self.moves(after)))
    }

    /// Returns the best score of all even assignments that start with `prefix`.
    fn best_score(&self, prefix: &mut Vec<usize>) -> Option<(Vec<usize>, Reverse<usize>)> {
        if prefix.len() == self.zones.len() {
            return self.is_even(prefix).then(|| self.score(prefix));
        }
        let size_max = self.zones.len().div_ceil(self.shards);
        let mut best = None;
        for shard in 0..self.shards {
            if prefix.iter().filter(|it| **it == shard).count() < size_max {
                prefix.push(shard);
                best = best.max(self.best_score(prefix));
                prefix.pop();
            }
        }
        best
    }
}

#[test]
fn three_zones_of_two_nodes_each_own_both_shards() {
    let case = Case::parse("abacbc", "010101", 2);
    let after = case.reshard();
    assert_eq!((case.spread(&after), case.moves(&after)), (vec![3, 3], 2));
}

#[test]
fn scarce_zones_go_to_different_shards() {
    let case = Case::parse("aaaabc", "000111", 2);
    assert_eq!(case.spread(&case.reshard()), [2, 2]);
}

#[test]
fn nodes_without_a_zone_count_as_one_zone() {
    let case = Case::parse("--aabb", "001212", 3);
    assert_eq!(case.spread(&case.reshard()), [2, 2, 2]);
}

#[test]
fn no_node_moves_only_to_balance_the_zones_within_a_shard() {
    let case = Case::parse("aaababbb", "00001111", 2);
    assert_eq!(case.moves(&case.reshard()), 0);
}

#[test]
fn one_named_zone_gives_the_same_assignment_as_no_zones() {
    let reshard = |zones| Case::parse(zones, "0101-10", 3).reshard();
    assert_eq!(reshard("aaaaaaa"), reshard("-------"));
}

#[test]
fn a_small_reshard_is_as_good_as_the_best_of_all_assignments() {
    for seed in 0..400 {
        let rng = &mut ChaCha8Rng::seed_from_u64(seed);
        let nodes = rng.random_range(4..=9);
        let (zones, shards) = (rng.random_range(1..=6), rng.random_range(1..=nodes / 2));
        let case = Case::random(rng, nodes, zones, shards);
        let after = case.reshard();
        assert!(case.is_even(&after), "{case:?}: {after:?}");
        let best = case.best_score(&mut Vec::new());
        assert_eq!(Some(case.score(&after)), best, "{case:?}: {after:?}");
    }
}

#[test]
fn a_reshard_of_128_nodes_reaches_the_widest_spread_and_a_second_one_moves_no_node() {
    let rng = &mut ChaCha8Rng::seed_from_u64(1);
    for (zones, shards) in [(3, 2), (3, 42), (8, 13), (40, 32), (128, 64)] {
        let mut case = Case::random(rng, 128, zones, shards);
        let after = case.reshard();
        assert!(case.is_even(&after), "{case:?}");
        let names: BTreeSet<_> = case.zones.iter().collect();
        let size = |name| case.zones.iter().filter(|zone| *zone == name).count();
        let widest: usize = names.into_iter().map(|name| size(name).min(shards)).sum();
        let spread = case.spread(&after);
        assert_eq!(spread.iter().sum::<usize>(), widest, "{case:?}");
        assert!(spread[shards - 1] - spread[0] <= 1, "{spread:?}");
        case.before = after.iter().copied().map(Some).collect();
        assert_eq!(case.reshard(), after);
    }
}
