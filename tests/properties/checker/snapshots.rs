//! Histories in which several reads form a snapshot.

use causet::checker::{
    Absence, History, Kind, Operation, OperationId, Snapshot, check, check_with_snapshots, text,
};

use crate::checker::shorthand::{absent, get, history, put};

/// Returns a history in which `b` depends on the second write of `a`. Its reads are 4 and 5.
fn reading(reads: &[Operation]) -> (History, [Snapshot; 1]) {
    let writes = [
        put(1, "a", "old"),
        put(2, "a", "new").after(&[1]),
        put(3, "b", "effect").after(&[2]),
    ];
    let snapshot = Snapshot {
        reads: vec![OperationId(4), OperationId(5)],
    };
    (history(&[&writes[..], reads].concat()), [snapshot])
}

#[test]
fn a_snapshot_may_show_a_cause_with_or_without_its_effect() {
    for second in [get(5, "b", "effect"), absent(5, "b", Absence::Initial)] {
        let (history, snapshots) = reading(&[get(4, "a", "new"), second]);
        let report = check_with_snapshots(&history, &snapshots);
        assert!(report.holds(), "{report}");
    }
}

#[test]
fn a_snapshot_may_not_show_an_effect_without_its_cause_in_either_order() {
    for (reads, kind) in [
        (
            [get(4, "a", "old"), get(5, "b", "effect")],
            Kind::WriteCoRead,
        ),
        (
            [get(4, "b", "effect"), get(5, "a", "old")],
            Kind::WriteCoRead,
        ),
        (
            [absent(4, "a", Absence::Initial), get(5, "b", "effect")],
            Kind::WriteCoInitRead,
        ),
    ] {
        let (history, snapshots) = reading(&reads);
        assert!(check(&history).holds(), "single reads may");
        assert!(check_with_snapshots(&history, &snapshots).has(kind));
    }
}

#[test]
fn a_snapshot_is_written_as_one_transaction() {
    let (history, snapshots) = reading(&[get(4, "a", "new"), get(5, "b", "effect")]);
    let written = text::write_with_snapshots(&history, &snapshots).unwrap();
    assert!(written.ends_with("\nr(0,5,2,4)\nr(1,6,2,4)\n"), "{written}");
}
