//! A simulated cluster that runs in virtual time, with helpers to send it requests and inject
//! faults.

use std::cell::Cell;
use std::future::Future;
use std::io::Write as _;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use actix_web::App;
use actix_web::http::Method;
use actix_web::test::{TestRequest, call_service, init_service, read_body_json};
use causet::config::Settings;
use causet::core::gate::{ClientOutcome, Operation};
use causet::core::id::{Address, Key};
use causet::core::metadata::Metadata;
use causet::core::request::{ClientRefusal, ClientWrite, KeyOutcome};
use causet::core::wire::forward::KvsMethod;
use causet::core::write::Value;
use causet::http::{self, SharedState};
use causet::messages::causality::DigestReport;
use causet::node::{Environment, Node};
use causet_simulator::clock::{SkewedClock, in_virtual_time};
use causet_simulator::network::{Network, Route};
use futures::future::join_all;
use tokio::time::Instant;

thread_local! {
    /// The beginning of this thread's latest scenario.
    static BEGAN: Cell<Option<Instant>> = const { Cell::new(None) };
}

/// Runs `scenario` to completion in virtual time. Set `RUST_LOG` to see the nodes' logs.
pub(crate) fn run<T: 'static>(scenario: impl Future<Output = T> + 'static) -> T {
    // Boxing erases the future's type, so the runtime is compiled once instead of once per test.
    let scenario = Box::pin(scenario);
    in_virtual_time(Box::pin(async {
        log_with_virtual_times();
        scenario.await
    }))
}

fn log_with_virtual_times() {
    BEGAN.set(Some(Instant::now()));
    // Only the first test of the process installs the logger.
    let _ = env_logger::Builder::from_env(env_logger::Env::new().default_filter_or("off"))
        .is_test(true)
        .format(|line, record| {
            let elapsed = BEGAN.get().map_or_default(|it| it.elapsed());
            writeln!(line, "{:>6} ms: {}", elapsed.as_millis(), record.args())
        })
        .try_init();
}

/// A cluster on its own simulated network. Nodes are identified by their index.
pub(crate) struct Cluster {
    pub(crate) network: Network,
    pub(crate) addresses: Vec<Address>,
    pub(crate) nodes: Vec<Rc<Node>>,
    /// The settings of each node. A node reads them each time that it starts.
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

    /// Like [`Cluster::start`], with this `SHARD_COUNT`.
    pub(crate) fn start_with_shards(size: u8, shards: Option<usize>, seed: u64) -> Self {
        let mut cluster = Self::unstarted(size, seed);
        for settings in &mut cluster.settings {
            settings.shard_count = shards;
        }
        for _ in 0..size {
            cluster.start_next();
        }
        cluster
    }

    /// Starts `size` nodes with this round trip between them, and waits until all links are steady
    /// and the nodes have finished starting.
    pub(crate) async fn steady(size: u8, round_trip_ms: u64, seed: u64) -> Self {
        let cluster = Self::start(size, seed);
        cluster.set_routes(Route::with_round_trip_ms(round_trip_ms));
        cluster.until_steady(3_000 + 10 * round_trip_ms).await;
        tokio::time::sleep(Duration::from_secs(10)).await;
        cluster
    }

    /// Gives every pair of nodes this route.
    pub(crate) fn set_routes(&self, route: Route) {
        for (at, one) in self.addresses.iter().enumerate() {
            for other in &self.addresses[..at] {
                self.network.set_route(*one, *other, route);
            }
        }
    }

    /// Returns the values of all series of a metric, from all nodes.
    pub(crate) fn samples(&self, metric: &str) -> Vec<u64> {
        let texts = self.nodes.iter().map(|node| node.handle().metrics_text());
        let text: String = texts.collect();
        let lines = text.lines().filter(|line| line.starts_with(metric));
        let values = lines.filter_map(|line| line.rsplit(' ').next());
        values.map(|value| value.parse().unwrap()).collect()
    }

    pub(crate) fn links_are_steady(&self) -> bool {
        let links = self.nodes.len() * (self.nodes.len() - 1);
        self.samples("causet_link_state") == vec![2; links]
    }

