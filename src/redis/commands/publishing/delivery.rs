//! Sends published messages that have passed their checks to this node's subscribers and to its
//! peers.

use std::time::Duration;

use crate::redis::commands::context::Context;
use crate::redis::pubsub::publisher::Message;
use crate::redis::resp::error::CommandResult;
use crate::redis::state::pace::STEP_WORK;

/// The most bytes and messages in one batch. After each batch, the publisher waits for the site's
/// other nodes, which keeps the queues for those nodes short.
const BURST_BYTES: usize = 16 << 10;
const BURST_MESSAGES: usize = 64;

/// Publishes the first messages of `all` in one step, so that each subscriber gets them in one
/// write. Returns the number of recipients of each message. After an error, nothing was published.
pub(super) async fn send_burst<'m>(
    context: &mut Context<'_>,
    all: impl Iterator<Item = Message<'m>>,
    patience: Duration,
) -> CommandResult<Vec<usize>> {
    let site = &context.port.site;
    let (subscribers, _) = site.channels.size();
    let mut messages = Vec::new();
    let mut work = 0;
    let mut bytes = 0;
    for message in all.take(BURST_MESSAGES) {
        messages.push(message);
        work += site.channels.work(message.channel, &[], subscribers);
        bytes += message.channel.len() + message.payload.len();
        if work >= STEP_WORK || bytes >= BURST_BYTES {
            break;
        }
    }
    // The writes of an open span cannot be confirmed yet. A group publishes from within its span
    // only if its messages exceed their memory limit.
    if context.caller.span().is_none() {
        Box::pin(context.await_copies()).await?;
    }
    let metadata = context
        .store
        .available_part(context.store.metadata())
        .await?;
    let deliver_here = |it: &Message| site.channels.deliver(it.channel, it.payload);
    let counts = site
        .publisher
        .publish(&messages, &metadata, patience, deliver_here)
        .await;
    for (message, count) in messages.iter().zip(&counts) {
        // This may yield, so that subscribers on the same thread can keep up with a pipeline of
        // PUBLISH commands.
        context
            .pace
            .spend(site.channels.work(message.channel, message.payload, *count))
            .await;
    }
    Ok(counts)
}
