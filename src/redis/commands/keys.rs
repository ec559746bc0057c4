//! The commands for named keys of any type.

pub(crate) mod expiry;
pub(crate) mod rename;
pub(crate) mod scans;
pub(crate) mod watch;

use std::collections::BTreeSet;

use super::call::Call;
use super::context::{Context, WriteProgress, deletion};
use super::ops::answers;
use super::ops::queries::{KeyFact, Query, ReplyForm};
use super::ops::removal::remove_seen;
use crate::core::request::batch::BATCH_MAX;
use crate::core::request::{ClientWrite, KeyQuery};
use crate::core::write::boxes::integer;
use crate::redis::resp::error::{CommandError, CommandResult, NOT_AN_INTEGER, SYNTAX};
use crate::redis::resp::request::is_word;

/// DEL. Of a key that its client has just read, it removes only what this site has.
pub(crate) async fn del(context: &mut Context<'_>, call: Call<'_>) -> CommandResult {
    let mut progress = WriteProgress::default();
    let is_complete = context.has_all_writes_of(call.keys);
    let mut seen = BTreeSet::new();
    let mut unread = Vec::new();
    for (index, key) in call.keys.iter().enumerate() {
        if call.keys.len() > 1 && !seen.insert(key) {
            continue;
        }
        if call.listed.binary_search(&index).is_ok() || context.collects(key) {
            let outcome = Box::pin(remove_seen(context, key, None)).await;
            progress.record(outcome.map_err(|it| progress.explain(it))?);
        } else {
            unread.push(key);
        }
    }
    let write = |key| plain_if_complete(deletion(key), is_complete);
    if let ([_], [key]) = (call.keys, &unread[..]) {
        progress.record(context.try_write(write(key)).await?.outcome);
    } else {
        let writes = unread.into_iter().map(write);
        context.write_all(writes, &mut progress).await?;
    }
    context.out.integer(progress.count);
    Ok(())
}

/// Turns a forced delete into an ordinary one if `is_complete`, which means that this node has all
/// writes of the key. Forcing is needed only to override writes that have not arrived. An ordinary
/// delete of an absent key writes nothing, which matters because job libraries send millions of
/// them.
fn plain_if_complete(mut write: ClientWrite, is_complete: bool) -> ClientWrite {
    write.options.force &= !is_complete;
    write
}

pub(crate) async fn exists(context: &mut Context<'_>, call: Call<'_>) -> CommandResult {
    if let [key] = call.keys {
        return Query::about(KeyFact::Exists).ask(context, key).await;
    }
    let mut count = 0;
    for keys in call.keys.chunks(BATCH_MAX) {
        count += Box::pin(answers::each(context, keys, &KeyQuery::Outline))
            .await?
            .iter()
            .flatten()
            .count();
    }
    context.out.integer(count);
    Ok(())
}

/// MEMORY USAGE. The option SAMPLES is checked and ignored, because the figure needs no samples.
pub(crate) fn memory(call: Call) -> CommandResult<Query> {
    if !is_word(call.argument(1), "USAGE") {
        return Err(CommandError::unsupported(
            "MEMORY has only USAGE; see `causet usage`",
        ));
    }
    let mut options = call.request.arguments(3);
    while let Some(option) = options.next() {
        let samples = options
            .next()
            .filter(|_| is_word(option, "SAMPLES"))
            .ok_or(SYNTAX)?;
        if integer(samples).ok_or(NOT_AN_INTEGER)? < 0 {
            return Err(SYNTAX);
        }
    }
    Ok(Query {
        request: KeyQuery::Memory,
        reply: ReplyForm::Fact(KeyFact::Memory),
    })
}
