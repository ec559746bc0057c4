//! A replica process: how it is started, asked, cut short and ended.

use std::fs::File;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::process::{Child, Command, ExitStatus, Output, Stdio};
use std::time::Duration;

use serde_json::{Value, json};

use super::exposition::Exposition;
use super::http::{Answer, Connection, Request};
use super::metadata::V;
use super::ports;
use super::waiting::{PATIENCE, eventually};

/// What a replica is started with.
#[derive(Debug)]
pub(crate) struct Launch {
    port: u16,
    ip: IpAddr,
    listen: Option<IpAddr>,
    view: Option<String>,
    flags: Vec<String>,
    variables: Vec<(String, String)>,
}

impl Launch {
    /// A replica at 127.0.0.1 and a port of its own, alone.
    pub(crate) fn new() -> Self {
        Self::fixed((Ipv4Addr::LOCALHOST, ports::take()).into())
    }

    /// A replica at exactly this address, whose port the caller holds by [`ports::reserve`].
    pub(crate) fn fixed(address: SocketAddr) -> Self {
        Self {
            port: address.port(),
            ip: address.ip(),
            listen: Some(address.ip()),
            view: None,
            flags: Vec::new(),
            variables: Vec::new(),
        }
    }

    /// Peers reach it at `ip`; it listens at `listen`, or on all interfaces.
    pub(crate) fn at(mut self, ip: [u8; 4], listen: Option<[u8; 4]>) -> Self {
        self.ip = ip.into();
        self.listen = listen.map(IpAddr::from);
        self
    }

    /// With `VIEW`, as it is given.
    pub(crate) fn view(mut self, view: impl Into<String>) -> Self {
        self.view = Some(view.into());
        self
    }

    /// With these settings: flag names without dashes in front, values.
    pub(crate) fn settings(mut self, settings: &[(&str, &str)]) -> Self {
        for (name, value) in settings {
            self.flags.push(format!("--{name}={value}"));
        }
        self
    }

    /// Adds environment variables.
    pub(crate) fn variables(mut self, variables: &[(&str, &str)]) -> Self {
        for &(name, value) in variables {
            self.variables.push((name.to_owned(), value.to_owned()));
        }
        self
    }

    /// Its `SOCKET_ADDRESS`.
    pub(crate) fn address(&self) -> SocketAddr {
        SocketAddr::new(self.ip, self.port)
    }

    /// Starts it and waits until it is ready.
    pub(crate) fn start(self) -> Replica {
        let replica = self.spawn();
        replica.await_ready();
        replica
    }

    /// Starts it without waiting.
    pub(crate) fn spawn(self) -> Replica {
        let name = format!("replica-{}-{}.log", self.ip, self.port);
        let log = PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join(name);
        let mut replica = Replica {
            launch: self,
            child: None,
            log,
        };
        File::create(&replica.log).expect("the replica's log file");
        replica.spawn();
        replica
    }

    fn command(&self) -> Command {
        let mut command = program();
        command.env("SOCKET_ADDRESS", self.address().to_string());
        if let Some(view) = &self.view {
            command.env("VIEW", view);
        }
        command.envs(self.variables.iter().cloned());
        command.arg("replica");
        if let Some(listen) = self.listen {
            command.arg(format!("--listen={listen}"));
        }
        command.args(&self.flags);
        command
    }
}

/// The program with an empty environment but for what makes its failures readable.
pub(crate) fn program() -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_causet"));
    command.env_clear().env("RUST_BACKTRACE", "1");
    command.stdin(Stdio::null());
    command
}

/// Runs a program that is expected to end by itself; killed and failed if it does not.
pub(crate) fn run_to_its_end(mut command: Command) -> Output {
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().expect("the program starts");
    let ended = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
        await_exit(&mut child, PATIENCE)
    }));
    if ended.is_err() {
        child.kill().expect("a running child can be killed");
    }
    child.wait_with_output().expect("its output")
}

fn await_exit(child: &mut Child, within: Duration) -> ExitStatus {
    eventually(within, "the process has ended", || {
        child
            .try_wait()
            .expect("a child can be waited for")
            .ok_or("runs")
    })
}

/// A replica process; killed when dropped, its log printed if the test failed.
#[derive(Debug)]
pub(crate) struct Replica {
    launch: Launch,
    child: Option<Child>,
    log: PathBuf,
}

impl Replica {
    /// Its `SOCKET_ADDRESS`.
    pub(crate) fn address(&self) -> SocketAddr {
        self.launch.address()
    }

    /// Its `SOCKET_ADDRESS`, as views show it.
    pub(crate) fn name(&self) -> String {
        self.address().to_string()
    }

