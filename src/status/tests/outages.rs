//! The findings for lost members, disks and zones.

use super::*;

#[test]
fn a_member_that_is_away_counts_as_down_even_if_it_reports() {
    let cases: [fn(&mut Reports); 2] = [|it| it.kill(3), |_| ()];
    for case in cases {
        let status = status(|it| {
            it.cut_off(&[3]);
            it.describe(3, |it| it.away = true);
            case(it);
        });
        assert_findings(
            &status["problems"],
            &["1 of 4 replicas is down: n3:1 (away)"],
        );
        assert_eq!(status["replicas"][3]["state"], "down");
        assert_eq!(status["replicas"][3]["away"], true);
    }
}

#[test]
fn a_lost_zone_is_one_problem() {
    assert_problems(&["zone b is down (2 of 4 replicas: n2:1 and n3:1)"], |it| {
        it.kill(2);
        it.kill(3);
    });
    assert_problems(&["zone b is down and away"], |it| {
        for n in [2, 3] {
            it.kill(n);
            it.describe(n, |it| it.away = true);
        }
    });
    assert_problems(&["zone b is cut off from n0:1"], |it| {
        it.cut_off(&[2, 3]);
        it.write_apart();
    });
}

#[test]
fn a_member_that_is_down_outside_a_lost_zone_is_named_too() {
    let expected = [
        "n0:1 reaches only 1 of 4 replicas, so it may be the one that is cut off",
        "no replica of s1",
        "zone b is out of reach",
        "1 of 4 replicas is down: n1:1;",
    ];
    assert_problems(&expected, |it| (1..4).for_each(|n| it.kill(n)));
}

#[test]
fn a_hung_disk_is_one_problem_whichever_node_is_asked() {
    for hung in [0, 2] {
        assert_problems(
            &[&format!("the disk of n{hung}:1 (/data) does not respond")],
            |it| {
                it.cut_off(&[hung]);
                it.node(hung).readiness = Readiness::NotReady("503".to_owned());
                it.set(hung, "disk_hung", 1);
                it.set(hung, r#"directory_info{path="/data"}"#, 1);
                it.write_apart();
            },
        );
    }
}

#[test]
fn tombstones_over_their_budget_name_the_members_to_forget() {
    assert_problems(
        &["zone b", "bring back n2:1 and n3:1, or run causet forget"],
        |it| {
            for n in [2, 3] {
                it.kill(n);
                it.set(
                    1,
                    &format!("member_missed_timestamp_seconds{{member=\"n{n}:1\"}}"),
                    5,
                );
            }
            it.set(1, "tombstones_crowded", 1);
        },
    );
}

#[test]
fn dropped_deletes_are_a_warning_that_names_the_member_that_is_away() {
    let status = status(|it| {
        it.kill(3);
        it.describe(3, |it| it.away = true);
        it.set(1, "deletes_dropped", 1);
    });
    assert_findings(
        &status["warnings"],
        &["can return with a write that only n3:1 took"],
    );
}

#[test]
fn dropped_expired_keys_are_a_warning() {
    let status = status(|it| it.set(1, "expired_dropped", 1));
    assert_findings(&status["warnings"], &["n1:1 dropped expired keys"]);
}

#[test]
fn nodes_in_no_shard_are_dealt_to_the_smallest_shards() {
    let warnings = |nodes: &[usize]| {
        let mut status = status(|it| {
            for n in nodes {
                it.describe(*n, |it| it.shard_id = None);
            }
        });
        status["warnings"].take()
    };
    assert_findings(&warnings(&[3]), &["causet add-member s1 n3:1"]);
    assert_findings(
        &warnings(&[2, 3]),
        &["add-member s0 n2:1", "add-member s1 n3:1"],
    );
}
