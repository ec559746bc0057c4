//! Chooses the owners of each shard in a reshard.
//!
//! The assignment has four goals, and pursues each only as far as the earlier ones allow:
//!
//! 1. The sizes of the shards differ by at most one.
//! 2. Each site's nodes are divided evenly among the shards. If a site has fewer nodes than there
//!    are shards, its nodes go to the shards that span the fewest sites.
//! 3. Within each site, the shard that spans the fewest zones gets as many zones as possible, then
//!    the shard with the next fewest, and so on. This also maximizes the sum of the shards' zone
//!    counts.
//! 4. As many nodes as possible keep their shard, and so keep most of their data.
//!
//! The first step computes *quotas*: how many nodes of each zone each shard gets. The second step
//! fills the quotas, first with the nodes that already own the shard.
//!
//! The assignment does not even out how many of a shard's nodes are in each zone. Doing so would
//! move nodes without letting the shard survive any more zone failures.

use std::cmp::Reverse;

use super::flow::{EdgeId, Network, Vertex};
use crate::core::id::writer::Member;

/// A node that is to be assigned to a shard.
#[derive(Debug, Clone, Copy)]
pub(super) struct Candidate {
    pub(super) member: Member,
    /// The shard that the node owns now. `None` if it owns no shard, or if its shard does not exist
    /// in the new map.
    pub(super) shard: Option<usize>,
}

/// The nodes of one site, grouped by zone. Each zone's nodes are sorted by address.
pub(super) type SiteNodes = Vec<Vec<Candidate>>;

/// Assigns the nodes of `sites` to `shards` shards, and returns the sorted owners of each shard.
pub(super) fn assign(sites: &[SiteNodes], shards: usize) -> Vec<Vec<Member>> {
    let zones: Vec<_> = sites.iter().flatten().collect();
    let quotas = match zones[..] {
        [nodes] => vec![even_quotas(nodes, shards)],
        _ => spread_quotas(sites, shards),
    };
    let mut owners = vec![Vec::new(); shards];
    for (nodes, quotas) in zones.iter().zip(quotas) {
        fill_quotas(nodes, quotas, &mut owners);
    }
    for members in &mut owners {
        members.sort_unstable();
    }
    owners
}

/// Returns, for each shard, how many of `nodes` own that shard now.
fn current_counts(nodes: &[Candidate], shards: usize) -> Vec<usize> {
    let mut counts = vec![0; shards];
    for shard in nodes.iter().filter_map(|node| node.shard) {
        counts[shard] += 1;
    }
    counts
}

/// Returns how many nodes each shard gets if all nodes are in one zone. If the nodes do not divide
/// evenly, the remainder goes to the shards that already have the most owners, so that few nodes
/// move.
fn even_quotas(nodes: &[Candidate], shards: usize) -> Vec<usize> {
    let counts = current_counts(nodes, shards);
    let mut order: Vec<usize> = (0..shards).collect();
    order.sort_by_key(|shard| (Reverse(counts[*shard]), *shard));
    let mut quotas = vec![nodes.len() / shards; shards];
    for shard in order.into_iter().take(nodes.len() % shards) {
        quotas[shard] += 1;
    }
    quotas
}

/// Assigns the nodes of one zone to shards, and adds them to `owners`. `quotas` says how many of
/// the nodes each shard gets. A node keeps its current shard while that shard's quota has room, and
/// lower addresses have priority.
fn fill_quotas(nodes: &[Candidate], mut quotas: Vec<usize>, owners: &mut [Vec<Member>]) {
    debug_assert_eq!(quotas.iter().sum::<usize>(), nodes.len());
    let mut moving = Vec::new();
    for node in nodes {
        match node.shard.filter(|shard| quotas[*shard] > 0) {
            Some(shard) => {
                quotas[shard] -= 1;
                owners[shard].push(node.member);
            }
            None => moving.push(node.member),
        }
    }
    let mut moving = moving.into_iter();
    for (members, quota) in owners.iter_mut().zip(quotas) {
        members.extend(moving.by_ref().take(quota));
    }
}

