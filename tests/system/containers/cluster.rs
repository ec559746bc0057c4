//! A cluster of replicas in containers, on a Docker network of its own.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::ops::Range;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

use serde_json::json;

use super::tunnel::Tunnel;
use super::{docker, image, memory_options};
use crate::support::metrics::steady_links;
use crate::support::waiting::{eventually, pause};
use crate::support::{Connection, Endpoint, Metadata, Request, Response, requests, timeouts};

// Indices of replicas.
pub(super) const A: usize = 0;
pub(super) const B: usize = 1;
pub(super) const C: usize = 2;
pub(super) const D: usize = 3;
pub(super) const E: usize = 4;

/// The deadline for any event in a container. Docker can slow a machine down for many seconds.
const PATIENCE: Duration = Duration::from_secs(60);

/// Contract §2: the error for a request whose dependencies the replica lacks.
pub(super) const UNSATISFIED: &str = "Causal dependencies not satisfied; try again later";

const STATE: &str = "{{.State.Status}}, out of memory: {{.State.OOMKilled}}";

/// Prints the peak of the container's memory, with either version of cgroups, and that of the
/// node's process. The first includes the page cache, which the kernel reclaims before it kills.
const PEAKS_SCRIPT: &str = r#"
cd /sys/fs/cgroup
bytes=$(cat memory.peak memory/memory.max_usage_in_bytes 2>/dev/null)
kib=$(grep VmHWM /proc/1/status | tr -dc 0-9)
echo "container $((${bytes:-0} >> 20)) MiB, process $((kib >> 10)) MiB""#;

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
    /// Further options of `docker create`, for every replica.
    options: Vec<String>,
    /// The `N` of the subnet `10.231.N.0/24`.
    subnet: u8,
    /// The open tunnels into the containers, by replica index.
    tunnels: Mutex<HashMap<usize, Tunnel>>,
}

impl ContainerCluster {
    /// Starts three replicas and waits until all serve requests and have full views.
    pub(super) fn start(test: &str) -> Option<Self> {
        Self::start_with(3, &[], test)
    }

    /// Like [`ContainerCluster::start`], with `size` replicas that have these variables.
    pub(super) fn start_with(size: usize, variables: &[(&str, &str)], test: &str) -> Option<Self> {
        Self::launch(size, variables, &[], test)
    }

    /// Like [`ContainerCluster::start`], with `size` replicas that have little memory.
    pub(super) fn start_small(size: usize, variables: &[(&str, &str)], test: &str) -> Option<Self> {
        Self::launch(size, variables, &memory_options(), test)
    }

    /// Like [`ContainerCluster::start_with`], with further options of `docker create`.
    pub(super) fn launch(
        size: usize,
        variables: &[(&str, &str)],
        options: &[String],
        test: &str,
    ) -> Option<Self> {
        Self::launch_each(size, |_| variables.to_vec(), options, test)
    }

