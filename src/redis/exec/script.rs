//! Runs a script. Its calls are ordinary commands of its client, at one pinned time (ADR 49).
//!
//! A script that meets a failure which Redis would not have had, such as a full store, ends there.
//! It could otherwise take that failure for a result.

use std::collections::BTreeSet;

use super::command::Command;
use super::{Executor, report};
use crate::core::id::{Key, Scope};
use crate::core::wire::relay::ScriptUse;
use crate::lua::{ScriptEvent, ScriptRun};
use crate::redis::commands::call::Outcome;
use crate::redis::commands::context::{Context, ScriptState};
use crate::redis::commands::scripts;
use crate::redis::commands::spec::Flags;
use crate::redis::resp::error::{CommandError, CommandResult};
use crate::redis::resp::request::Request;
use crate::redis::scripts::undeclared::UndeclaredTurn;
use crate::redis::state::site::SiteState;

pub(super) async fn evaluate(
    executor: &Executor,
    context: &mut Context<'_>,
    command: &Command,
    usage: ScriptUse,
) -> CommandResult<Outcome> {
    let site = context.site()?;
    let invocation = scripts::invocation(context, command.call(context), usage)?;
    let script = invocation.script.clone();
    let mut evaluation = Evaluation {
        executor,
        site,
        declared: command.keys.iter().collect(),
        undeclared: None,
        may_write: command.usage.writes() && !script.is_read_only(),
        has_written: false,
        outcome: Outcome::Replied,
    };
    let run = scripts::start(&site.scripting, invocation).await?;
    let database = context.client.database;
    let is_resp3 = context.out.is_resp3;
    context.out.begin_script();
    context.script = Some(ScriptState::default());
    let result = evaluation.serve(run, context).await;
    context.script = None;
    if context.has_remote_owners_in_site(&command.keys) {
        site.scripting
            .undeclared
            .record_run(script.hash(), evaluation.undeclared.is_some());
    }
    context.out.end_script();
    context.out.is_resp3 = is_resp3;
    context.client.database = database;
    let replied = result.and_then(|reply| {
        site.scripting.record(&script, usage);
        context.out.reserve(reply.len())?;
        context.out.append(&reply);
        Ok(evaluation.outcome)
    });
    replied.map_err(|error| {
        if evaluation.has_written && error.is_refusal() {
            error.after_some_writes()
        } else {
            error
        }
    })
}

struct Evaluation<'a> {
    executor: &'a Executor,
    site: &'a SiteState,
    declared: BTreeSet<&'a Key>,
    undeclared: Option<UndeclaredTurn<'a>>,
    may_write: bool,
    has_written: bool,
    outcome: Outcome,
}

impl Evaluation<'_> {
    /// Answers the script's calls, and returns its reply.
    async fn serve(
        &mut self,
        mut run: ScriptRun,
        context: &mut Context<'_>,
    ) -> CommandResult<Vec<u8>> {
        loop {
            let request = match run.next().await {
                ScriptEvent::Call {
                    arguments,
                    is_resp3,
                } if !arguments.is_empty() => {
                    context.out.is_resp3 = is_resp3;
                    Request::of(arguments)
                }
                event => return scripts::result_of(event),
            };
            if let Some(turn) = &self.undeclared {
                turn.check()?;
            }
            let command = Command::parse(request, context.client.database, context).await;
            let start = context.out.mark();
            if let Err(error) = self.call(context, &command).await {
                report::warn(context, Some(&command), &error);
                report::reply(context, Some(&command), catchable(&command, error)?);
            }
            run.reply(context.out.take_call_reply(start));
        }
    }

    async fn call(&mut self, context: &mut Context<'_>, command: &Command) -> CommandResult {
        self.check_allowed(command)?;
        command.check(context).await?;
        self.claim_keys(context, command).await?;
        context.pin_time().await?;
        if Box::pin(self.executor.call(context, command, false)).await? == Outcome::Published {
            self.outcome = Outcome::Published;
        }
        self.has_written |= command.usage.writes();
        Ok(())
    }

    /// Gives the errors that only scripts get.
    fn check_allowed(&self, command: &Command) -> CommandResult {
        let spec = command.spec();
        let reason = if !spec.signature.takes(command.request.count()) {
            "Wrong number of args calling Redis command from script"
        } else if spec.refusal(true).is_none() && !spec.is_for_scripts() {
            "This Redis command is not allowed from script"
        } else if command.usage.writes() && !self.may_write {
            "Write commands are not allowed from read-only scripts."
        } else {
            return Ok(());
        };
        Err(CommandError::invalid(reason))
    }

    async fn claim_keys(&mut self, context: &Context<'_>, command: &Command) -> CommandResult {
        if command.keys.iter().all(|it| self.declared.contains(it)) {
            return Ok(());
        }
        if command.scope() == Some(Scope::Global) && context.caller.decides != Some(Scope::Global) {
            return Err(CommandError::unsupported(
                "a script that uses global keys must name one of them in KEYS",
            ));
        }
        if self.undeclared.is_none() {
            self.undeclared = Some(self.site.scripting.undeclared.turn().await?);
        }
        Ok(())
    }
}

/// Returns the error that the script gets for a failed call, or fails if the script must end.
fn catchable(command: &Command, error: CommandError) -> CommandResult<CommandError> {
    if command.has(Flags::UNKNOWN) {
        Ok(CommandError::invalid(
            "Unknown Redis command called from script",
        ))
    } else if error.is_ordinary() || matches!(error, CommandError::NotGranted(_)) {
        Ok(error)
    } else {
        Err(report::with_name(command, error))
    }
}
