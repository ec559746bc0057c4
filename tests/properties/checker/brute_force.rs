//! Compares the checker with a brute-force search on tiny histories. The search applies the
//! definition of causal convergence directly.
//!
//! The definition (Bouajjani et al., POPL 2017) requires two orders of the operations. The causal
//! order must extend the program order, and the total order must extend the causal order. Each read
//! must return the latest write of its key in its causal past, where the total order decides which
//! is latest.

use causet::checker::{Absence, Action, History, Kind, Operation, Outcome, check};
use proptest::prelude::*;

use crate::checker::shorthand::{absent, delete, deleted, get, history, put, with};

/// True if the history is causally convergent. A DELETE that returned "absent" may or may not have
/// written a tombstone, so every combination is tried.
fn explained(operations: &[Operation]) -> bool {
    let may_have_written = |o: &Operation| {
        o.action == Action::Delete && o.outcome == Outcome::Absent(Absence::Unnamed)
    };
    let open: Vec<usize> = (0..operations.len())
        .filter(|index| may_have_written(&operations[*index]))
        .collect();
    (0..1_u32 << open.len()).any(|written| {
        let mut operations = operations.to_vec();
        for (bit, index) in open.iter().enumerate() {
            if written >> bit & 1 == 1 {
                operations[*index].outcome = OVERTAKEN;
            }
        }
        explained_as_recorded(&operations)
    })
}

/// Marks a DELETE that wrote a tombstone although it returned "absent". No other operation in these
/// histories has this outcome.
const OVERTAKEN: Outcome = Outcome::Acknowledged { identity: None };

/// True if the history is causally convergent with its outcomes as given. Searches all total
/// orders, and all causal orders that agree with them.
fn explained_as_recorded(operations: &[Operation]) -> bool {
    let count = operations.len();
    let index = |id: u64| {
        operations
            .iter()
            .position(|o| o.id.0 == id)
            .unwrap_or(count)
    };
    let parents: Vec<Vec<usize>> = operations
        .iter()
        .map(|o| o.parents.iter().map(|p| index(p.0)).collect())
        .collect();
    let mut order: Vec<usize> = (0..count).collect();
    let mut pasts = vec![0; count];
    some_permutation(&mut order, 0, &mut |order| {
        some_causal_order(operations, &parents, order, 0, &mut pasts)
    })
}

fn some_permutation(
    order: &mut [usize],
    from: usize,
    found: &mut impl FnMut(&[usize]) -> bool,
) -> bool {
    if from == order.len() {
        return found(order);
    }
    (from..order.len()).any(|other| {
        order.swap(from, other);
        let done = some_permutation(order, from + 1, found);
        order.swap(from, other);
        done
    })
}

/// True if the operations from `position` on can each be given a valid causal past. A valid past is
/// a transitively closed set of earlier operations. It contains the operation's parents and is
/// consistent with the operation's response.
fn some_causal_order(
    operations: &[Operation],
    parents: &[Vec<usize>],
    order: &[usize],
    position: usize,
    pasts: &mut [u32],
) -> bool {
    let Some(current) = order.get(position).copied() else {
        return true;
    };
    let mut sets = 0..1_u32 << position;
    sets.any(|chosen| {
        let members = || {
            (0..position)
                .filter(move |p| chosen >> p & 1 == 1)
                .map(|p| order[p])
        };
        let past = members().fold(0, |set, member| set | 1 << member);
        let closed = members().all(|member| pasts[member] & !past == 0);
        let complete = parents[current]
            .iter()
            .all(|parent| past >> parent & 1 == 1);
        let key = &operations[current].key;
        let last_at =
            (0..position).rfind(|p| chosen >> p & 1 == 1 && writes(&operations[order[*p]], key));
        let last = last_at.map(|p| order[p]);
        // True if an unseen DELETE had already superseded every write that this operation saw.
        let overtaken = (last_at.map_or(0, |p| p + 1)..position).any(|p| {
            let other = &operations[order[p]];
            chosen >> p & 1 == 0 && other.action == Action::Delete && writes(other, key)
        });
        pasts[current] = past;
        closed
            && complete
            && (operations[current].outcome != OVERTAKEN || overtaken)
            && returns(&operations[current], last.map(|m| &operations[m]))
            && some_causal_order(operations, parents, order, position + 1, pasts)
    })
}

