//! Inline commands: words on one line, as people and health checks type them.

use super::request::{Request, is_word};

/// True for the first line of an HTTP request, or for its `Host` header.
pub(crate) fn is_http(line: &[u8]) -> bool {
    let mut words = line.split(|byte| *byte == b' ');
    let first = words.next().unwrap_or_default();
    let has_version = words.nth(1).is_some_and(|it| it.starts_with(b"HTTP/"));
    has_version || is_word(first, "POST") || is_word(first, "Host:")
}

/// Splits a line into arguments. Returns `None` if its quotes are unbalanced.
pub(crate) fn split(line: &[u8]) -> Option<Request> {
    let mut request = Request::default();
    let mut rest = line.trim_ascii_start();
    while !rest.is_empty() {
        let is_plain = |byte: &&u8| !byte.is_ascii_whitespace() && !matches!(byte, b'"' | b'\'');
        request.push(rest.split_off(..rest.iter().take_while(is_plain).count())?);
        if let [quote @ (b'"' | b'\''), quoted @ ..] = rest {
            rest = unquote(quoted, *quote, &mut request)?;
        }
        request.end_argument();
        rest = rest.trim_ascii_start();
    }
    Some(request)
}

/// Appends the text up to the closing quote, which must end its word. Returns the rest of the line.
fn unquote<'a>(mut text: &'a [u8], quote: u8, request: &mut Request) -> Option<&'a [u8]> {
    loop {
        let (byte, length) = match text {
            [] => return None,
            [first, rest @ ..] if *first == quote => {
                return rest
                    .first()
                    .is_none_or(u8::is_ascii_whitespace)
                    .then_some(rest);
            }
            [b'\\', escaped, rest @ ..] if quote == b'"' || *escaped == quote => {
                unescape(*escaped, rest)
            }
            [first, ..] => (*first, 1),
        };
        request.push(&[byte]);
        text = &text[length..];
    }
}

/// Returns the byte for an escape sequence, and the sequence's length with its backslash.
fn unescape(letter: u8, rest: &[u8]) -> (u8, usize) {
    let mut decoded = [0];
    let digits = rest.get(..2).unwrap_or_default();
    match letter {
        b'x' if hex::decode_to_slice(digits, &mut decoded).is_ok() => (decoded[0], 4),
        b'n' => (b'\n', 2),
        b'r' => (b'\r', 2),
        b't' => (b'\t', 2),
        b'b' => (0x08, 2),
        b'a' => (0x07, 2),
        other => (other, 2),
    }
}