/// Returns for each zone how many of the zone's nodes each shard gets. The counts come from a
/// minimum-cost flow in which each node is one unit of flow.
fn spread_quotas(sites: &[SiteNodes], shards: usize) -> Vec<Vec<usize>> {
    let mut model = FlowModel::new(sites.iter().flatten().map(Vec::len).sum(), shards);
    let mut routes = Vec::new();
    for zones in sites {
        let site = model.add_site(zones.iter().map(Vec::len).sum());
        routes.extend(zones.iter().map(|nodes| model.add_zone(nodes, &site)));
    }
    let flow = |edges: &[EdgeId; 2]| edges.iter().map(|edge| model.network.flow(*edge)).sum();
    let quotas = routes.iter().map(|zone| zone.iter().map(flow).collect());
    quotas.collect()
}

/// A minimum-cost flow network whose cheapest flow is the best assignment of nodes to shards. Each
/// node is one unit of flow from its zone to the sink.
///
/// ```text
/// zone ─ stay or move ─▶ cell ─▶ distinct ─▶ share ─▶ distinct ─▶ shard ─▶ spare ─▶ sink
///                          └──── repeated ────▲ └──────────────────▲ └───────────────▲
/// ```
///
/// There is a *cell* vertex for each pair of a zone and a shard, and a *share* vertex for each pair
/// of a site and a shard. Only one unit from each cell can pass through the share's `distinct`
/// vertex. Each further zone in a share costs one step more than the previous zone, and a second
/// node from the same zone costs the most. A zone with few nodes therefore sends them to the shares
/// with the fewest zones. The shard's `distinct` vertex spreads the nodes of small sites in the
/// same way.
///
/// A share passes on the site's node count divided by the shard count at no cost, and at most one
/// more unit at a high cost. Moving a node costs 1, and one step of each goal costs more than all
/// lower-priority goals together. The capacities into the sink add up to the number of nodes, which
/// forces the shards to have even sizes.
struct FlowModel {
    network: Network,
    sink: Vertex,
    shards: Vec<Spread>,
    size_max: usize,
    zone_step: u128,
    /// The cost of giving a shard one node of a site beyond the even split of that site's nodes.
    surplus_cost: u128,
}

/// A pair of vertices that makes flow from different origins (zones or sites) cheaper than more
/// flow from the same origin. The first unit from each origin may enter at `distinct`. Further
/// units must enter at `all`.
#[derive(Clone, Copy)]
struct Spread {
    distinct: Vertex,
    all: Vertex,
}

impl Spread {
    fn new(network: &mut Network, size_max: usize, step: u128) -> Self {
        let distinct = network.add_vertex();
        let all = network.add_vertex();
        for earlier in 0..size_max as u128 {
            network.add_edge(distinct, all, 1, earlier * step);
        }
        Self { distinct, all }
    }
}

impl FlowModel {
    fn new(nodes: usize, shards: usize) -> Self {
        let size_max = nodes.div_ceil(shards);
        let zone_step = nodes as u128 + 1;
        let steps_max = (nodes * size_max + 1) as u128;
        let site_step = zone_step * steps_max;
        let mut network = Network::default();
        let spare = network.add_vertex();
        let sink = network.add_vertex();
        network.add_edge(spare, sink, nodes % shards, 0);
        let add_shard = |_| {
            let shard = Spread::new(&mut network, size_max, site_step);
            network.add_edge(shard.all, sink, nodes / shards, 0);
            network.add_edge(shard.all, spare, 1, 0);
            shard
        };
        Self {
            shards: (0..shards).map(add_shard).collect(),
            network,
            sink,
            size_max,
            zone_step,
            surplus_cost: site_step * steps_max,
        }
    }

    /// Adds a site with this number of `nodes` to the flow network. Returns for each shard the
    /// vertices through which the site's nodes reach that shard.
    fn add_site(&mut self, nodes: usize) -> Vec<Spread> {
        let even = nodes / self.shards.len();
        let add_share = |shard: &Spread| {
            let share = Spread::new(
                &mut self.network,
                self.size_max.min(even + 1),
                self.zone_step,
            );
            let surplus = if even == 0 { shard.distinct } else { shard.all };
            self.network.add_edge(share.all, shard.all, even, 0);
            self.network
                .add_edge(share.all, surplus, 1, self.surplus_cost);
            share
        };
        self.shards.iter().map(add_share).collect()
    }

