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
use crate::core::batch::BATCH_MAX;
use crate::core::request::KeyQuery;
use crate::core::write::boxes::integer;
use crate::redis::resp::error::{CommandError, CommandResult, NOT_AN_INTEGER, SYNTAX};
use crate::redis::resp::request::is_word;

pub(crate) async fn del(context: &mut Context<'_>, call: Call<'_>) -> CommandResult {
    let mut progress = WriteProgress::default();
    if let [key] = call.keys {
        progress.record(context.write(deletion(key)).await?);
    } else {
        let mut seen = BTreeSet::new();
        let distinct = call.keys.iter().filter(|key| seen.insert(*key));
        context
            .write_all(distinct.map(deletion), &mut progress)
            .await?;
    }
    context.out.integer(progress.count);
    Ok(())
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

/// MEMORY USAGE, whose figure needs no samples.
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
