//! `causet export`: writes all keys of a running cluster as JSON lines.
//!
//! The command first takes a [`survey`] of the writes that the reachable members have. It then
//! reads each shard from a [`source`] that has them all. The [`output`] says whether it is complete.

mod destination;
mod error;
mod output;
mod patience;
mod source;
mod survey;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use tokio::time::timeout;

use self::error::ExportError;
use self::output::Output;
use self::patience::Patience;
use self::source::Sources;
use super::node_args::NodeArgs;
use super::progress::KeyCounter;
use super::signals::Signals;
use super::variables::Variables;
use super::{FAILED, USAGE_ERROR, block_on, fail};
use crate::admin_client::Credentials;
use crate::core::id::ShardId;
use crate::core::id::writer::ShardRange;

/// After a signal, a paused reader has this long to take the last line.
const LAST_LINE_TIMEOUT: Duration = Duration::from_secs(5);

/// Write all keys of a running cluster to standard output or a file, as JSON lines.
///
/// Each line is {"key": KEY, "value": VALUE}; a key that expires also has "expires", in seconds
/// since 1970. The export holds every write that a reachable replica had when it began, and waits
/// up to 35 s for a replica that has them all. Each shard is a snapshot of one replica. The command
/// may contact replicas other than --node. The cluster keeps accepting writes. `causet import`
/// reads the output, and refuses that of a failed export.
#[derive(Debug, clap::Args)]
#[command(after_long_help = AFTER_HELP)]
pub(super) struct ExportArgs {
    #[command(flatten)]
    node: NodeArgs,
    /// Replace FILE once the export is complete, and add a count and a checksum; - is standard output
    #[arg(long, short, value_name = "FILE")]
    output: Option<PathBuf>,
}

const AFTER_HELP: &str = "\
Example:

  causet export --node http://127.0.0.1:8082 --output backup.jsonl

A token needs the grant admin.

Exit codes: 0 all keys were written, 1 some are missing, 2 bad arguments.";

pub(super) fn run(args: &ExportArgs, variables: &Variables) -> ExitCode {
    match Output::open(args.output.as_deref()) {
        Ok(output) => block_on(run_with(&output, &args.node, variables)),
        Err(error) => fail(FAILED, &error),
    }
}

async fn run_with(output: &Output, node: &NodeArgs, variables: &Variables) -> ExitCode {
    let mut signals = match Signals::listen() {
        Ok(signals) => signals,
        Err(error) => return fail(FAILED, &format_args!("cannot handle signals: {error}")),
    };
    let result = tokio::select! {
        biased;
        name = signals.next() => Err(ExportError::Signal(name)),
        result = export(output, node, variables) => result,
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

/// Writes the keys of all shards, and returns the number of keys.
async fn export(
    output: &Output,
    node: &NodeArgs,
    variables: &Variables,
) -> Result<u64, ExportError> {
    let candidates = node.candidates(variables).map_err(ExportError::Usage)?;
    let target = candidates.choose().await;
    let (client, node) = (&target.client(), &target.node);
    let mut exporter = Exporter {
        output,
        keys: 0,
        counter: KeyCounter::default(),
    };
    exporter.warn_of_exposure(&target.credentials).await?;
    let (survey, denials) = &survey::take(client, node, exporter.patience()).await?;
    for warning in survey::warnings(survey, denials) {
        output.warn(warning).await?;
    }
    let mut patience = exporter.patience();
    loop {
        let status = client.status(node).await?;
        let sources = Sources {
            client,
            node,
            status,
            survey,
        };
        match exporter.copy_shards(&sources).await {
            // A node that has missed a reshard learns the new map while the export waits for it.
            Err(error @ ExportError::Resharded) if exporter.keys == 0 => {
                patience.wait(error).await?;
            }
            result => return result.map(|()| exporter.keys),
        }
    }
}

/// An export in progress.
struct Exporter<'a> {
    output: &'a Output,
    /// The number of keys written so far.
    keys: u64,
    counter: KeyCounter,
}

impl Exporter<'_> {
    fn patience(&self) -> Patience {
        Patience::new(self.output.is_shared_with_stderr())
    }

    /// Shows the warning about a token on plain HTTP, unless it would land between the keys.
    async fn warn_of_exposure(&self, credentials: &Credentials) -> Result<(), ExportError> {
        let has_room = self.keys == 0 || !self.output.is_shared_with_stderr();
        match credentials.take_exposure_warning() {
            Some(warning) if has_room => self.output.warn(warning).await,
            _ => Ok(()),
        }
    }

    async fn copy_shards(&mut self, sources: &Sources<'_>) -> Result<(), ExportError> {
        let count = sources.status.shard_count;
        for range in (0..count).filter_map(|shard| ShardRange::new(ShardId(shard), count)) {
            // A failure from here on is final: another replica would repeat the written lines.
            let opened = sources.open(range, self.patience()).await;
            self.warn_of_exposure(sources.client.credentials()).await?;
            let (source, mut stream) = opened?;
            let interrupted = |cause| ExportError::Interrupted(source.clone(), cause);
            while let Some(batch) = stream.next_batch().await.map_err(interrupted)? {
                self.output.write(batch.bytes).await?;
                self.keys += batch.lines;
                if !self.output.is_shared_with_stderr() {
                    self.counter.update(self.keys);
                }
            }
        }
        Ok(())
    }
}
