//! Tests each bad pattern (a kind of consistency violation) and each error in the reported write
//! IDs, using the smallest history that shows it.

use causet::checker::{
    Absence, Action, Guarantee, History, Kind, Operation, OperationId, Outcome, check,
};

use crate::checker::shorthand::{absent, acknowledged, delete, deleted, get, history, put, with};

/// Asserts exactly one violation, of this kind and with these operations, and returns its text.
fn reject(history: &History, kind: Kind, operations: &[u64]) -> String {
    let report = check(history);
    assert_eq!(report.violations.len(), 1, "{report}");
    let violation = &report.violations[0];
    assert_eq!(violation.kind, kind, "{report}");
    let expected: Vec<OperationId> = operations.iter().copied().map(OperationId).collect();
    assert_eq!(violation.operations, expected, "{report}");
    violation.to_string()
}

#[test]
fn two_reads_of_writes_that_follow_them_are_cyclic_co() {
    let text = reject(
        &history(&[
            get(1, "x", "a"),
            put(2, "y", "b").after(&[1]),
            get(3, "y", "b"),
            put(4, "x", "a").after(&[3]),
        ]),
        Kind::CyclicCo,
        &[1, 2, 3, 4],
    );
    assert!(
        text.contains("↓ its metadata was used by\n    #2 PUT y=b"),
        "{text}"
    );
    assert!(text.contains("↓ was read by\n    #3 GET y"), "{text}");
}

#[test]
fn reading_a_value_that_was_never_written_is_a_thin_air_read() {
    reject(&history(&[get(1, "x", "a")]), Kind::ThinAirRead, &[1]);
}

#[test]
fn reading_the_value_of_a_refused_put_is_a_thin_air_read() {
    let refused = with(put(1, "x", "a"), Outcome::Refused);
    reject(
        &history(&[refused, get(2, "x", "a")]),
        Kind::ThinAirRead,
        &[1, 2],
    );
}

#[test]
fn reading_a_delete_that_was_never_made_is_a_thin_air_read() {
    reject(&history(&[deleted(1, "x", 9)]), Kind::ThinAirRead, &[1]);
    reject(
        &history(&[put(1, "x", "a"), deleted(2, "x", 1)]),
        Kind::ThinAirRead,
        &[1, 2],
    );
}

#[test]
fn reading_more_deletes_than_were_requested_is_a_thin_air_read() {
    let lost = with(delete(1, "x"), Outcome::Unknown);
    let operations = [lost, deleted(2, "x", 8), deleted(3, "x", 9)];
    let report = check(&history(&operations));
    assert!(report.has(Kind::ThinAirRead), "{report}");
}

#[test]
fn missing_an_own_write_entirely_is_a_write_co_init_read() {
    let operations = [
        put(1, "x", "a"),
        absent(2, "x", Absence::Initial).after(&[1]),
    ];
    reject(&history(&operations), Kind::WriteCoInitRead, &[1, 2]);
}

#[test]
fn an_absence_that_no_delete_explains_is_a_write_co_init_read() {
    let unspecified = || absent(2, "x", Absence::Unnamed).after(&[1]);
    let operations = [put(1, "x", "a"), unspecified()];
    reject(&history(&operations), Kind::WriteCoInitRead, &[1, 2]);
    // A delete that follows the read cannot explain it.
    let operations = [put(1, "x", "a"), unspecified(), delete(3, "x").after(&[2])];
    reject(&history(&operations), Kind::WriteCoInitRead, &[1, 2]);
    // Neither can a delete that a write in the read's causal past has overwritten.
    let operations = [
        delete(1, "x"),
        put(2, "x", "a").after(&[1]),
        absent(3, "x", Absence::Unnamed).after(&[2]),
    ];
    reject(&history(&operations), Kind::WriteCoInitRead, &[2, 3]);
}

/// A DELETE that returned "absent" can have written a tombstone only if another DELETE is
/// concurrent with it.
#[test]
fn a_delete_that_found_nothing_does_not_by_itself_explain_an_absence() {
    let found_nothing = |id| with(delete(id, "x"), Outcome::Absent(Absence::Unnamed));
    let operations = [put(1, "x", "a"), found_nothing(2).after(&[1])];
    reject(&history(&operations), Kind::WriteCoInitRead, &[1, 2]);
    let operations = [
        put(1, "x", "a"),
        found_nothing(2),
        absent(3, "x", Absence::Unnamed).after(&[1]),
    ];
    reject(&history(&operations), Kind::WriteCoInitRead, &[1, 3]);
    // #2 precedes #3, so #3 correctly found nothing and did not write.
    let operations = [
        put(1, "x", "a"),
        delete(2, "x").after(&[1]),
        found_nothing(3).after(&[2]),
        put(4, "x", "b").after(&[2]),
        absent(5, "x", Absence::Unnamed).after(&[3, 4]),
    ];
    reject(&history(&operations), Kind::WriteCoInitRead, &[4, 5]);
    // #3 may have written, but b follows it and so overwrites it.
    let operations = [
        put(1, "x", "a"),
        delete(2, "x").after(&[1]),
        found_nothing(3).after(&[1]),
        put(4, "x", "b").after(&[2, 3]),
        absent(5, "x", Absence::Unnamed).after(&[4]),
    ];
    reject(&history(&operations), Kind::WriteCoInitRead, &[4, 5]);
}

#[test]
fn a_delete_that_returned_absent_but_must_have_written_reveals_a_resurrection() {
    let operations = [
        put(1, "x", "a"),
        delete(2, "x"),
        with(delete(3, "x"), Outcome::Absent(Absence::Unnamed)).after(&[1]),
        put(4, "x", "b").after(&[2]),
        absent(5, "x", Absence::Unnamed).after(&[4]),
        get(6, "x", "a").after(&[5]),
    ];
    reject(&history(&operations), Kind::Resurrection, &[1, 3, 5, 6]);
}

