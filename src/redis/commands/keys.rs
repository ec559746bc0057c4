//! The commands for named keys of any type.

use std::collections::BTreeSet;

use super::lifetime::Lifetime;
use super::set;
use crate::core::request::ClientWrite;
use crate::core::write::boxes::box_field;
use crate::redis::call::{Call, Context, WriteProgress, deletion};
use crate::redis::error::{CommandError, CommandResult};
use crate::redis::stored::{self, RedisType};

pub(in crate::redis) async fn del(context: &mut Context<'_>, call: Call<'_>) -> CommandResult {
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
    context.out.integer(progress.deleted);
    Ok(())
}

pub(in crate::redis) async fn exists(context: &mut Context<'_>, call: Call<'_>) -> CommandResult {
    let mut count = 0;
    let counted = context.read_each(call.keys, async |_, value| {
        count += usize::from(value.is_some());
        Ok(())
    });
    counted.await?;
    context.out.integer(count);
    Ok(())
}

pub(in crate::redis) async fn type_of(context: &mut Context<'_>, call: Call<'_>) -> CommandResult {
    let value = context.read(call.key()).await?.value;
    context
        .out
        .status(value.map_or("none", |it| RedisType::of(&it).name()));
    Ok(())
}

/// Copies by one PUT, so that a refusal leaves the target as it was.
pub(in crate::redis) async fn rename(context: &mut Context<'_>, call: Call<'_>) -> CommandResult {
    let target = &call.keys[1];
    context.pin_time().await?;
    let state = context.read(call.key()).await?;
    let mut value = state.value.ok_or(CommandError::invalid("no such key"))?;
    if target != call.key() {
        let limit = context.port.limits.body_max_bytes;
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
        context
            .write(ClientWrite {
                ttl_ms,
                ..ClientWrite::put(target.clone(), value)
            })
            .await?;
        let deleted = context.write(deletion(call.key())).await;
        deleted.map_err(CommandError::after_some_writes)?;
    }
    context.out.ok();
    Ok(())
}
