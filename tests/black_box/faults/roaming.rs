//! Clients that move between replicas never miss a dependency, even during crashes and partitions
//! (contract §2).
//!
//! Each value records its client, its sequence number among that client's writes, and the writes
//! that the client knew of ([`Knowledge`]). A client that reads the value then knows of those
//! writes too. Once a client knows of a write to a key, a read must find that key. The read also
//! must not return an older write from the same writing client.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::Duration;

use serde_json::{Value, json};

use crate::support::outages::LONG_TIMEOUT;
use crate::support::requests::{get, put};
use crate::support::waiting::{SetOnDrop, sleep};
use crate::support::{
    Cluster, Connection, Endpoint, Metadata, Replica, Request, Response, TIMEOUT, until,
};

const KEYS: u64 = 5;
const CLIENTS: usize = 4;

/// Settings under which a fault of a second breaks the links, and a shorter one does not.
const FRAGILE_LINKS: &[(&str, &str)] = &[("link-break-ms", "500"), ("settle-ms", "300")];

/// For each key and each writing client, the sequence number of the latest known write.
type Knowledge = BTreeMap<String, BTreeMap<String, u64>>;

/// A deterministic random number generator: the upper bits of Knuth's MMIX generator.
struct Rng(u64);

impl Rng {
    fn below(&mut self, bound: u64) -> u64 {
        let next = self.0.wrapping_mul(6_364_136_223_846_793_005);
        self.0 = next.wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) % bound
    }
}

/// The number of values that all clients have read and checked.
#[derive(Default)]
struct CheckedReads(AtomicU64);

impl CheckedReads {
    /// Waits until the clients have checked `count` more values.
    #[track_caller]
    fn await_more(&self, count: u64) {
        let goal = self.0.load(Ordering::Relaxed) + count;
        until(LONG_TIMEOUT, "the clients read values", || {
            self.0.load(Ordering::Relaxed) >= goal
        });
    }
}

/// A client with its metadata. It also records the writes that it knows of, to check its reads
/// against them.
struct Client<'a> {
    name: String,
    endpoints: &'a [Endpoint],
    rng: Rng,
    writes: u64,
    metadata: Metadata,
    known: Knowledge,
    reads: &'a CheckedReads,
    refused_in_a_row: u32,
}

impl<'a> Client<'a> {
    fn new(number: usize, endpoints: &'a [Endpoint], reads: &'a CheckedReads) -> Self {
        Self {
            name: format!("c{number}"),
            endpoints,
            rng: Rng(u64::try_from(number).unwrap() + 1),
            writes: 0,
            metadata: Metadata::none(),
            known: Knowledge::new(),
            reads,
            refused_in_a_row: 0,
        }
    }

    /// Reads or writes a random key at a random replica. After more than ten refusals in a row the
    /// client starts a new session, because its dependencies may have been lost in a crash.
    fn step(&mut self) {
        let key = format!("k{}", self.rng.below(KEYS));
        let served = if self.rng.below(2) == 0 {
            self.write(&key)
        } else {
            self.read(&key)
        };
        self.refused_in_a_row = if served { 0 } else { self.refused_in_a_row + 1 };
        if self.refused_in_a_row > 10 {
            self.metadata = Metadata::none();
            self.known = Knowledge::new();
        }
    }

    /// Sends the request to a random replica. Returns `None` if that replica is unreachable or
    /// returns 503.
    fn request(&mut self, request: Request) -> Option<Response> {
        let replicas = u64::try_from(self.endpoints.len()).unwrap();
        let chosen = usize::try_from(self.rng.below(replicas)).unwrap();
        let mut connection = Connection::open(&self.endpoints[chosen]).ok()?;
        let response = connection
            .request(&request.header("Prefer", "wait=1"))
            .ok()?;
        if response.status == 503 {
            return None;
        }
        if !response.json()["lost"].is_null() {
            // Some of the writes that this client has seen were lost in a crash.
            self.known.clear();
        }
        Some(response)
    }

