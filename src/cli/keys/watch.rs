//! `causet watch`: prints the changes of keys until the command is stopped.
//!
//! Events that have arrived together are printed together, because the session file is saved before
//! each write to standard output.

use std::pin::pin;
use std::process::ExitCode;
use std::time::Duration;

use causet_client::{Error, Event, Update, Watch};
use futures::FutureExt;
use futures::future::{Either, select};
use serde::Serialize;
use serde_json::value::RawValue;
use tokio::time::timeout;

use super::invocation::{Invocation, KeyError};
use super::{CommonArgs, JsonLine, version_json};
use crate::cli::output::{self, OutputError};
use crate::cli::variables::Variables;
use crate::cli::{FAILED, fail, redact, signals};
use crate::prose::pluralize;
use crate::terminal::{eprint_line, escape};

/// How long the command waits for an event before it checks whether the watch is reconnecting, and
/// tells the user if so.
const RECONNECT_NOTICE_AFTER: Duration = Duration::from_secs(5);
/// Output is written once it has this size, even if more events have arrived.
const BATCH_BYTES: usize = 64 << 10;

/// Print the keys that start with a prefix, and then their changes, until Ctrl-C.
///
/// Each line has "put" or "delete", a tab, and the key as list prints it. Changes in quick
/// succession may be printed as one, and a line may be repeated. If a replica fails, the command
/// continues at another one without a gap. With --json, it prints every event, including "reset"
/// and "synced", with its "cursor".
#[derive(Debug, clap::Args)]
#[command(after_long_help = AFTER_HELP)]
pub(in crate::cli) struct WatchArgs {
    /// The prefix [default: all keys]
    #[arg(default_value = "", hide_default_value = true)]
    prefix: String,
    /// Also print each value as JSON, after a tab
    #[arg(long)]
    values: bool,
    /// Continue after the event that had this "cursor", as printed by --json with the same prefix
    /// and --values
    #[arg(long, allow_hyphen_values = true)]
    cursor: Option<String>,
    #[command(flatten)]
    common: CommonArgs,
}

const AFTER_HELP: &str = "\
Examples:

  causet watch user/ --values
  causet watch user/ --json --cursor \"$(tail -n 1 events.jsonl | jq -r .cursor)\" >> events.jsonl

A token needs the grant read on the prefix, or on a shorter one.

Exit codes: 0 stopped by Ctrl-C, SIGTERM or a closed pipe, 1 failure, 2 bad arguments.";

/// Prints changes until a signal arrives, standard output is closed, or a node rejects the watch.
pub(in crate::cli) fn run(args: &WatchArgs, variables: &Variables) -> ExitCode {
    if let Err(error) = signals::exit_on_stop(|| 0) {
        return fail(FAILED, &format_args!("cannot handle signals: {error}"));
    }
    args.common.run(variables, async |invocation| {
        let printing = pin!(args.follow(invocation));
        let closed = pin!(output::closed());
        match select(printing, closed).await {
            Either::Left((result, _)) => result,
            Either::Right(((), _)) => Err(OutputError::Closed.into()),
        }
    })
}

impl WatchArgs {
    async fn follow(&self, invocation: &Invocation) -> Result<(), KeyError> {
        let watch = invocation.session.watch(&self.prefix);
        let mut watch = watch.after(self.cursor.as_deref().unwrap_or_default());
        if !self.values {
            watch = watch.without_values();
        }
        let mut notices = Notices::new(watch.cursor().is_some());
        loop {
            let mut next = Some(next_event(&mut watch, &mut notices).await);
            let mut batch = String::new();
            let mut notice = None;
            while let Some(Ok(event)) = next.take_if(|next| next.is_ok()) {
                batch += &self.line(&event, watch.cursor())?;
                notice = notices.after(&event);
                if notice.is_none() && batch.len() < BATCH_BYTES {
                    next = watch.next().now_or_never();
                }
            }
            if let Some(Err(error)) = next {
                // Ignore a failure to print, so that the watch's own error is the one reported.
                let _ = invocation.print(&batch);
                return Err(error.into());
            }
            invocation.print(&batch)?;
            notify(notice);
        }
    }

