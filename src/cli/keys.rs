//! The commands that read and write keys through the `causet-client` library: `get`, `put`,
//! `delete`, `list`, `batch`, `watch`, `touch`, `increment`, `update`, `add` and `remove`.

pub(super) mod batch;
mod invocation;
pub(super) mod list;
mod many;
mod notices;
pub(super) mod patch;
mod session_file;
mod value;
pub(super) mod watch;

use std::io::{self, IsTerminal};
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use causet_client::{Entry, Error, Fate, Rejection, Session, Version};
use serde::Serialize;
use serde_json::value::RawValue;

use self::invocation::{Invocation, KeyError};
use self::session_file::SessionFile;
use super::credential_args::CredentialArgs;
use super::node_args::unnamed_nodes;
use super::output::print;
use super::variables::Variables;
use super::{FAILED, USAGE_ERROR, block_on, exit_after, fail};
use crate::terminal::{confirm, eprint_line, escape};
use crate::tools::admin::NODE_HINT;
use crate::tools::admin::{Denial, Endpoint, exposure_warning};

/// The exit code if the key does not exist.
const ABSENT: u8 = 3;
/// The exit code if the key's version is not the one given to `--if-unchanged`.
const CHANGED: u8 = 4;
/// The exit code if a patch is rejected: the key has the wrong type, would overflow, or is full.
const REJECTED: u8 = 5;

const UNSATISFIED_HINT: &str = "the session depends on a write that these replicas lack; to do \
    without it, use --prefer-available, or --fresh for a watch or a conditional write";

/// The flags that the key commands share.
#[derive(Debug, clap::Args)]
struct CommonArgs {
    #[arg(
        long = "node",
        value_name = "http[s]://HOST:PORT",
        value_delimiter = ',',
        help = "Comma-separated replicas; the first one that works is used [env: CAUSET_NODE] [default: http://127.0.0.1:8090]"
    )]
    nodes: Vec<String>,
    #[command(flatten)]
    credentials: CredentialArgs,
    #[arg(
        long,
        value_name = "FILE",
        help = "File that stores the session; later commands with the same file never see older data [env: CAUSET_SESSION] [default: causet/session.json in ~/.local/state]"
    )]
    session: Option<PathBuf>,
    /// Start a new session, ignoring the contents of the session file
    #[arg(long)]
    fresh: bool,
    /// Skip writes that only replicas which are down have, with a warning; conditional writes
    /// and watches still wait
    #[arg(long)]
    prefer_available: bool,
    /// Print JSON, one object per line
    #[arg(long)]
    json: bool,
}

/// Print the value of a key, or a snapshot of several.
///
/// A string is printed without quotes, and any other value as JSON. Several keys are printed one on
/// each line, with a tab and the value as JSON. With --json, the output also
/// has the key's remaining "ttl", and its "version" for use with --if-unchanged. On a
/// terminal, control characters other than line breaks and tabs are escaped.
#[derive(Debug, clap::Args)]
#[command(after_long_help = GET_AFTER_HELP)]
pub(super) struct GetArgs {
    /// The key: characters of any kind, up to the replicas' --key-max-chars (by default 50)
    #[arg(value_name = "KEY", required = true)]
    keys: Vec<String>,
    #[command(flatten)]
    common: CommonArgs,
}

/// Write the value of a key.
#[derive(Debug, clap::Args)]
#[command(after_long_help = PUT_AFTER_HELP)]
pub(super) struct PutArgs {
    /// The key: characters of any kind, up to the replicas' --key-max-chars (by default 50)
    key: String,
    /// The value: JSON if it parses as JSON, else a string; `-` reads standard input, without a
    /// final line break [default: -]
    #[arg(allow_negative_numbers = true)]
    value: Option<String>,
    /// Store the value as a string, even if it is valid JSON
    #[arg(long)]
    text: bool,
    /// Make the key expire after this time
    #[arg(long, value_name = "SECONDS", value_parser = parse_seconds)]
    ttl: Option<Duration>,
    #[command(flatten)]
    write: WriteArgs,
    #[command(flatten)]
    common: CommonArgs,
}

/// Delete a key, or all keys with a prefix.
#[derive(Debug, clap::Args)]
#[command(after_long_help = DELETE_AFTER_HELP)]
pub(super) struct DeleteArgs {
    /// The key: characters of any kind, up to the replicas' --key-max-chars (by default 50)
    key: String,
    /// Delete all keys that start with KEY, after a confirmation
    #[arg(long, conflicts_with_all = ["if_unchanged", "replicas"])]
    prefix: bool,
    /// Do not ask for the confirmation
    #[arg(long, requires = "prefix")]
    yes: bool,
    /// Also delete an earlier write that the replica has not received; an absent key is then no
    /// failure
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    write: WriteArgs,
    #[command(flatten)]
    common: CommonArgs,
}

