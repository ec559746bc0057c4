//! Makes numeric `for` loops count in integers wherever their numbers are whole.
//!
//! Lua 5.4 counts in floats unless the start and the step are integers. In `for i = ARGV[1], 9`,
//! `'page:' .. i` would thus name the key `page:1.0`, where Redis has `page:1`.

use std::ops::Range;

/// The sandbox declares `_number`. The inner parentheses keep only the first result of a call.
const BEFORE: &[u8] = b"_number((";
const AFTER: &[u8] = b"))";

/// Returns `source` with a conversion around each loop's start and step, on the same lines.
pub(super) fn with_whole_counters(source: &[u8]) -> Vec<u8> {
    let mut output = Vec::with_capacity(source.len());
    let mut copied = 0;
    let mut tokens = Tokens {
        source,
        position: 0,
    };
    while let Some(token) = tokens.next() {
        if &source[token] == b"for" && tokens.nth(1).is_some_and(|it| &source[it] == b"=") {
            for expression in header(&mut tokens)
                .unwrap_or_default()
                .into_iter()
                .step_by(2)
            {
                let text = &source[expression.clone()];
                if !text.iter().all(u8::is_ascii_digit) {
                    output
                        .extend([&source[copied..expression.start], BEFORE, text, AFTER].concat());
                    copied = expression.end;
                }
            }
        }
    }
    output.extend(&source[copied..]);
    output
}

/// Returns the expressions between `=` and `do`, unless they are malformed or define a function.
fn header(tokens: &mut Tokens<'_>) -> Option<Vec<Range<usize>>> {
    let mut expressions = Vec::new();
    let mut current: Option<Range<usize>> = None;
    let mut depth = 0_usize;
    while expressions.len() < 3 {
        let token = tokens.next()?;
        match &tokens.source[token.clone()] {
            b"function" => return None,
            b"do" => {
                expressions.push(current?);
                return Some(expressions);
            }
            b"," if depth == 0 => {
                expressions.push(current.take()?);
                continue;
            }
            b"(" | b"[" | b"{" => depth += 1,
            b")" | b"]" | b"}" => depth = depth.checked_sub(1)?,
            _ => {}
        }
        current = Some(current.map_or(token.start, |it| it.start)..token.end);
    }
    None
}

/// Iterates over words, strings and single other characters, and skips comments.
struct Tokens<'a> {
    source: &'a [u8],
    position: usize,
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
                _ => run(rest, |it| it.is_ascii_alphanumeric() || it == b'_').max(1),
            };
            self.position = start + length;
            if !rest.starts_with(b"--") {
                return Some(start..self.position);
            }
        }
    }
}

/// Counts the bytes at the start of `text` that match.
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_starts_and_steps_are_converted() {
        for marked in [
            "for i=<ARGV[1]>,ARGV[2] do for j = 1, f(a, b), <#t / 2> do end end",
            "for i = <f(',', t[1]) or 1> -- do, or not\n, 9 --[=[ ]] , ]=] , <-1> do end",
            "for k, v in pairs(t) do wait_for = a, b do end end",
            r#"return 'for i=a,b do', "\"for i=a,b do", [[for i=a,b do]] -- for i=a,b do"#,
            "for i = (function() for j = <a>, b do end end)(), 2 do end",
            "for i = ), 2 do end for i = , 2 do end",
        ] {
            let source = marked.replace(['<', '>'], "").into_bytes();
            let expected = marked.replace('<', "_number((").replace('>', "))");
            assert_eq!(
                String::from_utf8(with_whole_counters(&source)).unwrap(),
                expected
            );
            for end in 0..source.len() {
                assert!(with_whole_counters(&source[..end]).len() >= end);
            }
        }
    }
}
