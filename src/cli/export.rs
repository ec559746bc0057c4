//! `causet export`: its arguments, signals and exit codes.

use std::io;
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::builder::NonEmptyStringValueParser;
use tokio::time::timeout;

use super::node_args::NodeArgs;
use super::signals::Signals;
use super::variables::Variables;
use super::{FAILED, USAGE_ERROR, block_on, fail, succeed};
use crate::terminal::eprint_line;
use crate::terminal::progress::KeyCounter;
use crate::tools::export::{
    self, Archive, ExportError, ExportScope, ExportSummary, Output, OutputFormat, Strictness,
};

/// After a stop signal, how long the export waits for a stalled reader to accept the last line of
/// output.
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
    /// The form of the output
    #[arg(
        long,
        value_enum,
        default_value = "causet",
        conflicts_with = "directory"
    )]
    format: OutputFormat,
    /// Replace FILE once the export is complete, with its origin and checksum; - is standard output
    #[arg(long, short, value_name = "FILE")]
    output: Option<PathBuf>,
    /// Write a file in DIR that is named by its time, and then delete older ones
    #[arg(long, value_name = "DIR", conflicts_with = "output")]
    directory: Option<PathBuf>,
    /// The number of files that --directory keeps; the newest that is not partial always stays
    #[arg(
        long,
        value_name = "NUMBER",
        default_value = "7",
        value_parser = |text: &str| text.parse::<NonZeroUsize>().map_err(|_| "must be 1 or more"),
        requires = "directory",
        conflicts_with = "output"
    )]
    keep: NonZeroUsize,
    /// Write only the keys that start with this text; may be repeated
    #[arg(long, value_name = "TEXT", value_parser = NonEmptyStringValueParser::new())]
    prefix: Vec<String>,
    /// Leave out the keys that start with this text, such as those of a cache; may be repeated
    #[arg(long, value_name = "TEXT", value_parser = NonEmptyStringValueParser::new())]
    exclude: Vec<String>,
    /// Fail if the export may lack writes, as when a node is down [default: record a warning]
    #[arg(long)]
    require_all: bool,
    /// With --format redis, only warn if a node is down or a key's name was shortened
    #[arg(long, conflicts_with = "require_all")]
    allow_incomplete: bool,
}

const AFTER_HELP: &str = "\
Examples:

  causet export --node http://127.0.0.1:8082 --output backup.jsonl
  causet export --format redis | redis-cli -h HOST --pipe

A token needs the grant admin.

Exit codes: 0 all keys were written, 1 some are missing, 2 bad arguments.";

pub(super) fn run(args: &ExportArgs, variables: &Variables) -> ExitCode {
    let archive = match args.directory.as_deref().map(Archive::open).transpose() {
        Ok(archive) => archive,
        Err(error) => return fail(FAILED, &format_args!("cannot create --directory: {error}")),
    };
    let draft = archive.as_ref().map(Archive::draft);
    match Output::open(draft.as_deref().or(args.output.as_deref()), args.format) {
        Ok(output) => block_on(run_with(&output, archive.as_ref(), args, variables)),
        Err(error) => fail(FAILED, &error),
    }
}

async fn run_with(
    output: &Output,
    archive: Option<&Archive>,
    args: &ExportArgs,
    variables: &Variables,
) -> ExitCode {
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
        Ok(summary) => finish(output.commit(), &mut signals)
            .await
            .map(|()| summary),
        Err(error) => return report_failure(output, &error, &mut signals).await,
    };
    let summary = match result {
        Ok(summary) => summary,
        Err(error) => return fail(exit_code(&error), &error),
    };
    if !output.is_shared_with_stderr() {
        print_summary(&summary, args);
    }
    match archive.map(|it| file(it, &summary, args.keep)) {
        None => ExitCode::SUCCESS,
        Some(Ok(path)) => succeed(&format!("{}\n", path.display())),
        Some(Err(error)) => fail(
            FAILED,
            &format_args!("the export is complete, but older ones stay: {error}"),
        ),
    }
}

/// Gives the export its final name in the directory, and deletes the oldest ones.
fn file(archive: &Archive, summary: &ExportSummary, keep: NonZeroUsize) -> io::Result<PathBuf> {
    if let Some(first_run_ms) = summary.first_run_ms.filter(|_| !summary.is_partial)
        && let Some(path) = archive.set_aside(first_run_ms)?
    {
        eprint_line(&format!(
            "warning: the cluster has begun again without its data since the last export, which \
             stays as {} until you delete it",
            path.display()
        ));
    }
    archive.file(summary.is_partial, keep.get())
}

fn print_summary(summary: &ExportSummary, args: &ExportArgs) {
    summary.unused_prefixes.warn();
    let keys = summary.keys;
    KeyCounter::overwrite(&match summary.left_out {
        0 => format!("{keys} keys written"),
        others if args.prefix.is_empty() && args.exclude.is_empty() => format!(
            "{keys} keys written, which are all of the Redis port; {others} others are left out, \
             such as an import's records"
        ),
        left_out => format!("{keys} keys written, {left_out} left out"),
    });
}

/// Waits for `write`, the export's final write to its output. If a stop signal arrives meanwhile,
/// waits at most `LAST_LINE_TIMEOUT` longer, and then fails.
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
    // If the export's output and standard error are the same stream, print no further message.
    // `output.fail` has just written a line with the error there, and that line must stay the last
    // one.
    if is_marked && output.is_shared_with_stderr() {
        return ExitCode::from(exit_code(error));
    }
    fail(exit_code(error), error)
}

/// Returns the exit code for `error`. For a signal, the code is 128 plus the signal's number, as a
/// shell reports for a killed process.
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
) -> Result<ExportSummary, ExportError> {
    let candidates = args.node.candidates(variables);
    let target = candidates.map_err(ExportError::Usage)?.choose().await;
    let scope = ExportScope {
        prefixes: args.prefix.clone(),
        excluded: args.exclude.clone(),
    };
    let strictness = match args.format {
        OutputFormat::Redis if !args.allow_incomplete => Strictness::Exact,
        _ if args.require_all => Strictness::AllWrites,
        _ => Strictness::Lenient,
    };
    let summary = export::export(&target, output, strictness, &scope).await?;
    let replaces_data = args
        .output
        .as_ref()
        .and_then(|path| path.metadata().ok())
        .is_some_and(|file| file.is_file() && file.len() > 0);
    if summary.keys == 0 && summary.left_out > 0 && replaces_data {
        return Err(ExportError::NothingSelected);
    }
    Ok(summary)
}
