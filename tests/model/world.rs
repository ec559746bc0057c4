//! Time, network, and what everybody has done.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};

use rand::rngs::ChaCha8Rng;
use rand::{Rng, RngExt, SeedableRng};

use crate::clients::{Client, Made};
use crate::faults::Faults;
use crate::node::{Message, Node, Sent};
use causet::core::Millis;
use causet::core::id::writer::{Generation, Member};
use causet::core::sharding::map::ShardMap;

pub(crate) const BEAT_MS: Millis = 40;
/// Who was not heard for so long counts as down.
pub(crate) const SILENCE_MS: Millis = 150;
const CLIENTS: usize = 5;
/// Milliseconds since the epoch when a run begins.
const EPOCH_MS: u64 = 1_000_000;
/// How long faults go on, and how long after them all is as one.
const FAULTS_MS: Millis = 4_000;
const QUIET_MS: Millis = 3_000;

#[derive(Debug)]
pub(crate) enum Event {
    Message(usize, Message),
    Beat(usize, Generation),
    Request,
    Fault,
    Start(usize),
    Heal,
}

pub(crate) struct World {
    pub(crate) rng: ChaCha8Rng,
    pub(crate) faults: Faults,
    pub(crate) now: Millis,
    events: BTreeMap<u64, Event>,
    queue: BinaryHeap<Reverse<(Millis, u64)>>,
    next: u64,
    pub(crate) nodes: Vec<Option<Node>>,
    pub(crate) members: Vec<Member>,
    /// Nodes in different parts do not hear each other.
    pub(crate) part: Vec<u32>,
    /// Of which cluster each was at first, and when the two have met.
    pub(crate) sides: Vec<u32>,
    pub(crate) met: Option<Millis>,
    /// By how much each clock is ahead, in milliseconds.
    pub(crate) skew: Vec<u64>,
    /// What each was told of the cluster.
    pub(crate) told: Vec<(Vec<Member>, ShardMap)>,
    pub(crate) clients: Vec<Client>,
    /// All metadata that was ever handed out.
    pub(crate) handed_out: Vec<Client>,
    pub(crate) writes: Vec<Made>,
    pub(crate) quiet: bool,
    page_bytes: usize,
    tells: bool,
    pub(crate) wrong: BTreeMap<&'static str, String>,
    pub(crate) counts: BTreeMap<&'static str, u64>,
}

impl World {
    pub(crate) fn new(seed: u64, faults: Faults, tells: bool) -> Self {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let nodes = rng.random_range(3..=6);
        let members: Vec<Member> = (1..=nodes)
            .map(|n| Member::new(format!("10.0.0.{n}:8090").parse().unwrap()))
            .collect();
        let told = faults.settings(&members, &mut rng);
        let page_bytes = if rng.random_bool(0.5) { 400 } else { 1 << 20 };
        let mut world = Self {
            skew: (0..nodes).map(|_| rng.random_range(0..100)).collect(),
            rng,
            faults,
            now: 0,
            events: BTreeMap::new(),
            queue: BinaryHeap::new(),
            next: 0,
            nodes: (0..nodes).map(|_| None).collect(),
            members,
            part: Faults::apart(&told),
            sides: Faults::apart(&told),
            met: None,
            told,
            clients: vec![Client::default(); CLIENTS],
            handed_out: Vec::new(),
            writes: Vec::new(),
            quiet: false,
            page_bytes,
            tells,
            wrong: BTreeMap::new(),
            counts: BTreeMap::new(),
        };
        for node in 0..nodes {
            world.start(node);
        }
        world.at(5, Event::Request);
        world.at(300, Event::Fault);
        world
    }

    pub(crate) fn run(&mut self) {
        while self.now < FAULTS_MS {
            self.step(self.now + 100);
            self.judge_claims();
        }
        self.quiet = true;
        self.tell(|| "QUIET".to_owned());
        self.part.fill(0);
        for node in 0..self.nodes.len() {
            self.start(node);
        }
        if self.sides.contains(&1) {
            self.introduce();
        }
        self.step(FAULTS_MS + QUIET_MS);
        self.judge_rest();
    }

