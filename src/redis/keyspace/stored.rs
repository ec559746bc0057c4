//! The stored format of values. Later releases must read it (`tests/fixtures/redis-1/`).
//!
//! | Redis value | stored as |
//! |---|---|
//! | A string | A raw string, or one of the forms in [`boxes`] |
//! | A hash | `{"f":"text","g":{"base64":"/w=="}}` |
//! | A set | `["a"]` |
//! | A sorted set | `{"$z:a":"1.5"}` |
//! | An element of a list | Like the value of a field |
//! | An entry of a stream | Its names and values in an array: `["f","text"]` |

use std::borrow::Cow;
use std::sync::Arc;

use bytes::Bytes;

use crate::core::request::{AnswerPart, RedisType};
use crate::core::write::Value;
use crate::core::write::boxes::{self, JsonForm, RAW_FIELD};
use crate::core::write::label::{escape, escape_field, unescape};
use crate::core::write::patch::part_tokens;
use crate::core::write::score::{SCORE_MARKER, Score};
use crate::redis::resp::error::{CommandError, CommandResult, DAMAGED};
use crate::service::conversion;

/// Returns the bytes of a string.
pub(crate) fn string(value: &Value) -> CommandResult<Cow<'_, [u8]>> {
    value.string_bytes().ok_or_else(|| {
        if value.is_string() {
            DAMAGED
        } else {
            CommandError::WrongType
        }
    })
}

/// Like [`string`], but the result outlives `value`. A raw string is not copied.
pub(crate) fn shared_string(value: &Value) -> CommandResult<Bytes> {
    Ok(match string(value)? {
        Cow::Borrowed(bytes) if value.is_raw() => Bytes::from_owner(value.clone()).slice_ref(bytes),
        bytes => bytes.into_owned().into(),
    })
}

/// Encodes a Redis string in its stored format. Fails if the string's JSON form exceeds `limit`
/// bytes, because an export of the string could then not be imported.
pub(crate) async fn encode_string(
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
pub(crate) fn within(form: JsonForm, limit: usize) -> CommandResult<JsonForm> {
    if form.size() > limit {
        return Err(CommandError::too_large(limit));
    }
    Ok(form)
}

/// Encodes `bytes` as the value of a JSON field. Fails if the result exceeds `limit` bytes.
pub(crate) fn encode_field(bytes: &[u8], limit: usize) -> CommandResult<Value> {
    within(JsonForm::of_content(bytes), limit).map(JsonForm::to_value)
}

/// Encodes the names and values of a stream entry as a JSON array. Fails if the result exceeds
/// `limit` bytes.
pub(crate) fn encode_entry<'a>(
    fields: impl Iterator<Item = &'a [u8]>,
    limit: usize,
) -> CommandResult<Value> {
    let mut json = String::new();
    for bytes in fields {
        let separator = if json.is_empty() { "[" } else { "," };
        json.extend([separator, encode_field(bytes, limit)?.json()]);
        if json.len() >= limit {
            return Err(CommandError::too_large(limit));
        }
    }
    Ok(Value::from_trusted(&(json + "]")))
}

/// Reverses [`encode_entry`].
pub(crate) fn entry_fields(json: &str) -> impl Iterator<Item = Cow<'_, [u8]>> {
    part_tokens(json).map(|(item, _)| boxes::decode(item))
}

/// Returns the stored value of a hash field or a list element that a query has read, so that the
/// value can be written to another key.
pub(crate) fn part_value(part: AnswerPart) -> CommandResult<Value> {
    str::from_utf8(part.content)
        .ok()
        .and_then(Value::new)
        .ok_or(DAMAGED)
}

/// Returns the label (the escaped, stored name) of the field or member `name`.
pub(crate) fn label(kind: RedisType, name: &[u8]) -> Arc<str> {
    match kind {
        RedisType::Hash => escape_field(name).into(),
        RedisType::SortedSet => [SCORE_MARKER, &escape(name)].concat().into(),
        RedisType::Set | RedisType::String | RedisType::List | RedisType::Stream => {
            escape(name).into()
        }
    }
}

/// Reverses [`label`].
pub(crate) fn name(kind: RedisType, label: &str) -> Cow<'_, [u8]> {
    let member = label
        .strip_prefix(SCORE_MARKER)
        .filter(|_| kind == RedisType::SortedSet);
    unescape(member.unwrap_or(label).into())
}

/// Reverses [`encode_field`].
pub(crate) fn content(part: AnswerPart<'_>) -> Cow<'_, [u8]> {
    boxes::decode(str::from_utf8(part.content).unwrap_or_default())
}

pub(crate) fn score(part: AnswerPart) -> CommandResult<Score> {
    Score::of_field(SCORE_MARKER.as_bytes(), part.content).ok_or(DAMAGED)
}
