//! `causet export`: its arguments, signals and exit codes.

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use tokio::time::timeout;

use super::node_args::NodeArgs;
use super::signals::Signals;
use super::variables::Variables;
use super::{FAILED, USAGE_ERROR, block_on, fail};
use crate::terminal::progress::KeyCounter;
use crate::tools::export::{self, ExportError, Output};

/// After a signal, a paused reader has this long to take the last line.
const LAST_LINE_TIMEOUT: Duration = Duration::from_secs(5);

/// Write all keys of a running cluster to standard output or a file, as JSON lines.
///
/// Each line is {"key": KEY, "value": VALUE}; a key that expires also has "expires", in seconds
/// since 1970, and a counter has the "ids" of its increments.
///
/// The export holds every write that a reachable replica had when it began, and waits up to 35 s
/// for a replica that has them all. Each shard is a snapshot of one replica. The command may
/// contact replicas other than --node. The cluster keeps accepting writes. `causet import` reads
/// the output, and refuses that of a failed export.
#[derive(Debug, clap::Args)]
#[command(after_long_help = AFTER_HELP)]
pub(super) struct ExportArgs {
    #[command(flatten)]
    node: NodeArgs,
    /// Replace FILE once the export is complete, with its origin and checksum; - is standard output
    #[arg(long, short, value_name = "FILE")]
    output: Option<PathBuf>,
    /// Fail if the export may lack writes, as when a node is down [default: record a warning]
    #[arg(long)]
    require_all: bool,
}

const AFTER_HELP: &str = "\
Example:

  causet export --node http://127.0.0.1:8082 --output backup.jsonl

A token needs the grant admin.

Exit codes: 0 all keys were written, 1 some are missing, 2 bad arguments.";

pub(super) fn run(args: &ExportArgs, variables: &Variables) -> ExitCode {
    match Output::open(args.output.as_deref()) {
        Ok(output) => block_on(run_with(&output, args, variables)),
        Err(error) => fail(FAILED, &error),
    }
}

async fn run_with(output: &Output, args: &ExportArgs, variables: &Variables) -> ExitCode {
    let mut signals = match Signals::listen() {
        Ok(signals) => signals,
        Err(error) => return fail(FAILED, &format_args!("cannot handle signals: {error}")),
    };
    let result = tokio::select! {
        biased;
        name = signals.next() => Err(ExportError::Signal(name)),
        result = export(output, args, variables) => result,
    };
    let result = match result {
        Ok(keys) => finish(output.commit(), &mut signals).await.map(|()| keys),
        Err(error) => return report_failure(output, &error, &mut signals).await,
    };
    match result {
        Ok(_) if output.is_shared_with_stderr() => {}
        Ok(keys) => KeyCounter::overwrite(&format!("{keys} keys written")),
        Err(error) => return fail(exit_code(&error), &error),
    }
    ExitCode::SUCCESS
}

/// Waits for the output's last write. After a signal, waits only for `LAST_LINE_TIMEOUT`.
async fn finish(
    write: impl Future<Output = Result<(), ExportError>>,
    signals: &mut Signals,
) -> Result<(), ExportError> {
    let mut write = std::pin::pin!(write);
    tokio::select! {
        biased;
        result = &mut write => result,
        name = signals.next() => {
            let result = timeout(LAST_LINE_TIMEOUT, write).await;
            result.unwrap_or(Err(ExportError::Signal(name)))
        }
    }
}

async fn report_failure(output: &Output, error: &ExportError, signals: &mut Signals) -> ExitCode {
    let is_marked = if matches!(error, ExportError::Signal(_)) {
        let result = timeout(LAST_LINE_TIMEOUT, output.fail(error)).await;
        matches!(result, Ok(Ok(())))
    } else {
        finish(output.fail(error), signals).await.is_ok()
    };
    // In a shared output the marker is the message, and has to stay the last line.
    if is_marked && output.is_shared_with_stderr() {
        return ExitCode::from(exit_code(error));
    }
    fail(exit_code(error), error)
}

/// After a signal, returns the code that a shell shows for a process which the signal has killed.
fn exit_code(error: &ExportError) -> u8 {
    match error {
        ExportError::Usage(_) => USAGE_ERROR,
        ExportError::Signal("SIGINT") => 130,
        ExportError::Signal(_) => 143,
        _ => FAILED,
    }
}

async fn export(
    output: &Output,
    args: &ExportArgs,
    variables: &Variables,
) -> Result<u64, ExportError> {
    let candidates = args.node.candidates(variables);
    let target = candidates.map_err(ExportError::Usage)?.choose().await;
    export::export(&target, output, args.require_all).await
}