    /// Adds a zone to the flow network, and sends one unit of flow for each of its nodes. This may
    /// reroute the flow of earlier zones. Returns two edges for each shard: one for the nodes that
    /// stay in the shard, and one for the nodes that move to it.
    fn add_zone(&mut self, nodes: &[Candidate], shares: &[Spread]) -> Vec<[EdgeId; 2]> {
        let network = &mut self.network;
        let zone = network.add_vertex();
        let mut routes = Vec::new();
        let counts = current_counts(nodes, self.shards.len());
        for (share, count) in shares.iter().zip(counts) {
            let cell = network.add_vertex();
            network.add_edge(cell, share.distinct, 1, 0);
            network.add_edge(
                cell,
                share.all,
                self.size_max,
                self.size_max as u128 * self.zone_step,
            );
            let stay = network.add_edge(zone, cell, count, 0);
            routes.push([stay, network.add_edge(zone, cell, self.size_max, 1)]);
        }
        for _ in nodes {
            network.send_unit(zone, self.sink);
        }
        routes
    }
}

#[cfg(test)]
mod tests {
    //! Compares reshards with an exhaustive search, and checks large ones by counting.

    use std::cmp::Reverse;
    use std::collections::BTreeSet;

    use rand::rngs::ChaCha8Rng;
    use rand::{RngExt, SeedableRng};

    use crate::core::id::Zone;
    use crate::core::id::writer::Member;
    use crate::core::sharding::map::{Location, MapId, MapOrigin, ShardMap};
    use crate::core::testing::member;

    /// The input of a reshard. Both lists have one entry for each node, in address order.
    #[derive(Debug)]
    struct Case {
        zones: Vec<Option<Zone>>,
        /// Empty without sites.
        sites: Vec<Zone>,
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
                sites: Vec::new(),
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
                sites: Vec::new(),
                before: (0..nodes).map(shard).collect(),
                shards,
            }
        }

        /// Returns each node's shard after the reshard.
        fn reshard(&self) -> Vec<usize> {
            let nodes = || members(self.zones.len());
            let mut owners =
                vec![Vec::new(); self.before.iter().flatten().max().map_or(0, |s| s + 1)];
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
            let location = |index: usize| Location {
                site: self.sites.get(index),
                zone: self.zones[index].as_ref(),
            };
            let zoned = || nodes().zip((0..self.zones.len()).map(location));
            let map = old.resharded_over(zoned(), self.shards, origin);
            let reversed = old.resharded_over(zoned().rev(), self.shards, origin);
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
            let zones = rng.random_range(1..=6);
            let shards = rng.random_range(1..=nodes / 2);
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

    fn with_sites(sites: &str, case: Case) -> Case {
        Case {
            sites: sites.chars().filter_map(zone).collect(),
            ..case
        }
    }

    #[test]
    fn sites_come_before_zones_and_zones_before_moves() {
        let case = with_sites("eeww", Case::parse("abcd", "0011", 2));
        let after = case.reshard();
        assert!(
            after[0] != after[1] && after[2] != after[3] && case.moves(&after) == 2,
            "{after:?}"
        );
        let case = with_sites("eeeewwww", Case::parse("aabbccdd", "00110101", 2));
        let after = case.reshard();
        assert_eq!((case.spread(&after), case.moves(&after)), (vec![4, 4], 2));
    }

    #[test]
    fn scarce_sites_go_to_different_shards() {
        let after = with_sites("eeenw", Case::parse("-----", "00111", 2)).reshard();
        assert_ne!(after[3], after[4]);
    }

    #[test]
    fn each_site_is_dealt_evenly_and_a_second_reshard_moves_no_node() {
        for seed in 0..200 {
            let rng = &mut ChaCha8Rng::seed_from_u64(seed);
            let nodes = rng.random_range(4..=24);
            let shards = rng.random_range(1..=nodes / 2);
            let sites: String = (0..nodes)
                .map(|_| ['e', 'e', 'w', 'n'][rng.random_range(0..4)])
                .collect();
            let mut case = with_sites(&sites, Case::random(rng, nodes, 4, shards));
            let after = case.reshard();
            assert!(case.is_even(&after), "{case:?}: {after:?}");
            for site in &case.sites {
                let own = (0..nodes)
                    .filter(|it| case.sites[*it] == *site)
                    .map(|it| after[it]);
                assert!(
                    case.is_even(&own.collect::<Vec<_>>()),
                    "{case:?}: {after:?}"
                );
            }
            case.before = after.iter().copied().map(Some).collect();
            assert_eq!(case.reshard(), after);
        }
    }
}
