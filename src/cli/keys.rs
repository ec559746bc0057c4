//! `causet get`, `put`, `delete` and `list`: read and write keys through the `causet-client`
//! library.

mod session_file;

use std::io::{self, IsTerminal, Write};
use std::path::PathBuf;
use std::pin::pin;
use std::process::ExitCode;
use std::time::Duration;

use causet_client::{Error, Session, Version};
use futures::future::{Either, select};
use serde::Serialize;
use serde_json::value::RawValue;

use self::session_file::SessionFile;
use super::node_args::{DEFAULT_NODE, NODE_VARIABLE, with_hint};
use super::output::{eprint_line, stdin_with_hint};
use super::variables::Variables;
use super::{FAILED, USAGE_ERROR, block_on, fail};

/// The exit code if the key does not exist.
const ABSENT: u8 = 3;
/// The exit code if the key's version is not the one given to `--if-unchanged`.
const CHANGED: u8 = 4;

/// After this time, a command that is still running tells the user so on the terminal.
const SLOW_NOTICE_AFTER: Duration = Duration::from_secs(1);

/// The maximum number of keys that `list` fetches in one request.
const PAGE_SIZE: usize = 100;

/// The flags that `get`, `put`, `delete` and `list` share.
#[derive(Debug, clap::Args)]
struct CommonArgs {
    #[arg(
        long = "node",
        value_name = "http://HOST:PORT",
        value_delimiter = ',',
        help = "Comma-separated replicas; the first one that works is used [env: CAUSET_NODE] [default: http://127.0.0.1:8090]"
    )]
    nodes: Vec<String>,
    #[arg(
        long,
        value_name = "FILE",
        help = "File that stores the session; later commands with the same file never see older data [env: CAUSET_SESSION] [default: causet/session.json in ~/.local/state]"
    )]
    session: Option<PathBuf>,
    /// Start a new session, ignoring the contents of the session file
    #[arg(long)]
    fresh: bool,
    /// Print JSON, one object per line
    #[arg(long)]
    json: bool,
}

/// Print the value of a key.
///
/// A string is printed without quotes, and any other value as JSON. With --json, the output also
/// has the key's remaining "ttl", and its "version" for use with --if-unchanged.
#[derive(Debug, clap::Args)]
#[command(after_long_help = GET_AFTER_HELP)]
pub(super) struct GetArgs {
    /// The key: 1 to 50 characters of any kind
    key: String,
    #[command(flatten)]
    common: CommonArgs,
}

/// Write the value of a key.
#[derive(Debug, clap::Args)]
#[command(after_long_help = PUT_AFTER_HELP)]
pub(super) struct PutArgs {
    /// The key: 1 to 50 characters of any kind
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
    condition: ConditionArgs,
    #[command(flatten)]
    common: CommonArgs,
}

/// Delete a key.
#[derive(Debug, clap::Args)]
#[command(after_long_help = DELETE_AFTER_HELP)]
pub(super) struct DeleteArgs {
    /// The key: 1 to 50 characters of any kind
    key: String,
    #[command(flatten)]
    condition: ConditionArgs,
    #[command(flatten)]
    common: CommonArgs,
}

/// Print the keys that start with a prefix, in sorted order.
#[derive(Debug, clap::Args)]
#[command(after_long_help = LIST_AFTER_HELP)]
pub(super) struct ListArgs {
    /// The prefix [default: all keys]
    #[arg(default_value = "", hide_default_value = true)]
    prefix: String,
    /// Also print each value as JSON, after a tab
    #[arg(long)]
    values: bool,
    /// Print at most this many keys
    #[arg(long, value_name = "KEYS")]
    limit: Option<usize>,
    #[command(flatten)]
    common: CommonArgs,
}

#[derive(Debug, clap::Args)]
struct ConditionArgs {
    /// Proceed only if the key still has this "version", as printed by --json; null requires that
    /// the key does not exist
    #[arg(long, value_name = "VERSION")]
    if_unchanged: Option<Version>,
}

const DELETE_AFTER_HELP: &str = "\
Exit codes: 0 deleted, 1 failure, 2 bad arguments, 3 the key does not exist, 4 the key has changed \
(--if-unchanged).";

const GET_AFTER_HELP: &str = "\
Example:

  causet get dinner --node http://127.0.0.1:8090,http://127.0.0.1:8091

