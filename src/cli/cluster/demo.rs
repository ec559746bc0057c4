//! `causet demo`: a narrated demonstration of causal consistency with three real replicas.

mod story;
mod transcript;

use std::io::IsTerminal;
use std::process::ExitCode;

use super::logs::LogMerger;
use super::plan::ClusterPlan;
use super::process::ReplicaProcess;
use super::readiness::Prober;
use super::{ClusterError, wait_until_ready};
use crate::cli::signals::Signals;
use crate::cli::{FAILED, block_on, fail};

/// Demonstrate causal consistency in a minute, with three real replicas
///
/// A question is written at one replica and a reply at another, while a third replica is paused. A
/// client that has read the reply then asks the third replica for the question, and is not told
/// that it does not exist. Two separated replicas then count likes, and agree on the sum once they
/// meet. All requests and responses are real. The demo leaves no processes or files behind.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Exit codes: 0 the demo finished or was ended by Ctrl-C, 1 it failed.")]
pub(in crate::cli) struct DemoArgs {
    /// Do not pause between steps
    #[arg(long)]
    fast: bool,
    /// Port of the first replica; the others use the next two [default: any free ports]
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..=65_533))]
    base_port: Option<u16>,
}

/// Runs the demo. It pauses between steps only if standard output is a terminal.
pub(in crate::cli) fn run(args: &DemoArgs) -> ExitCode {
    let is_paced = !args.fast && std::io::stdout().is_terminal();
    match block_on(run_demo(args.base_port, is_paced)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(reason) => fail(FAILED, &reason),
    }
}

async fn run_demo(base_port: Option<u16>, is_paced: bool) -> Result<(), String> {
    let text = |error: ClusterError| error.to_string();
    let plan = ClusterPlan::for_demo(base_port).map_err(|error| error.to_string())?;
    let mut signals = Signals::listen().map_err(|error| text(ClusterError::Signals(error)))?;
    let logs =
        LogMerger::start(plan.log_format).map_err(|error| text(ClusterError::Start(error)))?;
    let mut replicas = Vec::new();
    let demo = async {
        for &address in &plan.addresses {
            let replica = ReplicaProcess::start(&plan, address, &logs);
            replicas.push(replica.map_err(|error| text(ClusterError::Start(error)))?);
        }
        let prober = Prober::plain(&plan.addresses);
        wait_until_ready(&prober, &mut replicas)
            .await
            .map_err(text)?;
        story::run(&replicas, is_paced).await
    };
    let result = tokio::select! {
        biased;
        _ = signals.next() => Ok(()),
        result = demo => result,
    };
    // The replicas hold no data that would justify a graceful stop.
    for replica in &mut replicas {
        replica.kill().await;
    }
    logs.finish().await;
    result
}
