//! Selects the keys that match `--match`. The patterns use Redis' glob syntax: `*`, `?`, `[a-z]`,
//! `[^a]`, and `\` before a literal byte.
//!
//! The import matches the names itself instead of using SCAN's MATCH option. That option takes only
//! one pattern, and cannot test keys that have been deleted at the source. The same filter thus
//! decides which keys are copied and which are deleted.

use crate::redis::{Pattern, is_abbreviated, portable};

/// One glob pattern of `--match`, with its original text.
#[derive(Debug, Clone)]
pub(super) struct NamePattern {
    pub(super) text: String,
    pattern: Pattern,
}

impl NamePattern {
    fn new(text: &str) -> Self {
        Self {
            text: text.to_owned(),
            pattern: Pattern::of_any_length(text.as_bytes()),
        }
    }

    pub(super) fn matches(&self, name: &[u8]) -> bool {
        let comparison = self.pattern.compare_within(name, usize::MAX);
        comparison.is_ok_and(|it| it.is_match)
    }
}

/// Selects the keys that match any pattern of `--match`. If there are no patterns, all keys are
/// selected.
#[derive(Debug, Clone, Default)]
pub(crate) struct KeyFilter(Vec<NamePattern>);

impl KeyFilter {
    pub(crate) fn new(patterns: &[String]) -> Self {
        Self(patterns.iter().map(|it| NamePattern::new(it)).collect())
    }

    pub(super) fn has_patterns(&self) -> bool {
        !self.0.is_empty()
    }

    pub(super) fn patterns(&self) -> &[NamePattern] {
        &self.0
    }

    pub(super) fn selects(&self, name: &[u8]) -> bool {
        !self.has_patterns() || self.0.iter().any(|it| it.matches(name))
    }

    /// True if the cluster's `key` is certainly the copy of a selected Redis key. causet stores
    /// only the start and a hash of a very long name, so only a pattern that ends with `*` can
    /// select such a key.
    pub(super) fn selects_copy(&self, key: &str) -> bool {
        if !self.has_patterns() {
            return true;
        }
        let shortened = key.rsplit_once('~').filter(|_| is_abbreviated(key));
        let Some((_, name)) = portable::split_key(shortened.map_or(key, |it| it.0)) else {
            return false;
        };
        let mut patterns = self.0.iter();
        patterns.any(|it| (shortened.is_none() || it.pattern.ends_with_star()) && it.matches(&name))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_covers_the_whole_name_as_in_redis() {
        for (pattern, matching, other) in [
            ("app:*", "app:", "my-app:1"),
            ("app", "app", "app:1"),
            ("*:sess:*x", "a:sess:sess:xx", "a:sess:xy"),
            ("h?llo", "hello", "hllo"),
            ("h[ae]llo", "hallo", "hillo"),
            ("h[^e]llo", "hallo", "hello"),
            ("h[c-a]llo", "hbllo", "hdllo"),
            (r"a\*[\]]", "a*]", "ab]"),
            ("{a,b}**", "{a,b}", "a"),
        ] {
            let pattern = NamePattern::new(pattern);
            assert!(pattern.matches(matching.as_bytes()), "{matching}");
            assert!(!pattern.matches(other.as_bytes()), "{other}");
        }
    }

    #[test]
    fn a_shortened_copy_is_selected_only_by_its_start() {
        let key = portable::key(0, format!("a:{}:z", "n".repeat(2_000)).as_bytes()).unwrap();
        let selects = |pattern: &str| KeyFilter::new(&[pattern.to_owned()]).selects_copy(&key);
        assert_eq!(
            ["a:*", "b:*", "*n", "*~*", "*[0-9a-f]"].map(selects),
            [true, false, false, false, false]
        );
    }
}
