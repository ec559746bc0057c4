//! Makes the escapes in strings mean what they do in Lua 5.1.
//!
//! There, a backslash before any other character is dropped, so `'a\-b'` is `a-b` and `'\x41'` is
//! `x41`. Lua 5.4 refuses the first, and reads the second as `A`.

use super::tokens::Tokens;

/// Returns `source` without the backslashes that Lua 5.1 ignores. Returns `None` if it has none.
pub(super) fn without_idle_backslashes(source: &[u8]) -> Option<Vec<u8>> {
    let mut output = Vec::new();
    let mut copied = 0;
    for string in Tokens::of(source).filter(|it| matches!(source[it.start], b'"' | b'\'')) {
        let mut positions = string.start..string.end - 1;
        while let Some(backslash) = positions.find(|it| source[*it] == b'\\') {
            if !is_escape(source[backslash + 1]) {
                output.extend(&source[copied..backslash]);
                copied = backslash + 1;
            }
            positions.next();
        }
    }
    (copied > 0).then(|| [&output, &source[copied..]].concat())
}

fn is_escape(byte: u8) -> bool {
    byte.is_ascii_digit() || b"abfnrtv\\\"'\r\n".contains(&byte)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unknown_escapes_in_quoted_strings_change() {
        assert_eq!(
            without_idle_backslashes(br"'\n\\-\'\0' [[\-]] -- '\-'"),
            None
        );
        assert_eq!(
            without_idle_backslashes(br#"'a\-\\\.' "\x41" '\"#).unwrap(),
            br#"'a-\\.' "x41" '\"#
        );
    }
}
