//! A model of the links between nodes. Each node sends its membership state and its report to each
//! of its links at a fixed interval. A link is heard from the first such heartbeat until a silence.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::sync::Arc;

use rand::rngs::ChaCha8Rng;
use rand::{RngExt, SeedableRng};

use crate::core::Millis;
use crate::core::id::Address;
use crate::core::id::writer::{Generation, Member};
use crate::core::membership::cluster::{ClusterState, NodeIdentity};
use crate::core::membership::liveness::{Contact, LivenessReport};
use crate::core::membership::view::tests::{CONFIG, address, status};
use crate::core::membership::view::{Membership, MembershipEffect, MembershipEvent};
use crate::core::sharding::map::ShardMap;

/// All nodes of a cluster start within this time (contract §3: 1 to 2 s).
const START_SPREAD_MS: u64 = 1_500;
const HEARTBEAT_MS: u64 = 250;
const BREAK_MS: u64 = 500;
/// The delay that each loss of a heartbeat adds, because TCP has to send it again.
const RETRANSMISSION_MS: u64 = 200;

/// An event at one node. Each variant but `Send` names the peer that causes it.
enum Event {
    /// The heartbeats of the node's run that began with this generation are due.
    Send(Generation),
    Heartbeat(NodeIdentity, Arc<ClusterState>, Arc<LivenessReport>),
    Goodbye(Address),
    /// The link breaks, unless the peer was heard within the last `BREAK_MS`.
    CheckSilence(Address),
}

/// One node's end of a link.
#[derive(Default)]
struct LinkEnd {
    /// The arrival time of the peer's last message. Later messages do not overtake it.
    last_arrival: Millis,
    /// When the peer was last heard; `None` while the link is broken.
    heard_at: Option<Millis>,
    /// The last report that the current connection has delivered.
    report: Option<Arc<LivenessReport>>,
}

pub(super) struct Network {
    pub(super) rng: ChaCha8Rng,
    now: Millis,
    /// The running nodes; a killed node is absent.
    pub(super) nodes: BTreeMap<Address, Membership>,
    /// The generation with which each node last started.
    runs: BTreeMap<Address, Generation>,
    /// The ends of the links, by the node that has the end and its peer.
    links: BTreeMap<(Address, Address), LinkEnd>,
    /// The future events with their nodes, ordered by time and then by scheduling order.
    events: BTreeMap<(Millis, u64), (Address, Event)>,
    pub(super) sent: u64,
    /// The percentage of transmissions that are lost.
    pub(super) loss: u32,
    /// The nodes on one side of the partition; empty if there is no partition.
    pub(super) partitioned: BTreeSet<Address>,
    /// Two nodes that cannot reach each other, though both reach all others.
    pub(super) severed: Option<[Address; 2]>,
    /// The logged events, each with its time and the node that logged it.
    pub(super) log: Vec<(Millis, Address, MembershipEvent)>,
    pub(super) history: String,
}

impl Network {
    /// Starts a cluster of `size` nodes, and runs it until every view contains all nodes.
    pub(super) fn of(size: u8, seed: u64) -> Self {
        let mut network = Self {
            rng: ChaCha8Rng::seed_from_u64(seed),
            now: 0,
            nodes: BTreeMap::new(),
            runs: BTreeMap::new(),
            links: BTreeMap::new(),
            events: BTreeMap::new(),
            sent: 0,
            loss: 0,
            partitioned: BTreeSet::new(),
            severed: None,
            log: Vec::new(),
            history: String::new(),
        };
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
        // The random delay lets faults strike at any phase of the heartbeat cycle.
        network.run_for(pause);
        network
    }

    pub(super) fn start(&mut self, address: Address, view: &[Address]) {
        let generation = Generation::new(1_000_000 + self.now, self.rng.random());
        let member = Member::new(address);
        let rng = ChaCha8Rng::seed_from_u64(self.rng.random());
        let members: Vec<Member> = view.iter().copied().map(Member::new).collect();
        let cluster = ClusterState::new(member, generation, &members, ShardMap::unsharded());
        let identity = NodeIdentity { member, generation };
        let node = Membership::new(CONFIG, identity, view, cluster, None, rng, self.now);
        self.nodes.insert(address, node);
        self.runs.insert(address, generation);
        self.links.retain(|(node, _), _| *node != address);
        self.step(address, Membership::tick);
        self.schedule(self.now, address, Event::Send(generation));
    }

    /// Stops the node at `address` after a goodbye on each link.
    pub(super) fn stop(&mut self, address: Address) {
        self.nodes.remove(&address);
        for peer in self.nodes.keys().copied().collect::<Vec<_>>() {
            self.send(address, peer, Event::Goodbye(address));
        }
    }

    /// Calls `act` on the node at `address`, and logs its events.
    fn step(
        &mut self,
        address: Address,
        act: impl FnOnce(&mut Membership, Millis) -> Vec<MembershipEffect>,
    ) {
        let Some(node) = self.nodes.get_mut(&address) else {
            return;
        };
        for effect in act(node, self.now) {
            if let MembershipEffect::Log(event) = effect {
                writeln!(self.history, "{} {address} {event:?}", self.now).unwrap();
                self.log.push((self.now, address, event));
            }
        }
    }

    fn schedule(&mut self, at: Millis, node: Address, event: Event) {
        self.sent += 1;
        self.events.insert((at, self.sent), (node, event));
    }

