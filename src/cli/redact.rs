//! Removes credentials from error messages. A user may type a token in the wrong place, and an
//! error message that quotes the input would carry the token into a log.

use crate::config::{TOKEN_PREFIX, resembles_credential};

/// The text that stands in for a credential.
const HIDDEN: &str = "***";

/// The fewest hexadecimal digits after [`TOKEN_PREFIX`] that count as a token. Text with fewer
/// digits is an ordinary name, such as a metric's, and is not redacted.
const TOKEN_DIGITS_MIN: usize = 16;

/// The parameters of URLs and connection strings that hold a password.
const PASSWORD_LABELS: [&str; 3] = ["password=", "pass=", "auth="];

/// Returns `text` with the secret digits of each access token replaced by `***`.
pub(super) fn tokens(text: &str) -> String {
    let mut parts = text.split(TOKEN_PREFIX);
    let mut redacted = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let rest = part.trim_start_matches(|c: char| c.is_ascii_hexdigit());
        if part.len() - rest.len() >= TOKEN_DIGITS_MIN {
            redacted.extend([TOKEN_PREFIX, HIDDEN, rest]);
        } else {
            redacted.extend([TOKEN_PREFIX, part]);
        }
    }
    redacted
}

/// Returns an invalid argument in a form that is safe to quote: without tokens, secrets, and the
/// user and password of a URL.
pub(super) fn argument(text: &str) -> String {
    let lower = text.to_ascii_lowercase();
    let starts = PASSWORD_LABELS.map(|label| lower.find(label).map(|at| at + label.len()));
    match starts.into_iter().flatten().min() {
        // Hide the whole text if `@` follows the label. A label such as `pass=` may then be part of
        // a URL's password, which began before the label.
        Some(start) if text[start..].contains('@') => HIDDEN.to_owned(),
        Some(start) => without_credentials(&text[..start]) + HIDDEN,
        None => without_credentials(text),
    }
}

fn without_credentials(text: &str) -> String {
    // Text before `@` is hidden as a URL's user and password. JSON is exempt, because a key's
    // version has `@` in its writer names.
    if let Some((user, host)) = text.rsplit_once('@').filter(|_| !text.starts_with('{')) {
        let scheme = user.find("://").map_or("", |at| &user[..at + "://".len()]);
        return tokens(&format!("{scheme}{HIDDEN}@{host}"));
    }
    // `resembles_credential` is true for any text with control characters, so replace those
    // characters for the check. Control characters alone do not make a credential, and the user
    // needs to see them.
    if resembles_credential(&text.replace(char::is_control, " ")) {
        return HIDDEN.to_owned();
    }
    tokens(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_are_hidden_and_other_arguments_are_kept() {
        let hex = "0123456789abcdef".repeat(4);
        for (text, expected) in [
            (format!("causet_{hex}"), "***"),
            (format!("{hex}\n"), "***"),
            (format!("a:1/?t=causet_{hex}&x"), "a:1/?t=causet_***&x"),
            ("https://ann:p@ss@a:1".to_owned(), "https://***@a:1"),
            ("ann:pass@a:1".to_owned(), "***@a:1"),
            ("redis://a?auth=p&db=1".to_owned(), "redis://a?auth=***"),
            ("a:1,Password=p@ss".to_owned(), "***"),
        ] {
            assert_eq!(argument(&text), expected);
        }
        for text in ["", "http://a:1/path", "causet_face", "a\nb", r#"{"a:1@7":"#] {
            assert_eq!(argument(text), text);
        }
    }
}
