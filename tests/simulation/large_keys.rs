//! Interrupts the repair of one large set by writes, deletes, expiry, cuts and restarts.
//!
//! Each patch changes a pair of members from both ends of the set, so a reader would notice a key
//! that is half repaired. The clocks agree, and the latest write therefore decides the final value.
//!
//! ```sh
//! CAUSET_SEEDS=5000..6000 cargo test --test simulation large_keys:: -- --nocapture
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use actix_web::test::TestRequest;
use causet_simulator::network::Route;
use rand::rngs::ChaCha8Rng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use serde_json::{Value, json};

use crate::cluster::{Cluster, run, until};

const PAIRS: u32 = 200;
/// The node that takes most writes, and never fails.
const HEALTHY: usize = 1;
const RETURNING: usize = 2;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Interruption {
    Patch(usize),
    Put(usize),
    Delete(usize),
    Expiry,
    Cut,
    Restart(usize),
}

use Interruption::{Cut, Delete, Expiry, Patch, Put, Restart};

/// A restart would lose the returning node's own writes, and a touch would miss them.
const MIXES: [&[Interruption]; 2] = [
    &[
        Patch(HEALTHY),
        Patch(RETURNING),
        Patch(RETURNING),
        Put(RETURNING),
        Delete(RETURNING),
        Cut,
        Restart(0),
    ],
    &[
        Patch(HEALTHY),
        Patch(HEALTHY),
        Put(HEALTHY),
        Delete(HEALTHY),
        Expiry,
        Cut,
        Restart(0),
        Restart(RETURNING),
    ],
];

async fn pass(ms: u64) {
    tokio::time::sleep(Duration::from_millis(ms)).await;
}

fn members_of(pairs: impl IntoIterator<Item = u32>) -> BTreeSet<String> {
    pairs
        .into_iter()
        .flat_map(|n| [format!("a{n}"), format!("z{n}")])
        .collect()
}

struct Scenario {
    cluster: Cluster,
    rng: ChaCha8Rng,
    expected: BTreeSet<String>,
}

impl Scenario {
    /// Returns at the start of the repair.
    async fn begin(seed: u64) -> Self {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let mut cluster = Cluster::unstarted(3, seed);
        // With a small budget, the others forget the node, and its repair is a full one.
        let is_forgotten = rng.random_bool(0.3);
        for at in 0..3 {
            cluster.settings[at].replication.batch_max_bytes = 2_000;
            if is_forgotten {
                cluster.settings[at].limits.tombstones_max = 20;
            }
            cluster.start_next();
        }
        cluster.set_routes(Route::with_round_trip_ms(6));
        pass(2_000).await;
        let mut it = Self {
            cluster,
            rng,
            expected: BTreeSet::new(),
        };
        if it.rng.random() {
            it.interrupt(Put(HEALTHY)).await;
        }
        it.patch(HEALTHY, "add", members_of(0..PAIRS / 4)).await;
        pass(100).await;
        it.cluster.isolate(RETURNING);
        it.patch(HEALTHY, "add", members_of(PAIRS / 4..PAIRS)).await;
        it.patch(HEALTHY, "remove", members_of((0..PAIRS).step_by(3)))
            .await;
        pass(if is_forgotten { 20_000 } else { 2_000 }).await;
        it.cluster.network.heal();
        until(30_000, "a repair within the key", async || {
            it.is_staging(RETURNING)
        })
        .await;
        it
    }

    fn is_staging(&self, at: usize) -> bool {
        self.cluster.nodes[at].handle().metrics().staged_cells.get() > 0
    }

    async fn write(&self, at: usize, request: TestRequest, body: Value) {
        pass(2).await;
        let (status, response) = self
            .cluster
            .send(at, request.uri("/kvs/set").set_json(body))
            .await;
        assert!(status < 300 || status == 404, "{response}");
    }

    async fn patch(&mut self, at: usize, verb: &str, members: BTreeSet<String>) {
        self.write(at, TestRequest::patch(), json!({verb: members}))
            .await;
        self.expected = if verb == "add" {
            &self.expected | &members
        } else {
            &self.expected - &members
        };
    }

