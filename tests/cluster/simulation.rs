//! Nodes under virtual time, and the clients that talk to them.

use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use causet::config::Settings;
use causet::core::causality::metadata::Metadata;
use causet::core::causality::write::Value;
use causet::core::id::{Address, Key};
use causet::core::wire::{KvsMethod, KvsRequest};
use causet::messages::causality::{ClientOutcome, ClientWrite, DigestReport, Operation};
use causet::node::{Environment, Node};
use causet::sim::clock::SkewedClock;
use causet::sim::network::Network;
use tokio::time::Instant;

/// A single-threaded runtime whose clock moves when nothing else can.
pub(crate) fn paused() -> tokio::runtime::Runtime {
    tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .build()
        .unwrap()
}

/// Runs `story` in one thread under a paused clock that moves when nothing else can.
pub(crate) fn run<T: 'static>(story: impl Future<Output = T> + 'static) -> T {
    // By one type for all stories: else the whole runtime would be compiled anew for each.
    let story: Pin<Box<dyn Future<Output = T>>> = Box::pin(story);
    actix_rt::System::with_tokio_rt(paused).block_on(story)
}

/// A cluster on a network of its own.
pub(crate) struct Cluster {
    pub(crate) network: Network,
    pub(crate) addresses: Vec<Address>,
    pub(crate) nodes: Vec<Rc<Node>>,
    /// What each node is told whenever it starts.
    pub(crate) settings: Vec<Settings>,
    pub(crate) clocks: Vec<SkewedClock>,
    seed: u64,
    generations: u64,
}

impl Cluster {
    /// Starts `size` nodes at once.
    pub(crate) fn start(size: u8, seed: u64) -> Self {
        Self::start_with_shards(size, None, seed)
    }

    /// As [`Cluster::start`], with keys dealt to so many shards.
    pub(crate) fn start_with_shards(size: u8, shards: Option<usize>, seed: u64) -> Self {
        let mut cluster = Self::planned(size, seed);
        for settings in &mut cluster.settings {
            settings.shard_count = shards;
        }
        for _ in 0..size {
            cluster.start_next();
        }
        cluster
    }

    /// None of its nodes has been started; what they will be told can still be changed.
    pub(crate) fn planned(size: u8, seed: u64) -> Self {
        let address = |n: u8| format!("10.10.0.{}:8090", n + 2).parse().unwrap();
        let addresses: Vec<Address> = (0..size).map(address).collect();
        let settings = |address: &Address| Settings::new(*address, addresses.clone());
        Self {
            network: Network::new(seed),
            settings: addresses.iter().map(settings).collect(),
            clocks: (0..size)
                .map(|_| SkewedClock::new(Instant::now(), 37))
                .collect(),
            addresses,
            nodes: Vec::new(),
            seed,
            generations: 0,
        }
    }

    /// Starts the first one that has never been started.
    pub(crate) fn start_next(&mut self) {
        let node = self.start_node(self.nodes.len());
        self.nodes.push(node);
    }

    fn start_node(&mut self, at: usize) -> Rc<Node> {
        self.generations += 1;
        let address = self.addresses[at];
        let node = Rc::new(Node::start(
            &self.settings[at],
            Environment {
                transport: self.network.transport(address),
                wall_clock: Arc::new(self.clocks[at].clone()),
                seed: self.seed.wrapping_mul(1_000).wrapping_add(self.generations),
                recovered: None,
            },
        ));
        self.network.attach(address, node.clone());
        node
    }

    /// From now on nothing passes between this node and the others, in both directions.
    pub(crate) fn cut_off(&self, at: usize) {
        self.split(&[at]);
    }

    /// From now on these nodes reach each other alone.
    pub(crate) fn split(&self, side: &[usize]) {
        for other in (0..self.addresses.len()).filter(|other| !side.contains(other)) {
            for at in side {
                self.part(*at, other);
            }
        }
    }

    /// From now on nothing passes between these two, in both directions.
    pub(crate) fn part(&self, one: usize, other: usize) {
        let (one, other) = (self.addresses[one], self.addresses[other]);
        self.network.block(one, other);
        self.network.block(other, one);
    }

    /// Ends a node with its memory.
    pub(crate) fn crash(&mut self, at: usize) {
        if let Some(node) = self.network.detach(self.addresses[at]) {
            node.halt();
        }
    }

    /// Starts a node that has crashed, with nothing in its memory.
    pub(crate) fn restart(&mut self, at: usize) {
        self.nodes[at] = self.start_node(at);
    }

    /// Asks a node as HTTP does, for any key: the status, and the client's metadata from now on.
    pub(crate) async fn ask_for(
        &self,
        at: usize,
        method: KvsMethod,
        key: &str,
        seen: &str,
    ) -> (u16, String) {
        let (status, body) = self.answer(at, request(method, key, seen)).await;
        (status, body["causal-metadata"].to_string())
    }

