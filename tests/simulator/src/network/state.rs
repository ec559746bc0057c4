//! Holds the state of the simulated network, and decides the delay and loss of each transmission.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::hash::Hash;
use std::rc::Rc;
use std::time::Duration;

use causet::core::id::Address;
use causet::node::Node;
use causet::service::Router;
use rand::rngs::ChaCha8Rng;
use rand::{RngExt, SeedableRng};
use tokio::sync::Notify;
use tokio::time::Instant;
use xxhash_rust::xxh3::Xxh3;

use super::meter::Observations;
use super::route::{PACKET_BYTES, Route};
use super::segment::{Schedule, Segment};
use super::socket::{SharedSocketPair, Socket, SocketPair};
use super::{NetworkConditions, NetworkStats};
use crate::transcript::Transcript;

/// The retransmission timeout exceeds the round trip by this much, as on Linux.
const RETRANSMISSION_MARGIN: Duration = Duration::from_millis(200);
/// A segment arrives after at most this many losses.
const RETRANSMISSIONS_MAX: u32 = 4;

pub(super) struct NetworkState {
    pub(super) rng: ChaCha8Rng,
    pub(super) nodes: BTreeMap<Address, Rc<Node>>,
    /// The request router of each node. A router lives as long as its process, because it remembers
    /// which owner of a shard gets the next forwarded request.
    pub(super) routers: BTreeMap<Address, Rc<Router>>,
    pub(super) conditions: NetworkConditions,
    /// The routes that differ from the default, by (sender, receiver).
    pub(super) routes: BTreeMap<(Address, Address), Route>,
    /// The time until which each route of limited bandwidth is occupied.
    busy_until: BTreeMap<(Address, Address), Instant>,
    /// The connections that can still deliver bytes, by serial number.
    pub(super) connections: BTreeMap<u64, SharedSocketPair>,
    /// When the last bytes of a call's response arrived, by (sender, receiver).
    pub(super) response_bytes: BTreeMap<(Address, Address), Instant>,
    /// The hosts that have lost power and have not started a process since.
    pub(super) powered_off: BTreeSet<Address>,
    /// The (sender, receiver) pairs between which nothing passes.
    pub(super) blocked: BTreeSet<(Address, Address)>,
    /// The groups of nodes that are separated from all others.
    pub(super) cut_off: BTreeSet<Vec<Address>>,
    /// The rate at which a node produces a repair page; `None` if that takes no time.
    pub(super) copy_bytes_per_s: Option<u64>,
    /// The time at which each paused node resumes.
    pub(super) paused_until: BTreeMap<Address, Instant>,
    /// The delay added to each message to or from a node.
    pub(super) extra_delay: BTreeMap<Address, Duration>,
    /// If true, the network interrupts the next repair by blocking the link that it uses.
    pub(super) interrupt_next_repair: bool,
    pub(super) started: Instant,
    pub(super) event_hash: Xxh3,
    pub(super) event_count: u64,
    pub(super) transcript: Transcript,
    pub(super) stats: NetworkStats,
    /// The number of processes started so far at each address.
    pub(super) generations: BTreeMap<Address, u64>,
    pub(super) observations: Observations,
    /// Notified whenever a node is detached.
    pub(super) node_stopped: Rc<Notify>,
}

