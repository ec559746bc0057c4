//! Maps a database and a Redis key name to the stored key, and back.

use std::borrow::Cow;
use std::fmt::NumBuffer;

use crate::core::accounting::databases::{DATABASES, REDIS_KEY_ROOT};
use crate::core::id::Key;
use crate::core::write::label::{escape, unescape};
use crate::redis::resp::error::{CommandError, CommandResult};
use crate::security::crypto::sha256;

/// The number of leading characters that are kept when an overlong key is shortened.
const KEPT_CHARS: usize = 950;

/// One of the numbered key spaces that SELECT chooses from.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Database(u8);

impl Database {
    pub(crate) const COUNT: u8 = DATABASES;

    pub(crate) fn new(number: i64) -> Option<Self> {
        u8::try_from(number)
            .ok()
            .filter(|it| *it < Self::COUNT)
            .map(Self)
    }

    pub(crate) fn number(self) -> usize {
        self.0.into()
    }

    pub(crate) fn to_byte(self) -> u8 {
        self.0
    }

    pub(crate) fn all() -> impl Iterator<Item = Self> {
        (0..Self::COUNT).map(Self)
    }

    /// Returns the text of the stored key for `name`.
    pub(crate) fn key_text(self, name: &[u8]) -> String {
        let label = escape(name);
        let mut text = String::with_capacity(REDIS_KEY_ROOT.len() + "15/".len() + label.len());
        text.push_str(REDIS_KEY_ROOT);
        text.push_str(self.0.format_into(&mut NumBuffer::new()));
        text.push('/');
        text + &label
    }

    /// Returns the stored key for `name`. Fails if that key has more than `limit` characters.
    pub(crate) fn key(self, name: &[u8], limit: usize) -> CommandResult<Key> {
        // The name is cut to bound the work. A cut name still exceeds the limit, because a
        // character has at most four bytes.
        let mut text = self.key_text(&name[..name.len().min(4 * limit)]);
        if limit == Key::MAX_CHARS {
            abbreviate(&mut text, name);
        }
        Key::within(&text, limit).ok_or_else(|| {
            let prefix = self.prefix(b"");
            CommandError::unsupported(format!(
                "the key exceeds {limit} characters with its prefix {prefix} (--key-max-chars)"
            ))
        })
    }

    /// Returns a prefix of the stored keys of all names that begin with `start`.
    pub(crate) fn prefix(self, start: &[u8]) -> String {
        self.key_text(without_unfinished_character(start))
    }
}

/// Drops an incomplete UTF-8 character from the end of a prefix. A longer name may complete that
/// character, and the character's bytes are then escaped differently.
pub(crate) fn without_unfinished_character(start: &[u8]) -> &[u8] {
    let unfinished = start
        .utf8_chunks()
        .last()
        .map_or(0, |it| it.invalid().len());
    &start[..start.len() - unfinished]
}

/// Shortens a text that is too long for a key, and appends a hash of the whole `name`. Frameworks
/// build such long cache keys from URLs and arguments. A listing shows the short form, which names
/// the same key.
pub(crate) fn abbreviate(text: &mut String, name: &[u8]) {
    if text.len() > Key::MAX_CHARS && text.chars().nth(Key::MAX_CHARS).is_some() {
        *text = text.chars().take(KEPT_CHARS).collect();
        text.extend(["~", &hex::encode(sha256(name))]);
    }
}

/// True if the stored key has the form that [`abbreviate`] gives.
pub(crate) fn is_abbreviated(text: &str) -> bool {
    text.rsplit_once('~')
        .is_some_and(|(start, hash)| hash.len() == 64 && start.chars().count() == KEPT_CHARS)
}

/// Returns the prefix that `key` shares with all keys of its database.
pub(crate) fn database_prefix(key: &Key) -> String {
    key.as_str().split_inclusive('/').take(2).collect()
}

/// Returns the name of a key within its database.
pub(crate) fn key_name(key: &Key) -> Cow<'_, [u8]> {
    unescape(
        key.as_str()
            .splitn(3, '/')
            .last()
            .unwrap_or_default()
            .into(),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::write::label::escape_field;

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
