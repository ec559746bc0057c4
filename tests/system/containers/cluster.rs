//! A cluster of replicas in containers, on a Docker network of its own.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::ops::Range;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::tunnel::Tunnel;
use super::{docker, image};
use crate::support::waiting::{TIMEOUT, eventually, now, within};
use crate::support::{Connection, Metadata, Request, Response, requests};

// Indices of replicas.
pub(super) const A: usize = 0;
pub(super) const B: usize = 1;
pub(super) const C: usize = 2;
pub(super) const D: usize = 3;
pub(super) const E: usize = 4;

/// The time limit after a start (contract §3). Within it, every view must list all replicas, and a
/// restarted replica must catch up.
pub(super) const START_BOUND: Duration = Duration::from_secs(3);
/// The time limit after a partition begins or heals (contract §3). Within it, an unreachable
/// replica must leave the views, or the reconnected replicas must converge.
pub(super) const PARTITION_BOUND: Duration = Duration::from_secs(5);
/// All replicas of a new cluster must serve requests within this time.
const SERVING_BOUND: Duration = Duration::from_secs(15);

/// Contract §2: the error for a request whose dependencies the replica lacks.
pub(super) const UNSATISFIED: &str = "Causal dependencies not satisfied; try again later";

/// A running cluster. Dropping it removes its containers and its network.
///
/// Every constructor takes a short name for the test. It returns `None` if this machine cannot run
/// containers, and the test must then be skipped.
#[derive(Debug)]
pub(super) struct ContainerCluster {
    /// The name of the Docker network. A container's name is this name plus the replica's index.
    name: String,
    size: usize,
    image: &'static str,
    /// The `N` of the subnet `10.231.N.0/24`.
    subnet: u8,
    /// The time at which Docker had started all replicas and their tunnels.
    pub(super) started: Instant,
    /// The open tunnels into the containers, by replica index.
    tunnels: Mutex<HashMap<usize, Tunnel>>,
}

impl ContainerCluster {
    /// Starts three replicas and waits until all serve requests and have full views.
    pub(super) fn start(test: &str) -> Option<Self> {
        Self::start_with(3, None, test)
    }

    /// Like [`ContainerCluster::start`], with `size` replicas and an optional `SHARD_COUNT`.
    pub(super) fn start_with(size: usize, shards: Option<usize>, test: &str) -> Option<Self> {
        let cluster = Self::spawn(size, shards, test)?;
        cluster.await_full_views(cluster.started, SERVING_BOUND);
        cluster.await_serving();
        Some(cluster)
    }

    /// Starts all replicas at once, without waiting.
    pub(super) fn spawn(size: usize, shards: Option<usize>, test: &str) -> Option<Self> {
        let image = image::acquire()?;
        let name = docker::unique_name(test);
        let mut cluster = Self {
            subnet: docker::create_network(&name),
            name,
            size,
            image,
            started: now(),
            tunnels: Mutex::default(),
        };
        for replica in cluster.all() {
            cluster.create_container(replica, shards);
        }
        cluster.start_containers(&cluster.all().collect::<Vec<_>>());
        cluster.started = now();
        Some(cluster)
    }

    /// Starts one more replica, with all addresses in `VIEW` and no `SHARD_COUNT`. Returns its
    /// index.
    pub(super) fn add(&mut self) -> usize {
        let newcomer = self.size;
        self.size += 1;
        self.create_container(newcomer, None);
        self.start_containers(&[newcomer]);
        newcomer
    }

    /// Starts the replicas and their tunnels. Either can take seconds on a busy machine, which must
    /// not count against a time bound.
    fn start_containers(&self, replicas: &[usize]) {
        let names: Vec<String> = replicas.iter().map(|it| self.container(*it)).collect();
        let arguments = ["start"]
            .into_iter()
            .chain(names.iter().map(String::as_str));
        docker::run(&arguments.collect::<Vec<_>>());
        thread::scope(|scope| {
            for (&replica, name) in replicas.iter().zip(&names) {
                scope.spawn(move || {
                    let tunnel = Tunnel::open(name);
                    self.tunnels().insert(replica, tunnel);
                });
            }
        });
    }

    fn create_container(&self, replica: usize, shards: Option<usize>) {
        let (container, label, ip) = (self.container(replica), docker::label(), self.ip(replica));
        let address = format!("--env=SOCKET_ADDRESS={}", self.address(replica));
        let view = format!("--env=VIEW={}", self.map(Self::address).join(","));
        let shards = shards.map(|shards| format!("--env=SHARD_COUNT={shards}"));
        let mut arguments = vec!["create", "--name", &container, "--label", &label];
        arguments.extend(["--network", &self.name, "--ip", &ip]);
        arguments.extend(["--publish", "127.0.0.1::8090", &address, &view]);
        arguments.extend(shards.as_deref());
        // Docker starts a process for each health check, and many of them slow its other commands.
        arguments.extend((self.size > 3).then_some("--no-healthcheck"));
        arguments.push(self.image);
        docker::run(&arguments);
    }

    /// Returns the indices of all replicas.
    pub(super) fn all(&self) -> Range<usize> {
        0..self.size
    }

