//! Reads the one field or member on which a write depends (ADR 48).
//!
//! A command reads that field or member, and then makes an ordinary edit. The two steps are atomic
//! only because the command holds the key's lock exclusively, on the one node that runs its site's
//! commands. The time is frozen meanwhile. The key could otherwise expire between the steps, and
//! the edit would continue its count in a new key without a deadline.

use std::sync::Arc;

use super::{answers, edits};
use crate::core::id::Key;
use crate::core::request::{AnswerPart, Edit, KeyQuery, RedisType};
use crate::redis::commands::context::Context;
use crate::redis::keyspace::stored;
use crate::redis::resp::error::CommandResult;

/// Identifies one field or member of a key. The field or member need not exist.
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

    /// Reads the field or member, and if it exists, returns the result of `parse`. This also
    /// freezes the command's time, so that the key cannot expire before the following write.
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
