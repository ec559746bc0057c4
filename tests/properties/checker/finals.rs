//! Tests the checks of the replicas' final values.

use causet::checker::{Absence, FinalState, Held, History, Kind, Operation, Outcome, check};

use crate::checker::shorthand::{delete, final_state, get, history, put, with};

fn with_final_states(operations: &[Operation], states: &[FinalState]) -> History {
    History {
        final_states: states.to_vec(),
        ..history(operations)
    }
}

fn accept(operations: &[Operation], states: &[FinalState]) {
    let report = check(&with_final_states(operations, states));
    assert!(report.holds(), "{report}");
}

fn reject(operations: &[Operation], states: &[FinalState], kind: Kind) {
    let report = check(&with_final_states(operations, states));
    assert_eq!(report.violations.len(), 1, "{report}");
    assert!(report.has(kind), "{report}");
}

fn chain() -> [Operation; 2] {
    [put(1, "x", "a"), put(2, "x", "b").after(&[1])]
}

#[test]
fn the_last_of_a_chain_and_any_of_concurrent_writes_are_accepted() {
    let b = final_state("B", &[("x", Some("b"))]);
    accept(&chain(), &[final_state("A", &[("x", Some("b"))]), b]);
    for value in ["a", "b"] {
        accept(
            &[put(1, "x", "a"), put(2, "x", "b")],
            &[final_state("A", &[("x", Some(value))])],
        );
    }
    accept(
        &[put(1, "x", "a"), delete(2, "x").after(&[1])],
        &[final_state("A", &[])],
    );
}

#[test]
fn a_write_without_a_response_may_be_present_or_absent() {
    let operations = [
        put(1, "x", "a"),
        with(put(2, "x", "b").after(&[1]), Outcome::Unknown),
    ];
    for value in ["a", "b"] {
        accept(&operations, &[final_state("A", &[("x", Some(value))])]);
    }
    let lost = with(delete(2, "x").after(&[1]), Outcome::Unknown);
    accept(&[put(1, "x", "a"), lost], &[final_state("A", &[])]);
}

#[test]
fn replicas_with_different_values_diverge() {
    let states = [
        final_state("A", &[("x", Some("a"))]),
        final_state("B", &[("x", Some("b"))]),
    ];
    reject(
        &[put(1, "x", "a"), put(2, "x", "b")],
        &states,
        Kind::Divergence,
    );
    let states = [final_state("A", &[("x", Some("a"))]), final_state("B", &[])];
    let report = check(&with_final_states(&[put(1, "x", "a")], &states));
    assert!(report.has(Kind::Divergence), "{report}");
}

#[test]
fn an_overwritten_final_value_is_a_lost_write() {
    reject(
        &chain(),
        &[final_state("A", &[("x", Some("a"))])],
        Kind::LostWrite,
    );
}

#[test]
fn absence_after_an_acknowledged_write_is_a_lost_write() {
    reject(
        &[put(1, "x", "a")],
        &[final_state("A", &[])],
        Kind::LostWrite,
    );
    let initial = Held::Absent(Absence::Initial);
    let state = FinalState {
        replica: "A".to_owned(),
        held: [("x".to_owned(), initial)].into(),
    };
    reject(
        &[put(1, "x", "a")],
        std::slice::from_ref(&state),
        Kind::LostWrite,
    );
    reject(&[delete(1, "x")], &[state], Kind::LostWrite);
}

#[test]
fn a_write_without_a_response_must_survive_once_it_was_read() {
    let operations = [
        put(1, "x", "a"),
        with(put(2, "x", "b").after(&[1]), Outcome::Unknown),
        get(3, "x", "b"),
    ];
    reject(
        &operations,
        &[final_state("A", &[("x", Some("a"))])],
        Kind::LostWrite,
    );
}

#[test]
fn a_final_value_that_a_read_saw_lose_is_a_lost_write() {
    let operations = [
        put(1, "x", "a"),
        put(2, "x", "b"),
        get(3, "x", "b").after(&[1, 2]),
    ];
    accept(&operations, &[final_state("A", &[("x", Some("b"))])]);
    reject(
        &operations,
        &[final_state("A", &[("x", Some("a"))])],
        Kind::LostWrite,
    );
}

#[test]
fn a_deleted_final_value_is_a_lost_write() {
    let operations = [put(1, "x", "a"), delete(2, "x").after(&[1])];
    reject(
        &operations,
        &[final_state("A", &[("x", Some("a"))])],
        Kind::LostWrite,
    );
}

#[test]
fn a_final_value_never_written_to_its_key_is_out_of_thin_air() {
    reject(
        &[put(1, "x", "a")],
        &[final_state("A", &[("x", Some("z"))])],
        Kind::ThinAirFinal,
    );
    reject(
        &[put(1, "x", "a")],
        &[final_state("A", &[("x", Some("a")), ("y", Some("a"))])],
        Kind::ThinAirFinal,
    );
}

#[test]
fn forgiven_writes_may_be_missing_in_the_end() {
    let mut history = with_final_states(&chain(), &[final_state("A", &[("x", Some("a"))])]);
    history.forgiven.insert(history.operations[1].id);
    assert!(check(&history).holds());
    let mut history = with_final_states(&[put(1, "x", "a")], &[final_state("A", &[])]);
    history.forgiven.insert(history.operations[0].id);
    assert!(check(&history).holds());
}