#[test]
fn reading_an_overwritten_value_is_a_write_co_read() {
    let text = reject(
        &history(&[
            put(1, "x", "a"),
            put(2, "x", "b").after(&[1]),
            get(3, "x", "b"),
            get(4, "x", "a").after(&[3]),
        ]),
        Kind::WriteCoRead,
        &[1, 2, 3, 4],
    );
    let first = "WriteCORead (monotonic reads): x was read as a (PUT #1), although b (PUT #2), which came after it";
    assert!(text.starts_with(first), "{text}");
}

#[test]
fn reading_an_overwritten_delete_is_a_write_co_read() {
    let operations = [
        delete(1, "x"),
        put(2, "x", "a").after(&[1]),
        deleted(3, "x", 1).after(&[2]),
    ];
    reject(&history(&operations), Kind::WriteCoRead, &[1, 2, 3]);
}

#[test]
fn reading_a_deleted_value_is_a_resurrection() {
    let operations = [
        put(1, "x", "a"),
        delete(2, "x").after(&[1]),
        get(3, "x", "a").after(&[2]),
    ];
    reject(&history(&operations), Kind::Resurrection, &[1, 2, 3]);
}

#[test]
fn a_delete_seen_only_through_an_unspecified_absence_reveals_a_resurrection() {
    let operations = [
        put(1, "x", "a"),
        delete(2, "x").after(&[1]),
        absent(3, "x", Absence::Unnamed).after(&[1]),
        get(4, "x", "a").after(&[3]),
    ];
    reject(&history(&operations), Kind::Resurrection, &[1, 2, 3, 4]);
}

#[test]
fn a_delete_without_a_response_reveals_a_resurrection_once_it_was_read() {
    let operations = [
        put(1, "x", "a"),
        with(delete(2, "x").after(&[1]), Outcome::Unknown),
        deleted(3, "x", 2).after(&[1]),
        get(4, "x", "a").after(&[3]),
    ];
    reject(&history(&operations), Kind::Resurrection, &[1, 2, 3, 4]);
}

#[test]
fn two_readers_that_see_different_writes_win_are_cyclic_cf() {
    let operations = [
        put(1, "x", "a"),
        put(2, "x", "b"),
        get(3, "x", "a").after(&[1, 2]),
        get(4, "x", "b").after(&[1, 2]),
    ];
    let text = reject(&history(&operations), Kind::CyclicCf, &[1, 4, 2, 3]);
    assert!(text.contains("which saw it lose to"), "{text}");
}

#[test]
fn a_conflict_cycle_across_two_keys_is_cyclic_cf() {
    // The reads order x2 before x1 and y2 before y1. Causality orders x1 before y2 and y1 before
    // x2.
    let operations = [
        put(1, "x", "x1"),
        put(2, "y", "y1"),
        put(3, "y", "y2").after(&[1]),
        put(4, "x", "x2").after(&[2]),
        get(5, "x", "x1").after(&[1, 4]),
        get(6, "y", "y1").after(&[2, 3]),
    ];
    let report = check(&history(&operations));
    assert!(report.has(Kind::CyclicCf), "{report}");
}

#[test]
fn a_session_that_alternates_between_two_writes_is_cyclic_cf() {
    let operations = [
        put(1, "x", "a"),
        get(2, "x", "a"),
        put(3, "x", "b"),
        get(4, "x", "b").after(&[2]),
        get(5, "x", "a").after(&[4]),
    ];
    let report = check(&history(&operations));
    assert!(report.has(Kind::CyclicCf), "{report}");
    assert!(report.breaks(Guarantee::MonotonicReads), "{report}");
}

#[test]
fn reading_a_write_of_another_key_is_a_foreign_read() {
    let operations = [put(1, "x", "a"), get(2, "y", "a")];
    reject(&history(&operations), Kind::ForeignRead, &[1, 2]);
    let operations = [delete(1, "x"), deleted(2, "y", 1)];
    reject(&history(&operations), Kind::ForeignRead, &[1, 2]);
}

#[test]
fn two_writes_with_the_same_identity_are_rejected() {
    let again = with(put(2, "y", "b"), acknowledged("A#1"));
    reject(
        &history(&[put(1, "x", "a"), again]),
        Kind::ReusedIdentity,
        &[1, 2],
    );
}

#[test]
fn impossible_histories_are_reported_as_malformed() {
    let malformed: [&[Operation]; 6] = [
        &[put(1, "x", "a"), put(1, "x", "b")],
        &[put(1, "x", "a"), put(2, "x", "a")],
        &[put(1, "x", "a").after(&[2]), put(2, "x", "b")],
        &[put(1, "x", "a").after(&[1])],
        &[
            with(put(1, "x", "a"), Outcome::Refused),
            get(2, "y", "b").after(&[1]),
        ],
        &[Operation::new(1, "x", Action::Get, acknowledged("A#1"))],
    ];
    for operations in malformed {
        let report = check(&history(operations));
        assert!(report.has(Kind::Malformed), "{report}");
    }
}

#[test]
fn a_report_shows_the_metadata_the_client_and_the_times() {
    let mut read = get(2, "x", "a");
    read.client = "c7".to_owned();
    read.replica = "10.0.0.1:80".to_owned();
    read.start_ms = 12;
    read.end_ms = Some(15);
    read.metadata = r#"{"clocks":{}}"#.to_owned();
    let text = check(&history(&[read])).to_string();
    let line = r#"#2 GET x by c7 at 10.0.0.1:80 [12–15 ms] → a, sent {"clocks":{}}"#;
    assert!(text.contains(line), "{text}");
}
