//! WATCH. A key's token is the same at every node, so it outlasts a change of the home.

use crate::core::id::Key;
use crate::core::request::{Answer, KeyQuery};
use crate::core::wire::forward::KvsOperation;
use crate::core::wire::relay::WatchedKey;
use crate::redis::commands::call::Call;
use crate::redis::commands::context::Context;
use crate::redis::resp::error::CommandResult;

pub(crate) async fn watch(context: &mut Context<'_>, call: Call<'_>) -> CommandResult {
    for key in call.keys.iter().cloned() {
        let token = token_of(context, &key).await?;
        context.watches.add(WatchedKey { key, token })?;
    }
    context.out.ok();
    Ok(())
}

/// The caller must have the turn at all keys.
pub(crate) async fn are_unchanged(
    context: &mut Context<'_>,
    watched: &[WatchedKey],
) -> CommandResult<bool> {
    for WatchedKey { key, token } in watched {
        if token_of(context, key).await? != *token {
            return Ok(false);
        }
    }
    Ok(true)
}

/// A touch keeps the read token, so the deadline counts too. Below level 4, a read lacks it.
async fn token_of(context: &mut Context<'_>, key: &Key) -> CommandResult<u64> {
    context.counts_lookups = false;
    if !context.store.has_strings().await? {
        return Ok(context.read(key).await?.token);
    }
    let query = KvsOperation::Query(key.clone(), KeyQuery::Outline.into());
    let state = context.read_by(&query).await?;
    let deadline_ms = state
        .value
        .and_then(|it| Answer::split(&it).next()?.head.deadline_ms);
    Ok(state.token ^ deadline_ms.unwrap_or(0))
}