#[derive(Debug, clap::Args)]
struct WriteArgs {
    /// Proceed only if the key still has this "version", as printed by --json; null requires that
    /// the key does not exist
    #[arg(long, value_name = "VERSION")]
    if_unchanged: Option<Version>,
    /// Wait about a second for this many replicas to have the write, and warn if fewer do [default:
    /// the replicas' own --replicas]
    #[arg(long, value_name = "COUNT")]
    replicas: Option<NonZeroUsize>,
}

const DELETE_AFTER_HELP: &str = "\
A token needs the grant write on the key, and for --prefix also read.

Exit codes: 0 deleted, 1 failure, 2 bad arguments, 3 the key does not exist (without --force), 4 \
the key has changed (--if-unchanged).";

const GET_AFTER_HELP: &str = "\
Example:

  causet get dinner --node http://127.0.0.1:8090,http://127.0.0.1:8091

A token needs the grant read on the key.

Exit codes: 0 found, 1 failure, 2 bad arguments, 3 a key does not exist.";

const PUT_AFTER_HELP: &str = "\
Examples:

  causet put dinner '{\"dish\": \"soup\"}'
  causet put motd --ttl 3600 < message.txt
  causet put dinner salad --if-unchanged \"$(causet get dinner --json | jq -c .version)\"

A token needs the grant write on the key.

Exit codes: 0 written, 1 failure, 2 bad arguments, 4 the key has changed (--if-unchanged).";

fn parse_seconds(text: &str) -> Result<Duration, String> {
    let seconds = text.parse().ok();
    let seconds = seconds.and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
    seconds.ok_or_else(|| "expected a number of seconds, such as 90 or 0.5".to_owned())
}

/// Prints the value of a key.
pub(super) fn get(args: &GetArgs, variables: &Variables) -> ExitCode {
    let GetArgs { keys, common } = args;
    common.run(variables, async |invocation| {
        let [key] = &keys[..] else {
            return many::get(invocation, keys, common.json).await;
        };
        let Some(entry) = invocation.session.get::<Box<RawValue>>(key).await? else {
            return Err(KeyError::Absent(key.clone()));
        };
        if !common.json {
            return invocation.print(&value_line(&entry.value));
        }
        invocation.print(&JsonLine::of_entry(key, entry).text())
    })
}

/// Writes the value of a key.
pub(super) fn put(args: &PutArgs, variables: &Variables) -> ExitCode {
    let PutArgs { key, common, .. } = args;
    let value = match value::read(args.value.as_deref(), args.text) {
        Ok(value) => value,
        Err(error) => return fail(FAILED, &format_args!("cannot read the value: {error}")),
    };
    common.run(variables, async |invocation| {
        let mut put = invocation.session.put(key, &value);
        if let Some(ttl) = args.ttl {
            put = put.ttl(ttl);
        }
        if let Some(version) = &args.write.if_unchanged {
            put = put.if_unchanged(version);
        }
        let version = version_json(&match args.write.replicas {
            Some(count) => put.replicas(count.get()).await?.0,
            None => put.await?,
        });
        if common.json {
            let key = JsonLine::new(key);
            invocation.print(&JsonLine { version, ..key }.text())?;
        }
        Ok(())
    })
}

/// Deletes a key.
pub(super) fn delete(args: &DeleteArgs, variables: &Variables) -> ExitCode {
    let DeleteArgs { key, common, .. } = args;
    if args.prefix && !args.yes && !io::stdin().is_terminal() {
        return fail(USAGE_ERROR, &confirm::NO_TERMINAL);
    }
    common.run(variables, async |invocation| {
        if args.prefix {
            return many::delete_prefix(invocation, key, args.yes, args.force).await;
        }
        let mut delete = invocation.session.delete(key);
        if args.force {
            delete = delete.force(true);
        }
        if let Some(version) = &args.write.if_unchanged {
            delete = delete.if_unchanged(version);
        }
        let existed = match args.write.replicas {
            Some(count) => delete.replicas(count.get()).await?.0,
            None => delete.await?,
        };
        if existed || args.force {
            Ok(())
        } else {
            Err(KeyError::Absent(key.clone()))
        }
    })
}

impl CommonArgs {
    /// Returns a new client session, and the name of the variable or file from which the session's
    /// token came. An error is a usage error.
    fn session(&self, variables: &Variables) -> Result<(Session, Option<String>), String> {
        let named = unnamed_nodes(&self.credentials, variables);
        let nodes: Vec<&str> = match &*self.nodes {
            [] => named
                .split(',')
                .filter(|it| !it.trim().is_empty())
                .collect(),
            nodes => nodes.iter().map(String::as_str).collect(),
        };
        // This session is discarded. It is created only for the client library's error message
        // about an invalid address.
        Session::new(&nodes).map_err(|error| error.to_string())?;
        let endpoints: Result<Vec<Endpoint>, _> = nodes.iter().map(|it| it.parse()).collect();
        let mut endpoints = endpoints.map_err(|error| error.to_string())?;
        let settings = self.credentials.resolve(variables, &mut endpoints)?;
        let session = settings.session(&nodes)?;
        if let Some(node) = &settings.exposed_to {
            eprint_line(&exposure_warning(node));
        }
        let session = session.prefer_available(self.prefer_available);
        Ok((session, settings.token_origin()))
    }

