//! Client metadata, timestamps and writes: their merge rules and their encodings.

use std::sync::Arc;

use causet::core::clock::watermark::Watermark;
use causet::core::id::timestamp::Timestamp;
use causet::core::metadata::Metadata;
use causet::core::replica::Admission;
use causet::core::wire;
use causet::core::write::{Value, Write};
use proptest::collection::vec;
use proptest::prelude::*;

use crate::strategies::{any_json, any_member, any_metadata, any_timestamp, any_write};

/// Merges two metadata values and clears the read token of the result. That token identifies the
/// version that the client last read or wrote, and the merge rules do not apply to it.
fn merged(a: &Metadata, b: &Metadata) -> Metadata {
    let mut merged = a.clone();
    merged.merge(b);
    merged.read_token = 0;
    merged
}

fn convert_numbers_to_doubles(json: &mut serde_json::Value) {
    use serde_json::Value::{Number, Object};
    match json {
        Object(members) => members.values_mut().for_each(convert_numbers_to_doubles),
        Number(number) => *json = number.as_f64().into(),
        _ => {}
    }
}

proptest! {
    #![proptest_config(crate::seeded())]

    #[test]
    fn metadata_survives_json_with_reordered_members_and_whitespace(metadata in any_metadata()) {
        let json = metadata.to_json();
        prop_assert_eq!(Metadata::from_json(&json), Ok(metadata.clone()));
        let parsed: serde_json::Value = serde_json::from_str(&json).unwrap();
        let printed = serde_json::to_string_pretty(&parsed).unwrap();
        prop_assert_eq!(Metadata::from_json(&printed), Ok(metadata));
    }

    #[test]
    fn metadata_survives_a_library_that_keeps_numbers_as_doubles_and_empty_objects_as_arrays(
        metadata in any_metadata(),
    ) {
        let mut json: serde_json::Value = serde_json::from_str(&metadata.to_json()).unwrap();
        convert_numbers_to_doubles(&mut json);
        let json = json.to_string().replace("{}", "[]");
        prop_assert_eq!(Metadata::from_json(&json), Ok(metadata));
    }

    #[test]
    fn merging_metadata_loses_nothing(a in any_metadata(), b in any_metadata()) {
        let both = merged(&a, &b);
        prop_assert_eq!(&both, &merged(&b, &a));
        for side in [a, b] {
            prop_assert!(both.timestamp >= side.timestamp && both.deps.base >= side.deps.base);
            prop_assert!(both.deps.clock.dominates(&side.deps.clock));
        }
    }

    #[test]
    fn observing_a_version_adds_the_write_and_all_its_dependencies(
        before in any_metadata(), write in any_write(),
    ) {
        let mut after = before.clone();
        let id = write.id();
        after.observe(&write.version);
        for deps in [&before.deps, &write.version.deps] {
            prop_assert!(after.deps.base >= deps.base && after.deps.clock.dominates(&deps.clock));
        }
        prop_assert!(after.deps.clock.get(&id.writer) >= id.timestamp);
        prop_assert_eq!(after.timestamp, before.timestamp.max(id.timestamp));
    }

    #[test]
    fn pruning_drops_exactly_the_stable_entries_and_the_base_stands_for_them(
        before in any_metadata(), stable in vec((any_member(), any_timestamp()), 0..4),
    ) {
        let stable = Arc::new(Watermark::from_iter(stable));
        let admission = Admission {
            stable: stable.clone(),
            shared: stable.clone(),
            ..Admission::default()
        };
        let after = admission.response_metadata(before.clone(), None);
        for (writer, timestamp) in before.deps.clock.iter() {
            if timestamp <= stable.get(&writer.member) {
                prop_assert_eq!(after.deps.clock.get(&writer), Timestamp::ZERO);
                prop_assert!(after.deps.base >= timestamp);
            } else {
                prop_assert_eq!(after.deps.clock.get(&writer), timestamp);
            }
        }
    }

    #[test]
    fn a_new_timestamp_is_the_smallest_above_all_seen_ones_and_not_below_the_wall_clock(
        own in any_timestamp(), seen in any_timestamp(),
        wall_ms in prop_oneof![Just(0), 0..Timestamp::MAX.ms()],
    ) {
        let now = own.tick(seen, wall_ms);
        prop_assert!(now > own && now > seen && now.ms() >= wall_ms);
        prop_assert!([own.next(), seen.next(), Timestamp::from_ms(wall_ms)].contains(&now));
    }

    #[test]
    fn writes_survive_the_wire(write in any_write()) {
        prop_assert_eq!(wire::decode::<Write>(&wire::encode(&write)), Ok(write));
    }

    #[test]
    fn a_value_keeps_its_text_over_the_wire(json in any_json(), space in "[ \t\r\n]{0,3}") {
        let text = format!("{space}{json}{space}");
        let received: Value = wire::decode(&wire::encode(&Value::new(&text).unwrap())).unwrap();
        prop_assert_eq!(received.json(), text);
    }
}

#[test]
fn a_value_of_the_maximum_depth_survives_the_wire() {
    let text = "[".repeat(Value::MAX_DEPTH) + &"]".repeat(Value::MAX_DEPTH);
    let value = Value::new(&text).unwrap();
    assert_eq!(wire::decode(&wire::encode(&value)), Ok(value));
}