    pub(crate) async fn until_steady(&self, timeout_ms: u64) {
        until(timeout_ms, "steady links", async || self.links_are_steady()).await;
    }

    /// Creates a cluster without starting any node, so that a test can change the settings first.
    pub(crate) fn unstarted(size: u8, seed: u64) -> Self {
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

    /// Starts the first node that has never been started.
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
                tap: None,
                transport: self.network.transport(address),
                wall_clock: Arc::new(self.clocks[at].clone()),
                seed: self.seed.wrapping_mul(1_000).wrapping_add(self.generations),
                recovered: None,
            },
        ));
        self.network.attach(address, node.clone());
        node
    }

    /// Blocks all links between this node and the others.
    pub(crate) fn isolate(&self, at: usize) {
        self.partition(&[at]);
    }

    /// Blocks all links between these nodes and the others.
    pub(crate) fn partition(&self, side: &[usize]) {
        for other in (0..self.addresses.len()).filter(|other| !side.contains(other)) {
            for at in side {
                self.block_link(*at, other);
            }
        }
    }

    /// Blocks the link between two nodes in both directions.
    pub(crate) fn block_link(&self, one: usize, other: usize) {
        let one = self.addresses[one];
        let other = self.addresses[other];
        self.network.block(one, other);
        self.network.block(other, one);
    }

    /// Kills a node, which loses its memory.
    pub(crate) fn crash(&mut self, at: usize) {
        if let Some(node) = self.network.detach(self.addresses[at]) {
            node.halt();
        }
    }

    /// Restarts a crashed node without any data.
    pub(crate) fn restart(&mut self, at: usize) {
        self.nodes[at] = self.start_node(at);
    }

    /// Builds a request with [`request`] and sends it to node `at`, which forwards it if necessary.
    /// Returns the status and the metadata of the response.
    pub(crate) async fn send_simple(
        &self,
        at: usize,
        method: KvsMethod,
        key: &str,
        metadata: &str,
    ) -> (u16, String) {
        let (status, body) = self.send(at, request(method, key, metadata)).await;
        (status, body["causal-metadata"].to_string())
    }

    /// Sends a request to a node, and returns the status and the JSON body of the response.
    pub(crate) async fn send(&self, at: usize, request: TestRequest) -> (u16, serde_json::Value) {
        self.send_together(at, vec![request]).await.remove(0)
    }

    /// Sends requests concurrently to one HTTP worker of a node, without a socket.
    pub(crate) async fn send_together(
        &self,
        at: usize,
        requests: Vec<TestRequest>,
    ) -> Vec<(u16, serde_json::Value)> {
        let limits = Settings::new(self.addresses[at], Vec::new()).limits;
        let router = self.nodes[at].router();
        let shared = SharedState::new(limits, 0);
        let app = App::new().configure(|config| http::configure(config, router, shared));
        let app = init_service(app).await;
        let send = async |request: TestRequest| {
            let response = call_service(&app, request.to_request()).await;
            (response.status().as_u16(), read_body_json(response).await)
        };
        join_all(requests.into_iter().map(send)).await
    }

    /// Reads from the metrics of node `at` how many of its forwarded requests had this outcome.
    pub(crate) fn forwards(&self, at: usize, outcome: &str) -> u64 {
        let metrics = self.nodes[at].handle().metrics_text();
        let name = format!("causet_forwards_total{{outcome=\"{outcome}\"}} ");
        let mut counts = metrics.lines().filter_map(|line| line.strip_prefix(&name));
        counts.next().map_or(0, |count| count.parse().unwrap())
    }

    async fn execute(&self, at: usize, operation: Operation, metadata: &Metadata) -> ClientOutcome {
        let handle = self.nodes[at].handle().clone();
        let response = handle.execute(operation, metadata.clone(), None).await;
        response.expect("the node runs").outcome
    }

    /// Writes a key at this node without forwarding, retrying while the node refuses. Adds the
    /// write to `metadata`.
    pub(crate) async fn put(&self, at: usize, key: &str, value: &str, metadata: &mut Metadata) {
        let value = Value::new(&format!("{value:?}")).unwrap();
        let operation = Operation::from(ClientWrite::put(Key::new(key).unwrap(), value));
        loop {
            match self.execute(at, operation.clone(), metadata).await {
                ClientOutcome::Key(KeyOutcome::Created | KeyOutcome::Replaced, Some(version)) => {
                    return metadata.observe(&version);
                }
                ClientOutcome::Refused(_) => tokio::time::sleep(Duration::from_millis(10)).await,
                other => panic!("{other:?}"),
            }
        }
    }

    /// Reads a key at node `at` without forwarding. Returns `Ok(None)` if the key is absent, and
    /// `Err` if the node refuses the read.
    pub(crate) async fn get(
        &self,
        at: usize,
        key: &str,
        metadata: &mut Metadata,
    ) -> Result<Option<String>, ClientRefusal> {
        let key = Key::new(key).unwrap();
        match self.execute(at, Operation::Get { key }, metadata).await {
            ClientOutcome::Key(KeyOutcome::Found, Some(found)) => {
                metadata.observe(&found);
                let value = found.content.value().expect("a found version has a value");
                Ok(Some(serde_json::from_str(value.json()).unwrap()))
            }
            ClientOutcome::Key(KeyOutcome::Absent, _) => Ok(None),
            ClientOutcome::Refused(refusal) => Err(refusal),
            other => panic!("{other:?}"),
        }
    }

    /// True if node `at` serves a value for `key` to a client without metadata.
    pub(crate) async fn has(&self, at: usize, key: &str) -> bool {
        let key = Key::new(key).unwrap();
        let metadata = Metadata::default();
        let outcome = self.execute(at, Operation::Get { key }, &metadata).await;
        matches!(outcome, ClientOutcome::Key(KeyOutcome::Found, _))
    }

    pub(crate) async fn view(&self, at: usize) -> Vec<Address> {
        self.nodes[at].handle().view().await.unwrap()
    }

    pub(crate) async fn digest(&self, at: usize) -> DigestReport {
        self.nodes[at].handle().digest().await.unwrap()
    }

    /// True if all nodes hold the same version of every key, according to their digests.
    pub(crate) async fn has_converged(&self) -> bool {
        let first = self.digest(0).await;
        for at in 1..self.nodes.len() {
            let other = self.digest(at).await;
            if other.summary != first.summary {
                return false;
            }
        }
        true
    }

    /// True if every node has every node in its view.
    pub(crate) async fn views_are_full(&self) -> bool {
        for at in 0..self.nodes.len() {
            if self.view(at).await != self.addresses {
                return false;
            }
        }
        true
    }
}

