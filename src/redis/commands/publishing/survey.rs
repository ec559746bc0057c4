//! PUBSUB, which answers for all nodes of the site.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::{check_grant, check_length};
use crate::core::wire::relay::SubscriptionQuery;
use crate::redis::commands::call::Call;
use crate::redis::commands::context::Context;
use crate::redis::commands::reasons;
use crate::redis::keyspace::glob::Pattern;
use crate::redis::pubsub::channels::Topic;
use crate::redis::resp::error::{CommandError, CommandResult, shown};
use crate::redis::resp::output::Aggregate;

/// The most channel names in one request to a peer. A larger request could push published messages
/// out of the bounded queue for that peer.
const NAMES_AT_ONCE: usize = 64;
const HELP: [&str; 3] = [
    "CHANNELS [PATTERN] lists the channels that have a subscriber in this site.",
    "NUMSUB [CHANNEL ...] counts the subscribers of each channel in this site.",
    "NUMPAT counts the patterns that have a subscriber in this site.",
];

pub(crate) async fn pubsub(context: &mut Context<'_>, call: Call<'_>) -> CommandResult {
    let subcommand = call.argument(1);
    match (&subcommand.to_ascii_uppercase()[..], call.request.count()) {
        (b"CHANNELS", 2) => channels(context, b"*").await,
        (b"CHANNELS", 3) => channels(context, call.argument(2)).await,
        (b"NUMSUB", _) => numsub(context, call).await,
        (b"NUMPAT", 2) => {
            context.client.check_any_grant()?;
            let patterns = ask_site(context, &SubscriptionQuery::Patterns).await?;
            context.out.integer(patterns.len());
            Ok(())
        }
        (b"HELP", 3..) if context.script.is_some() => Err(CommandError::arity("PUBSUB|HELP")),
        (b"HELP", _) => {
            context.out.begin(Aggregate::Array, HELP.len());
            for line in HELP {
                context.out.status(line);
            }
            Ok(())
        }
        (b"SHARDCHANNELS" | b"SHARDNUMSUB", _) => {
            Err(CommandError::unsupported(reasons::OTHER_CHANNELS))
        }
        (b"CHANNELS", _) => Err(CommandError::invalid(format!(
            "unknown subcommand or wrong number of arguments for '{}'. Try PUBSUB HELP.",
            shown(subcommand)
        ))),
        _ => Err(CommandError::invalid(format!(
            "unknown subcommand '{}'. Try PUBSUB HELP.",
            shown(subcommand)
        ))),
    }
}

async fn channels(context: &mut Context<'_>, pattern: &[u8]) -> CommandResult {
    check_length(pattern)?;
    check_grant(&context.client, Topic::Pattern, pattern)?;
    let pattern = Pattern::new(pattern)?;
    let query = SubscriptionQuery::Prefix(pattern.literal_start().into());
    let start = context.out.mark();
    let mut count = 0;
    for name in ask_site(context, &query).await?.into_keys() {
        let comparison = pattern.compare(&name)?;
        if comparison.is_match {
            count += 1;
            context.out.bulk(name)?;
        }
        context.pace.spend(comparison.steps).await;
    }
    context.out.enclose(start, Aggregate::Array, count);
    Ok(())
}

async fn numsub(context: &mut Context<'_>, call: Call<'_>) -> CommandResult {
    let mut rest = call.request.arguments(2);
    context.out.begin(Aggregate::Array, 2 * rest.len());
    while rest.len() > 0 {
        let names: Vec<_> = rest
            .by_ref()
            .take(NAMES_AT_ONCE)
            .map(Bytes::copy_from_slice)
            .collect();
        for name in &names {
            check_length(name)?;
            check_grant(&context.client, Topic::Channel, name)?;
        }
        let counts = ask_site(context, &SubscriptionQuery::Channels(names.clone())).await?;
        for name in names {
            context.pace.spend(name.len()).await;
            context.out.bulk(&name)?;
            context.out.integer(counts.get(&name).copied().unwrap_or(0));
        }
    }
    Ok(())
}

/// Returns the channels or patterns that `query` selects, each with its number of subscribers on
/// all nodes of the site.
async fn ask_site(
    context: &mut Context<'_>,
    query: &SubscriptionQuery,
) -> CommandResult<BTreeMap<Bytes, usize>> {
    let site = &context.port.site;
    let others = site.publisher.survey_elsewhere(query).await;
    let mut counts = site.channels.survey(query);
    for (name, count) in others.into_iter().flatten() {
        let sum = counts.entry(name).or_default();
        *sum = sum.saturating_add(count);
    }
    context
        .hold(counts.keys().map(|it| size_of::<Bytes>() + it.len()).sum())
        .await?;
    Ok(counts)
}
