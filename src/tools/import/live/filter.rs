//! Selects the keys of `--match`, by Redis' patterns: `*`, `?`, `[a-z]`, `[^a]`, and `\` before a
//! literal byte.
//!
//! The import compares the names itself, because SCAN takes only one pattern and cannot judge the
//! keys that the source no longer has. One rule therefore bounds both copies and deletes.

use std::ops::RangeInclusive;

use crate::redis::{is_abbreviated, portable};

#[derive(Debug, Clone, PartialEq, Eq)]
enum Element {
    AnyBytes,
    /// One byte that is in a range, or in none if the class is negated.
    Class {
        ranges: Vec<RangeInclusive<u8>>,
        is_negated: bool,
    },
}

#[derive(Debug, Clone)]
pub(super) struct NamePattern {
    pub(super) text: String,
    elements: Vec<Element>,
}

impl NamePattern {
    fn new(text: &str) -> Self {
        let class = |ranges, is_negated| Element::Class { ranges, is_negated };
        let mut rest = text.as_bytes();
        let mut elements = Vec::new();
        while let Some(&byte) = rest.split_off_first() {
            elements.push(match byte {
                b'*' => Element::AnyBytes,
                b'?' => class(Vec::new(), true),
                b'[' => {
                    let negated = rest.strip_prefix(b"^");
                    rest = negated.unwrap_or(rest);
                    class(take_ranges(&mut rest), negated.is_some())
                }
                b'\\' => {
                    let literal = rest.split_off_first().copied().unwrap_or(byte);
                    class(Vec::from([literal..=literal]), false)
                }
                _ => class(Vec::from([byte..=byte]), false),
            });
        }
        let text = text.to_owned();
        Self { text, elements }
    }

    /// A match returns only to the latest `*`, so it takes at most the product of both lengths.
    pub(super) fn matches(&self, mut name: &[u8]) -> bool {
        let mut elements = &self.elements[..];
        let mut after_star = None;
        loop {
            (elements, name) = match (elements, name) {
                ([], []) | ([Element::AnyBytes], _) => return true,
                ([Element::AnyBytes, later @ ..], _) => *after_star.insert((later, name)),
                ([Element::Class { ranges, is_negated }, later @ ..], [byte, rest @ ..])
                    if ranges.iter().any(|it| it.contains(byte)) != *is_negated =>
                {
                    (later, rest)
                }
                _ => match after_star {
                    Some((later, [_, rest @ ..])) => *after_star.insert((later, rest)),
                    _ => return false,
                },
            };
        }
    }
}

/// Reads a class up to its `]`, or to the end of the pattern.
fn take_ranges(text: &mut &[u8]) -> Vec<RangeInclusive<u8>> {
    let mut ranges = Vec::new();
    loop {
        let (one, other, length) = match **text {
            [] => return ranges,
            [b']', ..] => {
                *text = &text[1..];
                return ranges;
            }
            [b'\\', byte, ..] => (byte, byte, 2),
            [one, b'-', other, ..] => (one, other, 3),
            [byte, ..] => (byte, byte, 1),
        };
        ranges.push(one.min(other)..=one.max(other));
        *text = &text[length..];
    }
}

/// The keys that match any of some patterns. Without a pattern, it has all keys.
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

    /// True if the cluster's `key` is certainly the copy of a selected name. Of a shortened name,
    /// only the start is known, so only a pattern that ends with `*` can select it.
    pub(super) fn selects_copy(&self, key: &str) -> bool {
        if !self.has_patterns() {
            return true;
        }
        let shortened = key.rsplit_once('~').filter(|_| is_abbreviated(key));
        let Some((_, name)) = portable::split_key(shortened.map_or(key, |it| it.0)) else {
            return false;
        };
        self.0.iter().any(|it| {
            let is_open = it.elements.last() == Some(&Element::AnyBytes);
            (shortened.is_none() || is_open) && it.matches(&name)
        })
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
