//! The commands that set up a connection, and those that carry causality between nodes.

use std::time::Duration;

use super::call::{Call, Outcome, ReplicaWait};
use super::connections;
use super::context::Context;
use super::server::REDIS_VERSION;
use crate::core::id::timestamp::Timestamp;
use crate::core::metadata::Metadata;
use crate::core::redis::home::Scope;
use crate::core::write::boxes::integer;
use crate::redis::keyspace::names::Database;
use crate::redis::resp::error::{CommandError, CommandResult, SYNTAX, shown};
use crate::redis::resp::output::Aggregate;
use crate::redis::resp::request::is_word;
use crate::time::{SystemClock, WallClock};

const NAME_MAX_BYTES: usize = 1_024;

/// The size limit of the causal token in CAUSET.AWAIT. Genuine tokens are far shorter. The limit is
/// needed because all later commands of this node carry the token's dependencies.
const TOKEN_MAX_BYTES: usize = 32 << 10;

pub(crate) fn hello(context: &mut Context, call: Call) -> CommandResult {
    let mut arguments = call.request.arguments(1);
    let is_resp3 = match arguments.next().map(integer) {
        None => context.out.is_resp3,
        Some(Some(version @ (2 | 3))) => version == 3,
        Some(Some(_)) => return Err(CommandError::NoProtocol),
        Some(None) => {
            return Err(CommandError::invalid(
                "Protocol version is not an integer or out of range",
            ));
        }
    };
    let mut login = None;
    let mut name = None;
    while let Some(option) = arguments.next() {
        if is_word(option, "AUTH") && arguments.len() >= 2 {
            login = arguments.next().zip(arguments.next());
        } else if is_word(option, "SETNAME") && arguments.len() >= 1 {
            name = arguments.next();
        } else {
            return Err(CommandError::invalid(format!(
                "Syntax error in HELLO option '{}'",
                shown(option)
            )));
        }
    }
    if let Some((user, password)) = login {
        context.client.log_in(Some(user), password, context.port)?;
    }
    context.client.check_token(context.port)?;
    if let Some(name) = name {
        set_name(context, name)?;
    }
    context.out.is_resp3 = is_resp3;
    describe_connection(context)
}

fn describe_connection(context: &mut Context) -> CommandResult {
    let out = &mut context.out;
    let kind: &[_] = if context.client.is_at_sentinel {
        &["mode", "sentinel"]
    } else {
        &["mode", "standalone", "role", "master"]
    };
    out.begin(Aggregate::Map, 5 + kind.len() / 2);
    for text in ["server", "causet", "version", REDIS_VERSION, "proto"] {
        out.bulk(text)?;
    }
    out.integer(if out.is_resp3 { 3 } else { 2 });
    out.bulk("id")?;
    out.integer(context.client.id);
    for text in kind.iter().chain(&["modules"]) {
        out.bulk(text)?;
    }
    out.begin(Aggregate::Array, 0);
    Ok(())
}

pub(crate) fn auth(context: &mut Context, call: Call) -> CommandResult {
    let count = call.request.count();
    if count > 3 {
        return Err(SYNTAX);
    }
    let user = (count == 3).then(|| call.argument(1));
    (context.client).log_in(user, call.argument(count - 1), context.port)?;
    context.out.ok();
    Ok(())
}

pub(crate) fn select(context: &mut Context, call: Call) -> CommandResult {
    let database = Database::new(call.integer(1)?);
    context.client.database = database.ok_or(CommandError::invalid("DB index is out of range"))?;
    context.out.ok();
    Ok(())
}

pub(crate) async fn client(context: &mut Context<'_>, call: Call<'_>) -> CommandResult {
    let subcommand = shown(call.argument(1)).to_string().to_ascii_uppercase();
    match (subcommand.as_str(), call.request.count()) {
        ("ID", 2) => context.out.integer(context.client.id),
        ("GETNAME", 2) => context
            .out
            .bulk_or_null(Some(&context.client.name).filter(|it| !it.is_empty()))?,
        ("SETNAME", 3) => {
            set_name(context, call.argument(2))?;
            context.out.ok();
        }
        ("SETINFO", 4) => context.out.ok(),
        ("INFO", _) => connections::info(context).await?,
        ("LIST", _) => connections::list(context, call).await?,
        ("KILL", _) => connections::kill(context, call).await?,
        // Clients probe for this subcommand when they connect. Redis 7 lacks it too, so the client
        // gets an ordinary error, which raises no warning.
        ("MAINT_NOTIFICATIONS", _) => {
            return Err(CommandError::invalid(
                "unknown subcommand 'MAINT_NOTIFICATIONS'. Try CLIENT HELP.",
            ));
        }
        _ => {
            return Err(CommandError::unsupported(
                "CLIENT has only SETNAME, GETNAME, SETINFO, ID, INFO, LIST and KILL",
            ));
        }
    }
    Ok(())
}

