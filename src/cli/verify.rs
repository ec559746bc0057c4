//! `causet verify`: tests a running cluster for causal consistency, and prints the report.

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use tokio::sync::oneshot;

use super::credential_args::CredentialArgs;
use super::node_args::{NODE_VARIABLE, parse_node_variable, warn_of_exposure};
use super::output::print;
use super::signals::Signals;
use super::variables::Variables;
use super::{FAILED, USAGE_ERROR, block_on, exit_after, fail};
use crate::checker::text;
use crate::terminal::{eprint_line, escape};
use crate::tools::admin::Endpoint;
use crate::tools::verify::{OPERATIONS_MAX, PatchMode, StartError, Verdict, VerifyPlan, verify};

/// Test a running cluster for causal consistency.
///
/// Clients read, write and delete at random nodes. They pass their causal-metadata to each other,
/// merge it, drop it and replay old copies. Their history is recorded and checked for causal
/// convergence, the four session guarantees, resurrected values and thin-air reads. At the end, all
/// nodes must hold the same values and no write may be lost. You can kill, pause or partition
/// replicas during the run: a refusal (503) is never a violation, but a wrong response is.
///
/// The clients also increment counters and change sets; see --patches. No increment or member may
/// be lost, doubled or restored.
///
/// A write that gets no response may or may not have taken effect. A killed replica can lose writes
/// that it acknowledged but had not replicated yet. These are reported separately as lost writes,
/// and fail the run unless --allow-lost is given.
///
/// Ctrl-C (or SIGTERM) stops the clients early. The history up to that point is still checked.
#[derive(Debug, clap::Args)]
#[command(after_long_help = AFTER_HELP)]
pub(super) struct VerifyArgs {
    #[arg(
        long,
        value_name = "http[s]://HOST:PORT,…",
        value_delimiter = ',',
        help = "The replicas to send requests to [env: CAUSET_NODE]"
    )]
    nodes: Vec<Endpoint>,
    /// How long the clients run, not counting the final reads and the check
    #[arg(long, default_value_t = 60, value_name = "SECONDS", value_parser = clap::value_parser!(u64).range(1..=86_400))]
    seconds: u64,
    /// Number of clients; each sends one request at a time
    #[arg(long, default_value_t = 16, value_parser = clap::value_parser!(u16).range(1..=1_000))]
    clients: u16,
    /// Maximum requests per second, over all clients; rate times seconds must not exceed 500000
    #[arg(long, default_value_t = 1_000, value_name = "REQUESTS", value_parser = clap::value_parser!(u64).range(1..=100_000))]
    rate: u64,
    /// Number of keys in each history; the first key gets a quarter of the requests
    #[arg(long, default_value_t = 64, value_parser = clap::value_parser!(u16).range(1..=1_000))]
    keys: u16,
    /// Seed for the clients' random choices [default: random]
    #[arg(long)]
    seed: Option<u64>,
    /// How long to wait at the end for all nodes to respond and agree
    #[arg(long, default_value_t = 15, value_name = "SECONDS", value_parser = clap::value_parser!(u64).range(0..=3_600))]
    settle: u64,
    /// Do not fail if acknowledged writes are missing at the end
    #[arg(long)]
    allow_lost: bool,
    /// Whether to check counters and sets, which takes PATCH requests
    #[arg(long, value_enum, default_value_t, value_name = "WHEN")]
    patches: PatchMode,
    /// Write the history to this file for other checkers (Plume, AWDIT); further histories go to
    /// FILE.2 and so on
    #[arg(long, value_name = "FILE")]
    history: Option<PathBuf>,
    #[command(flatten)]
    credentials: CredentialArgs,
}

const AFTER_HELP: &str = "\
Example, with `causet cluster --base-port 8082` running in another terminal:

  causet verify --nodes http://127.0.0.1:8082,http://127.0.0.1:8083,http://127.0.0.1:8084 --seconds 10

All keys start with a prefix that is unique to the run (verify-…) and are deleted at the end, so \
you can test a cluster that is in use. A run of more than 20,000 requests is split into several \
concurrent histories with separate keys and sessions. Each history is checked on its own.

A token needs the grants read and write on the prefix verify-.

Exit codes: 0 all checks passed, 1 a check failed or the run was inconclusive, 2 bad arguments.";

