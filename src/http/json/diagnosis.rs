//! Explains why a body is not a JSON object, with a hint on how to correct it.

/// The number of characters that an error message quotes, starting at the syntax error.
const EXCERPT_CHARS: usize = 12;

/// The first bytes of gzip data.
const GZIP_MAGIC: &[u8] = &[0x1f, 0x8b];

/// Explains why parsing `body` failed with `error`. The text becomes the `"detail"` field of the
/// error response.
pub(super) fn explain(body: &[u8], error: &serde_json::Error) -> String {
    if let Some(encoding) = wide_encoding(body) {
        return format!("the body is {encoding}; send it as UTF-8");
    }
    if body.starts_with(GZIP_MAGIC) {
        return "the body is compressed; send it uncompressed".to_owned();
    }
    match std::str::from_utf8(body) {
        Err(not_utf8) => {
            let byte = not_utf8.valid_up_to() + 1;
            format!("the body is not UTF-8: byte {byte} is invalid; send it as UTF-8")
        }
        Ok(text) if error.is_syntax() => with_excerpt(text, error),
        Ok(_) => error.to_string(),
    }
}

/// Returns the name of the body's encoding if it is UTF-16 or UTF-32. The first bytes reveal this,
/// because a JSON object starts with an ASCII character or a byte order mark.
fn wide_encoding(body: &[u8]) -> Option<&'static str> {
    match body {
        [0xff, 0xfe, 0, 0, ..] | [0, 0, _, _, ..] | [_, 0, 0, 0, ..] => Some("UTF-32"),
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] | [0, _, ..] | [_, 0, ..] => Some("UTF-16"),
        _ => None,
    }
}

fn with_excerpt(text: &str, error: &serde_json::Error) -> String {
    let lines = text
        .split_inclusive('\n')
        .take(error.line().saturating_sub(1));
    let line = lines.map(str::len).sum::<usize>();
    let offset = line + error.column().saturating_sub(1);
    let (before, rest) = text.split_at_checked(offset).unwrap_or((text, ""));
    let excerpt: String = rest.chars().take(EXCERPT_CHARS).collect();
    format!("{error}, at {excerpt:?}{}", hint(before, rest))
}

/// Returns a hint for correcting a common syntax error, or an empty string if no hint applies.
/// `before` is the text before the error, and `rest` is the remaining text.
fn hint(before: &str, rest: &str) -> &'static str {
    let is_object = before.trim_start().starts_with('{');
    let at_token_start = before.trim_end().ends_with(['{', '[', ',', ':']);
    let comes_next = |word: &&str| rest.starts_with(*word);
    let is_word = |c: char| c.is_alphabetic() || "'`\\‘’‚“”„«»".contains(c);
    if !is_object {
        r#"; send an object such as {"name":"text"}, not form data such as name=text"#
    } else if at_token_start
        && ["None", "True", "False", "NaN", "undefined"]
            .iter()
            .any(comes_next)
    {
        "; use null, true or false instead"
    } else if at_token_start && rest.starts_with(is_word) {
        r#"; names and strings need straight double quotes, as in {"name":"text"}"#
    } else {
        ""
    }
}
