//! Makes text from users and servers safe to print.
//!
//! Keys, values and error texts can contain characters that end a line, or that a terminal executes
//! as a command. Every function here writes those characters as JSON escapes, such as `\n` and
//! `\u001b`, and leaves all other text as it is.

use std::fmt::Write;

/// True for the characters that can break a line, control a terminal, or reorder the text after
/// them. These are the C0 and C1 control characters, DEL, and Unicode's line separator, paragraph
/// separator and explicit bidirectional formatting characters. Also true for the private characters
/// that stand for the binary bytes of a Redis name, which a terminal does not show.
fn is_unsafe(character: char) -> bool {
    character.is_control()
        || matches!(character, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}' | '\u{ef00}'..='\u{efff}')
}

fn escape_except(text: &str, kept: &[char]) -> String {
    let mut escaped = String::with_capacity(text.len());
    for character in text.chars() {
        match character {
            _ if !is_unsafe(character) || kept.contains(&character) => escaped.push(character),
            '\n' => escaped.push_str("\\n"),
            '\r' => escaped.push_str("\\r"),
            '\t' => escaped.push_str("\\t"),
            // Writing to a string cannot fail.
            _ => _ = write!(escaped, "\\u{:04x}", u32::from(character)),
        }
    }
    escaped
}

/// Escapes all unsafe characters in `text`, including line breaks and tabs, so that it prints as
/// one line.
pub(crate) fn line(text: &str) -> String {
    escape_except(text, &[])
}

/// Escapes the unsafe characters in `text`, but keeps its line breaks and tabs.
pub(crate) fn lines(text: &str) -> String {
    escape_except(&text.replace("\r\n", "\n"), &['\n', '\t'])
}

/// Returns the same JSON value on one line and without tabs.
pub(crate) fn json(json: &str) -> String {
    // Valid JSON has raw tabs and line breaks only between its tokens, and the other unsafe
    // characters only inside strings.
    line(&json.replace(['\n', '\r', '\t'], " "))
}

/// Returns a key as it is, or as a JSON string if it has unsafe characters. Different keys give
/// different results, because a key that looks like such a JSON string is quoted too.
pub(crate) fn key(key: &str) -> String {
    let looks_quoted = key.starts_with('"') && key.ends_with('"') && key.contains('\\');
    if looks_quoted || key.contains(is_unsafe) {
        json(&serde_json::Value::from(key).to_string())
    } else {
        key.to_owned()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    /// Reads a printed key back, by the rule that the manual gives.
    fn unquote(printed: &str) -> String {
        if printed.starts_with('"') && printed.ends_with('"') && printed.contains('\\') {
            serde_json::from_str(printed).unwrap()
        } else {
            printed.to_owned()
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..Default::default() })]

        #[test]
        fn a_printed_key_is_safe_and_can_be_read_back(
            original in "\"?[an\"\\\\ \n\t\0\x1b\x7f\u{9b}\u{2028}\u{202e}é]{0,4}\"?"
        ) {
            let printed = key(&original);
            prop_assert!(!printed.contains(is_unsafe));
            prop_assert_eq!(unquote(&printed), original);
        }
    }

    #[test]
    fn ordinary_keys_are_unchanged() {
        for ordinary in ["user/ann", r"C:\new", "\"quoted\"", "a b", "ключ", "👩‍💻"] {
            assert_eq!(key(ordinary), ordinary);
        }
    }

    #[test]
    fn a_binary_byte_of_a_redis_name_is_visible() {
        assert_eq!(key("redis/0/a\u{efff}"), r#""redis/0/a\uefff""#);
    }

    #[test]
    fn json_keeps_its_value() {
        let text = "{\r\n\t\"a\": \"\\n\u{7f}\u{9b}\u{2028}\"\n}";
        assert_eq!(json(text), r#"{   "a": "\n\u007f\u009b\u2028" }"#);
    }

    #[test]
    fn only_text_of_several_lines_keeps_its_line_breaks() {
        let text = "a\r\n\tb\r\x1b[2J";
        assert_eq!(line(text), r"a\r\n\tb\r\u001b[2J");
        assert_eq!(lines(text), "a\n\tb\\r\\u001b[2J");
    }
}
