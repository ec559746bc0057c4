//! PUBLISH, and the commands that subscribe. For access control, a channel C is treated as the key
//! `redis/channels/C`.

pub(crate) mod deferral;
mod delivery;
pub(super) mod survey;

use super::call::Call;
use super::context::Context;
use crate::core::write::label::escape;
use crate::redis::keyspace::glob::Pattern;
use crate::redis::keyspace::names::without_unfinished_character;
use crate::redis::pubsub::channels::{Channels, NAME_MAX_BYTES, SWITCH_MASTER, Subscriber, Topic};
use crate::redis::pubsub::publisher::{COUNT_TIME, Message};
use crate::redis::resp::error::{CommandError, CommandResult};
use crate::redis::resp::output::{Aggregate, Output};
use crate::redis::state::client::ClientState;
use crate::redis::state::usage::Usage;

const GRANT_ROOT: &str = "redis/channels/";

/// The channels to which Sentinel clients subscribe. Subscribing needs no grant, because no client
/// can publish on them.
const SENTINEL_CHANNELS: [&[u8]; 4] = [
    SWITCH_MASTER,
    b"+sentinel",
    b"+slave-reconf-done",
    b"+replica-reconf-done",
];

pub(crate) async fn publish(context: &mut Context<'_>, call: Call<'_>) -> CommandResult {
    if deferral::applies(context) {
        let message = checked_message(context, call)?;
        let count = Box::pin(deferral::defer(context, message)).await?;
        context.out.integer(count);
    } else {
        publish_some(context, &[call]).await?;
        context.note_effect();
    }
    Ok(())
}

/// Publishes the first messages of `calls` in one step, and returns how many it has published.
/// After an error, nothing was published.
pub(crate) async fn publish_some(
    context: &mut Context<'_>,
    calls: &[Call<'_>],
) -> CommandResult<usize> {
    let messages: Vec<_> = calls
        .iter()
        .map(|it| checked_message(context, *it))
        .collect::<CommandResult<_>>()?;
    let counts = delivery::send_burst(context, messages.into_iter(), COUNT_TIME).await?;
    for count in &counts {
        context.out.integer(*count);
    }
    Ok(counts.len())
}

pub(crate) fn checked_message<'c>(context: &Context, call: Call<'c>) -> CommandResult<Message<'c>> {
    let site = &context.port.site;
    let channel = call.argument(1);
    let payload = call.argument(2);
    check_length(channel)?;
    context
        .client
        .check_grants(Usage::Write, &grant_name(channel))?;
    if SENTINEL_CHANNELS.contains(&channel) {
        return Err(CommandError::unsupported(
            "only the nodes publish on the channels of Sentinel",
        ));
    }
    let limit = site.publisher.message_max_bytes();
    if payload.len() > limit {
        return Err(CommandError::unsupported(format!(
            "the message exceeds {limit} bytes (1/16 of --bodies-max-bytes)"
        )));
    }
    Ok(Message { channel, payload })
}

pub(crate) async fn subscribe(
    context: &mut Context<'_>,
    call: Call<'_>,
    topic: Topic,
) -> CommandResult {
    for name in call.request.arguments(1) {
        context.pace.spend(name.len()).await;
        check_length(name)?;
        check_grant(&context.client, topic, name)?;
        if names_keyspace_events(name) {
            return Err(CommandError::unsupported(
                "there are no keyspace notifications; poll, or watch the keys over HTTP",
            ));
        }
    }
    let channels = channels_of(context);
    let subscriber = context
        .subscriber
        .get_or_insert_with(|| channels.new_subscriber());
    let mut added = Vec::new();
    let result = call.request.arguments(1).try_for_each(|name| {
        added.extend(subscriber.add(topic, name)?.then_some(name));
        confirm(&mut context.out, call, Some(name), subscriber.count())
    });
    if result.is_err() {
        for name in added {
            subscriber.remove(topic, name);
        }
        context.subscriber.take_if(|it| it.count() == 0);
    }
    result
}

