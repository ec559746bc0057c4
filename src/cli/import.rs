//! `causet import`: its arguments and exit codes.

mod redis;

use std::path::PathBuf;
use std::process::ExitCode;

use clap::builder::NonEmptyStringValueParser;

use self::redis::RedisArgs;
use super::node_args::NodeArgs;
use super::variables::Variables;
use super::{FAILED, USAGE_ERROR, block_on, fail};
use crate::core::id::ShardId;
use crate::tools::import::live::SourceAddress;
use crate::tools::import::{self, Format, ImportOptions};

/// Copy a running Redis, or an export of causet, etcd, Consul or Workers KV, into a cluster.
///
/// Each entry is {"key": KEY, "value": VALUE}, with an optional "ttl" in seconds or "expires" in
/// seconds since 1970. An unknown member is named once, and ignored. Entries stand one on each line
/// or in a JSON array, in UTF-8 or in UTF-16 with a byte order mark, and may be compressed with
/// gzip. The output of `etcdctl get --prefix -w json` and of `consul kv export`, and a bulk file of
/// Workers KV, are recognized too.
///
/// The whole input is checked first: nothing is written from an export that failed, or whose count
/// or checksum is wrong. Existing keys are overwritten, unless --shard, --prefix or --missing leave
/// them out. If a key stands twice, the later entry wins. It is safe to repeat an interrupted
/// import.
///
/// A URL such as `redis://HOST:6379` copies all databases of a Redis or Valkey, and one that ends
/// in /0 only that database. `rediss://` uses TLS, and `unix:///PATH` a socket. The password may
/// stand in the URL or in `REDISCLI_AUTH`. A further run copies what has changed, and leaves
/// alone the keys that clients of causet have written or deleted.
#[derive(Debug, clap::Args)]
#[command(after_long_help = AFTER_HELP)]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag")]
pub(super) struct ImportArgs {
    #[command(flatten)]
    node: NodeArgs,
    /// The file to read, or the URL of a Redis; - is standard input [default: standard input]
    #[arg(value_name = "FILE")]
    file: Option<PathBuf>,
    /// The format of the entries [default: recognized by their members]
    #[arg(long, value_enum)]
    format: Option<Format>,
    /// Write only the keys that now belong to this shard, such as s1; may be repeated
    #[arg(long, value_name = "ID", value_delimiter = ',')]
    shard: Vec<ShardId>,
    /// Write only the keys that start with this text; may be repeated
    #[arg(long, value_name = "TEXT", value_parser = NonEmptyStringValueParser::new())]
    prefix: Vec<String>,
    /// Write only the keys that do not exist, and name those that lack parts; deleted keys return
    #[arg(long)]
    missing: bool,
    /// Like --missing, and add the lost fields, members and counts to the keys that patches have
    /// created since the export; needs --shard, which must name only shards that lost their data
    #[arg(long, requires = "shard")]
    merge: bool,
    /// Count the keys that would be overwritten and list those that would be refused; write
    /// nothing. For a Redis, tell whether its applications will work, and what the nodes need
    #[arg(long)]
    dry_run: bool,
    /// Import the keys of an export that failed, is cut off, or was altered
    #[arg(long)]
    allow_incomplete: bool,
    #[command(flatten)]
    redis: RedisArgs,
}

const AFTER_HELP: &str = "\
Examples:

  causet import --node http://127.0.0.1:8082 backup.jsonl
  causet import --shard s1 --merge backup.jsonl
  etcdctl get '' --prefix -w json | causet import --dry-run
  causet import redis://127.0.0.1:6379 --dry-run
  causet import redis://127.0.0.1:6379 --match 'shop:*' --delete

A token needs the grant write on the keys. Entries outside its prefixes are listed and left out.
--missing and --merge need read to compare existing keys.
With monitor, the command also compares the cluster with that of the export.
A copy of a Redis needs read and write on redis/ and on redis-import/, and monitor.

Exit codes: 0 all keys were written, 1 some or all were not, 2 bad arguments.";

pub(super) fn run(args: &ImportArgs, variables: &Variables) -> ExitCode {
    let name = args.file.as_ref().and_then(|it| it.to_str());
    let has_file_flags = args.format.is_some()
        || !args.shard.is_empty()
        || !args.prefix.is_empty()
        || args.missing
        || args.allow_incomplete;
    match name.filter(|it| SourceAddress::is_url(it)) {
        Some(_) if has_file_flags => fail(
            USAGE_ERROR,
            &"--format, --shard, --prefix, --missing and --allow-incomplete apply only to files; \
              select the keys of a Redis with --match",
        ),
        Some(url) => args.redis.run(url, args.dry_run, &args.node, variables),
        None if args.redis.needs_url() => fail(
            USAGE_ERROR,
            &"--match, --delete, --into and --source-… need a URL such as \
              redis://HOST:6379",
        ),
        None => import_file(args, variables),
    }
}

fn import_file(args: &ImportArgs, variables: &Variables) -> ExitCode {
    let options = ImportOptions {
        format: args.format,
        shards: args.shard.clone(),
        prefixes: args.prefix.clone(),
        only_missing: args.missing || args.merge,
        merges: args.merge,
        overwrites: args.redis.overwrite,
        dry_run: args.dry_run,
        allow_incomplete: args.allow_incomplete,
    };
    let target = block_on(args.node.choose(variables));
    match target.and_then(|target| Ok((target, import::open(args.file.as_deref())?))) {
        Err(reason) => fail(USAGE_ERROR, &reason),
        Ok((target, file)) => match block_on(import::import(&target, file, &options)) {
            Ok(()) => ExitCode::SUCCESS,
            Err(reason) => fail(FAILED, &reason),
        },
    }
}