    /// Formats an event as a line, including the line break. Returns an empty string for the events
    /// `reset` and `synced`, unless `--json` is given.
    fn line(&self, event: &Event, cursor: Option<&str>) -> Result<String, Error> {
        let (name, update, unreachable) = match event {
            Event::Reset => ("reset", None, None),
            Event::Put(update) => ("put", Some(update), None),
            Event::Delete(update) => ("delete", Some(update), None),
            Event::Synced { unreachable } => ("synced", None, Some(*unreachable)),
            _ => return Ok(String::new()),
        };
        let change = update.map(change).transpose()?;
        if !self.common.json {
            return Ok(change.map_or_else(String::new, |change| text_line(name, &change)));
        }
        let line = EventLine {
            event: name,
            change,
            unreachable,
            cursor,
        };
        Ok(super::json_line(&line))
    }
}

/// Waits for the next event. If the watch is interrupted for long, tells the user while waiting.
async fn next_event(watch: &mut Watch, notices: &mut Notices) -> Result<Event, Error> {
    loop {
        if let Ok(next) = timeout(RECONNECT_NOTICE_AFTER, watch.next()).await {
            return next;
        }
        notify(watch.interruption().and_then(|it| notices.interrupted(&it)));
    }
}

/// One line of `--json` output.
#[derive(Debug, Serialize)]
struct EventLine<'a> {
    event: &'a str,
    #[serde(flatten)]
    change: Option<JsonLine<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    unreachable: Option<u64>,
    cursor: Option<&'a str>,
}

fn change(update: &Update) -> Result<JsonLine<'_>, Error> {
    Ok(JsonLine {
        value: update.value::<Box<RawValue>>()?,
        version: version_json(&update.version),
        ..JsonLine::new(&update.key)
    })
}

fn text_line(name: &str, change: &JsonLine<'_>) -> String {
    let key = escape::key(change.key);
    match &change.value {
        Some(value) => format!("{name}\t{key}\t{}\n", escape::json(value.get())),
        None => format!("{name}\t{key}\n"),
    }
}

fn notify(notice: Option<String>) {
    if let Some(notice) = notice {
        eprint_line(&format!(
            "causet: {}",
            escape::line(&redact::tokens(&notice))
        ));
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Freshness {
    Current,
    Stale,
    Reconnecting,
}

/// Tracks the state of a watch, so that each change of state gives one notice on standard error.
#[derive(Debug)]
struct Notices {
    freshness: Freshness,
    /// True if the user may hold keys from earlier events, and so must be told to discard them when
    /// the watch resets. False for a new watch that does not resume from a cursor, and right after
    /// a reset.
    has_keys: bool,
}

impl Notices {
    fn new(has_cursor: bool) -> Self {
        Self {
            freshness: Freshness::Current,
            has_keys: has_cursor,
        }
    }

    fn after(&mut self, event: &Event) -> Option<String> {
        let had_keys = std::mem::replace(&mut self.has_keys, !matches!(event, Event::Reset));
        match *event {
            Event::Reset if had_keys => {
                Some("reset: discard the keys so far; all existing keys follow".to_owned())
            }
            Event::Synced { unreachable: 0 } => self.enter(Freshness::Current, "current again"),
            Event::Synced { unreachable } => {
                let replicas = pluralize(unreachable, "replica");
                let notice = format!("stale: {replicas} cannot be reached; changes may be missing");
                self.enter(Freshness::Stale, &notice)
            }
            _ => None,
        }
    }

    fn interrupted(&mut self, cause: &Error) -> Option<String> {
        self.enter(Freshness::Reconnecting, &format!("reconnecting: {cause}"))
    }

    fn enter(&mut self, freshness: Freshness, notice: &str) -> Option<String> {
        let previous = std::mem::replace(&mut self.freshness, freshness);
        (previous != freshness).then(|| notice.to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_change_of_state_gives_one_notice() {
        let mut notices = Notices::new(false);
        let synced = |unreachable| Event::Synced { unreachable };
        let cause = Error::Input("cause".to_owned());
        let given = [
            notices.after(&Event::Reset),
            notices.after(&synced(0)),
            notices.after(&synced(1)),
            notices.after(&synced(2)),
            notices.interrupted(&cause),
            notices.interrupted(&cause),
            notices.after(&Event::Reset),
            notices.after(&Event::Reset),
            notices.after(&synced(0)),
            notices.after(&synced(0)),
        ];
        let given = given.iter().flatten();
        let kinds: Vec<&str> = given.filter_map(|it| it.split(':').next()).collect();
        assert_eq!(kinds, ["stale", "reconnecting", "reset", "current again"]);
    }
}
