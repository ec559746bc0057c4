//! A site reads its own writes while it repairs after an outage, however near the other site is.
//!
//! A site that has restarted first catches up for at most 10 s, and then serves during the rest of
//! its repair. A repair brings one slot after another. A client that reads a repaired slot makes
//! its whole site depend on writes that the other slots lack, and only the other site has those.

use std::time::Duration;

use causet::core::redis::election::LAST_RESORT_MS;
use causet::core::redis::home::Scope;
use causet_simulator::homes::Deployment;
use futures::future::{join_all, join4};
use rand::rngs::ChaCha8Rng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use tokio::time::Instant;

use super::{Layout, Sites, layout, sleep_ms};
use crate::cluster::{run, until};

const EAST: [usize; 2] = [0, 1];
const WEST: [usize; 2] = [2, 3];
const MISSED_KEYS: usize = 200;
const COUNTERS: usize = 50;
const SETS: usize = 7;
/// In virtual time, like all times here.
const TRAFFIC_TIME: Duration = Duration::from_secs(30);

/// An outage in the west, and the traffic after it.
#[derive(Debug, Clone, Copy)]
struct Outage {
    seed: u64,
    round_trip_ms: u64,
    shards: Option<u8>,
    /// The nodes that crash, in the order of their return. Without any, the sites are cut.
    crashed: &'static [usize],
    /// The time between the starts of two nodes.
    stagger_ms: u64,
    is_forgotten: bool,
    /// The number of the west's keys that the east has not got before the outage.
    unsent_keys: usize,
    repair_bytes_per_s: u64,
    /// The nodes of the west that have clients.
    served: &'static [usize],
    /// True if those clients also use a global lock, and tokens from the east.
    has_visitors: bool,
    /// True if a node without clients restarts once the west has caught up.
    restarts_idle_node: bool,
}

impl Outage {
    /// The west returns beside the east, and each lacks writes of the other for over 10 s.
    const NEARBY: Self = Self {
        seed: 0,
        round_trip_ms: 0,
        shards: None,
        crashed: &WEST,
        stagger_ms: 0,
        is_forgotten: false,
        unsent_keys: 160,
        repair_bytes_per_s: 10_000,
        served: &WEST,
        has_visitors: false,
        restarts_idle_node: false,
    };

    fn from_seed(seed: u64) -> Self {
        fn draw<T: Copy>(rng: &mut ChaCha8Rng, values: &[T]) -> T {
            *values.choose(rng).unwrap()
        }
        let rng = &mut ChaCha8Rng::seed_from_u64(seed);
        Self {
            seed,
            round_trip_ms: draw(rng, &[0, 0, 2, 20, 80]),
            shards: draw(rng, &[None, Some(2)]),
            crashed: draw(rng, &[&WEST[..], &WEST, &[3, 2], &[2], &[3], &[]]),
            stagger_ms: draw(rng, &[0, 0, 300, 1_500, 2_500, 4_000]),
            is_forgotten: rng.random_ratio(2, 3),
            unsent_keys: draw(rng, &[0, 40, 160]),
            repair_bytes_per_s: draw(rng, &[10_000, 30_000, 150_000]),
            served: draw(rng, &[&WEST[..], &[2], &[3]]),
            has_visitors: rng.random(),
            restarts_idle_node: rng.random(),
        }
    }

    fn check(self) {
        run(async move {
            let sites = self.deploy().await;
            self.begin(&sites).await;
            self.end(&sites).await;
            let traffic = Traffic {
                outage: self,
                sites: &sites,
                began: Instant::now(),
            };
            traffic.run().await;
        });
    }

    async fn deploy(self) -> Sites {
        let layout = Layout {
            round_trip_ms: self.round_trip_ms,
            shards: self.shards,
            ..layout(&[2, 2])
        };
        let mut deployment = Deployment::new(&layout, self.seed);
        for settings in deployment.settings.iter_mut().filter(|_| self.is_forgotten) {
            settings.membership.forget_after_ms = 4_000;
        }
        Sites::started(deployment).await
    }

    async fn begin(self, sites: &Sites) {
        sites.separate(&EAST, &WEST);
        fill(sites, 2, "unsent", self.unsent_keys).await;
        sleep_ms(1_500).await;
        for &node in self.crashed {
            sites.crash(node, false);
            sites.network.heal();
        }
        sleep_ms(15_000).await;
        let survivor = WEST.into_iter().find(|it| !self.crashed.contains(it));
        let writer = survivor.filter(|_| !self.crashed.is_empty()).unwrap_or(0);
        fill(sites, writer, "missed", MISSED_KEYS).await;
        sleep_ms(5_000).await;
    }

    async fn end(self, sites: &Sites) {
        sites
            .network
            .slow_down_copies(Some(self.repair_bytes_per_s));
        sites.network.heal();
        for (index, &node) in self.crashed.iter().enumerate() {
            if index > 0 {
                sleep_ms(self.stagger_ms).await;
            }
            sites.start(node);
        }
    }
}

async fn fill(sites: &Sites, node: usize, prefix: &str, keys: usize) {
    for key in 0..keys {
        let command = format!("SET {prefix}{key} {}", "x".repeat(900));
        assert_eq!(sites.call(node, &command).await, "OK");
    }
}

/// The clients of both sites, from the end of an outage until well after its repairs.
struct Traffic<'a> {
    outage: Outage,
    sites: &'a Sites,
    began: Instant,
}

