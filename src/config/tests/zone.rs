//! Parsing of `--zone`.

use super::*;

fn zone(text: &str) -> Option<String> {
    let settings = validated(&[ADDRESS, ("--zone", text)]).unwrap();
    settings.zone.map(|zone| zone.to_string())
}

#[test]
fn case_quotes_and_whitespace_do_not_change_a_zone() {
    for text in ["eu-west-1a", "EU-West-1a", " \"eu-west-1a\"\r"] {
        assert_eq!(zone(text).unwrap(), "eu-west-1a", "{text:?}");
    }
    for text in ["1", "dc1.rack_7", &"z".repeat(63)] {
        assert_eq!(zone(text).unwrap(), text);
    }
}

#[test]
fn a_blank_zone_is_unset() {
    for text in ["", "  ", "''"] {
        assert_eq!(zone(text), None, "{text:?}");
    }
}

#[test]
fn a_bad_zone_is_quoted() {
    for text in ["eu west", "a,b", "eu/1", "zürich", "$ZONE", &"z".repeat(64)] {
        let error = refusal(&[("CAUSET_ZONE", text)]);
        let start = format!("CAUSET_ZONE: {text:?} is not a zone name; expected up to 63 ");
        assert!(error.starts_with(&start), "{error}");
    }
}