/// Builds a client request. A PUT writes the value 1.
pub(crate) fn request(method: KvsMethod, key: &str, metadata: &str) -> TestRequest {
    let value = (method == KvsMethod::Put).then_some("1");
    request_with(method, key, value, metadata)
}

/// Like [`request`], with this JSON text as the value.
pub(crate) fn request_with(
    method: KvsMethod,
    key: &str,
    value: Option<&str>,
    metadata: &str,
) -> TestRequest {
    let value = value.map_or_else(String::new, |value| format!(r#""value":{value},"#));
    let method = match method {
        KvsMethod::Get => Method::GET,
        KvsMethod::Put => Method::PUT,
        KvsMethod::Delete => Method::DELETE,
    };
    let body = format!(r#"{{{value}"causal-metadata":{metadata}}}"#);
    TestRequest::with_uri(&format!("/kvs/{key}"))
        .method(method)
        .set_payload(body)
}

/// Polls `holds` until it is true, and returns the elapsed milliseconds of virtual time.
///
/// # Panics
/// If `holds` is still false after `timeout_ms`.
pub(crate) async fn until(
    timeout_ms: u64,
    what: &str,
    mut holds: impl AsyncFnMut() -> bool,
) -> u64 {
    let started = Instant::now();
    loop {
        let took = u64::try_from(started.elapsed().as_millis()).unwrap();
        if holds().await {
            return took;
        }
        assert!(took < timeout_ms, "{what}: not within {timeout_ms} ms");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}