impl Traffic<'_> {
    async fn run(&self) {
        let served = self.outage.served;
        let visited = served.iter().filter(|_| self.outage.has_visitors);
        join4(
            join_all([&EAST[..], served].map(|it| self.add_members(it))),
            join_all([&EAST[..], served].map(|it| self.count_and_browse(it))),
            join_all(visited.map(|it| self.visit(*it))),
            self.restart_idle_node(),
        )
        .await;
    }

    /// Waits until the site of `node` serves.
    async fn await_home(&self, node: usize) {
        until(LAST_RESORT_MS + 3_000, "a home", async || {
            self.sites.home(node, Scope::Site).is_some()
        })
        .await;
    }

    /// Numbers the requests of one client, until the end.
    fn requests(&self) -> impl Iterator<Item = usize> {
        (1..).take_while(|_| self.began.elapsed() < TRAFFIC_TIME)
    }

    async fn expect(&self, node: usize, pipeline: &str, replies: &str) {
        assert_eq!(
            self.sites.call(node, pipeline).await,
            replies,
            "{pipeline} at n{node}, {:?} after {:?}",
            self.began.elapsed(),
            self.outage
        );
    }

    async fn add_members(&self, nodes: &[usize]) {
        self.await_home(nodes[0]).await;
        for number in self.requests() {
            let key = format!("members{}:{}", nodes[0], number % SETS);
            let transaction = format!("MULTI; ZADD {key} 1 {number}; ZCARD {key}; EXEC");
            let replies = format!("OK; QUEUED; QUEUED; [1 {}]", number.div_ceil(SETS));
            self.expect(nodes[number % nodes.len()], &transaction, &replies)
                .await;
            sleep_ms(20).await;
        }
    }

    /// Counts in many slots, and reads keys that bring dependencies on the outage's writes.
    async fn count_and_browse(&self, nodes: &[usize]) {
        self.await_home(nodes[0]).await;
        for number in self.requests() {
            let node = nodes[number % nodes.len()];
            self.expect(node, &format!("GET absent{number}"), "nil")
                .await;
            let read = format!("GET missed{}", number % MISSED_KEYS);
            let reply = self.sites.code(node, &read).await;
            assert!(!reply.starts_with('-'), "{reply} after {:?}", self.outage);
            let increment = format!("INCR n{}:{}", nodes[0], number % COUNTERS);
            self.expect(node, &increment, &number.div_ceil(COUNTERS).to_string())
                .await;
            sleep_ms(20).await;
        }
    }

    /// These commands may fail until the repair ends, but must not disturb the others.
    async fn visit(&self, node: usize) {
        for _ in self.requests() {
            let token = self.sites.call(0, "CAUSET.TOKEN").await;
            let pipeline = format!("CAUSET.AWAIT {token} 20; SET global:lock a NX PX 100");
            self.sites.call(node, &pipeline).await;
            sleep_ms(30).await;
        }
    }

    /// Restarts the node as soon as the west has caught up, as a rolling update does.
    async fn restart_idle_node(&self) {
        let idle = WEST.into_iter().find(|it| !self.outage.served.contains(it));
        // After a cut, the check for catching up has long passed.
        let is_due = self.outage.restarts_idle_node && !self.outage.crashed.is_empty();
        let Some(idle) = idle.filter(|_| is_due) else {
            return;
        };
        for node in WEST {
            until(120_000, "catch-up", async || {
                self.sites.has_caught_up(node).await
            })
            .await;
        }
        self.sites.stop(idle).await;
        self.sites.start(idle);
    }
}

/// Only one node of the west has clients. The other is the home, and stops.
#[test]
fn a_node_that_has_caught_up_after_a_long_repair_can_take_the_home_over() {
    Outage {
        round_trip_ms: 80,
        stagger_ms: 1_500,
        is_forgotten: true,
        served: &[3],
        restarts_idle_node: true,
        ..Outage::NEARBY
    }
    .check();
}

/// The site reads an absent key in a repaired slot, and so depends on the east's GC horizon.
#[test]
fn a_forgotten_site_with_shards_refuses_no_plain_command() {
    Outage {
        seed: 15,
        round_trip_ms: 2,
        shards: Some(2),
        is_forgotten: true,
        unsent_keys: 40,
        restarts_idle_node: true,
        ..Outage::NEARBY
    }
    .check();
}

mod long {
    use super::*;

    #[test]
    #[ignore = "second tier"]
    fn more_sites_read_their_writes_after_an_outage() {
        for seed in crate::seeds::chosen_or(0..10) {
            Outage::from_seed(seed).check();
        }
    }

    #[test]
    #[ignore = "second tier"]
    fn a_site_that_returns_beside_a_nearby_one_counts_exactly() {
        Outage::NEARBY.check();
    }

    /// The home forwards to the east until the west's owner of the other shard has repaired a slot.
    #[test]
    #[ignore = "second tier"]
    fn a_site_with_shards_keeps_reading_the_writes_that_it_has_made_at_the_other() {
        for (is_forgotten, stagger_ms) in [(true, 0), (false, 1_576)] {
            Outage {
                seed: 2_048,
                round_trip_ms: 2,
                shards: Some(2),
                stagger_ms,
                is_forgotten,
                unsent_keys: 40,
                repair_bytes_per_s: 12_000,
                ..Outage::NEARBY
            }
            .check();
        }
    }
}
