//! A field or member on which a write depends (ADR 48).
//!
//! A command reads its part, and then makes an ordinary edit. That is atomic only because it holds
//! the key's lock exclusively at a home. The time is pinned meanwhile, or the edit could continue
//! an expired count in a new key without a deadline.

use std::sync::Arc;

use super::{answers, edits};
use crate::core::id::Key;
use crate::core::request::{AnswerPart, Edit, KeyQuery, RedisType};
use crate::redis::commands::context::Context;
use crate::redis::keyspace::stored;
use crate::redis::resp::error::CommandResult;

/// A field or member, which may be missing.
#[derive(Debug)]
pub(crate) struct NamedPart<'a> {
    key: &'a Key,
    kind: RedisType,
    pub(crate) label: Arc<str>,
}

impl<'a> NamedPart<'a> {
    pub(crate) fn new(key: &'a Key, kind: RedisType, name: &[u8]) -> Self {
        let label = stored::label(kind, name);
        Self { key, kind, label }
    }

    /// Pins the time, and returns the parsed part if it exists.
    pub(crate) async fn read<T>(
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
        let part = answer.as_ref().and_then(|it| it.parts().next()?);
        part.map(parse).transpose()
    }

    pub(crate) async fn set_field(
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