Exit codes: 0 found, 1 failure, 2 bad arguments, 3 the key does not exist.";

const PUT_AFTER_HELP: &str = "\
Examples:

  causet put dinner '{\"dish\": \"soup\"}'
  causet put motd --ttl 3600 < message.txt
  causet put dinner salad --if-unchanged \"$(causet get dinner --json | jq -c .version)\"

Exit codes: 0 written, 1 failure, 2 bad arguments, 4 the key has changed (--if-unchanged).";

const LIST_AFTER_HELP: &str = "\
Example:

  causet list user/ --values --limit 20

Exit codes: 0 success, even if no key matches, 1 failure, 2 bad arguments.";

fn parse_seconds(text: &str) -> Result<Duration, String> {
    let seconds = text.parse().ok();
    let seconds = seconds.and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
    seconds.ok_or_else(|| "expected a number of seconds, such as 90 or 0.5".to_owned())
}

/// Prints the value of a key.
pub(super) fn get(args: &GetArgs, variables: &Variables) -> ExitCode {
    let GetArgs { key, common } = args;
    common.run(variables, async |session| {
        let Some(entry) = session.get::<Box<RawValue>>(key).await? else {
            return Ok(absent(key));
        };
        let line = JsonLine {
            value: Some(entry.value),
            ttl: entry.expires_in.map(|remaining| remaining.as_secs_f64()),
            version: version_json(&entry.version),
            ..JsonLine::new(key)
        };
        match &line.value {
            Some(value) if !common.json => print_line(&display_value(value)),
            _ => print_line(&line.json()),
        };
        Ok(ExitCode::SUCCESS)
    })
}

/// Writes the value of a key.
pub(super) fn put(args: &PutArgs, variables: &Variables) -> ExitCode {
    let PutArgs { key, common, .. } = args;
    let text = match args.value.as_deref() {
        None | Some("-") => read_stdin(),
        Some(value) => Ok(value.to_owned()),
    };
    let value = match text {
        Ok(text) => parse_value(text, args.text),
        Err(error) => return fail(FAILED, &format_args!("cannot read the value: {error}")),
    };
    common.run(variables, async |session| {
        let mut put = session.put(key, &value);
        if let Some(ttl) = args.ttl {
            put = put.ttl(ttl);
        }
        if let Some(version) = &args.condition.if_unchanged {
            put = put.if_unchanged(version);
        }
        let version = version_json(&put.await?);
        if common.json {
            let key = JsonLine::new(key);
            print_line(&JsonLine { version, ..key }.json());
        }
        Ok(ExitCode::SUCCESS)
    })
}

/// Deletes a key.
pub(super) fn delete(args: &DeleteArgs, variables: &Variables) -> ExitCode {
    let DeleteArgs { key, common, .. } = args;
    common.run(variables, async |session| {
        let mut delete = session.delete(key);
        if let Some(version) = &args.condition.if_unchanged {
            delete = delete.if_unchanged(version);
        }
        let existed = delete.await?;
        Ok(if existed {
            ExitCode::SUCCESS
        } else {
            absent(key)
        })
    })
}

/// Prints matching keys until the list ends, the limit is reached, or standard output is closed.
pub(super) fn list(args: &ListArgs, variables: &Variables) -> ExitCode {
    let common = &args.common;
    common.run(variables, async |session| {
        let mut remaining = args.limit.unwrap_or(usize::MAX);
        let mut keys = session
            .list(&args.prefix)
            .page_size(remaining.clamp(1, PAGE_SIZE));
        if args.values {
            let mut entries = keys.with_values();
            while remaining > 0
                && let Some((key, value)) = entries.next::<Box<RawValue>>().await?
                && print_line(&common.line(&key, Some(value)))
            {
                remaining -= 1;
            }
        } else {
            while remaining > 0
                && let Some(key) = keys.next().await?
                && print_line(&common.line(&key, None))
            {
                remaining -= 1;
            }
        }
        Ok(ExitCode::SUCCESS)
    })
}

