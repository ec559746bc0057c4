//! Times and counts each command at the node to which its client is connected, even if another node
//! runs the command (ADR 62).
//!
//! Commands are timed in batches. A batch is one command, or several that were answered together
//! because they were pipelined, relayed in one message or run by EXEC. Each command gets the time
//! of its whole batch, because the client has waited that long. The time ends when the next batch
//! begins, or when the disk has confirmed the writes.

use crate::metrics::Unlabelled;
use crate::redis::commands::context::Context;
use crate::redis::commands::scripts;
use crate::redis::commands::spec::{Flags, Handler};
use crate::redis::commands::table::Row;
use crate::redis::exec::Executor;
use crate::redis::exec::command::Command;
use crate::redis::resp::error::CommandError;
use crate::redis::resp::input::FREE_WEIGHT;
use crate::redis::resp::replies;
use crate::redis::state::slow_log::{CommandOutline, SlowCommand};
use crate::time::{SystemClock, WallClock};

/// An idle connection keeps capacity for this many entries in `CommandMeter::rows`.
const KEPT_ROWS: usize = 64;

/// The most scripts that an entry of the slow log names.
const SUSPECTS_MAX: usize = 8;

/// The command name that the metrics show for a request that could not be parsed.
const UNPARSED: &str = "oversized";

/// Times one connection's commands, for the metrics and the slow log.
#[derive(Debug, Default)]
pub(super) struct CommandMeter {
    /// The time at which the commands that are being timed began; `None` if none is being timed.
    began_us: Option<u64>,
    /// The command table's entry for each command that is being timed. Rejected commands are left
    /// out.
    rows: Vec<Row>,
    /// The commands that the slow log will name if this batch turns out slow: the batch's first
    /// scripts, or else the batch's first command.
    suspects: Vec<Suspect>,
    has_script: bool,
}

/// A command that is kept so that the slow log can name it if it turns out slow.
#[derive(Debug)]
enum Suspect {
    Whole(Command),
    /// A summary of a large command. The full request is not kept, because it must not outlive its
    /// reservation in the memory budget.
    Outlined(CommandOutline),
}

impl CommandMeter {
    /// Records the duration of the previous batch of commands, and begins to time the next batch.
    /// Returns the uptime in microseconds.
    pub(super) fn begin(&mut self, executor: &Executor, context: &Context) -> u64 {
        let now_us = context.port.uptime.now_us();
        if let Some(began_us) = self.began_us.replace(now_us) {
            self.record(executor, context, now_us - began_us);
        }
        context.port.statistics.pass_time(now_us);
        now_us
    }

    /// Stops timing the current batch of commands, if there is one, and records its duration.
    pub(super) fn end(&mut self, executor: &Executor, context: &Context) {
        if let Some(began_us) = self.began_us.take() {
            self.record(executor, context, context.port.uptime.now_us() - began_us);
        }
    }

    /// Adds `commands` to the batch that is being timed, and counts the errors in `replies`.
    /// `replies` may be empty if the replies have already been sent.
    pub(super) fn add(
        &mut self,
        context: &Context,
        commands: impl ExactSizeIterator<Item = Command>,
        mut replies: &[u8],
    ) {
        let count = commands.len();
        for (index, command) in commands.enumerate() {
            let code = replies::error_code(replies).map(CommandError::known_code);
            if let Some(code) = code {
                count_error(context, Some(&command), code);
            }
            if !code.is_some_and(CommandError::is_rejection) {
                self.rows.push(command.row);
                self.consider(command);
            }
            if index + 1 < count {
                replies = replies::after_first(replies);
            }
        }
    }

    fn consider(&mut self, command: Command) {
        let is_suspect = if matches!(command.spec().handler, Handler::Evaluate(_)) {
            if !std::mem::replace(&mut self.has_script, true) {
                self.suspects.clear();
            }
            self.suspects.len() < SUSPECTS_MAX
        } else {
            self.suspects.is_empty() && !command.spec().has(Flags::TIMES_OUT)
        };
        if !is_suspect {
            return;
        }
        // The vector grows by only one entry, because most connections never need a second.
        self.suspects.reserve_exact(1);
        self.suspects
            .push(if command.request.weight() <= FREE_WEIGHT {
                Suspect::Whole(command)
            } else {
                Suspect::Outlined(outline(&command))
            });
    }

    fn record(&mut self, executor: &Executor, context: &Context, duration_us: u64) {
        let port = context.port;
        let share_us = duration_us / self.rows.len().max(1) as u64;
        for row in &self.rows {
            // CAUSET.AWAIT is recorded with a duration of zero. Like a blocking command, it waits
            // because its client has asked for the wait.
            if row.spec.has(Flags::TIMES_OUT) {
                executor.observe(*row, 0, 0);
            } else {
                executor.observe(*row, duration_us, share_us);
            }
        }
        port.statistics.commands.add(self.rows.len());
        if duration_us >= port.limits.redis_slow_ms * 1_000 && !self.suspects.is_empty() {
            let companions = self.rows.len() - self.suspects.len();
            let outlines = self.suspects.drain(..).map(|suspect| match suspect {
                Suspect::Whole(command) => outline(&command),
                Suspect::Outlined(outline) => outline,
            });
            port.slow_log.add(SlowCommand {
                unix_ms: SystemClock.now_ms(),
                duration_us,
                commands: outlines.collect(),
                companions,
                address: context.client.address,
                client_name: context.client.name.clone(),
            });
            let slow = &context.store.handle().metrics().redis_slow_commands;
            slow.series().inc();
        }
        self.suspects.clear();
        self.has_script = false;
        self.rows.clear();
        self.rows.shrink_to(KEPT_ROWS);
    }
}

/// Counts an error reply to this node's client. `command` is `None` if the request was not parsed.
pub(super) fn count_error(context: &Context, command: Option<&Command>, code: &str) {
    let name = command.map_or(UNPARSED, |it| it.spec().signature.name);
    let metrics = context.store.handle().metrics();
    let labels = [name, code];
    metrics.redis_error_replies.with_label_values(&labels).inc();
    // NOSCRIPT is expected, because libraries load a script only after a call by the script's hash
    // has failed.
    let is_probe = command.is_some_and(|it| it.has(Flags::PROBE));
    if code == "NOSCRIPT" || is_probe && matches!(code, "ERR" | "UNSUPPORTED") {
        metrics
            .redis_expected_errors
            .with_label_values(&labels)
            .inc();
    }
}

fn outline(command: &Command) -> CommandOutline {
    let request = &command.request;
    let script = match command.spec().handler {
        Handler::Evaluate(usage) => {
            let first = request.arguments(1).next();
            first.map(|it| scripts::hash_of(it, usage))
        }
        _ => None,
    };
    let name = command.spec().signature.name;
    CommandOutline::new(name, script, &command.keys, request.count() - 1)
}