#[expect(clippy::unnecessary_wraps, reason = "the signature of a handler")]
pub(crate) fn unsubscribe(context: &mut Context, call: Call, topic: Topic) -> CommandResult {
    let channels = channels_of(context);
    let subscriber = context
        .subscriber
        .get_or_insert_with(|| channels.new_subscriber());
    if leave(subscriber, &mut context.out, call, topic).is_err() {
        subscriber.close_as_slow();
    }
    context
        .subscriber
        .take_if(|it| it.count() == 0 && !it.mailbox.is_closed());
    Ok(())
}

/// True for a channel or a pattern of `__keyspace@…` or `__keyevent@…`.
fn names_keyspace_events(name: &[u8]) -> bool {
    const STARTS: [&str; 11] = [
        "__keyspace",
        "__keyevent",
        "__key*",
        "__key?",
        "__key[",
        "__*__:",
        "__*@",
        "*__keyspace",
        "*__keyevent",
        "*keyspace",
        "*keyevent",
    ];
    STARTS.iter().any(|it| name.starts_with(it.as_bytes()))
}

fn channels_of<'a>(context: &Context<'a>) -> &'a Channels {
    let site = &context.port.site;
    if context.client.is_at_sentinel {
        &site.sentinel_channels
    } else {
        &site.channels
    }
}

fn leave(subscriber: &mut Subscriber, out: &mut Output, call: Call, topic: Topic) -> CommandResult {
    let names: Vec<Vec<u8>> = match call.request.count() {
        1 => subscriber.names(topic).iter().cloned().collect(),
        _ => call.request.arguments(1).map(<[u8]>::to_vec).collect(),
    };
    for name in &names {
        subscriber.remove(topic, name);
        // The queued messages are written first, because none may follow the confirmation that the
        // subscription has ended.
        let mut backlog = subscriber.mailbox.bytes();
        out.reserve(backlog)?;
        while backlog > 0 && !subscriber.mailbox.is_closed() {
            backlog = backlog.saturating_sub(subscriber.mailbox.take_portion(out));
        }
        if subscriber.mailbox.is_closed() {
            return Ok(());
        }
        confirm(out, call, Some(name), subscriber.count())?;
    }
    if names.is_empty() {
        confirm(out, call, None, subscriber.count())?;
    }
    Ok(())
}

fn confirm(out: &mut Output, call: Call, name: Option<&[u8]>, count: usize) -> CommandResult {
    out.begin(Aggregate::Push, 3);
    out.bulk(call.name.to_ascii_lowercase())?;
    out.bulk_or_null(name)?;
    out.integer(count);
    Ok(())
}

/// Checks all subscriptions again if the client's grants have changed.
pub(crate) fn review_grants(context: &mut Context) -> CommandResult {
    context.client.check_token(context.port)?;
    if std::mem::take(&mut context.client.has_new_token)
        && let Some(subscriber) = &context.subscriber
    {
        for topic in [Topic::Channel, Topic::Pattern] {
            for name in subscriber.names(topic) {
                check_grant(&context.client, topic, name)?;
            }
        }
    }
    Ok(())
}

fn check_grant(client: &ClientState, topic: Topic, name: &[u8]) -> CommandResult {
    let start = match topic {
        _ if client.is_at_sentinel => return Ok(()),
        Topic::Channel if SENTINEL_CHANNELS.contains(&name) => return Ok(()),
        Topic::Channel => grant_name(name),
        Topic::Pattern => grant_name(without_unfinished_character(
            &Pattern::new(name)?.literal_start(),
        )),
    };
    client.check_grants(Usage::Read, &start)
}

fn grant_name(channel: &[u8]) -> String {
    [GRANT_ROOT, &escape(channel)].concat()
}

fn check_length(name: &[u8]) -> CommandResult {
    if name.len() > NAME_MAX_BYTES {
        return Err(CommandError::unsupported(format!(
            "the name of a channel or pattern exceeds {NAME_MAX_BYTES} bytes"
        )));
    }
    Ok(())
}