    /// Where clients reach it: past any wire that peers go through.
    pub(crate) fn client_address(&self) -> SocketAddr {
        let ip = self.launch.listen.unwrap_or(self.launch.ip);
        SocketAddr::new(ip, self.launch.port)
    }

    fn spawn(&mut self) {
        self.run(self.launch.command());
    }

    fn run(&mut self, mut command: Command) {
        assert!(self.child.is_none(), "{} already runs", self.name());
        let log = File::options().append(true).open(&self.log);
        let log = log.expect("the replica's log file");
        command.stdout(log.try_clone().expect("a second handle"));
        command.stderr(log);
        self.child = Some(command.spawn().expect("the replica starts"));
    }

    /// Ends it at once, as a crash does.
    pub(crate) fn kill(&mut self) {
        let mut child = self.child.take().expect("it runs");
        child.kill().expect("a running child can be killed");
        child.wait().expect("a killed child ends");
    }

    /// Starts it again where it was, without waiting.
    pub(crate) fn restart(&mut self) {
        self.spawn();
    }

    /// The same, and the system refuses to let any file grow beyond some 100 KB.
    pub(crate) fn restart_with_small_files(&mut self) {
        let (replica, mut shell) = (self.launch.command(), Command::new("/bin/sh"));
        let variables = replica.get_envs();
        shell.env_clear().stdin(Stdio::null());
        shell.envs(variables.filter_map(|(name, value)| Some((name, value?))));
        shell.args(["-c", r#"trap '' XFSZ; ulimit -f 200; exec "$0" "$@""#]);
        shell.arg(replica.get_program()).args(replica.get_args());
        self.run(shell);
    }

    /// The same with other values for these settings.
    pub(crate) fn restart_with(&mut self, settings: &[(&str, &str)]) {
        let is_given = |flag: &String| {
            let mut names = settings.iter().map(|(name, _)| format!("--{name}="));
            names.any(|name| flag.starts_with(&name))
        };
        self.launch.flags.retain(|flag| !is_given(flag));
        let flags = settings
            .iter()
            .map(|(name, value)| format!("--{name}={value}"));
        self.launch.flags.extend(flags);
        self.spawn();
    }

    /// Asks it to stop (SIGTERM), without waiting.
    pub(crate) fn terminate(&self) {
        self.signal("TERM");
    }

    /// Waits for its end after [`Replica::terminate`].
    pub(crate) fn await_exit(&mut self, within: Duration) -> ExitStatus {
        let child = self.child.as_mut().expect("it runs");
        let status = await_exit(child, within);
        self.child = None;
        status
    }

    /// Stops it with SIGTERM and asserts that it exits cleanly.
    #[track_caller]
    pub(crate) fn stop(&mut self) {
        self.terminate();
        assert_eq!(self.await_exit(PATIENCE).code(), Some(0));
    }

    /// The ID of its running process.
    pub(crate) fn pid(&self) -> u32 {
        self.child.as_ref().expect("it runs").id()
    }

    /// Holds it: it keeps its sockets and does nothing.
    pub(crate) fn freeze(&self) {
        self.signal("STOP");
    }

    /// Lets it go on after [`Replica::freeze`].
    pub(crate) fn thaw(&self) {
        self.signal("CONT");
    }

    fn signal(&self, signal: &str) {
        let pid = self.pid().to_string();
        let status = Command::new("sh")
            .args(["-c", "kill -s \"$0\" \"$1\"", signal, &pid])
            .status();
        assert!(status.expect("a shell").success(), "SIG{signal} to {pid}");
    }

    /// Opens a connection to it.
    pub(crate) fn connect(&self) -> Connection {
        Connection::open(self.client_address()).expect("a running replica takes connections")
    }

    /// Sends a request on a connection of its own.
    #[track_caller]
    pub(crate) fn ask(&self, request: &Request) -> Answer {
        match self.try_ask(request) {
            Ok(answer) => answer,
            Err(error) => panic!("no answer from {}: {error}: {request:?}", self.name()),
        }
    }

    /// Sends a request on a connection of its own; fails where nobody answers.
    pub(crate) fn try_ask(&self, request: &Request) -> io::Result<Answer> {
        Connection::open(self.client_address())?.ask(request)
    }

    /// GET without a body.
    #[track_caller]
    pub(crate) fn fetch(&self, target: &str) -> Answer {
        self.ask(&Request::new("GET", target))
    }

    /// PUT of a value, given as JSON text, to a key, given as it goes into the path.
    #[track_caller]
    pub(crate) fn put(&self, key: &str, value: &str, v: &V) -> Answer {
        self.ask(&put(key, value, v))
    }

    /// GET of a key.
    #[track_caller]
    pub(crate) fn get(&self, key: &str, v: &V) -> Answer {
        self.ask(&get(key, v))
    }

    /// GET of a key that waits for what `v` depends on.
    #[track_caller]
    pub(crate) fn get_waiting(&self, key: &str, v: &V) -> Answer {
        self.ask(&get(key, v).header("Prefer", "wait=15"))
    }

    /// DELETE of a key.
    #[track_caller]
    pub(crate) fn delete(&self, key: &str, v: &V) -> Answer {
        self.ask(&delete(key, v))
    }

    /// PUT or DELETE `/view` of an address.
    #[track_caller]
    pub(crate) fn ask_view(&self, method: &str, address: &str) -> Answer {
        let body = json!({"socket-address": address}).to_string();
        self.ask(&Request::new(method, "/view").body(body))
    }

    /// Its view.
    #[track_caller]
    pub(crate) fn view(&self) -> Vec<String> {
        let answer = self.fetch("/view").expect(200).json();
        serde_json::from_value(answer["view"].clone()).expect("a view is a list of addresses")
    }

    /// Its digest: what it has, in short.
    #[track_caller]
    pub(crate) fn digest(&self) -> Value {
        self.fetch("/internal/v1/digest").expect(200).json()
    }

    /// What its digest says of its data.
    #[track_caller]
    pub(crate) fn state(&self) -> [Value; 4] {
        let digest = self.digest();
        ["clock", "hash", "keys", "tombstones"].map(|field| match &digest[field] {
            Value::Null => panic!("no {field} in {digest}"),
            value => value.clone(),
        })
    }

    /// What a gauge shows now.
    #[track_caller]
    pub(crate) fn gauge(&self, name: &str) -> f64 {
        let metrics = self.metrics();
        let shown = metrics.gauges(name);
        let gauge = shown.iter().find(|(shown, _)| *shown == name);
        gauge
            .unwrap_or_else(|| panic!("there is no gauge {name}"))
            .1
    }

    /// Waits until a gauge shows this value.
    #[track_caller]
    pub(crate) fn await_gauge(&self, name: &str, value: u32) {
        eventually(PATIENCE, &format!("{name} is {value}"), || {
            let shown = self.gauge(name);
            let is_it = (shown - f64::from(value)).abs() < 0.5;
            is_it.then_some(()).ok_or(shown)
        });
    }

    /// Its resident memory in bytes.
    #[cfg(target_os = "linux")]
    pub(crate) fn memory(&self) -> u64 {
        let process = self.pid();
        let status = std::fs::read_to_string(format!("/proc/{process}/status")).expect("it runs");
        let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
        let kib = line.and_then(|line| line.trim().strip_suffix(" kB")?.parse::<u64>().ok());
        kib.expect("a line VmRSS: NUMBER kB") << 10
    }

    /// What it has logged so far.
    pub(crate) fn log(&self) -> String {
        std::fs::read_to_string(&self.log).unwrap_or_default()
    }

    /// Its metrics.
    #[track_caller]
    pub(crate) fn metrics(&self) -> Exposition {
        Exposition::parse(self.fetch("/metrics").expect(200).text())
    }

    /// Waits until `/ready` is 200.
    #[track_caller]
    pub(crate) fn await_ready(&self) {
        eventually(PATIENCE, "the replica is ready", || {
            let answer = self.try_ask(&Request::new("GET", "/ready"));
            answer
                .map_err(|e| e.to_string())
                .and_then(|a| a.having(200).map_err(|other| format!("{other:?}")))
        });
    }
}

impl Drop for Replica {
    fn drop(&mut self) {
        if let Some(mut child) = self.child.take() {
            // It may have ended by itself: then there is nothing to kill.
            let _ = child.kill();
            let _ = child.wait();
        }
        if std::thread::panicking() {
            let log = self.log();
            eprintln!("--- log of {}\n{log}---", self.name());
        }
        // A log that cannot be removed is written over by the next holder of the port.
        let _ = std::fs::remove_file(&self.log);
    }
}

/// PUT of a value, given as JSON text, to a key, given as it goes into the path.
pub(crate) fn put(key: &str, value: &str, v: &V) -> Request {
    let body = format!(r#"{{"value":{value},"causal-metadata":{}}}"#, v.text());
    Request::new("PUT", &format!("/kvs/{key}")).body(body)
}

/// GET of a key.
pub(crate) fn get(key: &str, v: &V) -> Request {
    with_metadata("GET", key, v)
}

/// DELETE of a key.
pub(crate) fn delete(key: &str, v: &V) -> Request {
    with_metadata("DELETE", key, v)
}

fn with_metadata(method: &str, key: &str, v: &V) -> Request {
    let body = format!(r#"{{"causal-metadata":{}}}"#, v.text());
    Request::new(method, &format!("/kvs/{key}")).body(body)
}
