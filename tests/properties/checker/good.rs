//! Histories that a correct store can produce, some of them surprising.

use causet::checker::{Absence, History, Operation, Outcome, check};

use crate::checker::shorthand::{absent, delete, deleted, final_state, get, history, put, with};

fn accept(history: &History) {
    let report = check(history);
    assert!(report.holds(), "{report}");
}

#[test]
fn the_empty_history_and_a_single_session_are_accepted() {
    accept(&History::default());
    accept(&history(&[
        absent(1, "x", Absence::Initial),
        put(2, "x", "a").after(&[1]),
        get(3, "x", "a").after(&[2]),
        delete(4, "x").after(&[3]),
        deleted(5, "x", 4).after(&[4]),
        put(6, "x", "b").after(&[5]),
        get(7, "x", "b").after(&[6]),
    ]));
}

#[test]
fn a_client_with_no_metadata_or_old_metadata_may_read_old_values() {
    accept(&history(&[
        put(1, "x", "a"),
        put(2, "x", "b").after(&[1]),
        get(3, "x", "b").after(&[2]),
        get(4, "x", "a"),
        get(5, "x", "a").after(&[1]),
        absent(6, "x", Absence::Initial),
    ]));
}

#[test]
fn either_concurrent_write_may_win_if_all_reads_agree() {
    let writes = [put(1, "x", "a"), put(2, "x", "b")];
    for winner in ["a", "b"] {
        let mut operations = writes.to_vec();
        operations.push(get(3, "x", winner).after(&[1, 2]));
        operations.push(get(4, "x", winner).after(&[1, 2]));
        operations.push(get(5, "x", winner).after(&[3, 4]));
        accept(&history(&operations));
    }
}

#[test]
fn a_session_may_read_two_concurrent_writes_one_after_the_other() {
    // A read implies an order of two writes only if the other write is in its causal past.
    accept(&history(&[
        put(1, "x", "a"),
        put(2, "x", "b"),
        get(3, "x", "a"),
        get(4, "x", "b").after(&[3]),
        get(5, "x", "b"),
    ]));
}

#[test]
fn a_reader_that_has_not_seen_an_effect_may_miss_its_cause() {
    // The session that read y must see x. A session without metadata may still miss x.
    accept(&history(&[
        put(1, "x", "question"),
        get(2, "x", "question"),
        put(3, "y", "answer").after(&[2]),
        get(4, "y", "answer"),
        get(5, "x", "question").after(&[4]),
        absent(6, "x", Absence::Initial),
    ]));
}

#[test]
fn writes_without_a_response_may_or_may_not_take_effect() {
    let unanswered = || with(put(2, "x", "b").after(&[1]), Outcome::Unknown);
    let rest = |value| {
        [
            get(3, "x", value).after(&[1]),
            get(4, "x", value).after(&[3]),
        ]
    };
    for value in ["a", "b"] {
        let [one, other] = rest(value);
        accept(&history(&[put(1, "x", "a"), unanswered(), one, other]));
    }
    // Only reads reveal the identity of a delete that got no response.
    let lost = with(delete(2, "x").after(&[1]), Outcome::Unknown);
    accept(&history(&[
        put(1, "x", "a"),
        lost,
        deleted(3, "x", 77).after(&[1]),
        deleted(4, "x", 77).after(&[3]),
    ]));
}

#[test]
fn refused_operations_are_counted_but_have_no_effect() {
    let report = check(&history(&[
        put(1, "x", "a"),
        with(get(2, "x", "").after(&[1]), Outcome::Refused),
        with(put(3, "x", "b").after(&[1]), Outcome::Refused),
        put(4, "x", "b").after(&[1]),
        get(5, "x", "b").after(&[4]),
    ]));
    assert!(report.holds(), "{report}");
    assert_eq!((report.counts.refused, report.counts.puts), (2, 2));
}

#[test]
fn an_unspecified_absence_is_explained_by_any_possible_delete() {
    let unspecified = |id| absent(id, "x", Absence::Unnamed);
    // The initial state explains #2, which has seen no write. Either delete explains #5.
    let report = check(&history(&[
        put(1, "x", "a"),
        unspecified(2),
        delete(3, "x").after(&[1]),
        delete(4, "x").after(&[1]),
        unspecified(5).after(&[1]),
    ]));
    assert!(report.holds(), "{report}");
    let counts = report.counts;
    assert_eq!((counts.absent_initial, counts.absent_ambiguous), (1, 1));
    // A delete without a response can explain an absence too.
    accept(&history(&[
        put(1, "x", "a"),
        with(delete(2, "x").after(&[1]), Outcome::Unknown),
        unspecified(3).after(&[1]),
        put(4, "x", "b").after(&[3]),
        get(5, "x", "b").after(&[4]),
    ]));
}

#[test]
fn a_delete_that_found_nothing_is_a_read() {
    let found_nothing = |by: &str| Outcome::Absent(Absence::By(by.to_owned()));
    accept(&history(&[
        put(1, "x", "a"),
        delete(2, "x").after(&[1]),
        with(delete(3, "x").after(&[2]), found_nothing("A#2")),
    ]));
}

/// A DELETE can return "absent" and still write a tombstone, if a concurrent DELETE was applied
/// first. This applies only if the response does not say why the key was absent.
#[test]
fn a_delete_that_another_one_overtook_may_have_written() {
    let found_nothing = |id, parents: &[u64]| {
        with(delete(id, "x"), Outcome::Absent(Absence::Unnamed)).after(parents)
    };
    // Only #4 can explain #6: b overwrites #3, so #4 must have written and won over b.
    let mut operations = vec![
        put(1, "x", "a"),
        put(2, "y", "c"),
        delete(3, "x").after(&[1, 2]),
        found_nothing(4, &[1]),
        put(5, "x", "b").after(&[3]),
        absent(6, "x", Absence::Unnamed).after(&[5]),
    ];
    let report = check(&history(&operations));
    assert!(report.holds(), "{report}");
    assert_eq!(report.counts.absent_deleted, 1, "{report}");
    let mut with_final_state = history(&operations);
    with_final_state.final_states = vec![final_state("A", &[("x", None), ("y", Some("c"))])];
    accept(&with_final_state);
    // #4 did not see #3, so its session need not see the dependencies of #3 either.
    operations.push(absent(7, "y", Absence::Initial).after(&[4]));
    accept(&history(&operations));
}

#[test]
fn a_read_may_miss_a_forgiven_write() {
    let operations: [Operation; 3] = [
        put(1, "x", "a"),
        put(2, "x", "b").after(&[1]),
        get(3, "x", "a").after(&[2]),
    ];
    let mut lost = history(&operations);
    lost.final_states = vec![final_state("A", &[("x", Some("a"))])];
    assert!(!check(&lost).holds());
    lost.forgiven.insert(operations[1].id);
    accept(&lost);
}
