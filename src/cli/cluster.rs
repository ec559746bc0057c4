//! `causet cluster`: runs a trial cluster on this machine, with one process for each replica.
//!
//! No replica outlives this process. Each replica stops gracefully when its standard input ends.
//! That input is a pipe from this process. This process closes the pipe to stop the replica, and
//! the kernel closes it if this process dies.
//!
//! Each replica runs in its own process group. Ctrl-C therefore reaches only this process, which
//! then stops the replicas. SIGHUP keeps its inherited effect: a closed terminal ends this process
//! and thereby the replicas, unless the user has started it with `nohup`.

mod demo;
mod logs;
mod plan;
mod process;
mod walkthrough;

use std::process::ExitCode;
use std::time::Duration;

use tokio::time::error::Elapsed;
use tokio::time::{Instant, sleep, timeout, timeout_at};

pub(super) use self::demo::{DemoArgs, run as run_demo};
use self::logs::LogMerger;
pub(super) use self::plan::ClusterArgs;
use self::plan::{ClusterPlan, PortInUse};
use self::process::ReplicaProcess;
use super::output::{OutputError, print};
use super::signals::Signals;
use super::variables::Variables;
use super::{FAILED, USAGE_ERROR, block_on, fail};
use crate::admin_client::AdminClient;
use crate::config::SettingsError;

/// `causet cluster` fails if the replicas are not ready within this time after they have loaded
/// their data.
const READY_TIMEOUT: Duration = Duration::from_secs(10);
/// A replica that has not stopped within this time is killed. A graceful stop takes under 2 s.
const STOP_TIMEOUT: Duration = Duration::from_secs(9);
const READY_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The reason why `causet cluster` failed. The command stops all replicas before it reports this.
#[derive(Debug, thiserror::Error)]
enum ClusterError {
    #[error(transparent)]
    Settings(#[from] SettingsError),
    #[error(transparent)]
    PortInUse(#[from] PortInUse),
    #[error("cannot start a replica: {0}")]
    Start(std::io::Error),
    #[error("cannot handle signals: {0}")]
    Signals(std::io::Error),
    #[error("{0}")]
    NotReady(String),
    #[error(transparent)]
    Output(OutputError),
    #[error("all replicas have ended")]
    AllEnded,
    #[error("aborted by a second signal")]
    StoppedTwice,
}

/// Runs the cluster until a signal arrives, and then stops every replica.
pub(super) fn run(args: &ClusterArgs, variables: &Variables) -> ExitCode {
    match block_on(run_cluster(args, variables)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error @ ClusterError::Settings(_)) => fail(USAGE_ERROR, &error),
        Err(error) => fail(FAILED, &error),
    }
}

async fn run_cluster(args: &ClusterArgs, variables: &Variables) -> Result<(), ClusterError> {
    let plan = ClusterPlan::new(args, variables)?;
    let mut signals = Signals::listen().map_err(ClusterError::Signals)?;
    plan.check_ports()?;
    let logs = LogMerger::start(plan.log_format).map_err(ClusterError::Start)?;
    let mut replicas = Vec::new();
    // There is no early return below, so `stop` always runs.
    let result = serve(&plan, &logs, &mut replicas, &mut signals).await;
    let stopped = stop(replicas, &mut signals, &logs).await;
    logs.finish().await;
    result.and(stopped)
}

/// Starts the replicas and prints example commands for the user to try. Then waits until a signal
/// arrives or all replicas have exited.
async fn serve(
    plan: &ClusterPlan,
    logs: &LogMerger,
    replicas: &mut Vec<ReplicaProcess>,
    signals: &mut Signals,
) -> Result<(), ClusterError> {
    for &address in &plan.addresses {
        replicas.push(ReplicaProcess::start(plan, address, logs).map_err(ClusterError::Start)?);
    }
    tokio::select! {
        biased;
        _ = signals.next() => return Ok(()),
        result = wait_until_ready(plan, replicas) => result?,
    }
    let pids: Vec<u32> = replicas.iter().map(|replica| replica.pid).collect();
    // The shards are queried because replicas with data directories keep their previous shards.
    let (client, first) = (AdminClient::new().without_timeout(), plan.addresses[0]);
    let status = client.status(&first.into()).await;
    let status = status.map_err(|_| ClusterError::NotReady(format!("{first} does not respond")))?;
    if let Err(error @ OutputError::Failed(_)) = print(&walkthrough::text(plan, &status, &pids)) {
        return Err(ClusterError::Output(error));
    }
    tokio::select! {
        biased;
        _ = signals.next() => {}
        () = watch(replicas, logs) => return Err(ClusterError::AllEnded),
    }
    Ok(())
}

/// Waits until every replica is ready and has all others in its view. Fails if a replica exits
/// first.
async fn wait_until_ready(
    plan: &ClusterPlan,
    replicas: &mut [ReplicaProcess],
) -> Result<(), ClusterError> {
    let all_ready = async {
        let mut deadline = Instant::now() + READY_TIMEOUT;
        while !timeout_at(deadline, process::all_ready(&plan.addresses)).await? {
            if timeout_at(deadline, process::any_loading(&plan.addresses)).await? {
                deadline = Instant::now() + READY_TIMEOUT;
            }
            timeout_at(deadline, sleep(READY_POLL_INTERVAL)).await?;
        }
        Ok::<(), Elapsed>(())
    };
    let limit = format!("the replicas were not ready within {READY_TIMEOUT:?}");
    tokio::select! {
        biased;
        (_, exit) = process::next_exit(replicas) => Err(ClusterError::NotReady(exit)),
        ready = all_ready => ready.map_err(|_| ClusterError::NotReady(limit)),
    }
}

/// Logs each replica's exit, and leaves the other replicas running. Returns once all have exited.
async fn watch(replicas: &mut Vec<ReplicaProcess>, logs: &LogMerger) {
    while !replicas.is_empty() {
        let (index, exit) = process::next_exit(replicas).await;
        let restart = replicas.remove(index).restart_command;
        let running = replicas.len();
        logs.note(&format!(
            "{exit}; {running} still running; to restart it: {restart}"
        ));
    }
}

/// Stops all replicas gracefully. Kills the remaining replicas when [`STOP_TIMEOUT`] passes or
/// another stop signal arrives.
async fn stop(
    mut replicas: Vec<ReplicaProcess>,
    signals: &mut Signals,
    logs: &LogMerger,
) -> Result<(), ClusterError> {
    replicas.iter_mut().for_each(ReplicaProcess::request_stop);
    let ended = async {
        for replica in &mut replicas {
            replica.wait().await;
        }
    };
    let result = tokio::select! {
        biased;
        _ = timeout(STOP_TIMEOUT, ended) => Ok(()),
        _ = signals.next() => Err(ClusterError::StoppedTwice),
    };
    for replica in &mut replicas {
        replica.kill_if_running(logs).await;
    }
    result
}
