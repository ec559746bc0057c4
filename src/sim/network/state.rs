//! Holds the state of the simulated network, and decides whether to delay or drop each message.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::Hash;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use rand::rngs::ChaCha8Rng;
use rand::{RngExt, SeedableRng};
use tokio::sync::Notify;
use tokio::time::Instant;
use xxhash_rust::xxh3::Xxh3;

use super::{NetworkConditions, NetworkStats};
use crate::core::id::Address;
use crate::node::Node;
use crate::service::Router;

pub(super) struct NetworkState {
    pub(super) rng: ChaCha8Rng,
    pub(super) nodes: BTreeMap<Address, Rc<Node>>,
    /// The request router of each node. A router lives as long as its process, because it remembers
    /// which owner of a shard gets the next forwarded request.
    pub(super) routers: BTreeMap<Address, Rc<Router>>,
    pub(super) conditions: NetworkConditions,
    /// The (sender, receiver) pairs whose messages are dropped.
    pub(super) blocked: BTreeSet<(Address, Address)>,
    /// The time at which each paused node resumes.
    pub(super) paused_until: BTreeMap<Address, Instant>,
    /// The delay added to each message to or from a node.
    pub(super) extra_delay: BTreeMap<Address, Duration>,
    /// If true, the network interrupts the next repair by blocking the link that it uses.
    pub(super) interrupt_next_repair: bool,
    pub(super) started: Instant,
    pub(super) event_hash: Xxh3,
    pub(super) event_count: u64,
    pub(super) stats: NetworkStats,
    /// The number of processes started so far at each address.
    pub(super) generations: BTreeMap<Address, u64>,
    /// The last heartbeat that each node sent, encoded.
    pub(super) heartbeats: BTreeMap<Address, Bytes>,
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
            blocked: BTreeSet::new(),
            paused_until: BTreeMap::new(),
            extra_delay: BTreeMap::new(),
            interrupt_next_repair: false,
            started: Instant::now(),
            event_hash: Xxh3::new(),
            event_count: 0,
            stats: NetworkStats::default(),
            generations: BTreeMap::new(),
            heartbeats: BTreeMap::new(),
            node_stopped: Rc::default(),
        }
    }

    /// Records a message and returns its delay, or `None` if it is dropped.
    pub(super) fn transmit(
        &mut self,
        from: Address,
        to: Address,
        kind: &str,
        bytes: &[u8],
    ) -> Option<Duration> {
        let is_blocked = self.blocked.contains(&(from, to));
        let is_lost = self.rng.random_range(0..1_000) < self.conditions.loss_permille;
        let delay = self.delay(from, to);
        self.stats.sent += 1;
        self.stats.partitioned += u64::from(is_blocked);
        self.stats.lost += u64::from(is_lost && !is_blocked);
        let arrives = !is_blocked && !is_lost;
        self.record(from, to, kind, bytes, arrives);
        arrives.then_some(delay)
    }

    fn delay(&mut self, from: Address, to: Address) -> Duration {
        let NetworkConditions {
            delay_min_us,
            delay_max_us,
            straggler_permille,
            ..
        } = self.conditions;
        let mut delay = self.rng.random_range(delay_min_us..=delay_max_us);
        if self.rng.random_range(0..1_000) < straggler_permille {
            delay *= self.rng.random_range(2..100);
        }
        let extra_delay = |node| self.extra_delay.get(&node).copied().unwrap_or_default();
        Duration::from_micros(delay) + extra_delay(from) + extra_delay(to)
    }

    fn record(&mut self, from: Address, to: Address, kind: &str, bytes: &[u8], arrives: bool) {
        let at = self.started.elapsed().as_micros();
        let event = (at, from, to, kind, arrives, bytes);
        log::trace!("{event:?}");
        event.hash(&mut self.event_hash);
        self.event_count += 1;
    }

    pub(super) fn interrupt_repair_if_armed(&mut self, from: Address, to: Address) {
        if std::mem::take(&mut self.interrupt_next_repair) {
            self.stats.repairs_interrupted += 1;
            self.blocked.insert((from, to));
            self.blocked.insert((to, from));
        }
    }
}