impl CommonArgs {
    /// Loads the client session from its file and runs `work` with it. Then saves the session for
    /// the next command.
    fn run(
        &self,
        variables: &Variables,
        work: impl AsyncFnOnce(&Session) -> Result<ExitCode, Error>,
    ) -> ExitCode {
        let named = variables.text(NODE_VARIABLE).unwrap_or(DEFAULT_NODE);
        let session = match &*self.nodes {
            [] => Session::new(named.split(',').filter(|node| !node.trim().is_empty())),
            nodes => Session::new(nodes),
        };
        let session = match session {
            Ok(session) => session,
            Err(error) => return fail(USAGE_ERROR, &error),
        };
        let file = SessionFile::load(self.session.as_deref(), variables, &session, self.fresh);
        let file = match file {
            Ok(file) => file,
            Err(reason) => return fail(FAILED, &reason),
        };
        let result = block_on(async {
            let work = pin!(work(&session));
            match select(work, pin!(tokio::time::sleep(SLOW_NOTICE_AFTER))).await {
                Either::Left((result, _)) => result,
                Either::Right(((), work)) => {
                    if io::stderr().is_terminal() {
                        eprint_line("no response yet; trying for up to 10 s");
                    }
                    work.await
                }
            }
        });
        let saved = file.map_or(Ok(()), |file| file.save(&session));
        match (result, saved) {
            (Ok(code), Ok(())) => code,
            (Ok(_), Err(reason)) => fail(FAILED, &reason),
            (Err(error), _) => self.report_error(&error),
        }
    }

    fn report_error(&self, error: &Error) -> ExitCode {
        match error {
            Error::Changed(changed) => {
                if self.json {
                    let line = JsonLine {
                        value: changed.value().ok().flatten(),
                        version: version_json(&changed.version),
                        ..JsonLine::new(&changed.key)
                    };
                    print_line(&line.json());
                }
                fail(CHANGED, error)
            }
            Error::Input(_) => fail(USAGE_ERROR, error),
            Error::NoAnswer { .. } => fail(FAILED, &with_hint(error)),
            _ => fail(FAILED, error),
        }
    }

    /// Formats one line of the output of `list`.
    fn line(&self, key: &str, value: Option<Box<RawValue>>) -> String {
        match &value {
            _ if self.json => JsonLine {
                value,
                ..JsonLine::new(key)
            }
            .json(),
            Some(value) => format!("{key}\t{}", on_one_line(value.get())),
            None => key.to_owned(),
        }
    }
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

    fn json(&self) -> String {
        on_one_line(&serde_json::to_string(self).expect("strings and raw JSON always serialize"))
    }
}

fn version_json(version: &Version) -> Option<Box<RawValue>> {
    RawValue::from_string(version.to_string()).ok()
}

fn absent(key: &str) -> ExitCode {
    fail(ABSENT, &format_args!("{key:?} does not exist"))
}

/// Reads all of standard input, and removes a leading byte order mark and a final line break.
fn read_stdin() -> io::Result<String> {
    let text = io::read_to_string(stdin_with_hint())?;
    let text = text.strip_prefix('\u{feff}').unwrap_or(&text);
    let line = text.strip_suffix("\r\n").or(text.strip_suffix('\n'));
    Ok(line.unwrap_or(text).to_owned())
}

/// Converts `text` to a JSON value. Valid JSON stays unchanged, unless `as_text` is set. Any other
/// text becomes a JSON string. Prints a warning if the text looks like malformed JSON.
fn parse_value(text: String, as_text: bool) -> Box<RawValue> {
    let quoted = serde_json::value::to_raw_value(&text).expect("a string always serializes");
    if as_text {
        return quoted;
    }
    let looks_like_json = text.trim_start().starts_with(['{', '[', '"']);
    RawValue::from_string(text).unwrap_or_else(|error| {
        if looks_like_json {
            eprint_line(&format!(
                "written as a string, because it is not valid JSON: {error}"
            ));
        }
        quoted
    })
}

/// Returns the text to print for a value: a string without its quotes, or any other value as JSON.
fn display_value(value: &RawValue) -> String {
    serde_json::from_str(value.get()).unwrap_or_else(|_| value.get().to_owned())
}

/// Replaces line breaks with spaces. The JSON value stays the same, because a JSON string cannot
/// contain a raw line break.
fn on_one_line(json: &str) -> String {
    json.replace(['\n', '\r'], " ")
}

/// Prints a line. Returns false if standard output is closed, for example by `head`.
fn print_line(line: &str) -> bool {
    writeln!(io::stdout(), "{line}").is_ok()
}
