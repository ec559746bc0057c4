//! One replica of the cluster: a process.

use std::process::Stdio;
use std::task::Poll;

use rustix::process::{Pid, Signal};
use serde::Deserialize;
use tokio::process::{Child, ChildStdin, Command};

use super::logs::Logs;
use super::plan::{self, Plan};
use crate::cli::probe;
use crate::config::SETTINGS;
use crate::core::id::Address;

/// A replica process. Killed when dropped.
#[derive(Debug)]
pub(super) struct Member {
    pub(super) address: Address,
    child: Child,
    /// Its lifeline: the replica stops when this closes.
    lifeline: Option<ChildStdin>,
    /// Its process id.
    pub(super) pid: u32,
    /// What starts it again, by hand.
    pub(super) again: String,
}

impl Member {
    /// Starts a replica at `address`, of this very program.
    pub(super) fn start(plan: &Plan, address: Address, logs: &Logs) -> std::io::Result<Self> {
        let mut command = command(plan, address)?;
        let again = by_hand(&command);
        let mut child = command.spawn()?;
        if let Some(stderr) = child.stderr.take() {
            logs.follow(address, stderr);
        }
        let lifeline = child.stdin.take();
        let pid = child.id().unwrap_or_default();
        Ok(Self {
            address,
            child,
            lifeline,
            pid,
            again,
        })
    }

    /// Begins the graceful stop; returns at once.
    pub(super) fn ask_to_stop(&mut self) {
        self.lifeline = None;
    }

    /// Returns when it has ended, and says how.
    pub(super) async fn end(&mut self) -> String {
        let address = self.address;
        match self.child.wait().await {
            Ok(status) => format!("replica {address} ended unexpectedly ({status})"),
            Err(error) => format!("replica {address} cannot be watched: {error}"),
        }
    }

    /// Has it do nothing until it is woken.
    pub(super) fn freeze(&self) -> std::io::Result<()> {
        self.send(Signal::STOP)
    }

    /// Has it go on.
    pub(super) fn wake(&self) -> std::io::Result<()> {
        self.send(Signal::CONT)
    }

    fn send(&self, signal: Signal) -> std::io::Result<()> {
        // It is not another process's number: nobody has waited for this one's end yet.
        let pid = i32::try_from(self.pid).ok().and_then(Pid::from_raw);
        let pid = pid.ok_or(std::io::ErrorKind::NotFound)?;
        Ok(rustix::process::kill_process(pid, signal)?)
    }

    /// Ends it by force, frozen or not.
    pub(super) async fn end_at_once(&mut self) {
        let _ = self.child.kill().await;
    }

    /// Ends it by force where it still runs.
    pub(super) async fn kill(&mut self, logs: &Logs) {
        if matches!(self.child.try_wait(), Ok(None)) {
            logs.say(&format!("replica {} does not stop: killed", self.address));
            let _ = self.child.kill().await;
        }
    }
}

/// The same command as a line for a shell, whose end its standard input is not to decide.
fn by_hand(command: &Command) -> String {
    let arguments = command.as_std().get_args();
    let arguments = arguments.map(|argument| argument.to_string_lossy());
    let arguments = arguments.filter(|argument| argument != "--stop-on-stdin-eof");
    let plain = |c: char| c.is_alphanumeric() || "-_./:,=".contains(c);
    let quoted = arguments.map(|argument| {
        if argument.chars().all(plain) {
            argument.into_owned()
        } else {
            format!("'{}'", argument.replace('\'', r"'\''"))
        }
    });
    format!("causet {}", quoted.collect::<Vec<_>>().join(" "))
}

fn command(plan: &Plan, address: Address) -> std::io::Result<Command> {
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
    if plan.is_demo {
        let variables = SETTINGS.iter().map(|setting| setting.variable);
        for variable in variables.chain(["RUST_LOG"]) {
            command.env_remove(variable);
        }
    }
    if plan.map.is_sharded() {
        command.args(["--shard-count", &plan.map.shard_count().to_string()]);
    }
    if let Some(all) = &plan.data_dir {
        let place = plan.addresses.iter().position(|it| *it == address);
        let own = plan::directory_name(place.unwrap_or_default());
        command.arg("--data-dir").arg(all.join(own));
    }
    if let Some(filter) = &plan.log {
        command.args(["--log", filter]);
    }
    Ok(command)
}

/// Waits until one of `members` ends; says which, by its place among them, and how.
pub(super) async fn next_end(members: &mut [Member]) -> (usize, String) {
    let mut waits: Vec<_> = members
        .iter_mut()
        .map(|member| Box::pin(member.end()))
        .collect();
    std::future::poll_fn(|context| {
        let ended = waits.iter_mut().enumerate().find_map(|(place, wait)| {
            match wait.as_mut().poll(context) {
                Poll::Ready(how) => Some((place, how)),
                Poll::Pending => None,
            }
        });
        ended.map_or(Poll::Pending, Poll::Ready)
    })
    .await
}

/// Whether every replica serves and sees all others.
pub(super) async fn all_ready(addresses: &[Address]) -> bool {
    for &address in addresses {
        if !is_ready(address).await {
            return false;
        }
    }
    see_each_other(addresses).await
}

/// Whether each of these sees all of them, and nobody else.
pub(super) async fn see_each_other(addresses: &[Address]) -> bool {
    for &address in addresses {
        if !sees_all(address, addresses).await {
            return false;
        }
    }
    true
}

async fn is_ready(address: Address) -> bool {
    let answer = probe::get(address, "/ready").await;
    answer.is_ok_and(|answer| answer.status == 200)
}

async fn sees_all(address: Address, all: &[Address]) -> bool {
    #[derive(Deserialize)]
    struct View {
        view: Vec<Address>,
    }
    let Ok(answer) = probe::get(address, "/view").await else {
        return false;
    };
    let view = serde_json::from_str::<View>(&answer.body);
    view.is_ok_and(|View { view }| view == all)
}
