//! Reports a failed command to its client and to the operator. In all functions, `command` is
//! `None` if the request could not be parsed.

use super::command::Command;
use crate::metrics::as_gauge;
use crate::redis::commands::context::Context;
use crate::redis::commands::spec::Flags;
use crate::redis::resp::error::{CommandError, shown};
use crate::redis::resp::outage::Outage;
use crate::time::{SystemClock, WallClock};

/// Replies with `error`. If the error is an outage for which the client's connection must close
/// instead, the output is cut off so that the reply is never sent.
pub(crate) fn reply(context: &mut Context, command: Option<&Command>, mut error: CommandError) {
    record(context, command, &error);
    if let Some(outage) = Outage::of(&error).filter(|_| context.closes_in_outages()) {
        context.out.cut(outage);
    }
    if let Some(command) = command {
        error = with_name(command, error);
    }
    context.out.error(&error);
}

/// Counts and logs a connection that closes because of `outage`.
pub(crate) fn record_close(context: &Context, outage: Outage) {
    let closes = &context.store.handle().metrics().redis_outage_closes;
    closes.with_label_values(&[outage.label()]).inc();
    let sender = context.client.address.ip();
    if context.port.outage_log.allows(Some(sender)) {
        log::warn!(
            "closed a Redis connection from {sender}: {}",
            outage.describe()
        );
    }
}

/// Prefixes the text of an `UNSUPPORTED` error with the command's name.
pub(super) fn with_name(command: &Command, error: CommandError) -> CommandError {
    match error {
        CommandError::Unsupported(reason) => {
            CommandError::unsupported(format!("{}: {reason}", shown(command.request.argument(0))))
        }
        other => other,
    }
}

/// Counts `error`, and tells the operator if it may harm the application.
pub(crate) fn record(context: &Context, command: Option<&Command>, error: &CommandError) {
    let metrics = context.store.handle().metrics();
    metrics
        .redis_errors
        .with_label_values(&[error.code()])
        .inc();
    let is_probe = command.is_some_and(|it| it.has(Flags::PROBE));
    let is_news = !is_probe && show_in_status(context, command, error);
    let sender = context.client.address.ip();
    if is_probe && error.needs_attention() {
        let label = label_of(context, command);
        if context.port.refused_names.is_first_probe(&label) {
            log::info!("refused {label} from {sender}, which libraries usually do without");
        }
    }
    if is_denial(error) && context.port.denial_log.allows(Some(sender)) || is_news {
        log(context, command, error);
    }
}

/// Shows a refusal that needs an operator's attention in the status and the log, even for a command
/// that only probes for a feature. This is for transactions and scripts, where one refusal also
/// stops the remaining commands.
pub(crate) fn warn(context: &Context, command: Option<&Command>, error: &CommandError) {
    if show_in_status(context, command, error) {
        log(context, command, error);
    }
}

/// Records a refusal in the metrics if the refusal needs an operator's attention. Returns true for
/// this command's first such refusal in the current minute. The caller must then log the refusal.
fn show_in_status(context: &Context, command: Option<&Command>, error: &CommandError) -> bool {
    // A client that has never had a token must not be able to cause a warning.
    let has_lost_token = *error == CommandError::NoAuth && context.client.is_restricted();
    if !error.needs_attention() && !has_lost_token {
        return false;
    }
    let metrics = context.store.handle().metrics();
    let latest = metrics
        .redis_refused
        .with_label_values(&[label_of(context, command)]);
    let now_s = as_gauge(SystemClock.now_ms() / 1_000);
    let is_news = now_s / 60 != latest.get() / 60;
    latest.set(now_s);
    is_news
}

fn log(context: &Context, command: Option<&Command>, error: &CommandError) {
    // A client without a token must not be able to use up the names.
    let label = match (error, command) {
        (CommandError::NoAuth, Some(command)) => command.spec().signature.name.to_owned(),
        _ => label_of(context, command),
    };
    let sender = context.client.address.ip();
    // A denied access is logged only by its code. The error's text contains a key name, which may
    // be a secret session ID.
    let reason = if is_denial(error) {
        error.code().to_owned()
    } else {
        error.to_string()
    };
    log::warn!("refused a Redis command ({label}) from {sender}: {reason}");
}

fn is_denial(error: &CommandError) -> bool {
    matches!(
        error,
        CommandError::NoAuth | CommandError::WrongPassword | CommandError::NotGranted(_)
    )
}

/// Returns the command's name, with a subcommand if the port lacks that.
fn label_of(context: &Context, command: Option<&Command>) -> String {
    let Some(command) = command else {
        return "oversized".to_owned();
    };
    let spec = command.spec();
    let request = &command.request;
    let names = &context.port.refused_names;
    let sent = if spec.has(Flags::UNKNOWN) {
        names.admit(&[request.argument(0)])
    } else if spec.lacks_subcommand(request) {
        names.admit(&[request.argument(0), request.argument(1)])
    } else {
        None
    };
    sent.unwrap_or_else(|| spec.signature.name.to_owned())
}
