//! The commands with which clients learn about their server.

pub(crate) mod info;
pub(crate) mod sentinel;
pub(crate) mod slow_log;

use super::call::Call;
use super::context::Context;
use super::signature::{KeyPlaces, Signature};
use crate::redis::keyspace::glob::Pattern;
use crate::redis::keyspace::names::Database;
use crate::redis::resp::error::{CommandError, CommandResult};
use crate::redis::resp::output::{Aggregate, Output};
use crate::redis::resp::request::is_word;
use crate::redis::state::slow_log::SlowLog;
use crate::redis::state::usage::Usage;
use crate::time::SystemClock;

/// The Redis version that this server reports. Client libraries choose their commands by this
/// version.
pub(crate) const REDIS_VERSION: &str = "7.0.0";

pub(crate) fn time(context: &mut Context, _: Call) -> CommandResult {
    let times = &context.port.times;
    let clock_us = SystemClock::now_us();
    let now_us = match context.script.as_mut().zip(context.caller.local_time()) {
        // A script sees one fixed time from start to end. TIME returns the millisecond of that
        // time, because the TTLs that the script sets count from it.
        Some((script, pinned)) => *script
            .time_us
            .get_or_insert_with(|| times.next(pinned.ms() * 1_000 + clock_us % 1_000)),
        None => times.next(clock_us),
    };
    context.out.begin(Aggregate::Array, 2);
    context.out.bulk((now_us / 1_000_000).to_string())?;
    context.out.bulk((now_us % 1_000_000).to_string())
}

/// Returns the `maxmemory-policy` that describes how keys of the selected database are evicted.
pub(crate) fn eviction_policy(context: &Context) -> &'static str {
    let database = context.client.database.prefix(b"");
    if context.port.evictable.overlaps(&database) {
        "allkeys-lru"
    } else {
        "noeviction"
    }
}

/// Refuses the commands of Redis Cluster. Clients that detect the kind of their server look for the
/// text of this error.
pub(crate) fn cluster(_: &mut Context, _: Call) -> CommandResult {
    Err(CommandError::invalid(
        "This instance has cluster support disabled",
    ))
}

pub(crate) async fn config(context: &mut Context<'_>, call: Call<'_>) -> CommandResult {
    if !is_word(call.argument(1), "GET") {
        return Err(CommandError::unsupported(
            "CONFIG has only GET; a node's settings are its flags",
        ));
    }
    let port = context.port;
    let settings = [
        ("appendonly", if port.has_directory { "yes" } else { "no" }),
        ("databases", &Database::COUNT.to_string()),
        ("maxclients", &port.limits.connections_max.to_string()),
        ("maxmemory", &port.limits.store_max_bytes.to_string()),
        ("maxmemory-policy", eviction_policy(context)),
        ("notify-keyspace-events", ""),
        ("save", ""),
        (
            "slowlog-log-slower-than",
            &(port.limits.redis_slow_ms * 1_000).to_string(),
        ),
        ("slowlog-max-len", &SlowLog::LENGTH_MAX.to_string()),
        ("timeout", "0"),
    ];
    let start = context.out.mark();
    let mut count = 0;
    for (name, value) in settings {
        for pattern in call.request.arguments(2) {
            context.pace.spend(pattern.len()).await;
            if Pattern::new(&pattern.to_ascii_lowercase())?
                .compare(name.as_bytes())?
                .is_match
            {
                count += 1;
                context.out.bulk(name)?;
                context.out.bulk(value)?;
                break;
            }
        }
    }
    context.out.enclose(start, Aggregate::Map, count);
    Ok(())
}

pub(crate) async fn command(context: &mut Context<'_>, call: Call<'_>) -> CommandResult {
    let all = context.signatures;
    let out = &mut context.out;
    let mut arguments = call.request.arguments(1);
    let subcommand = arguments.next().unwrap_or(b"INFO").to_ascii_uppercase();
    match (&subcommand[..], arguments.len()) {
        (b"COUNT", 0) => out.integer(all.len()),
        (b"DOCS", _) => out.begin(Aggregate::Map, 0),
        (b"LIST", 0) => {
            out.begin(Aggregate::Array, all.len());
            all.iter()
                .try_for_each(|it| out.bulk(it.name.to_ascii_lowercase()))?;
        }
        (b"INFO", 0) => {
            out.begin(Aggregate::Array, all.len());
            all.iter().try_for_each(|it| describe(out, it))?;
        }
        (b"INFO", count) => {
            out.begin(Aggregate::Array, count);
            for name in arguments {
                context.pace.spend(all.len()).await;
                match all.iter().find(|it| is_word(name, it.name)) {
                    Some(signature) => describe(out, signature)?,
                    None => out.null(),
                }
            }
        }
        _ => {
            return Err(CommandError::unsupported(
                "COMMAND has only COUNT, DOCS, INFO and LIST, without filters",
            ));
        }
    }
    Ok(())
}

fn describe(out: &mut Output, signature: &Signature) -> CommandResult {
    out.begin(Aggregate::Array, 10);
    out.bulk(signature.name.to_ascii_lowercase())?;
    out.integer(signature.arity);
    out.begin(Aggregate::Set, 1);
    out.status(match signature.usage {
        Usage::Login => "no_auth",
        Usage::Nothing | Usage::History => "fast",
        Usage::Subscription => "pubsub",
        Usage::Script | Usage::ScriptCache => "noscript",
        Usage::Read | Usage::Combine | Usage::ReadScript => "readonly",
        _ => "write",
    });
    let first_last_and_step = match signature.keys {
        KeyPlaces::Keyless
        | KeyPlaces::AfterUsage
        | KeyPlaces::Counted
        | KeyPlaces::Sources
        | KeyPlaces::Streams => [0, 0, 0],
        KeyPlaces::First | KeyPlaces::Moved | KeyPlaces::TargetAndSources => [1, 1, 1],
        KeyPlaces::FirstTwo | KeyPlaces::Copied => [1, 2, 1],
        KeyPlaces::FromSecond => [2, -1, 1],
        KeyPlaces::Each => [1, (signature.arity - 1).max(-1), 1],
        KeyPlaces::Pairs => [1, -1, 2],
        KeyPlaces::BeforeTimeout => [1, -2, 1],
    };
    for number in first_last_and_step {
        out.integer(number);
    }
    // Four empty sets stand for the command's categories, tips, key specifications and subcommands.
    for _ in 0..4 {
        out.begin(Aggregate::Set, 0);
    }
    Ok(())
}
