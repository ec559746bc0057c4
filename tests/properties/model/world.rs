//! The simulated world: virtual time, an unreliable network and the history of all writes.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};

use rand::rngs::ChaCha8Rng;
use rand::{Rng, RngExt, SeedableRng};

use crate::model::clients::{Client, RecordedWrite};
use crate::model::faults::Faults;
use crate::model::host::{Host, Message, Outgoing};
use causet::core::Millis;
use causet::core::id::writer::{Generation, Member};
use causet::core::sharding::map::ShardMap;

pub(crate) const TICK_MS: Millis = 40;
/// A peer counts as down after this long without a heartbeat.
pub(crate) const SILENCE_MS: Millis = 150;
const CLIENTS: usize = 5;
/// The wall time at the start of a run, in milliseconds since the Unix epoch.
const EPOCH_MS: u64 = 1_000_000;
/// A run injects faults for `FAULTS_MS`. The cluster must then converge within `QUIET_MS`.
const FAULTS_MS: Millis = 4_000;
const QUIET_MS: Millis = 3_000;
pub(crate) const FIRST_FAULT_MS: Millis = 300;

#[derive(Debug)]
pub(crate) enum Event {
    Message(usize, Message),
    Tick(usize, Generation),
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
    /// `None` stands for a node that is down.
    pub(crate) hosts: Vec<Option<Host>>,
    pub(crate) members: Vec<Member>,
    /// Each node's side of the current partition. Messages between different sides are dropped.
    pub(crate) partition: Vec<u32>,
    /// The cluster, 0 or 1, in which each node started.
    pub(crate) sides: Vec<u32>,
    /// The time at which the two separate clusters were joined, or `None` if they have not been.
    pub(crate) introduced_at: Option<Millis>,
    /// The milliseconds by which each node's wall clock is ahead.
    pub(crate) skew: Vec<u64>,
    /// The view and the shard map with which each node starts.
    pub(crate) startup: Vec<(Vec<Member>, ShardMap)>,
    pub(crate) clients: Vec<Client>,
    /// A copy of the client's state after each response so far. A client may go back to any of
    /// these copies.
    pub(crate) snapshots: Vec<Client>,
    pub(crate) writes: Vec<RecordedWrite>,
    pub(crate) quiet: bool,
    page_bytes: usize,
    is_tracing: bool,
    pub(crate) failures: BTreeMap<&'static str, String>,
    pub(crate) counts: BTreeMap<&'static str, u64>,
}

impl World {
    pub(crate) fn new(seed: u64, faults: Faults, is_tracing: bool) -> Self {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let nodes = rng.random_range(3..=6);
        let members: Vec<Member> = (1..=nodes)
            .map(|n| Member::new(format!("10.0.0.{n}:8090").parse().unwrap()))
            .collect();
        let startup = faults.settings(&members, &mut rng);
        let page_bytes = if rng.random_bool(0.5) { 400 } else { 1 << 20 };
        let mut world = Self {
            skew: (0..nodes).map(|_| rng.random_range(0..100)).collect(),
            rng,
            faults,
            now: 0,
            events: BTreeMap::new(),
            queue: BinaryHeap::new(),
            next: 0,
            hosts: (0..nodes).map(|_| None).collect(),
            members,
            partition: Faults::initial_sides(&startup),
            sides: Faults::initial_sides(&startup),
            introduced_at: None,
            startup,
            clients: vec![Client::default(); CLIENTS],
            snapshots: Vec::new(),
            writes: Vec::new(),
            quiet: false,
            page_bytes,
            is_tracing,
            failures: BTreeMap::new(),
            counts: BTreeMap::new(),
        };
        for node in 0..nodes {
            world.start(node);
        }
        world.schedule(5, Event::Request);
        world.schedule(FIRST_FAULT_MS, Event::Fault);
        world
    }

    pub(crate) fn run(&mut self) {
        while self.now < FAULTS_MS {
            self.step(self.now + 100);
            self.check_coverage();
        }
        self.quiet = true;
        self.trace(|| "QUIET".to_owned());
        self.partition.fill(0);
        for node in 0..self.hosts.len() {
            self.start(node);
        }
        if self.sides.contains(&1) {
            self.introduce();
        }
        self.step(FAULTS_MS + QUIET_MS);
        self.check_convergence();
    }

