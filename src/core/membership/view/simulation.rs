//! Runs clusters of [`Membership`] in virtual time, over an in-memory network with delays, losses
//! and partitions. Checks the time bounds of contract §3 for many seeds.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use rand::rngs::ChaCha8Rng;
use rand::{RngExt, SeedableRng};

use super::tests::{CONFIG, address};
use bytes::Bytes;

use super::*;
use crate::core::sharding::map::ShardMap;

/// All nodes of a cluster start within this time (contract §3: 1 to 2 s).
const START_SPREAD_MS: u64 = 1_500;

struct Network {
    rng: ChaCha8Rng,
    now: Millis,
    /// The running nodes; a killed node is absent.
    nodes: BTreeMap<Address, Membership>,
    /// Datagrams as (sender, receiver, bytes), ordered by arrival time and then by sending order.
    in_flight: BTreeMap<(Millis, u64), (Address, Address, Bytes)>,
    sent: u64,
    /// The percentage of datagrams that are lost.
    loss: u32,
    /// The nodes on one side of the partition; empty if there is no partition.
    partitioned: BTreeSet<Address>,
    /// The logged events, each with its time and the node that logged it.
    log: Vec<(Millis, Address, MembershipEvent)>,
    history: String,
}

impl Network {
    fn with_seed(seed: u64) -> Self {
        Self {
            rng: ChaCha8Rng::seed_from_u64(seed),
            now: 0,
            nodes: BTreeMap::new(),
            in_flight: BTreeMap::new(),
            sent: 0,
            loss: 0,
            partitioned: BTreeSet::new(),
            log: Vec::new(),
            history: String::new(),
        }
    }

    /// Starts a cluster of `size` nodes, and runs it until every view contains all nodes.
    fn of(size: u8, seed: u64) -> Self {
        let mut network = Self::with_seed(seed);
        let view: Vec<Address> = (1..=size).map(address).collect();
        let mut starts: Vec<(Millis, Address)> = view
            .iter()
            .map(|a| (network.rng.random_range(0..START_SPREAD_MS), *a))
            .collect();
        starts.sort_unstable();
        for (at, address) in starts {
            network.run_until(at);
            network.start(address, &view);
        }
        let within = network.time_until(3_000, |n| n.all_up() && n.views_are(&view));
        assert!(within.is_some(), "seed {seed}: views full within 3 s");
        let pause = network.rng.random_range(0..2_000);
        // The random delay lets faults strike at any phase of the probe cycle.
        network.run_for(pause);
        network
    }

    fn start(&mut self, address: Address, view: &[Address]) {
        let generation = Generation::new(1_000_000 + self.now, self.rng.random());
        let identity = Identity::new(address, generation);
        let rng = ChaCha8Rng::seed_from_u64(self.rng.random());
        let members: Vec<Member> = view.iter().copied().map(Member::new).collect();
        let own = Member::new(identity.address);
        let cluster = ClusterState::new(own, identity.generation, &members, ShardMap::unsharded());
        let node = Membership::new(CONFIG, identity, view, (cluster, None), rng, self.now);
        self.nodes.insert(address, node);
        self.step(address, Membership::tick);
    }

    /// Calls `act` on the node at `address`, and performs the effects.
    fn step(
        &mut self,
        address: Address,
        act: impl FnOnce(&mut Membership, Millis) -> Vec<MembershipEffect>,
    ) {
        let Some(node) = self.nodes.get_mut(&address) else {
            return;
        };
        for effect in act(node, self.now) {
            match effect {
                MembershipEffect::Send { to, bytes } => self.send(address, to, bytes),
                MembershipEffect::Log(event) => {
                    writeln!(self.history, "{} {address} {event:?}", self.now).unwrap();
                    self.log.push((self.now, address, event));
                }
                MembershipEffect::Changed(_) => {}
            }
        }
    }

    fn send(&mut self, from: Address, to: Address, bytes: Bytes) {
        assert!(bytes.len() <= super::super::swim::DATAGRAM_MAX);
        self.sent += 1;
        if self.rng.random_range(0..100) >= self.loss {
            let arrival = self.now + self.rng.random_range(0..4);
            self.in_flight
                .insert((arrival, self.sent), (from, to, bytes));
        }
    }

    fn next_due(&self) -> Option<(Millis, Option<Address>)> {
        let wakes = self.nodes.iter().filter_map(|(address, node)| {
            let due = node.next_due()?;
            Some((due, Some(*address)))
        });
        let arrival = self
            .in_flight
            .first_key_value()
            .map(|((at, _), _)| (*at, None));
        wakes.chain(arrival).min()
    }

