//! Clients that move between replicas never miss a dependency, even during crashes and partitions
//! (contract §2).
//!
//! Each value records its client, its sequence number among that client's writes, and the writes
//! that the client knew of ([`Knowledge`]). A client that reads the value then knows of those
//! writes too. Once a client knows of a write to a key, a read must find that key. The read also
//! must not return an older write from the same writing client.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use serde_json::{Value, json};

use crate::support::requests::{get, put};
use crate::support::waiting::sleep;
use crate::support::{
    Cluster, Connection, Endpoint, Metadata, Replica, Request, Response, TIMEOUT, slots,
};

const KEYS: u64 = 5;
const CLIENTS: usize = 4;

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

/// A client with its metadata. It also records the writes that it knows of, to check its reads
/// against them.
struct Client<'a> {
    name: String,
    endpoints: &'a [Endpoint],
    rng: Rng,
    writes: u64,
    metadata: Metadata,
    known: Knowledge,
    reads: u64,
    refused_in_a_row: u32,
}

impl<'a> Client<'a> {
    fn new(number: usize, endpoints: &'a [Endpoint]) -> Self {
        Self {
            name: format!("c{number}"),
            endpoints,
            rng: Rng(u64::try_from(number).unwrap() + 1),
            writes: 0,
            metadata: Metadata::none(),
            known: Knowledge::new(),
            reads: 0,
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
            (self.metadata, self.known) = (Metadata::none(), Knowledge::new());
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
        self.reads += 1;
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

/// Runs the clients until `disturb` returns. Returns the number of reads that were checked.
fn roam(cluster: &mut Cluster, disturb: impl FnOnce(&mut Cluster)) -> u64 {
    let endpoints: Vec<_> = cluster.iter().map(Replica::endpoint).collect();
    let stop = AtomicBool::new(false);
    let (endpoints, stop) = (&endpoints[..], &stop);
    thread::scope(|scope| {
        let run = |number| {
            move || {
                let mut client = Client::new(number, endpoints);
                while !stop.load(Ordering::SeqCst) {
                    client.step();
                }
                client.reads
            }
        };
        let clients: Vec<_> = (0..CLIENTS).map(|n| scope.spawn(run(n))).collect();
        disturb(cluster);
        stop.store(true, Ordering::SeqCst);
        clients
            .into_iter()
            .map(|client| client.join().unwrap())
            .sum()
    })
}

fn run_for_ms(ms: u64) {
    sleep(Duration::from_millis(ms));
}

#[test]
fn roaming_clients_never_miss_what_they_depend_on() {
    slots::HEAVY.take_slot();
    let mut cluster = Cluster::start(3);
    let reads = roam(&mut cluster, |_| run_for_ms(2_000));
    assert!(reads > 100, "only {reads} reads");
    cluster.await_convergence(TIMEOUT);
}

#[test]
fn roaming_clients_never_miss_what_they_depend_on_while_replicas_crash() {
    slots::HEAVY.take_slot();
    let mut cluster = Cluster::start(3);
    let reads = roam(&mut cluster, |cluster| {
        for crashed in [2, 1, 0, 2, 1] {
            run_for_ms(300);
            cluster[crashed].kill();
            run_for_ms(300);
            cluster[crashed].restart();
            cluster[crashed].await_ready();
        }
        run_for_ms(500);
    });
    assert!(reads > 100, "only {reads} reads");
    cluster.await_ready();
    cluster.await_convergence(TIMEOUT);
}

#[test]
fn roaming_clients_never_miss_what_they_depend_on_while_replicas_freeze() {
    slots::HEAVY.take_slot();
    let mut cluster = Cluster::start(3);
    let reads = roam(&mut cluster, |cluster| {
        for (frozen, ms) in [(0, 300), (1, 900), (2, 1_500), (0, 3_000)] {
            run_for_ms(300);
            cluster[frozen].freeze();
            run_for_ms(ms);
            cluster[frozen].thaw();
        }
        run_for_ms(500);
    });
    assert!(reads > 100, "only {reads} reads");
    cluster.await_convergence(TIMEOUT);
}

#[test]
fn roaming_clients_never_miss_what_they_depend_on_during_partitions() {
    slots::HEAVY.take_slot();
    let (mut cluster, proxy) = Cluster::with_proxy(3);
    let reads = roam(&mut cluster, |_| {
        for ms in [200, 700, 1_200, 100] {
            run_for_ms(300);
            proxy.partition();
            run_for_ms(ms);
            proxy.heal();
        }
        run_for_ms(3_000);
    });
    assert!(reads > 100, "only {reads} reads");
    cluster.await_convergence(TIMEOUT);
}
