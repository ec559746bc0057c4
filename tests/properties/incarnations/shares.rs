//! Shares at three replicas, through late pushes, repairs, restarts and forgetting.

use causet::core::request::{Addition, ClientWrite, Edit, Expire, RedisType};
use rand::rngs::ChaCha8Rng;
use rand::{RngExt, SeedableRng};

use super::story::{ALL, Story, key};
use super::{MAJORITY, put};
use crate::testing::Format;

fn add(amount: i64) -> ClientWrite {
    ClientWrite::edit(
        key(),
        Edit::Add(Addition {
            kind: RedisType::Hash,
            label: Some("f".into()),
            amount: amount.into(),
            is_integer: true,
        }),
    )
}

fn remove() -> ClientWrite {
    ClientWrite::edit(key(), Edit::Remove(RedisType::Hash, vec!["f".into()]))
}

fn count_in(text: &str) -> i64 {
    let value: serde_json::Value = serde_json::from_str(text).unwrap_or_default();
    value["f"].as_str().map_or(0, |it| it.parse().unwrap())
}

/// Each increment is a bit of its own, so the sum shows which ones have counted.
fn check_history(seed: u64) {
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    let mut story = Story::new();
    if rng.random() {
        story.write(0, put(r#"{"f":"0","g":"x"}"#, None));
        story.settle(ALL);
    }
    let mut removed = 0;
    let mut certain = 0;
    // True while no reset is on its way.
    let mut is_calm = true;
    for bit in 0..30 {
        let at = rng.random_range(0..3);
        let other = (at + rng.random_range(1..3)) % 3;
        let before = count_in(&story.text(at));
        match rng.random_range(0..16) {
            0..7 => {
                story.write(at, add(1 << bit));
                assert_eq!(
                    count_in(&story.text(at)),
                    before + (1 << bit),
                    "seed {seed}"
                );
                certain |= i64::from(is_calm) << bit;
            }
            choice @ 7..9 => {
                story.write(
                    at,
                    if choice == 7 {
                        remove()
                    } else {
                        ClientWrite::delete(key())
                    },
                );
                removed |= before;
                certain = 0;
                is_calm = false;
            }
            9..13 => story.deliver(other, at),
            13 | 14 => story.repair(at, other),
            _ => {
                story.settle(ALL);
                is_calm = true;
            }
        }
    }
    let sum = count_in(&story.outcome());
    assert_eq!((sum & removed, sum & certain), (0, certain), "seed {seed}");
}

#[test]
fn replicas_agree_and_no_count_is_lost_or_returns_after_its_reset() {
    (0..60).for_each(check_history);
}

#[test]
fn shares_add_to_a_field_that_older_increments_have_overwritten() {
    for format in [Format::V4, Format::V5] {
        let mut story = Story::new();
        story.write_in(format, 0, add(1));
        story.settle(ALL);
        story.write_in(format, 1, add(2));
        story.write_in(format, 2, add(4));
        assert_eq!(count_in(&story.outcome()), 5, "the later sum wins");
        story.write(1, add(8));
        story.write(2, add(16));
        assert_eq!(count_in(&story.outcome()), 29);
        story.write(0, remove());
        assert_eq!(story.outcome(), "");
    }
}

#[test]
fn the_end_of_a_share_waits_for_its_first_increment() {
    let mut story = Story::new();
    story.write(0, add(1));
    story.deliver(0, 1);
    story.write(1, remove());
    story.deliver(1, 2);
    story.deliver(0, 2);
    assert_eq!(story.text(2), "");
}

#[test]
fn counting_and_resetting_in_an_outage_reuses_the_cells() {
    let mut story = Story::new();
    story.write(0, put(r#"{"g":"x"}"#, None));
    for _ in 0..50 {
        story.write(0, add(1));
        story.write(0, remove());
    }
    assert_eq!(story.summary(0).cells, 2);
}

#[test]
fn a_restarted_node_continues_its_share_only_once_it_has_caught_up() {
    let mut story = Story::new();
    story.write(0, add(1));
    story.settle(ALL);
    let disk = story.disk(0);
    story.write(0, add(2));
    story.deliver(0, 1);
    story.restart(0, &disk);
    story.write(0, add(4));
    assert_eq!(count_in(&story.outcome()), 7);
    let disk = story.disk(0);
    story.restart(0, &disk);
    story.settle(ALL);
    story.write(0, add(8));
    assert_eq!(
        (count_in(&story.outcome()), story.summary(0).cells),
        (15, 2)
    );
}

#[test]
fn a_forgotten_node_brings_no_removed_count_back_and_counts_on() {
    let mut story = Story::new();
    story.write(2, add(1));
    story.settle(ALL);
    story.write(0, remove());
    story.forget_last();
    story.settle(MAJORITY);
    story.write(2, add(2));
    story.write(1, add(4));
    assert_eq!(count_in(&story.outcome()), 4);
    story.write(2, add(8));
    assert_eq!(count_in(&story.outcome()), 12);
}

#[test]
fn a_tag_keeps_one_ttl_override_through_its_invalidations_and_a_refill_has_no_deadline() {
    let mut story = Story::new();
    let fill = ClientWrite::edit(key(), Edit::AddMembers(vec!["page".into()]));
    for _ in 0..50 {
        story.write(0, fill.clone());
        story.write(0, ClientWrite::touch(key(), Expire::After(10_000)));
        story.write(0, ClientWrite::edit(key(), Edit::Empty));
    }
    story.write(0, fill);
    story.wait(20);
    assert_eq!(
        (story.text(0).as_str(), story.summary(0).cells),
        (r#"["page"]"#, 2)
    );
}