    fn send(&mut self, from: Address, to: Address, message: Event) {
        let is_severed = self
            .severed
            .is_some_and(|it| it == [from, to] || it == [to, from]);
        if is_severed || self.partitioned.contains(&from) != self.partitioned.contains(&to) {
            return;
        }
        let mut arrival = self.now + self.rng.random_range(0..4);
        while self.rng.random_range(0..100) < self.loss {
            arrival += RETRANSMISSION_MS;
        }
        let link = self.links.entry((to, from)).or_default();
        arrival = arrival.max(link.last_arrival);
        link.last_arrival = arrival;
        self.schedule(arrival, to, message);
    }

    fn send_heartbeats(&mut self, address: Address, run: Generation) {
        let Some(node) = self
            .nodes
            .get(&address)
            .filter(|_| self.runs[&address] == run)
        else {
            return;
        };
        let from = node.identity();
        let snapshot = node.published.clone().unwrap();
        let report = node.announced.clone().unwrap();
        for (peer, _) in snapshot.links {
            let heartbeat = Event::Heartbeat(from, snapshot.cluster.clone(), report.clone());
            self.send(address, peer, heartbeat);
        }
        self.schedule(self.now + HEARTBEAT_MS, address, Event::Send(run));
    }

    fn receive_heartbeat(
        &mut self,
        address: Address,
        from: NodeIdentity,
        cluster: &Arc<ClusterState>,
        report: Arc<LivenessReport>,
    ) {
        let peer = from.member.address();
        let link = self.links.entry((address, peer)).or_default();
        let is_new_connection = link.heard_at.replace(self.now).is_none();
        let is_new_report = link.report.replace(report.clone()).as_ref() != Some(&report);
        self.step(address, |node, now| {
            let mut effects = node.merge_peer_state(from, cluster, now, 1_000_000 + now).1;
            if is_new_report {
                node.set_report(peer, report);
            }
            if is_new_connection {
                effects.extend(node.set_link(peer, Some(status(Contact::Steady)), now));
            }
            effects
        });
        self.schedule(self.now + BREAK_MS, address, Event::CheckSilence(peer));
    }

    fn close(&mut self, address: Address, peer: Address, contact: Contact) {
        let link = self.links.entry((address, peer)).or_default();
        link.heard_at = None;
        link.report = None;
        self.step(address, |node, now| {
            node.set_link(peer, Some(status(contact)), now)
        });
    }

    fn run_next_event(&mut self) {
        let (_, (address, event)) = self.events.pop_first().unwrap();
        match event {
            Event::Send(run) => self.send_heartbeats(address, run),
            Event::Heartbeat(from, cluster, report) => {
                self.receive_heartbeat(address, from, &cluster, report);
            }
            Event::Goodbye(peer) => self.close(address, peer, Contact::Left),
            Event::CheckSilence(peer) => {
                let heard_at = self.links.get(&(address, peer)).and_then(|it| it.heard_at);
                if heard_at.is_some_and(|at| at + BREAK_MS <= self.now) {
                    self.close(address, peer, Contact::Absent);
                }
            }
        }
    }

    /// Runs the next timer or event that is due by `end`. Returns false if there is none.
    fn advance(&mut self, end: Millis) -> bool {
        let nodes = self.nodes.iter();
        let ticks = nodes.filter_map(|(address, node)| Some((node.next_due()?, Some(*address))));
        let event = self.events.keys().next().map(|(at, _)| (*at, None));
        let Some((due, address)) = ticks.chain(event).min().filter(|(due, _)| *due <= end) else {
            self.now = end;
            return false;
        };
        self.now = self.now.max(due);
        match address {
            Some(address) => self.step(address, Membership::tick),
            None => self.run_next_event(),
        }
        true
    }

    fn run_until(&mut self, end: Millis) {
        while self.advance(end) {}
    }

    pub(super) fn run_for(&mut self, ms: Millis) {
        self.run_until(self.now + ms);
    }

    /// Runs the simulation until `holds` is true. Returns the elapsed time, or `None` if `holds` is
    /// still false after `limit` milliseconds.
    pub(super) fn time_until(
        &mut self,
        limit: Millis,
        holds: impl Fn(&Self) -> bool,
    ) -> Option<Millis> {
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
    pub(super) fn time_until_steady(
        &mut self,
        limit: Millis,
        holds: impl Fn(&Self) -> bool,
    ) -> Option<Millis> {
        let start = self.now;
        let mut since = None;
        loop {
            since = holds(self).then(|| since.unwrap_or(self.now - start));
            if !self.advance(start + limit) {
                return since;
            }
        }
    }

    /// True if every running node has this view.
    pub(super) fn views_are(&self, view: &[Address]) -> bool {
        self.nodes.keys().all(|node| self.view_of(*node) == view)
    }

    /// Returns the view that the node at `address` has published last.
    pub(super) fn view_of(&self, address: Address) -> &[Address] {
        &self.nodes[&address].published.as_ref().unwrap().view
    }

    /// True if all peers are up at every node. Unlike a check of the views, this does not count
    /// peers that still have time to respond.
    pub(super) fn all_up(&self) -> bool {
        let mut peers = self.nodes.values().flat_map(Membership::known_peers);
        peers.all(|(_, peer)| peer.is_up())
    }
}
