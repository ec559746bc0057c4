//! Chooses which owners of a shard get a forwarded request, and in which order (ADR 12).

use std::collections::{BTreeMap, BTreeSet};

use super::map::{Location, ShardMap};
use crate::core::Millis;
use crate::core::id::writer::Member;
use crate::core::id::{Address, ShardId, Zone};

/// A snapshot of the shard map and of the live nodes, for routing requests. The snapshot never
/// changes, so it becomes stale when the cluster changes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Topology {
    /// This node's address.
    pub own_address: Address,
    /// The active shard map.
    pub map: ShardMap,
    /// The sorted addresses in the view, which is this node's list of live nodes. Includes this
    /// node, unless an operator has removed this node.
    pub view: Vec<Address>,
    /// The nodes in the view that currently do not respond, sorted. They get no requests.
    pub unreachable: Vec<Address>,
    /// The round trip to each peer in milliseconds. A peer without an entry has not been measured.
    pub round_trips_ms: BTreeMap<Address, u64>,
    /// The protocol version of each working link, by the peer's address.
    pub versions: BTreeMap<Address, u8>,
    /// The last known zone of each member. Includes members that are down or were forgotten
    /// automatically.
    pub zones: BTreeMap<Address, Zone>,
    /// The last known region of each member's Redis port. Includes members that are down or were
    /// forgotten automatically. A member of release 0.7.0 that names no site is in the default
    /// region, whether or not it has a port.
    pub sites: BTreeMap<Address, Zone>,
    /// The members that are known to have no Redis port. Includes members that are down or were
    /// forgotten automatically. A member that is neither here nor in `sites` has an unknown region.
    pub without_port: BTreeSet<Address>,
    /// When each absent member went down, as this node's uptime, or 0 if the time is unknown.
    /// Includes members that were forgotten automatically. Also includes members that this node has
    /// failed to connect to since this node's start, although their grace period keeps them in the
    /// view.
    pub down_since: BTreeMap<Address, Millis>,
}

/// The distance to a peer, measured as a round trip.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct Distance {
    round_trip_ms: u64,
}

impl Distance {
    /// The number of round trips to allow for one request to a peer, including jitter and
    /// retransmissions.
    const ROUND_TRIPS_PER_EXCHANGE: u64 = 4;

    /// Round trips on a loaded local network differ by up to this much from noise alone.
    const NOISE_MS: u64 = 10;

    /// The longest distance within a local network.
    pub const LOCAL: Self = Self {
        round_trip_ms: Self::NOISE_MS,
    };

    pub(in crate::core) fn of(round_trip_ms: u64) -> Self {
        Self { round_trip_ms }
    }

    /// Returns the round trip in milliseconds.
    pub fn round_trip_ms(self) -> u64 {
        self.round_trip_ms
    }

    /// Returns the timeout for one request to a peer at this distance. `limit_ms` is the timeout on
    /// a fast network, to which a few round trips are added.
    pub fn extend(self, limit_ms: u64) -> u64 {
        let allowance_ms = Self::ROUND_TRIPS_PER_EXCHANGE.saturating_mul(self.round_trip_ms);
        limit_ms.saturating_add(allowance_ms)
    }

    /// True if this distance is about as short as `nearest`. This distance may be longer by
    /// `NOISE_MS` plus a quarter of `nearest`, to allow for jitter.
    pub(crate) fn is_about(self, nearest: Self) -> bool {
        let excess_ms = self.round_trip_ms.saturating_sub(nearest.round_trip_ms);
        excess_ms <= Self::NOISE_MS + nearest.round_trip_ms / 4
    }
}

/// The order in which a node tries the owners of a shard when it forwards a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OwnerChoice {
    /// Any owner is acceptable, and nearer owners come first. If several owners are about equally
    /// near, different forwarding nodes prefer different ones, which spreads the load. Each node
    /// keeps its preference, so that its requests share a link and add only one writer to a
    /// client's metadata.
    Nearest,
    /// The first reachable owner in address order. An owner checks a conditional write only against
    /// its own store, so racing conditional writes must all reach the same owner. Otherwise more
    /// than one could succeed.
    First,
}

impl OwnerChoice {
    /// True if the forwarding node tries the next owner after a refusal for unmet dependencies or
    /// overload. The forwarding node always skips an owner that is unreachable or serves no
    /// clients.
    pub fn fails_over_on_refusal(self) -> bool {
        self == Self::Nearest
    }
}