    pub(crate) fn step(&mut self, until: Millis) {
        while let Some(Reverse((at, id))) = self.queue.peek().copied() {
            if at > until {
                break;
            }
            self.queue.pop();
            self.now = at;
            if let Some(event) = self.events.remove(&id) {
                self.handle(event);
            }
        }
        self.now = until;
    }

    fn handle(&mut self, event: Event) {
        match event {
            Event::Message(to, message) => {
                let wall_ms = self.wall(to);
                if let Some(host) = &mut self.hosts[to] {
                    let renewals = host.renewals;
                    let members = host.cluster.members().count();
                    let sent = host.receive(message, self.now, wall_ms);
                    let renewed = host.renewals > renewals;
                    if renewed || host.cluster.members().count() != members {
                        self.find_lost(0);
                    }
                    if renewed {
                        self.count("renewals");
                        self.trace(|| format!("n{to} takes a later generation"));
                        let generation = self.hosts[to].as_ref().map(|host| host.generation);
                        self.schedule(1, Event::Tick(to, generation.unwrap_or_default()));
                    }
                    self.send(to, sent);
                }
            }
            Event::Tick(at, generation) => {
                let time = (self.now, self.wall(at));
                let host = self.hosts[at]
                    .as_mut()
                    .filter(|host| host.generation == generation);
                if let Some(host) = host {
                    let sent = host.tick(time.0, time.1);
                    self.send(at, sent);
                    self.schedule(TICK_MS, Event::Tick(at, generation));
                }
            }
            Event::Request if !self.quiet => {
                self.request();
                let pause = self.rng.random_range(1..=10);
                self.schedule(pause, Event::Request);
            }
            Event::Fault if !self.quiet => {
                self.fault();
                let pause = self.rng.random_range(60..360);
                self.schedule(pause, Event::Fault);
            }
            Event::Request | Event::Fault => {}
            Event::Start(node) => self.start(node),
            Event::Heal => {
                self.trace(|| "HEAL".to_owned());
                self.partition.fill(0);
            }
        }
    }

    pub(crate) fn schedule(&mut self, after: Millis, event: Event) {
        self.next += 1;
        self.queue.push(Reverse((self.now + after, self.next)));
        self.events.insert(self.next, event);
    }

    pub(crate) fn send(&mut self, from: usize, sent: Vec<Outgoing>) {
        for (to, message) in sent {
            let Some(to) = self.members.iter().position(|member| *member == to) else {
                continue;
            };
            if self.partition[from] != self.partition[to]
                || !self.quiet && self.rng.random_bool(0.06)
            {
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
                self.schedule(delay, Event::Message(to, message.clone()));
            }
        }
    }

    pub(crate) fn wall(&self, node: usize) -> u64 {
        EPOCH_MS + self.now + self.skew[node]
    }

    /// Starts an empty node at index `at`, unless one is running there.
    pub(crate) fn start(&mut self, at: usize) {
        if self.hosts[at].is_some() {
            return;
        }
        let generation = Generation::new(self.wall(at), self.rng.next_u64());
        self.trace(|| format!("START n{at} {generation}"));
        let (view, map) = self.startup[at].clone();
        let own = self.members[at];
        self.hosts[at] = Some(Host::start(
            own,
            generation,
            &view,
            map,
            self.page_bytes,
            self.now,
        ));
        if view != self.members {
            // The node cannot reach the writes that the other cluster made while it was down.
            self.find_lost(0);
        }
        self.schedule(1, Event::Tick(at, generation));
    }

    pub(crate) fn count(&mut self, event: &'static str) {
        *self.counts.entry(event).or_insert(0) += 1;
    }

    pub(crate) fn trace(&self, text: impl FnOnce() -> String) {
        if self.is_tracing {
            println!("{} {}", self.now, text());
        }
    }

    pub(crate) fn fail(&mut self, name: &'static str, text: &str) {
        self.trace(|| format!("!! {name}: {text}"));
        let now = self.now;
        self.failures
            .entry(name)
            .or_insert_with(|| format!("at {now}: {text}"));
    }
}
