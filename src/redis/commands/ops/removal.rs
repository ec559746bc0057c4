//! Deletes a key that its client has read, without harm to the writes that it has not (ADR 71).
//!
//! A client that collects counts or elements reads a key and removes it in one atomic step. On one
//! Redis, nothing can come between the two. Here another site's writes may still be on their way,
//! so the removal must spare them.

use crate::core::id::Key;
use crate::core::request::{ClientWrite, Edit, KeyOutcome};
use crate::redis::commands::context::Context;
use crate::redis::resp::error::{CommandError, CommandResult};

/// Removes what the key's owner has of `key`. With `token`, fails with [`CommandError::Changed`]
/// unless the key is still as it was read. Returns the outcome of the last write.
pub(crate) async fn remove_seen(
    context: &mut Context<'_>,
    key: &Key,
    token: Option<u64>,
) -> CommandResult<KeyOutcome> {
    let write = ClientWrite::edit(key.clone(), Edit::Empty);
    let first = ClientWrite {
        if_unchanged: token,
        ..write.clone()
    };
    let mut outcome = context.try_write(first).await?.outcome;
    // A dry run removes nothing, so it would never reach the key's end.
    while outcome == KeyOutcome::Edited(0) && !context.caller.is_on_trial() {
        let next = context.try_write(write.clone()).await;
        outcome = match next.map_err(CommandError::after_some_writes)?.outcome {
            KeyOutcome::Absent => KeyOutcome::Deleted,
            other => other,
        };
    }
    Ok(outcome)
}
