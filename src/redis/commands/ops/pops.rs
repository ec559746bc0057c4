//! Removes the members that a query has found. Two sites can each pop the same member.

use std::sync::Arc;

use super::edits;
use crate::core::id::Key;
use crate::core::request::{Answer, Edit, PARTS_PER_STEP, RedisType};
use crate::redis::commands::call::Call;
use crate::redis::commands::context::{Context, WriteProgress};
use crate::redis::resp::error::{CommandResult, SYNTAX};

/// Parses the number of members that may follow the key.
pub(crate) fn optional_count(call: Call) -> CommandResult<Option<usize>> {
    match call.request.count() {
        2 => Ok(None),
        3 => call
            .count(2, 0, "value is out of range, must be positive")
            .map(Some),
        _ => Err(SYNTAX),
    }
}

/// The caller writes its reply first, because a command that finds no room for it starts again.
pub(crate) async fn remove(
    context: &mut Context<'_>,
    key: &Key,
    answer: Option<Answer>,
) -> CommandResult {
    let Some(answer) = answer else {
        return Ok(());
    };
    remove_all(
        context,
        key,
        answer.head.kind,
        answer.parts().flatten().map(|it| it.label),
    )
    .await
}

pub(super) async fn remove_all(
    context: &mut Context<'_>,
    key: &Key,
    kind: RedisType,
    labels: impl Iterator<Item = &str>,
) -> CommandResult {
    let mut progress = WriteProgress::default();
    let mut parts = labels.peekable();
    while parts.peek().is_some() {
        let labels: Vec<Arc<str>> = parts.by_ref().take(PARTS_PER_STEP).map(Arc::from).collect();
        for piece in edits::pieces(
            labels.len(),
            |it| labels[it].len(),
            context.port.limits.body_max_bytes / 4,
        ) {
            let edit = Edit::Remove(kind, labels[piece].to_vec());
            let outcome = edits::write(context, key, edit, false).await;
            progress.record(outcome.map_err(|it| progress.explain(it))?);
        }
    }
    Ok(())
}
