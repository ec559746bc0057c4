//! Tests the conversion to and from the text format of Plume and AWDIT.

use causet::checker::{Absence, Kind, Outcome, check, text};
use proptest::prelude::*;

use crate::checker::model::{Bug, Plan, run};
use crate::checker::shorthand::{absent, delete, deleted, get, history, put, with};

#[test]
fn each_operation_becomes_a_transaction_and_each_metadata_edge_is_encoded() {
    let written = text::write(&history(&[
        put(1, "x", "a"),
        get(2, "x", "a").after(&[1]),
        absent(3, "x", Absence::Initial),
        delete(4, "x").after(&[1, 3]),
        with(put(5, "x", "b"), Outcome::Refused),
        deleted(6, "x", 4).after(&[2]),
    ]));
    // Key 0 is x, key 1 is the marker that every session reads, and key 2 is the edge from #1 to
    // #4.
    let expected = "\
w(0,1,0,0)
w(1,2,0,0)
r(1,2,1,1)
w(0,3,1,1)
w(2,3,1,1)
r(0,3,1,2)
r(1,2,2,3)
r(0,1,2,3)
r(2,3,2,4)
w(0,6,2,4)
r(0,6,1,5)
w(0,8,0,-1)
";
    assert_eq!(written.as_deref(), Ok(expected));
}

#[test]
fn histories_written_by_other_tools_are_parsed_and_checked() {
    let good = "w(0,1,0,0)\nr(0,1,1,1)\nw(1,1,1,2)\nr(1,1,2,3)\nr(0,1,2,3)\nr(7,0,2,4)\n";
    let report = check(&text::read(good).unwrap());
    assert!(report.holds(), "{report}");
    assert_eq!(
        (
            report.counts.puts,
            report.counts.found,
            report.counts.absent
        ),
        (2, 3, 1)
    );
    let bad = "w(0,1,0,0)\nr(0,1,1,1)\nw(1,1,1,2)\nr(1,1,2,3)\nr(0,0,2,3)\n";
    assert!(check(&text::read(bad).unwrap()).has(Kind::WriteCoInitRead));
    let aborted = "w(0,1,0,-1)\nr(0,1,1,1)\nr(0,5,1,-1)\n";
    assert!(check(&text::read(aborted).unwrap()).has(Kind::ThinAirRead));
}

#[test]
fn an_invalid_line_is_rejected_with_its_number() {
    for line in [
        "",
        "x(0,1,2,3)",
        "w 0 1 2 3",
        "w(0,1,2)",
        "w(0,1,2,3,4)",
        "w(0,-1,2,3)",
        "r(0,1,2,-2)",
        "w(0,+1,2,3)",
        "é(1)",
        "w(0,1,2,3) ",
    ] {
        let error = text::read(&format!("w(0,1,0,0)\n{line}\n")).unwrap_err();
        assert_eq!(error.line, 2, "{line:?}: {error}");
    }
}

#[test]
fn a_malformed_history_is_not_written() {
    assert!(text::write(&history(&[get(1, "x", "a").after(&[7])])).is_err());
}

#[test]
fn the_examples_in_the_documentation_match_the_output() {
    let page = include_str!("../../../docs/internals/checkers.md");
    let example = history(&[
        put(1, "x", "a"),
        absent(2, "x", Absence::Initial).after(&[1]),
    ]);
    let report = check(&example).to_string();
    assert!(page.contains(&report), "{report}");
    let example = history(&[
        put(1, "x", "a"),
        absent(2, "x", Absence::Initial),
        get(3, "x", "a").after(&[1, 2]),
    ]);
    let written = text::write(&example).unwrap();
    assert!(page.contains(&written), "{written}");
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 200, ..crate::seeded() })]

    #[test]
    fn a_history_gets_the_same_verdict_after_a_round_trip_through_text(
        seed in any::<u64>(),
        operations in 1..60_u64,
        identifies_deletes in any::<bool>(),
        bug in proptest::sample::select(vec![Bug::None, Bug::ReadForgotten, Bug::OlderVersion, Bug::TombstoneDropped]),
    ) {
        let mut history = run(Plan { seed, operations, keys: 2, delivery: 0.1, bug, identifies_deletes });
        history.final_states.clear();
        let direct = check(&history);
        let text = text::write(&history);
        let read = check(&text::read(&text.unwrap()).unwrap());
        prop_assert_eq!(direct.holds(), read.holds(), "{}\n{}", direct, read);
    }
}
