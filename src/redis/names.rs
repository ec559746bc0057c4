//! The stored format of keys, field names and members, which Redis allows to be any bytes.
//!
//! A byte B that is not valid UTF-8 becomes the character U+EF00+B. Characters of that range are
//! escaped byte by byte, so different names stay different.

use std::borrow::Cow;

use crate::core::id::Key;
use crate::core::store::{DATABASES, REDIS_KEY_ROOT};
use crate::core::write::boxes::into_bytes;

const ESCAPE_BASE: u32 = 0xef00;

/// The first byte of every escape in UTF-8.
const ESCAPE_LEAD: u8 = 0xee;

/// One of the numbered key spaces that SELECT chooses from.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Database(u8);

impl Database {
    pub(super) const COUNT: u8 = DATABASES;

    pub(super) fn new(number: i64) -> Option<Self> {
        u8::try_from(number)
            .ok()
            .filter(|it| *it < Self::COUNT)
            .map(Self)
    }

    pub(super) fn number(self) -> usize {
        self.0.into()
    }

    pub(super) fn all() -> impl Iterator<Item = Self> {
        (0..Self::COUNT).map(Self)
    }

    /// Returns the text of the stored key for `name`.
    pub(super) fn key_text(self, name: &[u8]) -> String {
        [
            REDIS_KEY_ROOT,
            itoa::Buffer::new().format(self.0),
            "/",
            &escape(name),
        ]
        .concat()
    }

    /// Returns a prefix of the stored keys of all names that begin with `start`.
    pub(super) fn prefix(self, start: &[u8]) -> String {
        // The last bytes may be the start of a character, which a longer name completes.
        let unfinished = start
            .utf8_chunks()
            .last()
            .map_or(0, |it| it.invalid().len());
        self.key_text(&start[..start.len() - unfinished])
    }
}

/// Returns the name of a key within its database.
pub(super) fn key_name(key: &Key) -> Cow<'_, [u8]> {
    unescape(
        key.as_str()
            .splitn(3, '/')
            .last()
            .unwrap_or_default()
            .into(),
    )
}

pub(super) fn escape(name: &[u8]) -> Cow<'_, str> {
    if let Ok(text) = str::from_utf8(name)
        && !name.contains(&ESCAPE_LEAD)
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

/// Also escapes a leading `$`, which would make a hash look like a box.
pub(super) fn escape_field(name: &[u8]) -> Cow<'_, str> {
    match name {
        [b'$', rest @ ..] => format!("{}{}", escape_of(b'$'), escape(rest)).into(),
        _ => escape(name),
    }
}

pub(super) fn unescape(text: Cow<'_, str>) -> Cow<'_, [u8]> {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_short_name_round_trips_and_keeps_its_prefixes() {
        let bytes = [b'$', b'/', 0x80, 0xa4, 0xbc, 0xc3, 0xee, 0xff];
        let database = Database::default();
        for number in 0..bytes.len().pow(5) {
            let name: Vec<u8> = (0..5)
                .map(|place| bytes[(number >> (3 * place)) % 8])
                .collect();
            let text = database.key_text(&name);
            assert_eq!(key_name(&Key::new(&text).unwrap()), name);
            assert_eq!(unescape(escape_field(&name)), name);
            assert!(!escape_field(&name).starts_with('$'));
            for end in 0..=name.len() {
                assert!(text.starts_with(&database.prefix(&name[..end])), "{name:?}");
            }
        }
    }
}
