//! Starts, queries and stops replica processes.

use std::ffi::{OsStr, OsString};
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::time::Duration;
use std::{fs, io};

use serde_json::{Value, json};

use super::credentials::{CA_FILE, TOKEN_FILE};
use super::endpoint::Endpoint;
use super::http::{self, Connection, Request, Response};
use super::metadata::Metadata;
use super::metrics::{self, Metrics};
use super::process::{Finished, Process, Signal, causet, causet_at, launched_by, run};
use super::secured_mode::Secured;
use super::timeouts::NEVER_MS;
use super::waiting::{TIMEOUT, eventually};
use super::{ports, requests};

/// If this variable is set, worker threads serve all connections of the replicas.
pub(crate) const WORKERS_ONLY: &str = "CAUSET_TEST_WORKERS_ONLY";

/// How long an empty replica waits for a peer before it serves without one.
const BOOTSTRAP: &str = "CAUSET_BOOTSTRAP_MS";

/// The address and settings of a replica that has not been started yet.
#[derive(Debug)]
pub(crate) struct ReplicaBuilder {
    address: SocketAddr,
    /// The IP address to listen on, or `None` for all interfaces.
    listen: Option<IpAddr>,
    view: Option<String>,
    flags: Vec<String>,
    variables: Vec<(String, String)>,
    launcher: Vec<String>,
    program: OsString,
    /// Keeps the files that `flags` name in [secured mode](super::secured_mode).
    _secured: Option<Secured>,
}

impl ReplicaBuilder {
    /// Uses a fixed address, whose port the caller must have reserved with [`ports`].
    pub(crate) fn fixed(address: SocketAddr) -> Self {
        let secured = Secured::for_this_test();
        let settings = secured.as_ref().map_or_default(Secured::settings);
        Self {
            address,
            listen: Some(address.ip()),
            view: None,
            flags: settings.iter().map(flag).collect(),
            variables: Vec::new(),
            launcher: Vec::new(),
            program: causet(&[]).get_program().to_owned(),
            _secured: secured,
        }
    }

    /// Makes the replica advertise `ip` to its peers. It listens on `listen`, or on all interfaces
    /// if that is `None`.
    pub(crate) fn at(mut self, ip: [u8; 4], listen: Option<[u8; 4]>) -> Self {
        self.address.set_ip(ip.into());
        self.listen = listen.map(IpAddr::from);
        self
    }

    /// Sets `VIEW`.
    pub(crate) fn view(mut self, view: impl Into<String>) -> Self {
        self.view = Some(view.into());
        self
    }

    /// Makes the replica wait for a serving peer, however slowly that peer responds. It otherwise
    /// starts empty after 3 s at most.
    pub(crate) fn joining(self) -> Self {
        self.variables(&[(BOOTSTRAP, NEVER_MS)])
    }

    /// Adds flags, each given as a name without leading dashes and a value.
    pub(crate) fn settings(mut self, settings: &[(&str, &str)]) -> Self {
        self.flags.extend(settings.iter().map(flag));
        self
    }

    /// Adds environment variables.
    pub(crate) fn variables(mut self, variables: &[(&str, &str)]) -> Self {
        for &(name, value) in variables {
            self.variables.push((name.to_owned(), value.to_owned()));
        }
        self
    }

    /// Starts the replica through a launcher; see [`launched_by`].
    pub(crate) fn launcher(mut self, launcher: Vec<String>) -> Self {
        self.launcher = launcher;
        self
    }

    /// Runs another build of causet.
    pub(crate) fn program(mut self, program: &OsStr) -> Self {
        self.program = program.into();
        self
    }

    /// Returns the replica's `SOCKET_ADDRESS`.
    pub(crate) fn address(&self) -> SocketAddr {
        self.address
    }

