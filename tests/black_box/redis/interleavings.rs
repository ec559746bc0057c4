//! Runs short, seeded command sequences at two sites in a cut, each on a key of its own. After the
//! heal, a key must be as `redis-server` leaves it after some interleaving of the two sequences, or
//! belong to the [`classes`] that `docs/internals/merges.md` explains.
//!
//! No key expires here; `strings.rs` and `parts.rs` cover that.
//!
//! ```sh
//! CAUSET_REDIS_CASES=10000 CAUSET_REDIS_SEED=7 cargo test --test black_box \
//!   redis::interleavings -- --include-ignored
//! ```

mod cases;
mod classes;

use std::collections::BTreeMap;
use std::{mem, slice};

use self::cases::{Case, KeyState, Step};
use self::classes::{Class, Oracle};
use super::differential::{number_from, start_redis};
use super::story::{EAST, let_the_clock_advance};
use crate::support::redis::{Client, TwoSites};
use crate::support::{TIMEOUT, slots};

const MANUAL: &str = include_str!("../../../docs/internals/merges.md");

/// Runs commands on the key of the case with this number, and returns its state after them.
fn run(client: &mut Client, database: u8, number: usize, commands: &[String]) -> KeyState {
    let select = format!("SELECT {database}");
    let commands = [&select].into_iter().chain(commands).map(String::as_str);
    KeyState::after(client, &format!("k{number}"), commands)
}

/// Runs all cases within one cut, and records what the sites have seen.
fn run_in_a_cut(cases: &mut [Case]) {
    let sites = TwoSites::start();
    let mut clients = sites.clients(0);
    let start = |(number, case): (usize, &Case)| {
        let state = run(&mut clients[EAST], case.database, number, &case.start);
        [state.clone(), state]
    };
    let mut states: Vec<_> = cases.iter().enumerate().map(start).collect();
    sites.cut();
    for round in 0..cases.iter().map(|it| it.steps.len()).max().unwrap() {
        let_the_clock_advance();
        // The reads of the previous round have listed the keys, which would change their DEL.
        clients = sites.clients(0);
        for (number, case) in cases.iter_mut().enumerate() {
            if let Some(Step {
                site,
                command,
                before,
                after,
            }) = case.steps.get_mut(round)
            {
                *after = run(
                    &mut clients[*site],
                    case.database,
                    number,
                    slice::from_ref(command),
                );
                *before = mem::replace(&mut states[number][*site], after.clone());
            }
        }
    }
    sites.heal();
    // The evictions of conflicting cache entries follow the repair.
    sites.cluster.await_watermarks();
    sites.cluster.await_convergence(TIMEOUT);
    for (number, case) in cases.iter_mut().enumerate() {
        let [east, west] = clients
            .each_mut()
            .map(|it| run(it, case.database, number, &[]));
        assert_eq!(east, west, "{case}");
        for client in &mut clients {
            east.check_parts(client, &format!("k{number}"));
        }
        case.result = east;
    }
}

#[test]
fn the_guide_has_a_true_example_for_each_class() {
    let Some((_server, redis)) = start_redis() else {
        return;
    };
    let mut oracle = Oracle(redis);
    let (_, table) = MANUAL.split_once("\n| exception |").unwrap();
    let rows = Class::ALL.map(|class| {
        let start = format!("| {}", class.title());
        let row = table
            .lines()
            .find(|it| it.starts_with(&start))
            .expect(&start);
        row.split('|').skip(2).map(str::trim).collect::<Vec<_>>()
    });
    let mut cases = rows.each_ref().map(|row| Case::parse(row[0], row[1]));
    run_in_a_cut(&mut cases);
    for ((class, row), case) in Class::ALL.into_iter().zip(rows).zip(cases) {
        assert_eq!(case.result.to_string(), row[2], "{case}");
        assert_eq!(oracle.classify(&case), Some(vec![class]), "{case}");
    }
}

mod long {
    use super::*;

    #[test]
    #[ignore = "second tier"]
    fn each_merge_is_an_interleaving_on_redis_or_belongs_to_a_class_of_the_guide() {
        slots::HEAVY.take_slot();
        let Some((_server, redis)) = start_redis() else {
            return;
        };
        let mut oracle = Oracle(redis);
        let mut cases = cases::generate(
            number_from("CAUSET_REDIS_SEED", 0),
            number_from("CAUSET_REDIS_CASES", 2_400),
        );
        run_in_a_cut(&mut cases);
        let mut counts = BTreeMap::<_, usize>::new();
        let mut unexplained = Vec::new();
        for case in &cases {
            match oracle.classify(case) {
                Some(classes) => *counts.entry(classes).or_default() += 1,
                None => unexplained.push(case.to_string()),
            }
        }
        println!("cases by their classes: {counts:?}");
        unexplained.sort_by_key(String::len);
        assert!(unexplained.is_empty(), "{}", unexplained.join("\n"));
    }
}
