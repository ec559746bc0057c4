//! Turns the input of `causet put` and `causet update` into a JSON value.
//!
//! `put` stores valid JSON unchanged, and any other text as a JSON string. Invalid JSON is never
//! corrected, because the user may want to store exactly that text. If the text was probably meant
//! as JSON, a warning explains the syntax error.

use std::io::{self, Read};

use serde_json::value::{RawValue, to_raw_value};

use crate::encoding::{self, ZERO_BYTES_ADVICE};
use crate::terminal::{eprint_line, stdin_with_hint};

const BYTE_ORDER_MARK: char = '\u{feff}';
const COMMENT_MARKS: [&str; 3] = ["//", "/*", "#"];

/// Reads a JSON value from `argument`, or from standard input if the argument is absent or `-`. The
/// text becomes a JSON string if it is not valid JSON, or if `as_text` is true.
pub(super) fn read(argument: Option<&str>, as_text: bool) -> io::Result<Box<RawValue>> {
    let text = match argument {
        None | Some("-") => &read_stdin()?,
        Some(argument) => argument,
    };
    if !as_text {
        // Strip a byte order mark, because an argument such as "$(cat file)" may start with one.
        let json = text.trim_start_matches(BYTE_ORDER_MARK);
        match RawValue::from_string(json.to_owned()) {
            Ok(value) => return Ok(value),
            Err(error) => {
                if let Some(cause) = why_not_json(json, &error) {
                    eprint_line(&format!("written as a string, because {cause}"));
                }
            }
        }
    }
    Ok(to_raw_value(text).expect("a string always serializes"))
}

/// Returns the JSON object in `argument`, or in standard input if the argument is absent or `-`.
pub(super) fn read_object(argument: Option<&str>) -> Result<Box<RawValue>, String> {
    const EXPECTED: &str = r#"expected a JSON object, such as {"city": "Oslo"}"#;
    let text = match argument {
        None | Some("-") => &decode_stdin().map_err(|error| error.to_string())?,
        Some(argument) => argument,
    };
    let json = text.trim_start_matches(BYTE_ORDER_MARK);
    match serde_json::from_str::<Box<RawValue>>(json) {
        Ok(object) if object.get().starts_with('{') => Ok(object),
        Err(error) if json.contains('{') => {
            let hint = hint(json, &error).map(|hint| format!(" ({hint})"));
            Err(format!("{EXPECTED}: {error}{}", hint.unwrap_or_default()))
        }
        _ => Err(EXPECTED.to_owned()),
    }
}

fn decode_stdin() -> io::Result<String> {
    let mut bytes = Vec::new();
    stdin_with_hint().read_to_end(&mut bytes)?;
    Ok(encoding::decode(&bytes)?)
}

/// Reads all of standard input as text, without a final line break.
fn read_stdin() -> io::Result<String> {
    let text = decode_stdin()?;
    let line = text.strip_suffix("\r\n").or(text.strip_suffix('\n'));
    let text = line.unwrap_or(&text);
    // Warn of empty input, which usually means that the previous command in the pipeline failed.
    if text.is_empty() {
        eprint_line("warning: standard input is empty, so the value is the empty string");
    } else if text.trim().is_empty() {
        eprint_line("warning: standard input is blank, so the value is only white space");
    } else if text.contains('\0') {
        eprint_line(&format!(
            "warning: the value has zero bytes; {ZERO_BYTES_ADVICE}"
        ));
    }
    Ok(text.to_owned())
}

/// Explains `error` if `text` was probably meant as JSON. Returns `None` for ordinary text.
fn why_not_json(text: &str, error: &serde_json::Error) -> Option<String> {
    if !opens_like_json(text)
        && let Some(start) = embedded_json_start(text)
    {
        let line = text[..start].matches('\n').count() + 1;
        let preamble = if is_comment(text) {
            "a comment"
        } else {
            "a title or other text"
        };
        return Some(format!(
            "it is not valid JSON: {preamble} precedes the JSON at line {line}; remove it, or pass \
             --text to store a string"
        ));
    }
    let visible = text.trim_start_matches(|it: char| it.is_whitespace() || is_invisible(it));
    visible.starts_with(['{', '[', '"']).then(|| {
        let hint = hint(text, error).map(|hint| format!(" ({hint})"));
        format!("it is not valid JSON: {error}{}", hint.unwrap_or_default())
    })
}