    fn step(&mut self, until: Millis) {
        while let Some(Reverse((at, id))) = self.queue.peek().copied() {
            if at > until {
                break;
            }
            self.queue.pop();
            self.now = at;
            if let Some(event) = self.events.remove(&id) {
                self.happen(event);
            }
        }
        self.now = until;
    }

    fn happen(&mut self, event: Event) {
        match event {
            Event::Message(to, message) => {
                let at = (self.now, self.wall(to));
                if let Some(node) = &mut self.nodes[to] {
                    let (renewals, members) = (node.renewals, node.cluster.members().count());
                    let sent = node.receive(message, at);
                    let renewed = node.renewals > renewals;
                    if renewed || node.cluster.members().count() != members {
                        self.find_lost(0);
                    }
                    if renewed {
                        self.count("renewals");
                        self.tell(|| format!("n{to} takes a later generation"));
                        let generation = self.nodes[to].as_ref().map(|node| node.generation);
                        self.at(1, Event::Beat(to, generation.unwrap_or_default()));
                    }
                    self.send(to, sent);
                }
            }
            Event::Beat(at, generation) => {
                let time = (self.now, self.wall(at));
                let node = self.nodes[at]
                    .as_mut()
                    .filter(|node| node.generation == generation);
                if let Some(node) = node {
                    let sent = node.beat(time.0, time.1);
                    self.send(at, sent);
                    self.at(BEAT_MS, Event::Beat(at, generation));
                }
            }
            Event::Request if !self.quiet => {
                self.request();
                let pause = self.rng.random_range(1..=10);
                self.at(pause, Event::Request);
            }
            Event::Fault if !self.quiet => {
                self.fault();
                let pause = self.rng.random_range(60..360);
                self.at(pause, Event::Fault);
            }
            Event::Request | Event::Fault => {}
            Event::Start(node) => self.start(node),
            Event::Heal => {
                self.tell(|| "HEAL".to_owned());
                self.part.fill(0);
            }
        }
    }

    pub(crate) fn at(&mut self, after: Millis, event: Event) {
        self.next += 1;
        self.queue.push(Reverse((self.now + after, self.next)));
        self.events.insert(self.next, event);
    }

    pub(crate) fn send(&mut self, from: usize, sent: Vec<Sent>) {
        for (to, message) in sent {
            let Some(to) = self.members.iter().position(|member| *member == to) else {
                continue;
            };
            if self.part[from] != self.part[to] || !self.quiet && self.rng.random_bool(0.06) {
                continue;
            }
            let copies = if !self.quiet && self.rng.random_bool(0.04) {
                2
            } else {
                1
            };
            for _ in 0..copies {
                let slow = !self.quiet && self.rng.random_bool(0.08);
                let delay = self.rng.random_range(1..if slow { 600 } else { 15 });
                self.at(delay, Event::Message(to, message.clone()));
            }
        }
    }

    pub(crate) fn wall(&self, node: usize) -> u64 {
        EPOCH_MS + self.now + self.skew[node]
    }

    /// Starts a process, unless there is one.
    pub(crate) fn start(&mut self, at: usize) {
        if self.nodes[at].is_some() {
            return;
        }
        let generation = Generation::new(self.wall(at), self.rng.next_u64());
        self.tell(|| format!("START n{at} {generation}"));
        let (view, map) = self.told[at].clone();
        let who = (self.members[at], generation);
        self.nodes[at] = Some(Node::start(who, &view, map, self.page_bytes, self.now));
        self.at(1, Event::Beat(at, generation));
    }

    pub(crate) fn count(&mut self, what: &'static str) {
        *self.counts.entry(what).or_insert(0) += 1;
    }

    pub(crate) fn tell(&self, text: impl FnOnce() -> String) {
        if self.tells {
            println!("{} {}", self.now, text());
        }
    }

    pub(crate) fn wrong(&mut self, name: &'static str, text: &str) {
        self.tell(|| format!("!! {name}: {text}"));
        let now = self.now;
        self.wrong
            .entry(name)
            .or_insert_with(|| format!("at {now}: {text}"));
    }
}