    fn map<T>(&self, property: impl Fn(&Self, usize) -> T) -> Vec<T> {
        self.all().map(|replica| property(self, replica)).collect()
    }

    pub(super) fn container(&self, replica: usize) -> String {
        format!("{}-{replica}", self.name)
    }

    fn ip(&self, replica: usize) -> String {
        format!("10.231.{}.{}", self.subnet, replica + 2)
    }

    /// Returns the replica's `SOCKET_ADDRESS`.
    pub(super) fn address(&self, replica: usize) -> String {
        format!("{}:8090", self.ip(replica))
    }

    /// Returns the host address at which the replica's port is published.
    pub(super) fn published(&self, replica: usize) -> SocketAddr {
        docker::published(&self.container(replica))
    }

    /// Connects to the replica's published port.
    pub(super) fn connect(&self, replica: usize) -> Connection {
        Connection::open(self.published(replica)).expect("the port is published")
    }

    /// Starts `causet verify` against all replicas, in a new container. Returns the container's
    /// name.
    pub(super) fn spawn_verify(&self, options: &[&str]) -> String {
        let (name, label) = (self.verify_container(), docker::label());
        let nodes = self.map(Self::address).join(",");
        let mut arguments = vec!["run", "--detach", "--name", &name, "--label", &label];
        arguments.extend(["--network", &self.name, self.image]);
        arguments.extend(["verify", "--nodes", &nodes]);
        arguments.extend(options);
        docker::run(&arguments);
        name
    }

    fn verify_container(&self) -> String {
        format!("{}-verify", self.name)
    }

    /// Kills the replica with SIGKILL.
    pub(super) fn kill(&self, replica: usize) {
        docker::run(&["kill", &self.container(replica)]);
    }

    /// Starts a replica that was killed or stopped.
    pub(super) fn restart(&self, replica: usize) {
        self.start_containers(&[replica]);
    }

    /// Suspends the replica with SIGSTOP. This avoids `docker pause`, which sometimes fails to
    /// freeze a busy process.
    pub(super) fn freeze(&self, replica: usize) {
        docker::run(&["kill", "--signal=STOP", &self.container(replica)]);
    }

    /// Resumes the replica after [`ContainerCluster::freeze`].
    pub(super) fn thaw(&self, replica: usize) {
        docker::run(&["kill", "--signal=CONT", &self.container(replica)]);
    }

    /// Partitions the replica from all others.
    pub(super) fn disconnect(&self, replica: usize) {
        let container = self.container(replica);
        docker::run(&["network", "disconnect", &self.name, &container]);
    }

    /// Reconnects the replica at its previous address.
    pub(super) fn reconnect(&self, replica: usize) {
        let (ip, container) = (self.ip(replica), self.container(replica));
        docker::run(&["network", "connect", "--ip", &ip, &self.name, &container]);
    }

    /// Sends a request from inside the replica's container. Returns `None` if no response arrives.
    fn try_request(&self, replica: usize, request: &Request) -> Option<Response> {
        let open = self.tunnels().remove(&replica);
        let mut tunnel = open.unwrap_or_else(|| Tunnel::open(&self.container(replica)));
        let response = tunnel.request(request).ok()?;
        self.tunnels().insert(replica, tunnel);
        response
    }

    fn tunnels(&self) -> MutexGuard<'_, HashMap<usize, Tunnel>> {
        self.tunnels.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sends a request from inside the replica's container. Panics if no response arrives.
    #[track_caller]
    pub(super) fn request(&self, replica: usize, request: &Request) -> Response {
        let response = self.try_request(replica, request);
        response.unwrap_or_else(|| panic!("no response from replica {replica}: {request:?}"))
    }

    /// Sends a GET without a body.
    #[track_caller]
    pub(super) fn fetch(&self, replica: usize, target: &str) -> Response {
        self.request(replica, &Request::new("GET", target))
    }

    #[track_caller]
    pub(super) fn get(&self, replica: usize, key: &str, metadata: &Metadata) -> Response {
        self.request(replica, &requests::get(key, metadata))
    }

    /// Sends a PUT whose value is `text`, encoded as a JSON string.
    #[track_caller]
    pub(super) fn put(
        &self,
        replica: usize,
        key: &str,
        text: &str,
        metadata: &Metadata,
    ) -> Response {
        let value = json!(text).to_string();
        self.request(replica, &requests::put(key, &value, metadata))
    }

    #[track_caller]
    pub(super) fn delete(&self, replica: usize, key: &str, metadata: &Metadata) -> Response {
        self.request(replica, &requests::delete(key, metadata))
    }

    /// Asks `replica` to add (PUT) or remove (DELETE) the node `member`, through `/view`.
    #[track_caller]
    pub(super) fn change_view(&self, replica: usize, method: &str, member: usize) -> Response {
        let address = self.address(member);
        self.request(replica, &requests::change_view(method, &address))
    }

