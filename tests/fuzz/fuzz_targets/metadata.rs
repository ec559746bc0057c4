//! Checks that the parser of client metadata accepts or rejects any text without a panic. Printing
//! and parsing again must not change the metadata. Merging must be commutative and idempotent.
//!
//! The input is two texts, separated by a newline.

#![no_main]

use causet::core::metadata::Metadata;
use libfuzzer_sys::fuzz_target;

/// Parses metadata; returns `None` if `text` is invalid. Checks that the result stays the same when
/// it is printed and parsed again, and when whitespace surrounds `text`.
fn parse_and_check(text: &str) -> Option<Metadata> {
    let metadata = Metadata::from_json(text).ok()?;
    let printed = metadata.to_json();
    assert_eq!(Metadata::from_json(&printed).as_ref(), Ok(&metadata));
    let padded = format!(" \t{text}\r ");
    assert_eq!(Metadata::from_json(&padded).as_ref(), Ok(&metadata));
    let json: serde_json::Value = serde_json::from_str(&printed).expect("printed metadata is JSON");
    let members = json.as_object().expect("an object");
    assert!(members["stamp"].is_u64() && members["clocks"].is_object());
    if metadata != Metadata::default() {
        serde_json::from_str::<serde_json::Value>(text).expect("accepted metadata is JSON");
    }
    Some(metadata)
}

fn merged(a: &Metadata, b: &Metadata) -> Metadata {
    let mut merged = a.clone();
    merged.merge(b);
    // The read token belongs to one response, and is not merged.
    merged.read_token = 0;
    merged
}

fuzz_target!(|text: &str| {
    let (first, second) = text.split_once('\n').unwrap_or((text, ""));
    let (Some(a), Some(b)) = (parse_and_check(first), parse_and_check(second)) else {
        return;
    };
    let both = merged(&a, &b);
    assert_eq!(both, merged(&b, &a));
    assert_eq!(both, merged(&both, &a), "merging twice adds nothing");
    assert_eq!(Metadata::from_json(&both.to_json()), Ok(both));
});
