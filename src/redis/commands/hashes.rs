//! The commands for hashes that are neither one query nor one edit.

use super::call::Call;
use super::context::Context;
use super::ops::parts::NamedPart;
use crate::core::request::{AnswerPart, RedisType};
use crate::core::write::boxes::integer;
use crate::core::write::patch::PatchError;
use crate::redis::keyspace::stored;
use crate::redis::resp::error::{CommandError, CommandResult};

pub(crate) async fn hsetnx(context: &mut Context<'_>, call: Call<'_>) -> CommandResult {
    let field = NamedPart::new(call.key(), RedisType::Hash, call.argument(2));
    let is_new = field.read(context, false, |_| Ok(())).await?.is_none();
    if is_new {
        field.set_field(context, call.argument(3), false).await?;
    }
    context.out.flag(is_new);
    Ok(())
}

pub(crate) async fn hincrby(context: &mut Context<'_>, call: Call<'_>) -> CommandResult {
    let amount = call.integer(3)?;
    let field = NamedPart::new(call.key(), RedisType::Hash, call.argument(2));
    let parse = |part: AnswerPart| {
        integer(&stored::content(part)).ok_or(CommandError::invalid("hash value is not an integer"))
    };
    let old = field.read(context, true, parse).await?;
    let sum = amount
        .checked_add(old.unwrap_or(0))
        .ok_or(PatchError::Overflow)?;
    field
        .set_field(context, sum.to_string().as_bytes(), old.is_some())
        .await?;
    context.out.integer(sum);
    Ok(())
}