    /// Starts the replica and waits until it is ready. A replica without `VIEW` skips the half
    /// second in which it would wait for a peer.
    #[track_caller]
    pub(crate) fn start(self) -> Replica {
        let mut command = self.command();
        let has_view = self.view.is_some() || self.flags.iter().any(|it| it.starts_with("--view="));
        if !has_view && self.variables.iter().all(|(name, _)| name != BOOTSTRAP) {
            command.env(BOOTSTRAP, "0");
        }
        let replica = self.spawn_command(command);
        replica.await_ready();
        replica
    }

    /// Starts the replica without waiting.
    pub(crate) fn spawn(self) -> Replica {
        let command = self.command();
        self.spawn_command(command)
    }

    fn spawn_command(self, command: Command) -> Replica {
        Replica {
            process: Some(Process::spawn(command)),
            builder: self,
            earlier_log: String::new(),
        }
    }

    fn command(&self) -> Command {
        let mut command = causet_at(&self.program, &["replica"]);
        command.env("SOCKET_ADDRESS", self.address.to_string());
        if let Some(view) = &self.view {
            command.env("VIEW", view);
        }
        if std::env::var_os(WORKERS_ONLY).is_some() {
            command.env("CAUSET_INLINE_CONNECTIONS", "0");
        }
        // Any other setting of the directory overrides this one. Earlier releases need none.
        let has_redis_port = self.flags.iter().any(|it| it.starts_with("--redis-port="));
        if has_redis_port && self.program == env!("CARGO_BIN_EXE_causet") {
            command.env("CAUSET_DATA_DIR", "none");
        }
        command.envs(self.variables.iter().cloned());
        if let Some(listen) = self.listen {
            command.arg(format!("--listen={listen}"));
        }
        command.args(&self.flags);
        launched_by(&self.launcher, command)
    }

    /// Returns the path of the file `name` in the directory of the file that `setting` names, if
    /// the setting is given and that file exists.
    fn file_beside(&self, setting: &str, name: &str) -> Option<PathBuf> {
        let prefix = flag(&(setting, ""));
        let path = self.flags.iter().find_map(|it| it.strip_prefix(&prefix))?;
        Some(Path::new(path).with_file_name(name)).filter(|it| it.exists())
    }

    fn ca_file(&self) -> Option<PathBuf> {
        self.file_beside("tls-cert-file", CA_FILE)
    }

    fn token_file(&self) -> Option<PathBuf> {
        self.file_beside("tokens-file", TOKEN_FILE)
    }
}

fn flag((name, value): &(&str, &str)) -> String {
    format!("--{name}={value}")
}

/// A replica that can be stopped and restarted at the same address. Dropping it kills the process,
/// and prints the log if the test failed.
#[derive(Debug)]
pub(crate) struct Replica {
    builder: ReplicaBuilder,
    /// `None` while the replica is down.
    process: Option<Process>,
    /// The output of this replica's earlier processes, which have exited.
    earlier_log: String,
}

impl Replica {
    /// Prepares a replica without peers, on a free port of 127.0.0.1.
    pub(crate) fn builder() -> ReplicaBuilder {
        ReplicaBuilder::fixed(ports::loopback(ports::take()))
    }

    /// Starts a replica with default settings and without peers, and waits until it is ready.
    #[track_caller]
    pub(crate) fn start() -> Self {
        Self::builder().start()
    }

    /// Returns the replica's `SOCKET_ADDRESS`.
    pub(crate) fn address(&self) -> SocketAddr {
        self.builder.address
    }

    /// Returns the address as a string, as views show it.
    pub(crate) fn name(&self) -> String {
        self.address().to_string()
    }

    /// Returns the address for clients, which bypasses any proxy between the replicas.
    pub(crate) fn client_address(&self) -> SocketAddr {
        let address = self.address();
        SocketAddr::new(self.builder.listen.unwrap_or(address.ip()), address.port())
    }

