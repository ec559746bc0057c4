//! The keys and the bytes of the string clients.

use causet::core::id::Key;
use causet::core::write::Value;

use crate::plan::{CACHED_STRING_KEYS, CACHED_STRING_PREFIX, STRING_PREFIX, Text};

/// A string of this size is compressed.
const PAGE_BYTES: usize = 2_100;

/// Returns the string clients' key with this number.
pub(crate) fn string_key(number: u32) -> Key {
    let name = if number < CACHED_STRING_KEYS {
        format!("{CACHED_STRING_PREFIX}s{number}")
    } else {
        format!("{STRING_PREFIX}0/s{number}")
    };
    Key::new(&name).expect("the name is short enough for a key")
}

pub(crate) fn is_string_key(key: &Key) -> bool {
    key.as_str().starts_with(STRING_PREFIX)
}

pub(super) fn is_cached(key: &Key) -> bool {
    key.as_str().starts_with(CACHED_STRING_PREFIX)
}

impl Text {
    pub(super) fn encode(self) -> String {
        match self {
            Self::Short(number) => format!("s{number}"),
            Self::Page(number) => format!("s{number:.<PAGE_BYTES$}"),
            Self::Integer(number) => number.to_string(),
        }
    }

    /// Returns `None` unless the value has exactly the bytes of some text.
    pub(super) fn decode(value: &Value) -> Option<Self> {
        let text = super::port::text_of(value)?;
        let number = text.trim_matches(['s', '.']).parse().ok()?;
        let forms = [Self::Short, Self::Page, Self::Integer].map(|form| form(number));
        forms.into_iter().find(|it| it.encode() == text)
    }
}
