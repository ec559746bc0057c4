//! `causet get`, `put`, `delete` and `list`: keys of a running cluster, by the client that programs use, too.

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
use super::ask::ADVICE;
use super::output::typed_or_piped;
use super::variables::Variables;
use super::{FAILED, MISUSED, fail, wait_for};

/// The key does not exist.
const ABSENT: u8 = 3;
/// The key is not as `--if-unchanged` has it.
const CHANGED: u8 = 4;

const DEFAULT_NODE: &str = "http://127.0.0.1:8090";

/// Whoever waits for longer is told why.
const PATIENCE: Duration = Duration::from_secs(1);

/// So many keys of a list are asked for at once.
const PAGE: usize = 100;

/// What all of them take.
#[derive(Debug, clap::Args)]
struct Common {
    #[arg(
        long = "node",
        value_name = "http://HOST:PORT",
        value_delimiter = ',',
        help = "Where replicas take requests, separated by commas: the first one that works is asked [env: CAUSET_NODE] [default: http://127.0.0.1:8090]"
    )]
    nodes: Vec<String>,
    #[arg(
        long,
        value_name = "FILE",
        help = "What was seen so far: no later call with the same file is shown anything older [env: CAUSET_SESSION] [default: causet/session.json in ~/.local/state]"
    )]
    session: Option<PathBuf>,
    /// Begin as somebody who has seen nothing
    #[arg(long)]
    fresh: bool,
    /// Print JSON, an object on each line
    #[arg(long)]
    json: bool,
}

/// Print the value of a key.
///
/// A text is printed as it is, all else as JSON. With --json, the line also has what is left of the key's "ttl", and its "version" for
/// --if-unchanged.
#[derive(Debug, clap::Args)]
#[command(after_long_help = AFTER_GET)]
pub(super) struct GetArgs {
    /// 1 to 50 characters, of any kind
    key: String,
    #[command(flatten)]
    common: Common,
}

/// Write the value of a key.
#[derive(Debug, clap::Args)]
#[command(after_long_help = AFTER_PUT)]
pub(super) struct PutArgs {
    /// 1 to 50 characters, of any kind
    key: String,
    /// JSON, or else a text; `-` stands for standard input, of which a line break at the end is left out [default: -]
    #[arg(allow_negative_numbers = true)]
    value: Option<String>,
    /// Take the value for a text, also if it is JSON
    #[arg(long)]
    text: bool,
    /// Have the key gone after so long
    #[arg(long, value_name = "SECONDS", value_parser = seconds)]
    ttl: Option<Duration>,
    #[command(flatten)]
    comparing: Comparing,
    #[command(flatten)]
    common: Common,
}

/// Delete a key.
#[derive(Debug, clap::Args)]
#[command(after_long_help = EXIT_CODES)]
pub(super) struct DeleteArgs {
    /// 1 to 50 characters, of any kind
    key: String,
    #[command(flatten)]
    comparing: Comparing,
    #[command(flatten)]
    common: Common,
}

/// Print the keys that begin with a text, sorted.
#[derive(Debug, clap::Args)]
#[command(after_long_help = AFTER_LIST)]
pub(super) struct ListArgs {
    /// What the keys begin with [default: all keys]
    #[arg(default_value = "", hide_default_value = true)]
    prefix: String,
    /// Print the values, too: behind a tab, as JSON
    #[arg(long)]
    values: bool,
    /// Print so many at most
    #[arg(long, value_name = "KEYS")]
    limit: Option<usize>,
    #[command(flatten)]
    common: Common,
}

#[derive(Debug, clap::Args)]
struct Comparing {
    /// Do it only if the key still has the "version" that --json has shown; null stands for no such key
    #[arg(long, value_name = "VERSION")]
    if_unchanged: Option<Version>,
}

const EXIT_CODES: &str = "\
Exit codes: 0 done, 1 it did not work, 2 bad arguments, 3 the key does not exist, 4 it has changed (--if-unchanged).";