    /// Checks that the view of `replica` is exactly `members`.
    pub(super) fn check_view(&self, replica: usize, members: &[usize]) -> Result<(), String> {
        let expected: Vec<String> = members.iter().map(|&member| self.address(member)).collect();
        match self.try_request(replica, &Request::new("GET", "/view")) {
            Some(response) if response.json() == json!({ "view": expected }) => Ok(()),
            other => Err(format!("view of {replica} is {other:?}, not {expected:?}")),
        }
    }

    /// Like [`within`], for the contract's bounds, which hold only if no further fault occurs. A
    /// machine that stalls a replica until its links break adds such a fault. The condition must
    /// then still come true, but may be late.
    #[track_caller]
    pub(super) fn within(
        &self,
        start: Instant,
        bound: Duration,
        check: impl FnMut() -> Result<(), String>,
    ) -> Duration {
        let took = within(start, bound + TIMEOUT, check);
        if took > bound {
            let Some(stall) = self.stall_since(start) else {
                panic!("took {took:?}, but the bound is {bound:?}");
            };
            println!("took {took:?} instead of {bound:?}, after a stall: {stall}");
        }
        took
    }

    /// Returns the response to a read that must need no retry. As in [`Self::within`], the
    /// exception is a stall: after a 503, a silent link must recover and the read must succeed.
    #[track_caller]
    pub(super) fn served_at_once(&self, mut read: impl FnMut() -> Response) -> Response {
        let start = now();
        let first = read();
        if first.status != 503 {
            return first;
        }
        // A link that broke before the read may take this long to become steady again.
        let since = start.checked_sub(PARTITION_BOUND).unwrap_or(start);
        let served = eventually(TIMEOUT, "the read is served", || {
            let response = read();
            if response.status == 503 {
                Err(response)
            } else {
                Ok(response)
            }
        });
        let stall = self.stall_since(since);
        let stall = stall.unwrap_or_else(|| panic!("refused without a stall: {first:?}"));
        println!("repeated a read after a stall: {stall}");
        served
    }

    /// Describes a link that both fell silent and recovered after `start`. No fault of a test does
    /// both during one wait.
    fn stall_since(&self, start: Instant) -> Option<String> {
        self.all().find_map(|replica| {
            let log = docker::recent_logs(&self.container(replica), start.elapsed());
            let peer = self.map(Self::address).into_iter().find(|peer| {
                let silence = format!("link to {peer} is broken: the peer has been silent");
                let recovery = format!("link to {peer} responds again");
                let parts = log.split_once(&silence);
                parts.is_some_and(|(_, later)| later.contains(&recovery))
            })?;
            Some(format!("{peer} was silent for {}", self.address(replica)))
        })
    }

    /// Waits until the view of each member is exactly `members`. Returns the time since `start`.
    #[track_caller]
    pub(super) fn await_views(
        &self,
        members: &[usize],
        start: Instant,
        bound: Duration,
    ) -> Duration {
        self.within(start, bound, || {
            let mut replicas = members.iter();
            replicas.try_for_each(|&replica| self.check_view(replica, members))
        })
    }

    #[track_caller]
    pub(super) fn await_full_views(&self, start: Instant, bound: Duration) -> Duration {
        self.await_views(&self.all().collect::<Vec<_>>(), start, bound)
    }

    fn await_serving(&self) {
        let request = requests::get("any", &Metadata::none());
        within(self.started, SERVING_BOUND, || {
            self.all()
                .try_for_each(|replica| match self.try_request(replica, &request) {
                    Some(response) if response.status == 404 => Ok(()),
                    other => Err(format!("{replica} does not serve: {other:?}")),
                })
        });
    }

    /// Waits until a GET of `key` at `replica` returns `value`. Returns the time since `start`.
    #[track_caller]
    pub(super) fn await_value(
        &self,
        replica: usize,
        (key, value): (&str, &str),
        metadata: &Metadata,
        (start, bound): (Instant, Duration),
    ) -> Duration {
        self.within(start, bound, || {
            match self.try_request(replica, &requests::get(key, metadata)) {
                Some(read) if read.status == 200 && read.json()["value"] == value => Ok(()),
                other => Err(format!("GET {key} at {replica}: {other:?}, not {value}")),
            }
        })
    }

    /// Waits until all replicas report the same hash of their data. Returns the time since `start`.
    #[track_caller]
    pub(super) fn await_convergence(&self, start: Instant, bound: Duration) -> Duration {
        self.within(start, bound, || {
            let hashes = self.map(Self::hash);
            let same = hashes[A].is_some() && hashes.iter().all(|hash| *hash == hashes[A]);
            same.then_some(())
                .ok_or_else(|| format!("the hashes are {hashes:?}"))
        })
    }

    fn hash(&self, replica: usize) -> Option<Value> {
        let digest = self.try_request(replica, &Request::new("GET", "/internal/v1/digest"))?;
        digest.json().get("hash").cloned()
    }
}

impl Drop for ContainerCluster {
    fn drop(&mut self) {
        if thread::panicking() {
            for replica in self.all() {
                let logs = docker::logs(&self.container(replica));
                eprintln!("--- log of replica {replica}\n{logs}");
            }
        }
        let mut containers = self.map(Self::container);
        containers.push(self.verify_container());
        for container in &containers {
            docker::remove(container);
        }
        docker::remove_network(&self.name);
    }
}