impl Topology {
    /// Returns how long all of `writers` have been down, or `None` if any of them is not down. If
    /// `or_any` is true, every member that is down is added to `writers`, and the result is `None`
    /// if no member is down.
    pub fn downtime_ms(
        &self,
        writers: impl Iterator<Item = Member>,
        or_any: bool,
        now: Millis,
    ) -> Option<Millis> {
        let mut latest = None;
        if or_any {
            latest = Some(self.down_since.values().max()?);
        }
        for writer in writers {
            latest = latest.max(Some(self.down_since.get(&writer.address())?));
        }
        latest.map(|since| now.saturating_sub(*since))
    }

    /// Returns the owners of `shard` that are in the view, sorted; `None` if the shard does not
    /// exist.
    pub fn members(&self, shard: ShardId) -> Option<Vec<Address>> {
        let members = self.view.iter().copied();
        let members = members.filter(|node| self.map.is_owner(Member::new(*node), shard));
        self.map.has_shard(shard).then(|| members.collect())
    }

    /// Returns the nodes in the view, each with its site and zone. A reshard assigns these nodes to
    /// shards. The default region counts as no site, because it says nothing of where a node is.
    pub fn located_view(&self) -> impl Iterator<Item = (Member, Location<'_>)> {
        let unnamed = Zone::default_region();
        self.view.iter().map(move |node| {
            let location = Location {
                site: self.sites.get(node).filter(|it| **it != unnamed),
                zone: self.zones.get(node),
            };
            (Member::new(*node), location)
        })
    }

    /// True if this node has been removed from the view.
    pub fn is_removed(&self) -> bool {
        self.view.binary_search(&self.own_address).is_err()
    }

    /// True if the cluster has other members, and this node has no working link to any of them.
    pub fn has_lost_all_links(&self) -> bool {
        self.versions.is_empty() && (self.view.len() > 1 || !self.down_since.is_empty())
    }

    /// True if this node is an owner of `shard`.
    pub fn owns(&self, shard: ShardId) -> bool {
        self.map.is_owner(Member::new(self.own_address), shard)
    }

    /// Returns the reachable owners of `shard` other than this node, in the order to try them.
    /// Among the nearest owners, the owners in this node's site come first.
    pub fn candidates(&self, shard: ShardId, choice: OwnerChoice) -> Vec<Address> {
        let mut candidates = self.members(shard).unwrap_or_default();
        let below = |nodes: &[Address]| nodes.partition_point(|node| *node < self.own_address);
        let rank_among_senders = below(&self.view) - below(&candidates);
        candidates.retain(|node| *node != self.own_address && self.is_reachable(*node));
        let distances = candidates.iter().map(|node| self.distance_to(*node));
        if let (OwnerChoice::Nearest, Some(nearest)) = (choice, distances.min()) {
            // All near owners get the same distance rank, and so stay in address order. Noise in
            // the measured round trips then does not change the choice.
            let rank = |node: &Address| {
                let distance = self.distance_to(*node);
                let far = (!distance.is_about(nearest)).then_some(distance);
                (far, self.is_outside_site(*node))
            };
            candidates.sort_by_key(rank);
            let best = rank(&candidates[0]);
            let equals = candidates.partition_point(|node| rank(node) == best);
            candidates[..equals].rotate_left(rank_among_senders % equals);
        }
        candidates
    }

    /// Returns the nodes that may be too far away to serve `shard` for this node:
    ///
    /// - the owners that are farther than both the nearest owner and `radius`;
    /// - the owners in other sites, unless the first owner to try is itself in another site;
    /// - all unreachable nodes, whose distance is unknown until they return.
    pub fn possibly_far(&self, shard: ShardId, radius: Distance) -> BTreeSet<Address> {
        let owners = self.candidates(shard, OwnerChoice::Nearest);
        let nearest = owners.iter().map(|it| self.distance_to(*it)).min();
        let far = owners.iter().filter(|owner| {
            let distance = self.distance_to(**owner);
            distance > radius && !distance.is_about(nearest.unwrap_or_default())
                || self.is_outside_site(**owner) && !self.is_outside_site(owners[0])
        });
        far.chain(&self.unreachable).copied().collect()
    }

    /// Returns the nodes in the view that are outside this node's site; none if this node has no
    /// site.
    pub fn outsiders(&self) -> BTreeSet<Member> {
        let others = self.view.iter().filter(|it| self.is_outside_site(**it));
        others.copied().map(Member::new).collect()
    }

    /// True if this node has a site, and `node` has not reported the same site. Right after this
    /// node starts, no peer has reported a site yet, and every peer seems near.
    pub fn is_outside_site(&self, node: Address) -> bool {
        let own = self.sites.get(&self.own_address);
        own.is_some() && own != self.sites.get(&node)
    }

