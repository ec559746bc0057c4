//! The level in the status, and the note on raising it.

use serde_json::{Value, json};

use super::{Diagnosis, LinkDetail, as_json, cluster, text_of};

const OLD: &str = "causet_keys 0\n";
const LOW: &str = "causet_level 1\n";
const MIDDLE: &str = "causet_level 2\n";
const MIDDLE_OLD: &str = "causet_level 2\ncauset_build_info{version=\"0.2.0\"} 1\n";
const HIGH: &str = "causet_level 3\n";
const HIGH_OLD: &str = "causet_level 3\ncauset_build_info{version=\"0.4.0\"} 1\n";
const HIGHEST: &str = "causet_level 5\n";
const SILENT: &str = "";

#[test]
fn the_note_appears_only_if_every_member_could_rise_and_leaves_the_verdict() {
    for (metrics, level, of_second, has_note) in [
        ([LOW, LOW], 1, json!(1), true),
        ([LOW, OLD], 1, json!(1), false),
        ([LOW, SILENT], 1, Value::Null, false),
        ([LOW, MIDDLE], 2, json!(2), false),
        ([MIDDLE, MIDDLE], 2, json!(2), true),
        ([MIDDLE, MIDDLE_OLD], 2, json!(2), false),
        ([HIGH, HIGH], 3, json!(3), true),
        ([HIGH, HIGH_OLD], 3, json!(3), false),
        ([HIGHEST, HIGHEST], 5, json!(5), false),
    ] {
        let snapshot = cluster(&metrics);
        let json = as_json(&snapshot, &Diagnosis::of(&snapshot));
        assert_eq!(json["level"], level, "{metrics:?}");
        assert_eq!(json["replicas"][1]["level"], of_second, "{metrics:?}");
        assert_eq!(json["notes"][0].is_object(), has_note, "{metrics:?}");
        assert_eq!(
            [&json["well"], &json["warnings"]],
            [&json!(true), &json!([])]
        );
        let text = text_of(&snapshot, LinkDetail::Unsteady);
        assert_eq!(text.contains("\nnote: "), has_note, "{text}");
    }
}

#[test]
fn a_member_that_is_away_holds_back_the_note() {
    let mut snapshot = cluster(&[LOW, LOW]);
    snapshot.replicas[1].is_away = true;
    assert!(!text_of(&snapshot, LinkDetail::Unsteady).contains("note:"));
}
