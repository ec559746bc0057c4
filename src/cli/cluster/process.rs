//! Starts and controls the child process of each replica.

use std::process::Stdio;
use std::task::Poll;

use rustix::process::{Pid, Signal};
use tokio::process::{Child, ChildStdin, Command};

use super::logs::LogMerger;
use super::plan::{self, ClusterPlan};
use super::secure::Credentials;
use super::walkthrough::shell_word;
use crate::cli::variables::{CLIENT_VARIABLES, CONFIG_VARIABLE};
use crate::config::{LogFormat, REMOVED_SETTINGS, SETTINGS};
use crate::core::id::Address;

/// A running replica. The process is killed when this value is dropped.
#[derive(Debug)]
pub(super) struct ReplicaProcess {
    pub(super) address: Address,
    child: Child,
    /// The replica's standard input. Closing it makes the replica stop gracefully.
    stdin_pipe: Option<ChildStdin>,
    pub(super) pid: u32,
    /// A shell command that starts the same replica again.
    pub(super) restart_command: String,
}

impl ReplicaProcess {
    /// Starts a replica at `address`, using the current executable.
    pub(super) fn start(
        plan: &ClusterPlan,
        address: Address,
        logs: &LogMerger,
    ) -> std::io::Result<Self> {
        let mut command = command(plan, address)?;
        let restart_command = shell_command(&command);
        let mut child = command.spawn()?;
        if let Some(stderr) = child.stderr.take() {
            logs.follow(address, stderr);
        }
        let stdin_pipe = child.stdin.take();
        let pid = child.id().unwrap_or_default();
        Ok(Self {
            address,
            child,
            stdin_pipe,
            pid,
            restart_command,
        })
    }

    /// Requests a graceful stop, without waiting for it.
    pub(super) fn request_stop(&mut self) {
        self.stdin_pipe = None;
    }

    /// Waits for the process to exit, and returns a message that tells the user of the exit. The
    /// message assumes that the exit was unexpected.
    pub(super) async fn wait(&mut self) -> String {
        let address = self.address;
        match self.child.wait().await {
            Ok(status) => format!("replica {address} ended unexpectedly ({status})"),
            Err(error) => format!("cannot wait for replica {address}: {error}"),
        }
    }

    /// Suspends the process with SIGSTOP.
    pub(super) fn pause(&self) -> std::io::Result<()> {
        self.send(Signal::STOP)
    }

    /// Resumes the process with SIGCONT.
    pub(super) fn resume(&self) -> std::io::Result<()> {
        self.send(Signal::CONT)
    }

    fn send(&self, signal: Signal) -> std::io::Result<()> {
        // The PID cannot have been reused, because the child has not been reaped yet.
        let pid = i32::try_from(self.pid).ok().and_then(Pid::from_raw);
        let pid = pid.ok_or(std::io::ErrorKind::NotFound)?;
        Ok(rustix::process::kill_process(pid, signal)?)
    }

    /// Kills the process, even if it is suspended.
    pub(super) async fn kill(&mut self) {
        let _ = self.child.kill().await;
    }

    /// Kills the process if it is still running, and logs the kill.
    pub(super) async fn kill_if_running(&mut self, logs: &LogMerger) {
        if matches!(self.child.try_wait(), Ok(None)) {
            logs.note(&format!(
                "replica {} did not stop and was killed",
                self.address
            ));
            let _ = self.child.kill().await;
        }
    }
}

/// Returns `command` as a line that the user can paste into a shell. Omits `--stop-on-stdin-eof`.
fn shell_command(command: &Command) -> String {
    let arguments = command.as_std().get_args();
    let arguments = arguments.map(|argument| argument.to_string_lossy());
    let arguments = arguments.filter(|argument| argument != "--stop-on-stdin-eof");
    let quoted = arguments.map(|argument| shell_word(&argument));
    format!("causet {}", quoted.collect::<Vec<_>>().join(" "))
}