    /// Returns the distance to `node`. The distance counts as zero until the round trip has been
    /// measured.
    pub fn distance_to(&self, node: Address) -> Distance {
        let round_trip_ms = self.round_trips_ms.get(&node).copied().unwrap_or(0);
        Distance { round_trip_ms }
    }

    /// Returns the protocol version of the link to `node`, or `None` if there is no working link.
    pub fn version_for(&self, node: Address) -> Option<u8> {
        self.versions.get(&node).copied()
    }

    /// Returns the distance to the farthest reachable peer.
    pub fn longest_distance(&self) -> Distance {
        let peers = self.round_trips_ms.keys().copied();
        let reachable = peers.filter(|peer| self.is_reachable(*peer));
        let distances = reachable.map(|peer| self.distance_to(peer));
        distances.max().unwrap_or_default()
    }

    /// True if `node` is in the view and currently responds.
    pub fn is_reachable(&self, node: Address) -> bool {
        self.view.binary_search(&node).is_ok() && self.unreachable.binary_search(&node).is_err()
    }

    /// True if the Redis port of another member belongs to a site other than `own`.
    ///
    /// # Errors
    /// If no member is known to, returns a member whose site is unknown.
    pub fn has_site_besides(&self, own: &Zone) -> Result<bool, Address> {
        let members = self.view.iter().chain(self.down_since.keys());
        let mut peers = members.filter(|it| **it != self.own_address);
        let mut sites = peers.clone().filter_map(|it| self.sites.get(it));
        if sites.any(|it| it != own) {
            return Ok(true);
        }
        let unknown =
            peers.find(|it| !self.sites.contains_key(it) && !self.without_port.contains(it));
        unknown.map_or(Ok(false), |it| Err(*it))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::testing::member;

    fn addresses(numbers: &[u16]) -> Vec<Address> {
        numbers.iter().map(|n| member(*n).address()).collect()
    }

    /// Returns node 1's topology. Nodes 1, 3, 5 and 7 own `s0`; nodes 2, 4 and 6 own `s1`.
    fn topology(view: &[u16], unreachable: &[u16]) -> Topology {
        Topology {
            own_address: member(1).address(),
            map: ShardMap::initial((1..=7).map(member), 2).unwrap(),
            view: addresses(view),
            unreachable: addresses(unreachable),
            round_trips_ms: BTreeMap::new(),
            versions: BTreeMap::new(),
            zones: BTreeMap::new(),
            sites: BTreeMap::new(),
            without_port: BTreeSet::new(),
            down_since: BTreeMap::new(),
        }
    }

    /// Returns the order in which `sender` tries the owners of `s1`.
    fn order_at(sender: u16, topology: &Topology) -> Vec<Address> {
        let mut topology = topology.clone();
        topology.own_address = member(sender).address();
        topology.candidates(S1, OwnerChoice::Nearest)
    }

    const S0: ShardId = ShardId(0);
    const S1: ShardId = ShardId(1);

    #[test]
    fn a_reshard_ignores_the_default_region() {
        let mut topology = topology(&[1, 2, 3], &[]);
        let regions = [Zone::default_region(), "east".parse().unwrap()];
        topology.sites = addresses(&[1, 2]).into_iter().zip(regions).collect();
        let located = topology.located_view().map(|(_, it)| it.site.is_some());
        assert!(located.eq([false, true, false]));
    }

    #[test]
    fn the_downtime_of_missing_writes_is_that_of_the_writer_that_went_down_last() {
        let mut topology = topology(&[1, 2], &[]);
        topology.down_since = addresses(&[3, 4]).into_iter().zip([100, 700]).collect();
        let downtime = |writers: &[u16], or_any| {
            topology.downtime_ms(writers.iter().copied().map(member), or_any, 1_000)
        };
        assert_eq!(downtime(&[3], false), Some(900));
        assert_eq!(downtime(&[3, 4], false), Some(300));
        assert_eq!(downtime(&[], true), Some(300));
        assert_eq!(downtime(&[2, 3], false), None);
    }

    #[test]
    fn the_members_of_a_shard_are_its_owners_in_the_view() {
        let topology = topology(&[1, 2, 3, 6], &[]);
        assert_eq!(topology.members(S0), Some(addresses(&[1, 3])));
        assert_eq!(topology.members(S1), Some(addresses(&[2, 6])));
        assert_eq!(topology.members(ShardId(2)), None);
        assert!(topology.owns(S0) && !topology.owns(S1));
    }

    #[test]
    fn senders_prefer_different_owners_and_exclude_this_node_and_unreachable_owners() {
        let topology = topology(&[1, 2, 3, 4, 5, 6, 7], &[4]);
        assert_eq!(order_at(1, &topology), addresses(&[2, 6]));
        assert_eq!(order_at(3, &topology), addresses(&[6, 2]));
        assert_eq!(order_at(5, &topology), addresses(&[2, 6]));
        assert_eq!(
            topology.candidates(S0, OwnerChoice::Nearest),
            addresses(&[3, 5, 7])
        );
        assert!(
            topology.is_reachable(member(2).address())
                && !topology.is_reachable(member(4).address())
        );
    }

    /// Returns node 1's topology with these round trips to nodes 2, 4 and 6.
    fn measured(round_trips_ms: [u64; 3], unreachable: &[u16]) -> Topology {
        let owners = addresses(&[2, 4, 6]).into_iter();
        Topology {
            round_trips_ms: owners.zip(round_trips_ms).collect(),
            ..topology(&[1, 2, 3, 4, 5, 6, 7], unreachable)
        }
    }

    #[test]
    fn equally_near_owners_share_the_senders_and_farther_ones_follow_by_distance() {
        for (round_trips_ms, at_first, at_second) in [
            ([9, 0, 4], [2, 4, 6], [4, 6, 2]),
            ([20, 3, 0], [4, 6, 2], [6, 4, 2]),
            ([250, 150, 80], [6, 4, 2], [6, 4, 2]),
            ([330, 600, 300], [2, 6, 4], [6, 2, 4]),
        ] {
            let topology = measured(round_trips_ms, &[]);
            assert_eq!(
                order_at(1, &topology),
                addresses(&at_first),
                "{round_trips_ms:?}"
            );
            assert_eq!(
                order_at(3, &topology),
                addresses(&at_second),
                "{round_trips_ms:?}"
            );
            let in_address_order = topology.candidates(S1, OwnerChoice::First);
            assert_eq!(in_address_order, addresses(&[2, 4, 6]));
        }
    }

    #[test]
    fn the_next_nearest_owners_share_the_load_of_an_unreachable_one() {
        let topology = measured([0, 85, 80], &[2]);
        assert_eq!(order_at(1, &topology), addresses(&[4, 6]));
        assert_eq!(order_at(3, &topology), addresses(&[6, 4]));
    }

    #[test]
    fn an_owner_is_far_beyond_both_the_nearest_and_the_radius() {
        let far = |topology: Topology, radius| Vec::from_iter(topology.possibly_far(S1, radius));
        assert_eq!(
            far(measured([0, 5, 80], &[]), Distance::LOCAL),
            addresses(&[6])
        );
        assert_eq!(
            far(measured([0, 5, 80], &[]), Distance::of(80)),
            addresses(&[])
        );
        assert_eq!(
            far(measured([0, 85, 80], &[2]), Distance::LOCAL),
            addresses(&[2])
        );
    }

    #[test]
    fn a_node_with_a_site_prefers_the_near_owners_in_it() {
        let mut topology = measured([0, 5, 0], &[]);
        let in_site = |(node, site): (u16, &str)| (member(node).address(), site.parse().unwrap());
        topology.sites = [(1, "west"), (2, "east"), (4, "west")].map(in_site).into();
        assert_eq!(order_at(1, &topology), addresses(&[4, 2, 6]));
        assert_eq!(topology.outsiders(), [2, 3, 5, 6, 7].map(member).into());
    }

    #[test]
    fn the_longest_distance_ignores_unreachable_peers() {
        let topology = measured([600, 20, 0], &[2]);
        assert_eq!(topology.longest_distance().extend(1_000), 1_080);
    }

    #[test]
    fn conditional_writes_try_the_reachable_owners_in_address_order() {
        let all = [1, 2, 3, 4, 5, 6, 7];
        let candidates =
            |unreachable| topology(&all, unreachable).candidates(S1, OwnerChoice::First);
        assert_eq!(candidates(&[]), addresses(&[2, 4, 6]));
        assert_eq!(candidates(&[2]), addresses(&[4, 6]));
    }

    #[test]
    fn a_shard_without_an_owner_in_the_view_has_no_candidates() {
        let topology = topology(&[1, 3], &[]);
        assert_eq!(topology.candidates(S1, OwnerChoice::Nearest), []);
        assert!(!topology.is_reachable(member(2).address()));
    }
}
