//! The keys to which a setting applies, such as those that the operator has declared evictable.

use std::sync::Arc;

use crate::core::id::Key;

/// A set of key prefixes. The default is empty. Cheap to clone.
///
/// Invariant: the prefixes are sorted, and none starts with another.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct KeyPrefixes(Arc<[String]>);

impl KeyPrefixes {
    /// How settings and metrics spell the empty prefix, which matches every key.
    pub const ALL_KEYS: &str = "*";

    /// Returns the set of the keys that start with any of `prefixes`.
    pub fn new(prefixes: impl IntoIterator<Item = impl Into<String>>) -> Self {
        let mut prefixes: Vec<String> = prefixes.into_iter().map(Into::into).collect();
        prefixes.sort_unstable();
        prefixes.dedup_by(|longer, kept| longer.starts_with(kept.as_str()));
        Self(prefixes.into())
    }

    /// True if there are no prefixes, so that no key matches.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// True if `key` starts with one of the prefixes.
    pub fn contains(&self, key: &Key) -> bool {
        self.iter()
            .any(|prefix| key.as_bytes().starts_with(prefix.as_bytes()))
    }

    /// Iterates over the prefixes in byte order.
    pub fn iter(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(String::as_str)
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