    async fn interrupt(&mut self, interruption: Interruption) {
        let members = members_of([0; 3].map(|_| self.rng.random_range(0..PAIRS)));
        match interruption {
            Patch(at) => {
                let verb = if self.rng.random() { "add" } else { "remove" };
                self.patch(at, verb, members).await;
            }
            Put(at) => {
                self.write(at, TestRequest::put(), json!({"value": members}))
                    .await;
                self.expected = members;
            }
            Delete(at) => {
                self.write(at, TestRequest::delete(), json!({"force": true}))
                    .await;
                self.expected.clear();
            }
            Expiry => {
                self.write(HEALTHY, TestRequest::patch(), json!({"expire": 0.05}))
                    .await;
                pass(60).await;
                self.expected.clear();
            }
            Cut => {
                self.cluster.isolate(RETURNING);
                pass(self.rng.random_range(10..1_500)).await;
                self.cluster.network.heal();
            }
            Restart(at) => {
                self.cluster.crash(at);
                pass(self.rng.random_range(1..300)).await;
                self.cluster.restart(at);
            }
        }
    }

    /// Returns the set, after asserting that it has whole pairs. `None` while the node is starting.
    async fn read(&self, at: usize) -> Option<BTreeSet<String>> {
        let (status, response) = self
            .cluster
            .send(at, TestRequest::get().uri("/kvs/set"))
            .await;
        let set: BTreeSet<String> =
            serde_json::from_value(response["value"].clone()).unwrap_or_default();
        assert_eq!(
            set,
            members_of(set.iter().map(|it| it[1..].parse().unwrap()))
        );
        (status != 503).then_some(set)
    }

    async fn await_result(&self) {
        for at in 0..3 {
            let has_result = async || {
                pass(250).await;
                self.read(at).await.as_ref() == Some(&self.expected) && !self.is_staging(at)
            };
            until(60_000, "the latest value", has_result).await;
        }
        // A comparison of digests would hide a faulty repair by another one.
        assert_eq!(
            self.cluster
                .samples("causet_digest_mismatches_total")
                .iter()
                .sum::<u64>(),
            0
        );
    }
}

/// Returns the interruptions that have met a repair in progress.
async fn interrupted_repair(seed: u64) -> Vec<Interruption> {
    let mut scenario = Scenario::begin(seed).await;
    let mix = MIXES.choose(&mut scenario.rng).unwrap();
    let mut met = Vec::new();
    for _ in 0..scenario.rng.random_range(1..8) {
        pass(scenario.rng.random_range(0..300)).await;
        let interruption = *mix.choose(&mut scenario.rng).unwrap();
        met.extend(scenario.is_staging(RETURNING).then_some(interruption));
        scenario.interrupt(interruption).await;
        scenario.read(RETURNING).await;
    }
    scenario.await_result().await;
    met
}

#[test]
fn an_interrupted_repair_shows_whole_patches_and_ends_with_the_latest_value() {
    let mut counts = BTreeMap::<_, u32>::new();
    for seed in crate::seeds::chosen_or(0..30) {
        println!("seed {seed}");
        for interruption in run(interrupted_repair(seed)) {
            *counts.entry(interruption).or_default() += 1;
        }
    }
    println!("{counts:?}");
    assert!(MIXES.concat().iter().all(|it| counts.contains_key(it)));
}

#[test]
fn a_long_repair_continues_after_an_outage_of_its_link() {
    run(async {
        let mut scenario = Scenario::begin(1).await;
        scenario.cluster.isolate(RETURNING);
        scenario
            .patch(HEALTHY, "add", members_of(0..5 * PAIRS))
            .await;
        pass(2_000).await;
        scenario.cluster.network.heal();
        let cells = scenario.cluster.nodes[RETURNING]
            .handle()
            .metrics()
            .staged_cells
            .clone();
        until(30_000, "half of the repair", async || cells.get() > 1_200).await;
        scenario.cluster.isolate(RETURNING);
        pass(1_500).await;
        scenario.cluster.network.heal();
        let has_continued = async || {
            assert!(cells.get() > 1_200, "the repair began again");
            cells.get() > 1_500
        };
        until(30_000, "further fragments", has_continued).await;
        scenario.await_result().await;
    });
}
