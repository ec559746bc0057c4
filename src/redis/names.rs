//! The stored keys of the databases.

use std::borrow::Cow;

use crate::core::id::Key;
use crate::core::store::{DATABASES, REDIS_KEY_ROOT};
use crate::core::write::label::{escape, unescape};
use crate::security::crypto::sha256;

/// The characters of a stored key that its abbreviation keeps.
const KEPT_CHARS: usize = 950;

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

    pub(super) fn to_byte(self) -> u8 {
        self.0
    }

    pub(super) fn all() -> impl Iterator<Item = Self> {
        (0..Self::COUNT).map(Self)
    }

    /// Returns the text of the stored key for `name`.
    pub(super) fn key_text(self, name: &[u8]) -> String {
        let label = escape(name);
        let mut text = String::with_capacity(REDIS_KEY_ROOT.len() + "15/".len() + label.len());
        text.push_str(REDIS_KEY_ROOT);
        text.push_str(itoa::Buffer::new().format(self.0));
        text.push('/');
        text + &label
    }

    /// True if the stored key for `name` begins with `prefix`. It does not build that key.
    pub(super) fn key_starts_with(self, name: &[u8], prefix: &str) -> bool {
        let mut digits = itoa::Buffer::new();
        let rest = prefix
            .strip_prefix(REDIS_KEY_ROOT)
            .and_then(|it| it.strip_prefix(digits.format(self.0)));
        match rest.map(|it| (it, it.strip_prefix('/'))) {
            // Escapes only lengthen a name, and a character has at most four bytes.
            Some((_, Some(start))) => {
                escape(&name[..name.len().min(start.len() + 3)]).starts_with(start)
            }
            Some((rest, None)) => rest.is_empty(),
            None => {
                prefix.len() <= REDIS_KEY_ROOT.len() + 1 && self.key_text(b"").starts_with(prefix)
            }
        }
    }

    /// Returns a prefix of the stored keys of all names that begin with `start`.
    pub(super) fn prefix(self, start: &[u8]) -> String {
        self.key_text(without_unfinished_character(start))
    }
}

/// The last bytes of a prefix may be the start of a character, which a longer name completes.
pub(super) fn without_unfinished_character(start: &[u8]) -> &[u8] {
    let unfinished = start
        .utf8_chunks()
        .last()
        .map_or(0, |it| it.invalid().len());
    &start[..start.len() - unfinished]
}

/// Ends a text that is too long for a key with a hash of the whole `name`. Frameworks build cache
/// keys from URLs and arguments. A listing shows the short form, which names the same key.
pub(super) fn abbreviate(text: &mut String, name: &[u8]) {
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::write::label::escape_field;

    #[test]
    fn a_prefix_is_recognized_without_the_key() {
        let names: [&[u8]; 4] = [b"", b"global:a", b"g\xffb", "gü€€".as_bytes()];
        let keys: Vec<_> = [0, 1, 12]
            .into_iter()
            .flat_map(|it| names.map(|name| (Database(it), name)))
            .collect();
        for text in keys.iter().map(|(it, name)| it.key_text(name)) {
            for prefix in (0..=text.len()).filter_map(|end| text.get(..end)) {
                for (it, name) in &keys {
                    assert_eq!(
                        it.key_starts_with(name, prefix),
                        it.key_text(name).starts_with(prefix)
                    );
                }
            }
        }
    }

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
