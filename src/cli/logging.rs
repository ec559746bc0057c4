//! A replica's log on standard error, as text or as JSON.
//!
//! Every event takes exactly one line. Messages contain text from clients and peers, so control
//! characters are escaped in both formats. This prevents log injection: no input can forge a log
//! line or send escape sequences to a terminal.

mod sink;

use std::fmt::Display;
use std::io::{self, IsTerminal, Write};

use env_logger::{Target, WriteStyle};
use log::Level;
use serde::Serialize;
use time::UtcDateTime;

pub(super) use self::sink::LogSink;
use crate::config::LogFormat;
use crate::node::is_stopped_listener;
use crate::terminal::escape;

/// The log `target` of the events that concern the whole process rather than one module.
const PROCESS: &str = "causet";

/// Starts the log of this process, and makes any panic abort the process. `filter` has the syntax
/// of `env_logger`.
pub(super) fn start(filter: &str, format: LogFormat) -> io::Result<LogSink> {
    let sink = LogSink::stderr(format)?;
    env_logger::Builder::new()
        .parse_filters(filter)
        .target(Target::Pipe(Box::new(sink.clone())))
        .write_style(write_style(format))
        .format(move |output, record| {
            if is_stopped_listener(record) {
                return Ok(());
            }
            let level = record.level();
            let event = Event::now(level, record.target(), record.args());
            let line = match format {
                LogFormat::Text => event.text(output.default_level_style(level)),
                LogFormat::Json => event.json(),
            };
            output.write_all(line.as_bytes())
        })
        .init();
    abort_on_panic(sink.clone(), format);
    Ok(sink)
}

/// Decides whether the log uses colours. It does so only for the text format on a terminal that
/// supports colours, and only if `NO_COLOR` is unset or empty.
fn write_style(format: LogFormat) -> WriteStyle {
    let is_declined = std::env::var_os("NO_COLOR").is_some_and(|it| !it.is_empty())
        || std::env::var_os("TERM").is_none_or(|it| it == "dumb");
    if format == LogFormat::Text && io::stderr().is_terminal() && !is_declined {
        WriteStyle::Always
    } else {
        WriteStyle::Never
    }
}

/// Makes any panic abort the process. Otherwise a panic would kill only one actor, and the replica
/// would serve some requests and drop others. A dead process is safer, because peers notice the
/// failure and the replica recovers after a restart.
fn abort_on_panic(sink: LogSink, format: LogFormat) {
    std::panic::set_hook(Box::new(move |panic| {
        let reason = format_args!("{panic}; aborting the process");
        sink.finish(Some(process_line(format, Level::Error, &reason)));
        std::process::abort();
    }));
}

/// Formats a log line that bypasses the log filter, such as the reason why the process ends. In the
/// text format, the line reads `causet: MESSAGE`, like the error of any other command.
pub(super) fn process_line(format: LogFormat, level: Level, message: &dyn Display) -> String {
    let event = Event::now(level, PROCESS, message);
    match format {
        LogFormat::Text => format!("{PROCESS}: {}\n", escape::line(&event.message)),
        LogFormat::Json => event.json(),
    }
}

/// One entry of the log. The names of the fields are those of the JSON format.
#[derive(Debug, Serialize)]
struct Event<'a> {
    /// The time in the form of RFC 3339, in UTC and with milliseconds.
    time: String,
    level: &'static str,
    /// The module that has logged the event, as `--log` names it.
    target: &'a str,
    message: String,
}

impl<'a> Event<'a> {
    fn now(level: Level, target: &'a str, message: &dyn Display) -> Self {
        let now = UtcDateTime::now();
        let date = now.date();
        let (hour, minute, second, ms) = now.time().as_hms_milli();
        Self {
            time: format!("{date}T{hour:02}:{minute:02}:{second:02}.{ms:03}Z"),
            level: level.as_str(),
            target,
            message: message.to_string(),
        }
    }

    /// Returns the event as a line of the text format. `{style}` prints the ANSI sequence that
    /// colours the level, and `{style:#}` prints the sequence that resets the colour.
    fn text(&self, style: impl Display) -> String {
        let (time, _ms) = self.time.split_once('.').unwrap_or_default();
        let level = self.level;
        let message = escape::line(&self.message);
        format!("[{time}Z {style}{level:<5}{style:#}] {message}\n")
    }

    fn json(&self) -> String {
        let json = serde_json::to_string(self).expect("an event consists of strings");
        escape::json(&json) + "\n"
    }
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use serde_json::Value;

    use super::*;

    const FORGERY: &str = "é\"}\r\n[2026-01-01T00:00:00Z ERROR] \u{1b}[2J\u{85}\u{9b}\u{2028}";

    #[test]
    fn a_text_line_shows_control_characters_as_escapes() {
        let line = Event::now(Level::Warn, "causet::http", &FORGERY).text("");
        let escaped = r#"é"}\r\n[2026-01-01T00:00:00Z ERROR] \u001b[2J\u0085\u009b\u2028"#;
        assert_eq!(&line[20..], format!("Z WARN ] {escaped}\n"));
        let last = process_line(LogFormat::Text, Level::Error, &FORGERY);
        assert_eq!(last, format!("causet: {escaped}\n"));
    }

    #[test]
    fn a_json_line_keeps_the_exact_message_without_raw_control_characters() {
        let line = Event::now(Level::Warn, "causet::http", &FORGERY).json();
        let line = line.strip_suffix('\n').unwrap();
        assert!(!line.contains(|c: char| c.is_control() || c == '\u{2028}'));
        let event: Value = serde_json::from_str(line).unwrap();
        let fields = ["level", "target", "message"].map(|name| event[name].as_str().unwrap());
        assert_eq!(fields, ["WARN", "causet::http", FORGERY]);
    }

    /// The panic ends the process, so the test runs itself again as a child.
    #[test]
    fn a_panic_is_one_json_line_whatever_the_filter_and_aborts_the_process() {
        const IS_CHILD: &str = "CAUSET_TEST_PANIC";
        if std::env::var_os(IS_CHILD).is_some() {
            rlimit::Resource::CORE.set(0, 0).unwrap();
            start("off", LogFormat::Json).unwrap();
            panic!("first\nsecond");
        }
        let mut child = Command::new(std::env::current_exe().unwrap());
        child.args(["--exact", std::thread::current().name().unwrap()]);
        let output = child.env(IS_CHILD, "1").output().unwrap();
        assert_eq!(output.status.code(), None, "{output:?}");
        let event: Value = serde_json::from_slice(&output.stderr).unwrap();
        assert_eq!(event["level"], "ERROR");
        let message = event["message"].as_str().unwrap();
        assert!(message.ends_with("first\nsecond; aborting the process"));
    }
}