    /// Returns the client address, with the TLS and the token that the replica's flags call for;
    /// see [`super::credentials`]. All requests of this type go there.
    pub(crate) fn endpoint(&self) -> Endpoint {
        let read = |path| fs::read_to_string(path).expect("a readable file");
        let mut endpoint = Endpoint::from(self.client_address());
        if let Some(path) = self.builder.ca_file() {
            endpoint = endpoint.trusting(&read(path));
        }
        if let Some(path) = self.builder.token_file() {
            endpoint = endpoint.with_token(read(path).trim_end());
        }
        endpoint
    }

    /// Returns the client address as `http://IP:PORT` or `https://IP:PORT`.
    pub(crate) fn url(&self) -> String {
        self.endpoint().url()
    }

    /// Kills the process with SIGKILL.
    pub(crate) fn kill(&mut self) {
        self.process.as_mut().expect("the replica runs").kill();
        self.forget_process();
    }

    /// Starts the stopped replica again, without waiting.
    pub(crate) fn restart(&mut self) {
        self.respawn(self.builder.command());
    }

    /// Like [`Replica::restart`], but the new process is [joining](ReplicaBuilder::joining).
    pub(crate) fn rejoin(&mut self) {
        let mut command = self.builder.command();
        command.env(BOOTSTRAP, NEVER_MS);
        self.respawn(command);
    }

    /// Restarts the replica with a limit of about 100 KB on the size of its files.
    pub(crate) fn restart_with_small_files(&mut self) {
        let script = r#"trap '' XFSZ; ulimit -f 200; exec "$0" "$@""#;
        let shell = ["/bin/sh", "-c", script].map(str::to_owned);
        self.respawn(launched_by(&shell, self.builder.command()));
    }

    /// Restarts the replica with new values for these settings.
    pub(crate) fn restart_with(&mut self, settings: &[(&str, &str)]) {
        for setting in settings {
            let prefix = format!("--{}=", setting.0);
            self.builder.flags.retain(|old| !old.starts_with(&prefix));
            self.builder.flags.push(flag(setting));
        }
        self.restart();
    }

    /// Restarts the replica with another build of causet.
    pub(crate) fn restart_as(&mut self, program: &OsStr) {
        self.builder.program = program.into();
        self.restart();
    }

    fn respawn(&mut self, command: Command) {
        assert!(self.process.is_none(), "{} already runs", self.name());
        self.process = Some(Process::spawn(command));
    }

    fn forget_process(&mut self) {
        self.earlier_log = self.log();
        self.process = None;
    }

    #[track_caller]
    fn process(&self) -> &Process {
        self.process.as_ref().expect("the replica runs")
    }

    /// Sends SIGTERM, without waiting.
    pub(crate) fn terminate(&self) {
        self.process().signal(Signal::TERM);
    }

    #[track_caller]
    pub(crate) fn await_exit(&mut self, timeout: Duration) -> ExitStatus {
        let process = self.process.as_mut().expect("the replica runs");
        let status = process.await_exit(timeout);
        self.forget_process();
        status
    }

    /// Stops the replica with SIGTERM and asserts that it exits cleanly.
    #[track_caller]
    pub(crate) fn stop(&mut self) {
        self.terminate();
        assert_eq!(self.await_exit(TIMEOUT).code(), Some(0));
    }

    pub(crate) fn pid(&self) -> u32 {
        self.process().pid()
    }

    /// Suspends the process with SIGSTOP. Its sockets stay open.
    pub(crate) fn freeze(&self) {
        self.process().signal(Signal::STOP);
    }

    /// Resumes the process after [`Replica::freeze`].
    pub(crate) fn thaw(&self) {
        self.process().signal(Signal::CONT);
    }

    /// Runs [`Replica::cli_command`].
    #[track_caller]
    pub(crate) fn cli(&self, arguments: &[&str]) -> Finished {
        run(self.cli_command(arguments))
    }

    /// Returns a `causet` command whose variables name this replica, and its CA and token if any.
    pub(crate) fn cli_command(&self, arguments: &[&str]) -> Command {
        let mut command = causet(arguments);
        command.env("CAUSET_NODE", self.url());
        command.envs(self.client_variables());
        command
    }

