//! `causet increment`, `update`, `add`, `remove` and `touch`. Each of these commands sends a patch:
//! a write that merges with concurrent writes instead of overwriting them.

use std::num::IntErrorKind;
use std::process::ExitCode;
use std::time::Duration;

use causet_client::{Incremented, Patch, Report, Session};
use serde_json::value::{RawValue, to_raw_value};

use super::invocation::KeyError;
use super::{CommonArgs, JsonLine, WriteArgs, parse_seconds, value, version_json};
use crate::cli::variables::Variables;
use crate::cli::{USAGE_ERROR, fail};
use crate::terminal::eprint_line;

/// The maximum length of an increment's idempotency ID (`--id`) that a replica accepts.
const ID_MAX_BYTES: usize = 256;

/// The key and the flags that all patches share.
#[derive(Debug, clap::Args)]
struct PatchArgs {
    /// The key: characters of any kind, up to the replicas' --key-max-chars (by default 50)
    key: String,
    /// Make the key expire after this time, if this command creates it
    #[arg(long, value_name = "SECONDS", value_parser = parse_seconds)]
    ttl: Option<Duration>,
    /// Make the key expire after this time, or never, whether or not it exists
    #[arg(long, value_name = "SECONDS|never", value_parser = parse_expire, conflicts_with = "ttl")]
    expire: Option<Expire>,
    /// Do not create the key
    #[arg(long)]
    if_exists: bool,
    #[command(flatten)]
    write: WriteArgs,
    #[command(flatten)]
    common: CommonArgs,
}

/// A new time to live for a key; `None` means that the key never expires.
#[derive(Debug, Clone, Copy)]
struct Expire(Option<Duration>);

/// Set or remove the deadline of a key, and leave its value.
///
/// A touch loses no concurrent patch, and never undoes a concurrent put or delete.
#[derive(Debug, clap::Args)]
#[command(after_long_help = TOUCH_AFTER_HELP)]
pub(in crate::cli) struct TouchArgs {
    /// The key: characters of any kind, up to the replicas' --key-max-chars (by default 50)
    key: String,
    /// The time from now after which the key expires
    #[arg(value_name = "SECONDS|never", value_parser = parse_expire)]
    expire: Expire,
    #[command(flatten)]
    write: WriteArgs,
    #[command(flatten)]
    common: CommonArgs,
}

/// Add to a counter, and print it.
///
/// A key that does not exist counts as 0. Concurrent increments add up, at any replicas; the output
/// includes those that the replica has received. A put or delete may erase concurrent increments.
#[derive(Debug, clap::Args)]
#[command(after_long_help = after_help(INCREMENT_EXAMPLES))]
pub(in crate::cli) struct IncrementArgs {
    #[command(flatten)]
    patch: PatchArgs,
    /// An integer of 64 bits; a negative one subtracts
    #[arg(default_value_t = 1, allow_negative_numbers = true, value_parser = parse_amount)]
    amount: i64,
    /// Count this increment once, however often it is sent; without an ID, the command fails if its
    /// response is lost
    #[arg(long, value_parser = parse_id)]
    id: Option<String>,
}

/// Set or remove some fields of an object.
///
/// Concurrent updates of different fields all remain. For each field, the latest write wins.
#[derive(Debug, clap::Args)]
#[command(after_long_help = after_help(UPDATE_EXAMPLES))]
pub(in crate::cli) struct UpdateArgs {
    #[command(flatten)]
    patch: PatchArgs,
    /// A JSON object of top-level fields; null removes a field; `-` reads standard input [default: -]
    #[arg(value_name = "OBJECT")]
    fields: Option<String>,
}

/// Add members to a set.
///
/// A set reads as a sorted array of strings. For each member, the latest add or remove wins.
#[derive(Debug, clap::Args)]
#[command(after_long_help = after_help(ADD_EXAMPLES))]
pub(in crate::cli) struct AddArgs {
    #[command(flatten)]
    patch: PatchArgs,
    /// The strings to add, as typed
    #[arg(value_name = "MEMBER", required = true, allow_negative_numbers = true)]
    members: Vec<String>,
}

/// Remove members from a set.
///
/// An absent member or key is no failure. To remove a whole key, use causet delete.
#[derive(Debug, clap::Args)]
#[command(after_long_help = after_help(REMOVE_EXAMPLES))]
pub(in crate::cli) struct RemoveArgs {
    #[command(flatten)]
    patch: PatchArgs,
    /// The strings to remove, as typed
    #[arg(value_name = "MEMBER", required = true, allow_negative_numbers = true)]
    members: Vec<String>,
}

const TOUCH_AFTER_HELP: &str = "\
Examples:

  causet touch login/4f2a 1800
  causet touch motd never

A token needs the grant write on the key.

Exit codes: 0 touched, 1 failure, 2 bad arguments, 3 the key does not exist, 4 the key has changed \
(--if-unchanged).";

const INCREMENT_EXAMPLES: &str = "  causet increment likes
  causet increment balance -3 --id order-7

The counter is printed only if the token may also read the key.";

const UPDATE_EXAMPLES: &str = r#"  causet update user/ann '{"city": "Oslo", "age": null}'
  causet update user/ann < changes.json"#;

const ADD_EXAMPLES: &str = "  causet add tags red green
  causet add flags -- --verbose";

const REMOVE_EXAMPLES: &str = "  causet remove tags red green
  causet remove flags -- --verbose";

fn after_help(examples: &str) -> String {
    format!(
        "Examples:

{examples}

A token needs the grant write on the key.

Exit codes: 0 written, 1 failure, 2 bad arguments or input, 3 the key does not exist (--if-exists), \
4 the key has changed (--if-unchanged), 5 the key has another type, would overflow or is full."
    )
}

