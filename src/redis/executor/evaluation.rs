//! Runs a script. Its calls are ordinary commands of its client, at one pinned time (ADR 49).
//!
//! A script that meets a failure which Redis would not have had, such as a full store, ends there.
//! It could otherwise take that failure for a result.

use std::collections::BTreeSet;

use super::{Checked, Executor, check, record};
use crate::core::id::{Key, Scope};
use crate::core::wire::relay::ScriptUse;
use crate::lua::{ScriptEvent, ScriptRun};
use crate::redis::call::{Call, Context, ScriptState};
use crate::redis::commands::scripts;
use crate::redis::error::{CommandError, CommandResult, shown};
use crate::redis::refusals;
use crate::redis::request::Request;
use crate::redis::signature::Usage;
use crate::redis::site::Site;
use crate::redis::site::undeclared::UndeclaredTurn;
use crate::redis::table::{self, COMMANDS, Command, Handler};

pub(super) async fn evaluate(
    executor: &Executor,
    context: &mut Context<'_>,
    call: Call<'_>,
    usage: ScriptUse,
    may_write: bool,
) -> CommandResult {
    let site = context.site()?;
    let invocation = scripts::invocation(context, call, usage)?;
    let script = invocation.script.clone();
    let mut evaluation = Evaluation {
        executor,
        site,
        declared: call.keys.iter().collect(),
        undeclared: None,
        may_write: may_write && !script.is_read_only(),
        has_written: false,
    };
    let run = scripts::start(&site.scripting, invocation).await?;
    let database = context.client.database;
    let is_resp3 = context.out.is_resp3;
    context.script = Some(ScriptState::default());
    let result = evaluation.serve(run, context).await;
    context.script = None;
    context.client.database = database;
    context.out.is_resp3 = is_resp3;
    context.out.unpin();
    let replied = result.and_then(|reply| {
        site.scripting.record(&script, usage);
        context.out.reserve(reply.len())?;
        context.out.append(&reply);
        Ok(())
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
    site: &'a Site,
    declared: BTreeSet<&'a Key>,
    undeclared: Option<UndeclaredTurn<'a>>,
    may_write: bool,
    has_written: bool,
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
            let start = context.out.mark();
            match self.call(context, &request).await {
                Ok(()) => {}
                Err(error)
                    if error.is_ordinary() || matches!(error, CommandError::NotGranted(_)) =>
                {
                    record(context, Some(&request), &error);
                    context.out.error(&error);
                }
                Err(CommandError::Unsupported(reason)) => {
                    return Err(CommandError::unsupported(format!(
                        "{}: {reason}",
                        shown(request.argument(0))
                    )));
                }
                Err(error) => return Err(error),
            }
            run.reply(context.out.split_off(start));
        }
    }

    async fn call(&mut self, context: &mut Context<'_>, request: &Request) -> CommandResult {
        self.check_command(request)?;
        let checked = check(context, request, context.client.database).await?;
        self.claim_keys(context, &checked).await?;
        context.pin_time().await?;
        Box::pin(self.executor.run(context, request, &checked)).await?;
        self.has_written |= checked.usage.writes();
        Ok(())
    }

    fn check_command(&self, request: &Request) -> CommandResult {
        let name = request.argument(0);
        let reason = match table::find(name).map(|it| &COMMANDS[it]) {
            None if refusals::find(name).0 == refusals::UNKNOWN => {
                "Unknown Redis command called from script"
            }
            Some(it) if !it.signature.takes(request.count()) => {
                "Wrong number of args calling Redis command from script"
            }
            Some(it) if !is_for_scripts(it) => "This Redis command is not allowed from script",
            Some(it) if it.signature.usage.writes() && !self.may_write => {
                "Write commands are not allowed from read-only scripts."
            }
            _ => return Ok(()),
        };
        Err(CommandError::invalid(reason))
    }

    async fn claim_keys(&mut self, context: &Context<'_>, checked: &Checked) -> CommandResult {
        if checked.keys.iter().all(|it| self.declared.contains(it)) {
            return Ok(());
        }
        if self.site.scope_of(&checked.keys) == Scope::Global
            && context.caller.decides != Some(Scope::Global)
        {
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

fn is_for_scripts(command: &Command) -> bool {
    match command.signature.usage {
        Usage::Nothing => matches!(
            command.signature.name,
            "SELECT" | "PING" | "ECHO" | "TIME" | "INFO"
        ),
        Usage::Login | Usage::Subscription => false,
        usage => !usage.needs_script_grant() && !matches!(command.handler, Handler::Watch),
    }
}
