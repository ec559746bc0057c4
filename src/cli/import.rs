//! `causet import`: writes the keys of an export into a running cluster.
//!
//! The command reads its input twice. The first pass ([`check`]) refuses an incomplete export or a
//! foreign format before any key is written, and finds repeated keys. The second pass ([`mod@write`])
//! sends one PUT for each key. Both passes stream through the same stages:
//!
//! | stage | turns | into |
//! |---|---|---|
//! | [`input`] | a file or pipe, perhaps gzip or UTF-16 | UTF-8 text |
//! | [`records`] | lines, arrays and etcd responses | single JSON objects |
//! | [`entry`] | an object of causet, etcd or Consul | a key and its value, or a refusal |

mod check;
mod completeness;
mod dry_run;
mod entry;
mod foreign;
mod grants;
mod input;
mod limit;
mod members;
mod pending;
mod probe;
mod records;
mod repeats;
mod report;
mod ticker;
mod write;

use std::fs::File;
use std::path::PathBuf;
use std::process::ExitCode;

use self::entry::Format;
use self::input::Input;
use self::pending::Pending;
use self::report::Report;
use super::node_args::{NodeArgs, Target, with_hint};
use super::variables::Variables;
use super::{FAILED, USAGE_ERROR, block_on, fail};
use crate::admin_client::AdminError;

/// Write an export of causet, etcd or Consul into a running cluster.
///
/// Each entry is {"key": KEY, "value": VALUE}, with an optional "ttl" in seconds or "expires" in
/// seconds since 1970. Other members are ignored. Entries stand one on each line or in a JSON
/// array, in UTF-8 or UTF-16, and may be compressed with gzip. The output of `etcdctl get --prefix
/// -w json` and of `consul kv export` is recognized too.
///
/// The whole input is checked first: nothing is written from an export that failed, or whose count
/// or checksum is wrong. Existing keys are overwritten. If a key stands twice, the later entry
/// wins. It is safe to repeat an interrupted import.
#[derive(Debug, clap::Args)]
#[command(after_long_help = AFTER_HELP)]
pub(super) struct ImportArgs {
    #[command(flatten)]
    node: NodeArgs,
    /// The file to read; - is standard input [default: standard input]
    #[arg(value_name = "FILE")]
    file: Option<PathBuf>,
    /// The format of the entries [default: recognized by their members]
    #[arg(long, value_enum)]
    format: Option<Format>,
    /// Check the input and list what would be refused, but write nothing
    #[arg(long)]
    dry_run: bool,
    /// Import the keys of an export that failed, is cut off, or was altered
    #[arg(long)]
    allow_incomplete: bool,
}

const AFTER_HELP: &str = "\
Examples:

  causet import --node http://127.0.0.1:8082 backup.jsonl
  etcdctl get '' --prefix -w json | causet import --dry-run

A token needs the grant write on the keys. Entries outside its prefixes are listed and left out.

Exit codes: 0 all lines were written, 1 some or all were not, 2 bad arguments.";

pub(super) fn run(args: &ImportArgs, variables: &Variables) -> ExitCode {
    let target = block_on(args.node.choose(variables));
    match target.and_then(|target| Ok((target, input::open(args.file.as_deref())?))) {
        Err(reason) => fail(USAGE_ERROR, &reason),
        Ok((target, file)) => match block_on(import(&target, file, args)) {
            Ok(()) => ExitCode::SUCCESS,
            Err(reason) => fail(FAILED, &reason),
        },
    }
}

async fn import(target: &Target, file: File, args: &ImportArgs) -> Result<(), String> {
    let mut report = Report::default();
    let result = run_passes(target, file, args, &mut report).await;
    report.print_totals(args.dry_run);
    result.and_then(|()| report.verdict(args.dry_run))
}

async fn run_passes(
    target: &Target,
    file: File,
    args: &ImportArgs,
    report: &mut Report,
) -> Result<(), String> {
    // Without this check, a wrong address would only be reported after all retries.
    let absence = match check_access(target).await {
        Ok(()) => None,
        Err(error) if args.dry_run && error.denial().is_none() => Some(error),
        Err(error) => return Err(with_hint(&error)),
    };
    let mut input = Input::new(file)?;
    let plan = check::check(&mut input, args)?;
    if plan.is_blank {
        return Err("the input has no lines".to_owned());
    }
    let pending = Pending::new(input.records()?, &plan, args.format);
    if args.dry_run {
        dry_run::predict_all(target, absence, pending, report).await?;
    } else {
        write::write_all(target, pending, report).await?;
    }
    input.check_unchanged()
}

/// Checks that the node is a replica and knows the token, before a pipe has been consumed.
async fn check_access(target: &Target) -> Result<(), AdminError> {
    let (client, node) = (target.client(), &target.node);
    client.check_is_replica(node).await?;
    client.check_credentials(node).await
}
