//! WATCH. A watched key's token combines the key's state with its *stamp*, a mark at the home that
//! any change removes.
//!
//! The state reveals an expiry, and a write that has not passed the home. The stamp reveals a
//! change that was undone. No other node has the stamp, so a transaction fails after a change of
//! the home.

use crate::core::id::Key;
use crate::core::request::{Answer, KeyQuery};
use crate::core::wire::forward::KvsOperation;
use crate::core::wire::relay::WatchedKey;
use crate::redis::commands::call::Call;
use crate::redis::commands::context::Context;
use crate::redis::resp::error::CommandResult;

pub(crate) async fn watch(context: &mut Context<'_>, call: Call<'_>) -> CommandResult {
    for key in call.keys.iter().cloned() {
        let token = token_of(context, &key, true).await?.unwrap_or_default();
        context.watches.add(WatchedKey { key, token })?;
    }
    context.out.ok();
    Ok(())
}

/// True if no watched key has changed. The caller must hold the locks on all of them.
pub(crate) async fn are_unchanged(
    context: &mut Context<'_>,
    watched: &[WatchedKey],
) -> CommandResult<bool> {
    for WatchedKey { key, token } in watched {
        if token_of(context, key, false).await? != Some(*token) {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Returns the watched keys for an owner that runs their transaction. That owner checks only their
/// states, so the stamps are taken out of the tokens. If a stamp has gone, its token fits no state.
/// The caller must hold the locks on all keys.
pub(crate) fn for_owner(context: &Context) -> Vec<WatchedKey> {
    let mut watched = context.watches.to_vec();
    for WatchedKey { key, token } in &mut watched {
        *token ^= foreign_stamp(context, key, false).unwrap_or_default();
    }
    watched
}

/// Returns the present token of `key`. With `watches`, a key without a stamp gets one; otherwise
/// the result is then `None`.
async fn token_of(
    context: &mut Context<'_>,
    key: &Key,
    watches: bool,
) -> CommandResult<Option<u64>> {
    // The read comes first, because it waits for the writes that the stamp must show.
    let state = state_of(context, key).await?;
    let node = context.store.handle();
    let topology = node.topology();
    let stamp = if context.home.is_some() {
        Some(0)
    } else if topology.owns(topology.map.shard_of(key)) {
        node.watch_stamp(key.clone(), watches).await?
    } else {
        foreign_stamp(context, key, watches)
    };
    Ok(stamp.map(|it| it ^ state))
}

fn foreign_stamp(context: &Context, key: &Key, watches: bool) -> Option<u64> {
    let site = context.port.site.as_ref()?;
    let scope = site.roles.home_of([key]).scope();
    let tenure = site.handle.read(|view, _| view.homes.tenure(scope));
    site.foreign_watches.stamp(key, watches, tenure)
}

/// Returns a number for the key's state: its read token combined with its deadline, because a
/// change of the deadline alone keeps the read token. Below level 4, a read does not report the
/// deadline.
async fn state_of(context: &mut Context<'_>, key: &Key) -> CommandResult<u64> {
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