    /// The status and the body of a node's answer.
    pub(crate) async fn answer(&self, at: usize, request: KvsRequest) -> (u16, serde_json::Value) {
        let answer = self.nodes[at].router().kvs(request).await;
        (answer.status, serde_json::from_slice(&answer.body).unwrap())
    }

    /// How many answers of other members, of this kind, the node has got to what it passed on.
    pub(crate) fn forwards(&self, at: usize, outcome: &str) -> u64 {
        let metrics = self.nodes[at].handle().metrics_text();
        let name = format!("causet_forwards_total{{outcome=\"{outcome}\"}} ");
        let mut counts = metrics.lines().filter_map(|line| line.strip_prefix(&name));
        counts.next().map_or(0, |count| count.parse().unwrap())
    }

    async fn operate(&self, at: usize, operation: Operation, seen: &Metadata) -> ClientOutcome {
        let gateway = self.nodes[at].handle().clone();
        let answer = gateway.client(operation, seen.clone(), None).await;
        answer.expect("the node runs").outcome
    }

    /// Writes, as soon as the node takes it, and notes it in `seen`.
    pub(crate) async fn put(&self, at: usize, key: &str, value: &str, seen: &mut Metadata) {
        let value = Value::new(&format!("{value:?}")).unwrap();
        let operation = Operation::Write(ClientWrite::put(Key::new(key).unwrap(), value));
        loop {
            match self.operate(at, operation.clone(), seen).await {
                ClientOutcome::Created(made) | ClientOutcome::Replaced(made) => {
                    return seen.observe(&made);
                }
                ClientOutcome::Refused(_) => tokio::time::sleep(Duration::from_millis(10)).await,
                other => panic!("{other:?}"),
            }
        }
    }

    /// What a GET gives: the value, `None` if absent, or the refusal.
    pub(crate) async fn get(
        &self,
        at: usize,
        key: &str,
        seen: &mut Metadata,
    ) -> Result<Option<String>, causet::messages::causality::ClientRefusal> {
        let key = Key::new(key).unwrap();
        match self.operate(at, Operation::Get { key }, seen).await {
            ClientOutcome::Found(found) => {
                seen.observe(&found);
                let value = found.content.value().expect("it is found");
                Ok(Some(serde_json::from_str(value.json()).unwrap()))
            }
            ClientOutcome::Absent(_) => Ok(None),
            ClientOutcome::Refused(refusal) => Err(refusal),
            other => panic!("{other:?}"),
        }
    }

    pub(crate) async fn view(&self, at: usize) -> Vec<Address> {
        self.nodes[at].handle().view().await.unwrap()
    }

    pub(crate) async fn digest(&self, at: usize) -> DigestReport {
        self.nodes[at].handle().digest().await.unwrap()
    }

    /// Whether all nodes have the same winners and the same clock.
    pub(crate) async fn agrees(&self) -> bool {
        let first = self.digest(0).await;
        for at in 1..self.nodes.len() {
            let other = self.digest(at).await;
            if other.summary != first.summary {
                return false;
            }
        }
        true
    }

    /// Whether every node sees every node.
    pub(crate) async fn views_are_full(&self) -> bool {
        for at in 0..self.nodes.len() {
            if self.view(at).await != self.addresses {
                return false;
            }
        }
        true
    }
}

/// What a client asks for; a PUT writes 1.
pub(crate) fn request(method: KvsMethod, key: &str, seen: &str) -> KvsRequest {
    let value = (method == KvsMethod::Put).then_some("1");
    request_with(method, key, value, seen)
}

/// As [`request`], with this value.
pub(crate) fn request_with(
    method: KvsMethod,
    key: &str,
    value: Option<&str>,
    seen: &str,
) -> KvsRequest {
    let value = value.map_or_else(String::new, |value| format!(r#""value":{value},"#));
    KvsRequest {
        method,
        key: Key::new(key).unwrap(),
        body: format!(r#"{{{value}"causal-metadata":{seen}}}"#).into(),
        metadata: Vec::new(),
        wait_ms: None,
        replicas: 1,
        replicas_wait_ms: 0,
    }
}

/// Milliseconds of virtual time until `holds`.
///
/// # Panics
/// After `at_most` of them.
pub(crate) async fn until(at_most: u64, what: &str, mut holds: impl AsyncFnMut() -> bool) -> u64 {
    let began = Instant::now();
    loop {
        let took = u64::try_from(began.elapsed().as_millis()).unwrap();
        if holds().await {
            return took;
        }
        assert!(took < at_most, "{what}: not within {at_most} ms");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}
