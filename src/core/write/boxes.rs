//! The JSON forms of Redis strings (ADR 42). HTTP always shows strings in these forms, and storage
//! format 4 also stores the strings in them.
//!
//! | string | JSON |
//! |---|---|
//! | A canonical integer | `5` |
//! | Text that was set without a deadline | `"hi"` |
//! | Any other | A *box*: `{"$74598299":"hi"}` or `{"$74598299":{"base64":"gGE="}}` |
//!
//! Only the first field of a box holds the string, and other fields are ignored. If an HTTP client
//! has stored other JSON in place of a string, Redis clients get the text of that JSON. Later
//! releases must be able to read these forms (`tests/fixtures/redis-1/`).

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::Deserialize;

use super::patch::object_fields;
use super::value::Value;

/// The name of the only field in the JSON object (the box) in which HTTP shows a raw Redis string.
pub const RAW_FIELD: &str = "$10000000";

const BOX_DIGITS: usize = 8;

/// A text is encoded in base64 if JSON escapes would add more than this many bytes, and also more
/// than the text's own length.
const ESCAPES_FREE_BYTES: usize = 1_024;

/// Parses a 64-bit integer in its canonical spelling. Rejects spellings such as `007`, `+7` and
/// `-0`.
pub(crate) fn integer(text: &[u8]) -> Option<i64> {
    let (sign, digits) = match text {
        b"0" => return Some(0),
        [b'-', b'1'..=b'9', ..] => (-1, &text[1..]),
        [b'1'..=b'9', ..] => (1, text),
        _ => return None,
    };
    digits.iter().try_fold(0_i64, |number, digit| {
        let digit = digit.is_ascii_digit().then(|| i64::from(digit - b'0'))?;
        number.checked_mul(10)?.checked_add(sign * digit)
    })
}

/// True if `name` is `$` and eight hexadecimal digits. Such a field marks its JSON object as a box,
/// the wrapper of a Redis string.
pub(crate) fn is_box_name(name: &[u8]) -> bool {
    matches!(name, [b'$', digits @ ..] if digits.len() == BOX_DIGITS && digits.iter().all(u8::is_ascii_hexdigit))
}

/// Returns the name of the first field, if `value` is a box: a JSON object that wraps a Redis
/// string.
pub(crate) fn box_field(value: &Value) -> Option<&str> {
    let fields = value.as_ref().strip_prefix(b"{")?.trim_ascii_start();
    match fields.get(..BOX_DIGITS + 3)? {
        [b'"', name @ .., b'"'] if is_box_name(name) && !value.is_raw() => {
            str::from_utf8(name).ok()
        }
        _ => None,
    }
}

/// Returns `object` with the fields of `patch` set or removed, or `None` if `object` is not a JSON
/// object. If `object` wraps a Redis string, the name of its first field may have changed since the
/// client read it. When `is_renamed` is true, any name in `patch` that passes [`is_box_name`]
/// therefore refers to that first field.
pub(crate) fn with_fields(
    object: &Value,
    patch: &[(Arc<str>, Option<Value>)],
    is_renamed: bool,
) -> Option<Value> {
    let old = object_fields(object.json())?;
    let first = box_field(object).filter(|_| is_renamed);
    let mut changed = BTreeMap::new();
    for (name, value) in patch {
        let renamed = first.filter(|_| is_box_name(name.as_bytes()));
        changed.insert(renamed.unwrap_or(name), value.as_ref().map(Value::json));
    }
    let mut fields = Vec::new();
    for (name, value) in &old {
        fields.push((
            &**name,
            changed.remove(&**name).unwrap_or(Some(value.get())),
        ));
    }
    let text = |(name, value): (&str, Option<&str>)| {
        Some(format!("{}:{}", serde_json::Value::from(name), value?))
    };
    let texts: Vec<_> = fields.into_iter().chain(changed).filter_map(text).collect();
    Some(Value::from_trusted(&format!("{{{}}}", texts.join(","))))
}

