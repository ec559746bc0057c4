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
use crate::core::request::batch::BATCH_MAX;
use crate::core::request::{ClientWrite, Edit, KeyQuery};
use crate::core::write::boxes::integer;
use crate::redis::resp::error::{CommandError, CommandResult, NOT_AN_INTEGER, SYNTAX};
use crate::redis::resp::request::is_word;

pub(crate) async fn del(context: &mut Context<'_>, call: Call<'_>) -> CommandResult {
    let mut progress = WriteProgress::default();
    let is_complete = context.has_all_writes_of(call.keys);
    if call.keys.len() == 1 {
        let write = plain_if_complete(removal(call, 0), is_complete);
        progress.record(context.try_write(write).await?.outcome);
    } else {
        let mut seen = BTreeSet::new();
        let distinct = (0..call.keys.len()).filter(|it| seen.insert(&call.keys[*it]));
        let writes = distinct.map(|it| plain_if_complete(removal(call, it), is_complete));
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

/// Returns the write that deletes the key at `index` of a DEL. If the client has just read that
/// key's members, the write removes only the known members.
pub(super) fn removal(call: Call, index: usize) -> ClientWrite {
    let key = &call.keys[index];
    match call.listed.binary_search(&index) {
        Ok(_) => ClientWrite::edit(key.clone(), Edit::Empty),
        Err(_) => deletion(key),
    }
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
