//! Observed removes of counts at three replicas, through late pushes, repairs and restarts.

use causet::core::request::{Addition, ClientWrite, Edit, RedisType};
use causet::core::write::patch::Patch;
use rand::rngs::ChaCha8Rng;
use rand::{RngExt, SeedableRng};

use super::put;
use super::story::{ALL, Story, key};

fn add(is_hash: bool, amount: i64) -> ClientWrite {
    let addition = Addition {
        kind: RedisType::Hash,
        label: Some("f".into()),
        amount: amount.into(),
        is_integer: true,
    };
    if is_hash {
        ClientWrite::edit(key(), Edit::Add(addition))
    } else {
        ClientWrite::patch(key(), Patch::Increment { amount, id: None })
    }
}

fn count_in(text: &str) -> i64 {
    let value: serde_json::Value = serde_json::from_str(text).unwrap_or_default();
    let field = value["f"].as_str().map(|it| it.parse().unwrap());
    field.or(value.as_i64()).unwrap_or(0)
}

/// Removes the count that a node has, and returns it.
fn collect(story: &mut Story, at: usize) -> i64 {
    let count = count_in(&story.text(at));
    story.write(at, ClientWrite::edit(key(), Edit::Empty));
    assert_eq!(story.text(at), "");
    count
}

/// Runs a history in which the first `collectors` nodes collect. Returns the sum of all increments,
/// and the sum of all collected counts.
fn run_history(seed: u64, collectors: usize) -> (i64, i64) {
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    let mut story = Story::new();
    let is_hash = rng.random();
    let (mut added, mut collected) = (0, 0);
    if rng.random() {
        added = 1;
        story.write(0, put(if is_hash { r#"{"f":"1"}"# } else { "1" }, None));
        story.settle(ALL);
    }
    for bit in 1..50 {
        let at = rng.random_range(0..3);
        let other = (at + rng.random_range(1..3)) % 3;
        match rng.random_range(0..20) {
            0..7 => {
                let before = count_in(&story.text(at));
                story.write(at, add(is_hash, 1 << bit));
                assert_eq!(
                    count_in(&story.text(at)),
                    before + (1 << bit),
                    "seed {seed}"
                );
                added += 1 << bit;
            }
            7..10 => collected += collect(&mut story, at % collectors),
            10..14 => story.deliver(other, at),
            14..17 => story.repair(at, other),
            17 => {
                story.restart(at, &story.disk(at));
                // The repair also tells the node that the upgrade check has passed.
                story.repair(at, other);
            }
            18 => story.wait(3),
            _ => story.settle(ALL),
        }
    }
    story.outcome();
    collected += collect(&mut story, 0);
    assert_eq!(story.outcome(), "", "seed {seed}");
    (added, collected)
}

#[test]
fn one_collector_gets_each_increment_once_and_leaves_no_trace() {
    for seed in 0..60 {
        let (added, collected) = run_history(seed, 1);
        assert_eq!(collected, added, "seed {seed}");
    }
}

#[test]
fn several_collectors_get_each_increment_at_least_once() {
    for seed in 100..130 {
        let (added, collected) = run_history(seed, 3);
        assert!(collected >= added, "seed {seed}");
    }
}

#[test]
fn a_reset_that_meets_the_fold_of_its_totals_removes_each_increment_once() {
    let mut story = Story::new();
    for amount in [1, 2] {
        story.wait(3);
        story.write(1, add(false, amount));
    }
    story.settle(ALL);
    assert_eq!(story.summary(0).cells, 2);
    assert_eq!(collect(&mut story, 0), 3);
    story.write(1, add(false, 4));
    assert_eq!(story.outcome(), "4");
}

#[test]
fn a_repair_brings_an_increment_that_is_older_than_the_reset_which_has_missed_it() {
    for is_hash in [false, true] {
        let mut story = Story::new();
        story.write(1, add(is_hash, 1));
        story.deliver(1, 0);
        story.write(1, add(is_hash, 2));
        story.wait(1);
        assert_eq!(collect(&mut story, 0), 1);
        story.deliver(0, 1);
        story.repair(0, 1);
        assert_eq!(count_in(&story.text(0)), 2);
    }
}
