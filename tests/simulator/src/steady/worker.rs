//! The clients of a steady-load run. Each puts, deletes and reads in a cycle, at a random node.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use causet::core::gate::{ClientOutcome, Operation};
use causet::core::id::{Address, Key};
use causet::core::metadata::Metadata;
use causet::core::request::{ClientWrite, KeyOutcome};
use causet::core::wire::forward::Wait;
use causet::core::write::Value;
use rand::rngs::ChaCha8Rng;
use rand::{RngExt, SeedableRng};

use super::super::cluster::Cluster;
use super::super::network::Network;
use super::super::violation::Violation;
use super::SteadyPlan;

/// The number of keys that all clients overwrite and never delete.
const SHARED_KEYS: u32 = 20;

/// The longest time that a request may wait for its dependencies, in milliseconds.
const WAIT_MS: u64 = 1_000;

/// A client retries a refused request at the next node. It waits this long after each pass through
/// the list of nodes.
const RETRY_DELAY: Duration = Duration::from_millis(200);

/// The state that all clients share.
#[derive(Debug)]
pub(super) struct Workload {
    network: Network,
    addresses: Vec<Address>,
    paused: Cell<bool>,
    /// The size of each client's latest metadata, as (entries, bytes).
    metadata: RefCell<BTreeMap<usize, (usize, usize)>>,
    counts: RefCell<BTreeMap<&'static str, u64>>,
    violations: RefCell<Vec<Violation>>,
}

impl Workload {
    pub(super) fn new(cluster: &Cluster) -> Self {
        Self {
            network: cluster.network.clone(),
            addresses: cluster.addresses.clone(),
            paused: Cell::new(false),
            metadata: RefCell::default(),
            counts: RefCell::default(),
            violations: RefCell::default(),
        }
    }

    /// Pauses or resumes the clients. A paused client first finishes its current round.
    pub(super) fn pause(&self, paused: bool) {
        self.paused.set(paused);
    }

    fn increment(&self, name: &'static str) {
        *self.counts.borrow_mut().entry(name).or_default() += 1;
    }

    /// Records in `sizes` how large the largest client metadata is.
    pub(super) fn add_sizes(&self, sizes: &mut BTreeMap<String, u64>) {
        let metadata = self.metadata.borrow();
        let entries = metadata.values().map(|(entries, _)| *entries).max();
        let bytes = metadata.values().map(|(_, bytes)| *bytes).max();
        let mut record = |name: &str, size: Option<usize>| {
            sizes.insert(name.to_owned(), size.unwrap_or(0) as u64);
        };
        record("entries of a client's metadata", entries);
        record("bytes of a client's metadata", bytes);
    }

    /// Adds the clients' event counts to `counts`.
    pub(super) fn add_counts(&self, counts: &mut BTreeMap<String, u64>) {
        for (name, total) in self.counts.borrow().iter() {
            counts.insert((*name).to_owned(), *total);
        }
    }

    pub(super) fn violations(&self) -> Vec<Violation> {
        self.violations.borrow().clone()
    }
}

/// One simulated client.
#[derive(Debug)]
pub(super) struct Worker {
    number: usize,
    keys: u32,
    interval: Duration,
    start_delay: Duration,
    rng: ChaCha8Rng,
    metadata: Metadata,
    /// The value that this client last wrote to each of its own keys. `None` after a delete.
    expected: BTreeMap<u32, Option<String>>,
    workload: Rc<Workload>,
}

impl Worker {
    pub(super) fn new(number: usize, plan: &SteadyPlan, workload: Rc<Workload>) -> Self {
        let interval = Duration::from_millis(plan.request_every_ms);
        let clients = u32::try_from(plan.clients).unwrap_or(u32::MAX);
        Self {
            number,
            keys: plan.keys_each.max(2),
            interval,
            start_delay: interval * u32::try_from(number).unwrap_or(0) / clients.max(1),
            rng: ChaCha8Rng::seed_from_u64(plan.seed.wrapping_add(number as u64)),
            metadata: Metadata::default(),
            expected: BTreeMap::new(),
            workload,
        }
    }