fn set_name(context: &mut Context, name: &[u8]) -> CommandResult {
    if name.len() > NAME_MAX_BYTES {
        return Err(CommandError::unsupported(format!(
            "the name exceeds {NAME_MAX_BYTES} bytes"
        )));
    }
    if !name.iter().all(u8::is_ascii_graphic) {
        return Err(CommandError::invalid(
            "Client names cannot contain spaces, newlines or special characters.",
        ));
    }
    context.client.name = name.to_vec();
    Ok(())
}

pub(crate) fn echo(context: &mut Context, call: Call) -> CommandResult {
    context.out.bulk(call.argument(1))
}

/// PING. It fails in the same cases as `GET /ready`, so that a load balancer can use it as a health
/// check.
pub(crate) async fn ping(context: &mut Context<'_>, call: Call<'_>) -> CommandResult {
    context.store.check_ready().await?;
    match call.request.count() {
        1 | 2 if context.only_listens() => {
            context.out.begin(Aggregate::Array, 2);
            context.out.bulk("pong")?;
            context
                .out
                .bulk(call.request.arguments(1).next().unwrap_or_default())?;
        }
        1 => context.out.status("PONG"),
        2 => echo(context, call)?,
        _ => return Err(CommandError::arity(call.name)),
    }
    Ok(())
}

pub(crate) fn token(context: &mut Context, _: Call) -> CommandResult {
    context.client.check_any_grant()?;
    context.out.bulk(context.store.metadata().to_json())
}

pub(crate) async fn await_token(
    context: &mut Context<'_>,
    call: Call<'_>,
) -> CommandResult<Outcome> {
    context.client.check_any_grant()?;
    let text = Some(call.argument(1)).filter(|it| it.len() <= TOKEN_MAX_BYTES);
    let token = text.and_then(|it| Metadata::from_json(str::from_utf8(it).ok()?).ok());
    let token = token.ok_or(CommandError::invalid(
        "expected a reply of CAUSET.TOKEN, or causal metadata",
    ))?;
    let wait_ms = timeout_ms(call.integer(2)?)?;
    let wait_ms = if call.may_wait { wait_ms } else { 0 };
    let _blocked = context.port.statistics.blocked.hold();
    let now = Timestamp::from_ms(SystemClock.now_ms());
    let home = context.port.site.handle.view.get().homes.home(Scope::Site);
    if !context.store.adopt_for(home, token, wait_ms, now).await? {
        return Err(CommandError::LostWrites);
    }
    context.out.ok();
    Ok(Outcome::AdoptedMetadata)
}

pub(crate) async fn wait(context: &mut Context<'_>, call: Call<'_>) -> CommandResult<Outcome> {
    context.client.check_any_grant()?;
    let wanted = usize::try_from(call.integer(1)?).unwrap_or(0);
    let malformed = CommandError::invalid("timeout is not an integer or out of range");
    let limit_ms = timeout_ms(integer(call.argument(2)).ok_or(malformed)?)?;
    if wanted == 0 || !call.may_wait {
        let mut count = context.store.replicas_of(&context.caller);
        count.poll().await;
        context.out.integer(count.replicas());
        return Ok(Outcome::Replied);
    }
    let limit = if limit_ms == 0 {
        Duration::MAX
    } else {
        Duration::from_millis(limit_ms)
    };
    Ok(Outcome::AwaitsReplicas(ReplicaWait { wanted, limit }))
}

fn timeout_ms(number: i64) -> CommandResult<u64> {
    u64::try_from(number).map_err(|_| CommandError::invalid("timeout is negative"))
}