impl NetworkState {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            rng: ChaCha8Rng::seed_from_u64(seed),
            nodes: BTreeMap::new(),
            routers: BTreeMap::new(),
            conditions: NetworkConditions::RELIABLE,
            routes: BTreeMap::new(),
            busy_until: BTreeMap::new(),
            connections: BTreeMap::new(),
            response_bytes: BTreeMap::new(),
            powered_off: BTreeSet::new(),
            blocked: BTreeSet::new(),
            cut_off: BTreeSet::new(),
            copy_bytes_per_s: None,
            paused_until: BTreeMap::new(),
            extra_delay: BTreeMap::new(),
            interrupt_next_repair: false,
            started: Instant::now(),
            event_hash: Xxh3::new(),
            event_count: 0,
            transcript: Transcript::new(),
            stats: NetworkStats::default(),
            generations: BTreeMap::new(),
            observations: Observations::default(),
            node_stopped: Rc::default(),
        }
    }

    pub(super) fn route(&self, from: Address, to: Address) -> Route {
        self.routes.get(&(from, to)).copied().unwrap_or_default()
    }

    /// Returns the time at which `node` resumes, if it is paused.
    pub(super) fn hold_if_paused(&mut self, node: Address) -> Option<Instant> {
        let resumes = self.paused_until.get(&node).copied();
        let resumes = resumes.filter(|resumes| *resumes > Instant::now());
        self.stats.held += u64::from(resumes.is_some());
        resumes
    }

    /// True if the route is blocked. Records the failed attempt to use it.
    pub(super) fn hold_if_blocked(&mut self, from: Address, to: Address, kind: &str) -> bool {
        let separates = |group: &Vec<Address>| group.contains(&from) != group.contains(&to);
        let is_blocked = self.blocked.contains(&(from, to)) || self.cut_off.iter().any(separates);
        if is_blocked {
            self.stats.partitioned += 1;
            self.record((from, to, kind, "blocked"));
        }
        is_blocked
    }

    /// True if the network drops a whole request or response.
    pub(super) fn roll_drop(&mut self, from: Address, to: Address, kind: &str) -> bool {
        let is_dropped = self.roll(self.conditions.loss_permille);
        if is_dropped {
            self.stats.lost += 1;
            self.record((from, to, kind, "dropped"));
        }
        is_dropped
    }

    pub(super) fn roll_duplicate(&mut self) -> bool {
        let twice = self.roll(self.conditions.duplicate_permille);
        self.stats.duplicated += u64::from(twice);
        twice
    }

    pub(super) fn roll(&mut self, permille: u32) -> bool {
        permille > 0 && self.rng.random_range(0..1_000) < permille
    }

    /// Sends a packet that is not retransmitted. Returns its delay, or `None` if it is dropped.
    pub(super) fn transmit_packet(
        &mut self,
        from: Address,
        to: Address,
        kind: &str,
    ) -> Option<Duration> {
        if self.hold_if_blocked(from, to, kind) {
            return None;
        }
        let is_lost = self.roll(self.loss_permille(from, to));
        self.stats.sent += 1;
        self.stats.lost += u64::from(is_lost);
        self.record((from, to, kind, is_lost));
        (!is_lost).then(|| self.delay(from, to))
    }

    /// Sends a segment after the earlier segments of all connections on its route.
    pub(super) fn transmit(
        &mut self,
        from: Address,
        to: Address,
        kind: &str,
        segment: &Segment,
    ) -> Schedule {
        let route = self.route(from, to);
        let mut departure = Instant::now();
        if route.kbit_per_s.is_some() {
            let busy_until = self.busy_until.entry((from, to)).or_insert(departure);
            departure = departure.max(*busy_until) + route.transmission_time(segment.len());
            *busy_until = departure;
        }
        let retransmissions = self.retransmission_delay(from, to, segment.len());
        self.stats.sent += 1;
        self.stats.bytes += segment.len() as u64;
        self.record((from, to, kind, segment));
        Schedule {
            departure,
            arrival: departure + retransmissions + self.delay(from, to),
            is_retransmitted: !retransmissions.is_zero(),
        }
    }

    /// Decides how often a segment is lost, and returns the resulting delay. The timeout doubles
    /// with each loss.
    fn retransmission_delay(&mut self, from: Address, to: Address, bytes: usize) -> Duration {
        let permille = self.loss_permille(from, to);
        let packets = u32::try_from(bytes / PACKET_BYTES + 1).unwrap_or(u32::MAX);
        let mut chance = permille.saturating_mul(packets);
        let mut losses = 0;
        while losses < RETRANSMISSIONS_MAX && self.roll(chance) {
            chance = permille;
            losses += 1;
        }
        if losses == 0 {
            return Duration::ZERO;
        }
        self.stats.lost += 1;
        self.retransmission_timeout(from, to) * ((1 << losses) - 1)
    }

    pub(super) fn retransmission_timeout(&self, from: Address, to: Address) -> Duration {
        RETRANSMISSION_MARGIN + self.fixed_delay(from, to) + self.fixed_delay(to, from)
    }

    fn loss_permille(&self, from: Address, to: Address) -> u32 {
        self.conditions.loss_permille + self.route(from, to).loss_permille
    }

    fn fixed_delay(&self, from: Address, to: Address) -> Duration {
        let extra_delay = |node| self.extra_delay.get(&node).copied().unwrap_or_default();
        Duration::from_micros(self.route(from, to).delay_us) + extra_delay(from) + extra_delay(to)
    }

    fn delay(&mut self, from: Address, to: Address) -> Duration {
        let min_us = self.conditions.delay_min_us;
        let max_us = self.conditions.delay_max_us;
        let mut delay_us = self.rng.random_range(min_us..=max_us);
        if self.roll(self.conditions.straggler_permille) {
            delay_us *= self.rng.random_range(2..100);
        }
        let jitter_us = self.route(from, to).jitter_us;
        delay_us += self.rng.random_range(0..=jitter_us);
        Duration::from_micros(delay_us) + self.fixed_delay(from, to)
    }

    fn record(&mut self, event: impl Hash + fmt::Debug) {
        let event = (self.started.elapsed().as_micros(), event);
        log::trace!("{event:?}");
        event.hash(&mut self.event_hash);
        self.event_count += 1;
    }

    /// Applies `change` to each socket of the host at `address`.
    pub(super) fn change_sockets(&self, address: Address, change: fn(&mut Socket)) {
        for connection in self.connections.values() {
            let mut pair = connection.lock();
            if let Some(socket) = pair.sockets.iter_mut().find(|it| it.address == address) {
                change(socket);
                pair.wake_carrier();
            }
        }
    }

    /// Applies `change` to each connection between two nodes. Returns the number of connections.
    pub(super) fn change_connections(
        &self,
        one: Address,
        other: Address,
        change: fn(&mut SocketPair),
    ) -> u64 {
        let mut count = 0;
        for connection in self.connections.values() {
            let mut pair = connection.lock();
            let ends = (pair.sockets[0].address, pair.sockets[1].address);
            if ends == (one, other) || ends == (other, one) {
                change(&mut pair);
                pair.wake_carrier();
                count += 1;
            }
        }
        count
    }

    pub(super) fn interrupt_repair_if_armed(&mut self, from: Address, to: Address) {
        if std::mem::take(&mut self.interrupt_next_repair) {
            self.stats.repairs_interrupted += 1;
            self.blocked.insert((from, to));
            self.blocked.insert((to, from));
        }
    }
}