    /// Sends requests in rounds until the task is aborted. In each round the client puts its next
    /// private key, and deletes the private key that it wrote half a cycle earlier. It then puts a
    /// shared key and reads a random private key.
    pub(super) async fn work(mut self) {
        tokio::time::sleep(self.start_delay).await;
        for round in 0..u64::MAX {
            let index = u32::try_from(round % u64::from(self.keys)).unwrap_or(0);
            let value = format!("\"{:0>98}\"", format!("{}.{round}", self.number));
            self.wait_interval().await;
            while self.workload.paused.get() {
                self.wait_interval().await;
            }
            self.put_own(index, value.clone()).await;
            self.wait_interval().await;
            self.delete_own((index + self.keys / 2) % self.keys).await;
            self.wait_interval().await;
            let shared = self.rng.random_range(0..SHARED_KEYS);
            self.put(format!("shared {shared}"), &value).await;
            self.wait_interval().await;
            let read = self.rng.random_range(0..self.keys);
            self.read_own(read).await;
        }
    }

    /// Overwrites a shared key once at each node.
    pub(super) async fn write_at_each_node(mut self) {
        let key = Key::new("shared 0").expect("the name is short enough for a key");
        let value = Value::new(&format!("\"{:0>98}\"", 0)).expect("a string is not nested");
        let put = || Operation::from(ClientWrite::put(key.clone(), value.clone()));
        for address in self.workload.addresses.clone() {
            while self.try_node(address, put()).await.is_none() {
                tokio::time::sleep(RETRY_DELAY).await;
            }
        }
    }

    async fn wait_interval(&self) {
        tokio::time::sleep(self.interval).await;
    }

    fn own_key(&self, index: u32) -> String {
        format!("client {} key {index}", self.number)
    }

    async fn put_own(&mut self, index: u32, value: String) {
        self.put(self.own_key(index), &value).await;
        self.expected.insert(index, Some(value));
        self.workload.increment("puts of clients' own keys");
    }

    async fn put(&mut self, key: String, value: &str) {
        let value = Value::new(value).expect("a string is not nested");
        let put = |key| Operation::from(ClientWrite::put(key, value.clone()));
        self.execute(&key, put).await;
    }

    async fn delete_own(&mut self, index: u32) {
        let delete = |key| Operation::from(ClientWrite::delete(key));
        self.execute(&self.own_key(index), delete).await;
        self.expected.insert(index, None);
        self.workload.increment("deletes");
    }

    async fn read_own(&mut self, index: u32) {
        let key = self.own_key(index);
        let outcome = self.execute(&key, |key| Operation::Get { key }).await;
        let found = match &outcome {
            ClientOutcome::Key(KeyOutcome::Found, Some(version)) => {
                version.content.value().map(|it| it.json().to_owned())
            }
            _ => None,
        };
        self.workload.increment("reads");
        // If the client has no expectation for this key, for example after a loss, it adopts the
        // result.
        let expected = self.expected.entry(index).or_insert_with(|| found.clone());
        if *expected != found {
            let text = format!("{key} is {found:?}, but its only writer last wrote {expected:?}");
            let violation = Violation::new("read differs from last write", text);
            self.workload.violations.borrow_mut().push(violation);
        }
    }

    /// Tries the nodes in turn, starting at a random one, until one executes the operation.
    async fn execute(&mut self, key: &str, operation: impl Fn(Key) -> Operation) -> ClientOutcome {
        let start_delay = self.rng.random_range(0..self.workload.addresses.len());
        for at in start_delay.. {
            let address = self.workload.addresses[at % self.workload.addresses.len()];
            let key = Key::new(key).expect("the name is short enough for a key");
            if let Some(outcome) = self.try_node(address, operation(key)).await {
                return outcome;
            }
            self.workload.increment("refused requests");
            if at % self.workload.addresses.len() == 0 {
                tokio::time::sleep(RETRY_DELAY).await;
            }
        }
        unreachable!("the loop only ends by returning")
    }

    async fn try_node(&mut self, address: Address, operation: Operation) -> Option<ClientOutcome> {
        let node = self.workload.network.node(address)?;
        let handle = node.handle();
        let sent = self.metadata.clone();
        let response = handle.execute(operation, sent.clone(), Some(Wait::Stated(WAIT_MS)));
        let response = response.await.ok()?;
        if matches!(response.outcome, ClientOutcome::Refused(_)) {
            return None;
        }
        let version = response.outcome.observed_version().map(AsRef::as_ref);
        let metadata = response.admitted.response_metadata(sent, version);
        self.observe(metadata, response.admitted.has_losses());
        Some(response.outcome)
    }

    fn observe(&mut self, metadata: Metadata, lost: bool) {
        if lost {
            // A loss report does not name keys, so all expectations are void.
            self.expected.clear();
            self.workload
                .increment("responses that reported lost writes");
        }
        let size = (metadata.deps.clock.len(), metadata.to_json().len());
        self.workload
            .metadata
            .borrow_mut()
            .insert(self.number, size);
        self.metadata = metadata;
    }
}
