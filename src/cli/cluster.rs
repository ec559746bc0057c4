//! `causet cluster`: runs a trial cluster on this machine, with one process for each replica.
//!
//! No replica outlives this process. Each replica stops gracefully when its standard input ends.
//! That input is a pipe from this process. This process closes the pipe to stop the replica, and
//! the kernel closes it if this process dies.
//!
//! Each replica runs in its own process group. Ctrl-C therefore reaches only this process, which
//! then stops the replicas. SIGHUP keeps its inherited effect: a closed terminal ends this process
//! and thereby the replicas, unless the user has started this process with `nohup`.

mod demo;
mod logs;
mod plan;
mod process;
mod readiness;
mod secure;
mod sites;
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
use self::readiness::Prober;
use self::secure::{Credentials, CredentialsError};
use super::output::{OutputError, print};
use super::signals::Signals;
use super::variables::Variables;
use super::{FAILED, USAGE_ERROR, block_on, fail};
use crate::config::{SettingSource, SettingsError};

/// `causet cluster` fails if the replicas are not ready within this time after they have loaded
/// their data.
const READY_TIMEOUT: Duration = Duration::from_secs(10);
/// A replica that has not stopped within this time is killed. A graceful stop takes under 2 s.
const STOP_TIMEOUT: Duration = Duration::from_secs(9);
const READY_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The reason why `causet cluster` failed. The command stops all replicas before it reports the
/// error.
#[derive(Debug, thiserror::Error)]
enum ClusterError {
    #[error(transparent)]
    Settings(#[from] SettingsError),
    #[error(
        "{0} is set, but `causet cluster` uses only credentials of its own; add --secure, or \
         unset the variable"
    )]
    ForeignCredentials(SettingSource),
    #[error(transparent)]
    Credentials(#[from] CredentialsError),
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
    // Each replica would inherit the variable, and exit.
    if let Err(removed) = variables.check_removed() {
        return fail(USAGE_ERROR, &removed);
    }
    match block_on(run_cluster(args, variables)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error @ (ClusterError::Settings(_) | ClusterError::ForeignCredentials(_))) => {
            fail(USAGE_ERROR, &error)
        }
        Err(error) => fail(FAILED, &error),
    }
}

async fn run_cluster(args: &ClusterArgs, variables: &Variables) -> Result<(), ClusterError> {
    if let Some(variable) = secure::client_facing_variable(variables).filter(|_| !args.secure) {
        return Err(ClusterError::ForeignCredentials(variable));
    }
    let mut plan = ClusterPlan::new(args, variables)?;
    let mut signals = Signals::listen().map_err(ClusterError::Signals)?;
    plan.check_ports()?;
    if args.secure {
        plan.credentials = Some(Credentials::prepare(plan.data_dir.as_deref())?);
    }
    let logs = LogMerger::start(plan.log_format).map_err(ClusterError::Start)?;
    for note in secure::notes(args.secure, plan.data_dir.as_deref(), variables) {
        logs.note(&note);
    }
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
    let prober = Prober::for_plan(plan)?;
    for &address in &plan.addresses {
        replicas.push(ReplicaProcess::start(plan, address, logs).map_err(ClusterError::Start)?);
    }
    tokio::select! {
        biased;
        _ = signals.next() => return Ok(()),
        result = wait_until_ready(&prober, replicas) => result?,
    }
    let pids: Vec<u32> = replicas.iter().map(|replica| replica.pid).collect();
    // Ask the cluster for its shard map, because replicas with data directories keep the map of
    // their previous run.
    let status = prober.status().await?;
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
    prober: &Prober,
    replicas: &mut [ReplicaProcess],
) -> Result<(), ClusterError> {
    let too_slow = |_: Elapsed| {
        ClusterError::NotReady(format!(
            "the replicas were not ready within {READY_TIMEOUT:?}"
        ))
    };
    let all_ready = async {
        let mut deadline = Instant::now() + READY_TIMEOUT;
        while !timeout_at(deadline, prober.all_ready())
            .await
            .map_err(too_slow)?
        {
            if timeout_at(deadline, prober.any_loading())
                .await
                .map_err(too_slow)??
            {
                deadline = Instant::now() + READY_TIMEOUT;
            }
            timeout_at(deadline, sleep(READY_POLL_INTERVAL))
                .await
                .map_err(too_slow)?;
        }
        Ok(())
    };
    tokio::select! {
        biased;
        (_, exit) = process::next_exit(replicas) => Err(ClusterError::NotReady(exit)),
        ready = all_ready => ready,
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