    /// Runs the next timer or delivery that is due by `end`. Returns false if there is none.
    fn advance(&mut self, end: Millis) -> bool {
        let Some((due, address)) = self.next_due().filter(|(due, _)| *due <= end) else {
            self.now = end;
            return false;
        };
        self.now = self.now.max(due);
        match address {
            Some(address) => self.step(address, Membership::tick),
            None => self.deliver(),
        }
        true
    }

    fn deliver(&mut self) {
        let Some((_, (from, to, bytes))) = self.in_flight.pop_first() else {
            return;
        };
        if self.partitioned.contains(&from) == self.partitioned.contains(&to) {
            self.step(to, |node, now| {
                node.receive(&bytes, now)
                    .expect("peers send valid datagrams")
            });
        }
    }

    fn run_until(&mut self, end: Millis) {
        while self.advance(end) {}
    }

    fn run_for(&mut self, ms: Millis) {
        self.run_until(self.now + ms);
    }

    /// Runs the simulation until `holds` is true. Returns the elapsed time, or `None` if `holds` is
    /// still false after `limit` milliseconds.
    fn time_until(&mut self, limit: Millis, holds: impl Fn(&Self) -> bool) -> Option<Millis> {
        let start = self.now;
        while !holds(self) {
            if !self.advance(start + limit) {
                return holds(self).then_some(limit);
            }
        }
        Some(self.now - start)
    }

    /// Runs the simulation for `limit` milliseconds. Returns the elapsed time after which `holds`
    /// stayed true, or `None` if it is false at the end.
    fn time_until_steady(
        &mut self,
        limit: Millis,
        holds: impl Fn(&Self) -> bool,
    ) -> Option<Millis> {
        let (start, mut since) = (self.now, None);
        loop {
            since = holds(self).then(|| since.unwrap_or(self.now - start));
            if !self.advance(start + limit) {
                return since;
            }
        }
    }

    /// True if every running node has this view.
    fn views_are(&self, view: &[Address]) -> bool {
        self.nodes.values().all(|node| node.view() == view)
    }

    fn view_of(&self, address: Address) -> Vec<Address> {
        self.nodes[&address].view()
    }

    /// True if SWIM at every node reports all peers up. Unlike a check of the views, this does not
    /// count peers that still have time to respond.
    fn all_up(&self) -> bool {
        self.nodes
            .values()
            .all(|node| node.peers.values().all(|peer| peer.up))
    }
}

fn addresses(size: u8) -> Vec<Address> {
    (1..=size).map(address).collect()
}

/// Runs `scenario` for each size and seed, fails if it times out, and prints the longest time.
fn assert_in_time(sizes: &[u8], seeds: u64, scenario: impl Fn(u8, u64) -> Option<Millis>) {
    for size in sizes {
        let mut longest = 0;
        for seed in 0..seeds {
            let took = scenario(*size, seed);
            let took = took.unwrap_or_else(|| panic!("{size} nodes, seed {seed}: too late"));
            longest = longest.max(took);
        }
        println!("{size} nodes: at most {longest} ms over {seeds} seeds");
    }
}

#[test]
fn a_killed_node_is_gone_from_all_views_within_5_s() {
    assert_in_time(&[3, 7, 12], 40, |size, seed| {
        let mut network = Network::of(size, seed);
        let rest = addresses(size - 1);
        network.nodes.remove(&address(size));
        let took = network.time_until(5_000, |n| n.views_are(&rest));
        network.run_for(10_000);
        assert!(network.views_are(&rest), "the killed node stays out");
        let lost = MembershipEvent::Lost(address(size));
        let reports = network.log.iter().filter(|(_, _, event)| *event == lost);
        assert_eq!(reports.count(), rest.len(), "each reports it once");
        took
    });
}

#[test]
fn an_isolated_node_and_the_others_drop_each_other_within_5_s() {
    assert_in_time(&[3, 7, 12], 40, |size, seed| {
        let mut network = Network::of(size, seed);
        let lone = address(size);
        network.partitioned.insert(lone);
        network.time_until(5_000, |n| {
            let others = addresses(size - 1);
            n.view_of(lone) == [lone] && others.iter().all(|a| n.view_of(*a) == others)
        })
    });
}

#[test]
fn the_two_sides_of_a_partition_drop_each_other_within_5_s() {
    assert_in_time(&[5, 7], 40, |size, seed| {
        let mut network = Network::of(size, seed);
        let here = network.rng.random_range(2..size);
        let (here, there) = (addresses(here), addresses(size).split_off(here.into()));
        network.partitioned = there.iter().copied().collect();
        network.time_until(5_000, |n| {
            let sees = |side: &[Address]| side.iter().all(|a| n.view_of(*a) == side);
            sees(&here) && sees(&there)
        })
    });
}

