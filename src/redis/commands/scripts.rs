//! SCRIPT, and the arguments of EVAL and its variants.

use std::sync::Arc;

use super::call::Call;
use super::context::Context;
use crate::core::wire::relay::ScriptUse;
use crate::redis::lua::{
    Invocation, PoolRefusal, Precedence, SOURCE_MAX_BYTES, Script, ScriptEvent, ScriptHash,
};
use crate::redis::resp::error::{CommandError, CommandResult};
use crate::redis::resp::output::Aggregate;
use crate::redis::resp::request::is_word;
use crate::redis::scripts::Scripting;

pub(crate) async fn script(context: &mut Context<'_>, call: Call<'_>) -> CommandResult {
    let scripting = &context.port.site.scripting;
    let subcommand = call.argument(1).to_ascii_lowercase();
    match (&subcommand[..], call.request.count()) {
        (b"load", 3) => {
            let hash = load(scripting, call.argument(2)).await?;
            context.out.bulk(hex::encode(hash))?;
        }
        (b"exists", 3..) => {
            context
                .out
                .begin(Aggregate::Array, call.request.count() - 2);
            for hash in call.request.arguments(2) {
                context.pace.spend(hash.len()).await;
                context.out.flag(by_hash(scripting, hash).is_some());
            }
        }
        (b"flush", count) => {
            let is_mode = |it| is_word(it, "SYNC") || is_word(it, "ASYNC");
            if count > 3 || !call.request.arguments(2).all(is_mode) {
                return Err(CommandError::invalid(
                    "SCRIPT FLUSH only support SYNC|ASYNC option",
                ));
            }
            scripting.flush();
            context.out.ok();
        }
        (b"kill", 2) => {
            context.client.check_admin_grant()?;
            if !call.may_wait {
                return Err(CommandError::unsupported("send SCRIPT KILL without MULTI"));
            }
            if !scripting.kills.kill().await {
                return Err(CommandError::NotBusy);
            }
            context.out.ok();
        }
        _ => {
            return Err(CommandError::unsupported(
                "SCRIPT has only LOAD, EXISTS, FLUSH and KILL",
            ));
        }
    }
    Ok(())
}

async fn load(scripting: &Scripting, source: &[u8]) -> CommandResult<ScriptHash> {
    let script = by_source(source)?;
    if scripting.cache().get(&script.hash()).is_none() {
        let invocation = Invocation {
            script: script.clone(),
            keys: Vec::new(),
            arguments: Vec::new(),
            is_resp3: false,
            only_compiles: true,
        };
        let seat = scripting
            .pool
            .admit(&[script.hash()], Precedence::None)
            .await?;
        seat.protect();
        result_of(scripting.pool.start(invocation, &seat)?.next().await)?;
    }
    scripting.record(&script, ScriptUse::Loaded);
    Ok(script.hash())
}

/// Parses the arguments of EVALSHA if `usage` is [`ScriptUse::Called`], and otherwise those of
/// EVAL.
pub(crate) fn invocation(
    context: &Context,
    call: Call,
    usage: ScriptUse,
) -> CommandResult<Invocation> {
    let scripting = &context.port.site.scripting;
    let key_count = usize::try_from(call.integer(2)?)
        .map_err(|_| CommandError::invalid("Number of keys can't be negative"))?;
    if key_count != call.keys.len() {
        return Err(CommandError::invalid(
            "Number of keys can't be greater than number of args",
        ));
    }
    let mut arguments = call.request.arguments(3).map(<[u8]>::to_vec);
    Ok(Invocation {
        script: named_by(scripting, call.argument(1), usage)?,
        keys: arguments.by_ref().take(key_count).collect(),
        arguments: arguments.collect(),
        is_resp3: context.out.is_resp3,
        only_compiles: false,
    })
}

impl From<PoolRefusal> for CommandError {
    fn from(refusal: PoolRefusal) -> Self {
        Self::NoThread(refusal.to_string())
    }
}

/// Returns the reply of a script that has ended with `event`.
pub(crate) fn result_of(event: ScriptEvent) -> CommandResult<Vec<u8>> {
    match event {
        ScriptEvent::Done(reply) => Ok(reply),
        ScriptEvent::Invalid(text) => Err(CommandError::invalid(text)),
        ScriptEvent::Aborted(reason) => Err(CommandError::unsupported(reason)),
        ScriptEvent::Displaced => Err(CommandError::Restart),
        ScriptEvent::Overdue | ScriptEvent::Call { .. } => Err(CommandError::ScriptOverdue),
    }
}

/// Returns the script for the first argument of EVAL or EVALSHA.
pub(crate) fn named_by(
    scripting: &Scripting,
    argument: &[u8],
    usage: ScriptUse,
) -> CommandResult<Arc<Script>> {
    match usage {
        ScriptUse::Called => by_hash(scripting, argument).ok_or(CommandError::NoScript),
        _ => by_source(argument),
    }
}

/// Returns the hash for the first argument of EVAL or EVALSHA. An invalid argument gives a hash
/// that names no script.
pub(crate) fn hash_of(argument: &[u8], usage: ScriptUse) -> ScriptHash {
    let hash = match usage {
        ScriptUse::Called => parse_hash(argument),
        _ => by_source(argument).ok().map(|it| it.hash()),
    };
    hash.unwrap_or_default()
}

fn parse_hash(digits: &[u8]) -> Option<ScriptHash> {
    hex::FromHex::from_hex(digits).ok()
}

fn by_hash(scripting: &Scripting, digits: &[u8]) -> Option<Arc<Script>> {
    scripting.cache().get(&parse_hash(digits)?)
}

fn by_source(source: &[u8]) -> CommandResult<Arc<Script>> {
    let limit = SOURCE_MAX_BYTES;
    if source.len() > limit {
        return Err(CommandError::unsupported(format!(
            "the script exceeds {limit} bytes"
        )));
    }
    Ok(Script::new(source).into())
}
