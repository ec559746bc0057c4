//! The texts that stand for the keys, fields and members of Redis, which may be any bytes.
//!
//! A byte B that is not valid UTF-8 becomes the character U+EF00+B. Characters of that range are
//! escaped byte by byte, so different names stay different.

use std::borrow::Cow;
use std::cmp::Ordering;

use super::boxes::into_bytes;

const ESCAPE_BASE: u32 = 0xef00;

/// The first byte of every escape in UTF-8.
const ESCAPE_LEAD: u8 = 0xee;

pub(crate) fn escape(name: &[u8]) -> Cow<'_, str> {
    if let Ok(text) = str::from_utf8(name)
        && (text.is_ascii() || !name.contains(&ESCAPE_LEAD))
    {
        return text.into();
    }
    let mut text = String::with_capacity(name.len());
    for chunk in name.utf8_chunks() {
        for character in chunk.valid().chars() {
            match escaped_byte(character) {
                Some(_) => text.extend(character.encode_utf8(&mut [0; 4]).bytes().map(escape_of)),
                None => text.push(character),
            }
        }
        text.extend(chunk.invalid().iter().copied().map(escape_of));
    }
    text.into()
}

/// Also escapes a leading `$`, which would make a hash look like a box or a sorted set.
pub(crate) fn escape_field(name: &[u8]) -> Cow<'_, str> {
    match name {
        [b'$', rest @ ..] => format!("{}{}", escape_of(b'$'), escape(rest)).into(),
        _ => escape(name),
    }
}

/// Returns the label that an HTTP client would have given the field, if that is another one.
pub(crate) fn with_plain_dollar(label: &str) -> Option<String> {
    label
        .strip_prefix(escape_of(b'$'))
        .map(|rest| format!("${rest}"))
}

/// Orders labels as Redis orders their names.
pub(crate) fn compare(one: &[u8], other: &[u8]) -> Ordering {
    if one.is_ascii() && other.is_ascii() {
        return one.cmp(other);
    }
    let name = |label| unescape(String::from_utf8_lossy(label));
    name(one).cmp(&name(other)).then(one.cmp(other))
}

pub(crate) fn unescape(text: Cow<'_, str>) -> Cow<'_, [u8]> {
    if !text.as_bytes().contains(&ESCAPE_LEAD) {
        return into_bytes(text);
    }
    let mut name = Vec::with_capacity(text.len());
    for character in text.chars() {
        match escaped_byte(character) {
            Some(byte) => name.push(byte),
            None => name.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes()),
        }
    }
    name.into()
}

fn escape_of(byte: u8) -> char {
    char::from_u32(ESCAPE_BASE + u32::from(byte)).expect("the range has no surrogates")
}

fn escaped_byte(character: char) -> Option<u8> {
    u32::from(character)
        .checked_sub(ESCAPE_BASE)?
        .try_into()
        .ok()
}
