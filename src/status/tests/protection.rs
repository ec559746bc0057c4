//! The rosters of the Redis sites, and what would protect a site.

use super::*;

/// Puts `nodes` into a site whose home is the first of them, and whose roster is `members`.
fn form(reports: &mut Reports, site: &str, nodes: &[usize], members: &[usize], is_protected: bool) {
    let home = nodes[0];
    for &n in nodes {
        join(reports, n, site, true);
        let series = format!("redis_home{{scope=\"site\",home=\"n{home}:1\"}}");
        reports.set(n, &series, 1);
    }
    for &member in members {
        add_voter(reports, home, member, "member");
    }
    reports.set(home, "redis_protected", is_protected.into());
}

fn join(reports: &mut Reports, n: usize, site: &str, has_home: bool) {
    reports.set(n, "redis_port", 6379);
    reports.set(n, &format!("redis_site{{site=\"{site}\"}}"), 1);
    reports.set(n, "redis_has_home", has_home.into());
}

fn add_voter(reports: &mut Reports, home: usize, voter: usize, role: &str) {
    let series = format!("redis_roster{{node=\"n{voter}:1\",role=\"{role}\"}}");
    reports.set(home, &series, 1);
}

/// Makes all nodes owners of the only shard.
fn unshard(reports: &mut Reports) {
    for report in reports.nodes.values_mut() {
        report.status.shard_count = 1;
        for member in &mut report.status.members {
            member.shard_id = Some("s0".to_owned());
        }
    }
}

const ALL: &[usize] = &[0, 1, 2, 3];
const UNPROTECTED: &str = "is not protected";

/// Asserts what would protect the first site, and whether its lack of protection is a problem.
#[track_caller]
fn assert_remedy(remedy: &str, is_problem: bool, change: impl Fn(&mut Reports)) {
    let status = status(change);
    assert_eq!(status["redis-homes"][0]["protected"], false);
    assert_eq!(status["redis-homes"][0]["remedy"], remedy);
    let problems = status["problems"].to_string();
    assert_eq!(problems.contains(UNPROTECTED), is_problem, "{problems}");
}

#[test]
fn a_protected_site_shows_its_roster_and_its_witness() {
    let status = status(|it| {
        unshard(it);
        for (site, nodes, witness) in [("east", [0, 1], 2), ("west", [2, 3], 0)] {
            form(it, site, &nodes, &nodes, true);
            add_voter(it, nodes[0], witness, "witness");
        }
    });
    assert_findings(&status["problems"], &[]);
    let expected = json!({
        "site": "east", "nodes": ["n0:1", "n1:1"], "homes": ["n0:1"], "roster": ["n0:1", "n1:1"],
        "witness": "n2:1", "protected": true, "remedy": null, "absent": [],
    });
    assert_eq!(status["redis-homes"][0], expected);
}

#[test]
fn a_site_with_too_few_nodes_is_well_and_says_what_it_needs() {
    let cases: [(&[usize], &str); 2] = [
        (&[0], "add 2 nodes to the site"),
        (
            &[0, 1],
            "add a third node to the site, or a node in another site as its witness",
        ),
    ];
    for (nodes, remedy) in cases {
        let change = |it: &mut Reports| {
            unshard(it);
            form(it, "east", nodes, nodes, false);
        };
        assert_remedy(remedy, false, change);
        assert_problems(&[], change);
    }
}

#[test]
fn a_site_needs_two_owners_of_each_shard() {
    let remedy = "give it two owners of s1, by adding 1 node to the site and then running causet \
                  reshard";
    assert_remedy(remedy, false, |it| {
        form(it, "east", &[0, 1, 2], &[0, 1, 2], false);
    });
}

#[test]
fn a_running_node_that_stays_off_the_roster_is_a_problem() {
    assert_remedy("wait for n3:1 to join the roster", true, |it| {
        form(it, "east", ALL, &[0, 1, 2], false);
    });
}

#[test]
fn a_node_on_a_detour_cannot_join_the_roster_by_itself() {
    assert_remedy("restore the home's link to n3:1", true, |it| {
        form(it, "east", ALL, &[0, 1, 2], false);
        it.set(0, "redis_detour{peer=\"n3:1\"}", 1);
    });
}

#[test]
fn a_lacking_witness_is_a_problem_if_another_site_has_a_node() {
    assert_remedy("wait for n2:1 to be its witness", true, |it| {
        unshard(it);
        form(it, "east", &[0, 1], &[0, 1], false);
        form(it, "west", &[2], &[2], false);
    });
}

#[test]
fn a_node_of_0_7_is_no_witness() {
    assert_problems(&[], |it| {
        unshard(it);
        form(it, "east", &[0, 1], &[0, 1], false);
        it.set(2, r#"redis_site{site="west"}"#, 1);
    });
}

#[test]
fn a_node_that_is_down_is_named_if_it_could_protect_the_site() {
    assert_remedy("start n2:1", true, |it| {
        unshard(it);
        form(it, "east", &[0, 1], &[0, 1], false);
        it.kill(2);
    });
    assert_remedy("start n3:1, if it belongs to the site", true, |it| {
        form(it, "east", &[0, 1, 2], &[0, 1, 2], false);
        it.kill(3);
    });
}

#[test]
fn a_node_that_is_down_in_the_zone_of_another_site_is_not_named() {
    assert_remedy("add 2 nodes to the site", false, |it| {
        unshard(it);
        form(it, "a", &[0], &[0], false);
        it.kill(2);
    });
}

#[test]
fn the_status_waits_for_an_election_and_for_the_roster_to_fill() {
    assert_problems(&[], |it| match it.elapsed_ms {
        ..750 => (0..4).for_each(|n| join(it, n, "east", false)),
        750..1_500 => form(it, "east", ALL, &[0], false),
        _ => form(it, "east", ALL, ALL, true),
    });
}

#[test]
fn a_site_or_a_node_without_a_home_is_a_problem() {
    assert_problems(&["site east has no home"], |it| {
        (0..4).for_each(|n| join(it, n, "east", false));
    });
    assert_problems(&["Redis commands fail at n3:1, for lack of a link"], |it| {
        unshard(it);
        form(it, "east", &[0, 1, 2], &[0, 1, 2], true);
        join(it, 3, "east", false);
    });
}

#[test]
fn a_home_of_last_resort_reports_the_absent_nodes() {
    let status = status(|it| {
        unshard(it);
        form(it, "east", &[0, 1, 2], &[0, 1, 2], true);
        it.set(0, r#"redis_absent_node{node="n3:1"}"#, 1);
        it.kill(3);
    });
    let expected =
        "site east may lack acknowledged writes, because its home was chosen without n3:1";
    assert_findings(&status["problems"], &["n3:1", expected]);
    assert_eq!(status["redis-homes"][0]["absent"], json!(["n3:1"]));
}

#[test]
fn a_peer_of_0_7_gets_a_warning_so_that_a_rolling_upgrade_can_go_on() {
    let status = status(|it| {
        (0..3).for_each(|n| join(it, n, "east", false));
        (0..3).for_each(|n| it.set(n, r#"redis_old_peer{node="n3:1"}"#, 1));
        it.set(3, "redis_port", 6379);
        it.set(3, r#"redis_site{site="east"}"#, 1);
    });
    assert_findings(&status["problems"], &[]);
    let expected = "the Redis port of n0:1, n1:1 and n2:1 refuses data commands while site east \
                    has a node of 0.7.0; upgrade n3:1";
    assert_findings(&status["warnings"], &[expected]);
}
