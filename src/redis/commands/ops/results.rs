//! Stores the result of SUNIONSTORE, ZRANGESTORE and the like.
//!
//! A large result cannot be written atomically, so a crash can interrupt it. The target key is
//! normally deleted first. If the target is also a source, however, repeating the command after a
//! crash could not restore its members. Such a target is therefore changed in place.

use std::collections::HashSet;
use std::ops::Range;

use super::edits::{self, PIECE_PARTS};
use super::removal::remove_seen;
use super::{answers, pops};
use crate::core::id::Key;
use crate::core::request::{ClientWrite, Edit, Expire, KeyQuery, RedisType};
use crate::redis::commands::call::Call;
use crate::redis::commands::context::{Context, WriteProgress, deletion};
use crate::redis::resp::error::{CommandError, CommandResult};

/// Replaces the content of the command's first key by `count` members. `label` returns the stored
/// name of the member at an index, and `edit` returns the edit that adds a range of members.
pub(crate) async fn store<'m>(
    context: &mut Context<'_>,
    call: Call<'_>,
    count: usize,
    label: impl Fn(usize) -> &'m str,
    edit: impl Fn(Range<usize>) -> Edit,
) -> CommandResult {
    let key = call.key();
    let is_source = call.keys[1..].contains(key);
    let kept = if count > PIECE_PARTS && is_source {
        answers::outline(context, key)
            .await?
            .filter(|it| edit(0..0).takes(it.kind))
    } else {
        None
    };
    let mut progress = WriteProgress::default();
    if kept.is_none() {
        // The result stems from the target's members, so other sites' further writes must stay.
        progress.record(if is_source && context.may_lack_writes_of(key) {
            Box::pin(remove_seen(context, key, None)).await?
        } else {
            context.write(deletion(key)).await?
        });
    }
    for piece in edits::pieces(
        count,
        |it| label(it).len(),
        context.port.limits.body_max_bytes / 4,
    ) {
        // In an evictable key, each write after the first requires that the key exists. If the key
        // is evicted in between, the remaining writes thus do not create a partial result.
        let must_exist = piece.start > 0 && context.port.evictable.contains(key);
        let outcome = edits::write(context, key, edit(piece), must_exist).await;
        progress.record(outcome.map_err(|it| progress.explain(it))?);
    }
    if let Some(head) = kept {
        Box::pin(retain(context, key, head.kind, (0..count).map(label)))
            .await
            .map_err(CommandError::after_some_writes)?;
        if head.deadline_ms.is_some() {
            context
                .try_write(ClientWrite::touch(key.clone(), Expire::Never))
                .await
                .map_err(CommandError::after_some_writes)?;
        }
    }
    context.out.integer(count);
    Ok(())
}

/// Removes all members of `key` except those whose stored names are in `labels`.
async fn retain(
    context: &mut Context<'_>,
    key: &Key,
    kind: RedisType,
    labels: impl ExactSizeIterator<Item = &str>,
) -> CommandResult {
    let mut wanted = HashSet::with_capacity(labels.len());
    for label in labels {
        wanted.insert(label);
        context.pace.spend(label.len()).await;
    }
    let mut after = None;
    loop {
        let query = KeyQuery::Page {
            after,
            limit: PIECE_PARTS,
            has_contents: false,
        };
        let Some(page) = answers::one(context, key, query).await? else {
            return Ok(());
        };
        let others = page
            .parts()
            .flatten()
            .map(|it| it.label)
            .filter(|it| !wanted.contains(it));
        pops::remove_all(context, key, kind, others).await?;
        after = answers::next_page(&page);
        if after.is_none() {
            return Ok(());
        }
    }
}