    /// Loads the client session from its file, runs `work` with the session, and returns the exit
    /// code.
    fn run(
        &self,
        variables: &Variables,
        work: impl AsyncFnOnce(&Invocation) -> Result<(), KeyError>,
    ) -> ExitCode {
        let (session, token_origin) = match self.session(variables) {
            Ok(opened) => opened,
            Err(reason) => return fail(USAGE_ERROR, &reason),
        };
        let file = SessionFile::load(self.session.as_deref(), variables, &session, self.fresh);
        let invocation = match file {
            Ok(file) => Invocation::new(session, file),
            Err(reason) => return fail(FAILED, &reason),
        };
        match block_on(invocation.run(work)) {
            Ok(()) => ExitCode::SUCCESS,
            Err(KeyError::Client(error)) => self.report_error(&error, token_origin.as_deref()),
            Err(KeyError::Output(error)) => exit_after(Err(error), ExitCode::SUCCESS),
            Err(error @ (KeyError::Absent(_) | KeyError::SeveralAbsent(_))) => fail(ABSENT, &error),
            Err(
                error @ (KeyError::Declined | KeyError::NotSaved(_) | KeyError::ContainsNul(_)),
            ) => fail(FAILED, &error),
        }
    }

    fn report_error(&self, error: &Error, token_origin: Option<&str>) -> ExitCode {
        match error {
            Error::Changed(changed) if self.json => {
                let line = JsonLine {
                    value: changed.value().ok().flatten(),
                    version: version_json(&changed.version),
                    ..JsonLine::new(&changed.key)
                };
                exit_after(print(&line.text()), fail(CHANGED, error))
            }
            Error::Changed(_) => fail(CHANGED, error),
            Error::Rejected {
                cause: Rejection::KeyAbsent,
                write: Fate::DidNotHappen,
                ..
            } => fail(ABSENT, error),
            Error::Rejected {
                write: Fate::DidNotHappen,
                ..
            } => fail(REJECTED, error),
            Error::Incomplete(results) => fail(batch::exit_code(results), error),
            Error::Input(_) => fail(USAGE_ERROR, error),
            _ if error.is_unsatisfied() => {
                fail(FAILED, &format_args!("{error}; {UNSATISFIED_HINT}"))
            }
            Error::NoAnswer { .. } if error.status().is_none() => {
                fail(FAILED, &format_args!("{error}; {NODE_HINT}"))
            }
            Error::Denied {
                node,
                status,
                reason,
                ..
            } => report_denial(
                node,
                &Denial::of_status(*status, reason, token_origin),
                error,
            ),
            Error::Tls { node, reason, .. } => {
                report_denial(node, &Denial::of_handshake(reason), error)
            }
            _ => fail(FAILED, error),
        }
    }
}

fn report_denial(node: &str, denial: &Denial, error: &Error) -> ExitCode {
    // Tell the user if the write may have happened despite the error. An earlier attempt at another
    // node may have applied the write.
    let fate = match error.write() {
        Fate::DidNotHappen => String::new(),
        fate => format!("; {fate}"),
    };
    fail(FAILED, &format_args!("cannot use {node}: {denial}{fate}"))
}

/// One line of `--json` output.
#[derive(Debug, Serialize)]
struct JsonLine<'a> {
    key: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<Box<RawValue>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    ttl: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    version: Option<Box<RawValue>>,
}

impl<'a> JsonLine<'a> {
    fn new(key: &'a str) -> Self {
        Self {
            key,
            value: None,
            ttl: None,
            version: None,
        }
    }

    fn of_entry(key: &'a str, entry: Entry<Box<RawValue>>) -> Self {
        Self {
            key,
            ttl: entry.expires_in.map(|remaining| remaining.as_secs_f64()),
            version: version_json(&entry.version),
            value: Some(entry.value),
        }
    }

    fn text(&self) -> String {
        json_line(self)
    }
}

fn json_line(line: &impl Serialize) -> String {
    let json = serde_json::to_string(line).expect("strings and raw JSON always serialize");
    escape::json(&json) + "\n"
}

fn version_json(version: &Version) -> Option<Box<RawValue>> {
    RawValue::from_string(version.to_string()).ok()
}

/// Returns the line to print for a value: a string without its quotes, or any other value as JSON.
/// A file or a pipe gets the exact value.
fn value_line(value: &RawValue) -> String {
    let text: String = serde_json::from_str(value.get()).unwrap_or_else(|_| value.get().to_owned());
    if io::stdout().is_terminal() {
        escape::lines(&text) + "\n"
    } else {
        text + "\n"
    }
}
