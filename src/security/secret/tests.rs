//! Tests of the secret file.

use std::path::Path;

use super::*;
use crate::security::file::FileSource;

const HEX: &str = "86addef47ef3d897d2eb81e0dcc2f91634bf88b0746abfddbb34fb868fcd6f78";
const BASE64: &str = "hq3e9H7z2JfS64Hg3ML5FjS/iLB0ar/duzT7ho/Nb3g=";

fn parse(text: &str, allows_none: bool) -> Result<SecretList, String> {
    let file = FileSource::new("--cluster-secret-file", Path::new("secret")).with_text(text);
    SecretList::parse(&file, allows_none).map_err(|error| error.to_string())
}

fn ids(text: &str) -> Vec<Option<KeyId>> {
    let entries = parse(text, true).unwrap().entries;
    let ids = entries.iter().map(|it| it.as_ref().map(PeerKey::id));
    ids.collect()
}

#[test]
fn the_spelling_of_a_list_does_not_matter() {
    let expected = ids(&format!("{HEX}, none"));
    assert!(matches!(expected[..], [Some(_), None]));
    for text in [
        format!("{HEX}\nnone\n\n"),
        format!("\u{feff}{}\r\nNone\r\n", HEX.to_uppercase()),
        format!("# the new one\n{BASE64} # since May\n\tnone,"),
        format!("{},none", BASE64.replace('/', "_")),
    ] {
        assert_eq!(ids(&text), expected, "{text}");
    }
}

#[test]
fn the_first_entry_is_presented_and_all_are_accepted() {
    let (id, other) = (ids(HEX)[0], ids(&generate())[0]);
    let turning_on = parse(&format!("none, {HEX}"), true).unwrap();
    assert!(turning_on.presented().is_none() && turning_on.accepts_plain());
    assert!(turning_on.accepts(id) && !turning_on.accepts(other));
    let rotating = parse(&format!("{HEX}, {}", generate()), false).unwrap();
    assert_eq!(rotating.presented().map(PeerKey::id), id);
    assert!(!rotating.accepts_plain());
}

/// Guards against an obscure error for a bad secret file, and against an error that reveals it.
#[test]
fn an_error_names_the_file_the_line_and_the_cause_but_not_the_entry() {
    let counting: Vec<u8> = (0..32).collect();
    for (entry, cause) in [
        ("correct horse battery staple".to_owned(), "password"),
        ("Tr0ub4dor".to_owned(), "password"),
        (format!("\"{HEX}\""), "64 hexadecimal digits"),
        (format!("{HEX} {HEX}"), "commas"),
        (HEX[..63].to_owned(), "this has 63"),
        (HEX.repeat(2), "this has 128"),
        (STANDARD.encode(HEX), "32 random bytes"),
        (format!("{TOKEN_PREFIX}{HEX}"), "token"),
        ("0".repeat(64), "not random"),
        ("0123456789abcdef".repeat(4), "not random"),
        (hex::encode(counting), "not random"),
        (
            STANDARD.encode("Jackdaws love my big quartz fox\n"),
            "not random",
        ),
        ([HEX; ENTRIES_MAX].join(","), "more than 16"),
    ] {
        let error = parse(&format!("{HEX}\n\n{entry}\n"), true).unwrap_err();
        assert!(error.starts_with("--cluster-secret-file secret, line 3: "));
        assert!(error.contains(cause), "{entry}: {error}");
        assert!(!error.contains(&entry[..8]), "{error}");
    }
    for empty in ["", "\u{feff}\r\n", "# none\n,"] {
        assert!(parse(empty, true).unwrap_err().contains("no entry"));
    }
    let error = parse(&format!("{HEX}\nnone"), false).unwrap_err();
    assert!(error.contains("line 2") && error.contains("--tokens-file"));
}

#[test]
fn generated_secrets_are_valid_and_distinct() {
    let secrets: BTreeSet<_> = (0..1_000).map(|_| decode(&generate()).unwrap()).collect();
    assert_eq!(secrets.len(), 1_000);
}

#[test]
fn the_summary_and_the_debug_output_show_only_the_id_of_a_key() {
    let list = parse(&format!("{HEX}, none"), true).unwrap();
    assert_eq!(list.summary(), "3f0b443f1a9f4659,none");
    let expected = "[Some(PeerKey(3f0b443f1a9f4659)), None]";
    assert_eq!(format!("{:?}", list.entries), expected);
}