fn writes(operation: &Operation, key: &str) -> bool {
    operation.key == key && matches!(operation.outcome, Outcome::Acknowledged { .. })
}

fn returns(read: &Operation, last: Option<&Operation>) -> bool {
    match (&read.outcome, last) {
        (Outcome::Found { value }, Some(write)) => {
            write.action
                == Action::Put {
                    value: value.clone(),
                }
        }
        (Outcome::Found { .. } | Outcome::Absent(Absence::By(_)), None) => false,
        (Outcome::Absent(Absence::Initial), last) => last.is_none(),
        (Outcome::Absent(Absence::Unnamed), last) => {
            last.is_none_or(|w| w.action == Action::Delete)
        }
        (Outcome::Absent(Absence::By(name)), Some(write)) => {
            write.outcome
                == Outcome::Acknowledged {
                    identity: Some(name.clone()),
                }
                && write.action == Action::Delete
        }
        _ => true,
    }
}

/// Describes one operation of a tiny history. The fields are its action, its key (one of two), the
/// index of the write that it reads, and a bit mask of its parents. An index out of range means
/// that it reads the initial state.
type Choice = (u8, bool, usize, u8);

fn build(choices: &[Choice], identifies_deletes: bool) -> History {
    let key = |second: bool| if second { "y" } else { "x" };
    let does = |index: usize| {
        choices
            .get(index)
            .map(|(action, second, ..)| (action % 5, *second))
    };
    let one = |(index, choice): (usize, &Choice)| {
        let (action, second, source, bits) = *choice;
        let id = index as u64;
        let key = key(second);
        let unspecified = !identifies_deletes && source % 2 == 0;
        let operation = match (action % 5, does(source)) {
            (0 | 1, _) => put(id, key, &format!("v{id}")),
            (2, _) => delete(id, key),
            (_, Some((0 | 1, same))) if same == second => get(id, key, &format!("v{source}")),
            (_, Some((2, same))) if same == second && !unspecified => {
                deleted(id, key, source as u64)
            }
            _ if unspecified && bits >= 128 => {
                with(delete(id, key), Outcome::Absent(Absence::Unnamed))
            }
            _ if unspecified => absent(id, key, Absence::Unnamed),
            _ => absent(id, key, Absence::Initial),
        };
        let parents: Vec<u64> = (0..id).filter(|parent| bits >> parent & 1 == 1).collect();
        operation.after(&parents)
    };
    let operations: Vec<Operation> = choices.iter().enumerate().map(one).collect();
    history(&operations)
}

fn choices(most: usize) -> impl Strategy<Value = Vec<Choice>> {
    let choice = (0..5_u8, any::<bool>(), 0..most + 1, any::<u8>());
    proptest::collection::vec(choice, 1..=most)
}

fn is_rejected(history: &History) -> bool {
    let report = check(history);
    assert!(!report.has(Kind::Malformed), "{report}");
    !report.holds()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 3_000, ..crate::seeded() })]

    #[test]
    fn the_checker_agrees_with_the_definition(choices in choices(5)) {
        let history = build(&choices, true);
        prop_assert_eq!(is_rejected(&history), !explained(&history.operations), "{}", check(&history));
    }

    #[test]
    fn reads_that_identify_no_delete_never_cause_a_false_violation(choices in choices(5)) {
        let history = build(&choices, false);
        prop_assert!(!is_rejected(&history) || !explained(&history.operations), "{}", check(&history));
    }
}

#[test]
fn the_brute_force_search_accepts_a_good_history_and_rejects_a_bad_one() {
    let good = [put(0, "x", "v0"), get(1, "x", "v0").after(&[0])];
    let bad = [
        put(0, "x", "v0"),
        absent(1, "x", Absence::Initial).after(&[0]),
    ];
    assert!(explained(&good) && !explained(&bad));
}