    /// Like [`ContainerCluster::launch`], for replicas whose variables differ.
    pub(super) fn launch_each<'a>(
        size: usize,
        variables_of: impl Fn(usize) -> Vec<(&'a str, &'a str)>,
        options: &[String],
        test: &str,
    ) -> Option<Self> {
        let image = image::acquire()?;
        let name = docker::unique_name(test);
        let cluster = Self {
            subnet: docker::create_network(&name),
            name,
            size,
            image,
            options: options.to_vec(),
            tunnels: Mutex::default(),
        };
        for replica in cluster.all() {
            cluster.create_container(replica, &variables_of(replica));
        }
        cluster.start_containers(&cluster.all().collect::<Vec<_>>());
        cluster.await_serving();
        cluster.await_full_views();
        cluster.await_links();
        Some(cluster)
    }

    /// Starts one more replica, with all addresses in `VIEW` and no `SHARD_COUNT`. Returns its
    /// index.
    pub(super) fn add(&mut self) -> usize {
        let newcomer = self.size;
        self.size += 1;
        self.create_container(newcomer, &[]);
        self.start_containers(&[newcomer]);
        newcomer
    }

    /// Starts the replicas and their tunnels.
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

    fn create_container(&self, replica: usize, variables: &[(&str, &str)]) {
        let container = self.container(replica);
        let label = docker::label();
        let ip = self.ip(replica);
        let address = format!("--env=SOCKET_ADDRESS={}", self.address(replica));
        let view = format!("--env=VIEW={}", self.map(Self::address).join(","));
        // A Redis port needs these. A test's own variables come later, and override them.
        let defaults = [("CAUSET_LISTEN", "all"), ("CAUSET_DATA_DIR", "none")];
        let variables = docker::env_flags(&[&defaults, timeouts::variables(), variables].concat());
        let mut arguments = vec!["create", "--name", &container, "--label", &label];
        arguments.extend(["--network", &self.name, "--ip", &ip]);
        arguments.extend(["--publish", "127.0.0.1::8090", &address, &view]);
        arguments.extend(variables.iter().map(String::as_str));
        arguments.extend(self.options.iter().map(String::as_str));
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

    /// Returns the port of a replica that has `CAUSET_REDIS_PORT=6379`.
    pub(super) fn redis_port(&self, replica: usize) -> Endpoint {
        SocketAddr::new(self.ip(replica).parse().unwrap(), 6379).into()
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
        let name = self.verify_container();
        let label = docker::label();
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

    #[track_caller]
    pub(super) fn assert_alive(&self, replicas: &[usize]) {
        for &replica in replicas {
            let state = docker::check(
                &self.container(replica),
                STATE,
                "running, out of memory: false",
            );
            state.unwrap_or_else(|error| panic!("replica {replica}: {error}"));
        }
    }

    pub(super) fn print_peaks(&self, replicas: &[usize]) {
        for &replica in replicas {
            let peaks =
                docker::try_run(&["exec", &self.container(replica), "sh", "-c", PEAKS_SCRIPT]);
            println!(
                "  peak memory of replica {replica}: {}",
                peaks.as_deref().unwrap_or("unknown")
            );
        }
    }

    /// Kills the replica with SIGKILL.
    pub(super) fn kill(&self, replica: usize) {
        docker::run(&["kill", &self.container(replica)]);
    }

    /// Stops the replica with SIGTERM, so that its disk has all of its data.
    pub(super) fn stop(&self, replica: usize) {
        docker::run(&["stop", &self.container(replica)]);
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
        let ip = self.ip(replica);
        let container = self.container(replica);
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

    /// Waits until the view of each member is exactly `members`.
    #[track_caller]
    pub(super) fn await_views(&self, members: &[usize]) {
        await_check("the views agree", || {
            let mut replicas = members.iter();
            replicas.try_for_each(|&replica| self.check_view(replica, members))
        });
    }

    #[track_caller]
    pub(super) fn await_full_views(&self) {
        self.await_views(&self.all().collect::<Vec<_>>());
    }

    fn await_serving(&self) {
        let request = requests::get("any", &Metadata::none());
        for replica in self.all() {
            await_check("the replica serves", || {
                match self.try_request(replica, &request) {
                    Some(response) if response.status == 404 => Ok(()),
                    other => Err(format!("{replica} does not serve: {other:?}")),
                }
            });
        }
    }

    /// Waits until all links are steady. A view is full even before the first contact.
    #[track_caller]
    pub(super) fn await_links(&self) {
        for replica in self.all() {
            await_check("every link is steady", || {
                let steady = steady_links(self.fetch(replica, "/metrics").text());
                let error = || format!("replica {replica} has {steady} steady links");
                (steady == self.size - 1).ok_or_else(error)
            });
        }
    }

    /// Waits until a GET of `key` at `replica` returns `value`.
    #[track_caller]
    pub(super) fn await_value(&self, replica: usize, key: &str, value: &str, metadata: &Metadata) {
        await_check("the value arrives", || {
            match self.try_request(replica, &requests::get(key, metadata)) {
                Some(read) if read.status == 200 && read.json()["value"] == value => Ok(()),
                other => Err(format!("GET {key} at {replica}: {other:?}, not {value}")),
            }
        });
    }

    /// Waits until the replicas of each shard report the same hash of their data.
    #[track_caller]
    pub(super) fn await_convergence(&self) {
        await_check("the replicas converge", || {
            let mut hashes = HashMap::new();
            for replica in self.all() {
                let digest = self.fetch(replica, "/internal/v1/digest");
                let digest = digest.expect_status(200).json();
                let hash = digest.get("hash").expect("a digest has a hash");
                let shard = hashes.entry(digest["domain"].to_string());
                if shard.or_insert_with(|| hash.clone()) != hash {
                    return Err(format!("replica {replica} has {hash}, unlike {hashes:?}"));
                }
            }
            Ok(())
        });
    }
}

/// Polls until `check` succeeds. A check may start processes, so the polls are less frequent than
/// those of [`eventually`].
#[track_caller]
pub(super) fn await_check(what: &str, mut check: impl FnMut() -> Result<(), String>) {
    eventually(PATIENCE, what, || check().inspect_err(|_| pause()));
}

impl Drop for ContainerCluster {
    fn drop(&mut self) {
        if thread::panicking() {
            for replica in self.all() {
                let logs = docker::logs(&self.container(replica));
                let state =
                    docker::try_run(&["inspect", "--format", STATE, &self.container(replica)]);
                eprintln!("--- log of replica {replica}, {state:?}\n{logs}");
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