    /// Returns `CAUSET_CA_FILE` and `CAUSET_TOKEN`, as far as a client of this replica needs them.
    pub(crate) fn client_variables(&self) -> impl Iterator<Item = (&'static str, OsString)> {
        let ca = (self.builder.ca_file()).map(|it| ("CAUSET_CA_FILE", it.into()));
        let token = self.endpoint().token.map(|it| ("CAUSET_TOKEN", it.into()));
        ca.into_iter().chain(token)
    }

    pub(crate) fn connect(&self) -> Connection {
        self.endpoint().connect()
    }

    /// Sends a request on a new connection. Panics if no response arrives.
    #[track_caller]
    pub(crate) fn request(&self, request: &Request) -> Response {
        self.endpoint().request(request)
    }

    /// Sends a request on a new connection.
    pub(crate) fn try_request(&self, request: &Request) -> io::Result<Response> {
        http::request(self.endpoint(), request)
    }

    /// Sends a GET without a body.
    #[track_caller]
    pub(crate) fn fetch(&self, target: &str) -> Response {
        self.request(&Request::new("GET", target))
    }

    /// Writes a key. `value` is JSON text, and `key` goes into the path unescaped.
    #[track_caller]
    pub(crate) fn put(&self, key: &str, value: &str, metadata: &Metadata) -> Response {
        self.request(&requests::put(key, value, metadata))
    }

    /// Like [`Replica::put`], but lets the replica wait like [`Replica::get_waiting`]. An owner
    /// refuses a forwarded write without a wait if its process has just paused for a second.
    #[track_caller]
    pub(crate) fn put_waiting(&self, key: &str, value: &str, metadata: &Metadata) -> Response {
        self.request(&requests::put(key, value, metadata).waiting())
    }

    /// Writes a new key without dependencies, asserts status 201, and returns the metadata.
    #[track_caller]
    pub(crate) fn create(&self, key: &str, value: &str) -> Metadata {
        let response = self.put_waiting(key, value, &Metadata::none());
        response.expect_status(201).metadata()
    }

    #[track_caller]
    pub(crate) fn get(&self, key: &str, metadata: &Metadata) -> Response {
        self.request(&requests::get(key, metadata))
    }

    /// Reads a key, and lets the replica wait up to 15 s for the dependencies in `metadata`.
    #[track_caller]
    pub(crate) fn get_waiting(&self, key: &str, metadata: &Metadata) -> Response {
        self.request(&requests::get(key, metadata).waiting())
    }

    #[track_caller]
    pub(crate) fn delete(&self, key: &str, metadata: &Metadata) -> Response {
        self.request(&requests::delete(key, metadata))
    }

    /// Like [`Replica::delete`], but lets the replica wait like [`Replica::put_waiting`].
    #[track_caller]
    pub(crate) fn delete_waiting(&self, key: &str, metadata: &Metadata) -> Response {
        self.request(&requests::delete(key, metadata).waiting())
    }

    /// Sends a [PATCH](requests::patch), and lets the replica wait like [`Replica::get_waiting`].
    #[track_caller]
    pub(crate) fn patch(&self, key: &str, members: &str, metadata: &Metadata) -> Response {
        self.request(&requests::patch(key, members, metadata).waiting())
    }

    /// Asks this replica to add (PUT) or remove (DELETE) the node at `address`, through `/view`.
    #[track_caller]
    pub(crate) fn change_view(&self, method: &str, address: &str) -> Response {
        self.request(&requests::change_view(method, address))
    }

    /// Asks this replica to forget the member at `address`.
    #[track_caller]
    pub(crate) fn forget(&self, address: &str) -> Response {
        let body = json!({"socket-address": address, "forget": true});
        self.request(&Request::new("DELETE", "/view").json(&body))
    }

    #[track_caller]
    pub(crate) fn view(&self) -> Vec<String> {
        let body = self.fetch("/view").expect_status(200).json();
        serde_json::from_value(body["view"].clone()).expect("a view is a list of addresses")
    }

