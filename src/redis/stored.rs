//! The stored format of values. Later releases must read it (`tests/fixtures/redis-1/`).
//!
//! | Redis value | stored as |
//! |---|---|
//! | A string | A raw string, or one of the forms in [`boxes`] |
//! | A hash | `{"f":"text","g":{"base64":"/w=="}}` |
//! | A set | `["a"]` |

use std::borrow::Cow;

use serde_json::value::RawValue;

use super::error::{CommandError, CommandResult, DAMAGED};
use super::names::unescape;
use crate::core::write::Value;
use crate::core::write::boxes::{self, JsonForm, RAW_FIELD};
use crate::service::conversion;

/// The types of Redis that the port has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RedisType {
    String,
    Hash,
    Set,
}

impl RedisType {
    pub(super) fn of(value: &Value) -> Self {
        match value.as_ref().first() {
            _ if value.is_string() => Self::String,
            Some(b'{') => Self::Hash,
            _ => Self::Set,
        }
    }

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::String => "string",
            Self::Hash => "hash",
            Self::Set => "set",
        }
    }
}

/// Returns the bytes of a string.
pub(super) fn string(value: &Value) -> CommandResult<Cow<'_, [u8]>> {
    value
        .string_bytes()
        .ok_or_else(|| match RedisType::of(value) {
            RedisType::String => DAMAGED,
            _ => CommandError::WrongType,
        })
}

/// Returns the value of a string at level 4. Its JSON form must have at most `limit` bytes, so that
/// an export of it can be imported.
pub(super) async fn encode_string(
    bytes: &[u8],
    has_deadline: bool,
    limit: usize,
) -> CommandResult<Value> {
    if JsonForm::size_max(bytes.len()) > limit {
        within(JsonForm::of_string(bytes, has_deadline, RAW_FIELD), limit)?;
    }
    if bytes.len() <= conversion::INLINE_BYTES_MAX {
        return Ok(Value::of_string(bytes, has_deadline));
    }
    let mut value = Value::uncompressed(bytes, has_deadline);
    Box::pin(conversion::convert(vec![&mut value], Value::compressed)).await;
    Ok(value)
}

/// Fails if `form` has more than `limit` bytes.
pub(super) fn within(form: JsonForm, limit: usize) -> CommandResult<JsonForm> {
    if form.size() > limit {
        return Err(CommandError::too_large(limit));
    }
    Ok(form)
}

/// Returns the value of a field of a hash or a box, if it has at most `limit` bytes.
pub(super) fn encode_field(bytes: &[u8], limit: usize) -> CommandResult<Value> {
    within(JsonForm::of_content(bytes), limit).map(JsonForm::to_value)
}

/// A field of a hash, or a member of a set, in JSON.
#[derive(Debug, Clone, Copy)]
pub(super) struct StoredPart<'a> {
    name: &'a str,
    /// Empty for a member.
    content: &'a str,
}

impl<'a> StoredPart<'a> {
    /// Returns the name as a patch must spell it.
    pub(super) fn label(self) -> Cow<'a, str> {
        boxes::text(self.name)
    }

    pub(super) fn name(self) -> Cow<'a, [u8]> {
        unescape(self.label())
    }

    pub(super) fn content(self) -> Cow<'a, [u8]> {
        boxes::decode(self.content)
    }

    pub(super) fn size(self) -> usize {
        self.name.len() + self.content.len()
    }
}

/// Iterates over an object or an array without collecting it, so the caller can pause at any part.
pub(super) fn parts(value: &Value) -> impl Iterator<Item = StoredPart<'_>> {
    let mut rest = value.json();
    let has_contents = rest.starts_with('{');
    let mut token = move || {
        // One bracket, comma or colon precedes each token.
        let start = rest.trim_ascii_start().strip_prefix(['{', '[', ',', ':'])?;
        let mut tokens = serde_json::Deserializer::from_str(start).into_iter::<&RawValue>();
        let token = tokens.next()?.ok()?;
        rest = &start[tokens.byte_offset()..];
        Some(token.get())
    };
    std::iter::from_fn(move || {
        let name = token()?;
        let content = if has_contents { token()? } else { "" };
        Some(StoredPart { name, content })
    })
}
