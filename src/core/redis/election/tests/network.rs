//! A deterministic network of the elections of one site. It fails a test as soon as two nodes hold
//! a lease.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::core::Millis;
use crate::core::id::Address;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::Generation;
use crate::core::redis::election::{Election, Leadership, Outgoing, Surroundings, Timing};
use crate::core::redis::home::TICK_MS;
use crate::core::testing::member;
use crate::core::wire::election::{ElectionMessage, PollKind, RosterRecord, Term, Vote, Voter};

pub(super) const LAG_MS: Millis = 500;
pub(super) const PROMISE_MS: Millis = 1_500;
pub(super) const LEASE_MS: Millis = 1_350;
pub(super) const RESIGN_MS: Millis = 1_000;

/// The longest time from a home's failure to its successor's lease, without a split vote.
pub(super) const FAILOVER_MS: Millis = PROMISE_MS + LAG_MS;

/// The resolution of the clock, and the delay of a healthy link.
pub(super) const STEP_MS: Millis = 10;

const LINK_BREAK_MS: Millis = 1_000;

/// The wall time at the start of a test.
const EPOCH_MS: u64 = 1_000_000;

pub(super) fn address(node: u16) -> Address {
    member(node).address()
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Process {
    Running,
    /// Messages to the node wait until it runs again.
    Frozen,
    /// Messages to the node are lost.
    Down,
}

pub(super) struct Node {
    pub(super) election: Election,
    pub(super) voter: Voter,
    pub(super) process: Process,
    /// False while the node lacks acknowledged writes, and so may not join the roster.
    pub(super) has_writes: bool,
    pub(super) is_stopping: bool,
    pub(super) is_deaf: bool,
    pub(super) clock_ahead_ms: u64,
}

impl Node {
    fn started(number: u16, now: Millis) -> Self {
        let voter = Voter {
            address: address(number),
            run: Generation::new(EPOCH_MS + now, 0),
        };
        Self {
            election: Election::new(voter, Timing::new(LINK_BREAK_MS), now),
            voter,
            process: Process::Running,
            has_writes: true,
            is_stopping: false,
            is_deaf: false,
            clock_ahead_ms: 0,
        }
    }

    /// Returns the end of the lease as of the node's last event, which is what its commands see.
    pub(super) fn lease_until(&self) -> Millis {
        self.election.leadership().map_or(0, |it| it.lease_until)
    }
}

/// One direction between two nodes, which keeps the order of its messages.
#[derive(Default)]
struct Link {
    is_broken: bool,
    delay_ms: Millis,
    /// The messages in flight, each with its time of arrival and its sender.
    messages: VecDeque<(Millis, Voter, ElectionMessage)>,
}

pub(super) struct Network {
    pub(super) now: Millis,
    /// The nodes up to this number belong to the site. The others can only be witnesses.
    site_size: u16,
    nodes: BTreeMap<u16, Node>,
    links: BTreeMap<(u16, u16), Link>,
}

/// Methods that change the network.
impl Network {
    /// Starts the site's nodes, which are numbered from 1, and the nodes outside it.
    pub(super) fn starting(site_size: u16, outsiders: u16) -> Self {
        let numbers = 1..=site_size + outsiders;
        let pairs = (numbers.clone()).flat_map(|from| numbers.clone().map(move |to| (from, to)));
        let pairs = pairs.filter(|(from, to)| from != to);
        Self {
            now: 0,
            site_size,
            links: pairs.map(|it| (it, Link::default())).collect(),
            nodes: numbers.map(|it| (it, Node::started(it, 0))).collect(),
        }
    }

    /// Returns a site with a home, and with all its nodes on the roster.
    pub(super) fn settled(site_size: u16, outsiders: u16) -> Self {
        let mut network = Self::starting(site_size, outsiders);
        network.pass(3_000);
        assert!(network.is_whole());
        network
    }

    pub(super) fn pass(&mut self, ms: Millis) {
        for _ in 0..ms.div_ceil(STEP_MS) {
            self.step();
        }
    }

    /// Runs until `condition` holds, and returns the time that it took.
    #[track_caller]
    pub(super) fn until(&mut self, limit_ms: Millis, condition: impl Fn(&Self) -> bool) -> Millis {
        let began_at = self.now;
        while !condition(self) {
            assert!(self.now < began_at + limit_ms, "not within {limit_ms} ms");
            self.step();
        }
        self.now - began_at
    }

    /// Runs for `ms`, and checks at each step that `condition` holds.
    #[track_caller]
    pub(super) fn throughout(&mut self, ms: Millis, condition: impl Fn(&Self) -> bool) {
        for step in 1..=ms / STEP_MS {
            self.step();
            assert!(condition(self), "not after {} ms", step * STEP_MS);
        }
    }

    /// Runs until a node other than `former` holds the lease, and returns that node.
    #[track_caller]
    pub(super) fn await_successor(&mut self, former: u16, limit_ms: Millis) -> u16 {
        self.until(limit_ms, |it| it.holder().is_some_and(|it| it != former));
        self.home()
    }

    pub(super) fn node_mut(&mut self, node: u16) -> &mut Node {
        self.nodes.get_mut(&node).unwrap()
    }

    pub(super) fn crash(&mut self, node: u16) {
        self.node_mut(node).process = Process::Down;
    }

    pub(super) fn restart(&mut self, node: u16) {
        self.nodes.insert(node, Node::started(node, self.now));
    }

    /// Breaks one direction of a link, which loses its messages in flight.
    pub(super) fn block(&mut self, from: u16, to: u16) {
        let link = self.links.get_mut(&(from, to)).unwrap();
        link.is_broken = true;
        link.messages.clear();
    }

    pub(super) fn cut(&mut self, one: u16, other: u16) {
        self.block(one, other);
        self.block(other, one);
    }

    pub(super) fn isolate(&mut self, node: u16) {
        for peer in self.peers_of(node) {
            self.cut(node, peer);
        }
    }

    pub(super) fn delay(&mut self, from: u16, to: u16, ms: Millis) {
        self.links.get_mut(&(from, to)).unwrap().delay_ms = ms;
    }

    /// Makes all links whole and fast.
    pub(super) fn heal(&mut self) {
        for link in self.links.values_mut() {
            link.is_broken = false;
            link.delay_ms = 0;
        }
    }

    pub(super) fn hand_over(&mut self, home: u16, heir: u16) {
        self.act(home, |election, site, _| {
            Vec::from_iter(election.hand_over(address(heir), site.clock))
        });
    }

    pub(super) fn promote(&mut self, node: u16) {
        let now = self.now;
        self.node_mut(node).election.promote(now);
    }

    /// Gives `message` to `to` at once, and returns the answers without sending them.
    pub(super) fn tell(&mut self, from: u16, to: u16, message: ElectionMessage) -> Vec<Outgoing> {
        let sender = self.node(from).voter;
        let site = self.surroundings(to);
        let now = self.now;
        (self.node_mut(to).election).receive(sender, message, site, now)
    }

    /// Returns the answer of `voter` to a poll that `candidate` makes with its present record.
    pub(super) fn poll(&mut self, candidate: u16, voter: u16, term: Term, kind: PollKind) -> Vote {
        let version = self.record(candidate).version();
        let poll = ElectionMessage::Poll(term, kind, version);
        match &self.tell(candidate, voter, poll)[..] {
            [(_, ElectionMessage::Vote(vote))] => vote.clone(),
            answers => panic!("{answers:?} is not one vote"),
        }
    }

    fn step(&mut self) {
        self.now += STEP_MS;
        for number in self.numbers() {
            if self.node(number).process != Process::Running {
                continue;
            }
            // Each node ticks at its own offset.
            if (self.now + u64::from(number) * STEP_MS).is_multiple_of(TICK_MS) {
                let random = (self.now * 31 + u64::from(number)).wrapping_mul(0x9E37_79B9) >> 8;
                self.act(number, |election, site, now| {
                    election.tick(site, now, random)
                });
            }
            for peer in self.peers_of(number) {
                while let Some((_, sender, message)) = self.take_arrived(peer, number) {
                    self.act(number, |election, site, now| {
                        election.receive(sender, message, site, now)
                    });
                }
            }
        }
        let holders: Vec<u16> = self.holders().collect();
        assert!(
            holders.len() <= 1,
            "{holders:?} hold a lease at {} ms",
            self.now
        );
    }

    fn take_arrived(&mut self, from: u16, to: u16) -> Option<(Millis, Voter, ElectionMessage)> {
        let messages = &mut self.links.get_mut(&(from, to))?.messages;
        messages.pop_front_if(|it| it.0 <= self.now)
    }

    /// Passes an event to a node's election, and sends the resulting messages.
    fn act(
        &mut self,
        number: u16,
        event: impl FnOnce(&mut Election, Surroundings, Millis) -> Vec<Outgoing>,
    ) {
        let site = self.surroundings(number);
        let now = self.now;
        let node = self.node_mut(number);
        let messages = event(&mut node.election, site, now);
        let sender = node.voter;
        for (receiver, message) in messages {
            for (peer, node) in &self.nodes {
                if let Some(link) = self.links.get_mut(&(number, *peer))
                    && !link.is_broken
                    && node.process != Process::Down
                    && receiver.is_none_or(|it| it == node.voter.address)
                {
                    let arrival = now + link.delay_ms.max(STEP_MS);
                    link.messages.push_back((arrival, sender, message.clone()));
                }
            }
        }
    }
}

/// Methods that only read the network.
impl Network {
    pub(super) fn node(&self, node: u16) -> &Node {
        &self.nodes[&node]
    }

    pub(super) fn numbers(&self) -> Vec<u16> {
        self.nodes.keys().copied().collect()
    }

    /// Returns all other nodes, those of the site first.
    pub(super) fn peers_of(&self, node: u16) -> Vec<u16> {
        let numbers = self.nodes.keys().copied();
        numbers.filter(|it| *it != node).collect()
    }

    /// Returns the home, followed by the first other nodes.
    #[track_caller]
    pub(super) fn cast<const N: usize>(&self) -> [u16; N] {
        let home = self.home();
        let peers = self.peers_of(home);
        std::array::from_fn(|index| index.checked_sub(1).map_or(home, |it| peers[it]))
    }

    /// Returns the node that holds the lease, if one does.
    pub(super) fn holder(&self) -> Option<u16> {
        self.holders().next()
    }

    #[track_caller]
    pub(super) fn home(&self) -> u16 {
        self.holder().expect("a node holds the lease")
    }

    /// True if `node` takes itself for the home, with or without a lease.
    pub(super) fn is_in_office(&self, node: u16) -> bool {
        self.node(node).election.leadership().is_some()
    }

    pub(super) fn leadership(&self, node: u16) -> &Leadership {
        self.node(node).election.leadership().unwrap()
    }

    pub(super) fn term(&self, node: u16) -> Term {
        self.node(node).election.term()
    }

    pub(super) fn record(&self, node: u16) -> &RosterRecord {
        self.node(node).election.record()
    }

    pub(super) fn clock(&self, node: u16) -> Timestamp {
        Timestamp::from_ms(EPOCH_MS + self.now + self.node(node).clock_ahead_ms)
    }

    pub(super) fn voters(&self, nodes: &[u16]) -> BTreeSet<Voter> {
        nodes.iter().map(|it| self.node(*it).voter).collect()
    }

    /// True if the holder of the lease has this roster, and no change is under way.
    pub(super) fn has_roster(&self, members: &[u16], witness: Option<u16>) -> bool {
        self.holder().is_some_and(|home| {
            let record = self.record(home);
            record.roster == record.former
                && record.roster.members == self.voters(members)
                && record.roster.witness == witness.map(|it| self.node(it).voter)
        })
    }

    /// True if the roster has all nodes of the site, and a witness if it needs and can have one.
    pub(super) fn is_whole(&self) -> bool {
        let members: Vec<u16> = (1..=self.site_size).collect();
        let mut outsiders = self.numbers().split_off(members.len()).into_iter();
        if self.site_size.is_multiple_of(2) && outsiders.len() > 0 {
            outsiders.any(|it| self.has_roster(&members, Some(it)))
        } else {
            self.has_roster(&members, None)
        }
    }

    fn holders(&self) -> impl Iterator<Item = u16> {
        let holds = |it: &Node| it.process != Process::Down && self.now < it.lease_until();
        let holders = self.nodes.iter().filter(move |(_, it)| holds(it));
        holders.map(|(number, _)| *number)
    }

    fn surroundings(&self, number: u16) -> Surroundings {
        if number > self.site_size {
            return Surroundings::default();
        }
        let inside = || self.nodes.range(..=self.site_size).map(|(_, it)| it);
        let stopping = self.nodes.values().filter(|it| it.is_stopping);
        Surroundings {
            nodes: inside().map(|it| it.voter.address).collect(),
            cluster_size: self.nodes.len(),
            may_stand: !self.node(number).is_stopping,
            hears_old_home: false,
            is_deaf: self.node(number).is_deaf,
            clock: self.clock(number),
            leaving: stopping.map(|it| it.voter.address).collect(),
            joining: (inside().filter(|it| it.has_writes).map(|it| it.voter)).collect(),
        }
    }
}