    fn write(&mut self, key: &str) -> bool {
        // A write without a response may still have been applied, so its number is never reused.
        self.writes += 1;
        let value = json!({"by": self.name, "number": self.writes, "known": self.known});
        let Some(response) = self.request(put(key, &value.to_string(), &self.metadata)) else {
            return false;
        };
        assert!([200, 201].contains(&response.status), "{response:?}");
        self.metadata = response.metadata();
        let writers = self.known.entry(key.to_owned()).or_default();
        writers.insert(self.name.clone(), self.writes);
        true
    }

    fn read(&mut self, key: &str) -> bool {
        let Some(response) = self.request(get(key, &self.metadata)) else {
            return false;
        };
        let known = self.known.get(key).cloned().unwrap_or_default();
        if response.status == 404 {
            assert!(
                known.is_empty(),
                "{key} is absent, but the client knows {known:?}"
            );
            return true;
        }
        let json = response.expect_status(200).json();
        self.learn(key, &json["value"], &known);
        self.metadata = Metadata::raw(json["causal-metadata"].to_string());
        self.reads.0.fetch_add(1, Ordering::Relaxed);
        true
    }

    fn learn(&mut self, key: &str, value: &Value, known: &BTreeMap<String, u64>) {
        let writer = value["by"].as_str().unwrap().to_owned();
        let number = value["number"].as_u64().unwrap();
        let before = known.get(&writer).copied().unwrap_or(0);
        let client = &self.name;
        assert!(
            number >= before,
            "{client} read {key} = {value}, knowing {known:?}"
        );
        let writers_knowledge: Knowledge = serde_json::from_value(value["known"].clone()).unwrap();
        for (key, writers) in writers_knowledge {
            for (writer, number) in writers {
                self.record(&key, &writer, number);
            }
        }
        self.record(key, &writer, number);
    }

    fn record(&mut self, key: &str, writer: &str, number: u64) {
        let writers = self.known.entry(key.to_owned()).or_default();
        let known = writers.entry(writer.to_owned()).or_default();
        *known = number.max(*known);
    }
}

/// Runs the clients until `disturb` returns, and then waits until the replicas converge.
fn roam(cluster: &mut Cluster, disturb: impl FnOnce(&mut Cluster, &CheckedReads)) {
    let endpoints: Vec<_> = cluster.iter().map(Replica::endpoint).collect();
    let reads = CheckedReads::default();
    let stop = AtomicBool::new(false);
    thread::scope(|scope| {
        let _stop = SetOnDrop(&stop);
        for number in 0..CLIENTS {
            let mut client = Client::new(number, &endpoints, &reads);
            let stop = &stop;
            scope.spawn(move || {
                while !stop.load(Ordering::SeqCst) {
                    client.step();
                }
            });
        }
        reads.await_more(50);
        disturb(cluster, &reads);
    });
    cluster.await_convergence(TIMEOUT);
}

#[test]
fn roaming_clients_never_miss_what_they_depend_on() {
    roam(&mut Cluster::start(3), |_, reads| reads.await_more(500));
}

#[test]
fn roaming_clients_never_miss_what_they_depend_on_while_replicas_crash() {
    roam(&mut Cluster::start(3), |cluster, reads| {
        for crashed in [2, 1, 0, 2, 1] {
            cluster[crashed].kill();
            reads.await_more(20);
            cluster[crashed].rejoin();
            cluster[crashed].await_ready();
            reads.await_more(50);
        }
    });
}

#[test]
fn roaming_clients_never_miss_what_they_depend_on_while_replicas_freeze() {
    let mut cluster = Cluster::with_settings(3, FRAGILE_LINKS);
    roam(&mut cluster, |cluster, reads| {
        // The last pause is long enough for the replica to leave the views.
        for (frozen, ms) in [(0, 300), (1, 900), (2, 2_000)] {
            cluster[frozen].freeze();
            sleep(Duration::from_millis(ms));
            cluster[frozen].thaw();
            reads.await_more(50);
        }
    });
}

#[test]
fn roaming_clients_never_miss_what_they_depend_on_during_partitions() {
    let (mut cluster, proxy) = Cluster::with_proxy_and_settings(3, FRAGILE_LINKS);
    roam(&mut cluster, |_, reads| {
        for ms in [200, 700, 1_200, 100] {
            proxy.partition();
            sleep(Duration::from_millis(ms));
            proxy.heal();
            reads.await_more(50);
        }
    });
}