const AFTER_GET: &str = "\
Example:

  causet get dinner --node http://127.0.0.1:8090,http://127.0.0.1:8091

Exit codes: 0 found, 1 it did not work, 2 bad arguments, 3 the key does not exist.";

const AFTER_PUT: &str = "\
Examples:

  causet put dinner '{\"dish\": \"soup\"}'
  causet put motd --ttl 3600 < message.txt
  causet put dinner salad --if-unchanged \"$(causet get dinner --json | jq -c .version)\"

Exit codes: 0 written, 1 it did not work, 2 bad arguments, 4 the key has changed (--if-unchanged).";

const AFTER_LIST: &str = "\
Example:

  causet list user/ --values --limit 20

Exit codes: 0 listed, also if there is none, 1 it did not work, 2 bad arguments.";

fn seconds(text: &str) -> Result<Duration, String> {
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
        let line = Line {
            value: Some(entry.value),
            ttl: entry.expires_in.map(|left| left.as_secs_f64()),
            version: raw(&entry.version),
            ..Line::of(key)
        };
        match &line.value {
            Some(value) if !common.json => print(&shown(value)),
            _ => print(&line.json()),
        };
        Ok(ExitCode::SUCCESS)
    })
}

/// Writes the value of a key.
pub(super) fn put(args: &PutArgs, variables: &Variables) -> ExitCode {
    let PutArgs { key, common, .. } = args;
    let text = match args.value.as_deref() {
        None | Some("-") => from_input(),
        Some(value) => Ok(value.to_owned()),
    };
    let value = match text {
        Ok(text) => value(text, args.text),
        Err(error) => return fail(FAILED, &format_args!("cannot read the value: {error}")),
    };
    common.run(variables, async |session| {
        let mut put = session.put(key, &value);
        if let Some(ttl) = args.ttl {
            put = put.ttl(ttl);
        }
        if let Some(version) = &args.comparing.if_unchanged {
            put = put.if_unchanged(version);
        }
        let version = raw(&put.await?);
        if common.json {
            let key = Line::of(key);
            print(&Line { version, ..key }.json());
        }
        Ok(ExitCode::SUCCESS)
    })
}

/// Deletes a key.
pub(super) fn delete(args: &DeleteArgs, variables: &Variables) -> ExitCode {
    let DeleteArgs { key, common, .. } = args;
    common.run(variables, async |session| {
        let mut delete = session.delete(key);
        if let Some(version) = &args.comparing.if_unchanged {
            delete = delete.if_unchanged(version);
        }
        let was_there = delete.await?;
        Ok(if was_there {
            ExitCode::SUCCESS
        } else {
            absent(key)
        })
    })
}

/// Prints keys, until there are no more, or nobody reads on.
pub(super) fn list(args: &ListArgs, variables: &Variables) -> ExitCode {
    let common = &args.common;
    common.run(variables, async |session| {
        let mut left = args.limit.unwrap_or(usize::MAX);
        let mut keys = session.list(&args.prefix).page_size(left.clamp(1, PAGE));
        if args.values {
            let mut entries = keys.with_values();
            while left > 0
                && let Some((key, value)) = entries.next::<Box<RawValue>>().await?
                && print(&common.line(&key, Some(value)))
            {
                left -= 1;
            }
        } else {
            while left > 0
                && let Some(key) = keys.next().await?
                && print(&common.line(&key, None))
            {
                left -= 1;
            }
        }
        Ok(ExitCode::SUCCESS)
    })
}