/// True if `text` starts with one or more `{` or `[`, followed by a quoted string or a comment. Few
/// formats other than JSON start this way.
fn opens_like_json(text: &str) -> bool {
    let text = text.trim_start();
    let inner = text.trim_start_matches(|it: char| it.is_whitespace() || "{[".contains(it));
    inner.len() < text.len() && (inner.starts_with('"') || is_comment(inner))
}

fn is_comment(text: &str) -> bool {
    let text = text.trim_start();
    COMMENT_MARKS.iter().any(|mark| text.starts_with(mark))
}

/// True for the invisible characters that word processors, web pages and DOS editors insert.
fn is_invisible(character: char) -> bool {
    matches!(
        character,
        '\0' | '\x1a' | '\u{a0}' | '\u{200b}'..='\u{200f}' | '\u{2060}' | BYTE_ORDER_MARK
    )
}

/// Returns the offset of JSON that follows comments or a title in `text`.
fn embedded_json_start(text: &str) -> Option<usize> {
    let line_starts = || text.match_indices('\n').map(|(offset, _)| offset + 1);
    let line_at = |start: &usize| text[*start..].lines().next().unwrap_or_default().trim();
    let has_content = |start: &usize| !line_at(start).is_empty() && !is_comment(line_at(start));
    let mut candidates = vec![line_starts().find(|start| line_at(start).starts_with(['{', '[']))];
    if is_comment(text) {
        candidates.push(line_starts().find(has_content));
        candidates.push(text.find("*/").map(|offset| offset + 2));
    }
    candidates.into_iter().flatten().find(|start| {
        let rest = &text[*start..];
        opens_like_json(rest) || serde_json::from_str::<&RawValue>(rest).is_ok()
    })
}

/// Returns a hint at the likely cause of a JSON syntax error, such as a comment or a trailing
/// comma. Returns `None` if the character at the error suggests no cause.
fn hint(text: &str, error: &serde_json::Error) -> Option<String> {
    let lines = text
        .split_inclusive('\n')
        .take(error.line().checked_sub(1)?);
    let offset = lines.map(str::len).sum::<usize>() + error.column().checked_sub(1)?;
    let (before, rest) = text
        .split_at_checked(offset)
        .filter(|_| error.is_syntax())?;
    Some(match rest.chars().next()? {
        _ if is_comment(rest) => "JSON has no comments".to_owned(),
        '}' | ']' if before.trim_end().ends_with(',') => "JSON has no trailing commas".to_owned(),
        '\'' | '‘' | '“' | '„' => "JSON needs straight double quotes".to_owned(),
        other if is_invisible(other) => format!("invisible character U+{:04X}", u32::from(other)),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cause(text: &str) -> Option<String> {
        why_not_json(text, &RawValue::from_string(text.to_owned()).unwrap_err())
    }

    #[test]
    fn text_that_was_meant_as_json_gets_its_cause() {
        for (text, expected) in [
            ("# port\n8080", "a comment precedes the JSON at line 2"),
            ("// a\r\n\r\n[1]", "a comment precedes the JSON at line 3"),
            ("/* a */ [1]", "a comment precedes the JSON at line 1"),
            ("// a\n{\n// b\n\"c\": 1}", "a comment precedes"),
            ("Menu\n\n{\"a\": 1}\n", "a title or other text precedes"),
            ("[menu]\n{\"a\": 1}", "a title or other text precedes"),
            ("```json\n{\"a\": 1}\n```", "a title or other text precedes"),
            ("{\"é\": 1} // one", "no comments"),
            ("{\n  \"a\": 1, # one\n  \"b\": 2}", "no comments"),
            ("[\n{\"a\": 1},\n]", "no trailing commas"),
            ("{'a': 1}", "double quotes"),
            ("{“a”: 1}", "double quotes"),
            ("\u{200b}{}", "U+200B"),
            ("{}\r\n\x1a", "U+001A"),
            ("{\"a\": ", "EOF while parsing"),
        ] {
            let cause = cause(text).unwrap_or_default();
            assert!(cause.contains(expected), "{text:?}: {cause}");
        }
    }

    #[test]
    fn ordinary_text_gets_no_warning() {
        for text in [
            "",
            "soup",
            "# Menu\n\nSoup and bread",
            "#!/bin/sh\n[ -e file ] && echo yes",
            "; settings\n[section]\nport = 1",
            "Sources\n[1] A book",
            "Guests\n12",
        ] {
            assert_eq!(cause(text), None, "{text:?}");
        }
    }
}
