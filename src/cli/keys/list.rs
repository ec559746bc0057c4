//! `causet list`: prints the keys that start with a prefix, or the number of such keys.

use std::process::ExitCode;

use serde_json::value::RawValue;

use super::invocation::KeyError;
use super::{CommonArgs, JsonLine};
use crate::cli::variables::Variables;
use crate::terminal::escape;

/// The maximum number of keys that `list` fetches in one request.
const PAGE_SIZE: usize = 100;

/// Print the keys that start with a prefix, in sorted order.
///
/// A key that contains control characters, such as a line break, is printed as a JSON string. Use
/// -0 or --json to pass exact keys to another program.
///
/// In place of a collection of the Redis port above 32 MiB, --values prints a "$summary" with its
/// type and its number of parts. `causet export` writes the contents.
#[derive(Debug, clap::Args)]
#[command(after_long_help = LIST_AFTER_HELP)]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag")]
pub(in crate::cli) struct ListArgs {
    /// The prefix [default: all keys]
    #[arg(default_value = "", hide_default_value = true)]
    prefix: String,
    /// Also print each value as JSON, after a tab
    #[arg(long)]
    values: bool,
    /// Print exact keys, and end each key and each value with a NUL byte, as for xargs -0
    #[arg(short = '0', long, conflicts_with = "json")]
    null: bool,
    /// Print at most this many keys
    #[arg(long, value_name = "KEYS")]
    limit: Option<usize>,
    /// Start with the greatest key
    #[arg(long)]
    reverse: bool,
    /// Print only the number of keys
    #[arg(long, conflicts_with_all = ["values", "null", "limit", "reverse"])]
    count: bool,
    #[command(flatten)]
    common: CommonArgs,
}

const LIST_AFTER_HELP: &str = "\
Examples:

  causet list user/ --values --limit 20
  causet list -0 tmp/ | xargs -0 -r causet get --

A token needs the grant read on the prefix, or on a shorter one.

Exit codes: 0 success, even if no key matches, 1 failure, 2 bad arguments.";

/// Prints matching keys until the list ends, the limit is reached, or standard output is closed.
pub(in crate::cli) fn run(args: &ListArgs, variables: &Variables) -> ExitCode {
    args.common.run(variables, async |invocation| {
        if args.count {
            let count = invocation.session.count(&args.prefix).await?;
            return invocation.print(&format!("{count}\n"));
        }
        let limit = args.limit.unwrap_or(usize::MAX);
        let keys = invocation.session.list(&args.prefix);
        let keys = if args.reverse { keys.reversed() } else { keys };
        let mut keys = keys.page_size(limit.clamp(1, PAGE_SIZE));
        if args.values {
            let mut entries = keys.with_values();
            for _ in 0..limit {
                let Some((key, value)) = entries.next::<Box<RawValue>>().await? else {
                    break;
                };
                invocation.print(&args.record(&key, Some(value))?)?;
            }
        } else {
            for _ in 0..limit {
                let Some(key) = keys.next().await? else { break };
                invocation.print(&args.record(&key, None)?)?;
            }
        }
        Ok(())
    })
}

impl ListArgs {
    /// Formats the output for one key, including the terminating character.
    fn record(&self, key: &str, value: Option<Box<RawValue>>) -> Result<String, KeyError> {
        if self.common.json {
            let key = JsonLine::new(key);
            return Ok(JsonLine { value, ..key }.text());
        }
        // NUL separates the records, so a key that contains NUL would read as two other keys. The
        // program that reads the output might then delete those keys.
        if self.null && key.contains('\0') {
            return Err(KeyError::ContainsNul(key.to_owned()));
        }
        Ok(match value.map(|value| escape::json(value.get())) {
            Some(value) if self.null => format!("{key}\0{value}\0"),
            None if self.null => format!("{key}\0"),
            Some(value) => format!("{}\t{value}\n", escape::key(key)),
            None => format!("{}\n", escape::key(key)),
        })
    }
}