    #[track_caller]
    pub(crate) fn digest(&self) -> Value {
        self.fetch("/internal/v1/digest").expect_status(200).json()
    }

    /// Returns the replica's vector clock, data hash, key count and tombstone count. Replicas that
    /// have converged return the same four values.
    #[track_caller]
    pub(crate) fn data_summary(&self) -> [Value; 4] {
        let digest = self.digest();
        ["clock", "hash", "keys", "tombstones"].map(|field| match &digest[field] {
            Value::Null => panic!("no {field} in {digest}"),
            value => value.clone(),
        })
    }

    #[track_caller]
    pub(crate) fn metrics(&self) -> Metrics {
        Metrics::parse(self.fetch("/metrics").expect_status(200).text())
    }

    /// Returns the value of a gauge, summed over its labels.
    #[track_caller]
    pub(crate) fn gauge(&self, name: &str) -> f64 {
        let metrics = self.metrics();
        let gauges = metrics.gauges(name);
        let gauge = gauges.iter().find(|(found, _)| *found == name);
        gauge.unwrap_or_else(|| panic!("no gauge {name}")).1
    }

    #[track_caller]
    pub(crate) fn await_gauge(&self, name: &str, expected: u32) {
        eventually(TIMEOUT, &format!("{name} is {expected}"), || {
            let value = self.gauge(name);
            let matches = (value - f64::from(expected)).abs() < 0.5;
            matches.ok_or(value)
        });
    }

    /// Returns the number of peers to which the replica can send writes and requests.
    #[track_caller]
    pub(crate) fn steady_links(&self) -> usize {
        metrics::steady_links(self.fetch("/metrics").text())
    }

    /// Returns the resident memory of the process, in bytes.
    #[cfg(target_os = "linux")]
    pub(crate) fn memory(&self) -> u64 {
        self.size_in_status("VmRSS:")
    }

    /// Returns the most resident memory that the process has had, in bytes.
    #[cfg(target_os = "linux")]
    pub(crate) fn peak_memory(&self) -> u64 {
        self.size_in_status("VmHWM:")
    }

    #[cfg(target_os = "linux")]
    fn size_in_status(&self, label: &str) -> u64 {
        let status = fs::read_to_string(format!("/proc/{}/status", self.pid())).unwrap();
        let line = status.lines().find_map(|line| line.strip_prefix(label));
        let kib = line.and_then(|line| line.trim().strip_suffix(" kB")?.parse::<u64>().ok());
        kib.expect("a line LABEL: NUMBER kB") << 10
    }

    /// Returns the CPU time of the threads that the process has now. The figure of a running thread
    /// lags by up to one tick of the scheduler.
    #[cfg(target_os = "linux")]
    pub(crate) fn cpu_time(&self) -> Duration {
        let threads = fs::read_dir(format!("/proc/{}/task", self.pid())).unwrap();
        let files = threads.flatten().map(|it| it.path().join("schedstat"));
        let lines = files.filter_map(|file| fs::read_to_string(file).ok());
        let nanos = lines.filter_map(|line| line.split(' ').next()?.parse::<u64>().ok());
        let time = Duration::from_nanos(nanos.sum());
        assert!(!time.is_zero(), "the kernel has no scheduler statistics");
        time
    }

    /// Returns everything that the replica has printed, across restarts.
    pub(crate) fn log(&self) -> String {
        let current = self.process.as_ref().map(|it| it.stdout() + &it.stderr());
        self.earlier_log.clone() + &current.unwrap_or_default()
    }

    /// Waits until `/ready` returns 200.
    #[track_caller]
    pub(crate) fn await_ready(&self) {
        http::await_status(self.endpoint(), "/ready", 200);
    }
}

impl Drop for Replica {
    fn drop(&mut self) {
        // A running process prints its own log when it is dropped.
        if std::thread::panicking() && !self.earlier_log.is_empty() {
            let name = self.name();
            let log = &self.earlier_log;
            eprintln!("--- log of {name} before its last exit\n{log}---");
        }
    }
}
