//! Accepts unknown escape sequences in string literals, as Lua 5.1 does.
//!
//! Lua 5.1 drops the backslash of an unknown escape, so `'a\-b'` is `a-b`, whereas Lua 5.4 refuses
//! the script. The escapes that Lua 5.4 has added keep their meaning, as causet's manual promises.

use super::tokens::Tokens;

/// Returns `source` without the backslashes that Lua 5.1 ignores. Returns `None` if `source` has no
/// such backslash.
pub(super) fn without_idle_backslashes(source: &[u8]) -> Option<Vec<u8>> {
    let mut output = Vec::new();
    let mut copied = 0;
    for string in Tokens::of(source).filter(|it| matches!(source[it.start], b'"' | b'\'')) {
        let mut positions = string.start..string.end - 1;
        while let Some(backslash) = positions.find(|it| source[*it] == b'\\') {
            if !is_escape(&source[backslash + 1..]) {
                output.extend(&source[copied..backslash]);
                copied = backslash + 1;
            }
            positions.next();
        }
    }
    (copied > 0).then(|| [&output, &source[copied..]].concat())
}

/// True if Lua 5.4 knows the escape with which `text` begins.
fn is_escape(text: &[u8]) -> bool {
    match text {
        [b'x', high, low, ..] => high.is_ascii_hexdigit() && low.is_ascii_hexdigit(),
        [b'u', b'{', ..] => true,
        [byte, ..] => byte.is_ascii_digit() || b"abfnrtvz\\\"'\r\n".contains(byte),
        [] => false,
    }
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
            br#"'a-\\.' "\x41" '\"#
        );
    }
}
