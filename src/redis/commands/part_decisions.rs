//! The commands whose write depends on one field or member (ADR 48).
//!
//! Each reads its part, and then makes an ordinary edit. That is atomic only because it has its key
//! to itself at a home. The time stands still meanwhile, or the edit could continue an expired
//! count in a new key without a deadline.

use std::sync::Arc;

use super::{answers, edits, questions};
use crate::core::id::Key;
use crate::core::request::{AnswerPart, Edit, KeyQuery, RedisType, ScoreOptions};
use crate::core::write::boxes::integer;
use crate::core::write::patch::PatchError;
use crate::core::write::score::Score;
use crate::redis::call::{Call, Context};
use crate::redis::error::{CommandError, CommandResult};
use crate::redis::{doubles, stored};

/// A field or member, which may be missing.
#[derive(Debug)]
struct NamedPart<'a> {
    key: &'a Key,
    kind: RedisType,
    label: Arc<str>,
}

impl<'a> NamedPart<'a> {
    fn new(key: &'a Key, kind: RedisType, name: &[u8]) -> Self {
        let label = stored::label(kind, name);
        Self { key, kind, label }
    }

    /// Pins the time, and returns the parsed part if it exists.
    async fn read<T>(
        &self,
        context: &mut Context<'_>,
        has_contents: bool,
        parse: impl FnOnce(AnswerPart) -> CommandResult<T>,
    ) -> CommandResult<Option<T>> {
        context.pin_time().await?;
        let query = KeyQuery::Named {
            labels: vec![self.label.clone()],
            has_contents,
        };
        let answer = answers::one(context, self.key, query).await?;
        answers::check_type(answer.as_ref(), self.kind)?;
        questions::check_whole(answer.as_ref())?;
        let part = answer.as_ref().and_then(|it| it.parts().next()?);
        part.map(parse).transpose()
    }

    async fn set_field(
        self,
        context: &mut Context<'_>,
        bytes: &[u8],
        was_found: bool,
    ) -> CommandResult {
        let value = stored::encode_field(bytes, context.port.limits.body_max_bytes)?;
        let edit = Edit::SetFields(vec![(self.label, value)]);
        edits::write_after_read(context, self.key, edit, was_found).await
    }
}

pub(in crate::redis) async fn hsetnx(context: &mut Context<'_>, call: Call<'_>) -> CommandResult {
    let field = NamedPart::new(call.key(), RedisType::Hash, call.argument(2));
    let is_new = field.read(context, false, |_| Ok(())).await?.is_none();
    if is_new {
        field.set_field(context, call.argument(3), false).await?;
    }
    context.out.flag(is_new);
    Ok(())
}

pub(in crate::redis) async fn hincrby(context: &mut Context<'_>, call: Call<'_>) -> CommandResult {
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

pub(in crate::redis) async fn zincrby(context: &mut Context<'_>, call: Call<'_>) -> CommandResult {
    let amount = doubles::parse(call.argument(2))
        .ok_or(CommandError::invalid("value is not a valid float"))?;
    let member = NamedPart::new(call.key(), RedisType::SortedSet, call.argument(3));
    let old = member.read(context, true, stored::score).await?;
    let sum = Score::try_from(old.map_or(0.0, Score::get) + amount.get())
        .map_err(|_| CommandError::invalid("resulting score is not a number (NaN)"))?;
    // For a new member, Redis repeats the amount, even with the sign of a zero.
    let echo = doubles::parse_bound(call.argument(2)).filter(|_| old.is_none());
    // The reply comes first, because a command that finds no room for it starts again.
    context.out.score(echo.unwrap_or(sum))?;
    let edit = Edit::SetScores(vec![(member.label, sum)], ScoreOptions::default());
    edits::write_after_read(context, call.key(), edit, old.is_some()).await
}