fn parse_amount(text: &str) -> Result<i64, String> {
    text.parse::<i64>().map_err(|error| match error.kind() {
        IntErrorKind::PosOverflow | IntErrorKind::NegOverflow => {
            format!("expected an integer from {} to {}", i64::MIN, i64::MAX)
        }
        _ => "expected an integer, such as 5 or -3".to_owned(),
    })
}

fn parse_expire(text: &str) -> Result<Expire, String> {
    let ttl = (text != "never").then(|| parse_seconds(text)).transpose();
    ttl.map(Expire).map_err(|expected| expected + ", or never")
}

fn parse_id(text: &str) -> Result<String, String> {
    if (1..=ID_MAX_BYTES).contains(&text.len()) {
        Ok(text.to_owned())
    } else {
        Err(format!("expected 1 to {ID_MAX_BYTES} bytes"))
    }
}

pub(in crate::cli) fn increment(args: &IncrementArgs, variables: &Variables) -> ExitCode {
    let PatchArgs {
        key,
        ttl,
        expire,
        if_exists,
        write,
        common,
    } = &args.patch;
    common.run(variables, async |invocation| {
        let mut increment = invocation.session.increment(key, args.amount);
        if let Some(id) = &args.id {
            increment = increment.id(id);
        }
        if let Some(ttl) = ttl {
            increment = increment.ttl(*ttl);
        }
        if let Some(Expire(ttl)) = expire {
            increment = increment.expire(*ttl);
        }
        if *if_exists {
            increment = increment.if_exists();
        }
        if let Some(version) = &write.if_unchanged {
            increment = increment.if_unchanged(version);
        }
        let counter = match write.replicas {
            Some(count) => increment.replicas(count.get()).await?.0,
            None => increment.await?,
        };
        args.patch.warn_of_unused_ttl(&invocation.session.report());
        invocation.print(&counter_text(key, &counter, common.json))
    })
}

fn counter_text(key: &str, counter: &Incremented, as_json: bool) -> String {
    if !as_json {
        return (counter.value).map_or_else(String::new, |value| format!("{value}\n"));
    }
    let line = JsonLine {
        key,
        value: counter.value.and_then(|value| to_raw_value(&value).ok()),
        ttl: counter.expires_in.map(|remaining| remaining.as_secs_f64()),
        version: version_json(&counter.version),
    };
    line.text()
}

pub(in crate::cli) fn update(args: &UpdateArgs, variables: &Variables) -> ExitCode {
    match value::read_object(args.fields.as_deref()) {
        Ok(fields) => (args.patch).run(variables, |session, key| {
            session.update_fields(key, &fields)
        }),
        Err(reason) => fail(
            USAGE_ERROR,
            &format_args!("cannot read the fields: {reason}"),
        ),
    }
}

pub(in crate::cli) fn add(args: &AddArgs, variables: &Variables) -> ExitCode {
    (args.patch).run(variables, |session, key| session.add(key, &args.members))
}

pub(in crate::cli) fn remove(args: &RemoveArgs, variables: &Variables) -> ExitCode {
    (args.patch).run(variables, |session, key| session.remove(key, &args.members))
}

impl PatchArgs {
    /// Applies these flags to the patch that `prepare` returns, and sends the patch.
    fn run(
        &self,
        variables: &Variables,
        prepare: impl for<'a> FnOnce(&'a Session, &str) -> Patch<'a>,
    ) -> ExitCode {
        self.common.run(variables, async |invocation| {
            let mut patch = prepare(&invocation.session, &self.key);
            if let Some(ttl) = self.ttl {
                patch = patch.ttl(ttl);
            }
            if let Some(Expire(ttl)) = self.expire {
                patch = patch.expire(ttl);
            }
            if self.if_exists {
                patch = patch.if_exists();
            }
            if let Some(version) = &self.write.if_unchanged {
                patch = patch.if_unchanged(version);
            }
            let version = version_json(&match self.write.replicas {
                Some(count) => patch.replicas(count.get()).await?.0,
                None => patch.await?,
            });
            let report = invocation.session.report();
            self.warn_of_unused_ttl(&report);
            if self.common.json {
                invocation.print(&patched_line(&self.key, report.expires_in, version))?;
            }
            Ok(())
        })
    }

    fn warn_of_unused_ttl(&self, report: &Report) {
        if self.ttl.is_some() && report.is_update {
            let left = report.expires_in.map(|it| it.as_secs_f64());
            let left = left.map_or_else(String::new, |it| format!(" and expires in {it:.0} s"));
            eprint_line(&format!(
                "causet: warning: --ttl had no effect, because the key existed{left}; use --expire \
                 to move its deadline"
            ));
        }
    }
}

pub(in crate::cli) fn touch(args: &TouchArgs, variables: &Variables) -> ExitCode {
    let TouchArgs { key, common, .. } = args;
    common.run(variables, async |invocation| {
        let mut touch = invocation.session.touch(key, args.expire.0);
        if let Some(version) = &args.write.if_unchanged {
            touch = touch.if_unchanged(version);
        }
        let touched = match args.write.replicas {
            Some(count) => touch.replicas(count.get()).await?.0,
            None => touch.await?,
        };
        let touched = touched.ok_or_else(|| KeyError::Absent(key.clone()))?;
        if common.json {
            let version = version_json(&touched.version);
            invocation.print(&patched_line(key, touched.expires_in, version))?;
        }
        Ok(())
    })
}

/// Returns the `--json` line for a patched key: its name, time to live and version, but no value.
fn patched_line(key: &str, expires_in: Option<Duration>, version: Option<Box<RawValue>>) -> String {
    let line = JsonLine {
        ttl: expires_in.map(|remaining| remaining.as_secs_f64()),
        version,
        ..JsonLine::new(key)
    };
    line.text()
}
