//! What the simulated network knows, and what becomes of one message on it.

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
use crate::http::forward::Forwarder;
use crate::node::Node;

pub(super) struct State {
    pub(super) rng: ChaCha8Rng,
    pub(super) nodes: BTreeMap<Address, Rc<Node>>,
    /// One entrance for each life, so that its requests take turns.
    pub(super) forwarders: BTreeMap<Address, Rc<Forwarder>>,
    pub(super) weather: NetworkConditions,
    /// Ordered pairs between which nothing passes.
    pub(super) cut: BTreeSet<(Address, Address)>,
    /// Until when nothing moves at a node.
    pub(super) paused: BTreeMap<Address, Instant>,
    /// What every way from or to a node takes in addition.
    pub(super) slow: BTreeMap<Address, Duration>,
    /// Cut the next two nodes between which a join runs.
    pub(super) cut_next_join: bool,
    pub(super) began: Instant,
    pub(super) events: Xxh3,
    pub(super) count: u64,
    pub(super) tally: NetworkStats,
    /// How many lives of each node have begun.
    pub(super) generations: BTreeMap<Address, u64>,
    /// What each node has said in its last heartbeat.
    pub(super) heartbeats: BTreeMap<Address, Bytes>,
    /// Told of each end of a life.
    pub(super) ended: Rc<Notify>,
}

impl State {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            rng: ChaCha8Rng::seed_from_u64(seed),
            nodes: BTreeMap::new(),
            forwarders: BTreeMap::new(),
            weather: NetworkConditions::RELIABLE,
            cut: BTreeSet::new(),
            paused: BTreeMap::new(),
            slow: BTreeMap::new(),
            cut_next_join: false,
            began: Instant::now(),
            events: Xxh3::new(),
            count: 0,
            tally: NetworkStats::default(),
            generations: BTreeMap::new(),
            heartbeats: BTreeMap::new(),
            ended: Rc::default(),
        }
    }

    /// Takes note of a message and says how long it takes; `None` if it does not arrive.
    pub(super) fn pass(
        &mut self,
        from: Address,
        to: Address,
        what: &str,
        bytes: &[u8],
    ) -> Option<Duration> {
        let is_cut = self.cut.contains(&(from, to));
        let is_lost = self.rng.random_range(0..1_000) < self.weather.loss;
        let delay = self.delay(from, to);
        self.tally.sent += 1;
        self.tally.partitioned += u64::from(is_cut);
        self.tally.lost += u64::from(is_lost && !is_cut);
        let passes = !is_cut && !is_lost;
        self.note(from, to, what, bytes, passes);
        passes.then_some(delay)
    }

    fn delay(&mut self, from: Address, to: Address) -> Duration {
        let NetworkConditions {
            delay_min_us,
            delay_max_us,
            stragglers,
            ..
        } = self.weather;
        let mut delay = self.rng.random_range(delay_min_us..=delay_max_us);
        if self.rng.random_range(0..1_000) < stragglers {
            delay *= self.rng.random_range(2..100);
        }
        let slow = |node| self.slow.get(&node).copied().unwrap_or_default();
        Duration::from_micros(delay) + slow(from) + slow(to)
    }

    fn note(&mut self, from: Address, to: Address, what: &str, bytes: &[u8], passes: bool) {
        let at = self.began.elapsed().as_micros();
        let event = (at, from, to, what, passes, bytes);
        log::trace!("{event:?}");
        event.hash(&mut self.events);
        self.count += 1;
    }

    pub(super) fn cut_join(&mut self, from: Address, to: Address) {
        if std::mem::take(&mut self.cut_next_join) {
            self.tally.repairs_interrupted += 1;
            self.cut.insert((from, to));
            self.cut.insert((to, from));
        }
    }
}
