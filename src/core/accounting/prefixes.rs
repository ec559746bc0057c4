//! The keys to which a setting applies, such as those that the operator has declared evictable.

mod global_keys;

use std::sync::Arc;

pub use self::global_keys::GlobalKeys;
use crate::core::id::Key;

/// A set of key prefixes, from which the global keys may be excepted. The default is empty. Cheap to clone.
///
/// Invariant: the prefixes are sorted, and none starts with another.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct KeyPrefixes {
    prefixes: Arc<[String]>,
    exceptions: Option<Arc<GlobalKeys>>,
}

impl KeyPrefixes {
    /// How settings and metrics spell the empty prefix, which matches every key.
    pub const ALL_KEYS: &str = "*";

    /// Returns the set of the keys that start with any of `prefixes`.
    pub fn new(prefixes: impl IntoIterator<Item = impl Into<String>>) -> Self {
        let mut prefixes: Vec<String> = prefixes.into_iter().map(Into::into).collect();
        prefixes.sort_unstable();
        prefixes.dedup_by(|longer, kept| longer.starts_with(kept.as_str()));
        Self {
            prefixes: prefixes.into(),
            exceptions: None,
        }
    }

    /// Returns the same prefixes, which no longer [contain](Self::contains) the `global` keys.
    #[must_use]
    pub fn except(&self, global: &GlobalKeys) -> Self {
        Self {
            prefixes: self.prefixes.clone(),
            exceptions: (!global.is_empty()).then(|| global.clone().into()),
        }
    }

    /// True if there are no prefixes, so that no key matches.
    pub fn is_empty(&self) -> bool {
        self.prefixes.is_empty()
    }

    /// True if `key` starts with one of the prefixes, and is no exception.
    pub fn contains(&self, key: &Key) -> bool {
        self.iter()
            .any(|prefix| key.as_bytes().starts_with(prefix.as_bytes()))
            && self.exceptions.as_ref().is_none_or(|it| !it.contains(key))
    }

    /// True if a key can start both with `prefix` and with one of the prefixes.
    pub fn overlaps(&self, prefix: &str) -> bool {
        self.iter()
            .any(|it| it.starts_with(prefix) || prefix.starts_with(it))
    }

    /// Iterates over the prefixes in byte order.
    pub fn iter(&self) -> impl Iterator<Item = &str> {
        self.prefixes.iter().map(String::as_str)
    }

    /// Like [`iter`](Self::iter), but yields the empty prefix as `*`, as settings spell it.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.iter()
            .map(|it| if it.is_empty() { Self::ALL_KEYS } else { it })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_sets_of_keys_have_equal_prefixes() {
        let prefixes = KeyPrefixes::new(["page/en/", "cache/", "page/", "cache/"]);
        assert_eq!(prefixes, KeyPrefixes::new(["cache/", "page/"]));
        let is_evictable = |name| prefixes.contains(&Key::new(name).unwrap());
        assert_eq!(
            ["cache/1", "page/", "page", "login/cache/"].map(is_evictable),
            [true, true, false, false]
        );
        assert!(KeyPrefixes::new(["a", ""]).names().eq(["*"]));
    }
}
