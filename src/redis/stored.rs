//! The stored format of values. Later releases must read it (`tests/fixtures/redis-1/`).
//!
//! | Redis value | JSON |
//! |---|---|
//! | A canonical integer | `5` |
//! | Text without a deadline | `"hi"` |
//! | Any other string | A *box*: `{"$74598299":"hi"}` or `{"$74598299":{"base64":"gGE="}}` |
//! | A hash | `{"f":"text","g":{"base64":"/w=="}}` |
//! | A set | `["a"]` |
//!
//! A box lets SET be a patch, which does not outlast a concurrent DEL. Each PUT names the field at
//! random, and only the first field counts, so a patch of an earlier box stays invisible.
//!
//! Where an HTTP client has put other JSON in place of a string, its text is the string.

use std::borrow::Cow;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::Deserialize;
use serde_json::value::RawValue;

use super::error::{CommandError, CommandResult};
use super::names::{into_bytes, unescape};
use super::request::integer;
use crate::core::write::Value;

const BOX_DIGITS: usize = 8;

/// A text whose escapes add more than this, and more than its own length, is stored in base64.
const ESCAPES_FREE_BYTES: usize = 1_024;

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
            Some(b'{') if box_field(value).is_none() => Self::Hash,
            Some(b'[') => Self::Set,
            _ => Self::String,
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

/// Returns the name of the first field, if `value` is a box.
pub(super) fn box_field(value: &Value) -> Option<&str> {
    let fields = value.as_ref().strip_prefix(b"{")?.trim_ascii_start();
    match fields.get(..BOX_DIGITS + 3)? {
        [b'"', b'$', digits @ .., b'"'] if digits.iter().all(u8::is_ascii_hexdigit) => {
            str::from_utf8(&fields[1..BOX_DIGITS + 2]).ok()
        }
        _ => None,
    }
}

/// Returns the bytes of a string.
pub(super) fn string(value: &Value) -> CommandResult<Cow<'_, [u8]>> {
    if box_field(value).is_some() {
        let first = parts(value).next();
        return Ok(first.map(StoredPart::content).unwrap_or_default());
    }
    match RedisType::of(value) {
        RedisType::String => Ok(decode(value.json())),
        _ => Err(CommandError::WrongType),
    }
}

/// Returns the value that a PUT of this string stores, if it has at most `limit` bytes.
pub(super) fn encode_string(
    bytes: &[u8],
    has_deadline: bool,
    limit: usize,
) -> CommandResult<Value> {
    if let Some(number) = integer(bytes) {
        return Ok(Value::from_trusted(itoa::Buffer::new().format(number)));
    }
    let content = Content::of(bytes);
    if !has_deadline && !matches!(content, Content::Binary(_)) {
        return content.between("", "", limit);
    }
    let number: u32 = rand::random_range(10_000_000..100_000_000);
    let opening = ["{\"$", itoa::Buffer::new().format(number), "\":"].concat();
    content.between(&opening, "}", limit)
}

/// Returns the value of a field of a hash or a box, if it has at most `limit` bytes.
pub(super) fn encode_field(bytes: &[u8], limit: usize) -> CommandResult<Value> {
    Content::of(bytes).between("", "", limit)
}

/// Returns the number of bytes that escapes add to `text` in JSON.
pub(super) fn escape_bytes(text: &str) -> usize {
    let added = |byte: &u8| {
        let is_short = matches!(byte, b'"' | b'\\' | b'\n' | b'\r' | b'\t' | 0x08 | 0x0c);
        if is_short {
            1
        } else {
            5 * u8::from(*byte < 0x20)
        }
    };
    // A chunk's sum fits into a byte, so the compiler can test many bytes at once.
    let sums = text
        .as_bytes()
        .chunks(48)
        .map(|it| it.iter().map(added).fold(0, u8::wrapping_add));
    sums.map(usize::from).sum()
}

/// A string, by the form that it takes in JSON.
#[derive(Debug, Clone, Copy)]
enum Content<'a> {
    Text { text: &'a str, escape_bytes: usize },
    Binary(&'a [u8]),
}

impl<'a> Content<'a> {
    fn of(bytes: &'a [u8]) -> Self {
        match str::from_utf8(bytes).map(|text| (text, escape_bytes(text))) {
            Ok((text, escape_bytes)) if escape_bytes <= ESCAPES_FREE_BYTES.max(text.len()) => {
                Self::Text { text, escape_bytes }
            }
            _ => Self::Binary(bytes),
        }
    }

    fn between(self, opening: &str, closing: &str, limit: usize) -> CommandResult<Value> {
        let own = match self {
            Self::Text { text, escape_bytes } => text.len() + escape_bytes + 2,
            Self::Binary(bytes) => bytes.len().div_ceil(3) * 4 + r#"{"base64":""}"#.len(),
        };
        let size = opening.len() + own + closing.len();
        if size > limit {
            return Err(CommandError::too_large(limit));
        }
        let mut json = String::with_capacity(size);
        json.push_str(opening);
        match self {
            Self::Text {
                text,
                escape_bytes: 0,
            } => json.extend(["\"", text, "\""]),
            Self::Text { text, .. } => {
                let mut bytes = json.into_bytes();
                serde_json::to_writer(&mut bytes, text).expect("writing to a vector does not fail");
                json = String::from_utf8(bytes).expect("JSON is UTF-8");
            }
            Self::Binary(bytes) => {
                json.push_str(r#"{"base64":""#);
                STANDARD.encode_string(bytes, &mut json);
                json.push_str("\"}");
            }
        }
        json.push_str(closing);
        debug_assert_eq!(json.len(), size);
        Ok(Value::from_trusted(&json))
    }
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
        text(self.name)
    }

    pub(super) fn name(self) -> Cow<'a, [u8]> {
        unescape(self.label())
    }

    pub(super) fn content(self) -> Cow<'a, [u8]> {
        decode(self.content)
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

fn decode(json: &str) -> Cow<'_, [u8]> {
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Binary<'a> {
        #[serde(borrow)]
        base64: Cow<'a, str>,
    }
    if json.starts_with('{')
        && let Ok(Binary { base64 }) = serde_json::from_str(json)
        && let Ok(bytes) = STANDARD.decode(&*base64)
    {
        return bytes.into();
    }
    into_bytes(text(json))
}

/// Returns the content of a JSON string, and any other JSON as it is.
fn text(json: &str) -> Cow<'_, str> {
    match json.strip_prefix('"').and_then(|it| it.strip_suffix('"')) {
        Some(content) if !content.contains('\\') => content.into(),
        Some(_) => serde_json::from_str(json).map_or(json.into(), Cow::Owned),
        None => json.into(),
    }
}