impl VerifyArgs {
    fn plan(&self, variables: &Variables) -> Result<VerifyPlan, String> {
        let mut nodes = self.nodes(variables)?;
        let plan = VerifyPlan {
            credentials: self.credentials.resolve(variables, &mut nodes)?.load()?,
            nodes,
            duration: Duration::from_secs(self.seconds),
            clients: self.clients.into(),
            keys: self.keys.into(),
            rate: self.rate,
            seed: self.seed.unwrap_or_else(rand::random),
            settle: Duration::from_secs(self.settle),
            patches: self.patches,
        };
        if self.rate * self.seconds > OPERATIONS_MAX {
            return Err(format!(
                "--rate {} for --seconds {} makes more than {OPERATIONS_MAX} requests, too many to check; lower one of them",
                self.rate, self.seconds
            ));
        }
        Ok(plan)
    }

    fn nodes(&self, variables: &Variables) -> Result<Vec<Endpoint>, String> {
        if !self.nodes.is_empty() {
            return Ok(self.nodes.clone());
        }
        let named = variables.text(NODE_VARIABLE).map(parse_node_variable);
        named.unwrap_or_else(|| {
            let problem = "the following required arguments were not provided: --nodes <http[s]://HOST:PORT,…> (or set CAUSET_NODE)";
            Err(problem.to_owned())
        })
    }
}

pub(super) fn run(args: &VerifyArgs, variables: &Variables) -> ExitCode {
    let plan = match args.plan(variables) {
        Ok(plan) => plan,
        Err(reason) => return fail(USAGE_ERROR, &reason),
    };
    // Report an unwritable history file before the consistency test starts, so that the test is not
    // wasted.
    if let Some(file) = &args.history
        && let Err(error) = std::fs::write(file, "")
    {
        return fail(
            USAGE_ERROR,
            &format_args!("--history: cannot write {}: {error}", file.display()),
        );
    }
    warn_of_exposure(&plan.credentials);
    let verdict = match block_on(verify_until_stopped(&plan)) {
        Ok(verdict) => verdict,
        Err(error) => return fail(FAILED, &error),
    };
    let printed = print(&escape::lines(&verdict.to_string()));
    if let Some(file) = &args.history
        && let Err(reason) = write_histories(file, &verdict)
    {
        return fail(FAILED, &reason);
    }
    let code = if verdict.holds(args.allow_lost) {
        ExitCode::SUCCESS
    } else if verdict.is_conclusive() && verdict.has_faults(args.allow_lost) {
        fail(FAILED, &"verification failed")
    } else if let Some(denial) = &verdict.denial {
        fail(FAILED, &format_args!("inconclusive: {denial}"))
    } else if verdict.is_conclusive() && verdict.lacks_patches() {
        fail(FAILED, &"inconclusive: no PATCH was acknowledged")
    } else {
        fail(
            FAILED,
            &"inconclusive: no write was acknowledged and then read",
        )
    };
    exit_after(printed, code)
}

/// The reason why `causet verify` ended before it could decide whether the cluster is consistent.
#[derive(Debug, thiserror::Error)]
enum VerifyError {
    #[error(transparent)]
    Start(#[from] StartError),
    #[error("cannot handle signals: {0}")]
    Signals(std::io::Error),
    #[error("aborted by a second signal")]
    StoppedTwice,
}

/// Runs the consistency test in `plan`. After a first stop signal, the test sends no more requests,
/// but still checks the operations recorded so far. A second signal aborts the test.
async fn verify_until_stopped(plan: &VerifyPlan) -> Result<Verdict, VerifyError> {
    let mut signals = Signals::listen().map_err(VerifyError::Signals)?;
    let (stop, stopped) = oneshot::channel::<()>();
    let stopped = async {
        // The result can be ignored. The sender outlives this future, so only a stop request ends
        // this wait.
        let _ = stopped.await;
    };
    let mut verdict = std::pin::pin!(verify(plan, stopped, &eprint_line));
    tokio::select! {
        biased;
        verdict = &mut verdict => return Ok(verdict?),
        _ = signals.next() => eprint_line("stopping the clients"),
    }
    let _ = stop.send(());
    tokio::select! {
        biased;
        verdict = &mut verdict => Ok(verdict?),
        _ = signals.next() => Err(VerifyError::StoppedTwice),
    }
}

fn write_histories(file: &Path, verdict: &Verdict) -> Result<(), String> {
    let recorded = verdict.histories.iter().zip(&verdict.snapshots);
    for (number, (history, snapshots)) in recorded.enumerate() {
        let mut name = file.as_os_str().to_owned();
        if number > 0 {
            name.push(format!(".{}", number + 1));
        }
        let failed = |reason: &dyn std::fmt::Display| {
            format!("cannot write {}: {reason}", Path::new(&name).display())
        };
        let text = text::write_with_snapshots(history, snapshots)
            .map_err(|_| failed(&"the history is malformed"))?;
        std::fs::write(&name, text).map_err(|error| failed(&error))?;
    }
    Ok(())
}
