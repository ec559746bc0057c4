use super::*;
use crate::core::testing::{write_after, write_id};

fn observed() -> Metadata {
    let mut metadata = Metadata::default();
    metadata.observe(&write_after(10, 3, &[write_id(9, 1)]).version);
    Arc::make_mut(&mut metadata.deps).base = Timestamp::from_ms(1);
    metadata.read_token = 7;
    metadata
}

#[test]
fn metadata_survives_the_round_trip_through_json() {
    let json = observed().to_json();
    assert_eq!(Metadata::from_json(&json), Ok(observed()));
}

#[test]
fn all_spellings_of_empty_metadata_are_accepted() {
    for text in [
        "null",
        " \"null\"",
        "{}",
        "\"\"",
        "",
        "[]",
        "[ ]",
        r#"{"stamp":null}"#,
        r#"{"stamp":0.0,"clocks":[]}"#,
        r#"{"stamp":[0,0.0],"clocks":[]}"#,
        r#"{"stamp":null,"base":null,"clocks":{"0/1":{},"0/2":[],"1/2":null}}"#,
    ] {
        assert_eq!(Metadata::from_json(text), Ok(Metadata::default()), "{text}");
    }
}

#[test]
fn the_timestamp_of_legacy_metadata_becomes_its_base() {
    let json = r#"{"stamp":[1790000000000,2],"clocks":{"0/s0":{"10.10.0.2:8090@1a2b3c":7}}}"#;
    let metadata = Metadata::from_json(json).unwrap();
    assert_eq!(metadata.timestamp.ms(), 1_790_000_000_000);
    assert_eq!(metadata.deps.base, metadata.timestamp);
    assert!(metadata.deps.clock.is_empty());
}

#[test]
fn the_number_of_entries_is_limited() {
    let with = |entries: usize| {
        let entry = |n| format!(r#""10.0.0.1:1@{n:x}":1"#);
        let entries: Vec<String> = (1..=entries).map(entry).collect();
        let clock = entries.join(",");
        Metadata::from_json(&format!(r#"{{"stamp":1,"clocks":{{"0/1":{{{clock}}}}}}}"#))
    };
    assert!(with(Metadata::ENTRIES_MAX).is_ok());
    assert!(with(Metadata::ENTRIES_MAX + 1).is_err());
}

#[test]
fn malformed_metadata_is_rejected() {
    for text in [
        "[{}]",
        "7",
        "\"x\"",
        "{\"stamp\":-1}",
        "{\"stamp\":[1]}",
        "{\"a\":1}",
        "{\"stamp\":1,\"stamp\":1}",
        r#"{"stamp":9007199254740992}"#,
        r#"{"clocks":{"0/1":{"10.0.0.1:1@1":1}}}"#,
        r#"{"stamp":1,"clocks":{"0/1":{"10.0.0.1:1@1":null}}}"#,
        r#"{"stamp":1,"clocks":{"0/1":{"10.0.0.1:1@1":0}}}"#,
        r#"{"stamp":1,"clocks":{"0/1":{"10.0.0.1:1@1":-1}}}"#,
        r#"{"stamp":1,"clocks":{"0/1":{"10.0.0.1:1@01":1}}}"#,
        r#"{"stamp":1,"clocks":{"0/s0":{"10.0.0.1:1@1":1}}}"#,
        r#"{"stamp":1,"clocks":{"0/1":{"10.0.0.1:1@1":9,"10.0.0.1:1@1":1}}}"#,
    ] {
        assert!(Metadata::from_json(text).is_err(), "{text}");
    }
}

#[test]
fn the_timestamp_is_raised_to_the_latest_entry() {
    let json = r#"{"stamp":1,"clocks":{"1/2":{"10.0.0.1:1@1":9}}}"#;
    assert_eq!(Metadata::from_json(json).unwrap().timestamp.as_u64(), 9);
}

#[test]
fn missing_dependencies_are_grouped_by_shard_range_unless_the_base_is_missing() {
    let clocks = r#"{"0/2":{"10.0.0.1:1@1":5,"10.0.0.2:1@1":6},"1/2":{"10.0.0.3:1@1":7}}"#;
    let missing = |base: u64| {
        let json = format!(r#"{{"stamp":7,"base":{base},"clocks":{clocks}}}"#);
        deps_to_json(&Metadata::from_json(&json).unwrap().deps)
    };
    assert_eq!(missing(0), clocks);
    assert_eq!(missing(4), r#"{"*":{"*":4}}"#);
}

#[test]
fn a_read_token_depends_on_the_key_and_the_version_and_fits_a_double() {
    let [a, b] = ["a", "b"].map(|key| Key::new(key).unwrap());
    let (first, second) = (Some(write_id(1, 1)), Some(write_id(1, 2)));
    let reads = [(&a, None), (&b, None), (&a, first), (&a, second)];
    let tokens = std::collections::BTreeSet::from(reads.map(|(key, id)| read_token(key, id)));
    assert_eq!(tokens.len(), reads.len());
    assert!(tokens.iter().all(|token| (1..1 << 53).contains(token)));
}