/// Returns the number of bytes that escapes add to `text` in JSON.
pub(crate) fn escape_bytes(text: &str) -> usize {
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

/// A Redis string, classified by how JSON encodes it: as escaped text, or as base64.
#[derive(Debug, Clone, Copy)]
enum StringForm<'a> {
    Text { text: &'a str, escape_bytes: usize },
    Binary(&'a [u8]),
}

/// The JSON encoding of a Redis string or of a hash field's value. Integer strings are encoded
/// elsewhere.
#[derive(Debug, Clone, Copy)]
pub(crate) struct JsonForm<'a> {
    content: StringForm<'a>,
    /// The field name, if the string is wrapped in a JSON object (a box).
    field: Option<&'a str>,
}

impl<'a> JsonForm<'a> {
    pub(crate) fn of_content(bytes: &'a [u8]) -> Self {
        let content = match str::from_utf8(bytes).map(|text| (text, escape_bytes(text))) {
            Ok((text, escape_bytes)) if escape_bytes <= ESCAPES_FREE_BYTES.max(text.len()) => {
                StringForm::Text { text, escape_bytes }
            }
            _ => StringForm::Binary(bytes),
        };
        Self {
            content,
            field: None,
        }
    }

    pub(crate) fn of_string(bytes: &'a [u8], is_boxed: bool, field: &'a str) -> Self {
        let content = Self::of_content(bytes).content;
        let field = (is_boxed || matches!(content, StringForm::Binary(_))).then_some(field);
        Self { content, field }
    }

    /// Returns an upper bound on the size of the JSON form of a string with this length.
    pub(crate) fn size_max(length: usize) -> usize {
        2 * (length + ESCAPES_FREE_BYTES)
    }

    pub(crate) fn size(self) -> usize {
        let content = match self.content {
            StringForm::Text { text, escape_bytes } => text.len() + escape_bytes + 2,
            StringForm::Binary(bytes) => bytes.len().div_ceil(3) * 4 + r#"{"base64":""}"#.len(),
        };
        content + self.field.map_or(0, |name| name.len() + r#"{"":}"#.len())
    }

    pub(crate) fn to_value(self) -> Value {
        let mut json = String::with_capacity(self.size());
        if let Some(name) = self.field {
            json.extend(["{\"", name, "\":"]);
        }
        match self.content {
            StringForm::Text {
                text,
                escape_bytes: 0,
            } => json.extend(["\"", text, "\""]),
            StringForm::Text { text, .. } => {
                let mut bytes = json.into_bytes();
                serde_json::to_writer(&mut bytes, text).expect("writing to a vector does not fail");
                json = String::from_utf8(bytes).expect("JSON is UTF-8");
            }
            StringForm::Binary(bytes) => {
                json.push_str(r#"{"base64":""#);
                STANDARD.encode_string(bytes, &mut json);
                json.push_str("\"}");
            }
        }
        json.extend(self.field.map(|_| '}'));
        debug_assert_eq!(json.len(), self.size());
        Value::from_trusted(&json)
    }
}

/// Decodes the JSON form of a string, or of a field's content, into the bytes that Redis clients
/// see.
pub(crate) fn decode(json: &str) -> Cow<'_, [u8]> {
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

pub(crate) fn into_bytes(text: Cow<'_, str>) -> Cow<'_, [u8]> {
    match text {
        Cow::Borrowed(text) => text.as_bytes().into(),
        Cow::Owned(text) => text.into_bytes().into(),
    }
}

/// Returns the content of a JSON string. Any other JSON is returned unchanged.
pub(crate) fn text(json: &str) -> Cow<'_, str> {
    match json.strip_circumfix('"', '"') {
        Some(content) if !content.contains('\\') => content.into(),
        Some(_) => serde_json::from_str(json).map_or(json.into(), Cow::Owned),
        None => json.into(),
    }
}
