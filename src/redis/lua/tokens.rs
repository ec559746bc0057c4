//! Splits Lua source into tokens. Invalid source gives some tokens too, and no token is ever empty.

use std::ops::Range;

/// Texts to insert, with their positions in the source. Texts at the same position keep their
/// order.
pub(super) type Insertions = Vec<(usize, &'static [u8])>;

pub(super) fn insert(source: &[u8], mut insertions: Insertions) -> Vec<u8> {
    insertions.sort_by_key(|(position, _)| *position);
    let mut output = Vec::with_capacity(source.len());
    let mut copied = 0;
    for (position, text) in insertions {
        output.extend(&source[copied..position]);
        output.extend(text);
        copied = position;
    }
    output.extend(&source[copied..]);
    output
}

/// A simple Lua tokenizer. It yields words, numerals, strings, runs of dots, `::` and single other
/// characters, and skips comments. A numeral such as `1e-3` is split at the sign of its exponent.
pub(super) struct Tokens<'a> {
    source: &'a [u8],
    position: usize,
}

impl<'a> Tokens<'a> {
    pub(super) fn of(source: &'a [u8]) -> Self {
        Self {
            source,
            position: 0,
        }
    }
}

impl Iterator for Tokens<'_> {
    type Item = Range<usize>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            let rest = self.source[self.position..].trim_ascii_start();
            let start = self.source.len() - rest.len();
            let length = match rest {
                [] => return None,
                [b'-', b'-', text @ ..] => {
                    2 + long_string(text).unwrap_or_else(|| run(text, |it| !b"\r\n".contains(&it)))
                }
                [b'"' | b'\'', ..] => short_string(rest),
                [b'[', ..] => long_string(rest).unwrap_or(1),
                [b':', b':', ..] => 2,
                [b'.', ..] => run(rest, |it| it == b'.').min(3),
                [b'0'..=b'9', ..] => run(rest, |it| it.is_ascii_alphanumeric() || it == b'.'),
                _ => run(rest, |it| it.is_ascii_alphanumeric() || it == b'_').max(1),
            };
            self.position = start + length;
            if !rest.starts_with(b"--") {
                return Some(start..self.position);
            }
        }
    }
}

/// Counts the consecutive matching bytes at the start of `text`.
fn run(text: &[u8], matches: impl Fn(u8) -> bool) -> usize {
    text.iter().take_while(|it| matches(**it)).count()
}

/// Returns the length of the quoted string at the start of `text`.
fn short_string(text: &[u8]) -> usize {
    let mut end = 1;
    while end < text.len() && text[end] != text[0] {
        end += if text[end] == b'\\' { 2 } else { 1 };
    }
    text.len().min(end + 1)
}

/// Returns the length of a string such as `[==[a]==]`, if `text` starts with one.
fn long_string(text: &[u8]) -> Option<usize> {
    let level_at = |start: usize, bracket: u8| {
        let rest = text[start..].strip_prefix(&[bracket])?;
        Some(run(rest, |it| it == b'=')).filter(|level| rest.get(*level) == Some(&bracket))
    };
    let level = level_at(0, b'[')?;
    let close = (0..text.len()).find(|start| level_at(*start, b']') == Some(level));
    Some(close.map_or(text.len(), |start| start + level + 2))
}
