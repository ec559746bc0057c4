//! The format of one entry of a tokens file. Later releases must keep reading it.
//!
//! ```text
//! shop: read="cart/" read="item/" write="cart/" monitor sha256=9f86…0a08  # a comment
//! ```
//!
//! The hash comes last and has a fixed length, so a line that is cut off anywhere is invalid. If
//! the next entry is appended to a cut-off line, the colon keeps that entry's name from being taken
//! for a grant.
//!
//! An error gives the position of a wrong word instead of quoting it, because the word may be a
//! token.

use super::grants::{Grant, Grants};
use super::{Token, TokenHash, check_name, is_well_formed};
use crate::config::TOKEN_PREFIX;

const HASH_LABEL: &str = "sha256=";

const GRANTS_WITHOUT_PREFIX: [Grant; 5] = [
    Grant::ReadAll,
    Grant::WriteAll,
    Grant::Monitor,
    Grant::Admin,
    Grant::Script,
];

/// Returns the line for `token`, without a line break.
pub(super) fn format(token: &Token) -> String {
    let Token { name, grants, hash } = token;
    format!("{name}: {grants} {HASH_LABEL}{}", hex::encode(hash))
}

/// Parses a trimmed line that is not a comment. The error says what is wrong with the line.
pub(super) fn parse(line: &str) -> Result<Token, String> {
    if contains_token(line) {
        let cause = "the line contains a token in clear text, but this file holds only hashes; \
                     delete the line, and create a token with `causet token add`";
        return Err(cause.to_owned());
    }
    let (name, mut rest) = line
        .split_once(':')
        .ok_or("expected NAME: GRANT... sha256=HASH, as `causet token add` writes it")?;
    check_name(name)?;
    let mut grants = Vec::new();
    let hash = loop {
        rest = rest.trim_start();
        if let Some(digits) = rest.strip_prefix(HASH_LABEL) {
            break parse_hash(digits)?;
        }
        if rest.is_empty() || rest.starts_with('#') {
            return Err("the line ends before sha256=HASH; it may be cut off".to_owned());
        }
        let (grant, after) = parse_grant(rest).map_err(|cause| {
            let column = line[..line.len() - rest.len()].chars().count() + 1;
            format!("the grant at column {column} {cause}")
        })?;
        grants.push(grant);
        rest = after;
    };
    let name = name.to_owned();
    let grants = Grants::from_iter(grants);
    grants.check()?;
    Ok(Token { name, grants, hash })
}

pub(super) fn contains_token(text: &str) -> bool {
    text.match_indices(TOKEN_PREFIX).any(|(start, _)| {
        let word = text.as_bytes().get(start..start + TOKEN_PREFIX.len() + 64);
        word.is_some_and(is_well_formed)
    })
}

/// Parses the grant at the start of `text`, and returns it with the remaining text.
fn parse_grant(text: &str) -> Result<(Grant, &str), &'static str> {
    if let Some(quoted) = text.strip_prefix("read=") {
        return parse_prefix(quoted).map(|(prefix, rest)| (Grant::Read(prefix), rest));
    }
    if let Some(quoted) = text.strip_prefix("write=") {
        return parse_prefix(quoted).map(|(prefix, rest)| (Grant::Write(prefix), rest));
    }
    let (word, rest) = split_word(text);
    let mut known = GRANTS_WITHOUT_PREFIX.into_iter();
    let grant = known.find(|grant| grant.to_string() == word).ok_or(
        "is unknown; expected read=\"PREFIX\", write=\"PREFIX\", read-all, write-all, script, \
         monitor or admin",
    )?;
    Ok((grant, rest))
}

fn parse_prefix(text: &str) -> Result<(String, &str), &'static str> {
    let mut strings = serde_json::Deserializer::from_str(text).into_iter::<String>();
    let prefix = strings.next().and_then(Result::ok);
    let prefix = prefix.ok_or("needs its prefix in double quotes, as a JSON string")?;
    match &text[strings.byte_offset()..] {
        rest if split_word(rest).0.is_empty() => Ok((prefix, rest)),
        _ => Err("needs a space after its prefix"),
    }
}

fn parse_hash(text: &str) -> Result<TokenHash, &'static str> {
    let (digits, rest) = split_word(text);
    let mut hash = TokenHash::default();
    hex::decode_to_slice(digits, &mut hash)
        .map_err(|_| "the hash is not 64 hexadecimal digits; the line may be cut off")?;
    match rest.trim_start().chars().next() {
        None | Some('#') => Ok(hash),
        Some(_) => Err("only a # comment may follow the hash; grants go before it"),
    }
}

fn split_word(text: &str) -> (&str, &str) {
    text.split_at(text.find(char::is_whitespace).unwrap_or(text.len()))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    fn token(name: &str, grants: impl IntoIterator<Item = Grant>) -> Token {
        Token {
            name: name.to_owned(),
            grants: Grants::from_iter(grants),
            hash: [0xab; 32],
        }
    }

    /// Returns prefixes that are full of the format's own syntax.
    fn prefixes() -> impl Strategy<Value = String> {
        let piece = r##"[ "#:=\\\n\r\t\x00é\u{2028}\u{feff}]| admin| sha256=[0-9]{64}|\PC"##;
        prop::collection::vec(piece, 1..6).prop_map(|pieces| pieces.concat())
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..Default::default() })]

        #[test]
        fn any_prefix_round_trips_and_no_part_of_its_line_parses(prefix in prefixes()) {
            let grants = [Grant::Read(prefix.clone()), Grant::Monitor, Grant::Write(prefix)];
            let token = token("app", grants);
            let line = format(&token);
            prop_assert!(!line.contains(['\n', '\r']));
            prop_assert_eq!(parse(&line), Ok(token));
            for (end, _) in line.char_indices() {
                prop_assert!(parse(&line[..end]).is_err(), "{}", &line[..end]);
            }
        }
    }

    #[test]
    fn a_line_that_is_appended_to_a_cut_one_gains_no_grant() {
        let first = format(&token("a", [Grant::Admin, Grant::Read("p".into())]));
        let second = token("monitor", [Grant::Write("q".into())]);
        for end in 0..=first.len() {
            if let Ok(joined) = parse(&format!("{}{}", &first[..end], format(&second))) {
                assert_eq!(joined.grants, second.grants, "cut at {end}");
            }
        }
    }

    #[test]
    fn an_invalid_line_is_refused_with_the_cause_and_is_not_quoted() {
        let digits = "c0ffee00".repeat(8);
        for (line, cause) in [
            ("causet_HEX", "clear text"),
            ("a: admin sha256=causet_HEX", "clear text"),
            ("HEX", "expected NAME: GRANT"),
            ("HEX: admin sha256=HEX", "looks like a token"),
            ("a b: admin sha256=HEX", "a name has"),
            ("a: sha256=HEX", "at least one grant"),
            ("a: admin HEX", "column 10 is unknown"),
            ("a: read sha256=HEX", "column 4 is unknown"),
            ("a: read=p sha256=HEX", "double quotes"),
            ("a: read=\"p\"admin sha256=HEX", "a space"),
            ("a: write=\"\" sha256=HEX", "use write-all"),
            ("a: admin # sha256=HEX", "ends before"),
            ("a: admin sha256=HEX0", "64 hexadecimal digits"),
            ("a: monitor sha256=HEX admin", "grants go before"),
        ] {
            let error = parse(&line.replace("HEX", &digits)).unwrap_err();
            assert!(error.contains(cause), "{line}: {error}");
            assert!(!error.contains("c0ffee"), "{error}");
        }
    }
}