fn command(plan: &ClusterPlan, address: Address) -> std::io::Result<Command> {
    let mut command = Command::new(std::env::current_exe()?);
    command
        .arg("replica")
        .args(["--socket-address", &address.to_string()])
        .args(["--view", &plan.view()])
        .args(["--listen", "127.0.0.1"])
        .arg("--stop-on-stdin-eof")
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .process_group(0)
        .kill_on_drop(true);
    // The replica must not inherit these variables. A configuration file or a credentials directory
    // describes other nodes, and a client's token would cause a warning.
    for variable in [CONFIG_VARIABLE, "CAUSET_CREDENTIALS"]
        .iter()
        .chain(&CLIENT_VARIABLES)
    {
        command.env_remove(variable);
    }
    if plan.is_demo {
        let variables = SETTINGS.iter().map(|setting| setting.variable);
        let removed = REMOVED_SETTINGS.map(|(_, variable)| variable);
        for variable in variables.chain(removed).chain(["RUST_LOG"]) {
            command.env_remove(variable);
        }
    }
    if plan.map.is_sharded() {
        command.args(["--shard-count", &plan.map.shard_count().to_string()]);
    }
    let index = plan.addresses.iter().position(|it| *it == address);
    for (ports, flag, variable) in [
        (&plan.redis_ports, "--redis-port", "CAUSET_REDIS_PORT"),
        (
            &plan.sentinel_ports,
            "--redis-sentinel-port",
            "CAUSET_REDIS_SENTINEL_PORT",
        ),
    ] {
        match index.and_then(|index| ports.get(index)) {
            Some(port) => command.args([flag, &port.to_string()]),
            None => command.env_remove(variable),
        };
    }
    // Remove the inherited variables, so that a flag with a blank value overrides them too.
    command.env_remove("CAUSET_REDIS_SITE");
    command.env_remove("CAUSET_REDIS_GLOBAL");
    command.env_remove("CAUSET_REDIS_GLOBAL_SITE");
    command.env_remove("CAUSET_REDIS_HOME");
    if let Some(site) = index.and_then(|index| plan.redis_sites.get(index)) {
        command.args(["--redis-site", &site.to_string()]);
    }
    for prefix in plan.redis_global.names() {
        command.args(["--redis-global", prefix]);
    }
    if let Some(site) = &plan.redis_global_site {
        command.args(["--redis-global-site", &site.to_string()]);
    }
    for assignment in plan.redis_home.names() {
        command.args(["--redis-home", &assignment]);
    }
    for prefix in plan.redis_sessions.names() {
        command.args(["--redis-sessions", prefix]);
    }
    if let Some(parent) = &plan.data_dir {
        let name = plan::directory_name(index.unwrap_or_default());
        command.arg("--data-dir").arg(parent.join(name));
    } else if plan.redis_ports.is_empty() {
        command.env_remove("CAUSET_DATA_DIR");
    } else {
        command.args(["--data-dir", "none"]);
    }
    for (flag, path) in plan.credentials.iter().flat_map(Credentials::replica_flags) {
        command.arg(format!("--{flag}")).arg(path);
    }
    for prefix in plan.evictable.names() {
        command.args(["--evict", prefix]);
    }
    for raw in &plan.passed {
        command.arg(format!("--{}", raw.flag)).arg(&raw.text);
    }
    if let Some(filter) = &plan.log {
        command.args(["--log", filter]);
    }
    if plan.log_format == LogFormat::Json {
        command.args(["--log-format", "json"]);
    } else {
        command.env_remove("CAUSET_LOG_FORMAT");
    }
    Ok(command)
}

/// Waits until one of `replicas` exits. Returns its index and a description of the exit.
pub(super) async fn next_exit(replicas: &mut [ReplicaProcess]) -> (usize, String) {
    let mut exits: Vec<_> = replicas
        .iter_mut()
        .map(|replica| Box::pin(replica.wait()))
        .collect();
    std::future::poll_fn(|context| {
        let ended = exits.iter_mut().enumerate().find_map(|(index, wait)| {
            match wait.as_mut().poll(context) {
                Poll::Ready(exit) => Some((index, exit)),
                Poll::Pending => None,
            }
        });
        ended.map_or(Poll::Pending, Poll::Ready)
    })
    .await
}
