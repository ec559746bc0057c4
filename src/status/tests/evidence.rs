//! Each piece of evidence that "well" needs, and the healthy states that resemble its absence.

use super::*;

/// Returns two groups of slots, which have one writer's writes up to these times.
fn halves(applied_ms: [u64; 2]) -> [RangeState; 2] {
    [(0, applied_ms[0]), (10, applied_ms[1])].map(|(first, ms)| {
        let mut state = RangeState::default();
        let write = write_id(1, ms);
        state.slots = SlotSet::between(first, first + 9);
        state.coverage.clock.raise(write.writer, write.timestamp);
        state
    })
}

fn owning(states: &[RangeState]) -> SlotClocks {
    SlotClocks::new(SlotSet::all(), states)
}

#[test]
fn a_member_with_a_steady_link_must_also_report() {
    assert_problems(&["no report from n3:1"], |it| drop(it.nodes.remove(&3)));
}

#[test]
fn a_replica_is_behind_while_any_of_its_slots_lacks_a_write() {
    assert_problems(&["n2:1 (130 of 609 keys) is 55 s behind"], |it| {
        it.digest(0).slots = owning(&halves([9_000, 9_000]));
        it.digest(2).slots = owning(&halves([9_000, 5_000]));
        it.set(2, "keys", 130);
    });
}

#[test]
fn a_stable_write_counts_on_both_sides_and_no_watermark_replaces_it() {
    for (applied_ms, expected) in [(9, &[][..]), (5, &["n2:1 is 59 s behind"])] {
        assert_problems(expected, |it| {
            let mut stable = halves([9, 9]);
            stable[1].coverage.clock.stabilize(|_, _| true);
            it.digest(0).slots = owning(&stable);
            it.digest(2).slots = owning(&halves([9, applied_ms]));
            let writer = write_id(1, 9).writer.member.address();
            it.digest(2).watermarks.insert(writer, 1 << 40);
        });
    }
}

#[test]
fn owners_need_the_writes_of_a_handoff_copy_but_not_the_reverse() {
    for (copy_ms, expected) in [(5, &[][..]), (12, &["n0:1 is 59 s behind"])] {
        assert_problems(expected, |it| {
            it.digest(0).slots = owning(&halves([9, 9]));
            it.digest(1).slots = SlotClocks::new(SlotSet::empty(), &halves([9, copy_ms]));
        });
    }
}

#[test]
fn a_write_that_survived_in_only_some_slots_is_not_missing_in_the_others() {
    assert_problems(&[], |it| {
        it.digest(0).slots = owning(&halves([9, 5]));
        it.digest(2).slots = owning(&halves([9, 5]));
    });
}

#[test]
fn a_replica_that_always_trails_a_little_under_load_is_well() {
    assert_problems(&[], |it| {
        it.digest(0).slots = owning(&halves([it.elapsed_ms + 400; 2]));
        it.digest(2).slots = owning(&halves([it.elapsed_ms + 1; 2]));
    });
}

#[test]
fn an_unfinished_copy_is_one_problem_with_its_progress() {
    let expected = "n2:1 has copied 30 of its 100 slots (198 of 609 keys); it waits for n0:1";
    for readiness in [
        Readiness::Ready,
        Readiness::NotReady("503 Replica is starting".into()),
    ] {
        assert_problems(&[expected], |it| {
            it.node(2).readiness = readiness.clone();
            it.set(2, "slots_assigned", 100);
            it.set(2, "slots_uncopied", 70);
            it.set(2, "keys", 198);
            it.set(2, r#"member_awaited{member="n0:1"}"#, 1);
            it.digest(0).slots = owning(&halves([9, 9]));
            it.digest(2).slots = owning(&halves([9, 5]));
        });
    }
}

#[test]
fn full_stores_are_one_problem() {
    assert_problems(
        &["the store of n0:1 and n1:1 is full (1010 B of 1000 B)"],
        |it| {
            it.set(0, "store_full", 1);
            it.set(1, "store_full", 1);
            it.set(1, "store_owned_bytes", 1_010);
            // The copies of a reshard do not count against the limit.
            it.set(2, "store_bytes", 1_500);
            it.set(2, "store_full", 0);
        },
    );
}

#[test]
fn a_node_needs_a_link_to_every_shard_and_an_answer_from_it() {
    let expected = ["n2:1 cannot forward requests to s1"];
    assert_problems(&[], |it| it.set(2, r#"link_state{peer="n1:1"}"#, 0));
    assert_problems(&expected, |it| {
        it.set(2, r#"link_state{peer="n1:1"}"#, 0);
        it.set(2, r#"link_state{peer="n3:1"}"#, 0);
    });
    assert_problems(&expected, |it| {
        it.set(2, r#"shard_unreachable{shard="s1"}"#, 1);
    });
}

#[test]
fn a_watermark_must_be_recent_or_rising() {
    let expected = ["the watermark of n2:1 does not advance"];
    assert_problems(&expected, |it| it.set(2, "stable_age_seconds", 11));
    assert_problems(&expected, |it| it.digest(2).watermarks.clear());
    assert_problems(&[], |it| {
        it.set(2, "stable_age_seconds", 45);
        it.digest(2).watermarks = [(address(0), it.elapsed_ms)].into();
    });
}

#[test]
fn distance_and_long_intervals_allow_an_older_watermark() {
    let round_trip = r#"link_round_trip_seconds{peer="n1:1"}"#;
    for (series, value, age_max_s) in [
        (round_trip, 0, 10),
        (round_trip, 1, 20),
        // Congestion excuses no more.
        (round_trip, 60, 20),
        (r#"limit{name="sync-interval-ms"}"#, 30_000, 130),
    ] {
        for age_s in [age_max_s, age_max_s + 1] {
            let status = status(|it| {
                it.set(0, series, value);
                it.set(2, "stable_age_seconds", age_s);
            });
            assert_eq!(status["well"], age_s == age_max_s, "{series} {value}");
        }
    }
}

#[test]
fn a_cluster_that_has_just_started_gets_time_for_its_evidence() {
    assert_problems(&[], |it| {
        it.node(0).status.settled = it.elapsed_ms > 500;
        if it.elapsed_ms < 1_500 {
            it.digest(2).watermarks.clear();
        }
    });
}

#[test]
fn a_pending_map_names_the_members_that_any_node_waits_for() {
    assert_problems(&["is down", "is pending: waiting for n3:1"], |it| {
        it.kill(3);
        it.node(1).status.pending = true;
        it.node(1).status.members[3].awaited = true;
    });
    assert_problems(
        &["3 of 4 replicas have their keys; still copying: n3:1"],
        |it| {
            it.node(0).status.settled = false;
            it.describe(3, |it| it.ready = false);
        },
    );
}