impl Common {
    /// Does the work in a session that goes on from the last call, and keeps what was seen for the next one.
    fn run(
        &self,
        variables: &Variables,
        work: impl AsyncFnOnce(&Session) -> Result<ExitCode, Error>,
    ) -> ExitCode {
        let named = variables.text("CAUSET_NODE").unwrap_or(DEFAULT_NODE);
        let session = match &*self.nodes {
            [] => Session::new(named.split(',').filter(|node| !node.trim().is_empty())),
            nodes => Session::new(nodes),
        };
        let session = match session {
            Ok(session) => session,
            Err(error) => return fail(MISUSED, &error),
        };
        let file = SessionFile::begin(self.session.as_deref(), variables, &session, self.fresh);
        let file = match file {
            Ok(file) => file,
            Err(reason) => return fail(FAILED, &reason),
        };
        let done = wait_for(async {
            let work = pin!(work(&session));
            match select(work, pin!(tokio::time::sleep(PATIENCE))).await {
                Either::Left((done, _)) => done,
                Either::Right(((), work)) => {
                    if io::stderr().is_terminal() {
                        let _ = writeln!(io::stderr(), "no answer yet; trying for 10 s");
                    }
                    work.await
                }
            }
        });
        let kept = file.map_or(Ok(()), |file| file.keep(&session));
        match (done, kept) {
            (Ok(code), Ok(())) => code,
            (Ok(_), Err(reason)) => fail(FAILED, &reason),
            (Err(error), _) => self.failed(&error),
        }
    }

    fn failed(&self, error: &Error) -> ExitCode {
        match error {
            Error::Changed(changed) => {
                if self.json {
                    let line = Line {
                        value: changed.value().ok().flatten(),
                        version: raw(&changed.version),
                        ..Line::of(&changed.key)
                    };
                    print(&line.json());
                }
                fail(CHANGED, error)
            }
            Error::Input(_) => fail(MISUSED, error),
            Error::NoAnswer { .. } => fail(FAILED, &format_args!("{error}; {ADVICE}")),
            _ => fail(FAILED, error),
        }
    }

    /// A key of a list.
    fn line(&self, key: &str, value: Option<Box<RawValue>>) -> String {
        match &value {
            _ if self.json => Line {
                value,
                ..Line::of(key)
            }
            .json(),
            Some(value) => format!("{key}\t{}", on_one_line(value.get())),
            None => key.to_owned(),
        }
    }
}

/// A key as `--json` shows it.
#[derive(Debug, Serialize)]
struct Line<'a> {
    key: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<Box<RawValue>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    ttl: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    version: Option<Box<RawValue>>,
}

impl<'a> Line<'a> {
    fn of(key: &'a str) -> Self {
        Self {
            key,
            value: None,
            ttl: None,
            version: None,
        }
    }

    fn json(&self) -> String {
        on_one_line(&serde_json::to_string(self).expect("a key and JSON"))
    }
}

fn raw(version: &Version) -> Option<Box<RawValue>> {
    RawValue::from_string(version.to_string()).ok()
}

fn absent(key: &str) -> ExitCode {
    fail(ABSENT, &format_args!("{key:?} does not exist"))
}

/// All of standard input, but for a byte order mark, and a line break at the end.
fn from_input() -> io::Result<String> {
    let text = io::read_to_string(typed_or_piped())?;
    let text = text.strip_prefix('\u{feff}').unwrap_or(&text);
    let line = text.strip_suffix("\r\n").or(text.strip_suffix('\n'));
    Ok(line.unwrap_or(text).to_owned())
}

/// What is meant by a text: itself, unless it is JSON.
fn value(text: String, as_text: bool) -> Box<RawValue> {
    let quoted = serde_json::value::to_raw_value(&text).expect("a text is JSON");
    if as_text {
        return quoted;
    }
    let seems_json = text.trim_start().starts_with(['{', '[', '"']);
    RawValue::from_string(text).unwrap_or_else(|error| {
        if seems_json {
            let _ = writeln!(
                io::stderr(),
                "written as a text, since it is no JSON: {error}"
            );
        }
        quoted
    })
}

/// A value as people read it.
fn shown(value: &RawValue) -> String {
    serde_json::from_str(value.get()).unwrap_or_else(|_| value.get().to_owned())
}

/// Line breaks in JSON are blanks: within strings they are escaped.
fn on_one_line(json: &str) -> String {
    json.replace(['\n', '\r'], " ")
}

/// `false` where nobody reads any more, such as `head`.
fn print(line: &str) -> bool {
    writeln!(io::stdout(), "{line}").is_ok()
}
