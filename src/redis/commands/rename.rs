//! RENAME, which copies its key and then deletes it.

use std::sync::Arc;

use super::lifetime::Lifetime;
use super::{answers, edits, set};
use crate::core::id::Key;
use crate::core::request::{
    AnswerHead, AnswerPart, Change, ClientWrite, KeyQuery, PARTS_PER_STEP, RedisType,
};
use crate::core::write::Value;
use crate::core::write::boxes::box_field;
use crate::core::write::patch::{PARTS_MAX, Patch};
use crate::redis::call::{Call, Context, deletion};
use crate::redis::error::{CommandError, CommandResult, DAMAGED};
use crate::redis::stored;

pub(in crate::redis) async fn rename(context: &mut Context<'_>, call: Call<'_>) -> CommandResult {
    let source = call.key();
    let target = &call.keys[1];
    context.pin_time().await?;
    let answer = answers::one(context, source, KeyQuery::Memory).await?;
    let head = answer.ok_or(CommandError::invalid("no such key"))?.head;
    if target != source {
        if needs_patches(head, context.port.limits.body_max_bytes)
            && context.store.has_strings().await?
        {
            let vacate = Change::Vacate(head.number.unwrap_or(0) as u64);
            context
                .write(ClientWrite::new(target.clone(), vacate))
                .await?;
            if let Err(error) = copy_parts(context, source, target, head).await {
                // The source is still whole, and a fragment must not pass for its copy.
                let _ = context.write(deletion(target)).await;
                return Err(error.after_some_writes());
            }
        } else {
            copy_value(context, source, target).await?;
        }
        let deleted = context.write(deletion(source)).await;
        deleted.map_err(CommandError::after_some_writes)?;
    }
    context.out.ok();
    Ok(())
}

/// True if one PUT would exceed a step or `limit`, or leave a sorted set without its index.
fn needs_patches(head: AnswerHead, limit: usize) -> bool {
    match head.kind {
        RedisType::String => false,
        RedisType::SortedSet => true,
        RedisType::Hash | RedisType::Set => {
            head.len > PARTS_MAX || head.len > 0 && head.number > Some(limit / 2)
        }
    }
}

/// Copies by one PUT, so that a refusal leaves the target as it was.
async fn copy_value(context: &mut Context<'_>, source: &Key, target: &Key) -> CommandResult {
    let limit = context.port.limits.body_max_bytes;
    let state = context.read(source).await?;
    let mut value = state.value.ok_or(CommandError::Changed)?;
    let ttl_ms = Lifetime::left(state.ttl_ms).ttl_ms();
    if box_field(&value).is_some() {
        let has_strings = context.store.has_strings().await?;
        value = set::encode(
            &stored::string(&value)?,
            ttl_ms.is_some(),
            has_strings,
            limit,
        )
        .await?;
    } else if ttl_ms.is_none() {
        value = value.with_box(false);
    }
    if value.size() > limit {
        return Err(CommandError::too_large(limit));
    }
    let write = ClientWrite {
        ttl_ms,
        ..ClientWrite::put(target.clone(), value)
    };
    context.write(write).await.map(drop)
}

async fn copy_parts(
    context: &mut Context<'_>,
    source: &Key,
    target: &Key,
    head: AnswerHead,
) -> CommandResult {
    let ttl_ms = Lifetime::left(head.ttl_ms).ttl_ms();
    let mut after = None;
    loop {
        let query = KeyQuery::Page {
            after,
            limit: PARTS_PER_STEP,
            has_contents: true,
        };
        let page = answers::one(context, source, query).await?;
        let page = page
            .filter(|it| it.head.kind == head.kind)
            .ok_or(CommandError::Changed)?;
        let parts: Vec<_> = page.parts().flatten().collect();
        let size = |index: usize| parts[index].label.len() + parts[index].content.len();
        for piece in edits::pieces(parts.len(), size, context.port.limits.body_max_bytes / 2) {
            let patch = patch_of(head.kind, &parts[piece]).ok_or(DAMAGED)?;
            context
                .write(ClientWrite {
                    ttl_ms,
                    ..ClientWrite::patch(target.clone(), patch)
                })
                .await?;
        }
        after = answers::next_page(&page);
        if after.is_none() {
            return Ok(());
        }
    }
}

fn patch_of(kind: RedisType, parts: &[AnswerPart]) -> Option<Patch> {
    if kind == RedisType::Set {
        return Some(Patch::Members(
            parts.iter().map(|it| (it.label.into(), true)).collect(),
        ));
    }
    let field = |part: &AnswerPart| {
        let value = Value::new(str::from_utf8(part.content).ok()?)?;
        Some((Arc::from(part.label), Some(value)))
    };
    parts
        .iter()
        .map(field)
        .collect::<Option<_>>()
        .map(Patch::Fields)
}