#[test]
fn after_a_heal_all_views_are_full_within_3_s() {
    assert_in_time(&[3, 7, 12], 20, |size, seed| {
        let mut network = Network::of(size, seed);
        let far = network.rng.random_range(1..size);
        network.partitioned = addresses(far).into_iter().collect();
        let partition_ms = network.rng.random_range(500..12_000);
        network.run_for(partition_ms);
        network.partitioned.clear();
        let full = addresses(size);
        let took = network.time_until_steady(3_000, |n| n.views_are(&full) && n.all_up());
        network.log.clear();
        network.run_for(10_000);
        assert_eq!(network.log, [], "seed {seed}: the views stay full");
        took
    });
}

#[test]
fn a_restarted_node_is_back_everywhere_within_3_s_whether_it_was_missed_or_not() {
    assert_in_time(&[3, 7, 12], 40, |size, seed| {
        let mut network = Network::of(size, seed);
        let full = addresses(size);
        let restarted = address(1);
        network.nodes.remove(&restarted);
        let down_for = network.rng.random_range(1..6_000);
        network.run_for(down_for);
        network.start(restarted, &full);
        let generation = network.nodes[&restarted].generation_of(restarted);
        network.time_until(3_000, |n| {
            let known = n
                .nodes
                .values()
                .all(|node| node.generation_of(restarted) == generation);
            known && n.views_are(&full) && n.all_up()
        })
    });
}

#[test]
fn losing_one_datagram_in_ten_drops_no_member_in_two_minutes() {
    for size in [3, 7, 12] {
        for seed in 0..2 {
            let mut network = Network::of(size, seed);
            network.log.clear();
            network.loss = 10;
            network.run_for(120_000);
            assert_eq!(network.log, [], "{size} nodes, seed {seed}");
            assert!(network.views_are(&addresses(size)));
        }
    }
}

#[test]
fn with_one_datagram_in_ten_lost_a_killed_node_is_still_gone_within_5_s() {
    assert_in_time(&[3, 7, 12], 30, |size, seed| {
        let mut network = Network::of(size, seed);
        network.loss = 10;
        network.nodes.remove(&address(size));
        network.time_until(5_000, |n| n.views_are(&addresses(size - 1)))
    });
}

#[test]
fn a_link_that_flaps_ends_in_full_views() {
    assert_in_time(&[3, 7], 30, |size, seed| {
        let mut network = Network::of(size, seed);
        for _ in 0..10 {
            network.partitioned = [address(1)].into();
            let closed = network.rng.random_range(50..3_000);
            network.run_for(closed);
            network.partitioned.clear();
            let open = network.rng.random_range(1..600);
            network.run_for(open);
        }
        let full = addresses(size);
        network.time_until(3_000, |n| n.views_are(&full) && n.all_up())
    });
}

#[test]
fn flapping_that_ends_in_a_partition_leaves_the_isolated_node_alone_in_its_view() {
    assert_in_time(&[3, 7], 40, |size, seed| {
        let mut network = Network::of(size, seed);
        let lone = address(1);
        for _ in 0..5 {
            network.partitioned = [lone].into();
            let closed = network.rng.random_range(1_500..4_000);
            network.run_for(closed);
            network.partitioned.clear();
            let open = network.rng.random_range(1..300);
            network.run_for(open);
        }
        network.partitioned = [lone].into();
        network.time_until(5_000, |n| n.view_of(lone) == [lone])
    });
}

#[test]
fn a_node_that_leaves_is_gone_from_all_views_at_once() {
    assert_in_time(&[3, 7, 12], 20, |size, seed| {
        let mut network = Network::of(size, seed);
        let leaver = address(size);
        network.step(leaver, Membership::leave);
        network.nodes.remove(&leaver);
        network.time_until(10, |n| n.views_are(&addresses(size - 1)))
    });
}

#[test]
fn a_starting_node_learns_from_its_first_contact_which_members_are_down() {
    let mut network = Network::of(4, 1);
    network.nodes.remove(&address(4));
    network.run_for(5_000);
    network.nodes.remove(&address(1));
    network.run_for(5_000);
    network.start(address(1), &addresses(4));
    assert_eq!(
        network.view_of(address(1)),
        addresses(4),
        "within the grace period"
    );
    let took = network.time_until(100, |n| n.views_are(&addresses(3)));
    assert!(took.is_some(), "long before the grace period ends");
}

#[test]
fn the_same_seed_produces_the_same_history() {
    let history = |seed| {
        let mut network = Network::of(5, seed);
        network.loss = 20;
        network.partitioned = [address(1), address(2)].into();
        network.run_for(6_000);
        network.partitioned.clear();
        network.run_for(6_000);
        (network.history, network.sent)
    };
    assert_eq!(history(7), history(7));
    assert_ne!(history(7).0, history(8).0);
}
